//! The scheduler's record of each room, and the indexes over those records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::Transition;
use conflux_core::{RoomError, RoomName};
use tokio::time::Instant;

use super::turns::{MEMORY, Share};
use crate::base::lookup::{self, trim};

/// The result of a read is kept this long for a call that has to be sent again.
const FOUND_LIFE: Duration = Duration::from_secs(1);

/// No read begins while the rows that have been read and not yet used have this many bytes.
const FOUND_BYTES_MAX: usize = 32 << 20;

/// The reason to load a room that has no call.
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
pub(crate) enum Found {
    Missing,
    Sleeper(Sleeper),
    Unreadable(Unloaded),
}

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

/// A read of a room.
pub(super) struct Lookup {
    ticket: u64,
    /// When the read began or, once it has a result, when it ended.
    pub(super) at: Instant,
    pub(super) found: Option<Found>,
    /// Whether a payer has been charged for the row.
    is_paid: bool,
}

/// The place of a room that is awake in the order in which rooms go to sleep.
#[derive(Clone, Copy)]
struct Use {
    order: i64,
    /// If the room could not sleep: when to try again.
    held_until: Option<Instant>,
}

/// How close a room is to its limit. Most rooms are neither of these.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fill {
    Full,
    NearlyFull,
}

/// The last measurement of a large room, after which it rests.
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
    pub(super) place: Option<i64>,
    /// The bytes of the calls that `room` effects have made in the room since it was measured.
    pub(super) received: usize,
    /// The value of `received` when a running measurement began.
    pub(super) measuring: Option<usize>,
    pub(super) rest: Option<Box<Rest>>,
    pub(super) fill: Option<Fill>,
}

/// Everything that the scheduler knows about one room. An empty record is removed.
#[derive(Default)]
pub(super) struct Record {
    used: Option<Use>,
    /// The cause for which the room is awake, unless it has been called since.
    loaded_for: Option<Cause>,
    /// The cause for which the room is to be loaded.
    wanted_for: Option<Cause>,
    lookup: Option<Box<Lookup>>,
    share: Option<Box<Share>>,
    pub(super) size: Size,
}

impl Record {
    fn is_empty(&self) -> bool {
        let is_absent = self.used.is_none() && self.loaded_for.is_none() && self.wanted_for.is_none();
        is_absent && self.lookup.is_none() && self.share.is_none() && self.size == Size::default()
    }
}

#[derive(Default)]
pub(crate) struct Rooms {
    pub(super) records: lookup::Lookup<RoomName, Record>,
    pub(super) bytes_max: usize,
    /// Numbers the uses, the reads and the places in `unmeasured`.
    pub(super) counter: i64,
    /// Whether the rooms that are awake are kept in order, which is needed only if rooms may sleep.
    pub(crate) is_ordered: bool,
    /// The rooms that may be able to sleep, least recently used first, and those that could not.
    queue: BTreeMap<i64, RoomName>,
    held: BTreeSet<(Instant, RoomName)>,
    /// For each [`Cause`]: the rooms that are to be read, the number of those that are being read or wait for their load,
    /// and the number of rooms that are awake for it.
    unread: [BTreeSet<RoomName>; 3],
    reading: [usize; 3],
    loaded: [usize; 3],
    /// The wanted rooms that have been read.
    loadable: BTreeSet<RoomName>,
    /// The rooms with a [`Lookup`], by its ticket, and the size of their rows.
    lookups: BTreeMap<u64, RoomName>,
    found_bytes: usize,
    busy: BTreeSet<RoomName>,
    expire_at: Option<Instant>,
    /// The rooms that have changed since they were measured, in that order.
    pub(super) unmeasured: BTreeMap<i64, RoomName>,
    /// The rooms that are full or nearly full, the full ones first.
    pub(super) filled: BTreeSet<(Fill, RoomName)>,
}

impl Rooms {
    pub(super) fn new(bytes_max: usize) -> Rooms {
        Rooms { bytes_max, ..Rooms::default() }
    }

    pub(super) fn record(&mut self, room: &RoomName) -> &mut Record {
        self.records.entry(room.clone()).or_default()
    }

    pub(super) fn tidy(&mut self, room: &RoomName) {
        if self.records.get(room).is_some_and(Record::is_empty) {
            self.records.remove(room);
            trim(&mut self.records);
        }
    }

    /// Starts on a new working copy of the state, in which other rooms may sleep. The wanted rooms stay wanted.
    pub(crate) fn restart(&mut self) {
        self.is_ordered = false;
        while let Some(room) = self.lookups.values().next().cloned() {
            self.drop_lookup(&room);
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        if (self.lookups.is_empty() && self.busy.is_empty()) || self.expire_at.is_some_and(|at| now < at) {
            return;
        }
        self.expire_at = Some(now + FOUND_LIFE / 4);
        let is_old = |room: &&RoomName| {
            let Record { lookup, wanted_for, .. } = &self.records[*room];
            wanted_for.is_none() && lookup.as_ref().is_some_and(|it| it.found.is_some() && now - it.at >= FOUND_LIFE)
        };
        for room in Vec::from_iter(self.lookups.values().filter(is_old).cloned()) {
            self.drop_lookup(&room);
        }
        let is_idle = |room: &RoomName| self.records[room].share.as_ref().is_none_or(|it| now - it.busy_at >= MEMORY);
        for room in Vec::from_iter(self.busy.extract_if(.., is_idle)) {
            self.record(&room).share = None;
            self.tidy(&room);
        }
    }

    pub(super) fn has_busy(&self) -> bool {
        !self.busy.is_empty()
    }

    pub(super) fn share(&self, room: &RoomName) -> Option<&Share> {
        self.has_busy().then(|| self.records.get(room)?.share.as_deref()).flatten()
    }

    pub(super) fn share_mut(&mut self, room: &RoomName) -> Option<&mut Share> {
        self.has_busy().then(|| self.records.get_mut(room)?.share.as_deref_mut()).flatten()
    }

    pub(super) fn make_busy(&mut self, room: &RoomName, share: Share) {
        self.record(room).share = Some(Box::new(share));
        self.busy.insert(room.clone());
    }
}

/// The order in which rooms go to sleep.
impl Rooms {
    /// Takes a room out of that order.
    fn unqueue(&mut self, room: &RoomName) {
        let Some(Use { order, held_until }) = self.records.get_mut(room).and_then(|it| it.used.take()) else { return };
        self.queue.remove(&order);
        if let Some(until) = held_until {
            self.held.remove(&(until, room.clone()));
        }
    }

    /// Records a use. Without `is_recent`, the room becomes the next to sleep.
    pub(crate) fn touch(&mut self, room: &RoomName, is_recent: bool) {
        if self.is_ordered {
            self.unqueue(room);
            self.counter += 1;
            let order = if is_recent { self.counter } else { -self.counter };
            self.record(room).used = Some(Use { order, held_until: None });
            self.queue.insert(order, room.clone());
        }
    }

    /// Records that a room that is awake is being called. It no longer counts against the cause that has loaded it.
    pub(crate) fn called(&mut self, room: &RoomName) {
        self.set_loaded_for(room, None);
        self.touch(room, true);
    }

    fn set_loaded_for(&mut self, room: &RoomName, cause: Option<Cause>) {
        let record = if cause.is_some() { Some(self.record(room)) } else { self.records.get_mut(room) };
        if let Some(before) = record.and_then(|record| std::mem::replace(&mut record.loaded_for, cause)) {
            self.loaded[before as usize] -= 1;
        }
        for cause in cause {
            self.loaded[cause as usize] += 1;
        }
    }

    /// Starts to keep the rooms in order. `awake` are all rooms of the state.
    pub(crate) fn order(&mut self, awake: &[RoomName]) {
        self.is_ordered = true;
        let awake = BTreeSet::from_iter(awake);
        let known = self.queue.values().chain(self.held.iter().map(|it| &it.1));
        for room in Vec::from_iter(known.filter(|room| !awake.contains(room)).cloned()) {
            self.forget_awake(&room);
        }
        for room in awake {
            if self.records.get(room).is_none_or(|record| record.used.is_none()) {
                self.touch(room, false);
            }
        }
    }

    /// Takes a room out of the order until the given time, or its next use.
    pub(crate) fn hold(&mut self, room: &RoomName, until: Instant) {
        let used = self.records.get_mut(room).and_then(|record| record.used.as_mut());
        let Some(used) = used.filter(|used| used.held_until.is_none()) else { return };
        self.queue.remove(&used.order);
        used.held_until = Some(until);
        self.held.insert((until, room.clone()));
    }

    /// Returns the `most` least recently used rooms that are not held.
    pub(crate) fn oldest(&mut self, most: usize, now: Instant) -> Vec<RoomName> {
        while self.held.first().is_some_and(|(until, _)| *until <= now)
            && let Some((_, room)) = self.held.pop_first()
            && let Some(used) = self.records.get_mut(&room).and_then(|record| record.used.as_mut())
        {
            used.held_until = None;
            self.queue.insert(used.order, room);
        }
        self.queue.values().take(most).cloned().collect()
    }

    /// Returns how long until [`oldest`](Self::oldest) has a room.
    pub(crate) fn until_any(&self, now: Instant) -> Option<Duration> {
        let held = self.held.first().map(|(until, _)| until.saturating_duration_since(now));
        if self.queue.is_empty() { held } else { Some(Duration::ZERO) }
    }

    /// Records that a room has left the state, because it sleeps or was removed.
    pub(crate) fn leave(&mut self, room: &RoomName) {
        self.forget_awake(room);
        if !bugs::is(Bug::ReadOutlivesSleep) {
            self.drop_lookup(room);
        }
    }

    /// Corrects the record of a room that was awake only in an earlier working copy. Its read stays valid, and a call may
    /// rely on that already.
    pub(crate) fn forget_awake(&mut self, room: &RoomName) {
        self.unqueue(room);
        self.set_loaded_for(room, None);
        if let Some(Size { place, fill, .. }) = self.records.get_mut(room).map(|it| std::mem::take(&mut it.size)) {
            if let Some(place) = place {
                self.unmeasured.remove(&place);
            }
            if let Some(fill) = fill {
                self.filled.remove(&(fill, room.clone()));
            }
        }
        self.tidy(room);
    }

    /// Records that a sleeping room was loaded. `is_called` is whether a call needs it. Returns the cause against which the
    /// room counts.
    pub(super) fn enter(&mut self, room: &RoomName, is_called: bool) -> Option<Cause> {
        let cause = self.unwant(room).filter(|cause| !is_called && *cause != Cause::Visit);
        self.set_loaded_for(room, cause);
        self.touch(room, cause.is_none());
        self.drop_lookup(room);
        cause
    }
}

/// The reads of rooms that are not in the state.
impl Rooms {
    pub(super) fn lookup(&self, room: &RoomName) -> Option<&Lookup> {
        self.records.get(room)?.lookup.as_deref()
    }

    /// Returns the result of reading a room. It stays valid until the room next enters or leaves the state.
    pub(crate) fn found(&self, room: &RoomName) -> Option<&Found> {
        self.lookup(room)?.found.as_ref()
    }

    pub(crate) fn sleeper(&self, room: &RoomName) -> Option<&Sleeper> {
        if let Found::Sleeper(sleeper) = self.found(room)? { Some(sleeper) } else { None }
    }

    /// Records that a read begins, and returns its ticket. Returns `None` if it must not begin.
    pub(crate) fn begin_read(&mut self, room: &RoomName, now: Instant) -> Option<u64> {
        if self.found_bytes >= FOUND_BYTES_MAX || self.lookup(room).is_some() {
            return None;
        }
        self.counter += 1;
        let ticket = self.counter.unsigned_abs();
        let cause = self.unwant(room);
        self.record(room).lookup = Some(Box::new(Lookup { ticket, at: now, found: None, is_paid: false }));
        self.lookups.insert(ticket, room.clone());
        for cause in cause {
            self.index_wanted(room, cause);
        }
        Some(ticket)
    }

    /// Takes in the result of a read, unless the room has entered or left the state since it began.
    pub(crate) fn end_read(&mut self, ticket: u64, found: Found, now: Instant) {
        let Some(room) = self.lookups.get(&ticket).cloned() else { return };
        let cause = self.unwant(&room);
        if let Found::Sleeper(sleeper) = &found {
            self.found_bytes += sleeper.bytes();
        }
        self.record(&room).lookup = Some(Box::new(Lookup { ticket, at: now, found: Some(found), is_paid: false }));
        for cause in cause {
            self.index_wanted(&room, cause);
        }
    }

    /// Records that the container cannot load a room that was read.
    pub(crate) fn fail_load(&mut self, room: &RoomName, error: RoomError, now: Instant) {
        self.unwant(room);
        self.drop_lookup(room);
        if let Some(ticket) = self.begin_read(room, now) {
            self.end_read(ticket, Found::Unreadable(Unloaded::of_container(error)), now);
        }
    }

    /// Returns the size of a row that has been read, but only once.
    pub(super) fn take_unpaid(&mut self, room: &RoomName) -> Option<usize> {
        let bytes = self.sleeper(room)?.bytes();
        let lookup = self.records.get_mut(room)?.lookup.as_mut()?;
        (!std::mem::replace(&mut lookup.is_paid, true)).then_some(bytes)
    }

    /// Returns whether the rows that have been read may soon keep further reads from beginning.
    pub(super) fn is_crowded(&self) -> bool {
        self.found_bytes >= FOUND_BYTES_MAX / 2
    }

    /// Frees the row of a room whose calls do not need it now.
    pub(crate) fn release(&mut self, room: &RoomName) {
        if self.records.get(room).is_some_and(|record| record.wanted_for.is_none()) {
            self.drop_lookup(room);
        }
    }

    fn drop_lookup(&mut self, room: &RoomName) {
        let cause = self.unwant(room);
        if let Some(lookup) = self.records.get_mut(room).and_then(|record| record.lookup.take()) {
            self.lookups.remove(&lookup.ticket);
            if let Some(Found::Sleeper(sleeper)) = &lookup.found {
                self.found_bytes -= sleeper.bytes();
            }
        }
        for cause in cause {
            self.index_wanted(room, cause);
        }
        self.tidy(room);
    }
}

/// The rooms that are to be loaded without a call.
impl Rooms {
    /// Has a room loaded if it sleeps. A visit is overruled by any other cause, because it may need no load.
    pub(crate) fn want(&mut self, room: &RoomName, cause: Cause) {
        if matches!(self.found(room), Some(Found::Unreadable(_))) {
            // A new read reports its failure again, and the cause then repeats its work.
            self.drop_lookup(room);
        }
        let cause = self.unwant(room).map_or(cause, |known| known.max(cause));
        self.index_wanted(room, cause);
    }

    /// Gives a room without a cause this one, unless its read has shown that it needs no load.
    fn index_wanted(&mut self, room: &RoomName, cause: Cause) {
        match self.lookup(room).map(|lookup| lookup.found.as_ref()) {
            None => drop(self.unread[cause as usize].insert(room.clone())),
            Some(None) => self.reading[cause as usize] += 1,
            Some(Some(Found::Sleeper(Sleeper { load: Transition::Load { row, .. }, .. })))
                if cause != Cause::Visit || row.alarms.tracks_presence =>
            {
                self.reading[cause as usize] += 1;
                self.loadable.insert(room.clone());
            }
            Some(Some(_)) => return,
        }
        self.record(room).wanted_for = Some(cause);
    }

    /// Withdraws a room's cause, and returns it. The caller must [`tidy`](Self::tidy) the record, or fill it again.
    fn unwant(&mut self, room: &RoomName) -> Option<Cause> {
        let cause = self.records.get_mut(room)?.wanted_for.take()?;
        if !self.unread[cause as usize].remove(room) {
            self.reading[cause as usize] -= 1;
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
        !self.unread[cause as usize].is_empty() || self.reading[cause as usize] > 0
    }

    /// Returns the next rooms to read for a cause that may keep `awake_max` rooms awake. A backlog of effects in those rooms
    /// thus stops only the cause that has produced it.
    pub(crate) fn unread(&self, cause: Cause, awake_max: usize) -> impl Iterator<Item = &RoomName> {
        let taken = self.reading[cause as usize] + self.loaded[cause as usize];
        self.unread[cause as usize].iter().take(awake_max.saturating_sub(taken))
    }

    /// Returns whether a cause has rooms to load, and keeps `awake_max` rooms awake already.
    pub(crate) fn is_halted(&self, cause: Cause, awake_max: usize) -> bool {
        !self.unread[cause as usize].is_empty() && self.loaded[cause as usize] >= awake_max
    }

    /// Returns the wanted rooms that have been read.
    pub(crate) fn loadable(&self) -> impl Iterator<Item = &RoomName> {
        self.loadable.iter()
    }

    /// Panics unless the indexes describe the records.
    #[cfg(test)]
    pub(super) fn check(&self) {
        let count = |is_counted: &dyn Fn(&Record) -> bool| self.records.values().filter(|it| is_counted(it)).count();
        assert_eq!(count(&Record::is_empty), 0);
        assert_eq!(count(&|it| it.used.is_some()), self.queue.len() + self.held.len());
        assert_eq!(count(&|it| it.lookup.is_some()), self.lookups.len());
        assert_eq!(count(&|it| it.share.is_some()), self.busy.len());
        assert_eq!(count(&|it| it.size.place.is_some()), self.unmeasured.len());
        assert_eq!(count(&|it| it.size.fill.is_some()), self.filled.len());
        let rows = self.lookups.values().filter_map(|room| self.sleeper(room));
        assert_eq!(rows.map(Sleeper::bytes).sum::<usize>(), self.found_bytes);
        for (nth, cause) in Cause::ALL.into_iter().enumerate() {
            assert_eq!(count(&|it| it.loaded_for == Some(cause)), self.loaded[nth]);
            assert_eq!(count(&|it| it.wanted_for == Some(cause) && it.lookup.is_none()), self.unread[nth].len());
            assert_eq!(count(&|it| it.wanted_for == Some(cause) && it.lookup.is_some()), self.reading[nth]);
        }
    }
}
