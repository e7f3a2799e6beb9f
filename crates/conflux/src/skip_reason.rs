//! The reason why a call has not run.

use conflux_core::RoomName;
use serde_json::{Value, json};

/// The reason why a call did not take effect and never will.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SkipReason {
    /// An operator or an import holds the call's room, or a room that the call reaches.
    #[error(
        "an operator holds the room {room:?}, for a repair or a move (hold {hold}). Perform the call again once it is released"
    )]
    Held {
        /// The held room. A user who has only reached it must not learn its name.
        room: RoomName,
        /// The id of the hold.
        hold: String,
    },
    /// The calls before it would not have ended in time.
    #[error(
        "this node is overloaded: the calls that wait before this one would take until its deadline. Perform it again later"
    )]
    Overloaded,
    /// The call's deadline passed before the call left its node.
    #[error("the deadline passed while {circumstance}")]
    Deadline {
        /// What the node was waiting for, as a clause.
        circumstance: String,
    },
    /// Any other cause, in words.
    #[error("{0}")]
    Other(String),
}

impl SkipReason {
    /// Returns an object with the fields `reason` and `hold` of an error, as far as it has them. A user may learn both.
    #[doc(hidden)]
    #[must_use]
    pub fn fields(&self) -> Value {
        match self {
            SkipReason::Held { hold, .. } => json!({"reason": "held", "hold": hold}),
            SkipReason::Overloaded => json!({"reason": "overloaded"}),
            SkipReason::Deadline { .. } | SkipReason::Other(_) => json!({}),
        }
    }
}
