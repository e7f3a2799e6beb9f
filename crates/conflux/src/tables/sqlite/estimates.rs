//! The numbers of rows that SQLite's planner is made to expect.

/// SQLite assumes this many rows in a table without statistics.
pub(super) const TABLE_ROWS: usize = 1 << 20;

/// The rows that share a value of a coarse column. With many more, SQLite would expect a join to make more lookups than a
/// table has rows, and would first read that whole table into a Bloom filter, even for one page of the result.
pub(super) const COARSE_ROWS: usize = 10_000;

/// Returns a condition on `room` for which SQLite expects as many rows as for a value of a coarse column.
pub(super) fn in_large_room(condition: &str) -> String {
    format!("likelihood({condition}, {})", COARSE_ROWS as f64 / TABLE_ROWS as f64)
}
