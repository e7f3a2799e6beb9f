//! State machine safety: no two servers apply different entries at one index (Raft, figure 3). A node records its
//! commit index before it applies entries. Up to that index, its log must match all others.

use super::step::DiskStep;
use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::Noted;

pub(super) fn step(step: &DiskStep<'_>) -> Checked {
    let Noted::Committed(id) = step.noted else { return Ok(()) };
    let member = &step.member.0;
    // Earlier entries were already checked, and log matching keeps them from changing.
    let from = step.log.committed.map_or(0, |before| before.index.min(id.index)).max(step.log.first());
    for line in (from..=id.index).filter_map(|index| step.log.at(index)) {
        let Some(committed) = step.logs.committed_at(line.id.index) else { continue };
        hold!(
            StateMachineSafety,
            committed == line,
            "{member} considers {} committed, but the committed entry is {}",
            line.id,
            committed.id
        )?;
    }
    Ok(())
}
