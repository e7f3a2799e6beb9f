//! Connects a running call to the tables that answer its lookups.
//!
//! The core has no SQLite. Code that runs calls therefore [lends](with_reader) a reader to its thread. A container passes the
//! call's state with each lookup, and the reader corrects its rows by that state. Nothing is rolled back after a discarded run,
//! because the next lookup simply brings another state.

use std::any::Any;
use std::cell::RefCell;
use std::sync::Arc;

use serde_json::{Map, Value};

use crate::api::lookup::{COUNT_ROWS_MAX, FIND_BYTES_MAX, FIND_ROWS_MAX, IndexScan, Lookup, LookupMistake};
use crate::api::table_rows::{Replacement, set_room_ids};
use crate::api::tables::Table;
use crate::base::failure::Failure;
use crate::base::newest_level::require_newest;
use crate::base::room::RoomName;

/// A row with `room` and all columns of its table.
pub type FoundRow = Map<String, Value>;

/// The rooms of one state, which has only those that are awake. It never changes.
pub trait AwakeRooms: Any + Send + Sync {
    /// Returns whether the state has a room.
    fn contains(&self, room: &RoomName) -> bool;

    /// Returns at least the rooms that differ from those of `earlier`, or that only one of the two states has. Without `earlier`,
    /// returns all rooms. The time is proportional to the difference if the states share their other rooms.
    fn changed_since(&self, earlier: Option<&dyn AwakeRooms>) -> Vec<RoomName>;

    /// Like [`Runtime::rows`](crate::runtime::Runtime::rows), for one room that the state has, and one table of its kind.
    ///
    /// # Errors
    /// Fails if JSON cannot represent the room's state.
    fn rows(
        &self,
        earlier: Option<&dyn AwakeRooms>,
        room: &RoomName,
        table: &Table,
    ) -> Result<Vec<Replacement>, Failure>;
}

impl dyn AwakeRooms {
    /// Like [`AwakeRooms::rows`], with the columns of the type `roomId` filled in.
    ///
    /// # Errors
    /// Fails as `rows` does.
    pub fn complete_rows(
        &self,
        earlier: Option<&dyn AwakeRooms>,
        room: &RoomName,
        table: &Table,
    ) -> Result<Vec<Replacement>, Failure> {
        let mut replacements = self.rows(earlier, room, table)?;
        set_room_ids(table, room, &mut replacements);
        Ok(replacements)
    }
}

/// The reason why a lookup has no result.
#[doc(hidden)]
#[derive(Clone, Debug, thiserror::Error)]
pub enum LookupError {
    /// The lookup is wrong.
    #[error(transparent)]
    Mistake(#[from] LookupMistake),
    /// More rows match than a lookup may return or count.
    #[error("more than {rows_max} rows of the table {table:?} match: add a condition, or set a limit")]
    TooManyRows { table: String, rows_max: usize },
    /// The matching rows are larger than a lookup may return.
    #[error("the rows have more than {FIND_BYTES_MAX} bytes: add a condition, or lower the limit")]
    LargeRows,
    /// A call adds more unique values than the leader checks.
    #[error("the call adds more than {values_max} unique values: divide its work into several calls")]
    TooManyValues { values_max: usize },
    /// The tables cannot answer yet. The leader discards the run, whatever the call does next.
    #[error("the table {table:?} is not ready")]
    NotReady { table: String },
    /// No reader has been lent to this thread.
    #[error("only a node has the tables of all rooms: run this call on a node, as the test cluster does")]
    NoReader,
    /// The reader refuses the lookup, or has failed.
    #[error(transparent)]
    Failed(#[from] Failure),
}

impl LookupError {
    /// Returns the failure of the call that has made the lookup.
    #[must_use]
    pub fn into_failure(self) -> Failure {
        match self {
            LookupError::Failed(failure) => failure,
            other => Failure { message: other.to_string(), at: None },
        }
    }
}

/// Answers lookups with the rows that a call's state and the sleeping rooms have.
#[allow(clippy::missing_errors_doc, reason = "`LookupError` describes the reasons")]
pub trait TableReader {
    /// Returns the rows of a scan, in its order.
    fn find(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError>;

    /// Returns the number of the rows of a scan.
    fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError>;
}

thread_local! {
    static READER: RefCell<Option<Arc<dyn TableReader>>> = const { RefCell::new(None) };
}

/// Runs `work`, during which `reader` answers the lookups of this thread.
pub fn with_reader<T>(reader: Arc<dyn TableReader>, work: impl FnOnce() -> T) -> T {
    struct Before(Option<Arc<dyn TableReader>>);
    impl Drop for Before {
        fn drop(&mut self) {
            READER.set(self.0.take());
        }
    }
    let _before = Before(READER.replace(Some(reader)));
    work()
}

fn reader() -> Result<Arc<dyn TableReader>, LookupError> {
    require_newest("a lookup in a table")?;
    READER.with_borrow(Clone::clone).ok_or(LookupError::NoReader)
}

/// A call that makes lookups.
#[derive(Clone)]
pub struct Seeker {
    /// The state that the call searches.
    pub rooms: Arc<dyn AwakeRooms>,
    /// The position of the call in its batch.
    pub nth: usize,
}

#[allow(clippy::missing_errors_doc, reason = "`LookupError` describes the reasons")]
impl Seeker {
    /// Implements `find` for a container that declares `tables`.
    pub fn find(&self, tables: &[Table], lookup: &Lookup) -> Result<Vec<FoundRow>, LookupError> {
        let scan = lookup.scan(tables, FIND_ROWS_MAX)?;
        let rows = self.rows(&scan)?;
        check_count(&scan, rows.len(), FIND_ROWS_MAX)?;
        Ok(rows)
    }

    /// Implements `count` for a container that declares `tables`.
    pub fn count(&self, tables: &[Table], lookup: &Lookup) -> Result<usize, LookupError> {
        let scan = lookup.scan(tables, COUNT_ROWS_MAX)?;
        let count = self.row_count(&scan)?;
        check_count(&scan, count, COUNT_ROWS_MAX)?;
        Ok(count)
    }

    /// Returns the rows of a scan.
    pub fn rows(&self, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        reader()?.find(self, scan)
    }

    pub(crate) fn row_count(&self, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        reader()?.count(self, scan)
    }
}

/// Fails if a scan has been cut, so that its result cannot pass for a complete one.
fn check_count(scan: &IndexScan<'_>, count: usize, rows_max: usize) -> Result<(), LookupError> {
    if count > rows_max { Err(LookupError::TooManyRows { table: scan.table.name.clone(), rows_max }) } else { Ok(()) }
}
