//! Checks the applications in `apps/`. Each is a workspace of its own, so that the first tier need not build it.

use std::path::Path;

use crate::examples::target;
use crate::steps::{Failure, run};

const APPLICATIONS: [&str; 1] = ["apps/pkg-stats"];

/// Runs the lints, the tests and the browser tests.
pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    let target = target(root).display().to_string();
    let shared = [("CARGO_TARGET_DIR", target.as_str())];
    // A test makes certificates with the program.
    run(root, "cargo build --locked --package conflux-cli", &[])?;
    for application in APPLICATIONS.map(|folder| root.join(folder)) {
        run(&application, "cargo fmt --check", &[])?;
        run(&application, "cargo clippy --locked --all-targets -- -D warnings", &shared)?;
        run(&application, "cargo doc --locked --no-deps", &[shared[0], ("RUSTDOCFLAGS", "-D warnings")])?;
        run(&application, "cargo build --locked --all-targets", &shared)?;
        run(&application, "cargo nextest run --locked", &shared)?;

        let browser_tests = application.join("tests/browser");
        run(&browser_tests, "npm ci --no-audit --no-fund", &[])?;
        run(&browser_tests, "npm run --silent check", &[])?;
        run(&browser_tests, "npm run --silent test", &shared)?;
    }
    Ok(())
}
