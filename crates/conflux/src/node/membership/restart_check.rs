//! The restart check: a restarted node asks the other voters whether its data are complete.
//!
//! An older copy of a data directory lacks votes and entries that the node acknowledged. With it, a leader could be
//! elected that lacks committed entries. The node therefore exchanges no Raft messages until the others have answered.
//! A node with incomplete data gives up its vote, and joins as a new member. See decision record 0029 in
//! `docs/internals/decisions`.

use std::collections::BTreeSet;
use std::sync::Arc;

use conflux_core::{Incarnation, NodeName};
use litemap::LiteMap;
use tokio::time::{Instant, timeout};

use crate::member::Member;
use crate::message::{Extent, Message, Older, Resume, Resumed};
use crate::node::membership::Membership;
use crate::stop::Stop;
use crate::wire::{Arrival, kind};

/// A member's report that this node lacks votes or entries that it acknowledged.
#[derive(Debug, thiserror::Error)]
#[error("{reporter} reports: {why}")]
struct OutdatedDataReport {
    reporter: NodeName,
    /// What this node lacks, as the member has sent it.
    why: String,
}

impl Membership {
    /// The task that checks after a restart that this node's data are not outdated, and then lets it take part in Raft.
    pub(crate) async fn resume(self: Arc<Self>) {
        if !self.node.engine.takes_part() {
            match self.ask_about_data().await {
                Ok(Extent { term, committed, .. }) => {
                    self.node.engine.take_part(term, committed);
                    self.node.engine.stand().await;
                }
                Err(report) => self.renounce(&report.to_string()),
            }
        }
        // A task that returns would stop the node.
        std::future::pending::<()>().await;
    }

    /// Asks the other voters whether this node lacks votes or entries that it acknowledged, until enough have answered.
    /// Returns the highest term and log positions that they report; the error describes what this node lacks.
    async fn ask_about_data(&self) -> Result<Extent, OutdatedDataReport> {
        let timing = &self.node.options.timing;
        // Running nodes answer within this time. The cluster cannot wait for nodes that are down.
        let patience = timing.election_timeout_max * 2;
        let begun = Instant::now();
        let opening = self.node.next_batch().1;
        let mut answered: LiteMap<NodeName, Extent> = LiteMap::new();
        let mut wait = timing.heartbeat;
        loop {
            let next_round = Instant::now() + timing.heartbeat;
            let voters: BTreeSet<NodeName> =
                self.node.engine.view().voters.into_iter().map(|voter| voter.name).collect();
            let callers = self.node.engine.callers();
            let new_voters = &self.node.engine.candidates() - &voters;
            let me = self.node.me();
            let resume = Resume {
                incarnation: me.incarnation,
                start: self.node.identity().starts,
                opening,
                extent: self.node.engine.extent(),
            };
            let others = voters.iter().chain(callers.keys()).chain(&new_voters).filter(|name| **name != me.name);
            let silent: BTreeSet<&NodeName> = others.filter(|name| !answered.contains_key(*name)).collect();
            let asked: Vec<_> = silent
                .into_iter()
                .map(|name| (name.clone(), timeout(wait, self.node.request(name, kind::RESUME, resume.encode()))))
                .collect();
            for (name, answer) in asked {
                if let Ok(Ok(body)) = answer.await {
                    match Resumed::decode(&body) {
                        Ok(Resumed::Complete(extent)) => drop(answered.insert(name, extent)),
                        Ok(Resumed::Older(why)) => return Err(OutdatedDataReport { reporter: name, why }),
                        Err(error) => tracing::debug!("cannot decode the response from {name}: {error}"),
                    }
                }
            }
            let has_answered = |name: &NodeName| *name == me.name || answered.contains_key(name);
            let is_late = begun.elapsed() >= patience;
            let has_majority = self.node.engine.is_majority(has_answered);
            // The voters may have changed, and a leader of an earlier version does not answer.
            let is_led = callers.iter().any(|(name, since)| answered.contains_key(name) || since.elapsed() >= patience);
            // A candidate that this node does not know as a voter, and whose log is ahead, shows that the voters have
            // changed. A majority of the former voters may never answer, and the new ones may need this node's vote.
            let is_ahead = |name| answered.get(name).is_some_and(|extent| extent.last > resume.extent.last);
            let has_missed_a_change = new_voters.iter().any(is_ahead);
            if voters.iter().all(has_answered) || (is_late && (has_majority || is_led || has_missed_a_change)) {
                let extents = answered.into_iter().map(|(_, extent)| extent);
                return Ok(extents.fold(Extent::default(), |all, one| Extent {
                    term: all.term.max(one.term),
                    last: all.last.max(one.last),
                    committed: all.committed.max(one.committed),
                }));
            }
            let left = patience.saturating_sub(begun.elapsed());
            wait = (wait * 2).min(if left.is_zero() { timing.election_timeout_max } else { left });
            // Avoid a busy loop: refusals arrive at once, and a stopped node gets only refusals.
            tokio::time::sleep_until(next_round).await;
        }
    }

    pub(crate) fn answer_resume(&self, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        let resume = match Resume::decode(&arrival.body) {
            Ok(resume) => resume,
            Err(error) => return reply.refuse(&error.to_string()),
        };
        let member = Member { name: arrival.from, incarnation: resume.incarnation };
        let answer = match self.node.engine.compare_data(&member, &resume) {
            Ok(()) => Resumed::Complete(self.node.engine.extent()),
            Err(why) => {
                tracing::warn!("{member} started with an older copy of its data: {why}. It gives up its vote");
                Resumed::Older(why.to_string())
            }
        };
        reply.send(answer.encode());
        self.mailbox.share_time();
    }

    /// Handles a leader's report that this node's data are outdated, which comes late if the leader could not answer
    /// when this node started.
    pub(crate) fn on_outdated(&self, arrival: &Arrival) {
        match Older::decode(&arrival.body) {
            Ok(Older { incarnation, why }) if incarnation == self.node.identity().incarnation => {
                self.renounce(&OutdatedDataReport { reporter: arrival.from.clone(), why }.to_string());
            }
            // The report is for an incarnation that has already given up its vote.
            Ok(_) => {}
            Err(error) => tracing::debug!("cannot decode a message from {}: {error}", arrival.from),
        }
    }

    /// Gives up this node's vote and stops it. At the next start, it joins as a new member with the same data.
    fn renounce(&self, why: &str) {
        let incarnation = Incarnation(self.node.next_batch().1);
        let renounced = self.node.keeper.change(|identity| *identity = identity.successor(incarnation, false));
        let stop = match renounced {
            Ok(()) => Stop::Contents(
                "the vote".into(),
                format!(
                    "the data are an older copy of this node's data; {why}. Nothing is lost, and the vote was given \
                     up: start the node again, and it joins as a new node"
                ),
            ),
            Err(error) => error.into(),
        };
        self.node.halt(&stop);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::node::Node;
    use crate::api::node::tests::Idle;
    use crate::channel::MemoryChannel;
    use crate::disk::MemoryDisk;

    #[tokio::test(start_paused = true)]
    async fn a_restarted_node_votes_for_a_voter_that_joined_without_it() {
        let channel = MemoryChannel::new();
        let open = async |name: &str, disk: MemoryDisk| {
            let builder = Node::builder(Idle, name).founders(["a", "b", "c"]);
            builder.channel(channel.clone()).disk(disk).open().await.expect("the options are good")
        };
        let disk_of_c = MemoryDisk::new();
        let a = open("a", MemoryDisk::new()).await;
        let b = open("b", MemoryDisk::new()).await;
        let c = open("c", disk_of_c.clone()).await;
        c.linearizable_state().await.expect("all are there");
        c.close().await;

        let d = open("d", MemoryDisk::new()).await;
        d.linearizable_state().await.expect("d joins");
        b.add_member("d").await.expect("a, b and d are a majority");
        b.remove_member("a").await.expect("b and d are a majority");
        tokio::time::sleep(std::time::Duration::from_secs(5)).await;
        a.close().await;
        b.close().await;

        // Of the voters that c knows, only c is left. Of the current voters, c and d are a majority.
        let c = open("c", disk_of_c).await;
        c.linearizable_state().await.expect("c and d elect a leader");
        c.close().await;
        d.close().await;
    }

    #[tokio::test(start_paused = true)]
    async fn stopping_during_the_restart_check_does_not_block_the_thread() {
        let channel = MemoryChannel::new();
        let disks = ["a", "b", "c"].map(|name| (name, MemoryDisk::new()));
        let open = async |(name, disk): &(&str, MemoryDisk)| {
            let builder = Node::builder(Idle, *name).cluster_size(3).channel(channel.clone()).disk(disk.clone());
            builder.open().await.expect("the options are good")
        };
        let nodes = [open(&disks[0]).await, open(&disks[1]).await, open(&disks[2]).await];
        nodes[0].linearizable_state().await.expect("all are there");
        for node in nodes {
            node.close().await;
        }
        let alone = open(&disks[0]).await;
        let a_moment = alone.core().node.options.timing.heartbeat;
        tokio::time::sleep(a_moment).await;
        assert!(!alone.core().node.engine.takes_part(), "the others have not answered");
        alone.core().node.halt(&Stop::Removed);
        tokio::time::sleep(a_moment).await;
        alone.close().await;
    }
}
