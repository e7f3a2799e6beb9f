//! The full tier, which a release requires: every check that the first tier lacks, except long soaks and other platforms.

use std::path::Path;

use crate::parts::{Options, Part, Suite};
use crate::steps::{Failure, run};
use crate::workspace::{self, PACKAGES};
use crate::{apps, builds, first_project, instructions, npm, release, sanitize};

pub(crate) const FULL_TIER: Suite = Suite {
    name: "full",
    purpose: "Runs the checks that a release requires in addition to `test` and `check`.",
    usage: "\
Usage: cargo xtask full [--only PART,...] [--from SEED]

Options:
  --only PART,...   run only these parts (default: all)
  --from SEED       the first seed of generated inputs (default: derived from the time, and printed)",
    parts: PARTS,
    minutes: None,
};

const PARTS: &[Part] = &[
    Part {
        name: "tests",
        about: "the Rust tests in modules named `full`, except those of the simulation",
        work: tests,
    },
    Part { name: "simulation", about: "all tests of the simulation and of the model, optimized", work: simulation },
    Part {
        name: "disks",
        about: "a fault at every operation and every byte of the files, of which `check` tries a fifth",
        work: disks,
    },
    Part { name: "deploys", about: "reboots, deploys and restores in many orders", work: deploys },
    Part { name: "scripts", about: "many seeds for the trees and drafts of scripts", work: scripts },
    Part {
        name: "chaos",
        about: "short chaos with more applications, through Redis and a relay, and among nodes of the last release",
        work: |root, _| workspace::chaos_runs(root, &CHAOS),
    },
    Part {
        name: "examples",
        about: "the example applications in JavaScript, except the team chat, which `check` runs",
        work: |root, _| npm::test_examples(root),
    },
    Part {
        name: "templates",
        about: "the applications of `conflux init`, in Chromium",
        work: |root, _| npm::test_tools(root, &["template"]),
    },
    Part {
        name: "browsers",
        about: "the client, the outbox, signed links and the issue tracker's deploys, in Chromium, Firefox and WebKit",
        work: |root, _| npm::test_browsers(root),
    },
    Part {
        name: "tools",
        about: "the package with bundlers, test runners, libraries, frameworks, package managers and sign-in providers",
        work: |root, _| npm::test_tools(root, &["quick", "sign-in", "framework", "slow", "existing"]),
    },
    Part {
        name: "publish",
        about: "the packages under a scope in a registry on loopback, and `npm create` with npm and pnpm",
        work: |root, _| release::try_publishing(root),
    },
    Part {
        name: "npm",
        about: "generated programs and requests for the npm package",
        work: |root, options| npm::test_generated(root, options.first_seed),
    },
    Part {
        name: "files",
        about: "the images of the team chat in a real S3 server",
        work: |root, _| npm::test_files(root),
    },
    Part {
        name: "machines",
        about: "`npm run deploy` to three machines, and the alerts",
        work: |root, _| npm::test_machines(root),
    },
    Part { name: "apps", about: "the applications in apps/, with their pages", work: |root, _| apps::check(root) },
    Part {
        name: "crates",
        about: "the documentation of the Rust API, and the packages of the crates",
        work: |root, _| builds::crates(root),
    },
    Part {
        name: "variants",
        about: "the lints of reduced feature sets, macOS, Windows, the workflows and fuzz/",
        work: variants,
    },
    Part { name: "bench", about: "the lints and the tests of bench/", work: |root, _| builds::bench(root) },
    Part {
        name: "sanitizer",
        about: "the states of scripts, which have most of the unsafe code, under AddressSanitizer",
        work: |root, _| sanitize::sanitize(root),
    },
    Part {
        name: "instructions",
        about: "the instruction counts of the hot paths",
        work: |root, _| instructions::check(root, false),
    },
    // This part is last, because it replaces the programs of the shared build.
    Part {
        name: "init",
        about: "the project and the package of `cargo xtask init`",
        work: |root, _| first_project::check(root),
    },
];

const CHAOS: [&str; 4] = [
    "--apps effects,jobs,users,cards --size 300 --minutes 0.1 --seed 3",
    "--apps ledger --minutes 0.2 --seed 2 --faults kill,partition,wipe,server --channel redis",
    "--apps ledger --minutes 0.2 --seed 2 --faults kill,partition,wipe,server --channel relay",
    "--old --apps ledger,bank --size 100 --minutes 1",
];

fn tests(root: &Path, _: &Options) -> Result<(), Failure> {
    run(root, &format!("cargo nextest run {PACKAGES} --tests --profile full -E !package(conflux-sim)"), &[])
}

fn simulation(root: &Path, Options { first_seed, .. }: &Options) -> Result<(), Failure> {
    let line = "cargo nextest run --cargo-profile soak -p conflux-sim -p conflux-model --ignore-default-filter";
    run(root, line, &[("SIM_SEEDS", &format!("{first_seed}..{}", first_seed + 60))])
}

fn disks(root: &Path, _: &Options) -> Result<(), Failure> {
    run(root, &format!("cargo test {PACKAGES} --lib disk::tests::"), &[("DISK_STEP", "1")])
}

fn deploys(root: &Path, _: &Options) -> Result<(), Failure> {
    let line = format!("cargo test {PACKAGES} --test it reboots_deploys_commands_and_restores");
    run(root, &line, &[("DEPLOY_SEEDS", "60")])
}

fn scripts(root: &Path, Options { first_seed, .. }: &Options) -> Result<(), Failure> {
    let seeds = format!("{first_seed}..{}", first_seed + 20);
    let line = format!("cargo test {PACKAGES} --lib --test it -- tree::tests operations:: any_program");
    run(root, &line, &[("TREE_SEEDS", &seeds), ("OPERATION_SEEDS", &seeds), ("PROGRAMS", "4000")])?;
    // An application may enable these features, which make `serde_json` reserve keys.
    let features = "--features serde_json/raw_value,serde_json/arbitrary_precision";
    run(root, &format!("cargo test -p conflux-core -p conflux-script --lib --test it {features} reserved_keys"), &[])
}

fn variants(root: &Path, _: &Options) -> Result<(), Failure> {
    builds::feature_sets(root)?;
    builds::tests_without_features(root)?;
    release::check_types(root)?;
    release::check_workflows(root)?;
    builds::fuzz(root)
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn chaos_accepts_all_lists_of_options() {
        for options in CHAOS {
            workspace::assert_chaos_accepts(options);
        }
    }
}
