//! Determines the read index for a linearizable read and confirms it with a quorum (Ongaro's thesis, 6.4).
//!
//! openraft offers this as [`ReadPolicy::ReadIndex`](openraft::ReadPolicy::ReadIndex), but it relies on the responses to
//! its heartbeats. This node lets a response to an earlier heartbeat count for a later one (see `MemberLink::beat_on`), so such a
//! response may predate the read, and the follower may since have elected another leader.

use std::collections::BTreeSet;

use conflux_core::bugs::{self, Bug};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use openraft::LinearizerOption;

use super::engine::{Engine, NotLeading};
use super::types::{AppendResponse, EngineVote};
use crate::member::{Member, is_quorum};

impl Engine {
    /// Returns the log index that a read starting now must observe. Leader only.
    pub(crate) fn read_index(&self) -> BoxFuture<'_, Result<u64, NotLeading>> {
        Box::pin(async move {
            if bugs::is(Bug::StaleRead)
                && self.leads_with_all()
                && let Some(applied) = self.applied_id()
            {
                return Ok(applied.index);
            }
            // Read the vote first, because this node may lose and regain leadership in between.
            let vote = self.raft.server_metrics().borrow().vote.clone();
            // Usually immediate. A leader without recent responses sends heartbeats and waits.
            let read = self.raft.get_read_linearizer(LinearizerOption::new(None, true)).await?;
            // Read the voters last. Earlier voters may have been removed, and would never learn of a new leader.
            let groups = {
                let metrics = self.raft.server_metrics();
                let metrics = metrics.borrow();
                metrics.membership_config.membership().get_joint_config().clone()
            };
            self.confirm(vote, &groups).await?;
            Ok(read.read_log_id().index())
        })
    }

    /// Sends heartbeats and waits until a quorum confirms that this node still leads under `vote`. `groups` holds the
    /// voters: during a membership change the old and the new set, and a majority of each is needed.
    async fn confirm(&self, vote: EngineVote, groups: &[BTreeSet<Member>]) -> Result<(), NotLeading> {
        if !vote.committed || vote.leader_id.voted_for != self.me {
            return Err(NotLeading("this node is not the leader".into()));
        }
        let others: BTreeSet<&Member> = groups.iter().flatten().filter(|member| **member != self.me).collect();
        let ask = |member: &Member| {
            let answer = self.peers.link(member).beat(vote.clone());
            let member = member.clone();
            async move { (member, answer.await) }
        };
        let mut answers: FuturesUnordered<_> = others.into_iter().map(ask).collect();
        let mut follow = BTreeSet::from([self.me.clone()]);
        while !is_quorum(groups, |member| follow.contains(member)) {
            match answers.next().await {
                None => return Err(NotLeading("no majority answers this leader".into())),
                Some((member, Ok(AppendResponse::HigherVote(higher)))) => {
                    return Err(NotLeading(format!("{member} has seen a higher vote, {higher}")));
                }
                Some((member, Ok(_))) => drop(follow.insert(member)),
                // Another member may still respond.
                Some((_, Err(_))) => {}
            }
        }
        Ok(())
    }
}
