//! Reports of failed functions. The node that ran the code keeps them in memory, and logs each as a `tracing` event.
//!
//! `report.rs` has the types, and `store.rs` has [`Failures`].

mod budget;
mod log_line;
mod places;
mod query;
mod report;
mod store;

pub use log_line::FAILURES_TARGET;
pub use query::{FAILURES_LIMIT_DEFAULT, FAILURES_LIMIT_MAX, FailureList, FailureQuery};
pub use report::{FailureId, FailureReport, FunctionType, InvalidFailureId, NewFailure, OmittedFailures};
pub use store::Failures;
