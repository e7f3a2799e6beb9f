//! Signals, the terminal, panics, new files and child processes.

pub(crate) mod git;
pub(crate) mod interrupt;
pub(crate) mod js;
pub(crate) mod log_access;
pub(crate) mod new_file;
pub(crate) mod panic_hook;
pub(crate) mod server;
pub(crate) mod signals;
pub(crate) mod terminal;
