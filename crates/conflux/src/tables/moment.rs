//! The states that the writer takes from the replica, and what has changed from one to the next.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux_core::kept_tables::KeptTables;
use conflux_core::{Index, RoomName};

use crate::tables::followed::FollowedPages;
use crate::tables::schema::Schema;
use crate::tables::source::{Room, RowSource};

/// The replica, as the writer needs it.
pub(crate) trait TablesOrigin: Send + Sync {
    /// Returns whether the running code declares a table or a select.
    fn has_tables(&self) -> bool;

    /// Returns the [version](Capture::version) of the committed state.
    fn version(&self) -> (Index, u64);

    /// Returns the committed state with the changes since the `earlier` one, and brings the last calls of `pages` to it.
    fn capture(&self, earlier: Option<&Capture>, pages: &Mutex<FollowedPages>) -> Capture;
}

/// One committed state.
pub(crate) struct Capture {
    pub(crate) source: Box<dyn RowSource>,
    /// The index, and how often the state was replaced as a whole.
    pub(crate) version: (Index, u64),
    pub(crate) generation: u64,
    /// The cluster's elapsed time at the last batch.
    pub(crate) elapsed: Duration,
    /// The rooms with actions since the earlier version, if they are known. One that has only slept or woken has `false`.
    pub(crate) changed: Option<BTreeMap<Room, bool>>,
    pub(crate) kept_tables: KeptTables,
}

/// Identifies the rows and the declarations that the tables have. A *serial* counts the passes that changed anything.
#[derive(Default)]
pub(crate) struct Versions {
    pub(super) schema: Arc<Schema>,
    pub(crate) serial: u64,
}

impl Versions {
    pub(crate) fn is_select(&self, room: Option<&RoomName>, name: &str) -> bool {
        self.schema.select(room, name).is_some()
    }

    pub(crate) fn has_schema_of(&self, other: &Versions) -> bool {
        Arc::ptr_eq(&self.schema, &other.schema)
    }
}
