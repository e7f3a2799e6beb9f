//! Runs the test container under all faults.
//!
//! To run other seeds:
//! `SIM_SEEDS=1000..2000 cargo nextest run -p conflux-sim --no-capture -E 'test(=tests::seeds::selected_seeds_pass)'`.
//! Add `SIM_MINUTES=5` to limit the time and continue past failing seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use conflux::Container;
use serde_json::Value;

use super::ledger::{Ledger, Method, seeds_of_the_environment};
use crate::{FaultKind, Kept, Looked, Progress, Simulation};

fn ledger(seeds: Range<u64>) -> Simulation<Ledger> {
    let ledger = crate::check(Ledger { wakes: true, upgrades: true }).calls(Method::draw).seeds(seeds).with_upgrades();
    // A run in which all calls fail would keep every promise.
    ledger.fatal_failures(|failure| failure.message.contains("knows the place"))
}

/// The minimum number of performs per seed, regardless of faults.
const PERFORMS_MIN: u64 = 1_000;

/// Seeds that once broke a promise.
const THAT_FAILED: [u64; 39] = [
    4, 5, 8, 15, 19, 21, 34, 58, 1054, 10093, 10126, 10257, 15053, 15149, 15161, 15277, 15319, 15383, 15413, 20645,
    30189, 31202, 31379, 901157, 910214, 3000012, 3000025, 3000057, 4002508, 4003678, 4003875, 4003885, 4006252,
    5000011, 5000270, 6001214, 6007188, 6008570, 940295115,
];

/// The events, besides faults, that the seeds must exercise.
const WANTED: [&str; 37] = [
    "another version at the door",
    "another version on data of this one",
    "answer: closed",
    "answer: conflict",
    "answer: done",
    "answer: failed",
    "answer: never proposed",
    "answer: nothing to do",
    "answer: rejected",
    "answer: unknown",
    "asked again: decided",
    "asked again: forgotten",
    "batch skipped",
    "call dropped",
    "damage found",
    "deploy taken back",
    "died as it opened",
    "died in the middle of a snapshot",
    "id tried again",
    "leader change",
    "linearizable read",
    "old version dropped",
    "predicted",
    "provisional: a tail",
    "session expired",
    "snapshot kept",
    "subscription: reset",
    "subscription: resumed",
    "subscription: slow",
    "unsynced write lost",
    "upgrade",
    "upgrade by a deploy",
    "upgrade cut off",
    "upgrade of a Rust program",
    "upgrade refused",
    "woken",
    "write torn",
];

/// The prefix of the hash in the output for one seed.
const HASH: &str = "hash ";

#[test]
#[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "how long it takes here")]
fn selected_seeds_pass() {
    if let Ok(seed) = std::env::var("SIM_SEED") {
        let kept = std::env::var("SIM_KEPT").unwrap_or_default().parse().expect("SIM_KEPT is a part of a schedule");
        let looked = Looked { messages: std::env::var("SIM_MESSAGES").is_ok(), view: false, print: true };
        let seed = seed.parse().expect("SIM_SEED is a number");
        let run = ledger(0..0).run_one(seed, &kept, looked).expect("it can be run");
        println!("{}{HASH}{:016x}", run.tally, run.hash);
        assert_eq!(run.wrong, None);
        return;
    }
    let seeds = seeds_of_the_environment();
    let begun = std::time::Instant::now();
    if let Ok(minutes) = std::env::var("SIM_MINUTES") {
        let minutes: f64 = minutes.parse().expect("SIM_MINUTES is a number");
        run_seeds(&ledger(0..0), seeds, begun + Duration::from_secs_f64(minutes * 60.0), PERFORMS_MIN);
        return;
    }
    let on_progress = |progress: &Progress| eprintln!("{progress}");
    let passed = ledger(seeds).progress(on_progress).run();
    println!("{passed} in {:?}", begun.elapsed());
    assert!(passed.performs_min >= PERFORMS_MIN, "{} performs in a seed", passed.performs_min);
}

/// Runs seeds until the range or the time is exhausted. Prints each violation and continues.
#[expect(clippy::disallowed_methods, clippy::disallowed_types, reason = "how long it takes here")]
pub(super) fn run_seeds<C: Container>(
    simulation: &Simulation<C>,
    seeds: Range<u64>,
    until: std::time::Instant,
    performs_min: u64,
) {
    let begun = std::time::Instant::now();
    let next = AtomicU64::new(seeds.start);
    let held = AtomicU64::new(0);
    let broken = AtomicU64::new(0);
    let fewest = AtomicU64::new(u64::MAX);
    let work = || {
        while std::time::Instant::now() < until {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return;
            }
            let run = simulation.run_one(seed, &Kept::default(), Looked::default()).expect("it can be run");
            let many = held.fetch_add(1, Ordering::Relaxed) + 1;
            fewest.fetch_min(run.tally.get("perform"), Ordering::Relaxed);
            if let Some(wrong) = run.wrong {
                broken.fetch_add(1, Ordering::Relaxed);
                println!("BROKEN seed {seed}: {wrong}");
            }
            if many.is_multiple_of(20) {
                println!("{many} seeds in {:.0} s, the last is {seed}", begun.elapsed().as_secs_f64());
            }
        }
    };
    let threads = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    std::thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    let many = held.into_inner();
    let broken = broken.into_inner();
    let fewest = fewest.into_inner();
    println!("{many} seeds in {:?}, {fewest} performs in each at least; {broken} break a promise", begun.elapsed());
    assert!(fewest >= performs_min || many == 0, "too few");
    assert_eq!(broken, 0, "`SIM_SEED=N` shows one, and `SIM_SEEDS=N..N+1` shrinks it");
}

mod full {
    use super::*;

    #[test]
    fn all_regression_seeds_pass() {
        for seed in THAT_FAILED {
            let run = ledger(0..0)
                .without_purges()
                .run_one(seed, &Kept::default(), Looked::default())
                .expect("it can be run");
            assert_eq!(run.wrong, None, "seed {seed}; its end:\n{}", run.tail.join("\n"));
            assert!(run.tally.get("perform") >= PERFORMS_MIN, "seed {seed}:\n{}", run.tally);
        }
    }

    /// In this run, a node's clock jumps before the node has caught up, so it takes new requests for very old ones.
    #[test]
    fn a_request_after_a_stall_may_be_unknown_at_once() {
        let run = ledger(0..0).run_one(2_027_010_800_006, &Kept::default(), Looked::default()).expect("it can be run");
        assert_eq!(run.wrong, None);
        assert!(run.tally.get("unknown after a stall") > 0, "{}", run.tally);
    }

    /// Uses enough seeds for every fault to happen, and fails if one does not.
    #[test]
    fn seeds_cover_every_event() {
        let passed = ledger(1060..1090).faults(FaultKind::ALL.iter().copied()).run();
        println!("{passed}");
        for what in WANTED {
            assert!(passed.tally.get(what) > 0, "{what} never happened:\n{passed}");
        }
        assert!(passed.performs_min >= PERFORMS_MIN, "{} performs in a seed", passed.performs_min);
    }

    #[test]
    fn a_seed_repeats_its_trace_in_another_process() {
        // Use the running executable: a rebuild may have replaced the file at its path with one that behaves differently.
        let running = std::path::PathBuf::from("/proc/self/exe");
        let program =
            if running.exists() { running } else { std::env::current_exe().expect("the system says what it runs") };
        for seed in [3, 17] {
            let output = Command::new(&program)
                .args(["--exact", "tests::seeds::selected_seeds_pass", "--nocapture"])
                .env("SIM_SEED", seed.to_string())
                .env("SIM_MESSAGES", "")
                .output()
                .expect("what runs here runs once more");
            let output = String::from_utf8_lossy(&output.stdout).into_owned();
            let there = output.lines().find_map(|line| line.strip_prefix(HASH)).map(str::to_owned);
            let run = |seed| {
                // With every message.
                let looked = Looked { messages: true, ..Looked::default() };
                ledger(0..0).run_one(seed, &Kept::default(), looked).expect("it can be run").hash
            };
            // Run another seed first, to show that process-wide state does not affect a run.
            let _ = run(seed + 1);
            assert_eq!(there, Some(format!("{:016x}", run(seed))), "seed {seed}");
        }
    }

    #[test]
    fn a_seed_repeats_its_trace() {
        let run = || ledger(0..0).run_one(7, &Kept::default(), Looked::default()).expect("it can be run").hash;
        let first = run();
        // A second run on the same thread must not be affected by thread-local state.
        assert_eq!(first, run());
    }

    /// The trace follows the Trace Event Format.
    #[test]
    fn an_exported_trace_has_the_viewer_format() {
        let looked = Looked { messages: true, view: true, print: false };
        let short = ledger(0..0).length(Duration::from_secs(10));
        let run = short.run_one(3, &Kept::default(), looked).expect("it can be run");
        let text = run.view.expect("it was asked for");
        let file: Value = serde_json::from_str(&text).expect("it is JSON");
        let events = file["traceEvents"].as_array().expect("it has events");
        assert_eq!(text.lines().count(), events.len() + 2, "one a line");
        let of = |phase: &'static str| events.iter().filter(move |event| event["ph"] == phase);
        let number = |event: &Value, part: &str| event[part].as_u64().unwrap_or_else(|| panic!("no {part}: {event}"));
        assert!(events.iter().filter(|event| event["ph"] != "M").is_sorted_by_key(|event| number(event, "ts")));

        let lanes: BTreeSet<u64> = of("M").map(|name| number(name, "tid")).collect();
        let mut ends = BTreeMap::new();
        let mut arrows = [BTreeSet::new(), BTreeSet::new()];
        for slice in of("X") {
            let lane = number(slice, "tid");
            let at = number(slice, "ts");
            assert!(lanes.contains(&lane), "its lane has no name: {slice}");
            let end = ends.insert(lane, at + number(slice, "dur"));
            assert!(end.is_none_or(|end| end <= at), "it lies over the one before: {slice}");
            for (side, part) in arrows.iter_mut().zip(["flow_out", "flow_in"]) {
                assert!(
                    slice[part] != true || side.insert(slice["bind_id"].to_string()),
                    "two arrows are one: {slice}"
                );
            }
        }
        let [begin, end] = arrows;
        assert!(begin.len() > 100 && begin == end, "each arrow has both ends");
        let spans = |phase| of(phase).map(|event| event["id2"].to_string()).collect::<BTreeSet<_>>();
        assert!(!spans("b").is_empty() && spans("b") == spans("e"), "what begins ends");
    }
}
