//! A member votes for one candidate per term and never returns to an earlier term (Raft, 5.2 and 5.4.1). Votes are
//! tracked per member, not per disk, which catches a member that votes after losing its data. A vote counts once it is
//! durable, and must not be sent before then (Raft, figure 2: persistent state).

use std::collections::BTreeMap;

use conflux::observe::{MemberId, Vote};

use super::step::DiskStep;
use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::Noted;

#[derive(Default)]
pub(super) struct OneVote {
    /// For whom each member voted, by term.
    votes: BTreeMap<MemberId, BTreeMap<u64, MemberId>>,
}

impl OneVote {
    /// Checks that a vote written to disk does not lower the term.
    pub(super) fn step(&self, step: &DiskStep<'_>) -> Checked {
        let Noted::Vote(vote) = step.noted else { return Ok(()) };
        let member = &step.member.0;
        let term = vote.term;
        let before = step.log.vote.as_ref().map_or(0, |vote| vote.term);
        hold!(OneVote, term >= before, "{member} is in term {before}, and goes back to {term}")
    }

    /// Records a durable vote and checks that it is the member's only one in that term.
    pub(super) fn durable(&mut self, member: &MemberId, vote: &Vote) -> Checked {
        // Recording the leader is not a vote: the member learns of it after the election.
        if vote.leads {
            return Ok(());
        }
        let votes = self.votes.entry(member.clone()).or_default();
        let voted = votes.entry(vote.term).or_insert_with(|| vote.candidate.clone());
        let member = &member.0;
        let one = &voted.0;
        let other = &vote.candidate.0;
        let term = vote.term;
        hold!(OneVote, *voted == vote.candidate, "{member} votes for {one} and for {other} in term {term}")
    }

    /// Checks that a vote is durable before node `name` sends it, either as a voter or as a candidate requesting votes.
    pub(super) fn cast(&self, name: &str, member: Option<&MemberId>, vote: &Vote) -> Checked {
        let votes = member.and_then(|member| self.votes.get(member));
        let durable = votes.and_then(|votes| votes.get(&vote.term));
        let candidate = &vote.candidate.0;
        let term = vote.term;
        hold!(
            OneVote,
            durable == Some(&vote.candidate),
            "{name} sends its vote for {candidate} in term {term}, which is not on its disk"
        )
    }
}
