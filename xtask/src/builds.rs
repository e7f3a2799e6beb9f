//! Compiles and lints the code that a build of the workspace leaves out.

use std::fs;
use std::path::Path;

use crate::examples::target;
use crate::steps::{Failure, run};

/// Reduced feature sets. A build of the workspace unifies features, so it cannot see these break.
const FEATURES: [&str; 5] = [
    "-p conflux --no-default-features",
    "-p conflux --no-default-features --features redis,tcp,websocket",
    // This includes `conflux-commands` with the features `redis`, `scripts` and `tls-init`.
    "-p conflux-cli --no-default-features --lib",
    "-p conflux-commands",
    "-p conflux-commands --features bench,sim",
];

/// Lints the libraries with each reduced feature set.
pub(crate) fn feature_sets(root: &Path) -> Result<(), Failure> {
    FEATURES.iter().try_for_each(|features| run(root, &format!("cargo clippy {features} -- -D warnings"), &[]))
}

/// Lints the tests of the crates that can be built without any feature.
pub(crate) fn tests_without_features(root: &Path) -> Result<(), Failure> {
    let line = |package| format!("cargo clippy -p {package} --no-default-features --all-targets -- -D warnings");
    ["conflux", "conflux-commands"].into_iter().try_for_each(|package| run(root, &line(package), &[]))
}

/// Builds the documentation of the API, and packs the crates as a release would.
pub(crate) fn crates(root: &Path) -> Result<(), Failure> {
    run(root, "cargo doc --workspace --no-deps", &[("RUSTDOCFLAGS", "-D warnings")])?;
    // Exclude the packages that depend on unpublished crates.
    let packages = "--workspace --exclude conflux-example-upgrade --exclude xtask";
    run(root, &format!("cargo package {packages} --no-verify --allow-dirty --quiet"), &[])
}

/// Lints `bench/`.
pub(crate) fn bench(root: &Path) -> Result<(), Failure> {
    lint(root, "bench", &[])
}

/// Lints `fuzz/`, with the workspace's versions of the dependencies.
pub(crate) fn fuzz(root: &Path) -> Result<(), Failure> {
    let lock = root.join("fuzz/Cargo.lock");
    fs::copy(root.join("Cargo.lock"), &lock).map_err(|error| format!("cannot write {}: {error}", lock.display()))?;
    // With this variable, libFuzzer's C++ is not compiled. Nothing is linked, so the file need not exist.
    lint(root, "fuzz", &[("CUSTOM_LIBFUZZER_PATH", "/unused/libfuzzer.a")])
}

/// Lints another workspace with this one's target directory and profile, so that both share compiled dependencies.
fn lint(root: &Path, folder: &str, environment: &[(&str, &str)]) -> Result<(), Failure> {
    let target = target(root).display().to_string();
    let shared = [("CARGO_TARGET_DIR", target.as_str()), ("CARGO_PROFILE_DEV_DEBUG", "false")];
    run(&root.join(folder), "cargo clippy -- -D warnings", &[&shared, environment].concat())
}
