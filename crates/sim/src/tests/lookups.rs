//! Runs a script with lookups, unique values and jobs, whose rooms sleep, with and without planted bugs.
//!
//! `selected_seeds_pass` reads the same variables as its namesake in `seeds.rs`.

#![expect(clippy::disallowed_methods, reason = "a bug is planted on a thread of its own")]

use std::time::Duration;

use conflux::bugs::{Bug, plant};
use conflux::reason::was_stopped;
use conflux_script::{Options, ScriptContainer};

use super::users::{run_selected_seeds, thin_out};
use crate::{FaultKind, Kept, Looked, Promise, Schedule, Simulation};

fn load() -> Result<ScriptContainer, String> {
    let options = Options { count_steps: true, ..Options::default() };
    let files = [("market.js", include_str!("market.js"))];
    ScriptContainer::from_sources("market.js", files, options).map_err(|error| error.to_string())
}

/// Keeps more calls than other runs with users do, because a lookup can only miss a recent change.
fn keep_busy(schedule: &mut Schedule) {
    thin_out(schedule, 3);
    schedule.settings.compaction.0 = schedule.settings.compaction.0.min(64);
}

fn markets() -> Simulation<ScriptContainer> {
    let simulation = crate::check_each(load).length(Duration::from_secs(16)).adjusted(keep_busy);
    simulation.fatal_failures(was_stopped).rooms_awake(2).with_table_files()
}

/// A third of the seeds has migrations, another has upgrades that change no row, and the last has imports.
fn operated_markets() -> Simulation<ScriptContainer> {
    markets().with_migrations().with_repairs()
}

/// The operator's work during a search for a bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Operation {
    Nothing,
    Migrations,
    Imports,
}

/// A bug, the operation that exposes it, and the seed at which the search starts.
type Search = (Bug, Operation, u64);

/// The bugs that most seeds find.
const FREQUENT: [Search; 6] = [
    (Bug::NoOverlay, Operation::Nothing, 0),
    (Bug::LookupMissesOwnBatch, Operation::Nothing, 0),
    (Bug::UniqueSkipsQueued, Operation::Nothing, 0),
    (Bug::SecondAlsoSeesOldState, Operation::Nothing, 0),
    (Bug::CursorIsACount, Operation::Nothing, 0),
    (Bug::RejectionBlocksJob, Operation::Nothing, 3),
];

/// The bugs that need a coincidence.
const RARE: [Search; 10] = [
    (Bug::DiscardedRunStaysInOverlay, Operation::Nothing, 0),
    (Bug::SleepIsRemoval, Operation::Nothing, 0),
    (Bug::OverlayMissesTransitions, Operation::Nothing, 14),
    (Bug::LimitBeforeHiding, Operation::Nothing, 0),
    (Bug::OrderLacksKeys, Operation::Nothing, 0),
    (Bug::FailureBlocksJob, Operation::Nothing, 9),
    (Bug::FailedRoomIsSkipped, Operation::Nothing, 1),
    (Bug::PinOfEarlierCode, Operation::Migrations, 1),
    (Bug::UniqueTrialSkipsSleepers, Operation::Migrations, 1),
    (Bug::ImportSkipsUnique, Operation::Imports, 0),
];

/// The number of seeds that are tried for each bug.
const SEEDS_MAX: usize = 40;

fn broken(bug: Option<Bug>, operation: Operation, seed: u64) -> Option<Promise> {
    let run = std::thread::spawn(move || {
        plant(bug);
        let simulation = match operation {
            Operation::Nothing => markets(),
            Operation::Migrations => markets().with_migrations(),
            Operation::Imports => markets().with_repairs(),
        };
        simulation.nodes(3).faults([FaultKind::Transfer]).run_one(seed, &Kept::default(), Looked::default())
    });
    Some(run.join().expect("it does not panic").expect("it can be run").wrong?.promise)
}

/// Prints the seed that finds each bug. Enter it in the list if it is not the first that is tried.
fn assert_found(searches: &[Search]) {
    // `BUGS=Name,Name` selects some.
    let selected = std::env::var("BUGS").ok();
    let is_selected =
        |bug: Bug| selected.as_ref().is_none_or(|names| names.split(',').any(|it| it == format!("{bug:?}")));
    let is_expected =
        |promise| matches!(promise, Promise::ExactValidation | Promise::Invariant | Promise::Unique | Promise::Jobs);
    let mut missed = Vec::new();
    for &(bug, operation, from) in searches.iter().filter(|search| is_selected(search.0)) {
        // Only every third seed has a program whose upgrades migrate.
        let seeds = (from..).filter(|seed| operation != Operation::Migrations || seed % 3 == 1);
        let seed = seeds.take(SEEDS_MAX).find(|seed| broken(Some(bug), operation, *seed).is_some_and(is_expected));
        println!("{bug:?} is found by seed {seed:?}");
        if seed.is_none() {
            missed.push(bug);
        }
    }
    assert_eq!(missed, []);
}

#[test]
fn selected_seeds_pass() {
    run_selected_seeds(operated_markets());
}

mod slow {
    use super::*;

    #[test]
    fn seeds_with_migrations_and_imports_pass() {
        let passed = operated_markets().seeds(1..3).threads(1).try_run().unwrap_or_else(|failed| panic!("{failed}"));
        assert!(passed.tally.get("job finished") > 0, "{passed}");
    }

    #[test]
    fn each_frequent_bug_is_found() {
        assert_found(&FREQUENT);
    }
}

mod full {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_rare_bug_is_found() {
        assert_found(&RARE);
    }

    #[test]
    fn nothing_is_found_without_a_planted_bug() {
        let runs = BTreeSet::from_iter(FREQUENT.iter().chain(&RARE).map(|&(_, operation, seed)| (operation, seed)));
        for (operation, seed) in runs {
            assert_eq!(broken(None, operation, seed), None, "seed {seed} with {operation:?}");
        }
    }

    /// The even seed has tables in files, whose journals another thread copies.
    #[test]
    fn a_seed_repeats_its_trace() {
        let hash =
            |seed| operated_markets().run_one(seed, &Kept::default(), Looked::default()).expect("it can be run").hash;
        for seed in [1, 4] {
            assert_eq!(hash(seed), hash(seed), "seed {seed}");
        }
    }

    #[test]
    fn seeds_cover_every_event() {
        let passed = operated_markets().seeds(0..27).try_run().unwrap_or_else(|failed| panic!("{failed}"));
        let events = ["job finished", "job: room retried", "room loaded", "room put back", "upgrade of a Rust program"];
        for what in events {
            assert!(passed.tally.get(what) > 0, "{what} never happened:\n{passed}");
        }
    }
}
