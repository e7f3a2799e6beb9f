//! The status and metrics of a node, and its *notices*: texts in the status that describe current problems.

pub(crate) mod jobs;
pub mod metrics;
pub(crate) mod quorum;
pub mod status;
pub(crate) mod trouble;
pub(crate) mod trouble_reports;
mod unreachable;

use std::sync::Arc;
use std::time::Duration;

use conflux_core::NodeName;
use tokio::time::Instant;

use crate::base::notice::Notice;
use crate::base::watch;
use crate::node::handle::Handle;
use crate::node::health::quorum::Quorum;
use crate::node::health::status::NOTICES;
use crate::node::health::trouble::TroubleKind;
use crate::node::health::unreachable::Unreachable;
use crate::raft::{Role, View};

/// Nodes that are started together have found each other within this time.
const JOINING_TIME: Duration = Duration::from_secs(5);

/// A voter counts as unheard once it has missed several rounds of clock requests.
const UNHEARD_TIME_MIN: Duration = Duration::from_secs(4);

/// Tracks the conditions that keep a node from serving calls.
pub(crate) struct Health {
    node: Arc<Handle>,
    pub(crate) quorum: Quorum,
    unreachable: Unreachable,
    /// Set while the node cannot found or join a cluster, or refuses another node.
    pub(crate) discovery_notice: Arc<Notice>,
    /// Set while this replica's state differs from the other replicas' states.
    pub(crate) divergence_notice: Notice,
    opened: Instant,
}

impl Health {
    pub(crate) fn new(node: Arc<Handle>) -> Health {
        Health {
            node,
            quorum: Quorum::default(),
            unreachable: Unreachable::default(),
            discovery_notice: Arc::default(),
            divergence_notice: Notice::default(),
            opened: Instant::now(),
        }
    }

    /// Describes the main obstacle to serving calls, and any unreachable nodes.
    pub(crate) fn obstacle(&self) -> Option<String> {
        let first = self
            .discovery_notice
            .get()
            .or_else(|| self.divergence_notice.get())
            .or_else(|| self.quorum.notice.get())
            .or_else(|| self.node.published.watchdog.notice.get())
            .or_else(|| self.node.engine.snapshot_notice());
        let notices: Vec<String> = first.into_iter().chain(self.unreachable.notice.get()).collect();
        (!notices.is_empty()).then(|| notices.join(NOTICES))
    }

    /// Returns each obstacle, if it is present, with the kind of trouble that it is.
    pub(crate) fn troubles(&self) -> [(TroubleKind, Option<String>); 6] {
        [
            (TroubleKind::Joining, self.discovery_notice.get().filter(|_| self.opened.elapsed() > JOINING_TIME)),
            (TroubleKind::Quorum, self.quorum.notice.get()),
            (TroubleKind::Member, self.unreachable.notice.get().or_else(|| self.silent_voter())),
            (TroubleKind::Diverged, self.divergence_notice.get()),
            (TroubleKind::Reducer, self.node.published.watchdog.notice.get()),
            (TroubleKind::Disk, self.node.engine.snapshot_notice()),
        ]
    }

    /// Describes a voter that does not answer this leader. The channel cannot report one that hangs, or that is behind a relay.
    fn silent_voter(&self) -> Option<String> {
        let patience = JOINING_TIME.max(self.node.options.timing.election_timeout_max * 4);
        let is_silent = |voter: &&crate::member::Member| {
            let progress = self.node.engine.progress(voter);
            progress.is_some_and(|it| it.silent.unwrap_or_else(|| self.opened.elapsed()) > patience)
        };
        let voters = self.node.engine.leading().map(|_| self.node.engine.view().voters)?;
        let silent = voters.iter().filter(|voter| *voter != self.node.me()).find(is_silent)?;
        Some(format!("the voter {} does not answer the leader", silent.name))
    }

    /// Returns the other voters that do not answer this node. A follower knows them too, because each node asks the voters
    /// for their clocks once a second.
    pub(crate) fn unheard_voters(&self) -> Vec<NodeName> {
        self.quorum.silent(UNHEARD_TIME_MIN.max(self.node.options.timing.election_timeout_max * 4))
    }

    /// Returns a watcher for each status warning that [`obstacle`](Self::obstacle) reads.
    pub(crate) fn watch_obstacles(&self) -> [watch::Receiver<Option<String>>; 6] {
        [
            self.discovery_notice.watch(),
            self.quorum.notice.watch(),
            self.divergence_notice.watch(),
            self.node.published.watchdog.notice.watch(),
            self.node.engine.watch_snapshots(),
            self.unreachable.notice.watch(),
        ]
    }

    /// Describes what an unserved call is waiting for.
    pub(crate) fn waiting_for(&self) -> String {
        if let Some(notice) = self.obstacle() {
            return notice;
        }
        let view = self.node.engine.view();
        match (view.role, view.leader) {
            (Role::Waiting, _) => "this node has not been admitted to a cluster yet".into(),
            (_, None) => "there was no leader".into(),
            (_, Some(leader)) => format!("{} was the leader, but did not reach a majority", leader.name),
        }
    }

    /// Updates the status warnings about quorum and slow reducers, and pauses or resumes the estimate of
    /// how long the cluster has served. Called periodically. `elsewhere` returns the leader of another cluster that was
    /// heard within the given time.
    pub(crate) fn check_health(&self, elsewhere: impl FnOnce(Duration) -> Option<NodeName>) {
        let node = &*self.node.me().name;
        let timing = &self.node.options.timing;
        self.quorum.check(&self.node.engine.view(), self.node.me(), timing, elsewhere);
        let is_served = self.node.engine.view().leader.is_some() && self.quorum.notice.get().is_none();
        self.node
            .published
            .clock()
            .set_running(is_served && self.node.published.news_now().level.is_some(), Instant::now());
        self.node.published.watchdog.check(node, timing, || self.node.published.index());
    }

    /// Updates the status warning about unreachable nodes. Called periodically, even before the node has a cluster.
    pub(crate) fn check_unreachable(&self) {
        self.unreachable.check(self.node.wire.troubles(), &self.node.options.timing, || {
            let View { voters, learners, .. } = self.node.engine.view();
            (self.node.cluster() != 0).then(|| voters.into_iter().chain(learners).map(|member| member.name).collect())
        });
    }
}
