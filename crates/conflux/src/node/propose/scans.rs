//! The state and the checks of the leader's passes over all sleeping rooms.
//!
//! A *trial* converts each room before an upgrade, so that a failure can still refuse it. A *sweep* follows the upgrade, and
//! selects the rooms whose state or agenda the new code changes. It selects all rooms if none is to sleep any more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::sleep::{Alarms, AllRooms, Part, Sweep, after, save_room};
use conflux_core::{Agenda, Container, Digest, Failure, Index, RoomError, RoomName, Store, Table, agendas_since};
use tokio::time::Instant;

use crate::fit::{Judge, Misfit, Route, Rows, Topic, UniqueValues, examine_rows};
use crate::node::mailbox::ReadyUpgrade;
use crate::node::propose::plan::alarms;
use crate::node::propose::unique_trial::UniqueTrial;

/// Before an upgrade that converts rooms, all but this many sleep, because calls wait for those that are awake.
pub(super) const AWAKE_AT_UPGRADE: usize = 256;

/// The result of one step.
pub(super) enum ScanStep {
    Swept {
        to_load: Vec<RoomName>,
        covered: Covered,
    },
    /// The error says why the upgrade is refused.
    Tried(Result<TriedRooms, Misfit>),
    Unreadable(RoomError),
    /// The step only waited for a flush.
    Waited,
}

/// A step of a trial that has found no reason to refuse the upgrade.
pub(super) struct TriedRooms {
    pub(super) covered: Covered,
    /// The new value of [`UpgradeScan::kept_tables`].
    pub(super) kept_tables: Vec<Table>,
    /// The check that the step has borrowed from [`UpgradeScan::unique`].
    pub(super) values: UniqueValues,
}

/// An upgrade that needs no further pass over the rooms.
pub(super) struct AdmittedUpgrade {
    pub(super) ready: ReadyUpgrade,
    /// The unique values that its trial has collected.
    pub(super) values: Option<UniqueValues>,
}

/// The rooms that a step has read in the order of their names.
#[derive(Default)]
pub(super) struct Covered {
    /// `None` if no room was left.
    last: Option<RoomName>,
    count: usize,
}

impl Covered {
    pub(super) fn by(rows: &Rows) -> Covered {
        Covered { last: rows.last().map(|(room, _)| room.clone()), count: rows.len() }
    }
}

/// Where a pass continues, and how many rooms it has read.
#[derive(Default)]
pub(super) struct ScanCursor {
    pub(super) from: String,
    pub(super) done: usize,
    pub(super) is_over: bool,
}

impl ScanCursor {
    pub(super) fn advance(&mut self, covered: Covered) {
        self.is_over = covered.last.is_none();
        self.from = covered.last.map(|room| after(&room)).unwrap_or_default();
        self.done += covered.count;
    }
}

/// Identifies an upgrade across the requests with which its requester polls a long trial.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct TrialKey {
    /// The digest of the new code.
    pub(super) code: Digest,
    /// The index of the last upgrade.
    pub(super) since: Index,
    pub(super) route: Option<Route>,
}

/// The pass that tries the code of an upgrade on all sleeping rooms.
pub(super) struct UpgradeScan<C: Container> {
    pub(super) key: TrialKey,
    pub(super) next: Arc<C>,
    /// The sweep that the upgrade would leave.
    pub(super) sweep: Option<Sweep<C>>,
    pub(super) cursor: ScanCursor,
    /// The rooms that have gone to sleep since the trial began, and may lie behind the cursor.
    pub(super) again: BTreeSet<RoomName>,
    /// Those of them that the running step has taken.
    pub(super) taken: Vec<RoomName>,
    /// The tables in which the upgrade changes no row of the rooms that have been tried.
    pub(super) kept_tables: Vec<Table>,
    /// `None` if the upgrade can add no duplicate.
    pub(super) unique: Option<UniqueTrial>,
    pub(super) asked_at: Instant,
    pub(super) refusal: Option<Misfit>,
    pub(super) closing: Option<TrialClosing>,
}

/// The last phase of a trial, in which its requester waits on the leader.
pub(super) struct TrialClosing {
    pub(super) ready: ReadyUpgrade,
    /// Counts down the steps after the cursor has passed the last room. At 0, no further room goes to sleep, because a
    /// busy cluster could otherwise prolong the trial forever.
    pub(super) steps_left: usize,
}

pub(super) struct Scans<C: Container> {
    pub(super) sweep: ScanCursor,
    /// Whether the present sweep could not load a room, and must be repeated.
    pub(super) has_missed: bool,
    /// Whether the last step only waited for a flush.
    pub(super) has_waited: bool,
    pub(super) trial: Option<UpgradeScan<C>>,
}

impl<C: Container> Default for Scans<C> {
    fn default() -> Self {
        Scans { sweep: ScanCursor::default(), has_missed: false, has_waited: false, trial: None }
    }
}

impl<C: Container> Scans<C> {
    /// Starts on a new fork. The passes continue only if it has all batches of the last one.
    pub(super) fn restart(&mut self, is_continued: bool) {
        if !is_continued {
            *self = Scans::default();
        }
        // The running step has ended with the fork. If it had the unique values, the whole trial must begin again.
        self.trial.take_if(|trial| trial.unique.as_ref().is_some_and(UniqueTrial::is_lent));
        // Otherwise only its rooms must be tried again.
        if let Some(trial) = &mut self.trial {
            trial.again.extend(std::mem::take(&mut trial.taken));
        }
    }

    /// Adjusts the number of rooms that may be awake. `None` stops all sleeps.
    pub(super) fn limit(&self, limit: usize) -> Option<usize> {
        match self.trial.as_ref().and_then(|trial| trial.closing.as_ref()) {
            Some(TrialClosing { steps_left: 0, .. }) => None,
            Some(_) => Some(limit.min(AWAKE_AT_UPGRADE)),
            None => Some(limit),
        }
    }

    pub(super) fn note_sleep(&mut self, room: &RoomName) {
        if let Some(trial) = &mut self.trial {
            trial.again.insert(room.clone());
        }
    }

    /// Records that a room has been loaded, or that an import has put it.
    pub(super) fn note_wake(&mut self, room: &RoomName) {
        if let Some(unique) = self.trial.as_mut().and_then(|trial| trial.unique.as_mut()) {
            unique.note_wake(room);
        }
    }

    /// Returns the status text about a sweep that converts rooms, or takes long.
    pub(super) fn progress(&self, store: &Store<C>) -> Option<String> {
        if store.sweep()?.earlier.is_none() && self.sweep.done < 1000 {
            return None;
        }
        // Each change of the text is logged, so it counts in tenths.
        let tenths = (self.sweep.done as u64 * 10 / store.sleeping().count().max(1)).min(9);
        Some(format!("the sleeping rooms are being adapted to the last upgrade: {} % done", tenths * 10))
    }
}

/// Returns the rooms of `rows` that the running code would not have put to sleep as they are.
pub(super) fn outdated<C: Container>(
    all: &AllRooms<C>,
    rows: &Rows,
    elapsed: Duration,
) -> Result<Vec<RoomName>, Failure> {
    let container = &*all.container;
    let mut outdated = Vec::new();
    for Part { is_converted, saved, state } in all.parts(rows)? {
        let names = Vec::from_iter(saved.iter().map(|(room, _)| Some(room.clone())));
        let bookmarks = vec![None; names.len()];
        let mut agendas = agendas_since(container, &state, (&names, true), &bookmarks, elapsed).into_iter();
        for (room, bytes) in saved {
            let row = rows.iter().find(|(name, _)| *name == room).and_then(|(_, stored)| stored.row.as_ref());
            // A room has no agenda if the container has stopped early. Loading it is always safe.
            let alarms = agendas.next().and_then(alarms_if_idle);
            let has_same_alarms = alarms.is_some() && alarms == row.map(|row| row.alarms);
            // Only a row from before a conversion can have another state now.
            if !has_same_alarms || (is_converted && save_room(container, &state, &room)? != bytes) {
                outdated.push(room);
            }
        }
    }
    Ok(outdated)
}

/// Returns the alarms with which a room with this agenda would sleep, or `None` if it would have to stay awake.
fn alarms_if_idle<M: 'static>(mut agenda: Agenda<M>) -> Option<Alarms> {
    // A timer and presence become alarms. Anything else in the agenda needs the leader now.
    let wake = std::mem::replace(&mut agenda.wake, Ok(None)).ok()?;
    let presence = std::mem::replace(&mut agenda.presence, Ok(None)).ok()?;
    let has_users = presence.as_ref().is_some_and(|presence| !presence.users.is_empty());
    (agenda.is_empty() && !has_users).then(|| alarms(wake.as_ref(), presence.as_ref()))
}

/// The topics that a few rooms decide without the others.
const TOPICS_OF_ROOMS: &[Topic] = &[
    Topic::SkippedMigration,
    Topic::RepeatedMigration,
    Topic::LostValues,
    Topic::RenamedKey,
    Topic::ChangedType,
    Topic::MissingField,
    Topic::BrokenInvariant,
    Topic::FailingAgenda,
    Topic::Irreversible,
];

/// Checks that `next` can continue with some sleeping rooms of `store`, and that no finding in them stops the `route`. Adds their
/// unique values to `values`.
pub(super) fn try_rooms<C: Container>(
    store: &Store<C>,
    next: &C,
    rows: &Rows,
    route: Option<Route>,
    values: &mut UniqueValues,
) -> Result<(), Misfit> {
    let conversion = store.conversion_to(next);
    let all = store.all_rooms();
    let Some(route) = route else { return Ok(examine_rows(conversion, &all, rows, values, |_| {})?) };
    let mut judge = Judge::new(route, conversion, store.stamps().elapsed).only(TOPICS_OF_ROOMS).with_own_contracts();
    examine_rows(conversion, &all, rows, values, |change| judge.add(change))?;
    Misfit::check(route, judge.finish().findings)
}
