//! The scheduler's first pass: finds out whether each call could run, if it did not have to wait for its turn or for
//! earlier calls.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::RoomName;
use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use super::ask::{Ask, CalledRoom, Facts};
use super::payers::{Maker, Payer, Payers, TURN_BYTES};
use super::rooms::{ReadResult, Rooms};
use super::schedule::Delay;
use crate::replica::rooms::{room_too_large, too_many_rooms};

/// A read that takes this long counts as failed.
pub(super) const READ_TIME_MAX: Duration = Duration::from_secs(10);

/// After a call's first run has missed a room, no call passes it during this much of the read. The calls behind it may have
/// waited long already, but if it returned from its node, it would cut their batch in two.
pub(super) const MISSED_ROOM_GRACE: Duration = Duration::from_millis(10);

/// The rows of a batch's sleeping rooms are parsed on the leader's task. No further row is added beyond this size.
const BATCH_ROW_BYTES_MAX: usize = 1 << 20;

/// A user's call in a full room fails instead of waiting longer than this for the room's next measurement.
const TRIAL_WAIT_MAX: Duration = Duration::from_millis(500);

/// The scheduler's finding about a call so far. Later passes may replace it.
pub(super) enum CallFinding {
    Ready,
    Delayed(Delay),
    /// The call waits for a read that is within its [`MISSED_ROOM_GRACE`].
    BeginsReads,
    /// The call fails with this message.
    Failed(String),
    /// The call fails, because its method pauses for this much longer.
    Paused(Duration),
    /// An earlier call of the same page is delayed.
    BehindPage,
}

impl CallFinding {
    /// Returns whether the call has to wait for a cause of its own.
    pub(super) fn is_delay(&self) -> bool {
        matches!(self, CallFinding::Delayed(_) | CallFinding::BeginsReads)
    }

    /// Returns whether the later calls of the session must wait behind the call `ask`, which has this finding.
    pub(super) fn blocks_session(&self, ask: &Ask<'_>) -> bool {
        match self {
            // These causes may last, so the call returns to its caller even if it keeps an order.
            CallFinding::Delayed(delay) => {
                !ask.may_wait && !matches!(delay, Delay::Disk | Delay::Hold | Delay::Overload | Delay::Table)
            }
            CallFinding::BeginsReads => true,
            _ => false,
        }
    }
}

/// Examines the calls of one batch in order.
pub(super) struct Examination<'s, 'a> {
    pub(super) rooms: &'s Rooms,
    pub(super) payers: &'s Payers,
    pub(super) rooms_max: usize,
    /// Whether the leader loads and creates no room, so that the flush of sleeping rooms catches up.
    pub(super) is_paused: bool,
    pub(super) facts: Facts,
    pub(super) now: Instant,
    pub(super) claims: BatchClaims<'a>,
}

/// The resources that the calls so far have claimed, and that later calls of the batch therefore cannot have.
#[derive(Default)]
pub(super) struct BatchClaims<'a> {
    /// The rooms that ready calls may create.
    created: BTreeSet<&'a RoomName>,
    /// The full rooms that have a ready call of a user.
    pub(super) measured: BTreeSet<&'a RoomName>,
    /// The size of the calls that `room` effects make in each room.
    received: BTreeMap<&'a RoomName, usize>,
    reads: Vec<WantedRead<'a>>,
    /// The number of each payer's calls that need a room that may sleep.
    readers_by_payer: BTreeMap<Option<Payer>, usize>,
    /// The sleeping rooms of the ready calls, and the size of their rows in all and for each payer.
    sleepers: BTreeSet<&'a RoomName>,
    row_bytes: usize,
    row_bytes_by_payer: BTreeMap<Option<Payer>, usize>,
    /// Whether a call was delayed only because the batch had no space for its rows.
    pub(super) is_out_of_space: bool,
}

struct WantedRead<'a> {
    /// The number of earlier calls of the same payer that need a room that may sleep.
    rank: usize,
    room: &'a RoomName,
}

impl BatchClaims<'_> {
    /// Returns the rooms to read. The payers alternate, so that one payer's many reads do not precede another's first.
    pub(super) fn into_reads(mut self) -> Vec<RoomName> {
        self.reads.sort_by_key(|read| read.rank);
        self.reads.into_iter().map(|read| read.room.clone()).collect()
    }
}

impl<'a> Examination<'_, 'a> {
    /// Examines the next call. The payer's limits come first, so that a payer in debt causes no reads.
    pub(super) fn examine(&mut self, ask: &Ask<'a>) -> CallFinding {
        if ask.is_held {
            return CallFinding::Delayed(Delay::Hold);
        }
        // A call that has had a trial must end with the random numbers of that trial.
        if ask.is_withdrawn && ask.trial.is_none() {
            return CallFinding::Delayed(Delay::Overload);
        }
        if let Some(finding) = self.examine_payer(ask) {
            return finding;
        }
        if let Some(failure) = ask.trial.and_then(|trial| trial.failure.as_ref()) {
            return CallFinding::Failed(failure.message.clone());
        }
        if let Some(delay) = ask.table_delay {
            return CallFinding::Delayed(delay);
        }
        let Some(room) = ask.room else { return CallFinding::Ready };
        if let Some(finding) = self.examine_absent_rooms(ask) {
            return finding;
        }
        self.examine_limits_of_room(ask.maker, room)
    }

    /// Returns a finding if the call's payer has used up a share of the leader's time.
    fn examine_payer(&self, ask: &Ask<'_>) -> Option<CallFinding> {
        let payer = ask.payer?;
        // A call that has had a trial is exempt from a pause, because it must end with the random numbers of that trial.
        if ask.trial.is_none()
            && let Some(method) = ask.method
            && let Some(left) = self.payers.pause(payer, method, self.now)
        {
            // The call fails, because it would hold up its page or its room if it waited so long. A failure is stored
            // with its request id, though. A caller who may repeat that id therefore learns only that the call was not
            // accepted.
            let may_be_repeated = ask.has_id && ask.page.is_none();
            return Some(if may_be_repeated {
                CallFinding::Delayed(Delay::Rejections)
            } else {
                CallFinding::Paused(left)
            });
        }
        self.payers.owes_time(payer, self.now).then_some(CallFinding::Delayed(Delay::Payer))
    }

    /// Applies the limits on the size of a room and on the number of rooms.
    fn examine_limits_of_room(&mut self, maker: Maker, room: CalledRoom<'a>) -> CallFinding {
        // An operator must be able to repair a room that is full.
        if maker == Maker::Operator {
            return CallFinding::Ready;
        }
        let CalledRoom { name, is_awake } = room;
        let exists = is_awake || (self.facts.has_sleepers && self.rooms.sleeper(name).is_some());
        if exists && self.rooms.is_too_large(name) {
            return self.examine_full_room(maker, name);
        }
        if let Maker::RoomEffect(_) = maker {
            let received = self.claims.received.get(name).copied().unwrap_or(0);
            if self.rooms.must_measure(name, received) {
                return CallFinding::Delayed(Delay::Size);
            }
        }
        if !exists && !self.claims.created.contains(name) {
            if self.facts.rooms + self.claims.created.len() >= self.rooms_max {
                return CallFinding::Failed(too_many_rooms(self.rooms_max));
            }
            self.claims.created.insert(name);
        }
        if let Maker::RoomEffect(bytes) = maker {
            *self.claims.received.entry(name).or_default() += bytes;
        }
        CallFinding::Ready
    }

    /// Lets one call of a user run in a full room, to find out whether it shrinks the room.
    fn examine_full_room(&mut self, maker: Maker, room: &'a RoomName) -> CallFinding {
        let rest = self.rooms.until_trial(room, self.now);
        if !matches!(maker, Maker::User(_)) || rest > TRIAL_WAIT_MAX {
            CallFinding::Failed(room_too_large(room, self.rooms.bytes_max()))
        } else if rest.is_zero() && self.claims.measured.insert(room) {
            CallFinding::Ready
        } else {
            CallFinding::Delayed(Delay::Size)
        }
    }

    /// Returns a finding unless the leader knows of each room that the call needs whether it sleeps. A call that ran
    /// without this knowledge could create a sleeping room again.
    fn examine_absent_rooms(&mut self, ask: &Ask<'a>) -> Option<CallFinding> {
        let needs_absent_room = ask.absent_rooms().next().is_some();
        if !needs_absent_room {
            return None;
        }
        // Each room that enters the state sends another to sleep, and so adds to the changes that wait for the disk.
        if self.facts.is_disk_full && matches!(ask.maker, Maker::User(_)) {
            return Some(CallFinding::Delayed(Delay::Disk));
        }
        if self.is_paused {
            return Some(CallFinding::Delayed(Delay::Flush));
        }
        if !self.facts.has_sleepers {
            return None;
        }

        let readers = self.claims.readers_by_payer.entry(ask.payer).or_default();
        let rank = *readers;
        *readers += 1;

        // The loop continues after a finding, so that all rooms of the call are read together. Otherwise the first
        // result could expire before the last arrives.
        let mut first_finding = None;
        for room in ask.absent_rooms() {
            let finding = self.examine_read(ask, room, rank);
            first_finding = first_finding.or(finding);
        }
        first_finding.or_else(|| self.claim_space_for_rows(ask))
    }

    /// Returns a finding unless `room` has been read, and asks for the read if it has not begun.
    fn examine_read(&mut self, ask: &Ask<'a>, room: &'a RoomName, rank: usize) -> Option<CallFinding> {
        let now = self.now;
        let waiting_since = |since: Instant| {
            let delay = if now - since < READ_TIME_MAX { Delay::Read } else { Delay::Disk };
            Some(CallFinding::Delayed(delay))
        };
        // Only the first miss has a grace. A chain of rooms would otherwise hold up the call's node for many of them.
        let has_grace = ask.trial.is_some_and(|trial| trial.misses == 1) && !self.facts.is_queue_full;
        let reading_since = |since: Instant| {
            let is_beginning = has_grace && now - since < MISSED_ROOM_GRACE;
            if is_beginning { Some(CallFinding::BeginsReads) } else { waiting_since(since) }
        };
        let Some(read) = self.rooms.read(room) else {
            if ask.payer.is_some_and(|payer| self.payers.owes_bytes(payer, now)) {
                return Some(CallFinding::Delayed(Delay::Payer));
            }
            if ask.payer.is_none_or(|payer| rank < self.payers.reads_max(payer)) {
                self.claims.reads.push(WantedRead { rank, room });
                return reading_since(ask.since);
            }
            return waiting_since(ask.since);
        };
        match &read.result {
            None if bugs::is(Bug::UnreadMeansMissing) => None,
            None => reading_since(read.at),
            Some(ReadResult::Missing | ReadResult::Sleeper(_)) => None,
            // A repair or another leader may still provide the room.
            Some(ReadResult::Unreadable(unloaded)) if unloaded.is_disk_error && !self.facts.has_lost_rooms => {
                Some(CallFinding::Delayed(Delay::Disk))
            }
            Some(ReadResult::Unreadable(unloaded)) => Some(CallFinding::Failed(unloaded.error.to_string())),
        }
    }

    /// Adds the call's sleeping rooms to the batch, or returns a finding if it has no space for them.
    ///
    /// The limits are checked before the rows are added. A call thus gets all of its rooms or none, however large they are.
    fn claim_space_for_rows(&mut self, ask: &Ask<'a>) -> Option<CallFinding> {
        let claims = &mut self.claims;
        let unclaimed = ask.absent_rooms().filter(|room| !claims.sleepers.contains(room));
        let rows = Vec::from_iter(unclaimed.filter_map(|room| Some((room, self.rooms.sleeper(room)?.bytes()))));
        if rows.is_empty() {
            return None;
        }
        let payers_bytes = claims.row_bytes_by_payer.entry(ask.payer).or_default();
        if ask.payer.is_some() && *payers_bytes >= TURN_BYTES {
            return Some(CallFinding::Delayed(Delay::Read));
        }
        if claims.row_bytes >= BATCH_ROW_BYTES_MAX {
            claims.is_out_of_space = true;
            return Some(CallFinding::Delayed(Delay::Read));
        }
        for (room, bytes) in rows {
            claims.sleepers.insert(room);
            claims.row_bytes += bytes;
            *payers_bytes += bytes;
        }
        None
    }
}
