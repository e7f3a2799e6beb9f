//! The state and the checks of the leader's passes over all sleeping rooms.
//!
//! A *trial* converts each room before an upgrade, so that a failure can still refuse it. A *sweep* follows the upgrade, and
//! selects the rooms whose state or agenda the new code changes. It selects all rooms if none is to sleep any more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::check_room;
use conflux_core::container::holds;
use conflux_core::sleep::{
    AllRooms, NEEDS_VERSION, Part, RowChange, Sweep, after, has_same_versions, save_room, state_of,
};
use conflux_core::{Agenda, Container, Digest, Failure, Index, RoomError, RoomName, Store, agendas_since, hints};
use tokio::time::Instant;

use crate::node::mailbox::ReadyUpgrade;
use crate::node::propose::plan::alarms;

/// Before an upgrade that converts rooms, all but this many sleep, because calls wait for those that are awake.
pub(super) const AWAKE_AT_UPGRADE: usize = 256;

type Rows = Vec<(RoomName, RowChange)>;

/// The result of one step.
pub(super) enum Step {
    /// The rooms to load, and the last room that was read. `None` after the last one.
    Swept(Vec<RoomName>, Option<RoomName>, usize),
    /// Why the upgrade is refused, or else the last room of a step that reads them in order.
    Tried(Result<Option<RoomName>, String>, usize),
    Unreadable(RoomError),
    /// The step only waited for a flush.
    Waited,
}

/// Where a pass continues, and how many rooms it has read.
#[derive(Default)]
pub(super) struct Cursor {
    pub(super) from: String,
    pub(super) done: usize,
    pub(super) is_over: bool,
}

impl Cursor {
    pub(super) fn advance(&mut self, last: Option<&RoomName>, rooms: usize) {
        self.is_over = last.is_none();
        self.from = last.map(|room| after(room)).unwrap_or_default();
        self.done += rooms;
    }
}

pub(super) struct Trial<C: Container> {
    /// The digest of the new code, the index of the last upgrade, and whether the upgrade must lose nothing.
    pub(super) key: (Digest, Index, bool),
    pub(super) next: Arc<C>,
    /// The sweep that the upgrade would leave.
    pub(super) sweep: Option<Sweep<C>>,
    pub(super) cursor: Cursor,
    /// The rooms that went to sleep behind the cursor, and those of them that the running step has taken.
    pub(super) again: BTreeSet<RoomName>,
    pub(super) taken: Vec<RoomName>,
    pub(super) asked_at: Instant,
    pub(super) refusal: Option<String>,
    /// After the pass: the request, and the number of steps until no more rooms sleep.
    pub(super) closing: Option<(ReadyUpgrade, usize)>,
}

pub(super) struct Scans<C: Container> {
    pub(super) sweep: Cursor,
    /// Whether the present sweep could not load a room, and must be repeated.
    pub(super) has_missed: bool,
    /// Whether the last step only waited for a flush.
    pub(super) has_waited: bool,
    pub(super) trial: Option<Trial<C>>,
}

impl<C: Container> Default for Scans<C> {
    fn default() -> Self {
        Scans { sweep: Cursor::default(), has_missed: false, has_waited: false, trial: None }
    }
}

impl<C: Container> Scans<C> {
    pub(super) fn restart(&mut self, is_continued: bool) {
        if !is_continued {
            *self = Scans::default();
        }
        if let Some(trial) = &mut self.trial {
            trial.again.extend(std::mem::take(&mut trial.taken));
        }
    }

    /// Adjusts the number of rooms that may be awake. `None` stops all sleeps.
    pub(super) fn limit(&self, limit: usize) -> Option<usize> {
        match self.trial.as_ref().and_then(|trial| trial.closing.as_ref()) {
            Some((_, 0)) => None,
            Some(_) => Some(limit.min(AWAKE_AT_UPGRADE)),
            None => Some(limit),
        }
    }

    pub(super) fn note_sleep(&mut self, room: &RoomName) {
        for trial in self.trial.iter_mut() {
            trial.again.extend([room.clone()]);
        }
    }

    /// Returns the status text about a sweep that converts rooms, or takes long.
    pub(super) fn progress(&self, store: &Store<C>) -> Option<String> {
        store.sweep().filter(|sweep| sweep.earlier.is_some() || self.sweep.done >= 1000)?;
        let percent = (self.sweep.done as u64 * 10 / store.sleeping().count().max(1)).min(9) * 10;
        Some(format!("the sleeping rooms are being adapted to the last upgrade: {percent} % done"))
    }
}

/// Returns the rooms of `rows` that the running code would not have put to sleep as they are.
pub(super) fn outdated<C: Container>(
    all: &AllRooms<C>,
    rows: &Rows,
    elapsed: Duration,
) -> Result<Vec<RoomName>, Failure> {
    let mut outdated = Vec::new();
    for Part { before, saved, state } in all.parts(rows, false)? {
        let names = Vec::from_iter(saved.iter().map(|(room, _)| Some(room.clone())));
        let mut agendas =
            agendas_since(&*all.container, &state, (&names, true), &vec![None; names.len()], elapsed).into_iter();
        for (room, bytes) in saved {
            let stored = rows.iter().find(|(name, _)| *name == room).and_then(|(_, stored)| stored.row.as_ref());
            let is_idle = agendas.next().is_some_and(|mut agenda: Agenda<_>| {
                let wake = std::mem::replace(&mut agenda.wake, Ok(None));
                let presence = std::mem::replace(&mut agenda.presence, Ok(None));
                let (Ok(wake), Ok(presence)) = (wake, presence) else { return false };
                let has_users = presence.as_ref().is_some_and(|presence| !presence.users.is_empty());
                agenda.is_empty()
                    && !has_users
                    && stored.map(|row| row.alarms) == Some(alarms(wake.as_ref(), presence.as_ref()))
            });
            if !is_idle || (before.is_some() && save_room(&*all.container, &state, &room)? != bytes) {
                outdated.push(room);
            }
        }
    }
    Ok(outdated)
}

/// Checks that the code of `all` can continue with `rows`. With `is_careful`, it must also lose nothing.
pub(super) fn try_rooms<C: Container>(all: &AllRooms<C>, rows: &Rows, is_careful: bool) -> Result<(), String> {
    let next = &*all.container;
    for (room, _) in rows {
        check_room(next, Some(room)).map_err(|why| format!("the sleeping room {room:?} would be lost: {why}"))?;
    }
    for Part { before, saved, state } in all.parts(rows, true).map_err(|failure| failure.to_string())? {
        saved.iter().try_for_each(|(room, _)| save_room(next, &state, room).map(drop)).map_err(|it| it.to_string())?;
        let Some(before) = before.filter(|before| is_careful || has_same_versions(&**before, next)) else { continue };
        let old = state_of(&*before, &all.state, &saved).map_err(|failure| failure.to_string())?;
        let lost = match hints::extends(next, &old, &state) {
            true if !is_careful => Ok(()),
            true => holds(next, &state).map_err(|broken| format!("the invariant would not hold: {broken}")),
            false if has_same_versions(&*before, next) => return Err(NEEDS_VERSION.into()),
            false => Err("`migrate` changes what is in the state".into()),
        };
        lost.map_err(|lost| format!("{lost}. If that is intended, upgrade with `conflux upgrade APP.js`"))?;
    }
    Ok(())
}
