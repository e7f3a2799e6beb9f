//! Discovery state: what a node has heard about nodes and clusters on its channel, including ones it does not belong
//! to.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux_core::{Incarnation, NodeName, Random};
use litemap::LiteMap;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::base::notice::Notice;
use crate::member::Member;
use crate::message::Source;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Founders {
    /// The founders are the first nodes that find each other, up to this number.
    Size(usize),
    /// The founders are exactly the named nodes.
    Named(BTreeSet<NodeName>),
    /// This node is not a founder, and waits until the others have formed a cluster.
    Others,
}

impl Founders {
    pub(crate) fn count(&self) -> usize {
        match self {
            Founders::Size(size) => *size,
            Founders::Named(names) => names.len(),
            Founders::Others => 0,
        }
    }

    /// Chooses the founder set from `known`. Returns `None` if founders are still missing.
    pub(crate) fn choose(&self, known: &BTreeSet<Member>) -> Option<BTreeSet<Member>> {
        let chosen: BTreeSet<Member> = match self {
            Founders::Size(size) => known.iter().take(*size).cloned().collect(),
            Founders::Named(names) => known.iter().filter(|member| names.contains(&member.name)).cloned().collect(),
            Founders::Others => return None,
        };
        (chosen.len() == self.count()).then_some(chosen)
    }
}

pub(crate) struct Meeting {
    pub(crate) founders: Founders,
    inner: Mutex<Discovered>,
    /// Notified when a message arrives from the cluster that this node agreed to found.
    pub(crate) wake: Notify,
    obstacles: Mutex<Obstacles>,
    notice: Arc<Notice>,
}

/// The reasons that this node cannot found or join a cluster, or refuses other nodes. Lock this after `Discovered`.
#[derive(Default)]
struct Obstacles {
    /// The status text that says what this node waits for.
    waiting: Option<String>,
    /// For each node that this node refused, the reason and time of the last refusal. An entry expires when its node
    /// falls silent.
    refused: LiteMap<NodeName, (String, Instant)>,
}

impl Obstacles {
    fn summary(&self) -> Option<String> {
        let refused = self.refused.values().map(|(why, _)| why);
        let all: Vec<&str> = self.waiting.iter().chain(refused).map(String::as_str).collect();
        (!all.is_empty()).then(|| all.join(crate::node::health::status::NOTICES))
    }
}

pub(crate) struct Discovered {
    /// Nodes without a cluster, and when they were last heard.
    pub(crate) free: LiteMap<NodeName, (Incarnation, Instant)>,
    /// The id of an existing cluster. Never cleared, even if joining fails: a node that has heard of a cluster must not
    /// found one.
    pub(crate) formed: Option<u64>,
    /// The leader of the cluster in `formed`, if one announced itself recently.
    pub(crate) leader: Option<NodeName>,
    /// The container version and code digest that the leader announced. An earlier release knows the same script by
    /// another digest.
    pub(crate) leader_source: Option<Source>,
    /// The id, leader, and container version and code digest of a cluster that runs different code than this node was
    /// started with.
    pub(crate) other_edition: Option<(u64, NodeName, Source)>,
    /// The founders that have accepted this node's own proposal to found a cluster.
    pub(crate) pledges: BTreeSet<Member>,
    /// The id of the cluster that this node agreed to found, once a message from that cluster has arrived.
    pub(crate) welcomed: Option<u64>,
    /// When this node first announced itself on the channel.
    pub(crate) listening_since: Option<Instant>,
    /// The leader of a cluster other than this node's, and the time of its last hello.
    pub(crate) elsewhere: Option<(NodeName, Instant)>,
    pub(crate) random: Random,
}

impl Meeting {
    pub(crate) fn new(founders: Founders, random: Random, notice: Arc<Notice>) -> Self {
        let discovered = Discovered {
            free: LiteMap::new(),
            formed: None,
            leader: None,
            leader_source: None,
            other_edition: None,
            pledges: BTreeSet::new(),
            welcomed: None,
            listening_since: None,
            elsewhere: None,
            random,
        };
        Meeting { founders, inner: Mutex::new(discovered), wake: Notify::new(), obstacles: Mutex::default(), notice }
    }

    pub(crate) fn lock(&self) -> std::sync::MutexGuard<'_, Discovered> {
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the leader of another cluster on the channel, if it sent a hello within `patience`.
    pub(crate) fn elsewhere(&self, patience: Duration) -> Option<NodeName> {
        let discovered = self.lock();
        discovered.elsewhere.as_ref().filter(|(_, last)| last.elapsed() < patience).map(|(name, _)| name.clone())
    }

    fn change<R>(&self, change: impl FnOnce(&mut Obstacles) -> R) -> R {
        let mut obstacles = self.obstacles.lock().unwrap_or_else(PoisonError::into_inner);
        let done = change(&mut obstacles);
        let summary = obstacles.summary();
        self.notice.set(summary);
        done
    }

    /// Sets or clears the status text that says what this node waits for.
    pub(crate) fn note(&self, waiting: Option<String>) {
        self.change(|obstacles| obstacles.waiting = waiting);
    }

    /// Records why this node cannot join, and logs the reason if it changed.
    pub(crate) fn set_obstacle(&self, why: String) {
        if self.change(|obstacles| obstacles.waiting.replace(why.clone()).as_ref() != Some(&why)) {
            tracing::warn!("{why}");
        }
    }

    /// Records why another node is refused, and logs the reason if it changed.
    pub(crate) fn refuse(&self, name: &NodeName, why: String) {
        let is_news = self.change(|obstacles| {
            if obstacles.refused.len() >= FREE_MAX && !obstacles.refused.contains_key(name) {
                return false;
            }
            let before = obstacles.refused.insert(name.clone(), (why.clone(), Instant::now()));
            before.is_none_or(|(before, _)| before != why)
        });
        if is_news {
            tracing::warn!("{why}");
        }
    }

    /// Removes the recorded reason for refusing `name` from the status.
    pub(crate) fn accept(&self, name: &NodeName) {
        self.change(|obstacles| obstacles.refused.remove(name));
    }

    /// Clears the refusals of nodes that have been silent for `patience`.
    pub(crate) fn forget_refused(&self, patience: Duration) {
        let now = Instant::now();
        self.change(|obstacles| obstacles.refused.retain(|_, (_, last)| now - *last < patience));
    }
}

/// The number of heartbeats of silence after which a refusal is cleared. A refused node sends a hello every 2
/// heartbeats, or every 10 if it leads its own cluster.
pub(crate) const REFUSED_HEARTBEATS: u32 = 60;

/// Maximum number of tracked nodes without a cluster. Bounded because names come from the network.
pub(crate) const FREE_MAX: usize = 1024;

impl Discovered {
    /// Returns whether this node may join `cluster`, which requires that it has heard of no other.
    pub(crate) fn may_be(&self, cluster: u64) -> bool {
        self.formed.is_none_or(|formed| formed == cluster)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_notice_combines_waiting_and_refused_peers() {
        let meeting = Meeting::new(Founders::Size(1), Random::new(1), Arc::default());
        let mut changes = meeting.notice.watch();
        let name = NodeName::from("e");
        meeting.note(Some("waiting".into()));
        meeting.refuse(&name, "refused: e".into());
        assert_eq!(meeting.notice.get().as_deref(), Some("waiting; also refused: e"));
        drop(changes.borrow_and_update());
        for _ in 0..10 {
            meeting.note(Some("waiting".into()));
            meeting.refuse(&name, "refused: e".into());
        }
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        assert!(changes.poll_changed(&mut context).is_pending(), "nothing of it was news");
        tokio::time::advance(Duration::from_secs(2)).await;
        meeting.forget_refused(Duration::from_secs(3));
        assert_eq!(meeting.notice.get().as_deref(), Some("waiting; also refused: e"));
        tokio::time::advance(Duration::from_secs(2)).await;
        meeting.forget_refused(Duration::from_secs(3));
        assert_eq!(meeting.notice.get().as_deref(), Some("waiting"));
        meeting.refuse(&name, "refused: e".into());
        meeting.note(None);
        meeting.accept(&name);
        assert_eq!(meeting.notice.get(), None);
    }
}
