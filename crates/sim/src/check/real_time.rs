//! A call takes effect between its start and its answer, so it is ordered after everything reported before it started
//! (Herlihy and Wing, "Linearizability", 1990). Effects are ordered by index, so tracking the highest reported index is
//! enough.

use crate::base::violation::{Checked, hold};
use crate::record::observations::{Claim, Fate};

/// Checks that the answer `claim` orders call `tag` after `told`, the highest index reported before its first attempt.
/// `began` is the attempt's start time, for the message.
pub(crate) fn in_real_time(tag: u64, began: u64, told: u64, claim: &Claim) -> Checked {
    let (behind, index) = match claim {
        Claim::Decided { fate: Fate::Action, index, .. } => (*index > told, *index),
        // The call was decided on the state at this index.
        Claim::Decided { index, .. } => (*index >= told, *index),
        _ => return Ok(()),
    };
    hold!(
        RealTime,
        behind,
        "call {tag} began at {began} us, after index {told} had been reported, but was decided at {index}"
    )
}
