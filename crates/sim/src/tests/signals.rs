//! Signals and purges under faults, and their planted bugs.

use std::time::Duration;

use conflux::bugs::{Bug, plant};
use conflux::{Container, Context, Never, Users};

use crate::actors::purger::purges;
use crate::{FaultKind, Kept, Looked, Promise, Schedule, Simulation};

/// Adds numbers to a secret sum. With `leaks`, its signal gives the sum away.
#[derive(Clone)]
struct Sum {
    leaks: bool,
}

impl Container for Sum {
    type State = u64;
    type Method = u8;
    type Action = u8;
    type Rejection = Never;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, _: &u64, number: u8, _: &Context<'_>) -> Result<Option<u8>, Never> {
        Ok(Some(number))
    }

    fn reduce(&self, sum: &mut u64, number: &u8, _: &Context<'_>) {
        *sum += u64::from(*number);
    }

    fn users(&self) -> Users<u64, u8> {
        let leaks = self.leaks;
        Users::new(|_| true)
            .view("nothing", |_, _, ()| Ok(0))
            .signal("wave", move |sum, _, ()| Ok(Some(if leaks { *sum } else { 0 })))
            .audience(|_, _, _| true)
            .disguise(|_, _, random| random.next_u64() >> 8)
    }
}

fn sums(leaks: bool) -> Simulation<Sum> {
    let adjust = |schedule: &mut Schedule| {
        schedule.asks.retain(|ask| ask.number.is_multiple_of(4));
        for (number, ask) in schedule.asks.iter_mut().enumerate() {
            ask.number = number;
        }
        let settings = &mut schedule.settings;
        settings.election_ms = (600, 1000);
        settings.heartbeat_ms = 100;
        settings.ballast = 0;
    };
    crate::check(Sum { leaks }).calls(|random| random.below(9) as u8).length(Duration::from_secs(12)).adjusted(adjust)
}

/// Each bug, the fault that exposes it, the seed at which the search starts, and the promise that it breaks.
const FOUND: [(Bug, FaultKind, u64, Promise); 5] = [
    (Bug::AudienceAskedOnce, FaultKind::Delay, 0, Promise::SignalAudience),
    (Bug::SignalsReordered, FaultKind::Delay, 0, Promise::SignalOrder),
    (Bug::SignalsOutlivePage, FaultKind::Delay, 0, Promise::SignalEnd),
    (Bug::PurgeKeepsLogFile, FaultKind::Delay, 3, Promise::Erasure),
    (Bug::PurgeForgetsIds, FaultKind::Loss, 8, Promise::ExactlyOnce),
];

#[test]
fn a_signal_that_gives_a_secret_away_is_a_leak() {
    let failed = sums(true).seeds(0..1).try_run().unwrap_err().to_string();
    assert!(failed.contains("the signal wave"), "{failed}");
}

mod slow {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "a bug is planted on a thread of its own")]
    fn each_planted_bug_of_signals_and_purges_is_found() {
        for (bug, fault, from, promise) in FOUND {
            let finds = |seed: &u64| {
                let seed = *seed;
                let run = std::thread::spawn(move || {
                    plant(Some(bug));
                    sums(false).nodes(3).faults([fault]).run_one(seed, &Kept::default(), Looked::default())
                });
                run.join().unwrap().unwrap().wrong.is_some_and(|wrong| wrong.promise == promise)
            };
            let seed = (from..).filter(|seed| purges(*seed) == purges(from)).take(40).find(finds);
            println!("{bug:?} is found by seed {}", seed.unwrap_or_else(|| panic!("{bug:?} is not found")));
        }
    }
}

mod full {
    use super::*;

    #[test]
    fn signals_and_purges_keep_their_rules_under_all_faults() {
        let seeds = std::env::var("CONFLUX_SIGNAL_SEEDS").map_or(2, |count| count.parse().unwrap());
        for seed in (0..).filter(|seed| purges(*seed)).take(seeds) {
            let wrong = sums(false).run_one(seed, &Kept::default(), Looked::default()).unwrap().wrong;
            assert!(wrong.is_none(), "seed {seed}: {wrong:?}");
        }
    }
}
