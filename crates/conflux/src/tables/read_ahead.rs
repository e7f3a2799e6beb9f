//! Keeps lookups whose pages are not cached from blocking the leader's task.
//!
//! Once a run has waited for the disk, its further calls leave their first lookups unanswered. Another thread makes those
//! lookups, only so that the operating system caches their pages, and the calls then run again.

use std::path::Path;
use std::time::Duration;

use conflux_core::Table;
use conflux_core::lookups::{IndexScan, ValueRange};
use serde_json::Value;

use crate::tables::results::TableFault;
use crate::tables::schema::Integers;
use crate::tables::sqlite::{Database, OverlayTable};

/// A run looks at the disk's counter whenever its lookups have taken this much longer. Quick runs thus never look.
const WATCH_INTERVAL: Duration = Duration::from_micros(2500);

/// Notices that the lookups of a run wait for the disk. Their time alone cannot tell that from a long count or a busy machine.
#[derive(Default)]
pub(super) struct DiskWatch {
    /// The time of the run's lookups at the last look, and the counter then.
    last: (Duration, Option<u64>),
    pub(super) has_waited: bool,
}

impl DiskWatch {
    /// Takes the time of the run's lookups so far. `bytes_read` is as [`bytes_read_by_thread`].
    pub(super) fn update(&mut self, took: Duration, bytes_read: impl FnOnce() -> Option<u64>) {
        let (looked_at, before) = self.last;
        if self.has_waited || took < looked_at + WATCH_INTERVAL {
            return;
        }
        let now = bytes_read();
        self.has_waited = before.is_some() && now > before;
        self.last = (took, now);
    }
}

/// Returns how many bytes this thread has read from disks, not counting cached pages. Only Linux reports that.
pub(super) fn bytes_read_by_thread() -> Option<u64> {
    let counters = std::fs::read_to_string("/proc/thread-self/io").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")?.parse().ok())
}

/// An [`IndexScan`] that outlives its call.
pub(super) struct PostponedScan {
    table: Table,
    index: Vec<String>,
    equal: Vec<Value>,
    range: ValueRange,
    is_reversed: bool,
    limit: usize,
    /// Whether the lookup reads the rows, and not only the index.
    reads_rows: bool,
}

impl PostponedScan {
    pub(super) fn of(scan: &IndexScan<'_>, reads_rows: bool) -> PostponedScan {
        let IndexScan { table, index, equal, range, is_reversed, limit } = scan.clone();
        PostponedScan { table: table.clone(), index: index.to_vec(), equal, range, is_reversed, limit, reads_rows }
    }
}

/// Makes scans on a connection of its own, and drops their results. Blocks.
pub(super) fn read_ahead(path: &Path, mut scans: Vec<PostponedScan>) -> Result<(), TableFault> {
    let database = Database::snapshot(path)?;
    database.attach_overlay()?;
    scans.sort_by(|one, other| one.table.name.cmp(&other.table.name));
    for of_table in scans.chunk_by(|one, other| one.table.name == other.table.name) {
        let mut rows = OverlayTable::create(&database, &of_table[0].table, Integers::AlwaysNumbers)?;
        for PostponedScan { table, index, equal, range, is_reversed, limit, reads_rows } in of_table {
            let (equal, range) = (equal.clone(), range.clone());
            let scan = IndexScan { table, index, equal, range, is_reversed: *is_reversed, limit: *limit };
            if *reads_rows {
                drop(rows.find(&database, &scan)?);
            } else {
                rows.count(&database, &scan)?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns after which of these lookups a run has waited. Each has the time so far in milliseconds, and the counter.
    fn first_wait(lookups: &[(u64, Option<u64>)]) -> Option<usize> {
        let mut watch = DiskWatch::default();
        lookups.iter().position(|&(millis, bytes)| {
            watch.update(Duration::from_millis(millis), || bytes);
            watch.has_waited
        })
    }

    #[test]
    fn only_a_slow_run_that_reads_the_disk_has_waited() {
        assert_eq!(first_wait(&[(1, Some(1)), (3, Some(2)), (4, Some(3)), (6, Some(4))]), Some(3));
        assert_eq!(first_wait(&[(3, Some(7)), (30, Some(7)), (60, Some(7))]), None);
        assert_eq!(first_wait(&[(3, None), (30, None)]), None);
    }
}
