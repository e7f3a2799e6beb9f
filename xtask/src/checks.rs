//! The checks that CI runs.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::background::Background;
use crate::components::{self, Scope};
use crate::examples::{self, Compare};
use crate::passed::Passed;
use crate::steps::{Failure, Steps, run};
use crate::{documents, imports, instructions, npm, production, reference, selects, tools, variants, words};

/// Runs the tests that need only Rust. With `quick`, runs the static checks and the unit tests instead.
pub(crate) fn test(root: &Path, quick: bool, keep_going: bool) -> bool {
    let mut steps = Steps::new(root, if quick { 5 } else { 7 }, keep_going);
    steps.step("set-up", install_nextest);
    steps.step("select!", selects::check);
    steps.step("imports", imports::check);
    if quick {
        steps.step("format and lints", lint);
        steps.cargo("unit tests", UNIT_TESTS, &[]);
    } else {
        // Only `check` runs the examples. Cargo builds the program `conflux` for its integration tests.
        steps.cargo("build", &BUILD.replace(" --bins --examples", ""), &[]);
        steps.step("tests", tests);
        steps.step("documents", documents::check);
        steps.step("a long input", words::check);
    }
    steps.finish()
}

/// Runs the checks that need browsers, servers or packages, and the slow ones. Many of them wait, so the tests in the
/// documentation, [`lints`] and the site's build run beside them.
pub(crate) fn check(root: &Path, scope: Scope, keep_going: bool) -> bool {
    let mut steps = Steps::new(root, 12 + SLOW.len() + CHAOS.len(), keep_going);
    steps.step("set-up", |root| install_nextest(root).and_then(|()| tools::set_up(root)));
    steps.cargo("build", BUILD, &[]);
    let (mut documentation, mut lints, mut site) = (None, None, None);
    steps.step("tests in documentation: start", |root| {
        documentation = Some(Background::start(root, "documentation", 3, "cargo test --doc --workspace")?);
        Ok(())
    });
    steps.step("examples", |root| examples::all(root, Compare::Check));
    let others = format!("!({})", SLOW.map(|slow| slow.tests).join("|"));
    steps.step("tests with servers, and slow ones", |root| slow_tests(root, &others));
    for Slow { step, component, tests, more } in SLOW {
        let check = |root: &Path| slow_tests(root, tests).and_then(|()| more(root));
        steps.step(step, |root| scope.check(root, &component, check));
    }
    steps.step("tests in documentation: result", |_| documentation.map_or(Ok(()), Background::finish));
    steps.step("recipes for production", production::check);
    // The steps above need Cargo's lock, which the lints hold.
    steps.step("lints: start", |root| {
        let line = if keep_going { "cargo xtask lint --keep-going" } else { "cargo xtask lint" };
        lints = Some(Background::start(root, "lint", 12, line)?);
        Ok(())
    });
    steps.step("the package for Node", |root| npm::check(root, scope));
    steps.step("the manual's site: start", |root| {
        site = Some(Background::start(root, "site", 12, "cargo xtask site")?);
        Ok(())
    });
    for (what, options) in CHAOS {
        steps.step(what, |root| chaos(root, options));
    }
    steps.step("the manual's site: result", |_| site.map_or(Ok(()), Background::finish));
    steps.step("lints: result", |_| lints.map_or(Ok(()), Background::finish));
    steps.finish()
}

/// The slow checks of one component in Rust.
struct Slow {
    step: &'static str,
    component: Passed,
    /// A filter for the component's tests in nextest's profile `check`.
    tests: &'static str,
    /// The checks that follow those tests.
    more: fn(&Path) -> Result<(), Failure>,
}

const SLOW: [Slow; 4] = [
    Slow {
        step: "slow checks of scripts",
        component: components::SCRIPTS,
        tests: "package(conflux-script)",
        more: |_| Ok(()),
    },
    Slow {
        step: "slow checks of the disk",
        component: components::DISK,
        tests: "package(conflux)&test(/^disk::|^recover::|^script_deploys::|the_engines_suite/)",
        more: |_| Ok(()),
    },
    Slow {
        step: "slow checks of the channels",
        component: components::CHANNELS,
        tests: "package(conflux)&test(/^far::/)",
        more: |root| {
            let options = "--apps ledger --minutes 0.2 --seed 2 --faults kill,partition,wipe,server --channel";
            ["redis", "relay"].iter().try_for_each(|channel| chaos(root, &format!("{options} {channel}")))
        },
    },
    Slow {
        step: "slow checks of the simulation",
        component: components::SIMULATION,
        tests: "package(conflux-cli)&test(/^(leaks|sim)::/)",
        more: |root| {
            run(root, &format!("cargo nextest run {WORKSPACE} --profile simulation"), &[("SIM_SEEDS", &seeds(root))])
        },
    },
];

/// Runs the tests of nextest's profile `check` that match `filter`.
fn slow_tests(root: &Path, filter: &str) -> Result<(), Failure> {
    run(root, &format!("cargo nextest run {WORKSPACE} --profile check --test-threads 3 -E {filter}"), &[])
}

/// Runs the checks whose results do not depend on the machine's load.
pub(crate) fn lints(root: &Path, keep_going: bool) -> bool {
    let mut steps = Steps::new(root, 5, keep_going);
    steps.step("format and lints", lint);
    steps.step("variants of the build", variants::lint_if_changed);
    steps.cargo("documentation", "cargo doc --workspace --no-deps", &[("RUSTDOCFLAGS", "-D warnings")]);
    // Exclude the example that depends on unpublished crates.
    let packages = "cargo package --workspace --exclude conflux-example-upgrade --no-verify --allow-dirty --quiet";
    steps.cargo("packages", packages, &[]);
    steps.step("instructions", instructions::check_if_changed);
    steps.finish()
}

/// Runs chaos without Cargo, which would wait for the lock that the lints hold.
fn chaos(root: &Path, options: &str) -> Result<(), Failure> {
    let line = format!("cargo xtask chaos {options}");
    println!("     {line}");
    let mut command = Command::new(examples::built(root, "xtask"));
    let status = command.arg("chaos").args(options.split(' ')).current_dir(root).status();
    let status = status.map_err(|error| format!("cannot run: {line}\n{error}"))?;
    if status.success() { Ok(()) } else { Err(format!("failed ({status}): {line}")) }
}

/// The short chaos runs of `check`, with their options.
const CHAOS: [(&str, &str); 3] = [
    ("chaos", "--apps ledger --minutes 0.5 --seed 1"),
    ("chaos with applications", "--apps effects,jobs,users,cards --size 300 --minutes 0.1 --seed 3"),
    (
        "chaos with the bank, the team chat and a learner",
        "--apps bank,chat --learners 1 --size 60 --minutes 0.1 --seed 5",
    ),
];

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
const SEEDS: u64 = 2;

/// Returns the value of `SIM_SEEDS`, which is derived from the commit. Each commit thus tests new seeds, reproducibly.
fn seeds(root: &Path) -> String {
    let from = commit_number(root).unwrap_or_default();
    format!("{from}..{}", from + SEEDS)
}

fn tests(root: &Path) -> Result<(), Failure> {
    // Most tests wait more than they compute.
    let threads = 2 * std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let line = format!("cargo nextest run {WORKSPACE} --tests --test-threads {threads}");
    run(root, &line, &[("SIM_SEEDS", &seeds(root))])
}

/// Returns the first digits of the commit's hash, or `None` outside a git repository.
fn commit_number(root: &Path) -> Option<u64> {
    let head = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root).output().ok()?;
    u64::from_str_radix(str::from_utf8(head.stdout.get(..8)?).ok()?, 16).ok()
}

/// Excludes the simulation and the model, which test the whole system.
const UNIT_TESTS: &str = "cargo nextest run --workspace --lib -E !(package(conflux-sim)|package(conflux-model))";

/// Builds the programs together with the tests, so that all steps share one build.
pub(crate) const BUILD: &str = "cargo build --workspace --exclude conflux-model --lib --bins --examples --tests";

/// Selects the packages of [`BUILD`]. Only `soak` runs the model's tests, which are slow to compile and to run.
pub(crate) const WORKSPACE: &str = "--workspace --exclude conflux-model";

fn lint(root: &Path) -> Result<(), Failure> {
    for (component, arguments) in [("rustfmt", ["fmt", "--version"]), ("clippy", ["clippy", "--version"])] {
        if !is_there(&arguments) {
            println!("     {component} is missing, so it is installed");
            run(root, &format!("rustup component add {component}"), &[])?;
        }
    }
    run(root, "cargo fmt --all --check", &[])?;
    run(root, "cargo clippy --workspace --all-targets -- -D warnings", &[])
}

pub(crate) fn install_nextest(root: &Path) -> Result<(), Failure> {
    if is_there(&["nextest", "--version"]) {
        println!("     cargo-nextest is there");
        return Ok(());
    }
    println!("     cargo-nextest is missing, so it is installed");
    run(root, "cargo install --locked cargo-nextest", &[])
}

fn is_there(arguments: &[&str]) -> bool {
    let mut command = Command::new("cargo");
    command.args(arguments).stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}
