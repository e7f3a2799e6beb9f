//! Callers that ask for one thing after the other, and how long each took.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::latencies::Latencies;
use crate::usage::{busy, resident_bytes};

/// How long a row is run.
#[derive(Clone, Copy)]
pub(crate) struct Length {
    pub(crate) warm_up: Duration,
    pub(crate) measured: Duration,
}

/// What came of so many callers.
pub(crate) struct Row {
    callers: usize,
    elapsed: Duration,
    latency: Histogram<u64>,
    failed: u64,
    /// How long the processes ran on a core.
    cpu: Option<Duration>,
    memory: Option<u64>,
}

impl Row {
    fn micros(&self, quantile: f64) -> f64 {
        self.latency.value_at_quantile(quantile) as f64 / 1e3
    }

    /// The names are those of `conflux bench --json`.
    pub(crate) fn json(&self) -> Value {
        json!({
            "callers": self.callers,
            "performs_per_second": self.latency.len() as f64 / self.elapsed.as_secs_f64(),
            "p50_us": self.micros(0.5),
            "p99_us": self.micros(0.99),
            "p999_us": self.micros(0.999),
            "failed": self.failed,
            "cores": self.cpu.map(|cpu| cpu.as_secs_f64() / self.elapsed.as_secs_f64()),
            "memory_bytes": self.memory,
        })
    }
}

const WARM_UP: u8 = 0;
const MEASURING: u8 = 1;
const OVER: u8 = 2;

/// Lets `callers` tasks ask, each awaiting its answer before it asks again. `others` are the processes that work for them
/// beside this one.
pub(crate) async fn load<F, A>(callers: usize, length: Length, others: &[u32], ask: impl Fn(usize) -> F) -> Row
where
    F: FnMut() -> A + Send + 'static,
    A: Future<Output = bool> + Send,
{
    let phase = Arc::new(AtomicU8::new(WARM_UP));
    let latencies = Arc::new(Latencies::new());
    let failed = Arc::new(AtomicU64::new(0));
    let mut tasks = JoinSet::new();
    for caller in 0..callers {
        let phase = phase.clone();
        let latencies = latencies.clone();
        let failed = failed.clone();
        let mut ask = ask(caller);
        tasks.spawn(async move {
            loop {
                let begun = Instant::now();
                let answered = ask().await;
                match phase.load(Ordering::Relaxed) {
                    WARM_UP => {}
                    MEASURING if answered => latencies.record(begun.elapsed()),
                    MEASURING => {
                        failed.fetch_add(1, Ordering::Relaxed);
                    }
                    _ => break,
                }
                if !answered {
                    tokio::task::yield_now().await;
                }
            }
        });
    }
    tokio::time::sleep(length.warm_up).await;
    let begun = Instant::now();
    let cpu = busy(others);
    phase.store(MEASURING, Ordering::Relaxed);
    tokio::time::sleep(length.measured).await;
    phase.store(OVER, Ordering::Relaxed);
    let elapsed = begun.elapsed();
    let cpu = busy(others).zip(cpu).map(|(after, before)| after.saturating_sub(before));
    let memory = resident_bytes(others);
    while let Some(ended) = tasks.join_next().await {
        ended.expect("no caller panics");
    }
    Row { callers, elapsed, latency: latencies.total(), failed: failed.load(Ordering::Relaxed), cpu, memory }
}
