//! Rejects a call whose action would give two rows the same unique value.

use conflux_core::bugs::{self, Bug};
use conflux_core::lookups::{Seeker, broken_rule};
use conflux_core::{Decision, Failure, Index, NodeName, Reject};

use super::{BatchRunner, ScriptDecision};
use crate::base::call::Action;
use crate::tree::Tree;

/// The reason why a call's action is not proposed.
pub(super) enum ActionRefusal {
    /// The action would add a duplicate.
    Duplicate(Reject),
    /// The action cannot be applied or checked.
    Failed(Failure),
}

impl ActionRefusal {
    /// Returns the call's decision, and the length of its text.
    pub(super) fn into_decision(self) -> (ScriptDecision, usize) {
        match self {
            ActionRefusal::Duplicate(rejection) => {
                let length = rejection.message.len();
                (Decision::Rejected(rejection), length)
            }
            ActionRefusal::Failed(failure) => {
                let length = failure.message.len();
                (Decision::Failed(failure), length)
            }
        }
    }
}

impl<'a> BatchRunner<'_, 'a> {
    /// Returns whether an action changes a room whose kind has a table with `unique`.
    pub(super) fn changes_unique_tables(&self, action: &Action) -> bool {
        self.script.unique_rules.iter().any(|rule| {
            let changing = action.in_each_room().iter().filter(|part| !part.is_only_result());
            changing.filter_map(Action::room).any(|room| rule.table.has_rows_of(room))
        })
    }

    /// Applies the action of a call that is being decided. A refused action changes nothing.
    pub(super) fn reduce_checked(
        &mut self,
        action: &Action,
        nth: usize,
        place: Index,
        node: &'a NodeName,
    ) -> rquickjs::Result<Result<(), ActionRefusal>> {
        if !self.changes_unique_tables(action) {
            return Ok(self.reduce(action, nth, place, node)?.map_err(ActionRefusal::Failed));
        }
        let before = self.state.clone();
        let steps = match bugs::is(Bug::UniqueAfterEachPart) {
            true => action.in_each_room(),
            false => std::slice::from_ref(action),
        };
        for step in steps {
            let reduced = self.reduce(step, nth, place, node)?.map_err(ActionRefusal::Failed);
            if let Err(refusal) = reduced.and_then(|()| self.check_unique(&before, step, nth)) {
                self.state = before;
                return Ok(Err(refusal));
            }
        }
        Ok(Ok(()))
    }

    /// Looks up the unique values that an action has added to the state `before`.
    fn check_unique(&self, before: &Tree, action: &Action, nth: usize) -> Result<(), ActionRefusal> {
        let rooms = Vec::from_iter(action.in_each_room().iter().filter_map(Action::room));
        let before = self.script.awake_rooms(before);
        let after = Seeker { rooms: self.script.awake_rooms(&self.state), nth };
        match self.watch.time_lookup(|| broken_rule(&self.script.unique_rules, &*before, &after, &rooms)) {
            Ok(None) => Ok(()),
            Ok(Some(rule)) => Err(ActionRefusal::Duplicate(Reject::new(rule.unique.message.as_str()))),
            Err(error) => {
                let message = format!("the unique values of the call cannot be checked: {error}");
                Err(ActionRefusal::Failed(Failure { message, at: None }))
            }
        }
    }
}
