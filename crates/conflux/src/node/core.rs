//! What a node is made of.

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
use crate::node::agreement::Comparison;
use crate::node::inbound::{Inbound, SequencerMeters};
use crate::node::joining::Joining;
use crate::node::marks::Marks;
use crate::node::meeting::Meeting;
use crate::node::quorum::Quorum;
use crate::node::read_queue::Reads;
use crate::node::shapes::Shapes;
use crate::node::unreachable::Unreachable;
use crate::node::upgrading::{StartedWith, Upgrading};
use crate::raft::{ClusterId, Compaction, Engine};
use crate::replica::any::AnyReplica;
use crate::replica::published::Published;
use crate::stop::Stop;
use crate::wire::{Head, Kind, Pending, Wire};

/// What a node was told.
pub(crate) struct Options {
    pub(crate) timing: Timing,
    pub(crate) deadline: Duration,
    pub(crate) in_flight_max: usize,
    pub(crate) history_max: usize,
    pub(crate) retention: Retention,
    pub(crate) compaction: Compaction,
    pub(crate) digest_every: u64,
    pub(crate) wall_clock: WallClock,
    /// Whether keys follow from the seed of a test, and not from the operating system.
    pub(crate) is_seeded: bool,
    pub(crate) starts_at_lowest_level: bool,
}

/// Everything a node is made of that is the same for all containers. It is compiled once; what knows the container is in
/// [`Instance`](super::instance::Instance).
pub(crate) struct Core {
    pub(crate) options: Options,
    pub(crate) keeper: Keeper,
    pub(crate) wire: Wire,
    pub(crate) engine: Arc<Engine>,
    /// How far the replica is.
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
    /// What the state wants done by itself, and cannot be.
    pub(crate) waking_notice: Notice,
    /// Whether `wake`, or the call that it names, fails on this leader.
    pub(crate) is_wake_failing: AtomicBool,
    pub(crate) cluster: ClusterId,
    /// Wakes the sequencer, and the task that forwards calls to a leader elsewhere: only one of them has work.
    pub(crate) wake: Arc<Notify>,
    /// The last entry of the snapshot that was taken for the code in it alone, until another one is asked for.
    pub(super) first_snapshot: Mutex<Option<EntryId>>,
    pub(super) batches: Mutex<(u64, Random)>,
    /// What this node was started with. Where the history carries its code, the cluster may run other code.
    pub(crate) started_with: StartedWith,
    /// If the program has earlier versions of its container: returns whether a source is one of them.
    pub(crate) other: Option<Box<dyn Fn(Source) -> bool + Send + Sync>>,
    /// The digest of the files that it was started with, as this release has it, and they themselves, where the history can carry them.
    pub(super) own_code: Digest,
    pub(crate) own_edition: Option<Arc<[u8]>>,
    /// Every digest by which this or an earlier release knows the container's code.
    pub(crate) codes: Vec<Digest>,
    /// What the values of its container are made of.
    pub(crate) shapes: Shapes,
    /// The leader runs methods by it.
    pub(crate) deciding: Offload,
    /// States are looked at by it.
    pub(crate) comparing: Offload,
    pub(crate) stopped: watch::Sender<Option<String>>,
    pub(super) tasks: Mutex<Vec<JoinHandle<()>>>,
    /// Its tasks may end: somebody closes it.
    pub(super) stopping: AtomicBool,
    /// It stops by itself, and is about to say why.
    pub(super) halting: AtomicBool,
    pub(super) closing: tokio::sync::Mutex<bool>,
}

impl Core {
    pub(crate) fn me(&self) -> &Member {
        self.engine.me()
    }

    /// The cluster this node belongs to; 0 for none.
    pub(crate) fn cluster(&self) -> u64 {
        self.cluster.load(Ordering::Relaxed)
    }

    /// Why the disk takes nothing more. The engine tells it in its own words.
    pub(crate) fn disk_failure(&self) -> Option<Stop> {
        self.keeper.journal().failure().map(Stop::Disk)
    }

    /// The counter and the seed of the next batch.
    pub(crate) fn next_batch(&self) -> (u64, u64) {
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.0 += 1;
        (batches.0, batches.1.next_u64())
    }

    /// Draws the random key of a batch.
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
