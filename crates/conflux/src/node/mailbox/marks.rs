//! Batches without calls, which other tasks request from the sequencer. They record the time, a format level or settled
//! files (files that a restart no longer deploys).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::Digest;
use tokio::sync::{Notify, oneshot};

/// The contents of such a batch, apart from the time.
#[derive(Clone, Default)]
pub(crate) struct Mark {
    /// Whether it raises the format level. All members must support that.
    pub(crate) raises_level: bool,
    /// Ignored below level 3.
    pub(crate) settled: Vec<Digest>,
}

pub(crate) struct WantedMark {
    /// The term in which the members were asked.
    pub(crate) term: u64,
    pub(crate) mark: Mark,
    /// Notified when it is applied.
    pub(crate) done: Option<oneshot::Sender<()>>,
}

pub(crate) struct Marks {
    wanted: Mutex<Vec<WantedMark>>,
    wake: Arc<Notify>,
}

impl Marks {
    pub(crate) fn new(wake: Arc<Notify>) -> Marks {
        Marks { wanted: Mutex::default(), wake }
    }

    fn lock(&self) -> MutexGuard<'_, Vec<WantedMark>> {
        self.wanted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn put(&self, mark: WantedMark) {
        let mut wanted = self.lock();
        wanted.retain(|it| it.done.as_ref().is_some_and(|done| !done.is_closed()));
        wanted.push(mark);
        self.wake.notify_one();
    }

    /// Returns the next request of this term that is still wanted.
    pub(crate) fn take(&self, term: u64) -> Option<WantedMark> {
        let mut wanted = self.lock();
        std::iter::from_fn(|| wanted.pop())
            .find(|it| it.term == term && !it.done.as_ref().is_some_and(oneshot::Sender::is_closed))
    }
}
