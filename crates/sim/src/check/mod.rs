//! The checkers, one per file. Checkers of Raft's properties inspect each disk change before it is made. Checkers of
//! conflux's own guarantees compare what callers, readers and subscribers observe with the committed history.
//!
//! `docs/internals/correctness.md` lists those guarantees as numbered "promises".

mod automatic_retry;
mod callers;
pub(crate) mod clocks;
mod disk_integrity;
mod editions;
mod effects;
mod election_safety;
mod exact_validation;
mod exactly_once;
mod honest_answers;
mod hostile_bytes;
mod jobs;
mod leader_completeness;
mod liveness;
mod log_matching;
mod log_size;
mod one_history;
mod one_vote;
mod order_of_indexes;
mod pages;
mod presence;
mod provisional;
mod quorum_durability;
mod reads;
mod real_time;
mod rooms;
mod safe_membership;
mod shares;
mod sleep;
mod state_machine_safety;
pub(crate) mod step;
mod subscriptions;
mod timers;

pub(crate) use automatic_retry::{Given, all_answered, late, read_late, waited_out};
pub(crate) use callers::{is_public, ran_for};
pub(crate) use disk_integrity::reopened;
pub(crate) use editions::EditionChecks;
pub(crate) use effects::EffectChecks;
pub(crate) use exact_validation::{RecordedCall, comes_to_the_same, has_same_patches, judged_on};
pub(crate) use exactly_once::{ExactlyOnce, denied_and_done, has_a_rival, out_of_order};
pub(crate) use honest_answers::{CallOutcomes, REFUSED, answered, forgotten, stays_over, undecided};
pub(crate) use hostile_bytes::{no_panic, opening_ended, unreadable, what_was_asked};
pub(crate) use jobs::{JobCause, JobChecks, RoomNames};
pub(crate) use liveness::{BACK_WITHIN, WITHIN, has_its_part, stopped, stuck};
pub(crate) use log_size::is_compacted;
pub(crate) use one_history::{Stand, is_one, of_another_version, one_by_one};
pub(crate) use order_of_indexes::kept;
pub(crate) use pages::{PageOrder, ended_in_time, page_answered};
pub(crate) use presence::PresenceChecks;
pub(crate) use provisional::provisional;
pub(crate) use reads::{index_is_monotonic, linearizable, shown};
pub(crate) use real_time::in_real_time;
pub(crate) use rooms::{RoomDigests, may_be_removed, was_removed};
pub(crate) use safe_membership::{SafeMembership, not_admitted};
pub(crate) use shares::Shares;
pub(crate) use sleep::{has_same_rooms, is_same_room, may_sleep, room_json};
pub(crate) use subscriptions::{all_received, event_received};
pub(crate) use timers::{is_on_time, kept_pace};

use conflux::observe::{MemberId, Vote};

use crate::base::violation::Checked;
use crate::check::step::DiskStep;

/// The checkers of Raft's properties, with their state.
#[derive(Default)]
pub(crate) struct RaftChecks {
    election_safety: election_safety::ElectionSafety,
    one_vote: one_vote::OneVote,
    log_matching: log_matching::LogMatching,
}

impl RaftChecks {
    pub(crate) fn step(&mut self, step: &DiskStep<'_>) -> Checked {
        self.election_safety.step(step)?;
        self.one_vote.step(step)?;
        self.log_matching.step(step)?;
        leader_completeness::step(step)?;
        state_machine_safety::step(step)?;
        quorum_durability::step(step)?;
        order_of_indexes::step(step)
    }

    /// Records and checks a vote that has become durable.
    pub(crate) fn voted(&mut self, member: &MemberId, vote: &Vote) -> Checked {
        self.one_vote.durable(member, vote)
    }

    /// Checks a vote that node `name` sends in a message. `member` is its identity, if it has one yet.
    pub(crate) fn cast(&self, name: &str, member: Option<&MemberId>, vote: &Vote) -> Checked {
        self.one_vote.cast(name, member, vote)
    }
}

#[cfg(test)]
pub(crate) mod tests;
