//! Takes calls to the leader, and turns them into batches.

mod delays;
mod forward;
mod intake;
mod leadership;
mod loads;
mod open_effects;
mod own_calls;
mod plan;
mod planner;
mod room_sizes;
mod scans;
pub(crate) mod sequencer;
mod sleep;
mod sweep;
mod term;
mod timer_budget;
mod timing;
mod trials;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use crate::base::histogram::Histogram;
use crate::base::notice::Notice;
use crate::base::offload::Offload;
use crate::base::usage::Usage;
use crate::node::discovery::Discovery;
use crate::node::divergence::Divergence;
use crate::node::effects::EffectRunner;
use crate::node::handle::Handle;
use crate::node::mailbox::Mailbox;
use crate::node::presence::Attendance;
use crate::node::propose::delays::Delays;
use crate::node::upgrade::Upgrades;

/// The state that outlives a leader's term, shared by the tasks that forward calls and that decide them.
pub(crate) struct Proposer {
    node: Arc<Handle>,
    mailbox: Arc<Mailbox>,
    divergence: Arc<Divergence>,
    upgrades: Arc<Upgrades>,
    discovery: Arc<Discovery>,
    effects: Arc<EffectRunner>,
    attendance: Arc<Attendance>,
    /// Runs methods on the leader without stalling the thread's other tasks.
    deciding: Offload,
    /// Runs `wake` and the other functions that tell the leader what to do.
    planning: Offload,
    pub(crate) meters: Arc<SequencerMeters>,
    /// The status warning about problems with the calls that the leader makes by itself, such as timers.
    pub(crate) waking_notice: Notice,
    /// Whether the container's `wake`, or the timer call that it requests, fails on this leader.
    pub(crate) is_wake_failing: AtomicBool,
    /// Whether `present` or `ended`, or the call that one of them requests, fails on this leader.
    pub(crate) is_presence_failing: AtomicBool,
    /// The time of the container's code on this node, including its views.
    pub(crate) usage: Arc<Usage>,
}

impl Proposer {
    pub(crate) fn new(
        node: Arc<Handle>,
        mailbox: Arc<Mailbox>,
        divergence: Arc<Divergence>,
        upgrades: Arc<Upgrades>,
        discovery: Arc<Discovery>,
        effects: Arc<EffectRunner>,
        attendance: Arc<Attendance>,
    ) -> Proposer {
        Proposer {
            node,
            mailbox,
            divergence,
            upgrades,
            discovery,
            effects,
            attendance,
            deciding: Offload::in_tasks(),
            planning: Offload::in_tasks(),
            meters: Arc::default(),
            waking_notice: Notice::default(),
            is_wake_failing: AtomicBool::new(false),
            is_presence_failing: AtomicBool::new(false),
            usage: Arc::default(),
        }
    }
}

pub(crate) struct SequencerMeters {
    pub(crate) batch_calls: Histogram,
    pub(crate) decide_time: Histogram,
    pub(crate) commit_time: Histogram,
    pub(crate) in_flight: AtomicUsize,
    pub(crate) forks: AtomicU64,
    pub(crate) delays: Delays,
}

impl Default for SequencerMeters {
    fn default() -> Self {
        SequencerMeters {
            batch_calls: Histogram::of_counts(),
            decide_time: Histogram::of_times(),
            commit_time: Histogram::of_times(),
            in_flight: AtomicUsize::new(0),
            forks: AtomicU64::new(0),
            delays: Delays::default(),
        }
    }
}
