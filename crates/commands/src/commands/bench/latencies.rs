//! Per-thread latency histograms.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use hdrhistogram::Histogram;

/// The number of histograms. Few machines run more worker threads than this; further threads share one.
const SHARDS: usize = 16;

/// The largest recordable latency in nanoseconds: ten minutes.
const NANOS_MAX: u64 = 600_000_000_000;

pub(crate) fn empty() -> Histogram<u64> {
    Histogram::new_with_bounds(1, NANOS_MAX, 3).expect("the bounds are in order")
}

/// Records call latencies in one histogram per thread.
///
/// One per caller would use more memory than the system being measured. A shared one would move between cores on every
/// call, which takes half of the time at a million calls per second.
pub(crate) struct Latencies(Vec<Mutex<Histogram<u64>>>);

impl Latencies {
    pub(crate) fn new() -> Latencies {
        Latencies((0..SHARDS).map(|_| Mutex::new(empty())).collect())
    }

    pub(crate) fn record(&self, took: Duration) {
        static THREADS: AtomicUsize = AtomicUsize::new(0);
        thread_local! { static NTH: usize = THREADS.fetch_add(1, Ordering::Relaxed) % SHARDS }
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        self.0[NTH.with(|nth| *nth)].lock().unwrap_or_else(PoisonError::into_inner).saturating_record(nanos);
    }

    pub(crate) fn total(&self) -> Histogram<u64> {
        let mut total = empty();
        for shard in &self.0 {
            total.add(&*shard.lock().unwrap_or_else(PoisonError::into_inner)).expect("the bounds are the same");
        }
        total
    }
}
