//! Reports a batch that takes too long to apply. Applying cannot be interrupted, because the nodes would diverge.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use conflux_core::Index;
use tokio::time::Instant;

use crate::base::notice::Notice;
use crate::base::options::Timing;

/// Times the batch that is being applied, and holds the status warning for when it takes too long.
#[derive(Default)]
pub(crate) struct Watchdog {
    begun: Mutex<Option<Instant>>,
    is_converting: AtomicBool,
    pub(crate) notice: Notice,
}

impl Watchdog {
    pub(crate) fn over<R>(&self, apply: impl FnOnce() -> R) -> R {
        self.set(Some(Instant::now()));
        let done = apply();
        self.set(None);
        done
    }

    /// Runs the conversion of the state for an upgrade, which is expected to take long.
    pub(crate) fn converting(&self, convert: impl FnOnce()) {
        self.is_converting.store(true, Ordering::Relaxed);
        convert();
        self.is_converting.store(false, Ordering::Relaxed);
    }

    pub(crate) fn is_converting(&self) -> bool {
        self.is_converting.load(Ordering::Relaxed)
    }

    fn set(&self, begun: Option<Instant>) {
        *self.begun.lock().unwrap_or_else(PoisonError::into_inner) = begun;
    }

    fn is_late(&self, patience: Duration) -> bool {
        let begun = *self.begun.lock().unwrap_or_else(PoisonError::into_inner);
        begun.is_some_and(|begun| begun.elapsed() > patience)
    }

    /// Updates the status warning about a slow batch, and logs changes. On a single-threaded node, this cannot run
    /// until the batch is applied.
    pub(crate) fn check(&self, node: &str, timing: &Timing, index: impl FnOnce() -> Index) {
        let patience = timing.election_timeout_max * 10;
        let news = self.notice.set_while(self.is_late(patience), || {
            format!(
                "applying the batch after index {} has taken more than {patience:?}; later changes are not visible \
                 on this node until it ends",
                index()
            )
        });
        match news {
            Some(Some(notice)) => tracing::warn!(node, "{notice}"),
            Some(None) => tracing::info!(node, "the slow batch was applied"),
            None => {}
        }
    }
}
