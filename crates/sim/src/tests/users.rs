//! Runs the test container with rooms, views, effects and presence, with and without planted bugs.
//!
//! `selected_seeds_pass` reads the same variables as its namesake in `seeds.rs`.

#![expect(clippy::disallowed_methods, reason = "a bug is planted on a thread of its own")]

use std::time::Duration;

use conflux::bugs::{Bug, plant};
use conflux::{Caller, Container, Encoded, InRoom, Kinds, Rooms};

use super::game::{Game, Method};
use super::ledger::seeds_of_the_environment;
use super::seeds::run_seeds;
use crate::{Failed, FaultKind, Kept, Looked, Promise, Schedule, Simulation};

/// Makes a run cheap. Pages make calls of their own, and much of a run only waits for the grace period of presence.
pub(super) fn make_cheap(schedule: &mut Schedule) {
    thin_out(schedule, 12);
}

/// Keeps one in `step` requests, and lets the nodes send fewer heartbeats.
pub(super) fn thin_out(schedule: &mut Schedule, step: usize) {
    schedule.asks.retain(|ask| ask.number.is_multiple_of(step));
    for (number, ask) in schedule.asks.iter_mut().enumerate() {
        ask.number = number;
    }
    let settings = &mut schedule.settings;
    settings.election_ms = (600, 1000);
    settings.heartbeat_ms = 100;
    settings.ballast = 0;
}

fn games(leaks: bool) -> Simulation<Rooms<Game>> {
    let simulation = crate::check(Rooms::new(Game { leaks })).calls(Method::draw);
    simulation.length(Duration::from_secs(16)).adjusted(make_cheap).fatal_failures(|_| true)
}

/// Each bug, the fault that exposes it, the seed at which the search starts, and the promises that may be broken.
const FOUND: [(Bug, FaultKind, u64, &[Promise]); 12] = [
    (Bug::LeaderAdmitsInternal, FaultKind::Delay, 0, &[Promise::Callers]),
    (Bug::PageCallsOutOfOrder, FaultKind::LeaderAlone, 1, &[Promise::PageOrder]),
    (Bug::PageWithoutCatchUp, FaultKind::Partition, 1, &[Promise::Views]),
    (Bug::CutOffNodeServes, FaultKind::LeaderAlone, 1, &[Promise::CutOff]),
    (Bug::AnswerBeforeView, FaultKind::Delay, 0, &[Promise::ViewsBeforeAnswers]),
    (Bug::EffectBeforeCommit, FaultKind::Delay, 0, &[Promise::Effects]),
    (Bug::ClosedEffectRecorded, FaultKind::Delay, 0, &[Promise::Effects]),
    (Bug::IdleRoomsForgotten, FaultKind::Transfer, 2, &[Promise::Timers, Promise::Effects, Promise::Rooms]),
    (Bug::RoomEndsWithEffects, FaultKind::Delay, 0, &[Promise::Rooms]),
    (Bug::PresenceGapIgnored, FaultKind::Loss, 7, &[Promise::Presence]),
    (Bug::PresenceWithoutGrace, FaultKind::Transfer, 0, &[Promise::Presence]),
    (Bug::AddressNeverPays, FaultKind::Delay, 8, &[Promise::Shares]),
];

/// The number of seeds that are tried for each bug.
const SEEDS_MAX: u64 = 60;

fn broken(bug: Option<Bug>, fault: FaultKind, seed: u64) -> Option<Promise> {
    let run = std::thread::spawn(move || {
        plant(bug);
        games(false).nodes(3).faults([fault]).run_one(seed, &Kept::default(), Looked::default())
    });
    Some(run.join().expect("it does not panic").expect("it can be run").wrong?.promise)
}

#[test]
fn a_leak_after_presence_calls_names_its_room() {
    let Err(Failed::Broken(broken)) = games(true).seeds(0..3).threads(1).try_run() else { panic!("it leaks") };
    let report = broken.to_string();
    assert!(report.contains("\n  :room r") && report.contains("\n  presence [\"u"), "{report}");
}

/// In this run, the leader fails a page's call without running it, and the page loses that answer.
#[test]
fn a_refused_call_counts_in_the_order_of_its_page() {
    let kept = "faults=4;asks=7".parse().expect("it is a part of a schedule");
    let run = games(false).run_one(86_000_027, &kept, Looked::default());
    assert_eq!(run.expect("it can be run").wrong, None);
}

#[test]
fn selected_seeds_pass() {
    run_selected_seeds(games(false));
}

/// Runs the seeds that the environment selects.
#[expect(clippy::disallowed_types, reason = "how long it takes here")]
pub(super) fn run_selected_seeds<C: Container>(simulation: Simulation<C>) {
    if let Ok(seed) = std::env::var("SIM_SEED") {
        let kept = std::env::var("SIM_KEPT").unwrap_or_default().parse().expect("SIM_KEPT is a part of a schedule");
        let looked = Looked { messages: std::env::var("SIM_MESSAGES").is_ok(), view: false, print: true };
        let run = simulation.run_one(seed.parse().expect("SIM_SEED is a number"), &kept, looked);
        assert_eq!(run.expect("it can be run").wrong, None);
        return;
    }
    // The report of a failure names this variable, which only `run` reads.
    if std::env::var_os(crate::simulation::AGAIN).is_some() {
        return println!("{}", simulation.run());
    }
    let seeds = seeds_of_the_environment();
    if let Ok(minutes) = std::env::var("SIM_MINUTES") {
        let minutes: f64 = minutes.parse().expect("SIM_MINUTES is a number");
        return run_seeds(&simulation, seeds, std::time::Instant::now() + Duration::from_secs_f64(minutes * 60.0), 1);
    }
    println!("{}", simulation.seeds(seeds).try_run().unwrap_or_else(|failed| panic!("{failed}")));
}

mod slow {
    use super::*;

    /// Prints the seed that finds each bug. Enter it in `FOUND` if it is not the first that is tried.
    #[test]
    fn each_planted_bug_is_found_by_its_checker() {
        for (bug, fault, from, promises) in FOUND {
            let finds = |seed: &u64| broken(Some(bug), fault, *seed).is_some_and(|promise| promises.contains(&promise));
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
    fn seeds_cover_every_event() {
        let passed = games(false).seeds(0..100).try_run().unwrap_or_else(|failed| panic!("{failed}"));
        let wanted = [
            "effect: final error after receipt",
            "effect: leader killed after receipt",
            "effect: received again",
            "outbox: a receipt has answered",
            "outbox: away until its request ids expire",
            "page: claims renewed",
            "page: ended by its node",
            "page: internal method",
            "page: moved with open calls",
            "page: slept",
            "page: view closed",
            "woken",
        ];
        for what in wanted {
            assert!(passed.tally.get(what) > 0, "{what} never happened:\n{passed}");
        }
    }

    /// The leader gathers calls only after a batch with calls from many users.
    #[test]
    fn many_users_call_at_once() {
        let users = (4..=40).map(|nth| Caller::new(&format!("u{nth}")).expect("it is a valid id"));
        let simulation = users.fold(games(false), Simulation::user);
        simulation.seeds(0..6).try_run().unwrap_or_else(|failed| panic!("{failed}"));
    }

    /// In about one run of thirty, a founder is unreachable when the first leader chooses the format level.
    #[test]
    fn seeds_cover_every_event_without_rooms() {
        let draw = |random: &mut conflux::Random| match Method::draw(random).value() {
            Some(Method::Visit(_)) | None => Method::Mail,
            Some(method) => method.clone(),
        };
        let simulation =
            crate::check(Game { leaks: false }).calls(draw).length(Duration::from_secs(16)).adjusted(make_cheap);
        simulation.seeds(100..200).try_run().unwrap_or_else(|failed| panic!("{failed}"));
    }

    #[test]
    fn kinds_of_room_keep_every_promise() {
        let kinds = (0..6).fold(Kinds::new(), |kinds, nth| kinds.kind(&format!("r{nth}"), Game { leaks: false }));
        let draw = |random: &mut conflux::Random| {
            let call = Method::draw(random);
            InRoom::new(call.room().unwrap(), Encoded::new(call.value().unwrap()).unwrap())
        };
        let simulation =
            crate::check(kinds.build().unwrap()).calls(draw).length(Duration::from_secs(16)).adjusted(make_cheap);
        simulation.fatal_failures(|_| true).seeds(0..4).try_run().unwrap_or_else(|failed| panic!("{failed}"));
    }

    /// In this run a room is removed, and created again just before the grace period of its viewers ends.
    #[test]
    fn a_room_that_is_created_again_gets_no_earlier_users() {
        assert_eq!(games(false).run_one(7376, &Kept::default(), Looked::default()).expect("it can be run").wrong, None);
    }

    /// In this run a leader delays the purge of its log for a paused follower, and then loses its leadership.
    #[test]
    fn a_former_leader_completes_its_purge() {
        assert_eq!(
            games(false).run_one(7_000_628, &Kept::default(), Looked::default()).expect("it can be run").wrong,
            None
        );
    }

    /// In this run a node fails to delete its previous snapshot during a purge.
    #[test]
    fn a_purge_removes_a_snapshot_that_an_error_has_left() {
        let kept = "faults=0-1,5,7;asks=2-3,13,17,22-23".parse().unwrap();
        assert_eq!(games(false).run_one(1_798_715_665_173, &kept, Looked::default()).unwrap().wrong, None);
    }
}
