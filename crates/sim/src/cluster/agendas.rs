//! Follows the effects, present users and ends of the committed states, and checks the leader's calls against them.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux::{Container, Failure, RoomName, agendas};

use crate::base::display::in_room;
use crate::base::violation::{Checked, Promise, Wrong};
use crate::check::{EffectChecks, PresenceChecks, may_be_removed, may_sleep, was_removed};
use crate::subject::calls::OwnCallPurpose;
use crate::subject::erased::{AnyState, Erased};

/// Checks the leader's own calls against the committed agendas of the rooms.
#[derive(Default)]
pub(crate) struct AgendaChecks {
    pub(crate) effects: EffectChecks,
    pub(crate) presence: PresenceChecks,
    ended: BTreeSet<Option<RoomName>>,
}

impl AgendaChecks {
    /// Records the agenda of a room in the committed state at an index and elapsed time.
    pub(crate) fn list(
        &mut self,
        container: &Erased,
        state: &AnyState,
        room: &Option<RoomName>,
        index: u64,
        elapsed: Duration,
    ) -> Checked {
        let is_removed = container.rooms().zip(room.as_ref()).is_some_and(|(rooms, room)| !rooms.contains(state, room));
        let agenda = match is_removed {
            true => None,
            false => agendas(container, state, (std::slice::from_ref(room), true), elapsed).pop(),
        };
        let agenda = agenda.unwrap_or_default();
        // A timer may fail, and a script that exceeds a limit there fails in all parts.
        if agenda.wake.is_err() && agenda.effects.is_err() {
            return Ok(());
        }
        let failed = |promise: Promise| {
            move |failure: Failure| Wrong::new(promise, format!("at {index}{}: {failure}", in_room(room.as_ref())))
        };
        self.effects.list(room, index, agenda.effects.map_err(failed(Promise::Effects))?);
        self.presence.list(room, agenda.presence.map_err(failed(Promise::Presence))?.map(|it| it.users));
        self.ended.remove(room);
        // A room that has ended stays until its jobs have finished.
        if room.is_some() && agenda.is_ended.map_err(failed(Promise::Rooms))? && agenda.jobs.is_empty() {
            self.ended.insert(room.clone());
        }
        Ok(())
    }

    /// Checks a leader's own action against the agenda of the state before it.
    pub(crate) fn allows(&self, room: &Option<RoomName>, purpose: Option<&OwnCallPurpose>) -> Checked {
        match purpose {
            Some(OwnCallPurpose::Outcome(id) | OwnCallPurpose::Attempt(id)) => self.effects.recorded(room, id),
            Some(OwnCallPurpose::Presence { left, .. }) => self.presence.left(room, left),
            Some(OwnCallPurpose::Removal) => {
                may_be_removed(room.as_ref(), self.ended.contains(room), self.effects.open_in(room))
            }
            Some(OwnCallPurpose::Sleep) => {
                may_sleep(room.as_ref(), self.ended.contains(room), self.effects.open_in(room))
            }
            Some(
                OwnCallPurpose::Timer(_)
                | OwnCallPurpose::JobStep(_)
                | OwnCallPurpose::JobEnd(_)
                | OwnCallPurpose::RoomEffect
                | OwnCallPurpose::Load
                | OwnCallPurpose::Put,
            )
            | None => Ok(()),
        }
    }

    /// Checks that the leader has nothing left to do, apart from timers and the effects opened after `index`.
    pub(crate) fn are_done(&self, index: u64) -> Checked {
        self.effects.are_closed(index)?;
        self.ended.iter().try_for_each(|room| was_removed(room.as_ref(), self.effects.open_in(room)))?;
        self.presence.are_exact()
    }
}
