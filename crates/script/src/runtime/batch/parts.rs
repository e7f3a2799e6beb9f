//! Collects the decisions of the functions of one call.

use conflux_core::{Decision, Reject, RoomName};

use crate::base::call::Action;

/// The decisions of a call's functions so far.
#[derive(Default)]
pub(super) struct Parts {
    /// At most one action for each room.
    pub(super) actions: Vec<Action>,
    /// The rejection or failure that has ended the call, and the length of its text.
    pub(super) refusal: Option<(Decision<Action, Reject>, usize)>,
}

impl Parts {
    /// Adds the decision of a function in `room`. The decision of a further mutation includes the changes of the earlier ones, so it
    /// replaces their action.
    pub(super) fn add(&mut self, room: Option<&RoomName>, decided: (Decision<Action, Reject>, usize)) {
        self.actions.retain(|action| action.room() != room);
        match decided {
            (Decision::Action(action), _) => self.actions.push(action),
            (Decision::Nothing, _) => {}
            refusal => self.refusal = Some(refusal),
        }
    }
}
