//! Election safety: at most one leader can be elected in a given term (Raft, figure 3).

use std::collections::BTreeMap;

use conflux::observe::MemberId;

use super::step::DiskStep;
use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::Noted;

#[derive(Default)]
pub(super) struct ElectionSafety {
    leaders: BTreeMap<u64, MemberId>,
}

impl ElectionSafety {
    pub(super) fn step(&mut self, step: &DiskStep<'_>) -> Checked {
        let Noted::Vote(vote) = step.noted else { return Ok(()) };
        if vote.leads {
            let leader = self.leaders.entry(vote.term).or_insert_with(|| vote.candidate.clone());
            let term = vote.term;
            let one = &leader;
            let other = &vote.candidate;
            hold!(ElectionSafety, *leader == vote.candidate, "term {term} is led by {} and by {}", one.0, other.0)?;
        }
        Ok(())
    }
}
