//! An entry is durable on a majority of disks at the moment it is committed. During a membership change this holds for
//! both the old and the new voters (Raft, 5.3 and 6; Ongaro's thesis, 10.2.1). A leader only counts replicas of entries
//! from its own term, which commit earlier entries indirectly (Raft, 5.4.2).

use super::step::DiskStep;
use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::{Line, Noted};

pub(super) fn step(step: &DiskStep<'_>) -> Checked {
    let Noted::Committed(id) = step.noted else { return Ok(()) };
    let logs = step.logs;
    let member = step.member;
    // Only the first node to record a commit is checked. The others learned of it.
    if logs.committed_at(id.index).is_some() {
        return Ok(());
    }
    // The voters that the leader counted depend on its log, which may be longer than this one. They are never older
    // than the configuration in effect at the committed entry.
    let sets_voters = |line: &&Line| line.id.index <= id.index && line.voters.is_some();
    let committed = logs.committed.iter().rev().find(sets_voters);
    let least = step.log.lines.iter().rev().find(sets_voters).or(committed).map_or(0, |line| line.id.index);
    let lines = logs.shelves.iter().flat_map(|shelf| &shelf.present.lines).chain(committed);
    let mut asked = lines.filter(|line| line.id.index >= least).filter_map(|line| line.voters.as_ref());
    let led = step.log.vote.as_ref().filter(|vote| vote.leads && vote.candidate == *member).map(|vote| vote.term);
    // A leader deposed right after a commit records it with its next append, possibly as leader of a later term.
    let own =
        led.is_none_or(|term| term == id.term) || asked.clone().any(|voters| logs.was_on_most_in_its_term(*id, voters));
    hold!(
        QuorumDurability,
        own,
        "{} leads term {led:?}, and commits {id} of another term by counting replicas",
        member.0
    )?;
    let on_most = asked.any(|voters| logs.is_on_most(*id, voters));
    hold!(QuorumDurability, on_most, "{} considers {id} committed, but it is not on the disks of a majority", member.0)
}
