//! Caches the last reading of the cluster's own clock (`GET /time`), so that not every call has to fetch one.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime};

use super::ClientError;

/// How long a cached time is reused for new calls. An older one would work, but leaves less time for retries.
const FRESH: Duration = Duration::from_secs(120);

/// A stopwatch that takes the larger of two clocks: the monotonic clock misses sleep, and the wall clock can be set.
#[derive(Clone, Copy, Debug)]
pub(super) struct SleepProofStopwatch {
    steady: Instant,
    wall: SystemTime,
}

impl SleepProofStopwatch {
    pub(super) fn start() -> SleepProofStopwatch {
        SleepProofStopwatch { steady: Instant::now(), wall: SystemTime::now() }
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.steady.elapsed().max(self.wall.elapsed().unwrap_or_default())
    }
}

/// A reading of the cluster's clock from before a call's first attempt. Nodes use it to refuse a retry that is too late
/// to be recognized as a duplicate.
#[derive(Clone, Debug)]
pub(super) struct FirstTry {
    /// The cluster time, or why it is unavailable.
    pub(super) time: Result<String, ClientError>,
    /// The position in the client's address list of the node that responded. The call is sent there first.
    pub(super) turn: usize,
}

/// The cached cluster time. All clones of a client share it, because they have the same addresses.
#[derive(Clone, Debug, Default)]
pub(super) struct CachedTime(Arc<Mutex<Option<(FirstTry, SleepProofStopwatch)>>>);

impl CachedTime {
    pub(crate) fn fresh(&self) -> Option<FirstTry> {
        let cached = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        cached.as_ref().filter(|(_, watch)| watch.elapsed() < FRESH).map(|(first_try, _)| first_try.clone())
    }

    pub(crate) fn set(&self, cached: Option<(FirstTry, SleepProofStopwatch)>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = cached;
    }

    /// Clears a cached failure, because the node may report the time by now.
    pub(super) fn forget_refusal(&self) {
        if self.fresh().is_some_and(|first_try| first_try.time.is_err()) {
            self.forget();
        }
    }

    /// Clears the cache after a node rejected the time as too old or unsupported.
    pub(super) fn forget(&self) {
        self.set(None);
    }
}
