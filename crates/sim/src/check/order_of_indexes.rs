//! Purged <= snapshot <= applied <= committed <= last, and none of them decreases. The applied index is the one that a
//! node shows: see [`shown`](super::shown). A snapshot contains only applied, and therefore committed, entries.

use conflux::disk::EntryId;
use conflux::observe::MemberId;

use super::step::DiskStep;
use crate::base::violation::{Checked, hold};
use crate::record::disk_logs::{Log, Noted, Taken};

pub(super) fn step(step: &DiskStep<'_>) -> Checked {
    let member = &step.member.0;
    let log = step.log;
    let snapshot = log.snapshot.as_ref().and_then(|taken| taken.last);
    match step.noted {
        Noted::Purge(upto) => {
            hold!(
                OrderOfIndexes,
                Some(*upto) <= snapshot,
                "{member} purges up to {upto}, its snapshot ends at {snapshot:?}"
            )?;
            hold!(OrderOfIndexes, Some(*upto) >= log.purged, "{member} purged up to {:?}, and now {upto}", log.purged)?;
        }
        Noted::Committed(id) => {
            let last = log.last().max(snapshot);
            hold!(
                OrderOfIndexes,
                Some(*id) <= last,
                "{member} considers {id} committed, but its log ends at {last:?}"
            )?;
            let before = log.committed;
            hold!(OrderOfIndexes, Some(*id) >= before, "{member} knew {before:?} to be committed, and now {id}")?;
        }
        Noted::Truncate(from) => {
            // A stored snapshot may replace the whole of a log that conflicts with it (Raft, section 7).
            let covered = snapshot.is_some() && snapshot >= log.committed;
            let committed = log.committed.map_or(0, |id| id.index + 1);
            hold!(
                OrderOfIndexes,
                *from >= committed || covered,
                "{member} truncates from {from}, {:?} is committed",
                log.committed
            )?;
        }
        _ => {}
    }
    Ok(())
}

/// Checks that a newly stored snapshot is not older than the previous one and covers only committed entries.
/// `committed` is the last entry committed on any node.
pub(crate) fn kept(member: &MemberId, log: &Log, taken: &Taken, committed: Option<EntryId>) -> Checked {
    let before = log.snapshot.as_ref().and_then(|before| before.last);
    let member = &member.0;
    let last = taken.last;
    hold!(
        OrderOfIndexes,
        last >= before,
        "{member} keeps a snapshot up to {last:?} over a newer one, up to {before:?}"
    )?;
    hold!(
        OrderOfIndexes,
        last <= committed,
        "{member} keeps a snapshot up to {last:?}, but the committed log ends at {committed:?}"
    )
}
