//! Output, logs, progress and exit statuses.

pub(crate) mod columns;
pub(crate) mod exit;
pub(crate) mod failure_lines;
pub(crate) mod json;
pub(crate) mod log;
pub(crate) mod output;
pub(crate) mod progress;
pub(crate) mod quote;
pub(crate) mod text;
