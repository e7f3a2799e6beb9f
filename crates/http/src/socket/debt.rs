//! The rate limiter for messages, and for the time spent on views.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The burst allowance: a client may send this much time's worth of messages at once.
pub(crate) const BURST: Duration = Duration::from_secs(2);

/// The views of one IP address, or of all operators, may take at most `1 / TIME_SHARES` of a processor. Beyond that,
/// their pages skip states.
pub(crate) const TIME_SHARES: u32 = 4;

/// How long an update is postponed while a limit of bytes in transit is reached.
pub(crate) const FULL_PAUSE: Duration = Duration::from_millis(50);

/// A leaky-bucket rate limiter. Each use adds a duration to the debt, which shrinks as real time passes.
pub(crate) struct Debt(Mutex<Instant>);

impl Debt {
    pub(crate) fn new() -> Debt {
        Debt(Mutex::new(Instant::now()))
    }

    /// Adds `time` to the debt. If the debt exceeds [`BURST`], returns the instant at which work may continue.
    pub(crate) fn add(&self, time: Duration) -> Option<Instant> {
        let now = Instant::now();
        let mut paid_at = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *paid_at = now.max(*paid_at) + time;
        (*paid_at - now > BURST).then(|| *paid_at - BURST)
    }

    pub(crate) fn is_paid(&self) -> bool {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) <= Instant::now()
    }
}
