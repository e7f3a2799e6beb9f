//! The log of a healthy node stays within its limits.

use crate::base::violation::{Checked, hold};

/// The entries that may arrive between a snapshot and the removal of the entries before it.
const SLACK: usize = 64;

/// Checks the number of entries in the log of a node whose snapshot has `snapshot_bytes`.
pub(crate) fn is_compacted(
    node: &str,
    entries: usize,
    snapshot_bytes: u64,
    batches_max: usize,
    bytes_max: usize,
) -> Checked {
    // A snapshot of over four times the limit raises the limits, by a factor of at most eight.
    let scale = (snapshot_bytes as usize / 4 / bytes_max.max(1)).clamp(1, 8);
    let most = batches_max.saturating_mul(2 * scale).saturating_add(SLACK);
    hold!(Liveness, entries <= most, "the log of {node} has {entries} entries after all faults, and not at most {most}")
}
