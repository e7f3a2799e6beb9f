//! The observations that the checkers examine.

pub(crate) mod disk_logs;
pub(crate) mod observations;
