//! The inputs and the findings of the background scan. `shared/scanning.rs` runs its rounds.

use std::sync::Arc;

use smol_str::SmolStr;

use crate::tables::schema::{Schema, TableSet};
use crate::tables::source::RowSource;

/// The parts that one round of the scan includes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScanExtent {
    /// Only the comparison of the rows with the rooms.
    Rooms,
    Everything,
}

/// The rows of one pass, as a step needs them.
pub(super) struct ScannedState {
    pub(super) source: Box<dyn RowSource>,
    pub(super) schema: Arc<Schema>,
    /// The scan skips these tables, because their build compares each room.
    pub(super) building: TableSet,
}

/// The kind and the name at which the comparison with the rooms continues. Both are empty at its start.
#[derive(Clone, Default)]
pub(super) struct ScanPosition {
    pub(super) kind: Option<SmolStr>,
    pub(super) room: String,
}

/// A table whose contents are wrong, although the file is intact.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Mismatch {
    #[error("the table {table} differed from the room {room:?}")]
    Room { table: String, room: String },
    #[error("the search index of the table {table} differed from its rows")]
    SearchIndex { table: String },
}

impl Mismatch {
    pub(super) fn table(&self) -> &str {
        let (Mismatch::Room { table, .. } | Mismatch::SearchIndex { table }) = self;
        table
    }
}

/// The result of one step of the comparison with the rooms.
pub(super) struct ComparedRooms {
    /// At most one for each table.
    pub(super) mismatches: Vec<Mismatch>,
    /// It is `None` after the last room.
    pub(super) next: Option<ScanPosition>,
}
