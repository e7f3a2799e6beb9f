//! The `conflux` binary. The implementation is in this crate's library.

use std::process::ExitCode;

fn main() -> ExitCode {
    conflux_cli::program()
}
