//! Leader completeness: an entry that is committed in a given term is in the logs of the leaders of all higher terms
//! (Raft, figure 3). Checked when a member records that it is the leader.

use super::step::DiskStep;
use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::Noted;

pub(super) fn step(step: &DiskStep<'_>) -> Checked {
    let Noted::Vote(vote) = step.noted else { return Ok(()) };
    if !vote.leads || &vote.candidate != step.member {
        return Ok(());
    }
    let first = step.log.first();
    for line in step.logs.committed_before(vote.term).iter().filter(|line| line.id.index >= first) {
        let member = &step.member.0;
        let term = vote.term;
        hold!(
            LeaderCompleteness,
            step.log.holds(line.id),
            "{member} leads term {term} without {}, which is committed",
            line.id
        )?;
    }
    Ok(())
}
