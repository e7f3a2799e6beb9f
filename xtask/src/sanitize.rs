//! Tests the unsafe code for script states with AddressSanitizer.

use std::path::Path;

use crate::steps::{Failure, run};

/// Runs the draft tests with the sanitizer, which checks their accesses to the engine's memory. The flag is unstable,
/// so it needs `RUSTC_BOOTSTRAP`. It rebuilds everything, so it gets its own target directory.
pub(crate) fn sanitize(root: &Path) -> Result<(), Failure> {
    let target = root.join("target/sanitizer");
    let environment = [
        ("RUSTC_BOOTSTRAP", "1"),
        ("RUSTFLAGS", "-Zsanitizer=address"),
        ("CARGO_TARGET_DIR", target.to_str().ok_or("the path of the target directory is not valid UTF-8")?),
        ("PROGRAMS", "1000"),
    ];
    let line = "cargo test -p conflux-script --target x86_64-unknown-linux-gnu --test it -- drafts:: values:: redux:: plain:: spread::";
    run(root, line, &environment)
}
