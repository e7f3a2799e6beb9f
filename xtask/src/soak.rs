//! Long runs that search for new bugs, and the other platforms.

use std::path::Path;

use crate::parts::{Options, Part, Suite};
use crate::release;
use crate::steps::{Failure, run};
use crate::workspace::chaos_runs;

pub(crate) const SOAK: Suite = Suite {
    name: "soak",
    purpose: "Searches for new bugs, and runs the other platforms. Neither tier includes this.",
    usage: "\
Usage: cargo xtask soak [--only PART,...] [--minutes N] [--from SEED]

Options:
  --only PART,...   run only these parts (default: all)
  --minutes N       for how long seeds are run, a seventh for each kind of seeds (default: 10)
  --from SEED       the first seed (default: derived from the time, and printed)

Examples:
  cargo xtask soak --minutes 60
  cargo xtask soak --only seeds,user-seeds --minutes 5 --from 1000

A test of the library shows one seed that failed: `SIM_SEED=N` prints all of it, `SIM_SEEDS=N..N+1` shrinks it:
  SIM_SEED=7 cargo nextest run -p conflux-sim --no-capture -E 'test(=tests::seeds::selected_seeds_pass)'
For a seed with users, the test is in tests::users, with sleeping rooms in tests::sleep, with several rooms in tests::bank,
with selects in tests::tables, with lookups in tests::lookups, and with a backup in tests::keep.",
    parts: PARTS,
    minutes: Some(10.0),
};

const PARTS: &[Part] = &[
    Part {
        name: "seeds",
        about: "new seeds. One that breaks a promise is reported at once, and the next one runs",
        work: |root, options| new_seeds(root, options, "seeds"),
    },
    Part {
        name: "user-seeds",
        about: "the same with users, rooms and effects",
        work: |root, options| new_seeds(root, options, "users"),
    },
    Part {
        name: "sleep-seeds",
        about: "the same with rooms that sleep",
        work: |root, options| new_seeds(root, options, "sleep"),
    },
    Part {
        name: "bank-seeds",
        about: "the same with calls that reach several rooms",
        work: |root, options| new_seeds(root, options, "bank"),
    },
    Part {
        name: "table-seeds",
        about: "the same with tables and selects",
        work: |root, options| new_seeds(root, options, "tables"),
    },
    Part {
        name: "lookup-seeds",
        about: "the same with lookups, unique values and jobs",
        work: |root, options| new_seeds(root, options, "lookups"),
    },
    Part {
        name: "keep-seeds",
        about: "the same with a continuous backup",
        work: |root, options| new_seeds(root, options, "keep"),
    },
    Part {
        name: "platforms",
        about: "builds a release, and runs it with old glibc and musl, under qemu and under Wine",
        work: |root, _| release::soak(root),
    },
    Part {
        name: "applications",
        about: "chaos with the real applications, whose collections grow into the thousands",
        work: |root, _| chaos_runs(root, &APPLICATIONS),
    },
    Part {
        name: "networks",
        about: "chaos with each network condition and channel",
        work: |root, _| chaos_runs(root, &NETWORKS),
    },
    Part {
        name: "releases",
        about: "chaos among nodes of the previous release, which is built from the git history",
        work: |root, _| chaos_runs(root, &RELEASES),
    },
];

const APPLICATIONS: [&str; 3] = [
    "--apps effects,jobs,users,rooms,cards,bank",
    "--rooms-awake 20 --size 500 --faults kill,pause,partition,wipe,purge,upgrade,restore,damage",
    "--apps ledger,cards --nodes 4 --learners 3",
];

const RELEASES: [&str; 2] = ["--old --apps ledger,jobs,cards,bank", "--old --apps rooms --rooms-awake 20 --size 200"];

const NETWORKS: [&str; 5] = [
    "--apps ledger --weather far --faults kill,partition,wipe",
    "--apps ledger --weather slow --faults kill,partition,wipe",
    "--apps ledger --weather one-way --faults kill,partition,wipe",
    "--apps ledger --channel redis",
    "--apps ledger --channel relay",
];

/// Runs the test `selected_seeds_pass` of a module for a seventh of the time.
fn new_seeds(root: &Path, options: &Options, module: &str) -> Result<(), Failure> {
    // Do not use nextest, which would kill a long-running test.
    let test = format!("tests::{module}::selected_seeds_pass");
    let line = format!("cargo test --profile soak -p conflux-sim --lib -- --exact {test} --nocapture");
    let seeds = format!("{}..{}", options.first_seed, u64::MAX);
    let minutes = (options.minutes / 7.0).to_string();
    run(root, &line, &[("SIM_SEEDS", &seeds), ("SIM_MINUTES", &minutes)])
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn chaos_accepts_all_lists_of_options() {
        for options in [&APPLICATIONS[..], &RELEASES, &NETWORKS].concat() {
            crate::workspace::assert_chaos_accepts(options);
        }
    }
}
