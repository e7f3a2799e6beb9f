//! Measures the cost of a batch in the core, on the leader and on every node:
//! `cargo bench -p conflux-core [part of a name]`.
//!
//! `--count NAME` runs that benchmark once for `cargo xtask instructions`, which counts the instructions in
//! [`measured`].
//!
//! It uses its own small harness, because criterion would add about forty crates for a table of a dozen medians.
#![expect(clippy::disallowed_types, clippy::disallowed_methods, reason = "a benchmark reads the clock")]

#[path = "../tests/it/common/mod.rs"]
#[allow(dead_code, reason = "tests use the rest")]
mod common;

use std::hint::black_box;
use std::time::{Duration, Instant};

use common::{Counter, call, fork, next_batch_at, opened};
use conflux_core::*;

const SAMPLES: usize = 31;
const SAMPLE_AT_LEAST: Duration = Duration::from_millis(10);

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let count = arguments.iter().any(|argument| argument == "--count");
    let filter = arguments.iter().find(|argument| !argument.starts_with('-'));
    let wanted = |name: &str| filter.is_none_or(|filter| name.contains(filter.as_str()));
    let measure = |name: &str, each: u64, setup: &mut dyn FnMut() -> Box<dyn FnMut()>| {
        if count && filter.is_some_and(|filter| name == filter) {
            // Warm up, so that lazy initialization is not counted.
            setup()();
            measured(&mut *setup());
        } else if !count && wanted(name) {
            report(name, each, setup);
        }
    };

    for calls in [1, 64, 1024] {
        let base = opened(Counter);
        let batch = next_batch_at(&mut fork(&base), STAMPS, requests(calls));
        measure(&format!("fork.batch of {calls}"), calls, &mut || {
            let mut fork = fork(&base);
            let mut requests = Some(requests(calls));
            Box::new(move || drop(black_box(fork.batch(2, STAMPS, 7, requests.take().expect("run once"), false))))
        });
        let bytes = batch.encode().expect("it is written");
        measure(&format!("batch.encode of {calls}"), calls, &mut || {
            let batch = batch.clone();
            Box::new(move || drop(black_box(batch.encode())))
        });
        measure(&format!("batch.decode of {calls}"), calls, &mut || {
            let bytes = bytes.clone();
            Box::new(move || drop(black_box(Batch::<Counter>::decode(&bytes))))
        });
        measure(&format!("store.apply of {calls}"), calls, &mut || {
            let mut store = base.clone();
            let batch = batch.clone();
            Box::new(move || {
                let mut outcomes = Vec::new();
                let _ = black_box(store.apply_for(&batch, Some(SessionKey(1)), &mut outcomes));
                black_box(outcomes);
            })
        });
    }
}

/// Instructions are counted by this function's name, so it must not be inlined.
#[inline(never)]
fn measured(run: &mut dyn FnMut()) {
    run();
}

const STAMPS: Stamps = Stamps { time_ms: 1, elapsed: Duration::from_secs(1) };

fn requests(calls: u64) -> Vec<Request<Counter>> {
    // Calls that are submitted together have the same floor.
    (1..=calls).map(|number| call(number, 1, None, 5)).collect()
}

/// Prints the median time, which is robust against other load on the machine. `setup` runs before each run and is not
/// measured.
fn report(name: &str, each: u64, setup: &mut dyn FnMut() -> Box<dyn FnMut()>) {
    let mut once = setup();
    let from = Instant::now();
    once();
    let runs = (SAMPLE_AT_LEAST.as_nanos() / from.elapsed().as_nanos().max(50)).clamp(1, 20_000) as usize;
    let mut nanos: Vec<f64> = (0..SAMPLES)
        .map(|_| {
            let mut prepared: Vec<_> = (0..runs).map(|_| setup()).collect();
            let from = Instant::now();
            for run in prepared.iter_mut() {
                run();
            }
            from.elapsed().as_nanos() as f64 / runs as f64
        })
        .collect();
    nanos.sort_by(f64::total_cmp);
    let median = nanos[SAMPLES / 2];
    let per_call = if each > 1 { format!("{:>10.1} ns a call", median / each as f64) } else { String::new() };
    println!("{name:<48} {:>12.2} us {per_call}", median / 1000.0);
}
