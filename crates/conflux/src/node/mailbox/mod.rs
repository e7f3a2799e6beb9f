//! The work that other tasks queue for the sequencer, the leader's task that proposes batches: calls from other nodes,
//! membership changes, upgrades and batches without calls.

mod inbound;
pub(crate) mod marks;

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::{Index, Upgrade};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::fit::{Misfit, Route};
use crate::message::Source;
use crate::node::handle::Handle;
use crate::node::health::Health;
use crate::node::mailbox::inbound::Inbound;
use crate::node::mailbox::marks::{Mark, Marks, WantedMark};

/// An upgrade that passed the leader's checks. It is proposed only if the cluster still runs the code that it was
/// tested on.
pub(crate) struct ReadyUpgrade {
    /// The Raft term in which the members confirmed that they can run the new code. The upgrade is dropped in any other
    /// term.
    pub(crate) term: u64,
    pub(crate) from: Source,
    pub(crate) since: Index,
    pub(crate) upgrade: Upgrade,
    /// The route whose findings refuse the upgrade. Without one, only an impossible conversion does.
    pub(crate) route: Option<Route>,
    pub(crate) mark: Mark,
    /// Dropped if the leadership ends first.
    pub(crate) answer: oneshot::Sender<UpgradeAnswer>,
}

pub(crate) enum UpgradeAnswer {
    Applied,
    Refused(Misfit),
    /// The leader is still working through the sleeping rooms, and has come this far. It stops unless it is asked again.
    Waiting(String),
}

pub(crate) struct Mailbox {
    node: Arc<Handle>,
    health: Arc<Health>,
    pub(crate) inbound: Inbound,
    pub(crate) marks: Marks,
    upgrade: Mutex<Option<ReadyUpgrade>>,
}

impl Mailbox {
    pub(crate) fn new(node: Arc<Handle>, health: Arc<Health>) -> Mailbox {
        let inbound = Inbound::new(node.wake.clone());
        let marks = Marks::new(node.wake.clone());
        Mailbox { node, health, inbound, marks, upgrade: Mutex::default() }
    }

    pub(crate) fn put_upgrade(&self, ready: ReadyUpgrade) {
        *self.upgrade.lock().unwrap_or_else(PoisonError::into_inner) = Some(ready);
        self.node.wake.notify_one();
    }

    pub(crate) fn take_upgrade(&self) -> Option<ReadyUpgrade> {
        self.upgrade.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    /// Commits a batch without calls as the leader of `term`. Returns `false` if that is not known to have succeeded
    /// within `patience`.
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
        let news = self.node.published.news_now();
        self.node
            .engine
            .leading()
            .filter(|_| news.level.is_some() && news.at.elapsed() > age && !self.node.engine.is_diverged())
    }

    /// Commits how long the cluster has served, before a leadership transfer. The next leader may have restarted since
    /// the last batch, and could not estimate that time.
    pub(crate) async fn commit_time_now(&self) {
        let timing = &self.node.options.timing;
        if let Some(term) = self.leads_idle_for(timing.heartbeat).filter(|_| self.health.quorum.notice.get().is_none())
        {
            self.commit_mark(term, Mark::default(), timing.election_timeout_min).await;
        }
    }

    /// Asks an idle leader to commit how long the cluster has served. A node that has just started cannot know how long
    /// ago the last batch was.
    pub(crate) fn share_time(&self) {
        if let Some(term) = self.leads_idle_for(self.node.options.timing.election_timeout_max) {
            self.marks.put(WantedMark { term, mark: Mark::default(), done: None });
        }
    }
}
