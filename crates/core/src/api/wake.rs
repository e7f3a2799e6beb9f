//! Timers: calls that the leader makes by itself, at a time that the container derives from the state.

use std::time::Duration;

/// Wall-clock times are stored in `at` as offsets from this value, which no elapsed time reaches.
const WALL_CLOCK: Duration = Duration::from_secs(1 << 62);

/// A timer: a method call that the leader makes automatically once it is due.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wake<M> {
    /// When the call is due, by the [elapsed time](crate::Context::elapsed) of the cluster. For the wall clock, see
    /// [`Wake::at_time`].
    pub at: Duration,
    /// The method to call when the timer is due.
    pub method: M,
}

impl<M> Wake<M> {
    /// Returns a call that is due at a [time](crate::Context::time_ms) in milliseconds since 1970.
    ///
    /// Unlike elapsed time, that time passes while the cluster is down. An overdue call is performed at once.
    #[must_use]
    pub fn at_time(time_ms: u64, method: M) -> Wake<M> {
        Wake { at: WALL_CLOCK + Duration::from_millis(time_ms), method }
    }

    /// Returns the time that was given to [`at_time`](Self::at_time), or `None` for a call that is due by elapsed time.
    #[must_use]
    pub fn time_ms(&self) -> Option<u64> {
        u64::try_from(self.at.checked_sub(WALL_CLOCK)?.as_millis()).ok()
    }

    /// Returns the time until the call is due, given the current wall-clock time and the cluster's elapsed time.
    #[must_use]
    pub fn remaining(&self, time_ms: u64, elapsed: Duration) -> Duration {
        match self.time_ms() {
            Some(due) => Duration::from_millis(due.saturating_sub(time_ms)),
            None => self.at.saturating_sub(elapsed),
        }
    }
}
