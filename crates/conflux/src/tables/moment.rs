//! The states that the writer takes from the replica, and what has changed from one to the next.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conflux_core::{Index, RoomName};

use crate::tables::schema::{Schema, TableSet, positions};
use crate::tables::source::{Room, RowSource};

/// A pass remembers at most this many of the values in changed rows.
pub(super) const VALUES_MAX: usize = 8192;

/// The replica, as the writer needs it.
pub(crate) trait TablesOrigin: Send + Sync {
    /// Returns whether the running code declares a table or a select.
    fn has_tables(&self) -> bool;

    /// Returns the [version](Capture::version) of the committed state.
    fn version(&self) -> (Index, u64);

    /// Returns the committed state, with the changes since a version and the last calls of `pages`.
    fn capture(&self, since: Option<(Index, u64)>, pages: &[u128]) -> Capture;
}

/// One committed state.
pub(crate) struct Capture {
    pub(crate) source: Box<dyn RowSource>,
    /// The index, and how often the state was replaced as a whole.
    pub(crate) version: (Index, u64),
    pub(crate) generation: u64,
    /// The rooms with actions since the earlier version, if they are known. One that has only slept or woken has `false`.
    pub(crate) changed: Option<BTreeMap<Room, bool>>,
    /// The number of each page's last call that the state includes.
    pub(crate) lasts: BTreeMap<u128, u64>,
}

/// Returns the hash under which a change lists a text in a row. A collision only makes a select run sooner.
pub(crate) fn value_key(text: &str) -> u32 {
    crc32fast::hash(text.as_bytes())
}

/// The changes of rows in one pass.
#[derive(Default)]
pub(super) struct WrittenRows {
    pub(super) tables: TableSet,
    /// The [`value_key`] of each old and new text in a changed row.
    pub(super) values: BTreeSet<u32>,
}

/// The pass in which each table last changed. A *serial* counts the passes that changed anything.
#[derive(Default)]
pub(crate) struct Versions {
    pub(super) schema: Arc<Schema>,
    pub(crate) serial: u64,
    pub(super) changed_at: Vec<u64>,
}

impl Versions {
    pub(crate) fn is_select(&self, room: Option<&RoomName>, name: &str) -> bool {
        self.schema.select(room, name).is_some()
    }

    /// Returns the tables that a select reads in all rooms, if any.
    pub(crate) fn tables_of_all_rooms(&self, room: Option<&RoomName>, name: &str) -> TableSet {
        self.schema.select(room, name).filter(|select| select.sees_all_rooms).map_or(0, |select| select.tables)
    }

    /// Returns whether one of `tables` has changed after the pass `serial`.
    pub(crate) fn has_changed(&self, tables: TableSet, serial: u64) -> bool {
        positions(tables).map_while(|nth| self.changed_at.get(nth)).any(|changed_at| *changed_at > serial)
    }
}
