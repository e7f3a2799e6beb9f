//! A node's tables: copies of declared parts of the rooms in SQLite, which the node can always rebuild.
//!
//! The writer and the selects take turns on one connection, so a select always sees the rows of exactly one state, which
//! is kept beside them. `docs/internals/tables.md` has the design.

#![cfg_attr(not(feature = "tables"), allow(dead_code))]

mod bounds;
mod cell;
mod change_log;
mod claim;
mod condition;
mod conversion;
mod copy;
mod copy_reader;
mod declaration_error;
mod finder;
mod followed;
mod format_level;
mod locking;
mod moment;
mod next_tables;
mod open_selects;
mod overlay;
mod overruns;
mod parameters;
mod pin;
mod preparation;
mod preparer;
mod read_ahead;
mod reads;
mod results;
mod run;
mod runner;
mod scan;
mod schema;
mod scratch;
mod scratch_reader;
mod shared;
mod source;
#[cfg(feature = "tables")]
mod sqlite;
#[cfg(not(feature = "tables"))]
#[path = "sqlite_missing.rs"]
mod sqlite;
mod table_clock;
mod value_reader;

pub use conflux_core::tables::*;

pub(crate) use bounds::ScanPosition;
pub(crate) use claim::{Claim, Duplicate, ValueDigest, value_text};
pub(crate) use conversion::{common_tables, keeps_state, kept_tables, needs_preparation};
pub(crate) use copy::{Pass, Selected, TableChanges};
pub(crate) use copy_reader::CopyReader;
pub(crate) use finder::keeper::ForkTables;
pub(crate) use followed::FollowedPages;
pub(crate) use format_level::{NewDeclaration, admits_previous_release, check_format_level};
pub(crate) use moment::{AppliedUpgrade, Capture, PreviewError, TablesOrigin, Versions};
#[doc(hidden)]
pub use open_selects::{OpenSelect, OpenSelects, SelectProblem};
pub(crate) use overruns::Payer;
pub(crate) use preparation::UpgradeKey;
pub(crate) use reads::{ColumnSet, Hit, ReadKey};
pub(crate) use results::BEHIND;
pub use results::{SqlError, SqlRows};
#[doc(hidden)]
pub use run::{EarlierRun, RecordedRun};
pub(crate) use run::{SelectLife, SelectRequest};
pub(crate) use scan::ScanExtent;
pub use scratch::{Scratch, check};
#[doc(hidden)]
pub use scratch_reader::ScratchReader;
pub(crate) use shared::{FollowedPage, WriterProgress};
pub use shared::{Reading, SqlLane, Tables};
pub(crate) use source::{RowSource, UntriedRooms, conversion_stamp};
#[cfg(feature = "tables")]
pub use sqlite::fuzz_search;
pub(crate) use table_clock::{TableClock, WaitState};
pub(crate) use value_reader::ValueReader;
