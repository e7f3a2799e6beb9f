//! Protects the cluster from users' calls that the leader should not run: those of an address that blocks it, those in a
//! room that is too large, and those that would create too many rooms.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use conflux_core::fork::UserCalls;
use conflux_core::{Batch, Container, Failure, Record, Refusal, Request, RoomName, Store, Verdict, hints};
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

pub(crate) struct Screen {
    rooms_max: usize,
    room_bytes_max: usize,
    /// The end of the penalty, by [`UserCall::source`](conflux_core::UserCall::source).
    penalties: BTreeMap<u64, Instant>,
    too_large: BTreeSet<RoomName>,
    /// The rooms that have changed since they were measured: in order, and as a set.
    unmeasured: (VecDeque<RoomName>, BTreeSet<RoomName>),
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
            measure_at: Instant::now(),
            fail_at: Instant::now(),
        }
    }

    /// Sets the refusal of each user's call among `requests` that must not run.
    pub(super) fn refuse<C: Container>(&mut self, store: &Store<C>, requests: &[Request<C>], users: &mut UserCalls) {
        let (rooms, now) = (store.container().rooms(), Instant::now());
        self.penalties.retain(|_, until| *until > now);
        // Each call creates at most one room.
        let is_nearly_full = rooms.is_some_and(|rooms| rooms.count(store.state()) + requests.len() > self.rooms_max);
        if users.is_empty() || (self.penalties.is_empty() && self.too_large.is_empty() && !is_nearly_full) {
            return;
        }
        let mut created = BTreeSet::new();
        for request in requests {
            let Request::Call { session, number, method, .. } = request else { continue };
            let user = users.get_mut(&(*session, *number)).filter(|user| user.requester.caller().is_some());
            let Some(user) = user else { continue };
            if self.penalties.contains_key(&user.source) {
                user.refusal = Some(Refusal::Later);
                continue;
            }
            let Some((rooms, room)) = rooms.and_then(|rooms| Some((rooms, rooms.room_of_method(method)?))) else {
                continue;
            };
            let message = if rooms.contains(store.state(), room) || created.contains(room) {
                if !self.too_large.contains(room) {
                    continue;
                }
                room_too_large(room, self.room_bytes_max)
            } else if rooms.count(store.state()) + created.len() < self.rooms_max {
                created.insert(room);
                continue;
            } else {
                too_many_rooms(self.rooms_max)
            };
            user.refusal = Some(if user.oldest_open.is_some() && now < self.fail_at {
                Refusal::Later
            } else {
                self.fail_at = now + FAILURE_PAUSE;
                Refusal::Failed(Failure { message, at: None })
            });
        }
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
        if let Some(user) = last.and_then(|call| users.get(&call)).filter(|user| user.source != 0) {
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
        let Some(rooms) = store.container().rooms() else { return };
        let (mut text, begun) = (Vec::new(), Instant::now());
        while begun.elapsed() < MEASURE_TIME
            && let Some(room) = self.unmeasured.0.pop_front()
        {
            self.unmeasured.1.remove(&room);
            text.clear();
            if rooms.contains(store.state(), &room) {
                // A state that is not JSON counts up to the place where writing fails.
                let _ =
                    conflux_core::panics::caught("writing it", || rooms.write_room(store.state(), &room, &mut text));
            }
            if text.len() > self.room_bytes_max {
                self.too_large.insert(room);
            } else {
                self.too_large.remove(&room);
            }
        }
        self.measure_at = Instant::now() + MEASURE_PAUSE;
    }
}
