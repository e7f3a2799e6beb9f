//! The states that the writer takes from the replica, and what has changed from one to the next.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::conversion::ConversionError;
use conflux_core::kept_tables::KeptTables;
use conflux_core::{Index, RoomName, Upgrade};

use crate::message::Source;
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

    fn generation(&self) -> u64;

    /// Returns whether `upgrade` would now change any table, or may change any row. Blocks.
    fn needs_preparation(&self, upgrade: &Upgrade) -> Result<bool, PreviewError>;

    /// Returns the committed state as `upgrade` would leave it, with the changes after the version `since`. Blocks.
    fn preview(&self, upgrade: &Upgrade, since: Option<(Index, u64)>) -> Result<Capture, PreviewError>;

    /// Returns the last upgrade once, if that is the replacement of the state with the number `resets`.
    fn take_upgrade(&self, resets: u64) -> Option<AppliedUpgrade>;
}

/// The reason why the result of an upgrade cannot be computed in advance.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PreviewError {
    #[error("the new code does not load: {0}")]
    Load(String),
    #[error("the upgrade sorts the rooms into kinds, which changes their names")]
    SortsRooms,
    #[error(transparent)]
    Conversion(#[from] ConversionError),
}

/// An upgrade that the replica has applied.
pub(crate) struct AppliedUpgrade {
    pub(crate) to: Source,
    /// The value of [`RowSource::converting_upgrade`] directly after this upgrade.
    pub(crate) converting_upgrade: Option<Index>,
    /// `rooms` is complete after this index. It is `None` if the actions after the upgrade are not known.
    pub(crate) known_since: Option<Index>,
    /// The rooms that have changed, slept or woken before and after the upgrade, with the indexes of those actions.
    pub(crate) rooms: Vec<(Index, Room)>,
    /// Returns whether the upgrade has left the rooms that were awake as they were. Blocks.
    pub(crate) keeps_state: Box<dyn FnOnce() -> bool>,
}

impl AppliedUpgrade {
    /// Returns the value of [`Capture::changed`] for a state from before the upgrade, at the index `since`.
    pub(super) fn changes_since(&self, since: Index) -> Option<BTreeMap<Room, bool>> {
        if self.known_since? > since {
            return None;
        }
        let later = self.rooms.iter().filter(|(index, _)| *index > since && !bugs::is(Bug::TableMissesLastChanges));
        Some(later.map(|(_, room)| (room.clone(), true)).collect())
    }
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
    /// Whether the state is converted for an upgrade that has not happened at this version.
    pub(crate) is_preview: bool,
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
