//! The `conflux` binary. The implementation is in this crate's library.

use std::process::ExitCode;

/// With glibc's allocator, an action gets slower as the state grows.
#[cfg(all(feature = "mimalloc", target_os = "linux"))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    conflux_cli::program()
}
