//! Everything that uses SQLite.

mod advance;
mod check;
mod checkpoints;
mod comparison;
mod confine;
mod confined_plans;
mod database;
mod dates;
mod decoy;
mod estimates;
mod functions;
mod guard;
mod layout;
mod long_run;
mod math;
mod memory;
mod next_file;
mod overlay_table;
#[cfg(test)]
mod overlay_tests;
mod planning;
#[cfg(test)]
mod planning_tests;
mod program;
mod read;
mod recorder;
mod recording;
mod recording_table;
#[cfg(test)]
mod recording_tests;
mod rows;
mod scan_sql;
mod scope;
mod search;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod unique;
mod upkeep;
mod values;

pub(super) use database::{Database, delete, missing_file};
pub(super) use next_file::{delete_next, require_space};
pub(super) use overlay_table::OverlayTable;
pub use search::fuzz_search;
pub(super) use unique::ValueDigester;
