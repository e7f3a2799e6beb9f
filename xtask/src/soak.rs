//! Long-running tests that search for new bugs, for example before a release.

use std::path::Path;
use std::time::SystemTime;

use crate::steps::{Steps, run};
use crate::{checks, npm, tools};

/// The duration and the first seed.
pub(crate) struct Options {
    minutes: f64,
    from: u64,
}

/// A year.
const MINUTES_MAX: f64 = 525_600.0;

pub(crate) const HELP: &str = "\
Runs everything that is too slow for CI, as before a release: reduced feature sets, the lints of bench/ and fuzz/, many
seeds of the simulation, the slow tests of the npm package, and chaos with each network condition, channel and earlier
release. The earlier releases are built from the git history.

A seed that breaks a promise is reported at once, and the next one runs.

Usage: cargo xtask soak [--minutes N] [--from SEED]

Options:
  --minutes N   for how long seeds are run, half of it with users, rooms and effects (default: 10)
  --from SEED   the first seed (default: derived from the time of day, and printed)

Examples:
  cargo xtask soak --minutes 60
  cargo xtask soak --minutes 5 --from 1000

A test of the library shows one seed that failed: `SIM_SEED=N` prints all of it, `SIM_SEEDS=N..N+1` shrinks it:
  SIM_SEED=7 cargo nextest run -p conflux-sim --no-capture -E 'test(=tests::seeds::of_the_environment)'
For a seed with users, the test is tests::users::of_the_environment.";

impl Options {
    pub(crate) fn parse(words: &[&str]) -> Result<Options, String> {
        let day = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let mut options = Options { minutes: 10.0, from: day.as_secs() * 1000 };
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
                "--from" => {
                    options.from = value.parse().map_err(|_| format!("soak: --from is a seed, not {value:?}"))?;
                }
                other => return Err(format!("soak: there is no option {other:?}")),
            }
        }
        Ok(options)
    }
}

/// Reduced feature sets. All other steps build with the default features.
const FEATURES: [&str; 6] = [
    "-p conflux --no-default-features --all-targets",
    "-p conflux --no-default-features --features redis,tcp,websocket",
    "-p conflux-cli --no-default-features --lib",
    "-p conflux-commands --all-targets",
    "-p conflux-commands --features bench,sim",
    "-p conflux-commands --features redis,scripts",
];

/// The chaos runs that `cargo xtask check` omits.
const CHAOS: [&str; 7] = [
    "--old",
    "--oldest",
    "--weather far --faults kill,partition,wipe",
    "--weather slow --faults kill,partition,wipe",
    "--weather one-way --faults kill,partition,wipe",
    "--channel redis",
    "--channel relay",
];

/// Runs all steps, even if one fails, and returns whether all passed.
pub(crate) fn soak(root: &Path, options: &Options) -> bool {
    let mut steps = Steps::new(root, 10, true);
    steps.step("set-up", |root| checks::install_nextest(root).and_then(|()| tools::set_up(root)));
    steps.step("feature sets", |root| {
        FEATURES.iter().try_for_each(|features| run(root, &format!("cargo clippy {features} -- -D warnings"), &[]))
    });
    steps.step("bench and fuzz", |root| {
        ["bench", "fuzz"].iter().try_for_each(|name| run(&root.join(name), "cargo clippy -- -D warnings", &[]))
    });
    let from = options.from;
    let long = "cargo nextest run --cargo-profile soak -p conflux-sim -p conflux-model --profile long";
    steps.cargo("all tests of the simulation and the model", long, &[("SIM_SEEDS", &format!("{from}..{}", from + 60))]);
    // Do not use nextest, which would kill a long-running test.
    let line = "cargo test --profile soak -p conflux-sim --lib -- --exact tests::seeds::of_the_environment --nocapture";
    let (seeds, minutes) = (format!("{from}..{}", u64::MAX), (options.minutes / 2.0).to_string());
    steps.cargo("new seeds", line, &[("SIM_SEEDS", &seeds), ("SIM_MINUTES", &minutes)]);
    let line = "cargo test --profile soak -p conflux-sim --lib -- --exact tests::users::of_the_environment --nocapture";
    steps.cargo("new seeds with users", line, &[("SIM_SEEDS", &seeds), ("SIM_MINUTES", &minutes)]);
    steps.cargo("build", checks::BUILD, &[]);
    let deploys = "cargo test --workspace --test it reboots_deploys_commands_and_restores";
    steps.cargo("deploys in any order", deploys, &[("DEPLOY_SEEDS", "60")]);
    steps.step("the package for Node", |root| npm::soak(root, u32::try_from(from % 1_000_000_007).unwrap_or_default()));
    steps.step("chaos", |root| {
        CHAOS.iter().try_for_each(|options| run(root, &format!("cargo xtask chaos {options}"), &[]))
    });
    steps.finish()
}
