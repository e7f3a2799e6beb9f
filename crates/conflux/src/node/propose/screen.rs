//! Protects the cluster from users' calls that the leader should not run: those of an address that blocks it, those in a
//! room that is too large, and those that would create too many rooms. Users can cause `room` effects, so the
//! limits of rooms apply to those calls, too.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::fork::UserCalls;
use conflux_core::{
    Batch, CallNumber, Container, Failure, Payload, Record, Refusal, Request, SessionKey, Store, Verdict, hints, panics,
};
use tokio::time::Instant;

use crate::node::handle::Options;
use crate::node::propose::room_sizes::RoomSizes;
use crate::replica::rooms::{room_nearly_full, room_too_large, too_many_rooms};

/// A batch that takes this long has a call that nearly reached, or hit, its time limit.
const SLOW_BATCH: Duration = Duration::from_millis(250);

/// After a slow call, the other calls from its address are postponed for this many times its duration.
const PENALTY: u32 = 4;

/// Calls from pages are failed at most once in this time, and postponed otherwise, because such a failure ends its batch.
const FAILURE_PAUSE: Duration = Duration::from_millis(10);

pub(crate) struct Screen {
    rooms_max: usize,
    pub(super) sizes: RoomSizes,
    /// The end of the penalty, by [`UserCall::source`](conflux_core::UserCall::source).
    penalties: BTreeMap<u64, Instant>,
    fail_at: Instant,
}

impl Screen {
    pub(super) fn new(options: &Options) -> Screen {
        Screen {
            rooms_max: options.settings.rooms_max(),
            sizes: RoomSizes::new(options.settings.room_bytes_max()),
            penalties: BTreeMap::new(),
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
        let count = store.room_count();
        let is_nearly_full = count.is_some_and(|count| count + requests.len() > self.rooms_max);
        let is_clear = self.penalties.is_empty() && self.sizes.too_large.is_empty() && !is_nearly_full;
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
            if is_effect && called.insert(room) && self.sizes.must_measure(room) {
                self.sizes.measure_now(store, room);
            }
            let is_new = !rooms.contains(store.state(), room) && !created.contains(room);
            let message = if is_new && count.unwrap_or(0) + created.len() >= self.rooms_max {
                Some(too_many_rooms(self.rooms_max))
            } else {
                (!is_new && self.sizes.too_large.contains(room)).then(|| room_too_large(room, self.sizes.bytes_max))
            };
            user.refusal = match message {
                Some(_) if user.oldest_open.is_some() && now < self.fail_at => Some(Refusal::Later),
                Some(message) => {
                    self.fail_at = now + FAILURE_PAUSE;
                    Some(Refusal::Failed(Failure { message, at: None }))
                }
                None => (is_effect && self.sizes.must_measure(room)).then_some(Refusal::Later),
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
                self.sizes.receive(room, bytes.len());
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

    pub(super) fn problem(&self) -> Option<String> {
        let (sizes, most) = (&self.sizes, self.sizes.bytes_max);
        let full = sizes.too_large.first().map(|room| room_too_large(room, most));
        full.or_else(|| sizes.nearly_full.first().map(|room| room_nearly_full(room, most)))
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
}
