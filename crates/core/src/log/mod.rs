//! The contents of log entries.

pub mod audit;
pub mod batch;
pub mod edition;
pub mod holds;
pub mod kept_tables;
pub mod level;
pub mod roster;
pub mod shared_action;
