//! Counts and logs the calls that the leader's limits delay.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::node::scheduler::Delay;

/// Each limit is logged at most once in this time.
const LOG_PAUSE: Duration = Duration::from_secs(60);

/// The record of one [`Delay`].
#[derive(Clone, Copy, Default)]
struct DelayedCalls {
    count: u64,
    logged_at: Option<Instant>,
}

/// The delayed calls, by the reason for the delay.
type DelayCounts = [DelayedCalls; Delay::ALL.len()];

#[derive(Default)]
pub(crate) struct Delays(Mutex<DelayCounts>);

impl Delays {
    fn lock(&self) -> MutexGuard<'_, DelayCounts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, node: &str, delay: Delay, now: Instant) {
        let DelayedCalls { count, logged_at } = &mut self.lock()[delay as usize];
        *count += 1;
        if logged_at.is_none_or(|at| now - at >= LOG_PAUSE) {
            *logged_at = Some(now);
            let limit = delay.label();
            let why = delay.explanation();
            tracing::info!(target: "conflux::limits", node, "calls wait ({count} so far for the limit `{limit}`), because {why}");
        }
    }

    /// Returns the number of delayed calls for each limit.
    pub(crate) fn counts(&self) -> Vec<(&'static str, u64)> {
        Delay::ALL.into_iter().zip(*self.lock()).map(|(delay, calls)| (delay.label(), calls.count)).collect()
    }
}
