//! The one judge of whether new code fits a state.
//!
//! Each [`Route`] converts its rooms with a `Conversion`, and shows them to a `Judge`, which returns [`Finding`]s. The table in
//! `route.rs` says which of those the route refuses, prints or ignores.

pub(crate) mod actions;
mod change;
pub(crate) mod contract;
mod declarations;
mod examination;
mod finding;
mod judge;
mod losses;
mod migrations;
mod open_views;
mod route;
mod shapes;
pub(crate) mod state_changes;
mod tables;
mod unique;
mod value_ledger;
pub(crate) mod views;
mod work;

pub(crate) use change::{Change, differences};
pub(crate) use declarations::check_application;
pub(crate) use examination::{Rows, examine, examine_adopted, examine_rows, sleeping_rows};
pub(crate) use finding::Misfit;
pub use finding::{Finding, Place};
pub(crate) use judge::{Judge, Report};
pub use route::{Route, Topic, Verdict};
pub(crate) use unique::UniqueValues;
