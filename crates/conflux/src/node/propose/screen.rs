//! Protects the cluster from users' calls that the leader should not run: those of an address that blocks it, those in a
//! room that is too large, and those that would create too many rooms. Users can cause `room` effects, so the
//! limits of rooms apply to those calls, too.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use conflux_core::fork::UserCalls;
use conflux_core::{
    Batch, CallNumber, Container, Failure, Payload, Record, Refusal, Request, RoomName, SessionKey, Store, Verdict,
    hints, panics,
};
use tokio::time::Instant;

use crate::node::handle::Options;
use crate::replica::rooms::{room_too_large, too_many_rooms};

/// A batch that takes this long has a call that nearly reached, or hit, its time limit.
const SLOW_BATCH: Duration = Duration::from_millis(250);

/// After a slow call, the other calls from its address are postponed for this many times its duration.
const PENALTY: u32 = 4;

/// Calls from pages are failed at most once in this time, and postponed otherwise, because such a failure ends its batch.
const FAILURE_PAUSE: Duration = Duration::from_millis(10);

/// The leader measures changed rooms for this long at a time, with this pause in between.
const MEASURE_TIME: Duration = Duration::from_millis(2);
const MEASURE_PAUSE: Duration = Duration::from_millis(100);

/// Once `room` effects have brought this fraction of its limit into a room, it is measured before it gets more. Unlike
/// users' calls, they have no rate limit.
const UNMEASURED_FRACTION: usize = 8;

/// Measuring writes a room whole, so a room of at least this many MiB then rests for one second for each.
const HUGE_ROOM_MIB: usize = 4;

pub(crate) struct Screen {
    rooms_max: usize,
    room_bytes_max: usize,
    /// The end of the penalty, by [`UserCall::source`](conflux_core::UserCall::source).
    penalties: BTreeMap<u64, Instant>,
    too_large: BTreeSet<RoomName>,
    /// The rooms that have changed since they were measured: in order, and as a set.
    unmeasured: (VecDeque<RoomName>, BTreeSet<RoomName>),
    /// The bytes of the calls that `room` effects have made in each room since it was measured.
    received: BTreeMap<RoomName, usize>,
    /// The huge rooms, each with the earliest time of its next measurement.
    resting: BTreeMap<RoomName, Instant>,
    measure_at: Instant,
    fail_at: Instant,
}

impl Screen {
    pub(super) fn new(options: &Options) -> Screen {
        Screen {
            rooms_max: options.rooms_max,
            room_bytes_max: options.room_bytes_max,
            penalties: BTreeMap::new(),
            too_large: BTreeSet::new(),
            unmeasured: Default::default(),
            received: BTreeMap::new(),
            resting: BTreeMap::new(),
            measure_at: Instant::now(),
            fail_at: Instant::now(),
        }
    }

    /// Sets the refusal of each call among `requests` that must not run. Returns the calls of `room` effects that must be
    /// sent again.
    pub(super) fn refuse<C: Container>(
        &mut self,
        store: &Store<C>,
        requests: &[Request<C>],
        users: &mut UserCalls,
    ) -> Vec<(SessionKey, CallNumber)> {
        let (rooms, now, mut postponed) = (store.container().rooms(), Instant::now(), Vec::new());
        self.penalties.retain(|_, until| *until > now);
        // Each call creates at most one room.
        let is_nearly_full = rooms.is_some_and(|rooms| rooms.count(store.state()) + requests.len() > self.rooms_max);
        let is_clear = self.penalties.is_empty() && self.too_large.is_empty() && !is_nearly_full;
        if users.values().all(|user| is_clear && !user.is_room_effect()) {
            return postponed;
        }
        let (mut created, mut called, mut bytes) = (BTreeSet::new(), BTreeSet::new(), Vec::new());
        let mut failing = Vec::new();
        for request in requests {
            let Request::Call { session, number, method, .. } = request else { continue };
            let Some(user) = users.get_mut(&(*session, *number)) else { continue };
            let is_effect = user.is_room_effect();
            if !is_effect && user.requester.caller().is_none() {
                continue;
            }
            if user.oldest_open.is_some() && self.penalties.contains_key(&user.source) {
                user.refusal = Some(Refusal::Later);
                continue;
            }
            let Some((rooms, room)) = rooms.and_then(|rooms| Some((rooms, rooms.room_of_method(method)?))) else {
                continue;
            };
            if is_effect && called.insert(room) && self.must_measure(room) {
                self.measure_room(store, room, &mut bytes);
            }
            let is_new = !rooms.contains(store.state(), room) && !created.contains(room);
            let message = if is_new && rooms.count(store.state()) + created.len() >= self.rooms_max {
                Some(too_many_rooms(self.rooms_max))
            } else {
                (!is_new && self.too_large.contains(room)).then(|| room_too_large(room, self.room_bytes_max))
            };
            user.refusal = match message {
                Some(_) if user.oldest_open.is_some() && now < self.fail_at => Some(Refusal::Later),
                Some(message) => {
                    self.fail_at = now + FAILURE_PAUSE;
                    Some(Refusal::Failed(Failure { message, at: None }))
                }
                None => (is_effect && self.must_measure(room)).then_some(Refusal::Later),
            };
            match user.refusal {
                Some(Refusal::Later) if is_effect => postponed.push((*session, *number)),
                Some(_) if is_effect => failing.push((*session, *number)),
                Some(_) => {}
                None => created.extend(is_new.then_some(room)),
            }
            if is_effect && user.refusal.is_none() {
                bytes.clear();
                let _ = panics::caught("writing it", || method.encode(&mut bytes));
                *self.received.entry(room.clone()).or_default() += bytes.len();
                self.touch(room);
            }
        }
        // A failure ends its batch, so only the last one fails. The others come back a few at a time.
        failing.pop();
        for call in failing {
            users.entry(call).and_modify(|user| user.refusal = Some(Refusal::Later));
            postponed.push(call);
        }
        postponed
    }

    fn must_measure(&self, room: &RoomName) -> bool {
        self.received.get(room).is_some_and(|bytes| *bytes > self.room_bytes_max / UNMEASURED_FRACTION)
    }

    pub(super) fn problem(&self) -> Option<String> {
        self.too_large.first().map(|room| room_too_large(room, self.room_bytes_max))
    }

    /// Penalizes the address of the call that made a batch slow. A container with a time limit ends a batch after such a
    /// call, so it is the last one that ran.
    pub(super) fn observe<C: Container>(&mut self, container: &C, batch: &Batch<C>, users: &UserCalls, took: Duration) {
        if took < SLOW_BATCH || !hints::may_take_long(container) {
            return;
        }
        let last = batch.records.iter().rev().find_map(|record| match record {
            Record::Call { verdict: Verdict::Repeated | Verdict::Conflict, .. } => None,
            Record::Call { session, number, .. } => Some((*session, *number)),
            _ => None,
        });
        if let Some(user) =
            last.and_then(|call| users.get(&call)).filter(|user| user.oldest_open.is_some() && user.source != 0)
        {
            self.penalties.insert(user.source, Instant::now() + took * PENALTY);
        }
    }

    /// Records that an action has changed a room.
    pub(super) fn touch(&mut self, room: &RoomName) {
        if !self.unmeasured.1.contains(room) {
            self.unmeasured.1.insert(room.clone());
            self.unmeasured.0.push_back(room.clone());
        }
    }

    /// Returns how long until there are rooms to [`measure`](Self::measure).
    pub(super) fn until_due(&self, now: Instant) -> Option<Duration> {
        (!self.unmeasured.0.is_empty()).then(|| self.measure_at.saturating_duration_since(now))
    }

    /// Measures the rooms that changed longest ago.
    pub(super) fn measure<C: Container>(&mut self, store: &Store<C>) {
        let (mut text, begun) = (Vec::new(), Instant::now());
        self.resting.retain(|_, until| *until > begun);
        let mut skipped = Vec::new();
        while begun.elapsed() < MEASURE_TIME
            && let Some(room) = self.unmeasured.0.pop_front()
        {
            if self.resting.contains_key(&room) {
                skipped.push(room);
                continue;
            }
            self.unmeasured.1.remove(&room);
            self.measure_room(store, &room, &mut text);
        }
        self.unmeasured.0.extend(skipped);
        self.measure_at = Instant::now() + MEASURE_PAUSE;
    }

    fn measure_room<C: Container>(&mut self, store: &Store<C>, room: &RoomName, text: &mut Vec<u8>) {
        self.received.remove(room);
        text.clear();
        if let Some(rooms) = store.container().rooms().filter(|rooms| rooms.contains(store.state(), room)) {
            // A state that is not JSON counts up to the place where writing fails.
            let _ = panics::caught("writing it", || rooms.write_room(store.state(), room, text));
        }
        if let mebibytes @ HUGE_ROOM_MIB.. = text.len() >> 20 {
            self.resting.insert(room.clone(), Instant::now() + Duration::from_secs(mebibytes as u64));
        }
        if text.len() > self.room_bytes_max {
            self.too_large.insert(room.clone());
        } else {
            self.too_large.remove(room);
        }
    }
}
