//! The handle through which every component of a node reaches Raft, the network, the replica and the node's identity.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::{NodeName, Random, RandomKey, Retention};
use rand::TryRng;
use tokio::sync::Notify;

use crate::archive::keep::ContinuousBackup;
use crate::archive::restore_point::Precautions;
use crate::base::activity::Activity;
use crate::base::agreed_clock::AgreedClock;
use crate::base::clock::WallClock;
use crate::base::notice::Notice;
use crate::base::options::Timing;
use crate::base::settings::Settings;
use crate::base::test_clock::TestClock;
use crate::base::{process, watch};
use crate::calls::call_queue::AnyCalls;
use crate::calls::cluster_time::ClusterTime;
use crate::calls::stalls::{MachineTime, Stalls};
use crate::disk::history::limit::HistoryLimit;
use crate::identity::{Identity, Keeper};
use crate::member::Member;
use crate::message::Source;
use crate::node::effect_call::Runner;
use crate::node::program::StartedProgram;
use crate::raft::{ClusterId, Compaction, Engine, ReplicationProgress};
use crate::replica::any::AnyReplica;
use crate::replica::published::Published;
use crate::replica::unsent::Unsent;
use crate::signals::Board;
use crate::stop::Stop;
use crate::tables::Tables;
use crate::wire::{Head, Kind, Pending, Wire};
use tokio::time::Instant;

/// The bit that marks the session of a leader's own calls. The numbers of other sessions begin with the node's start
/// count, which never gets that high.
pub(crate) const OWN_SESSION: u64 = 1 << 63;

/// The number of [`Handle::room_lookups`].
pub(super) const ROOM_LOOKUPS_MAX: usize = 4;

/// The node's configuration.
pub(crate) struct Options {
    pub(crate) timing: Timing,
    pub(crate) deadline: Duration,
    pub(crate) in_flight_max: usize,
    pub(crate) history_max: usize,
    /// The directory and limit of the history on disk, if the node keeps one.
    pub(crate) kept_history: Option<(PathBuf, HistoryLimit)>,
    /// Whether this node records the method, arguments and caller of each call that it decides.
    pub(crate) audit: bool,
    /// The age at which this node, as the leader, has the cluster forget its past.
    pub(crate) forget_after: Option<Duration>,
    pub(crate) keep: Option<ContinuousBackup>,
    /// A room stays awake for a timer within this time.
    pub(crate) timer_near: Duration,
    pub(crate) retention: Retention,
    pub(crate) compaction: Compaction,
    pub(crate) digest_every: u64,
    /// This machine's clock. Most readers need [`Handle::clock`] instead.
    pub(crate) wall_clock: WallClock,
    pub(crate) test_clock: Option<Arc<TestClock>>,
    /// Whether the random numbers for methods derive from a test's seed instead of the operating system's randomness.
    pub(crate) is_seeded: bool,
    /// The lowest format level that this node writes as a leader, if a test has fixed that.
    pub(crate) first_level: Option<u8>,
    /// See [`NodeBuilder::upgrades_itself`](crate::NodeBuilder::upgrades_itself).
    pub(crate) upgrades_itself: bool,
    /// The functions that run effects, by kind.
    pub(crate) effects: Vec<(String, Runner)>,
    /// The function for all other kinds.
    pub(crate) other_effects: Option<Runner>,
    /// The time limit of an attempt, for the kinds that do not have the default.
    pub(crate) effect_timeouts: BTreeMap<String, Duration>,
    pub(crate) settings: Settings,
}

/// The services that all components of a node share: Raft, messaging, the replica and the node's identity. It holds no
/// component, so components cannot call each other through it.
pub(crate) struct Handle {
    pub(crate) options: Options,
    pub(crate) program: StartedProgram,
    pub(crate) keeper: Keeper,
    pub(crate) wire: Wire,
    pub(crate) engine: Arc<Engine>,
    /// The replica's progress, readable without waiting for reducers.
    pub(crate) published: Arc<Published>,
    pub(crate) replica: Arc<dyn AnyReplica>,
    pub(crate) calls: Arc<dyn AnyCalls>,
    pub(crate) cluster: ClusterId,
    pub(crate) signals: Arc<Board>,
    pub(crate) tables: Arc<Tables>,
    /// The threads that find out whether the room of a user's call is new.
    pub(crate) room_lookups: process::ThreadLimit,
    pub(crate) activity: Activity,
    pub(crate) clock: AgreedClock,
    pub(crate) stalls: Stalls,
    /// The batches for the continuous backup, if the node has one.
    pub(crate) unsent: Option<Arc<Unsent>>,
    pub(crate) precautions: Arc<Precautions>,
    /// Why this node must not propose a new cluster.
    pub(crate) founding_obstacle: Notice,
    /// Wakes the task that decides calls while this node leads, or the one that forwards them to a remote leader. Only
    /// one of them has work at a time.
    pub(crate) wake: Arc<Notify>,
    pub(super) batches: Mutex<(u64, Random)>,
    /// The reason that the node has stopped, once it has.
    pub(crate) stopped: watch::Sender<Option<String>>,
    /// Set when the node stops by itself, before it publishes the reason.
    pub(super) halting: AtomicBool,
}

impl Handle {
    pub(crate) fn me(&self) -> &Member {
        self.engine.me()
    }

    /// Returns the id of this node's cluster, or 0 for none.
    pub(crate) fn cluster(&self) -> u64 {
        self.cluster.load(Ordering::Relaxed)
    }

    /// Returns the time by which the leader schedules its work. It is ahead of the runtime's by the moves of a test's
    /// clock.
    pub(crate) fn now(&self) -> Instant {
        Instant::now() + self.options.test_clock.as_ref().map_or(Duration::ZERO, |clock| clock.moved())
    }

    pub(crate) fn machine_time(&self) -> MachineTime {
        MachineTime { monotonic: Instant::now(), wall_ms: self.options.wall_clock.now_ms() }
    }

    /// See [`Node::time`](crate::Node::time).
    pub(crate) fn cluster_time(&self) -> ClusterTime {
        // Read the time before the cluster id. If the node joins in between, the result is too early rather than too
        // late.
        let elapsed = self.published.news_now().elapsed;
        ClusterTime::new(self.cluster(), elapsed)
    }

    /// Returns the disk's failure, if any. The Raft engine reports such a failure only as text.
    pub(crate) fn disk_failure(&self) -> Option<Stop> {
        self.keeper.journal().failure().map(Stop::Disk)
    }

    /// Returns the next batch's sequence number and a random seed for it. The seed also serves as a general random
    /// number.
    pub(crate) fn next_batch(&self) -> (u64, u64) {
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.0 += 1;
        (batches.0, batches.1.next_u64())
    }

    /// Like [`next_batch`](Self::next_batch), for a batch without calls. Also returns its key, unless one must be drawn.
    ///
    /// Such batches arise in real time. Under a test's clock they draw nothing, or the test's random numbers would depend
    /// on its speed.
    pub(crate) fn next_empty_batch(&self) -> (u64, u64, Option<RandomKey>) {
        if self.options.test_clock.is_none() {
            let (counter, seed) = self.next_batch();
            return (counter, seed, None);
        }
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        batches.0 += 1;
        (batches.0, 0, Some(RandomKey([0; 32])))
    }

    /// Generates the secret from which the calls of one batch draw their random numbers.
    pub(crate) fn next_key(&self) -> RandomKey {
        let mut key = [0; 32];
        if self.options.is_seeded {
            let random = &mut self.batches.lock().unwrap_or_else(PoisonError::into_inner).1;
            for part in key.chunks_mut(8) {
                part.copy_from_slice(&random.next_u64().to_le_bytes());
            }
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

    pub(crate) fn identity(&self) -> Identity {
        self.keeper.get()
    }

    /// Returns the container version and code digest that the cluster runs, as far as this node knows. Without a
    /// cluster, returns those that the node was started with.
    pub(crate) fn source(&self) -> Source {
        if self.cluster() == 0 { self.program.source } else { self.published.running().source }
    }

    pub(crate) fn is_responsive(&self, member: &Member) -> bool {
        let silent = self.engine.progress(member).and_then(|progress: ReplicationProgress| progress.silent);
        *member == *self.me() || silent.is_some_and(|silent| silent < self.options.timing.silence())
    }

    /// Returns the names of the other voters and learners.
    pub(crate) fn other_members(&self) -> Vec<NodeName> {
        let membership = self.engine.view();
        let members = membership.voters.union(&membership.learners);
        let mut names = Vec::from_iter(members.map(|it| it.name.clone()).filter(|name| *name != self.me().name));
        // A node that is being replaced is a member twice.
        names.dedup();
        names
    }

    pub(crate) fn has_other_voters(&self) -> bool {
        self.engine.view().voters.iter().any(|voter| voter != self.me())
    }

    /// Returns whether this node's cold store is damaged, and no other node has supplied its rooms.
    pub(crate) fn has_lost_rooms(&self) -> bool {
        self.keeper
            .journal()
            .cold()
            .is_some_and(|cold| cold.lost.get().is_some() || (cold.damage.get().is_some() && !self.has_other_voters()))
    }

    /// Stops serving because of a fatal error.
    pub(crate) fn halt(&self, stop: &Stop) {
        if self.begin_halt(stop) {
            self.report_stopped(stop.explained(None));
        }
    }

    /// Stops serving calls and shuts down Raft, but does not publish the reason yet. Returns `false` if the node is
    /// already halting.
    pub(super) fn begin_halt(&self, stop: &Stop) -> bool {
        let first = !self.halting.swap(true, Ordering::AcqRel);
        if first {
            tracing::error!("{} stops: {stop}", self.me());
            self.calls.close();
            self.published.close();
            self.wire.close();
            // Give up leadership, so that other nodes can serve.
            let engine = self.engine.clone();
            process::spawn(async move { engine.shutdown().await });
        }
        first
    }

    /// Waits until the node stops by itself, and returns the reason. Never resolves if the node is closed instead.
    pub(crate) async fn stopped_by_itself(&self) -> String {
        // The sender is in `self`.
        let why = self.stopped.subscribe().find(Clone::clone).await;
        match why {
            Ok(why) if self.halting.load(Ordering::Acquire) => why,
            _ => std::future::pending().await,
        }
    }

    pub(super) fn report_stopped(&self, why: String) {
        self.stopped.modify(|stopped| {
            let first = stopped.is_none();
            stopped.get_or_insert(why);
            first
        });
    }
}
