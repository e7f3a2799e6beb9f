//! Measures the rooms that the scheduler selects.
//!
//! Measuring writes a room whole, which takes a second for some tens of megabytes. It therefore runs on another thread,
//! with a copy of the state, while the leader continues to decide calls.

use std::time::Duration;

use conflux_core::{Container, RoomName, Store, panics};
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::Instant;

use crate::base::process;
use crate::node::scheduler::Rooms;

/// A job measures rooms for this long, and the next one starts after this pause.
const JOB_TIME: Duration = Duration::from_millis(2);
const JOB_PAUSE: Duration = Duration::from_millis(100);

/// The number of rooms that a job is given. It returns those for which it had no time.
const JOB_ROOMS: usize = 256;

/// How often the leader checks whether the job has ended.
const JOB_POLL: Duration = Duration::from_millis(10);

/// A measurement in progress.
struct Job {
    rooms: Vec<RoomName>,
    /// The sizes of the first rooms, in bytes.
    sizes: oneshot::Receiver<Vec<usize>>,
}

#[derive(Default)]
pub(super) struct Measuring {
    job: Option<Job>,
    due_at: Option<Instant>,
}

impl Measuring {
    /// Returns how long until [`advance`](Self::advance) has work.
    pub(super) fn until_due(&self, rooms: &Rooms, now: Instant) -> Option<Duration> {
        let until = self.due_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now));
        (self.job.is_some() || rooms.has_unmeasured()).then_some(until)
    }

    /// Starts to measure the rooms that changed longest ago, or takes in their sizes.
    pub(super) fn advance<C: Container>(&mut self, rooms: &mut Rooms, store: &Store<C>, now: Instant) {
        let job = self.job.take().or_else(|| start(rooms.begin_measuring(JOB_ROOMS, now), store));
        self.job = job.and_then(|mut job| match job.sizes.try_recv() {
            Err(TryRecvError::Empty) => Some(job),
            sizes => {
                let sizes = sizes.unwrap_or_default();
                let measured = job.rooms.iter().enumerate().rev();
                for (nth, room) in measured {
                    rooms.end_measuring(room, sizes.get(nth).copied(), now);
                }
                None
            }
        });
        self.due_at = Some(now + if self.job.is_some() { JOB_POLL } else { JOB_PAUSE });
    }
}

fn start<C: Container>(rooms: Vec<RoomName>, store: &Store<C>) -> Option<Job> {
    if rooms.is_empty() {
        return None;
    }
    let container = store.container().clone();
    let state = store.state().clone();
    let names = rooms.clone();
    let (sender, sizes) = oneshot::channel();
    let measure = move || {
        let mut sizes = Vec::new();
        let begun = Instant::now();
        for room in &names {
            sizes.push(json_length(&*container, &state, room));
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
    Some(Job { rooms, sizes })
}

/// Returns the length of a room's JSON.
pub(super) fn json_length<C: Container>(container: &C, state: &C::State, room: &RoomName) -> usize {
    let mut text = Vec::new();
    if let Some(rooms) = container.rooms().filter(|rooms| rooms.contains(state, room)) {
        // A state that is not JSON counts up to the place where writing fails.
        let _ = panics::caught("writing it", || rooms.write_room(state, room, &mut text));
    }
    text.len()
}
