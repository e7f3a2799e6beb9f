//! Promise 6: a visible state is committed and never goes back, a node sees the effects of its own calls, and a
//! linearizable read is at least as new as anything reported before it began. Promise 1: the state at an index is the
//! same on all nodes.

use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::subject::tagged::Trail;

/// Checks that the state a node shows is the committed state at that index. `trails` holds the fingerprints of all
/// committed states, by index.
pub(crate) fn shown(name: &str, index: u64, state: Trail, trails: &[Trail]) -> Checked {
    let Some(known) = trails.get(index as usize) else {
        let committed = trails.len() - 1;
        let what = format!("{name} shows a state at {index}, but the committed history ends at {committed}");
        return Err(Wrong::new(Promise::Reads, what));
    };
    hold!(OneHistory, *known == state, "{name} shows {state} at {index}, but the committed state is {known}")
}

/// Checks that the history index of a node's visible state has not decreased.
pub(crate) fn index_is_monotonic(name: &str, before: u64, now: u64) -> Checked {
    hold!(Reads, before <= now, "{name} showed {before}, and then {now}")
}

/// Checks that a linearizable read is at least at `reported`, the highest index reported before it began.
pub(crate) fn linearizable(name: &str, index: u64, reported: u64) -> Checked {
    hold!(
        Reads,
        index >= reported,
        "{name} read {index} by a linearizable read, but index {reported} had been reported before it began"
    )
}
