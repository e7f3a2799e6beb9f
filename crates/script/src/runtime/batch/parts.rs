//! Runs the functions that `also` has queued, and joins their decisions into one action with a part for each room.

use conflux_core::{Call, Decision, Index, RoomName};

use super::{BatchRunner, ScriptDecision};
use crate::base::call::{Action, Method};
use crate::runtime::host::PartPosition;
use crate::runtime::rooms::named;

/// The decisions of a call's functions so far.
#[derive(Default)]
pub(super) struct Parts {
    /// At most one action for each room.
    actions: Vec<Action>,
    /// The rejection or failure that has ended the call, and the length of its text.
    refusal: Option<(ScriptDecision, usize)>,
}

impl Parts {
    /// Adds the decision of a function in `room`. The decision of a further mutation includes the changes of the earlier ones, so it
    /// replaces their action.
    fn add(&mut self, room: Option<&RoomName>, decided: (ScriptDecision, usize)) {
        self.actions.retain(|action| action.room() != room);
        match decided {
            (Decision::Action(action), _) => self.actions.push(action),
            (Decision::Nothing, _) => {}
            refusal => self.refusal = Some(refusal),
        }
    }
}

impl<'a> BatchRunner<'_, 'a> {
    /// Runs the functions that `also` has queued, until one of them refuses the call. `own` is the decision of its own function.
    pub(super) fn run_queued(
        &mut self,
        call: &'a Call<Method>,
        own: (ScriptDecision, usize),
        nth: usize,
        place: Index,
        length_max: usize,
    ) -> rquickjs::Result<Parts> {
        let mut parts = Parts::default();
        self.add_part(&mut parts, call.method.room(), own);
        let mut position = PartPosition { nth, part: 0 };
        while parts.refusal.is_none()
            && let Some(method) = self.reaching.next_call()
        {
            position.part += 1;
            let room = method.room();
            if self.repeat.as_ref().zip(room).is_some_and(|(repeat, room)| !repeat.scope.contains(room)) {
                continue;
            }
            self.select(self.script.kind(room))?;
            let decided = match self.run_method(call, &method, position, place, length_max)? {
                (Decision::Failed(failure), length) => {
                    (Decision::Failed(named(room.map(|room| &**room), failure)), length)
                }
                decided => decided,
            };
            self.add_part(&mut parts, room, decided);
        }
        Ok(parts)
    }

    /// Adds the decision of a function. Later lookups of the call see a mutation's change, or a cart could exceed a quota.
    fn add_part(&self, parts: &mut Parts, room: Option<&RoomName>, decided: (ScriptDecision, usize)) {
        if let Some(room) = room
            && self.reaching.queued() > 0
            && self.script.tables.iter().any(|table| table.has_rows_of(room))
        {
            let is_changed = matches!(&decided.0, Decision::Action(it) if it.is_mutation() && !it.is_only_result());
            self.reaching.show_to_lookups(room, is_changed.then(|| self.current_state(Some(room))));
        }
        parts.add(room, decided);
    }

    /// Returns the decision of a whole call, whose own function is `called`, and the length of its text.
    pub(super) fn join(
        &self,
        called: &Method,
        parts: Parts,
        length_max: usize,
    ) -> rquickjs::Result<(ScriptDecision, usize)> {
        let Parts { mut actions, refusal } = parts;
        if let Some(refusal) = refusal {
            return Ok(refusal);
        }
        if actions.is_empty() {
            return Ok((Decision::Nothing, 0));
        }
        let room = called.room().expect("only a call in a room can queue a function");
        match actions.iter().position(|part| part.room() == Some(room)) {
            Some(own) => actions[..=own].rotate_right(1),
            // Its caller must get a result, and not the actions of the other rooms.
            None if self.script.kind(Some(room)).has_mutation(called.name()) => {
                actions.insert(0, Action::of_idle_mutation(called));
            }
            None => {}
        }
        let written: usize = actions.iter().map(|part| part.json().len()).sum();
        let length = || actions.iter().map(|part| part.json().encode_utf16().count()).sum::<usize>();
        if written > length_max && length() > length_max {
            let subject = format!("the parts of {}", called.name());
            return Ok((Decision::Failed(self.failure(&subject, "longActions", (length(), length_max))?), 0));
        }
        let is_own_only = actions.len() == 1 && actions[0].room() == Some(room);
        let action = if is_own_only { actions.remove(0) } else { Action::of_parts(room, actions) };
        Ok((Decision::Action(action), written))
    }
}
