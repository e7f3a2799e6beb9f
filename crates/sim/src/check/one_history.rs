//! Promise 1: a node that has caught up shows the state and digest of the committed history. At the end of a run, all
//! nodes have caught up.

use conflux::Digest;

use crate::base::violation::{Checked, hold};
use crate::subject::tagged::Trail;

/// Identifies a state for comparison: its history index, a hash of the actions that produced it, and its digest if
/// known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stand {
    pub(crate) index: u64,
    pub(crate) trail: Trail,
    pub(crate) digest: Option<Digest>,
}

/// Checks that a node shows the committed state.
pub(crate) fn is_one(name: &str, shown: Stand, committed: Stand) -> Checked {
    let describe = |Stand { index, trail, digest }: Stand| {
        let digest = digest.map_or_else(|| "no digest".to_owned(), |digest| format!("digest {digest}"));
        format!("{index}, on trail {trail}, with {digest}")
    };
    let node = describe(shown);
    let history = describe(committed);
    hold!(OneHistory, shown == committed, "{name} is at {node}; the committed history is at {history}")
}

/// Checks that reducing actions one by one (`one`) gives the same state fingerprint as reducing them as a batch
/// (`other`).
pub(crate) fn one_by_one(one: Trail, other: Trail) -> Checked {
    hold!(OneHistory, one == other, "reduced one by one, actions lead to {one}, and as a batch to {other}")
}

/// Checks that a node started with a different container version did not load the existing data: its history `index`
/// must be 0.
pub(crate) fn of_another_version(name: &str, index: u64) -> Checked {
    hold!(OneHistory, index == 0, "{name}, of another version, loaded this version's data and reached index {index}")
}
