//! Finds the rooms that are larger than their limit.
//!
//! Measuring writes a room whole, which takes a second for some tens of megabytes. It therefore runs on another thread,
//! with a copy of the state, while the leader continues to decide calls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use conflux_core::{Container, Payload, RoomName, Store, panics};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::Instant;

use crate::base::process;
use crate::replica::rooms::WARNING_PERCENT;

/// A job measures rooms for this long, and the next one starts after this pause.
const JOB_TIME: Duration = Duration::from_millis(2);
const JOB_PAUSE: Duration = Duration::from_millis(100);

/// The number of rooms that a job is given. It returns those for which it had no time.
const JOB_ROOMS: usize = 256;

/// How often the leader checks whether the job has ended.
const JOB_POLL: Duration = Duration::from_millis(10);

/// Once `room` effects have brought this fraction of its limit into a room, it is measured before it gets more. Unlike
/// users' calls, they have no rate limit.
const UNMEASURED_FRACTION: usize = 8;

/// A room of at least this size rests after its measurement, so that measuring takes a fixed share of the time. The rest ends
/// early once the room's actions could have filled half of its remaining space.
const LARGE_ROOM: usize = 128 << 10;
const REST_PER_MIB: Duration = Duration::from_secs(1);

/// A room of at least this size blocks the leader while it is measured, and rests even if it is full.
const HUGE_ROOM: usize = 4 << 20;

/// The last measurement of a large room.
struct Rest {
    until: Instant,
    bytes: usize,
    /// The size of the room's actions since then.
    changed: usize,
}

/// A measurement in progress.
struct Job {
    /// Each room, with its entry in `RoomSizes::received` when the job began.
    rooms: Vec<(RoomName, usize)>,
    /// The rooms that have been measured on a later state meanwhile.
    outdated: BTreeSet<RoomName>,
    /// The sizes of the first rooms, in bytes.
    sizes: oneshot::Receiver<Vec<usize>>,
}

pub(super) struct RoomSizes {
    pub(super) bytes_max: usize,
    pub(super) too_large: BTreeSet<RoomName>,
    pub(super) nearly_full: BTreeSet<RoomName>,
    /// The rooms that have changed since they were measured: in order, and as a set.
    unmeasured: (VecDeque<RoomName>, BTreeSet<RoomName>),
    /// The bytes of the calls that `room` effects have made in each room since it was measured.
    received: BTreeMap<RoomName, usize>,
    large: BTreeMap<RoomName, Rest>,
    job: Option<Job>,
    due_at: Instant,
}

impl RoomSizes {
    pub(super) fn new(bytes_max: usize) -> RoomSizes {
        RoomSizes {
            bytes_max,
            too_large: BTreeSet::new(),
            nearly_full: BTreeSet::new(),
            unmeasured: Default::default(),
            received: BTreeMap::new(),
            large: BTreeMap::new(),
            job: None,
            due_at: Instant::now(),
        }
    }

    /// Records that an action has changed a room.
    pub(super) fn change(&mut self, room: &RoomName, action: &impl Payload) {
        if let Some(rest) = self.large.get_mut(room) {
            let mut bytes = Vec::new();
            let _ = panics::caught("writing it", || action.encode(&mut bytes));
            rest.changed += bytes.len();
        }
        self.touch(room);
    }

    fn touch(&mut self, room: &RoomName) {
        if !self.unmeasured.1.contains(room) {
            self.unmeasured.1.insert(room.clone());
            self.unmeasured.0.push_back(room.clone());
        }
    }

    /// Records that a `room` effect makes a call of this size.
    pub(super) fn receive(&mut self, room: &RoomName, bytes: usize) {
        *self.received.entry(room.clone()).or_default() += bytes;
        self.touch(room);
    }

    /// Returns whether a room needs [`measure_now`](Self::measure_now) before the next `room` effect.
    pub(super) fn must_measure(&self, room: &RoomName) -> bool {
        let huge = self.large.get(room).filter(|rest| rest.bytes >= HUGE_ROOM);
        let space = huge.map_or(0, |rest| self.bytes_max.saturating_sub(rest.bytes));
        self.received.get(room).is_some_and(|bytes| *bytes > space.max(self.bytes_max / UNMEASURED_FRACTION))
    }

    pub(super) fn measure_now<C: Container>(&mut self, store: &Store<C>, room: &RoomName) {
        self.received.remove(room);
        self.job.iter_mut().for_each(|job| job.outdated.extend([room.clone()]));
        self.record(room, json_length(&**store.container(), store.state(), room, &mut Vec::new()));
    }

    /// Measures a room that was just loaded from `row_bytes`, if it may be near its limit. It may have gone to sleep before
    /// it was measured.
    pub(super) fn load<C: Container>(&mut self, store: &Store<C>, room: &RoomName, row_bytes: usize) {
        if row_bytes > self.bytes_max / UNMEASURED_FRACTION {
            self.measure_now(store, room);
        }
    }

    /// Shortens the queue if it mostly holds rooms that were removed or sleep. Rooms can pass through the state faster than
    /// they are measured. `count` is the number of rooms in the state.
    fn drop_absent(&mut self, count: usize, is_present: impl Fn(&RoomName) -> bool) {
        let (queue, set) = &mut self.unmeasured;
        if queue.len() > 2 * count + JOB_ROOMS {
            // Measuring an absent room clears what is recorded about it.
            let is_recorded = |room: &RoomName| self.nearly_full.contains(room) || self.large.contains_key(room);
            set.retain(|room| is_present(room) || is_recorded(room));
            queue.retain(|room| set.contains(room));
            self.received.retain(|room, _| is_present(room));
        }
    }

    /// Returns how long until [`advance`](Self::advance) has work.
    pub(super) fn until_due(&self, now: Instant) -> Option<Duration> {
        (self.job.is_some() || !self.unmeasured.0.is_empty()).then(|| self.due_at.saturating_duration_since(now))
    }

    /// Starts to measure the rooms that changed longest ago, or takes in their sizes.
    pub(super) fn advance<C: Container>(&mut self, store: &Store<C>) {
        self.job = self.job.take().or_else(|| self.start(store)).and_then(|mut job| match job.sizes.try_recv() {
            Err(TryRecvError::Empty) => Some(job),
            sizes => {
                self.finish(job, &sizes.unwrap_or_default());
                None
            }
        });
        self.due_at = Instant::now() + if self.job.is_some() { JOB_POLL } else { JOB_PAUSE };
    }

    fn start<C: Container>(&mut self, store: &Store<C>) -> Option<Job> {
        if let Some(rooms) = store.container().rooms() {
            self.drop_absent(rooms.count(store.state()), |room| rooms.contains(store.state(), room));
        }
        let (now, (queue, set)) = (Instant::now(), &mut self.unmeasured);
        let is_resting = |rest: &Rest| {
            let allowed = match self.bytes_max.checked_sub(rest.bytes) {
                Some(space) => (space / 2).max(self.bytes_max / 100),
                None if rest.bytes >= HUGE_ROOM => usize::MAX,
                None => 0,
            };
            now < rest.until && rest.changed < allowed
        };
        let (resting, names): (Vec<_>, Vec<_>) =
            queue.drain(..queue.len().min(JOB_ROOMS)).partition(|room| self.large.get(room).is_some_and(is_resting));
        queue.extend(resting);
        if names.is_empty() {
            return None;
        }
        let mut rooms = Vec::new();
        for room in &names {
            set.remove(room);
            rooms.push((room.clone(), self.received.get(room).copied().unwrap_or_default()));
        }
        let (container, state, (sender, sizes)) =
            (store.container().clone(), store.state().clone(), oneshot::channel());
        let measure = move || {
            let (mut text, mut sizes, begun) = (Vec::new(), Vec::new(), Instant::now());
            for room in &names {
                sizes.push(json_length(&*container, &state, room, &mut text));
                if begun.elapsed() >= JOB_TIME {
                    break;
                }
            }
            let _ = sender.send(sizes);
        };
        if process::has_threads() {
            process::spawn(process::off_task(measure));
        } else {
            measure();
        }
        Some(Job { rooms, outdated: BTreeSet::new(), sizes })
    }

    fn finish(&mut self, Job { mut rooms, outdated, .. }: Job, sizes: &[usize]) {
        for (room, _) in rooms.split_off(sizes.len()).into_iter().rev() {
            if self.unmeasured.1.insert(room.clone()) {
                self.unmeasured.0.push_front(room);
            }
        }
        for ((room, received), size) in rooms.into_iter().zip(sizes).filter(|((room, _), _)| !outdated.contains(room)) {
            let since = self.received.remove(&room).unwrap_or_default() - received;
            self.received.extend((since > 0).then(|| (room.clone(), since)));
            self.record(&room, *size);
        }
    }

    fn record(&mut self, room: &RoomName, bytes: usize) {
        self.large.remove(room);
        if bytes >= LARGE_ROOM {
            let until = Instant::now() + REST_PER_MIB * u32::try_from(bytes >> 10).unwrap_or(u32::MAX) / 1024;
            self.large.insert(room.clone(), Rest { until, bytes, changed: 0 });
        }
        let warning = self.bytes_max / 100 * WARNING_PERCENT + self.bytes_max % 100 * WARNING_PERCENT / 100;
        for (rooms, most) in [(&mut self.too_large, self.bytes_max), (&mut self.nearly_full, warning)] {
            if bytes > most {
                rooms.insert(room.clone());
            } else {
                rooms.remove(room);
            }
        }
    }
}

/// Returns the length of a room's JSON, which it writes to `text`.
fn json_length<C: Container>(container: &C, state: &C::State, room: &RoomName, text: &mut Vec<u8>) -> usize {
    text.clear();
    if let Some(rooms) = container.rooms().filter(|rooms| rooms.contains(state, room)) {
        // A state that is not JSON counts up to the place where writing fails.
        let _ = panics::caught("writing it", || rooms.write_room(state, room, text));
    }
    text.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_queue_is_bounded_by_the_rooms_in_the_state() {
        let (mut sizes, name) = (RoomSizes::new(1000), |nth| RoomName::new(&format!("r{nth:05}")).unwrap());
        sizes.record(&name(0), 2000);
        for nth in 0..10_000_usize {
            sizes.receive(&name(nth), 1);
            let oldest = name(nth.saturating_sub(9));
            sizes.drop_absent(10, |room| *room >= oldest);
            let (queue, set) = &sizes.unmeasured;
            assert!(queue.len() == set.len() && queue.len().max(sizes.received.len()) <= 20 + JOB_ROOMS);
            assert!([name(0), oldest, name(nth)].iter().all(|room| set.contains(room)));
        }
    }
}
