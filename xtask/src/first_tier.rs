//! The first tier, which CI runs on every change: the commands `test` and `check`.

use std::path::Path;
use std::process::Command;

use crate::background::Background;
use crate::examples::{self, Compare};
use crate::steps::{Failure, Steps, run};
use crate::workspace::{self, BUILD, PACKAGES};
use crate::{documents, imports, npm, production, selects, tools, words};

/// The short chaos runs of `check`, with their options.
const CHAOS: [(&str, &str); 2] = [
    ("chaos", "--apps ledger --minutes 0.5 --seed 1"),
    (
        "chaos with the bank, the team chat and a learner",
        "--apps bank,chat --learners 1 --size 60 --minutes 0.1 --seed 5",
    ),
];

/// Runs the quick tests that need only Rust.
pub(crate) fn test(root: &Path, keep_going: bool) -> bool {
    let mut steps = Steps::new(root, 7, keep_going);
    steps.step("set-up", tools::install_nextest);
    steps.step("select!", selects::check);
    steps.step("imports", imports::check);
    // Only `check` runs the examples. Cargo builds the program `conflux` for its integration tests.
    steps.cargo("build", &BUILD.replace(" --bins --example bench_server", ""), &[]);
    steps.step("tests", tests);
    steps.step("documents", documents::check);
    steps.step("a long input", words::check);
    steps.finish()
}

/// Runs the rest of the first tier. Many of these checks wait, so the tests in the documentation, the lints and the site's
/// build run beside them.
pub(crate) fn check(root: &Path, keep_going: bool) -> bool {
    let mut steps = Steps::new(root, 12 + CHAOS.len(), keep_going);
    let mut documentation = None;
    let mut lints = None;
    let mut site = None;

    steps.step("set-up", tools::set_up);
    steps.cargo("build", BUILD, &[]);
    steps.step("tests in documentation: start", |root| {
        documentation = Some(Background::start(root, "documentation", 3, "cargo test --doc --workspace")?);
        Ok(())
    });
    steps.step("examples", |root| examples::all(root, Compare::Check));
    steps.cargo("slow tests", &format!("cargo nextest run {PACKAGES} --tests --profile slow --test-threads 3"), &[]);
    steps.step("tests in documentation: result", |_| documentation.map_or(Ok(()), Background::finish));
    steps.step("recipes for production", production::check);
    // The steps above need Cargo's lock, which the lints hold.
    steps.step("lints: start", |root| {
        let line = if keep_going { "cargo xtask lint --keep-going" } else { "cargo xtask lint" };
        lints = Some(Background::start(root, "lint", 12, line)?);
        Ok(())
    });
    steps.step("the package for Node", npm::check);
    steps.step("the manual's site: start", |root| {
        site = Some(Background::start(root, "site", 12, "cargo xtask site")?);
        Ok(())
    });
    for (what, options) in CHAOS {
        steps.step(what, |root| workspace::chaos(root, options));
    }
    steps.step("the manual's site: result", |_| site.map_or(Ok(()), Background::finish));
    steps.step("lints: result", |_| lints.map_or(Ok(()), Background::finish));
    steps.finish()
}

/// Runs the checks whose results do not depend on the machine's load.
pub(crate) fn lints(root: &Path, keep_going: bool) -> bool {
    let mut steps = Steps::new(root, 3, keep_going);
    steps.step("set-up", tools::install_lints);
    steps.cargo("format", "cargo fmt --all --check", &[]);
    steps.cargo("lints", "cargo clippy --workspace --all-targets -- -D warnings", &[]);
    steps.finish()
}

fn tests(root: &Path) -> Result<(), Failure> {
    // Most tests wait more than they compute.
    let threads = 2 * std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    // Each commit tests a new seed, reproducibly.
    let from = commit_number(root).unwrap_or_default();
    let seeds = format!("{from}..{}", from + 1);
    run(root, &format!("cargo nextest run {PACKAGES} --tests --test-threads {threads}"), &[("SIM_SEEDS", &seeds)])
}

/// Returns the first digits of the commit's hash, or `None` outside a git repository.
fn commit_number(root: &Path) -> Option<u64> {
    let head = Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root).output().ok()?;
    u64::from_str_radix(str::from_utf8(head.stdout.get(..8)?).ok()?, 16).ok()
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn chaos_accepts_all_lists_of_options() {
        for (_, options) in CHAOS {
            workspace::assert_chaos_accepts(options);
        }
    }
}
