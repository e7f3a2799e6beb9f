//! Batches without calls, which other tasks request from the sequencer. They record the time, a format level or settled
//! files (files that a restart no longer deploys).

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::Digest;
use conflux_core::bugs::{self, Bug};
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;

use crate::node::core::Core;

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

    fn put(&self, mark: WantedMark) {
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

impl Core {
    /// Commits a mark as the leader of `term`. Returns `false` if that is not known to have succeeded in time.
    pub(super) async fn commit_mark(&self, term: u64, mark: Mark, patience: Duration) -> bool {
        let (done, applied) = oneshot::channel();
        self.marks.put(WantedMark { term, mark, done: Some(done) });
        matches!(timeout(patience, applied).await, Ok(Ok(())))
    }

    /// Returns the term, if this node leads and its last batch is older than `age`.
    fn leads_idle_for(&self, age: Duration) -> Option<u64> {
        if bugs::is(Bug::IdleTimeLost) {
            return None;
        }
        let news = self.published.news_now();
        self.engine.leading().filter(|_| news.level.is_some() && news.at.elapsed() > age && !self.engine.is_diverged())
    }

    /// Logs the time before a hand-over: the next leader may be a node that has restarted since the last batch.
    pub(super) async fn commit_time_now(&self) {
        let timing = &self.options.timing;
        if let Some(term) = self.leads_idle_for(timing.heartbeat).filter(|_| self.quorum.notice.get().is_none()) {
            self.commit_mark(term, Mark::default(), timing.election_timeout_min).await;
        }
    }

    /// Logs the time for a node that has just started, and cannot know how long ago the last batch was.
    pub(super) fn share_time(&self) {
        if let Some(term) = self.leads_idle_for(self.options.timing.election_timeout_max) {
            self.marks.put(WantedMark { term, mark: Mark::default(), done: None });
        }
    }
}
