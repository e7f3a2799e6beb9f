//! Log matching: if two logs contain an entry with the same index and term, then they are identical up to there (Raft,
//! figure 3). By induction it is enough that such an entry is the same one everywhere, and so is the one before it.

use std::collections::BTreeMap;

use conflux::Digest;
use conflux::disk::EntryId;
use conflux::observe::MemberId;

use super::step::DiskStep;
use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::Noted;

#[derive(Default)]
pub(super) struct LogMatching {
    entries: BTreeMap<EntryId, (Digest, Option<EntryId>)>,
}

impl LogMatching {
    pub(super) fn step(&mut self, step: &DiskStep<'_>) -> Checked {
        let Noted::Append(lines) = step.noted else { return Ok(()) };
        let member = &step.member.0;
        if is_first_log_of_cluster(step) {
            self.entries.clear();
        }
        let mut before: Option<EntryId> = None;
        for line in lines {
            let index = line.id.index;
            let follows = match before {
                Some(before) => index == before.index + 1,
                None => index <= step.log.last().map_or(0, |last| last.index + 1) || step.log.lines.is_empty(),
            };
            hold!(LogMatching, follows, "{member} appends {} after a gap in its log", line.id)?;
            if before.is_none() && index > 0 {
                before = step.log.id_at(index - 1);
            }
            let after_term = before.is_none_or(|before| before.term <= line.id.term);
            hold!(LogMatching, after_term, "{member} appends {} after {before:?}, which has a later term", line.id)?;
            let (digest, follows) = self.entries.entry(line.id).or_insert((line.digest, before));
            hold!(
                LogMatching,
                *digest == line.digest,
                "two different entries have the id {}: {member} has the second",
                line.id
            )?;
            // The preceding entry may be unknown after a snapshot.
            if let (Some(one), Some(other)) = (*follows, before) {
                hold!(LogMatching, one == other, "{} follows {one}, but on {member} it follows {other}", line.id)?;
            }
            before = Some(line.id);
        }
        Ok(())
    }
}

/// Returns whether nothing is committed, and only earlier incarnations of the step's node have entries.
///
/// A founder can lose its disk before another node has its first entry. It then founds a new cluster, with another first entry.
fn is_first_log_of_cluster(step: &DiskStep<'_>) -> bool {
    let is_earlier_incarnation = |owner: &MemberId| owner.0 == step.member.0 && owner != step.member;
    let mut with_entries = step.logs.shelves.iter().filter(|disk| disk.present.last().is_some());
    step.logs.committed.is_empty() && with_entries.all(|disk| disk.member.as_ref().is_some_and(is_earlier_incarnation))
}
