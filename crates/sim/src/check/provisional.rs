//! Promise 8: the provisional state is the committed state plus every uncommitted action in that node's log, those of
//! earlier leaders included.

use crate::base::violation::{Checked, hold};
use crate::subject::tagged::Trail;

/// Checks that a node's provisional state (committed plus uncommitted actions) matches the one computed from its log.
/// Each is given as its index and fingerprint.
pub(crate) fn provisional(name: &str, shown: (u64, Trail), expected: (u64, Trail)) -> Checked {
    let (index, state) = shown;
    let (end, known) = expected;
    hold!(
        Provisional,
        shown == expected,
        "{name} shows {state} at {index} as its provisional state; its log results in {known} at {end}"
    )
}
