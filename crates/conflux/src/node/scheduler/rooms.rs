//! The scheduler's record of each room, and the indexes over those records.
//!
//! A room that is not in the leader's state goes through these steps:
//!
//! ```text
//!  a call needs it,                   begin_read         end_read                  enter         leave
//!  or `want` gives it a `Cause`  ---------------> read ------------> has a result -------> awake -------> asleep
//! ```
//!
//! The result of a read is valid only while the room stays out of the state. Entering and leaving therefore drop it, and a
//! read that was still running ends with a ticket that is no longer known.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Index, IndexMut};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::Transition;
use conflux_core::{RoomError, RoomName};
use tokio::time::Instant;

use super::turns::{MEMORY, Share};
use crate::base::lookup::{Lookup, trim};

/// The result of a read is kept this long for a call that has to be sent again.
const RESULT_LIFE: Duration = Duration::from_secs(1);

/// No read begins while the rows that have been read and not yet used have this many bytes.
const ROW_BYTES_MAX: usize = 32 << 20;

/// The reason to load a room that has no call. A later variant overrules an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Cause {
    /// A user has opened a view. The room is loaded only if it tracks presence.
    Visit,
    Timer,
    /// An upgrade, or the end of sleeping.
    Sweep,
}

impl Cause {
    #[cfg(test)]
    pub(super) const ALL: [Cause; 3] = [Cause::Visit, Cause::Timer, Cause::Sweep];
}

/// The result of reading a room that is not in the state.
#[derive(Clone)]
pub(crate) enum ReadResult {
    Missing,
    Sleeper(Sleeper),
    Unreadable(Unloaded),
}

/// A sleeping room that has been read.
#[derive(Clone)]
pub(crate) struct Sleeper {
    /// The action that loads the room.
    pub(crate) load: Transition,
    /// The length of the room's JSON, if it may be near its limit.
    pub(crate) json_bytes: Option<usize>,
    /// Whether the row is older than the last upgrade, so that its alarms may be wrong.
    pub(crate) is_unswept: bool,
}

impl Sleeper {
    pub(crate) fn bytes(&self) -> usize {
        self.load.loaded().map_or(0, |state| state.len())
    }

    fn must_be_loaded_for(&self, cause: Cause) -> bool {
        let Transition::Load { row, .. } = &self.load else { return false };
        cause != Cause::Visit || row.alarms.tracks_presence
    }
}

/// Why a room was not loaded.
#[derive(Clone)]
pub(crate) struct Unloaded {
    pub(crate) error: RoomError,
    /// Whether the disk failed, so that a later attempt or another leader may succeed. Otherwise the container did.
    pub(crate) is_disk_error: bool,
}

impl Unloaded {
    pub(crate) fn of_disk(error: RoomError) -> Unloaded {
        Unloaded { error, is_disk_error: true }
    }

    pub(crate) fn of_container(error: RoomError) -> Unloaded {
        Unloaded { error, is_disk_error: false }
    }
}

/// A read of a room that is not in the state.
pub(super) struct RoomRead {
    ticket: u64,
    /// When the read began or, once it has a result, when it ended.
    pub(super) at: Instant,
    pub(super) result: Option<ReadResult>,
    /// Whether a payer has been charged for the row.
    is_paid: bool,
}

/// The last use of a room that is awake.
#[derive(Clone, Copy)]
struct Use {
    /// The room with the lowest value is the next to sleep.
    order: i64,
    /// If the room could not sleep: when to try again.
    held_until: Option<Instant>,
}

/// The last measurement of a large room, after which the room is not measured for a while.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Rest {
    pub(super) until: Instant,
    pub(super) bytes: usize,
    /// The size of the room's actions since then.
    pub(super) changed: usize,
}

/// The size of a room that is awake. See [`sizes`](super::sizes).
#[derive(Default, PartialEq, Eq)]
pub(super) struct Size {
    /// The room's key in `Rooms::unmeasured`.
    pub(super) position: Option<i64>,
    /// The bytes of the calls that `room` effects have made in the room since it was measured.
    pub(super) received: usize,
    /// The value of `received` when a running measurement began.
    pub(super) measuring: Option<usize>,
    pub(super) rest: Option<Box<Rest>>,
    /// The measured size, if it is a notable part of the limit.
    pub(super) bytes: Option<usize>,
    /// The earliest time at which another user's call is measured in this full room.
    pub(super) trial_at: Option<Instant>,
}

/// Everything that the scheduler knows about one room. An empty record is removed.
#[derive(Default)]
pub(super) struct RoomRecord {
    used: Option<Use>,
    /// The cause for which the room is awake, unless it has been called since.
    loaded_for: Option<Cause>,
    /// The cause for which the room is to be loaded.
    wanted_for: Option<Cause>,
    read: Option<Box<RoomRead>>,
    share: Option<Box<Share>>,
    pub(super) size: Size,
}

impl RoomRecord {
    fn is_empty(&self) -> bool {
        let is_absent = self.used.is_none() && self.loaded_for.is_none() && self.wanted_for.is_none();
        is_absent && self.read.is_none() && self.share.is_none() && self.size == Size::default()
    }
}

/// The progress of the rooms that have one [`Cause`].
#[derive(Default)]
struct Loads {
    /// The wanted rooms whose read has not begun.
    unread: BTreeSet<RoomName>,
    /// The number of wanted rooms that are being read, or wait for their load.
    reading: usize,
    /// The number of rooms that are awake for the cause.
    loaded: usize,
}

#[derive(Default)]
struct LoadsByCause([Loads; 3]);

impl Index<Cause> for LoadsByCause {
    type Output = Loads;

    fn index(&self, cause: Cause) -> &Loads {
        &self.0[cause as usize]
    }
}

impl IndexMut<Cause> for LoadsByCause {
    fn index_mut(&mut self, cause: Cause) -> &mut Loads {
        &mut self.0[cause as usize]
    }
}

/// The records of all rooms. Each of the other collections is an index, and holds exactly the rooms that its comment
/// describes.
#[derive(Default)]
pub(crate) struct Rooms {
    pub(super) records: Lookup<RoomName, RoomRecord>,
    pub(super) bytes_max: usize,
    /// Numbers the uses, the reads and the positions in `unmeasured`. It only grows, so a negated value precedes all others.
    pub(super) counter: i64,
    /// Whether the rooms that are awake are kept in order, which is needed only if rooms may sleep.
    is_ordered: bool,
    /// The rooms with a [`Use`] that are not held, least recently used first.
    queue: BTreeMap<i64, RoomName>,
    /// The rooms with a [`Use`] that are held, by the end of the hold.
    held: BTreeSet<(Instant, RoomName)>,
    loads: LoadsByCause,
    /// The wanted rooms that have been read.
    loadable: BTreeSet<RoomName>,
    /// The rooms with a [`RoomRead`], by its ticket.
    reads: BTreeMap<u64, RoomName>,
    /// The size of the rows in the results of those reads.
    row_bytes: usize,
    /// The rooms with a [`Share`].
    busy: BTreeSet<RoomName>,
    expire_at: Option<Instant>,
    /// The rooms that have changed since they were measured, in that order.
    pub(super) unmeasured: BTreeMap<i64, RoomName>,
    /// The rooms with [`Size::bytes`], the largest last.
    pub(super) large: BTreeSet<(usize, RoomName)>,
}

impl Rooms {
    pub(super) fn new(bytes_max: usize) -> Rooms {
        Rooms { bytes_max, ..Rooms::default() }
    }

    /// Returns a room's record, which it creates if necessary. The caller must fill it, or [`tidy`](Self::tidy) it.
    pub(super) fn record(&mut self, room: &RoomName) -> &mut RoomRecord {
        self.records.entry(room.clone()).or_default()
    }

    /// Removes a room's record if it is empty.
    pub(super) fn tidy(&mut self, room: &RoomName) {
        if self.records.get(room).is_some_and(RoomRecord::is_empty) {
            self.records.remove(room);
            trim(&mut self.records);
        }
    }

    /// Starts on a new fork, in which other rooms may sleep. The wanted rooms stay wanted.
    pub(crate) fn restart(&mut self) {
        self.is_ordered = false;
        while let Some(room) = self.reads.values().next().cloned() {
            self.drop_read(&room);
        }
        debug_assert_eq!(self.row_bytes, 0, "only the results of reads hold rows");
        debug_assert!(self.loadable.is_empty(), "only a room that has been read is loadable");
    }

    /// Forgets the results that no call has used, and the shares of rooms that are no longer busy.
    pub(super) fn expire(&mut self, now: Instant) {
        if (self.reads.is_empty() && self.busy.is_empty()) || self.expire_at.is_some_and(|at| now < at) {
            return;
        }
        self.expire_at = Some(now + RESULT_LIFE / 4);

        let is_unused = |room: &&RoomName| {
            let record = &self.records[*room];
            let is_old = record.read.as_ref().is_some_and(|read| read.result.is_some() && now - read.at >= RESULT_LIFE);
            is_old && record.wanted_for.is_none()
        };
        for room in Vec::from_iter(self.reads.values().filter(is_unused).cloned()) {
            self.drop_read(&room);
        }

        let is_idle = |room: &RoomName| self.records[room].share.as_ref().is_none_or(|share| share.idle(now) >= MEMORY);
        for room in Vec::from_iter(self.busy.extract_if(.., is_idle)) {
            self.record(&room).share = None;
            self.tidy(&room);
        }
    }

    pub(super) fn has_busy(&self) -> bool {
        !self.busy.is_empty()
    }

    /// Returns the share of a busy room. Most leaders have no such room, and are spared the search.
    pub(super) fn share(&self, room: &RoomName) -> Option<&Share> {
        if self.has_busy() { self.records.get(room)?.share.as_deref() } else { None }
    }

    pub(super) fn share_mut(&mut self, room: &RoomName) -> Option<&mut Share> {
        if self.has_busy() { self.records.get_mut(room)?.share.as_deref_mut() } else { None }
    }

    pub(super) fn make_busy(&mut self, room: &RoomName, share: Share) {
        self.record(room).share = Some(Box::new(share));
        let is_new = self.busy.insert(room.clone());
        debug_assert!(is_new, "a busy room keeps its share");
    }
}

/// The order in which rooms go to sleep.
impl Rooms {
    pub(crate) fn is_ordered(&self) -> bool {
        self.is_ordered
    }

    /// Starts to keep the rooms in order. `awake` are all rooms of the state.
    pub(crate) fn order(&mut self, awake: &[RoomName]) {
        self.is_ordered = true;
        let awake = BTreeSet::from_iter(awake);

        // The last fork may have loaded rooms in batches that were never committed.
        let known = self.queue.values().chain(self.held.iter().map(|(_, room)| room));
        for room in Vec::from_iter(known.filter(|room| !awake.contains(room)).cloned()) {
            self.forget_awake(&room);
        }
        // This leader has not seen a use of the other rooms, so they sleep first.
        for room in awake {
            if self.records.get(room).is_none_or(|record| record.used.is_none()) {
                self.sleep_first(room);
            }
        }
    }

    /// Makes a room the last to sleep.
    pub(super) fn sleep_last(&mut self, room: &RoomName) {
        self.requeue(room, self.counter + 1);
    }

    /// Makes a room the next to sleep.
    fn sleep_first(&mut self, room: &RoomName) {
        self.requeue(room, -(self.counter + 1));
    }

    fn requeue(&mut self, room: &RoomName, order: i64) {
        if !self.is_ordered {
            return;
        }
        self.unqueue(room);
        self.counter += 1;
        self.record(room).used = Some(Use { order, held_until: None });
        let displaced = self.queue.insert(order, room.clone());
        debug_assert!(displaced.is_none(), "each use has its own number");
    }

    /// Takes a room out of the order.
    fn unqueue(&mut self, room: &RoomName) {
        let Some(used) = self.records.get_mut(room).and_then(|record| record.used.take()) else { return };
        let was_indexed = match used.held_until {
            Some(until) => self.held.remove(&(until, room.clone())),
            None => self.queue.remove(&used.order).is_some(),
        };
        debug_assert!(was_indexed, "a room with a use is either queued or held");
    }

    /// Records that a room that is awake is being called. It no longer counts against the cause that has loaded it.
    pub(crate) fn called(&mut self, room: &RoomName) {
        self.set_loaded_for(room, None);
        self.sleep_last(room);
    }

    fn set_loaded_for(&mut self, room: &RoomName, cause: Option<Cause>) {
        if let Some(before) = self.records.get_mut(room).and_then(|record| record.loaded_for.take()) {
            self.loads[before].loaded -= 1;
        }
        if let Some(cause) = cause {
            self.record(room).loaded_for = Some(cause);
            self.loads[cause].loaded += 1;
        }
    }

    /// Takes a room out of the order until the given time, or its next use.
    pub(crate) fn hold(&mut self, room: &RoomName, until: Instant) {
        let used = self.records.get_mut(room).and_then(|record| record.used.as_mut());
        let Some(used) = used.filter(|used| used.held_until.is_none()) else { return };
        let queued = self.queue.remove(&used.order);
        debug_assert_eq!(queued.as_ref(), Some(room), "a room that is not held is queued under its order");
        used.held_until = Some(until);
        self.held.insert((until, room.clone()));
    }

    /// Returns the `most` least recently used rooms that are not held.
    pub(crate) fn oldest(&mut self, most: usize, now: Instant) -> Vec<RoomName> {
        // A room whose hold has ended returns to its old position.
        while self.held.first().is_some_and(|(until, _)| *until <= now) {
            let (_, room) = self.held.pop_first().expect("the loop has seen it");
            let used = self.records.get_mut(&room).and_then(|record| record.used.as_mut());
            let used = used.expect("a held room has a use");
            used.held_until = None;
            self.queue.insert(used.order, room);
        }
        self.queue.values().take(most).cloned().collect()
    }

    /// Returns how long until [`oldest`](Self::oldest) has a room.
    pub(crate) fn until_any(&self, now: Instant) -> Option<Duration> {
        if !self.queue.is_empty() {
            return Some(Duration::ZERO);
        }
        self.held.first().map(|(until, _)| until.saturating_duration_since(now))
    }

    /// Records that a room has left the state, because it sleeps or was removed.
    pub(crate) fn leave(&mut self, room: &RoomName) {
        self.forget_awake(room);
        if !bugs::is(Bug::ReadOutlivesSleep) {
            self.drop_read(room);
        }
    }

    /// Corrects the record of a room that was awake only in an earlier fork. Its read stays valid, and a call may rely on
    /// that already.
    pub(crate) fn forget_awake(&mut self, room: &RoomName) {
        self.unqueue(room);
        self.set_loaded_for(room, None);
        if let Some(record) = self.records.get_mut(room) {
            let size = std::mem::take(&mut record.size);
            if let Some(position) = size.position {
                let queued = self.unmeasured.remove(&position);
                debug_assert_eq!(queued.as_ref(), Some(room), "an unmeasured room is indexed under its position");
            }
            if let Some(bytes) = size.bytes {
                let was_indexed = self.large.remove(&(bytes, room.clone()));
                debug_assert!(was_indexed, "a large room is indexed under its size");
            }
        }
        self.tidy(room);
    }

    /// Records that a sleeping room was loaded. `is_called` is whether a call needs it. Returns the cause against which the
    /// room counts.
    pub(super) fn enter(&mut self, room: &RoomName, is_called: bool) -> Option<Cause> {
        let cause = self.unwant(room).filter(|cause| !is_called && *cause != Cause::Visit);
        self.set_loaded_for(room, cause);
        // A timer or a sweep needs its room only once, and must not displace the rooms that users are working in.
        if cause.is_some() {
            self.sleep_first(room);
        } else {
            self.sleep_last(room);
        }
        self.drop_read(room);
        cause
    }
}

/// The reads of rooms that are not in the state.
impl Rooms {
    pub(super) fn read(&self, room: &RoomName) -> Option<&RoomRead> {
        self.records.get(room)?.read.as_deref()
    }

    /// Returns the result of reading a room. It stays valid until the room next enters or leaves the state.
    pub(crate) fn found(&self, room: &RoomName) -> Option<&ReadResult> {
        self.read(room)?.result.as_ref()
    }

    pub(crate) fn sleeper(&self, room: &RoomName) -> Option<&Sleeper> {
        if let ReadResult::Sleeper(sleeper) = self.found(room)? { Some(sleeper) } else { None }
    }

    /// Records that a read begins, and returns its ticket. Returns `None` if it must not begin.
    pub(crate) fn begin_read(&mut self, room: &RoomName, now: Instant) -> Option<u64> {
        if self.row_bytes >= ROW_BYTES_MAX || self.read(room).is_some() {
            return None;
        }
        self.counter += 1;
        let ticket = self.counter.unsigned_abs();
        self.replace_read(room, Some(RoomRead { ticket, at: now, result: None, is_paid: false }));
        Some(ticket)
    }

    /// Takes in the result of a read, unless the room has entered or left the state since it began.
    pub(crate) fn end_read(&mut self, ticket: u64, result: ReadResult, now: Instant) {
        let Some(room) = self.reads.get(&ticket).cloned() else { return };
        debug_assert!(self.found(&room).is_none(), "a read ends only once");
        self.replace_read(&room, Some(RoomRead { ticket, at: now, result: Some(result), is_paid: false }));
    }

    /// Records that the container cannot load a room that was read.
    pub(crate) fn fail_load(&mut self, room: &RoomName, error: RoomError, now: Instant) {
        self.unwant(room);
        self.drop_read(room);
        if let Some(ticket) = self.begin_read(room, now) {
            self.end_read(ticket, ReadResult::Unreadable(Unloaded::of_container(error)), now);
        }
    }

    /// Returns the size of a row that has been read, but only once.
    pub(super) fn take_unpaid(&mut self, room: &RoomName) -> Option<usize> {
        let bytes = self.sleeper(room)?.bytes();
        let read = self.records.get_mut(room)?.read.as_mut()?;
        if read.is_paid {
            return None;
        }
        read.is_paid = true;
        Some(bytes)
    }

    /// Returns whether the rows that have been read may soon keep further reads from beginning.
    pub(super) fn is_crowded(&self) -> bool {
        self.row_bytes >= ROW_BYTES_MAX / 2
    }

    /// Frees the row of a room whose calls do not need it now.
    pub(crate) fn release(&mut self, room: &RoomName) {
        if self.records.get(room).is_some_and(|record| record.wanted_for.is_none()) {
            self.drop_read(room);
        }
    }

    fn drop_read(&mut self, room: &RoomName) {
        self.replace_read(room, None);
        self.tidy(room);
    }

    /// Sets a room's read, and updates the indexes that depend on it.
    fn replace_read(&mut self, room: &RoomName, new: Option<RoomRead>) {
        let row_bytes = |read: &RoomRead| match &read.result {
            Some(ReadResult::Sleeper(sleeper)) => sleeper.bytes(),
            _ => 0,
        };
        // A wanted room is indexed by the stage of its read, so it must leave that index before the read changes.
        let cause = self.unwant(room);
        if let Some(old) = self.records.get_mut(room).and_then(|record| record.read.take()) {
            let indexed = self.reads.remove(&old.ticket);
            debug_assert_eq!(indexed.as_ref(), Some(room), "a read is indexed under its ticket");
            self.row_bytes -= row_bytes(&old);
        }
        if let Some(new) = new {
            self.reads.insert(new.ticket, room.clone());
            self.row_bytes += row_bytes(&new);
            self.record(room).read = Some(Box::new(new));
        }
        if let Some(cause) = cause {
            self.index_wanted(room, cause);
        }
    }
}

/// The rooms that are to be loaded without a call.
impl Rooms {
    /// Has a room loaded if it sleeps. A visit is overruled by any other cause, because it may need no load.
    pub(crate) fn want(&mut self, room: &RoomName, cause: Cause) {
        if matches!(self.found(room), Some(ReadResult::Unreadable(_))) {
            // A new read reports its failure again, and the cause then repeats its work.
            self.drop_read(room);
        }
        let cause = self.unwant(room).map_or(cause, |known| known.max(cause));
        self.index_wanted(room, cause);
    }

    /// Gives a room without a cause this one, unless its read has shown that it needs no load.
    fn index_wanted(&mut self, room: &RoomName, cause: Cause) {
        match self.read(room).map(|read| &read.result) {
            None => {
                self.loads[cause].unread.insert(room.clone());
            }
            Some(None) => self.loads[cause].reading += 1,
            Some(Some(ReadResult::Sleeper(sleeper))) if sleeper.must_be_loaded_for(cause) => {
                self.loads[cause].reading += 1;
                self.loadable.insert(room.clone());
            }
            Some(Some(_)) => return,
        }
        let before = self.record(room).wanted_for.replace(cause);
        debug_assert_eq!(before, None, "a room counts against one cause at most");
    }

    /// Withdraws a room's cause, and returns it. The caller must [`tidy`](Self::tidy) the record, or fill it again.
    fn unwant(&mut self, room: &RoomName) -> Option<Cause> {
        let record = self.records.get_mut(room)?;
        let cause = record.wanted_for.take()?;
        let was_unread = self.loads[cause].unread.remove(room);
        debug_assert_eq!(was_unread, record.read.is_none(), "a wanted room is unread until its read begins");
        if !was_unread {
            self.loads[cause].reading -= 1;
            self.loadable.remove(room);
        }
        Some(cause)
    }

    /// Withdraws the cause of a room that needs no load.
    pub(crate) fn dismiss(&mut self, room: &RoomName) {
        self.unwant(room);
        self.tidy(room);
    }

    /// Returns whether any room has yet to be loaded for a cause.
    pub(crate) fn is_wanted(&self, cause: Cause) -> bool {
        let loads = &self.loads[cause];
        !loads.unread.is_empty() || loads.reading > 0
    }

    /// Returns the next rooms to read for a cause that may keep `awake_max` rooms awake. A backlog of effects in those rooms
    /// thus stops only the cause that has produced it.
    pub(crate) fn unread(&self, cause: Cause, awake_max: usize) -> impl Iterator<Item = &RoomName> {
        let loads = &self.loads[cause];
        loads.unread.iter().take(awake_max.saturating_sub(loads.reading + loads.loaded))
    }

    /// Returns whether a cause has rooms to load, and keeps `awake_max` rooms awake already.
    pub(crate) fn is_halted(&self, cause: Cause, awake_max: usize) -> bool {
        let loads = &self.loads[cause];
        !loads.unread.is_empty() && loads.loaded >= awake_max
    }

    /// Returns the wanted rooms that have been read.
    pub(crate) fn loadable(&self) -> impl Iterator<Item = &RoomName> {
        self.loadable.iter()
    }

    /// Panics unless the indexes describe the records. It reads all records, so only tests call it.
    #[cfg(test)]
    pub(super) fn check(&self) {
        let count =
            |is_counted: &dyn Fn(&RoomRecord) -> bool| self.records.values().filter(|it| is_counted(it)).count();
        assert_eq!(count(&RoomRecord::is_empty), 0);
        assert_eq!(count(&|record| record.used.is_some()), self.queue.len() + self.held.len());
        assert_eq!(count(&|record| record.read.is_some()), self.reads.len());
        assert_eq!(count(&|record| record.share.is_some()), self.busy.len());
        assert_eq!(count(&|record| record.size.position.is_some()), self.unmeasured.len());
        assert_eq!(count(&|record| record.size.bytes.is_some()), self.large.len());
        let rows = self.reads.values().filter_map(|room| self.sleeper(room));
        assert_eq!(rows.map(Sleeper::bytes).sum::<usize>(), self.row_bytes);
        for cause in Cause::ALL {
            let loads = &self.loads[cause];
            assert_eq!(count(&|record| record.loaded_for == Some(cause)), loads.loaded);
            assert_eq!(count(&|record| record.wanted_for == Some(cause) && record.read.is_none()), loads.unread.len());
            assert_eq!(count(&|record| record.wanted_for == Some(cause) && record.read.is_some()), loads.reading);
        }
    }
}
