//! Runs one benchmark measurement (a row of the results): a number of callers, for a fixed time or number of calls.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use conflux::{Done, Node, PerformError};
use conflux_core::Container;
use hdrhistogram::Histogram;
use tokio::task::JoinSet;

use super::latencies::Latencies;
use crate::commands::bench::resource_usage::{busy, resident_bytes};

/// A benchmark measures how long calls wait, so a long queue must not count as an overload.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How often memory use is sampled during a measurement with a fixed number of calls.
const POINTS: u64 = 10;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Length {
    /// Ends after `measured`, which follows a warm-up.
    Time { warm_up: Duration, measured: Duration },
    /// Ends after this many calls, all of which are measured.
    Performs(u64),
}

/// The measurements for one number of callers.
#[derive(Debug)]
pub(crate) struct BenchRow {
    pub(crate) callers: usize,
    pub(crate) elapsed: Duration,
    /// The latency of each call, in nanoseconds.
    pub(crate) latency: Histogram<u64>,
    /// The number of failed calls.
    pub(crate) failed: u64,
    pub(crate) failure: Option<String>,
    /// The number of calls that produced no action.
    pub(crate) idle: u64,
    pub(crate) refusal: Option<String>,
    /// The CPU time that the processes used during the measurement; `None` if the system does not report it.
    pub(crate) busy: Option<Duration>,
    pub(crate) memory: Option<u64>,
    /// Memory samples: the number of calls answered so far, and the resident bytes at that point.
    pub(crate) points: Vec<(u64, Option<u64>)>,
}

/// Runs `callers` tasks, spread over `nodes`, that each perform `method` one call at a time. `others` holds the process
/// ids of the nodes in child processes.
pub(crate) async fn run<C: Container>(
    nodes: &[Node<C>],
    method: &C::Method,
    callers: usize,
    length: Length,
    others: Vec<u32>,
) -> BenchRow {
    let run = Arc::new(BenchRun::new(length, others));
    let mut tasks = JoinSet::new();
    let mut begun = (Instant::now(), busy(&run.others));
    for node in nodes.iter().cycle().take(callers) {
        tasks.spawn(call(node.clone(), method.clone(), run.clone()));
    }
    if let Length::Time { warm_up, measured } = length {
        tokio::time::sleep(warm_up).await;
        begun = (Instant::now(), busy(&run.others));
        run.enter(Phase::Measuring);
        tokio::time::sleep(measured).await;
        run.enter(Phase::Over);
    }
    let mut over = (Instant::now(), busy(&run.others));
    // Await outstanding calls without measuring them, so that the next row starts with idle nodes.
    while let Some(ended) = tasks.join_next().await {
        if let Err(panic) = ended.map_err(tokio::task::JoinError::try_into_panic) {
            std::panic::resume_unwind(panic.expect("no caller is cancelled"));
        }
    }
    if let Length::Performs(_) = length {
        over = (Instant::now(), busy(&run.others));
    }
    let busy = over.1.zip(begun.1).map(|(after, before)| after.saturating_sub(before));
    run.row(callers, over.0 - begun.0, busy)
}

async fn call<C: Container>(node: Node<C>, method: C::Method, run: Arc<BenchRun>) {
    while run.should_continue() {
        let begun = Instant::now();
        let end = match node.perform(method.clone()).timeout(CALL_TIMEOUT).await {
            Ok(Done { action: Some(_), .. }) => CallEnd::Action,
            Ok(_) => CallEnd::Nothing,
            Err(error @ PerformError::Rejected { .. }) => CallEnd::Refused(error.to_string()),
            Err(error) => CallEnd::Failed(error.to_string()),
        };
        let failed = matches!(end, CallEnd::Failed(_));
        run.record(begun.elapsed(), end);
        if failed {
            // A caller that fails immediately must not starve the others.
            tokio::task::yield_now().await;
        }
    }
}

/// The way in which one measured call ended.
enum CallEnd {
    Action,
    Nothing,
    Refused(String),
    Failed(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
enum Phase {
    WarmUp,
    Measuring,
    Over,
}

/// The counters that the callers of one measurement share.
struct BenchRun {
    phase: AtomicU8,
    /// The number of calls started so far. Counted only if the measurement has a fixed number of calls.
    begun: AtomicU64,
    limit: Option<u64>,
    answered: AtomicU64,
    latencies: Latencies,
    /// The number of failed calls, and the first error.
    failures: Mutex<(u64, Option<String>)>,
    /// The number of calls that produced no action.
    idle: AtomicU64,
    refusal: OnceLock<String>,
    points: Mutex<Vec<(u64, Option<u64>)>>,
    /// Child processes whose resource usage is included.
    others: Vec<u32>,
}

impl BenchRun {
    fn new(length: Length, others: Vec<u32>) -> BenchRun {
        let (phase, limit) = match length {
            Length::Time { .. } => (Phase::WarmUp, None),
            Length::Performs(limit) => (Phase::Measuring, Some(limit)),
        };
        BenchRun {
            phase: AtomicU8::new(phase as u8),
            begun: AtomicU64::new(0),
            limit,
            answered: AtomicU64::new(0),
            latencies: Latencies::new(),
            failures: Mutex::default(),
            idle: AtomicU64::new(0),
            refusal: OnceLock::new(),
            points: Mutex::default(),
            others,
        }
    }

    fn enter(&self, phase: Phase) {
        self.phase.store(phase as u8, Ordering::Relaxed);
    }

    fn should_continue(&self) -> bool {
        match self.limit {
            Some(limit) => self.begun.fetch_add(1, Ordering::Relaxed) < limit,
            None => self.phase.load(Ordering::Relaxed) != Phase::Over as u8,
        }
    }

    fn record(&self, took: Duration, end: CallEnd) {
        if self.phase.load(Ordering::Relaxed) != Phase::Measuring as u8 {
            return;
        }
        match end {
            CallEnd::Action => self.latencies.record(took),
            CallEnd::Nothing | CallEnd::Refused(_) => {
                self.latencies.record(took);
                self.idle.fetch_add(1, Ordering::Relaxed);
                if let CallEnd::Refused(why) = end {
                    self.refusal.get_or_init(|| why);
                }
            }
            CallEnd::Failed(failure) => {
                let mut failures = self.failures.lock().unwrap_or_else(PoisonError::into_inner);
                failures.0 += 1;
                failures.1.get_or_insert(failure);
            }
        }
        if let Some(limit) = self.limit {
            let answered = self.answered.fetch_add(1, Ordering::Relaxed) + 1;
            if answered * POINTS / limit > (answered - 1) * POINTS / limit {
                self.points
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .push((answered, resident_bytes(&self.others)));
            }
        }
    }

    fn row(&self, callers: usize, elapsed: Duration, busy: Option<Duration>) -> BenchRow {
        let (failed, failure) = self.failures.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let mut points = std::mem::take(&mut *self.points.lock().unwrap_or_else(PoisonError::into_inner));
        points.sort_unstable();
        BenchRow {
            callers,
            elapsed,
            latency: self.latencies.total(),
            failed,
            failure,
            idle: self.idle.load(Ordering::Relaxed),
            refusal: self.refusal.get().cloned(),
            busy,
            memory: resident_bytes(&self.others),
            points,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_stops_at_its_limit_with_ten_points_at_most() {
        for limit in [1, 3, 10, 1_000] {
            let run = BenchRun::new(Length::Performs(limit), vec![]);
            while run.should_continue() {
                run.record(Duration::from_micros(5), CallEnd::Action);
            }
            let row = run.row(1, Duration::from_secs(1), None);
            assert_eq!(row.latency.len(), limit);
            assert_eq!(row.points.len() as u64, limit.min(POINTS));
            assert_eq!(row.points.last().map(|point| point.0), Some(limit));
        }
    }

    #[test]
    fn only_answers_during_the_measurement_count() {
        let run = BenchRun::new(Length::Time { warm_up: Duration::ZERO, measured: Duration::ZERO }, vec![]);
        run.record(Duration::from_micros(1), CallEnd::Action);
        run.enter(Phase::Measuring);
        run.record(Duration::from_micros(2), CallEnd::Refused("full".into()));
        run.record(Duration::from_micros(2), CallEnd::Failed("no leader".into()));
        run.enter(Phase::Over);
        run.record(Duration::from_micros(3), CallEnd::Nothing);
        assert!(!run.should_continue());
        let row = run.row(4, Duration::from_secs(1), None);
        assert_eq!((row.latency.len(), row.failed, row.failure.as_deref()), (1, 1, Some("no leader")));
        assert_eq!((row.idle, row.refusal.as_deref()), (1, Some("full")));
    }
}
