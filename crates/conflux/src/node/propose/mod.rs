//! Takes calls to the leader, and turns them into batches.
//!
//! On a follower, `forward` sends the node's calls to the leader. On the leader, one task does everything else. Its state has
//! three lifetimes:
//!
//! | type | lasts for | holds |
//! |-|-|-|
//! | [`Proposer`] | the node | the handles to other tasks, and the metrics |
//! | `Term` | one term as the leader | the scheduler, the plans of the rooms, and the work on sleeping rooms |
//! | `Leadership` | one *fork*, a working copy of the state that runs ahead of the commit | the fork, and its batches in flight |
//!
//! `sequencer` starts and ends terms and forks. The loop in `serving` then takes a call through these steps:
//!
//! 1. `gathering` moves it into the `intake`, in the order of its session.
//! 2. `Term::select` asks the [scheduler](super::scheduler) whether it may run. Meanwhile, `loads` reads its room if that sleeps.
//! 3. `transitions` loads the room if it may have a due timer, or once step 5 has shown that the call has an action.
//!    Other rooms go to sleep to make space.
//! 4. `own_calls` runs the room's due timer, which the `planner` knows.
//! 5. `received_calls` runs its method. `trials` discards that run if the method has reached a room that was not ready,
//!    or has searched such a table (`table_waits`).
//! 6. `leadership` proposes the batch to Raft.
//!
//! Between batches, `background` does the work that no call waits for, `job_steps` advances the jobs, `upgrading` proposes new
//! code, and `repairing` the holds and rooms of an operator. All of them run the
//! container's code through the `meter`, and `billing` says who pays for it. `refused_calls` records the calls that
//! were rejected or have failed.
//!
//! The tests in `stories` show the batches that these steps produce.

mod background;
mod billing;
mod delays;
mod forward;
mod gathering;
mod intake;
pub(crate) mod job_board;
mod job_plans;
mod job_steps;
mod leadership;
mod loads;
mod meter;
mod open_effects;
mod own_calls;
mod patch_sizes;
mod plan;
mod planner;
mod received_calls;
mod refused_calls;
mod repairing;
mod room_sizes;
mod run_counts;
mod scans;
pub(crate) mod sequencer;
mod serving;
mod sleep;
#[cfg(test)]
mod stories;
mod sweep;
mod table_waits;
mod term;
mod timer_budget;
mod timing;
mod transitions;
mod trials;
mod unheard;
mod unique_trial;
mod upgrading;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};

use crate::base::histogram::Histogram;
use crate::base::notice::Notice;
use crate::base::usage::Usage;
use crate::node::discovery::Discovery;
use crate::node::divergence::Divergence;
use crate::node::effects::EffectRunner;
use crate::node::handle::Handle;
use crate::node::mailbox::Mailbox;
use crate::node::presence::Attendance;
use crate::node::propose::delays::Delays;
use crate::node::propose::meter::Meter;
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
    /// Runs methods and reducers.
    deciding: Meter,
    /// Runs `wake` and the other functions that tell the leader what to do.
    planning: Meter,
    pub(crate) meters: Arc<SequencerMeters>,
    /// The status warning about problems with the calls that the leader makes by itself, such as timers.
    pub(crate) waking_notice: Notice,
    /// The status warning about a room, or a number of rooms, that is near its limit or beyond it.
    pub(crate) limit_notice: Notice,
    /// The size of the largest room that this node has measured as the leader.
    pub(crate) largest_room_bytes: AtomicUsize,
    pub(crate) patch_sizes: patch_sizes::PatchSizes,
    pub(crate) unheard: unheard::UnheardErrors,
    pub(crate) jobs: job_board::JobBoard,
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
            deciding: Meter::new(),
            planning: Meter::new(),
            meters: Arc::default(),
            waking_notice: Notice::default(),
            limit_notice: Notice::default(),
            largest_room_bytes: AtomicUsize::new(0),
            patch_sizes: patch_sizes::PatchSizes::default(),
            unheard: unheard::UnheardErrors::default(),
            jobs: job_board::JobBoard::default(),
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
