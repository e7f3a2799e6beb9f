//! The operations on files that differ between operating systems.

#[cfg_attr(windows, path = "windows.rs")]
#[cfg_attr(not(windows), path = "unix.rs")]
mod system;

pub(crate) use system::{birth, create_private_directory, free_space, inode};
pub use system::{create_private_file, retry_while_shared, sync_directory};
