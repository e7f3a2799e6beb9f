//! A call takes effect between its start and its answer, so it is ordered after everything reported before it started
//! (Herlihy and Wing, "Linearizability", 1990). Effects are ordered by index, so tracking the highest reported index is
//! enough.

use crate::base::violation::{Checked, hold};
use crate::record::observations::{Claim, OutcomeKind};

/// Checks that the answer `claim` orders call `tag` after `reported`, the highest index reported before its first
/// attempt. `began` is the attempt's start time, for the message.
pub(crate) fn in_real_time(tag: u64, began: u64, reported: u64, claim: &Claim) -> Checked {
    let (behind, index) = match claim {
        Claim::Decided { fate: OutcomeKind::Action, index, .. } => (*index > reported, *index),
        // The call was decided on the state at this index.
        Claim::Decided { index, .. } => (*index >= reported, *index),
        _ => return Ok(()),
    };
    hold!(
        RealTime,
        behind,
        "call {tag} began at {began} us, after index {reported} had been reported, but was decided at {index}"
    )
}
