//! An abstract Raft log: the guarantees that the model assumes, and the faults that it allows.
//!
//! There are no messages. Replication takes effect at once or not at all. A delayed message is equivalent to one
//! that was sent later, or to a different order of the receiver's steps.

use crate::model::Model;
use crate::world::{Entry, Leading, Node, Stage, World};

impl World {
    /// Returns whether `voter` can elect `candidate` for the next term. With three nodes, the two form a quorum.
    pub(crate) fn can_elect(&self, model: &Model, candidate: usize, voter: usize) -> bool {
        let up_to_date = |node: usize| {
            let log = &self.nodes[node].log;
            (log.last().map(|entry| entry.term), log.len())
        };
        candidate != voter
            && !self.nodes[candidate].stopped
            && !self.nodes[voter].stopped
            && self.nodes[candidate].term.max(self.nodes[voter].term) < model.bounds.terms
            && up_to_date(candidate) >= up_to_date(voter)
    }

    pub(crate) fn elect(&mut self, candidate: usize, voter: usize) {
        let term = self.nodes[candidate].term.max(self.nodes[voter].term) + 1;
        self.follow(voter, term);
        let node = &mut self.nodes[candidate];
        node.term = term;
        node.leading = Some(Leading::default());
        node.log.push(Entry { term, batch: None });
        self.commit();
    }

    /// Makes a node learn of `term`. A newer term ends its leadership and drops its batches that are not yet in the
    /// log.
    pub(crate) fn follow(&mut self, node: usize, term: u8) {
        let node = &mut self.nodes[node];
        if node.term < term {
            node.term = term;
            node.leading = None;
        }
    }

    /// Returns whether the leader `from` can send `to` an entry or a newer term.
    pub(crate) fn can_replicate(&self, from: usize, to: usize) -> bool {
        let leader = &self.nodes[from];
        let follower = &self.nodes[to];
        from != to
            && leader.leading.is_some()
            && !leader.stopped
            && !follower.stopped
            && follower.term <= leader.term
            && (follower.term < leader.term || common(&leader.log, &follower.log) < leader.log.len())
    }

    pub(crate) fn replicate(&mut self, from: usize, to: usize) {
        self.follow(to, self.nodes[from].term);
        let common = common(&self.nodes[from].log, &self.nodes[to].log);
        if let Some(entry) = self.nodes[from].log.get(common).cloned() {
            assert!(self.nodes[to].applied <= common, "the engine truncated an applied entry");
            self.nodes[to].log.truncate(common);
            self.nodes[to].log.push(entry);
        }
        self.commit();
    }

    /// Commits the last entry of the leader's term that a quorum holds, and all entries before it.
    pub(crate) fn commit(&mut self) {
        let quorum = self.nodes.len() / 2 + 1;
        for leader in self.nodes.iter().filter(|node| node.leading.is_some() && !node.stopped) {
            let committed = (self.committed.len()..leader.log.len()).rev().find(|at| {
                let holds = |node: &&Node| node.term == leader.term && node.log.get(*at) == Some(&leader.log[*at]);
                leader.log[*at].term == leader.term && self.nodes.iter().filter(holds).count() >= quorum
            });
            if let Some(last) = committed {
                assert!(leader.log.starts_with(&self.committed), "the engine lost a committed entry");
                self.committed = leader.log[..=last].to_vec();
                return self.commit();
            }
        }
    }

    /// Appends a batch in flight to the leader's log. Refusals and lost answers are handled by `answer`.
    pub(crate) fn append(&mut self, node: usize, at: usize) {
        let node = &mut self.nodes[node];
        let ticket = &mut node.leading.as_mut().expect("the node is a leader").in_flight[at];
        node.log.push(Entry { term: node.term, batch: Some(ticket.made.clone()) });
        ticket.stage = Stage::Logged(node.log.len() - 1);
        self.commit();
    }

    /// Appends a batch after the leader lost Raft's answer to it. `at` is its position in `Leading::limbo`.
    pub(crate) fn append_late(&mut self, node: usize, at: usize) {
        let node = &mut self.nodes[node];
        let made = node.leading.as_mut().expect("the node is a leader").limbo.remove(at);
        node.log.push(Entry { term: node.term, batch: Some(made) });
        self.commit();
    }

    /// Restarts a node, which loses its memory but keeps its disk.
    pub(crate) fn crash(&mut self, node: usize) {
        self.spent.crashes += 1;
        let (applied, store) = self.nodes[node].saved.clone().unwrap_or_default();
        let crashed = &mut self.nodes[node];
        crashed.applied = applied;
        crashed.store = store;
        crashed.leading = None;
        if node < self.lines.len() {
            self.restart_origin(node);
        }
    }
}

/// Returns the length of the common prefix of two logs.
pub(crate) fn common(one: &[Entry], other: &[Entry]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}
