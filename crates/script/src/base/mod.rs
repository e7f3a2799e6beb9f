//! Basic types that all other modules use: calls, options, errors and reports.

pub mod agenda;
pub(crate) mod argument;
pub(crate) mod barrier;
pub(crate) mod call;
pub(crate) mod contract_line;
pub(crate) mod error;
pub(crate) mod error_hints;
pub(crate) mod failure_log;
pub(crate) mod finding;
pub(crate) mod json;
pub(crate) mod line_table;
pub(crate) mod mutation;
pub(crate) mod options;
pub(crate) mod rules;
pub(crate) mod source_location;
pub(crate) mod stopwatch;
