//! Signals, the terminal, panics and new files.

pub(crate) mod interrupt;
pub(crate) mod new_file;
pub(crate) mod panic_hook;
pub(crate) mod server;
pub(crate) mod signals;
pub(crate) mod terminal;
