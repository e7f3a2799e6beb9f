//! Pauses between retries.

use std::time::Duration;

use rand::RngExt;

/// The minimum time for a retry after a node reported that it is not ready.
const TRY_MIN: Duration = Duration::from_millis(50);

/// Exponential backoff with jitter, so that clients do not all retry at once.
#[derive(Debug)]
pub(super) struct Backoff {
    next: Duration,
}

impl Default for Backoff {
    fn default() -> Backoff {
        Backoff { next: Duration::from_millis(100) }
    }
}

impl Backoff {
    pub(super) fn next(&mut self) -> Duration {
        let longest = self.next;
        self.next = (longest * 2).min(Duration::from_secs(3));
        longest.mul_f64(rand::rng().random_range(0.5..=1.0))
    }

    /// Sleeps before a retry, leaving time for it. Returns `false` if too little remains: a retry that times out would
    /// hide the known error.
    pub(super) fn pause(&mut self, left: Duration) -> bool {
        let longest = left.saturating_sub(TRY_MIN);
        if !longest.is_zero() {
            std::thread::sleep(self.next().min(longest));
        }
        !longest.is_zero()
    }
}
