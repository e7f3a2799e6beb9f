//! Turns an [export](super::room_export) into the rooms that are put into a running cluster. All functions but `check_claims` block.
//!
//! `lines` reads the file, and `schedule` decides which timers and effects return. `importer` converts and checks one room at a
//! time, for both the `plan` and the writing. `claims` checks their unique values.

mod claims;
mod importer;
mod lines;
mod plan;
mod schedule;

pub(crate) use self::claims::check_claims;
pub use self::importer::ImportOptions;
pub(crate) use self::importer::{Importer, SoleRoom, TargetCluster};
pub use self::lines::{ExportLines, ImportError, fuzz_export, read_source};
pub(crate) use self::plan::plan;
pub use self::plan::{ImportPlan, RoomChange, is_same_input};
