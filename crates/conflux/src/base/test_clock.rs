//! A clock that a test of an application moves by hand.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::{JobProgress, RoomName, Stamps};
use tokio::sync::oneshot;
use tokio::time::Instant;

/// The cluster's clocks of a single node. They stand still unless they are moved, and so does the time of effects.
/// The leader's turns count both the moves and the real time.
#[derive(Debug)]
pub struct TestClock {
    start_ms: u64,
    created: Instant,
    moved_ms: AtomicU64,
    waiting: Mutex<Vec<oneshot::Sender<Idle>>>,
}

/// The condition of a leader that has nothing to do at the present time.
#[derive(Clone, Copy, Debug)]
pub struct Idle {
    /// The number of attempts of effects that wait for their function.
    pub running_effects: usize,
    /// The time until the leader may have work again.
    pub next: Option<Duration>,
}

/// The report of an idle node to a test.
#[derive(Clone, Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Settled {
    /// The number of attempts of effects that wait for their function.
    pub running_effects: usize,
    /// The milliseconds until the leader may have work again.
    pub next_ms: Option<f64>,
    /// The names of the rooms, or `None` if the container has no rooms.
    pub rooms: Option<Vec<String>>,
    /// The invariant's message, if the state violates it.
    pub violation: Option<String>,
    /// The reason why a timer, the recording of presence or the removal of a room fails.
    pub failure: Option<String>,
    /// The first failure of an effect's mutation since the last report.
    pub thrown: Option<String>,
    /// The open jobs, and those that have ended last.
    pub jobs: Vec<SettledJob>,
}

/// A job in the report of an idle node.
#[derive(Clone, Debug, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct SettledJob {
    /// The starting room.
    pub room: RoomName,
    /// Whether the job has neither finished nor been cancelled.
    pub is_open: bool,
    /// Its counts and its failure.
    pub progress: JobProgress,
}

impl TestClock {
    /// Creates a clock at `start_ms` milliseconds since 1970.
    #[must_use]
    pub fn new(start_ms: u64) -> TestClock {
        TestClock { start_ms, created: Instant::now(), moved_ms: AtomicU64::new(0), waiting: Mutex::default() }
    }

    pub(crate) fn moved(&self) -> Duration {
        Duration::from_millis(self.moved_ms.load(Ordering::Relaxed))
    }

    pub(crate) fn instant(&self) -> Instant {
        self.created + self.moved()
    }

    pub(crate) fn stamps(&self) -> Stamps {
        let elapsed = self.moved();
        Stamps { time_ms: self.start_ms + elapsed.as_millis() as u64, elapsed }
    }

    fn waiting(&self) -> MutexGuard<'_, Vec<oneshot::Sender<Idle>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Moves the clock. The result arrives once the leader is idle again.
    pub(crate) fn advance(&self, by_ms: u64) -> oneshot::Receiver<Idle> {
        self.moved_ms.fetch_add(by_ms, Ordering::Relaxed);
        let (sender, receiver) = oneshot::channel();
        self.waiting().push(sender);
        receiver
    }

    pub(crate) fn is_awaited(&self) -> bool {
        !self.waiting().is_empty()
    }

    pub(crate) fn report(&self, idle: Idle) {
        for waiting in self.waiting().drain(..) {
            _ = waiting.send(idle);
        }
    }
}
