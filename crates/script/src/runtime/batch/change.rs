//! The change that the mutations of a call make in one room.

use conflux_core::RoomName;
use rquickjs::Value;

use crate::tree::{Edit, Tree};

/// The values that a mutation has left.
pub(super) struct Mutated {
    /// The change of the state, without its schedule.
    pub(super) edit: Edit,
    /// The JSON of the result, or an empty text.
    pub(super) result: String,
}

impl Mutated {
    /// Returns the change that `self` and `later` make together. `state` is the one that `self` has left.
    pub(super) fn followed_by(self, later: &Mutated, state: &Tree) -> Mutated {
        Mutated { edit: Edit::Whole(later.edit.applied_to(state.without_schedule())), result: self.result }
    }
}

/// The change that one or more mutations of a call have made in one room.
pub(super) struct RoomChange<'js> {
    pub(super) room: Option<RoomName>,
    /// The name of the first mutation, which the action has.
    pub(super) name: String,
    /// The edit of the state before the call, and the result of the first mutation.
    pub(super) mutated: Mutated,
    /// The requests to the schedule, in order. They are applied together, so that a further mutation continues the timer or the
    /// repeated work of the first one.
    pub(super) requests: Vec<Value<'js>>,
}
