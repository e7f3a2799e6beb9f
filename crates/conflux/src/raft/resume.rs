//! Handles members that restart with an outdated copy of their data, such as a restored backup. The leader notifies
//! such a member, and a restarted node stays out of Raft until its peers have checked its data.
//!
//! Decision record 0029 in `docs/internals/decisions` describes the failure scenarios.

use std::collections::BTreeSet;
use std::sync::PoisonError;

use conflux_core::NodeName;
use conflux_core::bugs::{self, Bug};
use litemap::LiteMap;
use tokio::time::Instant;

use super::engine::Engine;
use super::log::entry_id;
use super::network::{MemberLink, RpcError, unreachable};
use super::seen::MissingData;
use super::types::{AppendResponse, LogId};
use crate::disk::EntryId;
use crate::member::{Member, is_quorum};
use crate::message::{Extent, Older, Resume};
use crate::wire::kind;

impl MemberLink {
    /// Waits for the response to a just-sent append whose entries follow `prev`.
    ///
    /// If the member lacks an entry that it had acknowledged, this notifies the member and hides the conflict from
    /// openraft. The engine considers it impossible, and either fails an assertion or resends forever.
    pub(super) fn unless_older<F: Future<Output = Result<AppendResponse, RpcError>> + Send>(
        &self,
        term: u64,
        prev: Option<LogId>,
        answer: F,
    ) -> impl Future<Output = Result<AppendResponse, RpcError>> + Send + use<F> {
        // Look this up now, because this append may overtake an entry that is still in flight.
        let is_known = |prev: &LogId| self.peers.seen.has_acknowledged(&self.target, term, *prev);
        // With this injected bug, recorded acknowledgements may be false.
        let acknowledged = prev.filter(|prev| !bugs::is(Bug::StaleAcknowledgement) && is_known(prev));
        let acknowledged = acknowledged.map(|prev| (prev, self.peers.link(&self.target)));
        async move {
            match (answer.await, acknowledged) {
                (Ok(AppendResponse::Conflict), Some((prev, link))) => Err(link.notify_outdated(prev)),
                (answer, _) => answer,
            }
        }
    }

    /// Notifies a member that its disk holds outdated data, because it lacks `entry`, which it had acknowledged.
    /// Returns the error to report to openraft.
    fn notify_outdated(&self, entry: LogId) -> RpcError {
        let why = format!("it had acknowledged entry {}, and lacks it", entry_id(entry));
        if self.peers.seen.lacks(&self.target) {
            tracing::warn!("{} has an older copy of its data: {why}. It gives up its vote", self.target);
        }
        let older = Older { incarnation: self.target.incarnation, why };
        self.peers.wire.post(&self.target.name, self.head(kind::OLDER), older.encode());
        unreachable(format!("{} has an older copy of its data", self.target))
    }
}

impl Engine {
    /// Returns whether this node participates in Raft. A restarted node does so only after its peers have confirmed
    /// that it lost no acknowledged data.
    pub(crate) fn takes_part(&self) -> bool {
        self.restart_gate.is_open()
    }

    pub(crate) async fn taken_part(&self) {
        self.restart_gate.opened().await;
    }

    pub(crate) fn callers(&self) -> LiteMap<NodeName, Instant> {
        self.restart_gate.callers.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns the nodes that have asked this restarted node for its vote.
    pub(crate) fn candidates(&self) -> BTreeSet<NodeName> {
        self.restart_gate.candidates.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Returns whether the nodes selected by `has` are a majority of the voters. During a membership change, they must
    /// be a majority of both the old and the new voters.
    pub(crate) fn is_majority(&self, has: impl Fn(&NodeName) -> bool) -> bool {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow();
        is_quorum(metrics.membership_config.membership().get_joint_config(), |member| has(&member.name))
    }

    pub(crate) fn extent(&self) -> Extent {
        self.log.extent()
    }

    pub(crate) fn compare_data(&self, member: &Member, resume: &Resume) -> Result<(), MissingData> {
        self.peers.seen.compare(member, resume)
    }

    /// Lets this restarted node handle Raft messages, given the highest term and the last committed entry known to its
    /// peers. Call [`stand`](Self::stand) afterwards to let it start elections too.
    pub(crate) fn take_part(&self, term: u64, committed: Option<EntryId>) {
        self.restart_gate.know(committed, (self.log.extent().term, term));
        self.pace().elections().forget(term);
        self.restart_gate.open();
    }

    /// Lets the engine stand for election once its log contains the committed entry passed to `take_part`.
    pub(crate) async fn stand(&self) {
        let committed = self.restart_gate.committed();
        let mut metrics = self.raft.data_metrics();
        // An error means that the engine has stopped.
        let _ = metrics.find(|metrics| (metrics.last_log.map(entry_id) >= committed).then_some(())).await;
        self.restart_gate.let_stand();
    }
}
