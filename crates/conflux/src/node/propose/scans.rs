//! The state and the checks of the leader's passes over all sleeping rooms.
//!
//! A *trial* converts each room before an upgrade, so that a failure can still refuse it. A *sweep* follows the upgrade, and
//! selects the rooms whose state or agenda the new code changes. It selects all rooms if none is to sleep any more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::{RoomAddressError, check_room};
use conflux_core::container::holds;
use conflux_core::sleep::{
    Alarms, AllRooms, NEEDS_VERSION, Part, RowChange, Sweep, after, has_same_versions, save_room, state_of,
};
use conflux_core::{
    Agenda, Container, Digest, Failure, Index, RoomError, RoomName, Store, Table, agendas_since, hints,
};
use tokio::time::Instant;

use crate::node::mailbox::ReadyUpgrade;
use crate::node::propose::plan::alarms;

/// Before an upgrade that converts rooms, all but this many sleep, because calls wait for those that are awake.
pub(super) const AWAKE_AT_UPGRADE: usize = 256;

type Rows = Vec<(RoomName, RowChange)>;

/// The result of one step.
pub(super) enum ScanStep {
    Swept {
        to_load: Vec<RoomName>,
        covered: Covered,
    },
    /// The error says why the upgrade is refused.
    Tried(Result<TriedRooms, RoomTrialError>),
    Unreadable(RoomError),
    /// The step only waited for a flush.
    Waited,
}

/// A step of a trial that has found no reason to refuse the upgrade.
pub(super) struct TriedRooms {
    pub(super) covered: Covered,
    /// The new value of [`UpgradeScan::kept_tables`].
    pub(super) kept_tables: Vec<Table>,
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
    /// Whether the upgrade must lose nothing.
    pub(super) is_careful: bool,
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
    pub(super) asked_at: Instant,
    pub(super) refusal: Option<String>,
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
        // The running step has ended with the fork, so its rooms must be tried again.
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
    for Part { before, saved, state } in all.parts(rows, false)? {
        let names = Vec::from_iter(saved.iter().map(|(room, _)| Some(room.clone())));
        let bookmarks = vec![None; names.len()];
        let mut agendas = agendas_since(container, &state, (&names, true), &bookmarks, elapsed).into_iter();
        for (room, bytes) in saved {
            let row = rows.iter().find(|(name, _)| *name == room).and_then(|(_, stored)| stored.row.as_ref());
            // A room has no agenda if the container has stopped early. Loading it is always safe.
            let alarms = agendas.next().and_then(alarms_if_idle);
            let has_same_alarms = alarms.is_some() && alarms == row.map(|row| row.alarms);
            // Only a row from before a conversion can have another state now.
            if !has_same_alarms || (before.is_some() && save_room(container, &state, &room)? != bytes) {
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

const IF_INTENDED: &str = "If that is intended, upgrade with `conflux upgrade APP.js --force`";

/// Why the leader refuses an upgrade after trying it on sleeping rooms.
#[derive(Debug, thiserror::Error)]
pub(super) enum RoomTrialError {
    /// The new code does not accept the room's name.
    #[error("the sleeping room {room:?} would be lost: {why}")]
    RoomLost {
        room: RoomName,
        #[source]
        why: RoomAddressError,
    },
    /// A room cannot be read, converted or saved again.
    #[error(transparent)]
    Failed(#[from] Failure),
    /// The new code changes a room without a new version.
    #[error("{NEEDS_VERSION}")]
    NeedsVersion,
    /// A new version changes a room in an upgrade that must lose nothing.
    #[error("`migrate` changes what is in the state. {IF_INTENDED}")]
    MigrationChangesState,
    /// A converted room breaks the invariant, whose own message this is.
    #[error("the invariant would not hold: {0}. {IF_INTENDED}")]
    InvariantBroken(String),
}

/// Checks that the code of `all` can continue with `rows`. With `is_careful`, it must also lose nothing. The error is the
/// refusal for the operator.
pub(super) fn try_rooms<C: Container>(all: &AllRooms<C>, rows: &Rows, is_careful: bool) -> Result<(), RoomTrialError> {
    let next = &*all.container;
    for (room, _) in rows {
        check_room(next, Some(room)).map_err(|why| RoomTrialError::RoomLost { room: room.clone(), why })?;
    }
    for Part { before, saved, state } in all.parts(rows, true)? {
        // A converted room must be able to sleep again.
        for (room, _) in &saved {
            save_room(next, &state, room)?;
        }

        // Only a new version that an operator has asked for may change what the rooms hold.
        let Some(before) = before else { continue };
        let is_same_version = has_same_versions(&*before, next);
        if !is_careful && !is_same_version {
            continue;
        }
        let old = state_of(&*before, &all.state, &saved)?;
        if !hints::extends(next, &old, &state) {
            return Err(if is_same_version {
                RoomTrialError::NeedsVersion
            } else {
                RoomTrialError::MigrationChangesState
            });
        }
        if is_careful {
            holds(next, &state).map_err(RoomTrialError::InvariantBroken)?;
        }
    }
    Ok(())
}
