//! Compiles and lints the code that a build of the workspace leaves out.

use std::fs;
use std::path::Path;

use crate::examples::target;
use crate::packing::build_javascript;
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

/// Lints and tests the benchmarks, without running them.
pub(crate) fn bench(root: &Path) -> Result<(), Failure> {
    let bench = root.join("bench");
    run_in_workspace(root, "bench", "cargo clippy --all-targets -- -D warnings", &[])?;
    run_in_workspace(root, "bench", "cargo test", &[])?;

    // The checks use the tools and the types of the npm package, and the types of the peers.
    build_javascript(root)?;
    for folder in ["launcher", "cards", "tables", "lookups", "texts"] {
        run(&bench.join(folder), "npm install --no-package-lock --ignore-scripts --no-audit --no-fund", &[])?;
    }
    let unreadable = |error: std::io::Error| format!("cannot list {}: {error}", bench.display());
    for entry in fs::read_dir(&bench).map_err(unreadable)? {
        let folder = entry.map_err(unreadable)?.path();
        if folder.join("package.json").exists() {
            run(&folder, "npm run --silent check", &[])?;
        }
    }
    Ok(())
}

/// Lints `fuzz/`, with the workspace's versions of the dependencies.
pub(crate) fn fuzz(root: &Path) -> Result<(), Failure> {
    let lock = root.join("fuzz/Cargo.lock");
    fs::copy(root.join("Cargo.lock"), &lock).map_err(|error| format!("cannot write {}: {error}", lock.display()))?;
    // With this variable, libFuzzer's C++ is not compiled. Nothing is linked, so the file need not exist.
    let environment = [("CUSTOM_LIBFUZZER_PATH", "/unused/libfuzzer.a")];
    run_in_workspace(root, "fuzz", "cargo clippy -- -D warnings", &environment)
}

/// Runs Cargo in another workspace with this one's target directory and profile, so that both share compiled dependencies.
fn run_in_workspace(root: &Path, folder: &str, line: &str, environment: &[(&str, &str)]) -> Result<(), Failure> {
    let target = target(root).display().to_string();
    let shared = [("CARGO_TARGET_DIR", target.as_str()), ("CARGO_PROFILE_DEV_DEBUG", "false")];
    run(&root.join(folder), line, &[&shared, environment].concat())
}
