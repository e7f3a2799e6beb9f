//! The components and options that a node's tasks share.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::{Digest, NodeName, Random, RandomKey, Retention};
use rand::TryRng;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use crate::base::clock::WallClock;
use crate::base::notice::Notice;
use crate::base::offload::Offload;
use crate::base::options::Timing;
use crate::base::watch;
use crate::calls::call_queue::AnyCalls;
use crate::disk::EntryId;
use crate::identity::Keeper;
use crate::member::Member;
use crate::message::Source;
use crate::node::divergence::tally::Comparison;
use crate::node::health::quorum::Quorum;
use crate::node::health::unreachable::Unreachable;
use crate::node::membership::join_queue::Joining;
use crate::node::membership::peers::Meeting;
use crate::node::propose::inbound::{Inbound, SequencerMeters};
use crate::node::propose::marks::Marks;
use crate::node::read::queue::Reads;
use crate::node::upgrade::request::{StartedWith, Upgrading};
use crate::node::upgrade::schema::Shapes;
use crate::raft::{ClusterId, Compaction, Engine};
use crate::replica::any::AnyReplica;
use crate::replica::published::Published;
use crate::stop::Stop;
use crate::wire::{Head, Kind, Pending, Wire};

/// The node's configuration.
pub(crate) struct Options {
    pub(crate) timing: Timing,
    pub(crate) deadline: Duration,
    pub(crate) in_flight_max: usize,
    pub(crate) history_max: usize,
    pub(crate) retention: Retention,
    pub(crate) compaction: Compaction,
    pub(crate) digest_every: u64,
    pub(crate) wall_clock: WallClock,
    /// Whether batch keys derive from a test's seed instead of the operating system's randomness.
    pub(crate) is_seeded: bool,
    pub(crate) starts_at_lowest_level: bool,
}

/// The parts of a node that do not depend on the container type, and so are compiled only once. The rest is in
/// [`Instance`](super::instance::Instance).
pub(crate) struct Core {
    pub(crate) options: Options,
    pub(crate) keeper: Keeper,
    pub(crate) wire: Wire,
    pub(crate) engine: Arc<Engine>,
    /// The replica's progress.
    pub(crate) published: Arc<Published>,
    pub(crate) replica: Arc<dyn AnyReplica>,
    pub(crate) calls: Arc<dyn AnyCalls>,
    pub(crate) inbound: Inbound,
    pub(crate) meters: Arc<SequencerMeters>,
    pub(crate) meeting: Meeting,
    pub(crate) joining: Joining,
    pub(crate) upgrading: Upgrading,
    pub(crate) marks: Marks,
    pub(crate) quorum: Quorum,
    pub(crate) unreachable: Unreachable,
    pub(crate) comparison: Comparison,
    pub(crate) reads: Reads,
    pub(crate) clock_notice: Notice,
    /// Reports problems with the calls that the container's `wake` requests.
    pub(crate) waking_notice: Notice,
    /// Whether `wake`, or the call that it names, fails on this leader.
    pub(crate) is_wake_failing: AtomicBool,
    pub(crate) cluster: ClusterId,
    /// Wakes the sequencer or the task that forwards calls to a remote leader. Only one of them has work at a time.
    pub(crate) wake: Arc<Notify>,
    /// The last entry of the snapshot that was taken only to save the code. Cleared when another snapshot is requested.
    pub(super) first_snapshot: Mutex<Option<EntryId>>,
    pub(super) batches: Mutex<(u64, Random)>,
    /// The container that this node was started with. If the history carries its code, the cluster may run other code.
    pub(crate) started_with: StartedWith,
    /// If the program has earlier versions of its container: returns whether a source is one of them.
    pub(crate) other: Option<Box<dyn Fn(Source) -> bool + Send + Sync>>,
    /// The digest that this release computes for the startup files. `own_edition` holds the files, if the history can
    /// carry them.
    pub(super) own_code: Digest,
    pub(crate) own_edition: Option<Arc<[u8]>>,
    /// Every digest by which this or an earlier release knows the container's code.
    pub(crate) codes: Vec<Digest>,
    /// The shapes of the container's types.
    pub(crate) shapes: Shapes,
    /// Runs methods on the leader.
    pub(crate) deciding: Offload,
    /// Runs the work for state comparisons.
    pub(crate) comparing: Offload,
    pub(crate) stopped: watch::Sender<Option<String>>,
    pub(super) tasks: Mutex<Vec<JoinHandle<()>>>,
    /// Set when the node is being closed, so its tasks are expected to end.
    pub(super) stopping: AtomicBool,
    /// Set when the node stops by itself, before it publishes the reason.
    pub(super) halting: AtomicBool,
    pub(super) closing: tokio::sync::Mutex<bool>,
}

impl Core {
    pub(crate) fn me(&self) -> &Member {
        self.engine.me()
    }

    /// Returns the id of this node's cluster, or 0 for none.
    pub(crate) fn cluster(&self) -> u64 {
        self.cluster.load(Ordering::Relaxed)
    }

    /// Returns the disk's failure, if any. The engine reports it only as its own error text.
    pub(crate) fn disk_failure(&self) -> Option<Stop> {
        self.keeper.journal().failure().map(Stop::Disk)
    }

    /// Returns the counter and the seed for the next batch.
    pub(crate) fn next_batch(&self) -> (u64, u64) {
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.0 += 1;
        (batches.0, batches.1.next_u64())
    }

    /// Generates the random key of a batch.
    pub(crate) fn next_key(&self) -> RandomKey {
        let mut key = [0; 32];
        if self.options.is_seeded {
            let random = &mut self.batches.lock().unwrap_or_else(PoisonError::into_inner).1;
            key.chunks_mut(8).for_each(|part| part.copy_from_slice(&random.next_u64().to_le_bytes()));
        } else {
            rand::rngs::SysRng.try_fill_bytes(&mut key).expect("the operating system provides random bytes");
        }
        RandomKey(key)
    }

    fn head(&self, kind: Kind) -> Head {
        Head { kind, group: 0, cluster: self.cluster() }
    }

    pub(crate) fn post(&self, to: &NodeName, kind: Kind, body: Bytes) {
        self.wire.post(to, self.head(kind), body);
    }

    pub(crate) fn broadcast(&self, kind: Kind, body: Bytes) {
        self.wire.broadcast(self.head(kind), body);
    }

    pub(crate) fn request(&self, to: &NodeName, kind: Kind, body: Bytes) -> Pending {
        self.wire.request(to, self.head(kind), body)
    }
}
