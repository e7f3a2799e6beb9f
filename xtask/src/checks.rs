//! The checks that CI runs.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::examples::{self, Compare};
use crate::steps::{Failure, Steps, run};
use crate::{apps, documents, imports, instructions, npm, production, reference, selects, tools, words};

/// Runs all checks. With `quick`, runs only the static checks and the unit tests.
pub(crate) fn test(root: &Path, quick: bool, keep_going: bool) -> bool {
    let mut steps = Steps::new(root, if quick { 6 } else { 22 }, keep_going);
    steps.step("set-up", set_up);
    steps.cargo("format", "cargo fmt --all --check", &[]);
    steps.step("select!", selects::check);
    steps.step("imports", imports::check);
    steps.cargo("clippy", "cargo clippy --workspace --all-targets -- -D warnings", &[]);
    if quick {
        steps.cargo("unit tests", UNIT_TESTS, &[]);
    } else {
        // Build all targets, so that the tests and examples below share the build.
        steps.cargo("build", BUILD, &[]);
        steps.step("tests", tests);
        steps.step("features", features);
        steps.cargo("tests in documentation", "cargo test --doc --workspace", &[]);
        steps.cargo("documentation", "cargo doc --workspace --no-deps", &[("RUSTDOCFLAGS", "-D warnings")]);
        steps.step("examples", |root| examples::all(root, Compare::Check));
        steps.step("documents", documents::check);
        steps.step("recipes for production", production::check);
        steps.step("the package for Node", npm::check);
        steps.step("pages of applications", apps::check);
        steps.step("a long input", words::check);
        // Exclude the example that depends on unpublished crates.
        let packages = "cargo package --workspace --exclude conflux-example-upgrade --no-verify --allow-dirty --quiet";
        steps.cargo("packages", packages, &[]);
        steps.step("instructions", |root| instructions::check(root, false));
        // `cargo xtask soak` runs the other kinds of weather, which search for new bugs.
        steps.cargo("chaos", "cargo xtask chaos --minutes 0.5 --seed 1", &[]);
        steps.cargo("chaos with the last release", "cargo xtask chaos --minutes 0.2 --seed 3 --old", &[]);
        for (what, channel) in [("chaos by Redis", "redis"), ("chaos by a relay", "relay")] {
            let faults = "kill,partition,wipe,server";
            let command = format!("cargo xtask chaos --minutes 0.2 --seed 2 --channel {channel} --faults {faults}");
            steps.cargo(what, &command, &[]);
        }
    }
    steps.finish()
}

/// Saves the current output of the examples as their expected output.
pub(crate) fn bless(root: &Path) -> bool {
    let mut steps = Steps::new(root, 3, false);
    steps.cargo("build", BUILD, &[]);
    steps.step("examples", |root| examples::all(root, Compare::Write));
    steps.step("reference", |root| reference::commands(root, Compare::Write));
    println!("\nLook at what changed in {} before you keep it.", steps.root().join("examples").display());
    steps.finish()
}

/// The number of fresh simulation seeds to run for each commit.
const SEEDS: u64 = 60;

/// Runs all tests, with simulation seeds derived from the commit. Each commit thus tests new seeds, reproducibly.
fn tests(root: &Path) -> Result<(), Failure> {
    let head = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root).output();
    let head = head.map_err(|error| format!("git does not say which commit this is: {error}"))?;
    let head = String::from_utf8_lossy(&head.stdout).trim().to_owned();
    let digits = head.get(..8).ok_or("git does not say which commit this is: is this a clone of the repository?")?;
    let from = u64::from_str_radix(digits, 16).map_err(|error| format!("{head:?} is no commit: {error}"))?;
    // Most tests wait more than they compute.
    let threads = 2 * std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let line = format!("cargo nextest run --workspace --test-threads {threads}");
    run(root, &line, &[("SIM_SEEDS", &format!("{from}..{}", from + SEEDS))])
}

/// Excludes the simulation and the model, which test the whole system.
const UNIT_TESTS: &str = "cargo nextest run --workspace --lib -E !(package(conflux-sim)|package(conflux-model))";

/// Reduced feature sets. All other steps build with the default features.
const FEATURES: [&str; 5] = [
    "-p conflux --no-default-features --all-targets",
    "-p conflux --no-default-features --features redis,tcp,websocket",
    "-p conflux-cli --no-default-features --lib",
    "-p conflux-cli --no-default-features --features bench --lib",
    "-p conflux-cli --no-default-features --features sim --lib",
];

fn features(root: &Path) -> Result<(), Failure> {
    FEATURES.iter().try_for_each(|features| run(root, &format!("cargo clippy {features} -- -D warnings"), &[]))
}

const BUILD: &str = "cargo build --workspace --all-targets";

/// Installs missing tools. The Rust toolchain must already be installed.
fn set_up(root: &Path) -> Result<(), Failure> {
    if is_there(&["nextest", "--version"]) {
        println!("     cargo-nextest is there");
    } else {
        println!("     cargo-nextest is missing, so it is installed");
        run(root, "cargo install --locked cargo-nextest", &[])?;
    }
    for (component, arguments) in [("rustfmt", ["fmt", "--version"]), ("clippy", ["clippy", "--version"])] {
        if !is_there(&arguments) {
            println!("     {component} is missing, so it is installed");
            run(root, &format!("rustup component add {component}"), &[])?;
        }
    }
    tools::set_up(root)
}

fn is_there(arguments: &[&str]) -> bool {
    let mut command = Command::new("cargo");
    command.args(arguments).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}
