//! A node's metrics as plain numbers, with no recorder to set up.
//!
//! Frequent events are counted once per batch, or under a lock that is held anyway. Queue depths are read on request.

use std::time::Duration;

use conflux_core::{Index, NodeName};
use serde::{Deserialize, Serialize};

use crate::base::activity::ServerStatus;
use crate::base::function_runs::CountedFunction;
use crate::base::histogram::Histogram;
pub use crate::base::histogram::{COUNT_BOUNDS, Distribution, TIME_BOUNDS_US};
pub use crate::base::usage::{Busiest, Busy, Runs};
pub use crate::calls::outcome::Answers;
pub use crate::channel::ChannelMetrics;
pub use crate::disk::DiskMetrics;
pub use crate::node::effect_call::EffectMetrics;
pub use crate::node::health::jobs::{JobList, JobState, ListedJob};
pub use crate::node::health::trouble::{Trouble, TroubleKind};
use crate::raft::Role;
pub use crate::raft::{FollowerMetrics, LogMetrics};
use crate::wire::Stats;

/// A node's counters, gauges and histograms since it was opened. Reading them resets nothing.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Metrics {
    /// The node's id.
    pub node: NodeName,
    /// The current Raft term.
    pub term: u64,
    /// The node's role.
    pub role: Role,
    /// The known leader, if any.
    pub leader: Option<NodeName>,
    /// Whether a majority of the voters is reachable, as far as this node can tell.
    pub has_quorum: bool,
    /// The number of voters.
    pub voters: usize,
    /// The other voters that this node has not heard for several seconds.
    pub unheard_voters: Vec<NodeName>,
    /// The number of learners, which replicate without voting.
    pub learners: usize,
    /// The index of the committed state.
    pub index: Index,
    /// The last index at which a majority of the voters is known to have had the same state as this node.
    pub agreed: Option<Index>,
    /// How often this node's state diverged from the majority's and was replaced.
    pub parted: u64,
    /// The version of the cluster's disk and message formats (its [format level](crate::level)); `None` before the
    /// first batch of calls.
    pub format_level: Option<u8>,
    /// Whether the cluster runs the code that this node was started with, as far as this node knows.
    pub runs_own_code: bool,
    /// Whether this node leads but cannot run timers, because the container's `wake` function, which schedules them, or
    /// the scheduled call fails.
    pub is_wake_failing: bool,
    /// Whether this node leads but cannot record presence or remove an ended room, because the container's `presence` or
    /// `ended` function fails, or the call has no effect.
    pub is_presence_failing: bool,
    /// The rooms, methods and views that took the most time on this node recently.
    pub busiest: Busiest,
    /// The runs of the application's functions on this node. Only the leader runs methods and timers.
    pub functions: Vec<CountedFunction>,
    /// The number of rooms in the committed state, or `None` if the container has no rooms.
    pub rooms: Option<usize>,
    /// The number of those rooms that sleep.
    pub rooms_asleep: u64,
    /// The number of rooms beyond which users can create none while this node leads.
    pub rooms_max: usize,
    /// The length of the JSON of the largest room that this node has measured as the leader. It is 0 unless one has an eighth
    /// of `room_bytes_max`.
    pub largest_room_bytes: usize,
    /// The length at which a room refuses its users while this node leads.
    pub room_bytes_max: usize,
    /// Whether this node has found damage in its file of sleeping rooms, and has not repaired it yet.
    pub are_rooms_damaged: bool,
    /// Whether the leader still adapts sleeping rooms to the last upgrade.
    pub is_sweeping: bool,
    /// Whether this node has yet to carry out the last purge.
    pub is_purging: bool,
    /// The conditions in which this node needs a person.
    pub troubles: Vec<Trouble>,
    /// The figures of the continuous backup, if the node has one.
    pub backup: Option<BackupMetrics>,
    /// How often the node has built its tables again because their file was damaged or missing.
    pub table_repairs: u64,
    /// How often the node has compared its tables with all rooms.
    pub table_scans: u64,
    /// How often the node has built a table again because it differed from the rooms, or its search index from its rows.
    pub table_mismatches: u64,
    /// For how long the tables have been behind the committed state. It is `None` if the container has no tables.
    pub tables_lag: Option<Duration>,
    /// The condition of the process that runs the server functions, if the node has one.
    pub server: Option<ServerStatus>,
    /// The effects by kind: those that this node has a function for, and those that are open while it leads.
    pub effects: Vec<EffectMetrics>,
    /// The jobs. Empty unless this node leads.
    pub jobs: JobList,
    /// The metrics of the Raft log.
    pub log: LogMetrics,
    /// The lag and round-trip time of each other member. Empty unless this node leads.
    pub followers: Vec<FollowerMetrics>,
    /// The calls made on this node, counted by outcome.
    pub answers: Answers,
    /// The number of calls made on this node that are still in flight.
    pub calls_in_flight: usize,
    /// The number of calls from other nodes that wait for this node to decide them as the leader.
    pub inbound_calls: usize,
    /// The size of those calls, in bytes.
    pub inbound_bytes: usize,
    /// The number of messages with calls that were dropped because the queue was full. Their senders resend them.
    pub inbound_dropped: u64,
    /// How often the leader has made a call wait on this node, by the name of the limit.
    pub delayed_calls: Vec<(&'static str, u64)>,
    /// The number of batches of calls that this node has proposed as the leader and that are not applied yet.
    pub batches_in_flight: usize,
    /// The number of calls in each batch that this node proposed. Buckets: [`COUNT_BOUNDS`].
    pub batch_calls: Distribution,
    /// The time spent in methods and reducers per batch, in microseconds. Buckets: [`TIME_BOUNDS_US`].
    pub batch_decide_us: Distribution,
    /// The time from proposing a batch to applying it here, in microseconds. Buckets: [`TIME_BOUNDS_US`].
    pub batch_commit_us: Distribution,
    /// How often this node took a working copy of the state to run methods on: once per term as the leader, and again
    /// after each failed batch.
    pub forks: u64,
    /// The disk's metrics, if it provides any.
    pub disk: Option<DiskMetrics>,
    /// The time to build each snapshot on this node, in microseconds. Buckets: [`TIME_BOUNDS_US`].
    pub snapshot_build_us: Distribution,
    /// The time for each copy of the state, in microseconds. The state is copied when it must change while a snapshot,
    /// a comparison or a retained change holds it. This is slow for a large state that is not a persistent collection.
    pub state_copy_us: Distribution,
    /// The time to install each snapshot from the leader, in microseconds. Buckets: [`TIME_BOUNDS_US`].
    pub snapshot_install_us: Distribution,
    /// The size of the newest snapshot in bytes, or 0 if there is none.
    pub snapshot_bytes: u64,
    /// The connections to the other nodes.
    pub channel: ChannelMetrics,
    /// Message statistics of the layer above the channel.
    pub wire: Stats,
}

/// The figures of a node's continuous backup. Only the leader uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct BackupMetrics {
    /// The bucket's address.
    pub location: String,
    /// The age of the oldest batch that cannot be restored from the bucket yet, in milliseconds. It is 0 if there is no such
    /// batch, and `None` unless the node leads.
    pub lag_ms: Option<u64>,
    /// The time of the latest base that this leader continues, in milliseconds since 1970.
    pub base_ms: Option<u64>,
    /// The leader has read back everything that a restore of this time needs. The time is in milliseconds since 1970.
    #[serde(default)]
    pub read_back_ms: Option<u64>,
    /// The index up to which this leader has uploaded the calls. It is `None` while the backup has a gap or is damaged.
    #[serde(default)]
    pub uploaded_index: Option<Index>,
    /// The size of the batches that the node holds for the bucket.
    pub queued_bytes: u64,
    /// The number of objects that the node has uploaded.
    pub uploads: u64,
    /// The size of those objects.
    pub uploaded_bytes: u64,
    /// The number of attempts that have failed.
    pub failures: u64,
}

impl Metrics {
    /// Returns empty metrics with only the node's name, for mock implementations of `JsonNode`.
    #[must_use]
    pub fn nothing(node: impl Into<NodeName>) -> Metrics {
        Metrics {
            node: node.into(),
            term: 0,
            role: Role::Waiting,
            leader: None,
            has_quorum: false,
            voters: 0,
            unheard_voters: Vec::new(),
            learners: 0,
            index: Index::default(),
            agreed: None,
            parted: 0,
            format_level: None,
            runs_own_code: true,
            is_wake_failing: false,
            is_presence_failing: false,
            busiest: Busiest::default(),
            functions: Vec::new(),
            rooms: None,
            rooms_asleep: 0,
            rooms_max: usize::MAX,
            largest_room_bytes: 0,
            room_bytes_max: usize::MAX,
            are_rooms_damaged: false,
            is_sweeping: false,
            is_purging: false,
            troubles: Vec::new(),
            backup: None,
            table_repairs: 0,
            table_scans: 0,
            table_mismatches: 0,
            tables_lag: None,
            server: None,
            effects: Vec::new(),
            jobs: JobList::default(),
            log: LogMetrics::default(),
            followers: Vec::new(),
            answers: Answers::default(),
            calls_in_flight: 0,
            inbound_calls: 0,
            inbound_bytes: 0,
            inbound_dropped: 0,
            delayed_calls: Vec::new(),
            batches_in_flight: 0,
            batch_calls: Histogram::of_counts().read(),
            batch_decide_us: Histogram::of_times().read(),
            batch_commit_us: Histogram::of_times().read(),
            forks: 0,
            disk: None,
            snapshot_build_us: Histogram::of_times().read(),
            state_copy_us: Histogram::of_times().read(),
            snapshot_install_us: Histogram::of_times().read(),
            snapshot_bytes: 0,
            channel: ChannelMetrics::default(),
            wire: Stats::default(),
        }
    }
}
