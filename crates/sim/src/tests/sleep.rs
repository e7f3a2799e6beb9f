//! Runs the test container with one or two rooms awake, with and without planted bugs.
//!
//! `selected_seeds_pass` reads the same variables as its namesake in `seeds.rs`.

#![expect(clippy::disallowed_methods, reason = "a bug is planted on a thread of its own")]

use std::time::Duration;

use conflux::Rooms;
use conflux::bugs::{Bug, plant};

use super::game::{Game, Method};
use super::users::{make_cheap, run_selected_seeds};
use crate::{FaultKind, Kept, Looked, Promise, Schedule, Simulation};

/// Pages keep some rooms awake, so there must be more than they visit.
const ROOMS: u64 = 16;

/// Adds frequent snapshots, because each one flushes the cold store.
pub(super) fn flush_often(schedule: &mut Schedule) {
    make_cheap(schedule);
    schedule.settings.compaction.0 = schedule.settings.compaction.0.min(16 + 16 * (schedule.seed % 4) as usize);
}

pub(super) fn sleeping_games(awake: usize) -> Simulation<Rooms<Game>> {
    let simulation = crate::check(Rooms::new(Game { leaks: false })).calls(|random| Method::draw_among(random, ROOMS));
    simulation.length(Duration::from_secs(16)).adjusted(flush_often).fatal_failures(|_| true).rooms_awake(awake)
}

/// Each bug, the fault that exposes it, the seed at which the search starts, and the promises that may be broken.
const FOUND: [(Bug, FaultKind, u64, &[Promise]); 12] = [
    (Bug::SleepWithOpenEffect, FaultKind::Delay, 0, &[Promise::Sleep]),
    (Bug::ColdMeansMissing, FaultKind::Delay, 2, &[Promise::Sleep]),
    (Bug::TimersNotIndexed, FaultKind::Transfer, 2, &[Promise::Timers]),
    (Bug::ViewSkipsColdChanges, FaultKind::Delay, 0, &[Promise::Sleep, Promise::Views]),
    (Bug::FlushBeforeSnapshot, FaultKind::KillAtDisk, 8, &[Promise::Sleep]),
    (Bug::TransferWithoutDeletions, FaultKind::Partition, 3, &[Promise::Sleep]),
    (Bug::UnconvertedLoad, FaultKind::Delay, 1, &[Promise::Sleep, Promise::Upgrades]),
    (Bug::UnreadMeansMissing, FaultKind::Delay, 0, &[Promise::Sleep]),
    (Bug::ReadOutlivesSleep, FaultKind::Delay, 0, &[Promise::Sleep]),
    (Bug::TrialKeepsAction, FaultKind::Delay, 0, &[Promise::Sleep]),
    (Bug::LogIsNeverCompacted, FaultKind::Delay, 0, &[Promise::Liveness]),
    (Bug::DamageStays, FaultKind::BitFlip, 8, &[Promise::Liveness, Promise::Sleep]),
];

/// The number of seeds that are tried for each bug.
const SEEDS_MAX: u64 = 40;

fn broken(bug: Option<Bug>, fault: FaultKind, seed: u64) -> Option<Promise> {
    let run = std::thread::spawn(move || {
        plant(bug);
        sleeping_games(1).with_upgrades().nodes(3).faults([fault]).run_one(seed, &Kept::default(), Looked::default())
    });
    Some(run.join().expect("it does not panic").expect("it can be run").wrong?.promise)
}

#[test]
fn selected_seeds_pass() {
    run_selected_seeds(sleeping_games(1).with_upgrades());
}

mod slow {
    use super::*;

    /// Prints the seed that finds each bug. Enter it in `FOUND` if it is not the first that is tried.
    #[test]
    fn each_planted_bug_is_found_by_its_checker() {
        // `BUGS=Name,Name` selects some.
        let selected = std::env::var("BUGS").ok();
        let is_selected =
            |bug: Bug| selected.as_ref().is_none_or(|names| names.split(',').any(|it| it == format!("{bug:?}")));
        for (bug, fault, from, promises) in FOUND.into_iter().filter(|found| is_selected(found.0)) {
            let finds = |seed: &u64| {
                let found =
                    broken(Some(bug), fault, *seed).inspect(|promise| println!("seed {seed} breaks {promise:?}"));
                found.is_some_and(|promise| promises.contains(&promise))
            };
            let seed = (from..from + SEEDS_MAX).find(finds).unwrap_or_else(|| panic!("{bug:?} is not found"));
            println!("{bug:?} is found by seed {seed}");
        }
    }
}

mod full {
    use super::*;

    #[test]
    fn nothing_is_found_without_a_planted_bug() {
        for (fault, seed) in std::collections::BTreeSet::from(FOUND.map(|(_, fault, seed, _)| (fault, seed))) {
            assert_eq!(broken(None, fault, seed), None, "seed {seed} with {fault}");
        }
    }

    #[test]
    fn a_seed_repeats_its_trace() {
        let hash =
            |seed| sleeping_games(2).run_one(seed, &Kept::default(), Looked::default()).expect("it can be run").hash;
        for seed in 0..2 {
            assert_eq!(hash(seed), hash(seed), "seed {seed}");
        }
    }

    #[test]
    fn seeds_cover_every_event() {
        let passed = sleeping_games(2)
            .faults([FaultKind::KillAtDisk])
            .seeds(0..30)
            .try_run()
            .unwrap_or_else(|failed| panic!("{failed}"));
        for what in ["room loaded", "died in the middle of a snapshot", "woken", "waited for a turn"] {
            assert!(passed.tally.get(what) > 0, "{what} never happened:\n{passed}");
        }
    }
}
