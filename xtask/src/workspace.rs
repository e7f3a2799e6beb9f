//! The one unoptimized build that all tiers share, and the programs in it.

use std::path::Path;
use std::process::Command;

use crate::examples::built;
use crate::steps::{Failure, execute, run};

/// Builds the programs together with the tests, so that all steps share one build.
pub(crate) const BUILD: &str =
    "cargo build --workspace --exclude conflux-model --lib --bins --example bench_server --tests";

/// Selects the packages of [`BUILD`]. Only the full tier runs the model's tests, which are slow to compile and to run.
pub(crate) const PACKAGES: &str = "--workspace --exclude conflux-model";

pub(crate) fn build(root: &Path) -> Result<(), Failure> {
    run(root, BUILD, &[])
}

/// Runs chaos after [`build`]. It does not use Cargo, which would wait for the lock that the lints hold.
pub(crate) fn chaos(root: &Path, options: &str) -> Result<(), Failure> {
    execute(Command::new(built(root, "xtask")).arg("chaos").args(options.split(' ')).current_dir(root))
}

/// Runs chaos once with each of the lists of options.
pub(crate) fn chaos_runs(root: &Path, runs: &[&str]) -> Result<(), Failure> {
    runs.iter().try_for_each(|options| chaos(root, options))
}

#[cfg(all(test, unix))]
pub(crate) fn assert_chaos_accepts(options: &str) {
    let words = Vec::from_iter(options.split(' '));
    assert_eq!(crate::chaos::options::Options::parse(&words).err(), None, "{options}");
}
