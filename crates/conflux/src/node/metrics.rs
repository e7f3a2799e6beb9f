//! What a node counts and measures, for whoever asks: plain numbers, no recorder.
//!
//! Everything that happens often is counted once a batch, or under a lock that is held anyhow. Depths of queues are looked
//! at when somebody asks.

use std::sync::atomic::Ordering;

use conflux_core::{Index, NodeName};

use crate::base::histogram::Histogram;
pub use crate::base::histogram::{COUNT_BOUNDS, Distribution, TIME_BOUNDS_US};
pub use crate::calls::outcome::Answers;
pub use crate::channel::ChannelMetrics;
pub use crate::disk::DiskMetrics;
use crate::node::core::Core;
use crate::node::status::Status;
pub use crate::raft::LogMetrics;
use crate::raft::Role;
use crate::wire::Stats;

/// Everything that a node counts and measures, since it was opened. What changes is told by other numbers at the next call:
/// nothing is reset.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Metrics {
    /// The node.
    pub node: NodeName,
    /// The Raft term that it is in.
    pub term: u64,
    /// What it is.
    pub role: Role,
    /// The leader it knows of.
    pub leader: Option<NodeName>,
    /// Whether a majority of the voters is heard, as far as it can tell.
    pub has_quorum: bool,
    /// How many members vote.
    pub voters: usize,
    /// How many members follow without a vote.
    pub learners: usize,
    /// The place of its committed state.
    pub index: Index,
    /// The last place at which most voters had the same state, as far as it is known here.
    pub agreed: Option<Index>,
    /// How often the node's state was another than that of most voters, and replaced by theirs.
    pub parted: u64,
    /// The [format level](crate::level) of its history; `None` before the first batch.
    pub format_level: Option<u8>,
    /// Whether it leads and no timer fires, because `wake` or the call that it names fails.
    pub is_wake_failing: bool,
    /// Its log.
    pub log: LogMetrics,
    /// What became of the performs of this node.
    pub answers: Answers,
    /// Performs of this node on their way.
    pub calls_in_flight: usize,
    /// Calls from other nodes that wait for the sequencer here.
    pub inbound_calls: usize,
    /// Their bytes.
    pub inbound_bytes: usize,
    /// Messages with calls from other nodes that were dropped because too much waited; they are sent again.
    pub inbound_dropped: u64,
    /// Batches of this node's sequencer on their way through the log.
    pub batches_in_flight: usize,
    /// How many calls there were in each batch that this node proposed: [`COUNT_BOUNDS`].
    pub batch_calls: Distribution,
    /// How long the methods and reducers of each took, in microseconds: [`TIME_BOUNDS_US`].
    pub batch_decide_us: Distribution,
    /// How long it took from then until each was committed and applied here, in microseconds: [`TIME_BOUNDS_US`].
    pub batch_commit_us: Distribution,
    /// How often the sequencer began anew, from the applied state: once a leadership, and once whenever a batch came to
    /// nothing.
    pub forks: u64,
    /// The disk, where there is one that measures.
    pub disk: Option<DiskMetrics>,
    /// How long each snapshot took that was built here, in microseconds: [`TIME_BOUNDS_US`].
    pub snapshot_build_us: Distribution,
    /// How long it took to copy the state, in microseconds, whenever it was to be changed and somebody held it: a snapshot, a
    /// comparison, a change that was kept. It takes long where a large state is no persistent collection.
    pub state_copy_us: Distribution,
    /// How long each took to be taken up that came from the leader, in microseconds: [`TIME_BOUNDS_US`].
    pub snapshot_install_us: Distribution,
    /// The bytes of the newest snapshot; 0 where there is none.
    pub snapshot_bytes: u64,
    /// The connections to the other nodes.
    pub channel: ChannelMetrics,
    /// Messages, above the channel.
    pub wire: Stats,
}

impl Metrics {
    /// Those of a node of which nothing is known but its name: for what stands in for a node.
    #[must_use]
    pub fn nothing(node: impl Into<NodeName>) -> Metrics {
        Metrics {
            node: node.into(),
            term: 0,
            role: Role::Waiting,
            leader: None,
            has_quorum: false,
            voters: 0,
            learners: 0,
            index: Index::default(),
            agreed: None,
            parted: 0,
            format_level: None,
            is_wake_failing: false,
            log: LogMetrics::default(),
            answers: Answers::default(),
            calls_in_flight: 0,
            inbound_calls: 0,
            inbound_bytes: 0,
            inbound_dropped: 0,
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

impl Core {
    pub(crate) fn metrics(&self) -> Metrics {
        let Status { role, term, leader, has_quorum, index, agreed, parted, voters, learners, .. } = self.status();
        let (answers, calls_in_flight) = self.calls.metrics();
        let (inbound_calls, inbound_bytes, inbound_dropped) = self.inbound.metrics();
        let meters = &self.meters;
        let snapshots = self.engine.snapshot_meters();
        Metrics {
            node: self.me().name.clone(),
            term,
            role,
            leader,
            has_quorum,
            voters: voters.len(),
            learners: learners.len(),
            index,
            agreed,
            parted,
            format_level: self.published.news_now().level,
            is_wake_failing: self.is_wake_failing.load(Ordering::Relaxed),
            log: self.engine.log_metrics(),
            answers,
            calls_in_flight,
            inbound_calls,
            inbound_bytes,
            inbound_dropped,
            batches_in_flight: meters.in_flight.load(Ordering::Relaxed),
            batch_calls: meters.batch_calls.read(),
            batch_decide_us: meters.decide_time.read(),
            batch_commit_us: meters.commit_time.read(),
            forks: meters.forks.load(Ordering::Relaxed),
            disk: self.keeper.journal().metrics(),
            snapshot_build_us: snapshots.built_time.read(),
            state_copy_us: self.published.state_copy_time.read(),
            snapshot_install_us: snapshots.installed_time.read(),
            snapshot_bytes: self.keeper.journal().snapshot().map_or(0, |kept| kept.bytes.length()),
            channel: self.wire.channel_metrics(),
            wire: self.wire.stats(),
        }
    }
}
