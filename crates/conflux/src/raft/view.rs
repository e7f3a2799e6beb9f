//! The engine's view of its role and the cluster's membership, without openraft's types.

use std::collections::BTreeSet;
use std::fmt;
use std::task::{Context, Poll};

use openraft::ServerState;

use super::types::{LogId, Types};
use crate::base::inline_task::InlineTask;
use crate::base::{process, watch};
use crate::member::Member;

/// A node's role in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The cluster has not been formed yet, or this node has not been admitted to it yet.
    Waiting,
    /// The node leads the cluster and proposes batches.
    Leader,
    /// The node replicates the leader's log and can vote.
    Follower,
    /// The node is requesting votes.
    Candidate,
    /// The node replicates the leader's log but cannot vote.
    Learner,
    /// The node was closed or stopped by an error. See [`Status::stopped`](crate::Status::stopped).
    Stopped,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Role::Waiting => "waiting",
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Stopped => "stopped",
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct View {
    pub(crate) role: Role,
    pub(crate) term: u64,
    pub(crate) leader: Option<Member>,
    pub(crate) voters: BTreeSet<Member>,
    pub(crate) learners: BTreeSet<Member>,
    /// Whether a membership change is in progress (joint consensus).
    pub(crate) joint: bool,
    /// The voters after any membership change in progress completes.
    pub(crate) target_voters: BTreeSet<Member>,
    /// Whether the latest membership is committed.
    pub(crate) settled: bool,
    /// The log entry that defined this membership.
    pub(super) membership_id: Option<LogId>,
}

pub(super) type ServerMetrics = openraft::metrics::RaftServerMetrics<Types>;

/// Returns a channel that follows `source`, except for the time of the last contact with the leader.
///
/// That time changes with every heartbeat. Tasks take a change of these metrics as a change of the leader or of the members,
/// and would start their requests again each time.
pub(super) fn without_contacts(mut source: watch::Receiver<ServerMetrics>) -> watch::Receiver<ServerMetrics> {
    let (sender, receiver) = watch::channel(source.borrow_and_update().clone());
    // The task runs when it is woken, so the two channels change together.
    process::spawn(InlineTask::new(async move {
        while source.changed().await.is_ok() {
            let latest = source.borrow_and_update().clone();
            sender.modify(|known| {
                known.last_leader_contact = latest.last_leader_contact;
                let has_changed = *known != latest;
                *known = latest;
                has_changed
            });
        }
    }));
    receiver
}

pub(crate) struct Watcher(pub(super) watch::Receiver<ServerMetrics>);

impl Watcher {
    pub(crate) fn view(&mut self) -> View {
        view(&self.0.borrow_and_update())
    }

    pub(crate) fn poll_changed(&mut self, context: &mut Context<'_>) -> Poll<Result<(), watch::Gone>> {
        self.0.poll_changed(context)
    }

    /// Waits for the view to change. Fails if the engine has stopped.
    pub(crate) async fn changed(&mut self) -> Result<(), watch::Gone> {
        self.0.changed().await
    }
}

pub(super) fn view(metrics: &ServerMetrics) -> View {
    let membership = metrics.membership_config.membership();
    let voters: BTreeSet<Member> = membership.voter_ids().collect();
    let role = match metrics.state {
        _ if voters.is_empty() => Role::Waiting,
        ServerState::Leader => Role::Leader,
        ServerState::Follower => Role::Follower,
        ServerState::Candidate => Role::Candidate,
        ServerState::Learner => Role::Learner,
        ServerState::Shutdown => Role::Stopped,
    };
    View {
        role,
        term: metrics.vote.leader_id.term,
        leader: metrics.current_leader.clone(),
        learners: membership.non_write_voter_ids().collect(),
        settled: metrics.membership_config.log_id() == metrics.committed_membership_config.log_id(),
        membership_id: *metrics.membership_config.log_id(),
        joint: membership.get_joint_config().len() > 1,
        target_voters: membership.get_joint_config().last().cloned().unwrap_or_default(),
        voters,
    }
}
