//! Ports, waiting, child processes and file searches for tests that use the real clock.
//!
//! These tests must pass on a busy machine. They wait for a condition instead of sleeping, and they assert on the value
//! that ended the wait instead of reading it again.

mod files;
mod lines;
mod ports;
mod process;
#[cfg(test)]
mod tests;
mod wait;

pub use files::files_with;
pub use lines::Lines;
pub use ports::{free_address, free_port};
pub use process::{Running, signal};
pub use wait::{PATIENCE, until, within, within_async};
