//! Distinguishes slow work from a stalled machine, for the limits that make a user's request fail.

use std::time::Duration;

use tokio::time::Instant;

use crate::base::platform::processor_time;

/// Measures real time, and the part of it in which the process did not run.
///
/// It uses the processor time of the whole process, because a container may run its code on another thread.
#[derive(Clone, Copy)]
pub(crate) struct StallStopwatch {
    started: Instant,
    used_before: Option<Duration>,
}

impl StallStopwatch {
    pub(crate) fn start() -> StallStopwatch {
        StallStopwatch { started: Instant::now(), used_before: processor_time() }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Returns the time since the start, less the processor time of all threads. It is zero while the clock is paused.
    pub(crate) fn stalled(&self) -> Duration {
        let elapsed = self.elapsed();
        let used = self.used_before.zip(processor_time()).map(|(before, now)| now.saturating_sub(before));
        elapsed.saturating_sub(used.unwrap_or(elapsed))
    }
}
