//! The kinds of failure that a user may learn.
//!
//! The code that fails a view, a select or a signal states the [`Reason`], and the [run](crate::runtime::LiveRun) carries it.
//!
//! The failure of a call reaches its node through the log, whose released formats store only a message and a location.
//! [`Reason::of_logged`] therefore reads the reason from that message, which is written with the constants of this module.

use crate::api::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use crate::api::room_kind::NO_KIND;
use crate::base::failure::Failure;

/// Begins the failure of a call that would create one room too many.
pub const TOO_MANY_ROOMS: &str = "users may create at most";
/// Ends the failure of a call in a room that is too large.
pub const ROOM_FULL: &str = "bytes and refuses users: shrink it, or raise `--room-bytes-max`";
/// Ends the failure of a script that hit its limit of time or memory.
pub const STOPPED: &str = "and was stopped";
/// Begins the failure of a call whose method pauses for its caller.
pub const PAUSED: &str = "the call did not run, because its method pauses";
/// Is part of the failure of a method whose action is too large.
pub const ACTION_TOO_LARGE: &str = "characters of JSON; at most";
/// Ends the failure of a view or a select whose value is too large.
pub const VIEW_TOO_LARGE: &str = "let it return one page of the data";
/// The failure of a user's call of an internal method.
pub const INTERNAL: &str = "this method is internal, so it cannot be performed with a caller";
/// The failure of a repeated call whose receipt says only that it had no effect.
pub const REASON_FORGOTTEN: &str = "the call had no effect, and the cluster no longer remembers why";
const NO_METHOD: &str = "there is no method \"";

/// Returns whether a logged failure is that of a script that hit its limit of time or memory. Such a call is slow to repeat.
#[must_use]
pub fn was_stopped(failure: &Failure) -> bool {
    failure.message.ends_with(STOPPED)
}

/// The kind of a failure. It is serialized as the `reason` that pages and server functions get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reason {
    /// The container has rooms, and the call names none.
    RoomRequired,
    /// The call names a room, and the container has none.
    NoRooms,
    /// The method does not exist. An internal one must look the same.
    UnknownMethod,
    /// The room's name has no kind.
    UnknownKind,
    /// The view does not exist.
    UnknownView,
    /// The signal does not exist.
    UnknownSignal,
    /// The call would create one room too many.
    TooManyRooms,
    /// The room is too large.
    RoomFull,
    /// A limit of time, memory or size was exceeded.
    Limit,
    /// The node's tables cannot answer a select now.
    Behind,
    /// The call was rejected or has failed so long ago that the reason is lost.
    Forgotten,
}

impl Reason {
    /// Returns the `reason` that the JavaScript of a runtime has written into the JSON of a failure, if any.
    #[must_use]
    pub fn in_json(failure: &str) -> Option<Reason> {
        #[derive(serde::Deserialize)]
        struct Written {
            reason: Option<Reason>,
        }
        crate::base::plain_json::from_str::<Written>(failure).ok()?.reason
    }

    /// Returns the reason of a call that has failed with this message, or `None` for a bug in the container.
    #[must_use]
    pub fn of_logged(message: &str) -> Option<Reason> {
        let is_limit = || [STOPPED, ACTION_TOO_LARGE].iter().any(|part| message.contains(part));
        Some(match message {
            NEEDS_ROOM => Reason::RoomRequired,
            HAS_NO_ROOMS => Reason::NoRooms,
            INTERNAL => Reason::UnknownMethod,
            REASON_FORGOTTEN => Reason::Forgotten,
            _ if message.starts_with(NO_METHOD) => Reason::UnknownMethod,
            _ if message.starts_with(NO_KIND) => Reason::UnknownKind,
            _ if message.starts_with(TOO_MANY_ROOMS) => Reason::TooManyRooms,
            _ if message.ends_with(ROOM_FULL) => Reason::RoomFull,
            _ if message.starts_with(PAUSED) || is_limit() => Reason::Limit,
            _ => return None,
        })
    }
}
