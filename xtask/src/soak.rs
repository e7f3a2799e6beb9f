//! Long-running tests that search for new bugs, for example before a release.

use std::path::Path;
use std::time::SystemTime;

use crate::checks::WORKSPACE;
use crate::steps::{Failure, Steps, run};
use crate::{apps, builds, checks, npm, release, tools, variants};

pub(crate) struct Options {
    minutes: f64,
    /// The first seed.
    from: u64,
    /// The parts to run, in order.
    parts: Vec<Part>,
}

/// A name for `--only`, and the work.
type Part = (&'static str, fn(&Path, &Options) -> Result<(), Failure>);

const PARTS: [Part; 21] = [
    ("check", |root, _| run(root, "cargo xtask check --all --keep-going", &[])),
    ("variants", |root, _| variants::lint(root)),
    ("features", |root, _| builds::tests_without_features(root)),
    ("simulation", simulation),
    ("seeds", |root, options| new_seeds(root, options, "seeds")),
    ("user-seeds", |root, options| new_seeds(root, options, "users")),
    ("sleep-seeds", |root, options| new_seeds(root, options, "sleep")),
    ("bank-seeds", |root, options| new_seeds(root, options, "bank")),
    ("table-seeds", |root, options| new_seeds(root, options, "tables")),
    ("keep-seeds", |root, options| new_seeds(root, options, "keep")),
    ("disks", disks),
    ("deploys", deploys),
    ("scripts", scripts),
    ("npm", package),
    ("pages", |root, _| run(root, checks::BUILD, &[]).and_then(|()| apps::check(root))),
    ("files", |root, _| run(root, checks::BUILD, &[]).and_then(|()| npm::soak_files(root))),
    ("machines", |root, _| run(root, checks::BUILD, &[]).and_then(|()| npm::soak_machines(root))),
    ("platforms", |root, _| release::soak(root)),
    ("applications", |root, _| chaos(root, &APPLICATIONS)),
    ("networks", |root, _| chaos(root, &NETWORKS)),
    ("releases", |root, _| chaos(root, &RELEASES)),
];

/// A year.
const MINUTES_MAX: f64 = 525_600.0;

pub(crate) const HELP: &str = "\
Runs everything that is too slow for CI, as before a release. All parts run, even if one fails:

  check          `check --all`, which includes the slow checks of components that have not changed
  variants       the lints of feature sets, macOS, Windows, bench/ and fuzz/, which `check` runs only if their inputs have changed
  features       the lints of the tests without Cargo features, which `check` leaves out
  simulation     the slow tests of the simulation, optimized, and the tests of the model
  seeds          new seeds. One that breaks a promise is reported at once, and the next one runs
  user-seeds     the same with users, rooms and effects
  sleep-seeds    the same with rooms that sleep
  bank-seeds     the same with calls that reach several rooms
  table-seeds    the same with tables and selects
  keep-seeds     the same with a continuous backup
  disks          a fault at every operation and every byte of the files, of which `check` tries a fifth
  deploys        reboots, deploys and restores in many orders
  scripts        many seeds for the trees and drafts of scripts, and reserved keys with more features of serde_json
  npm            the slow tests of the npm package
  pages          the pages of the applications in apps/, in Chromium
  files          the images of examples/workspace in a real S3 server
  machines       `npm run deploy` to three machines, with changes that fail, of which `check` tries the start and the end
  platforms      builds a release, and runs it with old glibc and musl, under qemu and under Wine
  applications   chaos with the real applications, whose collections grow into the thousands
  networks       chaos with each network condition and channel
  releases       chaos among nodes of each earlier release, which are built from the git history

Usage: cargo xtask soak [--only PART,...] [--minutes N] [--from SEED]

Options:
  --only PART,...
                run only these parts (default: all)
  --minutes N   for how long seeds are run, a sixth for each kind of seeds (default: 10)
  --from SEED   the first seed (default: derived from the time of day, and printed)

Examples:
  cargo xtask soak --minutes 60
  cargo xtask soak --only seeds,user-seeds --minutes 5 --from 1000

A test of the library shows one seed that failed: `SIM_SEED=N` prints all of it, `SIM_SEEDS=N..N+1` shrinks it:
  SIM_SEED=7 cargo nextest run -p conflux-sim --no-capture -E 'test(=tests::seeds::selected_seeds_pass)'
For a seed with users, the test is in tests::users, with sleeping rooms in tests::sleep, with several rooms in tests::bank,
with selects in tests::tables, and with a backup in tests::keep.";

impl Options {
    pub(crate) fn parse(words: &[&str]) -> Result<Options, String> {
        let day = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let mut options = Options { minutes: 10.0, from: day.as_secs() * 1000, parts: PARTS.into() };
        let mut words = words.iter();
        while let Some(word) = words.next() {
            let value = words.next().ok_or_else(|| format!("soak: {word} wants a value"))?;
            match *word {
                "--minutes" => {
                    options.minutes = value
                        .parse()
                        .ok()
                        .filter(|minutes: &f64| *minutes > 0.0 && *minutes <= MINUTES_MAX)
                        .ok_or_else(|| {
                            format!("soak: --minutes is above 0, and {MINUTES_MAX} at most, not {value:?}")
                        })?;
                }
                "--only" => options.parts = value.split(',').map(part).collect::<Result<_, _>>()?,
                "--from" => {
                    options.from = value.parse().map_err(|_| format!("soak: --from is a seed, not {value:?}"))?;
                }
                other => return Err(format!("soak: there is no option {other:?}")),
            }
        }
        Ok(options)
    }
}

fn part(name: &str) -> Result<Part, String> {
    let found = PARTS.into_iter().find(|(known, _)| *known == name);
    found.ok_or_else(|| format!("soak: --only accepts {}; got {name:?}", PARTS.map(|(known, _)| known).join(", ")))
}

/// Runs the selected parts, even if one fails, and returns whether all passed.
pub(crate) fn soak(root: &Path, options: &Options) -> bool {
    let mut steps = Steps::new(root, 1 + options.parts.len(), true);
    steps.step("set-up", |root| checks::install_nextest(root).and_then(|()| tools::set_up(root)));
    for (name, work) in &options.parts {
        steps.step(name, |root| work(root, options));
    }
    steps.finish()
}

fn simulation(root: &Path, Options { from, .. }: &Options) -> Result<(), Failure> {
    let line = "cargo nextest run --cargo-profile soak -p conflux-sim -p conflux-model --profile long";
    run(root, line, &[("SIM_SEEDS", &format!("{from}..{}", from + 60))])
}

/// Runs the test `selected_seeds_pass` of a module for a sixth of the time.
fn new_seeds(root: &Path, options: &Options, module: &str) -> Result<(), Failure> {
    // Do not use nextest, which would kill a long-running test.
    let test = format!("tests::{module}::selected_seeds_pass");
    let line = format!("cargo test --profile soak -p conflux-sim --lib -- --exact {test} --nocapture");
    let (seeds, minutes) = (format!("{}..{}", options.from, u64::MAX), (options.minutes / 6.0).to_string());
    run(root, &line, &[("SIM_SEEDS", &seeds), ("SIM_MINUTES", &minutes)])
}

fn disks(root: &Path, _: &Options) -> Result<(), Failure> {
    run(root, &format!("cargo test {WORKSPACE} --lib disk::tests::"), &[("DISK_STEP", "1")])
}

fn deploys(root: &Path, _: &Options) -> Result<(), Failure> {
    let line = format!("cargo test {WORKSPACE} --test it reboots_deploys_commands_and_restores");
    run(root, &line, &[("DEPLOY_SEEDS", "60")])
}

fn scripts(root: &Path, Options { from, .. }: &Options) -> Result<(), Failure> {
    let seeds = format!("{from}..{}", from + 20);
    let line = format!("cargo test {WORKSPACE} --lib --test it -- tree::tests operations:: any_program");
    run(root, &line, &[("TREE_SEEDS", &seeds), ("OPERATION_SEEDS", &seeds), ("PROGRAMS", "4000")])?;
    // An application may enable these features, which make `serde_json` reserve keys.
    let features = "--features serde_json/raw_value,serde_json/arbitrary_precision";
    run(root, &format!("cargo test -p conflux-core -p conflux-script --lib --test it {features} reserved_keys"), &[])
}

fn package(root: &Path, options: &Options) -> Result<(), Failure> {
    run(root, checks::BUILD, &[])?;
    npm::soak(root, u32::try_from(options.from % 1_000_000_007).unwrap_or_default())
}

const APPLICATIONS: [&str; 3] = [
    "--apps effects,jobs,users,rooms,cards,bank",
    "--rooms-awake 20 --size 500 --faults kill,pause,partition,wipe,purge,upgrade,restore,damage",
    "--apps ledger,cards --learners 3",
];

const RELEASES: [&str; 5] = [
    "--old --apps ledger,cards",
    "--old --apps rooms --rooms-awake 20 --size 200",
    "--third --apps ledger,cards",
    "--older",
    "--oldest",
];

const NETWORKS: [&str; 5] = [
    "--apps ledger --weather far --faults kill,partition,wipe",
    "--apps ledger --weather slow --faults kill,partition,wipe",
    "--apps ledger --weather one-way --faults kill,partition,wipe",
    "--apps ledger --channel redis",
    "--apps ledger --channel relay",
];

/// Runs chaos once with each of the lists of options.
fn chaos(root: &Path, runs: &[&str]) -> Result<(), Failure> {
    run(root, checks::BUILD, &[])?;
    runs.iter().try_for_each(|options| run(root, &format!("cargo xtask chaos {options}"), &[]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chaos_accepts_all_lists_of_options() {
        for options in [&APPLICATIONS[..], &RELEASES, &NETWORKS].concat() {
            let words = Vec::from_iter(options.split(' '));
            assert_eq!(crate::chaos::options::Options::parse(&words).err(), None, "{options}");
        }
    }

    #[test]
    fn only_selects_parts_that_the_help_lists() {
        let names =
            |words: &[&str]| Options::parse(words).map(|it| it.parts.iter().map(|part| part.0).collect::<Vec<_>>());
        assert_eq!(names(&["--only", "npm,seeds"]), Ok(vec!["npm", "seeds"]));
        assert!(names(&["--only", "all"]).is_err_and(|error| error.contains("features, simulation")));
        for name in names(&[]).expect("no option is needed") {
            assert!(HELP.contains(&format!("\n  {name} ")), "the help lacks {name}");
        }
    }
}
