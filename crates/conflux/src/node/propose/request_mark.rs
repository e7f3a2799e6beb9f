//! Requests marks from the sequencer, and decides when an idle leader logs the time.

use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::node::core::Core;
use crate::node::propose::marks::{Mark, WantedMark};

impl Core {
    /// Commits a mark as the leader of `term`. Returns `false` if that is not known to have succeeded in time.
    pub(crate) async fn commit_mark(&self, term: u64, mark: Mark, patience: Duration) -> bool {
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
    pub(crate) async fn commit_time_now(&self) {
        let timing = &self.options.timing;
        if let Some(term) = self.leads_idle_for(timing.heartbeat).filter(|_| self.quorum.notice.get().is_none()) {
            self.commit_mark(term, Mark::default(), timing.election_timeout_min).await;
        }
    }

    /// Logs the time for a node that has just started, and cannot know how long ago the last batch was.
    pub(crate) fn share_time(&self) {
        if let Some(term) = self.leads_idle_for(self.options.timing.election_timeout_max) {
            self.marks.put(WantedMark { term, mark: Mark::default(), done: None });
        }
    }
}
