//! Measures the rooms that the scheduler selects.
//!
//! Measuring writes a room whole, which takes a second for some tens of megabytes. It therefore runs on another thread,
//! with a copy of the state, while the leader continues to decide calls.

use std::time::Duration;

use conflux_core::sleep::json_length;
use conflux_core::{Container, RoomName, Store};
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
struct MeasuringJob {
    rooms: Vec<RoomName>,
    /// The sizes of the first rooms, in bytes.
    sizes: oneshot::Receiver<Vec<usize>>,
}

#[derive(Default)]
pub(super) struct Measuring {
    job: Option<MeasuringJob>,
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
        if self.job.is_none() {
            self.job = start(rooms.begin_measuring(JOB_ROOMS, now), store);
        }
        // Without threads, a job has ended as soon as it has started.
        if let Some(job) = &mut self.job {
            let sizes = match job.sizes.try_recv() {
                Ok(sizes) => sizes,
                Err(TryRecvError::Closed) => Vec::new(),
                Err(TryRecvError::Empty) => {
                    self.due_at = Some(now + JOB_POLL);
                    return;
                }
            };
            // Each room without a size returns to the front of the queue, so going backwards keeps their order.
            for (position, room) in job.rooms.iter().enumerate().rev() {
                rooms.end_measuring(room, sizes.get(position).copied(), now);
            }
        }
        self.job = None;
        self.due_at = Some(now + JOB_PAUSE);
    }
}

fn start<C: Container>(rooms: Vec<RoomName>, store: &Store<C>) -> Option<MeasuringJob> {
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
    Some(MeasuringJob { rooms, sizes })
}
