//! Shows that the simulation can fail: each planted bug is detected with a known seed.
//!
//! `BUGS=all cargo nextest run -p conflux-sim --profile slow --no-capture each_bug_is_found` counts the seeds needed to
//! find each bug.
//! `BUGS=StaleRead,NoChainCheck` selects bugs, and `BUGS_FROM=20` sets the first seed. `users.rs` has the bugs that need
//! users, rooms or effects.

#![expect(clippy::disallowed_methods, reason = "a bug is planted on a thread of its own")]

use std::time::Duration;

use conflux::bugs::{Bug, plant};

use super::ledger::{Ledger, Method};
use crate::{Kept, Looked, Promise, Simulation, Wrong};

fn ledger() -> Simulation<Ledger> {
    crate::check(Ledger::default()).calls(Method::draw).length(Duration::from_secs(60)).without_purges()
}

/// Runs a seed with a planted bug and returns the violation, or an error if the bug breaks the engine itself.
fn found(bug: Option<Bug>, seed: u64) -> Option<Result<Wrong, String>> {
    // Bugs are planted per thread, so each run gets its own.
    let run = std::thread::spawn(move || {
        plant(bug);
        ledger().run_one(seed, &Kept::default(), Looked::default())
    });
    match run.join() {
        Ok(Ok(run)) => run.wrong.map(Ok),
        Ok(Err(error)) => Some(Err(error)),
        Err(_) => Some(Err("it panics".into())),
    }
}

/// Each bug, a seed that finds it, and the promise reported as broken.
const FOUND: [(Bug, u64, Promise); 23] = [
    (Bug::NoChainCheck, 0, Promise::ExactValidation),
    (Bug::SessionsLostInSnapshot, 0, Promise::Liveness),
    (Bug::SessionsExpireByLocalClock, 0, Promise::Liveness),
    (Bug::DoubleApplyAfterRestart, 0, Promise::OneHistory),
    (Bug::RejectionBeforeItsBatch, 0, Promise::HonestRejections),
    (Bug::VoteBeforeSync, 2, Promise::OneVote),
    (Bug::VoteBehindLog, 0, Promise::OneVote),
    (Bug::AppendBeforeSync, 1, Promise::QuorumDurability),
    (Bug::HoleAfterTruncate, 3, Promise::OrderOfIndexes),
    (Bug::StaleAppendTruncates, 2, Promise::OrderOfIndexes),
    (Bug::DamageTakenForTear, 3, Promise::WholeDisks),
    (Bug::SnapshotWithoutMembership, 0, Promise::Liveness),
    (Bug::SnapshotIndexAhead, 1, Promise::Reads),
    (Bug::OlderSnapshotOverNewer, 12, Promise::OrderOfIndexes),
    (Bug::StaleRead, 3, Promise::HonestRejections),
    (Bug::ProvisionalWithoutTail, 14, Promise::Provisional),
    (Bug::UnknownSentAnew, 3, Promise::ExactlyOnce),
    (Bug::GapAtSnapshot, 0, Promise::Subscriptions),
    (Bug::NoUpToDateCheck, 3, Promise::LeaderCompleteness),
    (Bug::StaleAcknowledgement, 0, Promise::HostileBytes),
    (Bug::ApplyBeforeCommit, 0, Promise::Subscriptions),
    (Bug::IncarnationOfTheName, 0, Promise::SafeMembership),
    (Bug::IdleTimeLost, 30, Promise::Timers),
];

/// Searches for a seed that finds each of the `wanted` bugs, and prints a table.
fn count_seeds(wanted: &str) {
    let is_known = |name| name == "all" || FOUND.iter().any(|(bug, ..)| format!("{bug:?}") == name);
    assert!(wanted.split(',').all(is_known), "BUGS names a bug that this test does not plant: {wanted}");
    let from = std::env::var("BUGS_FROM").map_or(0, |from| from.parse().expect("BUGS_FROM is a number"));
    for (bug, ..) in FOUND {
        let name = format!("{bug:?}");
        if wanted != "all" && !wanted.split(',').any(|wanted| wanted == name) {
            continue;
        }
        let by = (from..100).find_map(|seed| {
            eprintln!("{name}: seed {seed}");
            Some((seed, found(Some(bug), seed)?))
        });
        match by {
            Some((seed, wrong)) => println!("| `{name}` | {} | {wrong:?} |", seed + 1),
            None => panic!("no seed from {from} to 99 finds {name}"),
        }
    }
}

mod slow {
    use super::*;

    #[test]
    fn each_bug_is_found() {
        if let Ok(wanted) = std::env::var("BUGS") {
            return count_seeds(&wanted);
        }
        // A change to the engine's timing moves several bugs to other seeds, so the test names all of them.
        let mut missed = Vec::new();
        for (bug, seed, promise) in FOUND {
            let wrong = found(Some(bug), seed).map(|wrong| wrong.map(|wrong| wrong.promise));
            if wrong != Some(Ok(promise)) {
                missed.push(format!("{bug:?} by seed {seed}: expected {promise:?}, got {wrong:?}"));
            }
        }
        assert!(missed.is_empty(), "{}", missed.join("\n"));
    }
}

mod full {
    use super::*;

    /// The same seeds pass without a planted bug, so the bugs cause the violations.
    #[test]
    fn nothing_is_found_without_a_planted_bug() {
        let seeds: std::collections::BTreeSet<u64> = FOUND.iter().map(|(_, seed, _)| *seed).collect();
        for seed in seeds {
            assert_eq!(found(None, seed), None, "seed {seed}");
        }
    }
}
