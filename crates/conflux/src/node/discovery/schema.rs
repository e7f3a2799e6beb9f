//! Tracks container *shapes*, the structure of their types, so that incompatible programs refuse each other.
//!
//! Every frame carries a *mark*, a hash of its sender's shape. A message with a different mark counts as lost, as in a
//! network partition: the program on a majority of the voters serves, and the other waits and keeps its data. Each side
//! sends its shape to the other, and reports the differences.
//!
//! A program with two versions of its container ([`After`](conflux_core::After)) is compatible with programs of both
//! versions. It presents the shape of the version that its cluster runs.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::{Container, NodeName, Shape};
use litemap::LiteMap;
use tokio::time::Instant;

use crate::wire::Head;

/// The interval for resending the description of this node's types to an incompatible node that keeps sending.
const RESEND_INTERVAL: Duration = Duration::from_secs(1);

/// How long a node counts as incompatible after its last message.
const UNLIKE_TIME: Duration = Duration::from_secs(3);

/// Maximum number of tracked incompatible nodes. Bounded because names come from the network.
const UNLIKE_MAX: usize = 1024;

/// The type hash of a container whose type structure is unknown. It is compatible with every other hash.
const UNKNOWN: u32 = 1;

/// The structure of this node's container types, and the peers whose types are known to differ.
pub(crate) struct Shapes {
    mine: MarkedShape,
    /// The type structure of the container's other version, if the program has two.
    other: Option<MarkedShape>,
    unlike: Mutex<LiteMap<NodeName, Unlike>>,
}

/// The shape of one version's types, and the mark by which messages name it.
pub(crate) struct MarkedShape {
    version: u32,
    pub(crate) shape: Shape,
    pub(crate) mark: u32,
}

impl MarkedShape {
    fn of<C: Container>(container: &C) -> MarkedShape {
        let shape = container.runtime().shape();
        MarkedShape { version: container.version(), mark: shape.mark().max(UNKNOWN), shape }
    }
}

/// A peer whose container types differ from this node's.
struct Unlike {
    received_at: Instant,
    /// When this node last sent the peer a description of its own types.
    sent_at: Option<Instant>,
}

impl Shapes {
    pub(crate) fn of<C: Container>(container: &C) -> Shapes {
        let mine = MarkedShape::of(container);
        let other = container.other_version().map(|other| MarkedShape::of(&other));
        Shapes { mine, other, unlike: Mutex::default() }
    }

    /// Returns the type structure and its hash for the given container version.
    pub(crate) fn of_version(&self, version: u32) -> &MarkedShape {
        self.other.as_ref().filter(|other| other.version == version).unwrap_or(&self.mine)
    }

    /// Returns whether a frame comes from a program with the same container types. Unknown types count as the same.
    pub(crate) fn is_like(&self, head: Head) -> bool {
        let mut marks = self.other.iter().chain([&self.mine]).map(|it| it.mark);
        head.group == UNKNOWN || marks.any(|mark| mark == head.group || mark == UNKNOWN)
    }

    fn unlike(&self) -> MutexGuard<'_, LiteMap<NodeName, Unlike>> {
        self.unlike.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a message from an incompatible node. Returns whether to send it the description of this node's types
    /// now.
    pub(crate) fn record_contact(&self, name: &NodeName) -> bool {
        let now = Instant::now();
        let mut unlike = self.unlike();
        unlike.retain(|_, it| now - it.received_at < UNLIKE_TIME);
        if unlike.len() == UNLIKE_MAX && !unlike.contains_key(name) {
            return false;
        }
        let it = unlike.entry(name.clone()).or_insert(Unlike { received_at: now, sent_at: None });
        it.received_at = now;
        let due = it.sent_at.is_none_or(|sent_at| now - sent_at >= RESEND_INTERVAL);
        if due {
            it.sent_at = Some(now);
        }
        due
    }

    /// Returns whether the node recently showed different container types, and so would drop this node's calls.
    pub(crate) fn is_unlike(&self, name: &NodeName) -> bool {
        self.unlike().get(name).is_some_and(|it| it.received_at.elapsed() < UNLIKE_TIME)
    }

    /// Stops treating `name` as incompatible, after a `Hello` message showed that its container types match.
    pub(crate) fn meet(&self, name: &NodeName) {
        self.unlike().remove(name);
    }
}
