//! Monitors running code: records which limit it hit and stops it, or only reports that it is slow.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::long;

use crate::base::barrier;
use crate::base::stopwatch::CpuStopwatch;
use crate::world::memory::Memory;

/// How long applying one batch may take before a warning is logged.
const APPLY_REPORT: Duration = Duration::from_secs(5);

/// Running code notifies the node's async runtime that it is blocking the thread after this long, and again each time
/// its running time doubles.
const LONG: Duration = Duration::from_millis(1);

/// The time charged per interrupt check when steps are counted. The fastest steps take about this long, so counting
/// never stops code that the clock would allow.
const COUNTED: Duration = Duration::from_micros(20);

/// When steps are counted, a lookup is charged as one interrupt check, and as one more for this many rows.
const ROWS_PER_CHECK: usize = 64;

/// The limit of CPU time that still applies when steps are counted, because some steps are slow.
const COUNTED_CPU_MAX: Duration = Duration::from_secs(20);

/// Enforces the resource limits on running script code. QuickJS consults it from its error hook, and from its interrupt
/// handler every few thousand steps.
///
/// A limit stays hit until the next run starts, even if the script catches the exception. The effects of a limit must
/// not become part of an outcome.
#[derive(Debug)]
pub(crate) struct ScriptWatchdog {
    memory: Arc<Memory>,
    /// Whether time is measured in interpreter steps: see [`Options::count_steps`](crate::Options::count_steps).
    counts: bool,
    task: Mutex<WatchedRun>,
}

/// One run of script code.
#[derive(Clone, Copy, Debug)]
struct WatchedRun {
    started: CpuStopwatch,
    /// The duration after which the run next reports that it is blocking the thread.
    long_after: Duration,
    /// The time limit. `None` for committed actions, which must not be stopped, or nodes would diverge.
    limit: Option<Duration>,
    /// Whether the warning about a very slow run was logged.
    is_reported: bool,
    /// Number of interrupt checks so far.
    asked: u32,
    /// The real time of the longest lookup, which does not count toward the limit. That lookup may have brought the tables up to
    /// date with the changes of other calls, or the machine may have stalled.
    longest_lookup: Duration,
    /// The real time of all other lookups. It includes their waits for the disk, which take no CPU time.
    other_lookups: Duration,
    /// Number of times that the code was interrupted. More than one means that an interrupt was swallowed.
    stops: u32,
    is_late: bool,
    /// Whether this crate's own cleanup runs, which must not be stopped halfway.
    is_shielded: bool,
    /// The kind of function that overflowed the stack.
    stack: Option<Turn>,
}

/// A resource whose limit can stop script code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ResourceLimit {
    Time,
    Memory,
    Stack,
}

/// The kind of script function that is running. `turn.js` uses the same numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Turn {
    /// The file is loading, or the function is unknown.
    Unknown,
    Method,
    Reducer,
    Invariant,
}

impl Turn {
    pub(crate) fn of(number: u8) -> Turn {
        match number {
            1 => Turn::Method,
            2 => Turn::Reducer,
            3 => Turn::Invariant,
            _ => Turn::Unknown,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hit {
    pub(crate) limit: ResourceLimit,
    /// Whether the code stopped as soon as it hit the limit. Otherwise, what it did afterwards cannot be trusted.
    pub(crate) is_last: bool,
    pub(crate) turn: Turn,
}

impl WatchedRun {
    fn new(limit: Option<Duration>) -> WatchedRun {
        let started = CpuStopwatch::start();
        let long_after = LONG;
        WatchedRun {
            started,
            long_after,
            limit,
            is_reported: false,
            asked: 0,
            longest_lookup: Duration::ZERO,
            other_lookups: Duration::ZERO,
            stops: 0,
            is_late: false,
            is_shielded: false,
            stack: None,
        }
    }
}

impl ScriptWatchdog {
    pub(crate) fn new(memory: Arc<Memory>, counts: bool) -> ScriptWatchdog {
        ScriptWatchdog { memory, counts, task: Mutex::new(WatchedRun::new(None)) }
    }

    /// Starts a run, which is stopped after `limit` or when it hits another limit. With `None` it is never stopped,
    /// and a very slow run is reported once.
    pub(crate) fn start(&self, limit: Option<Duration>) {
        *self.task() = WatchedRun::new(limit);
    }

    /// Runs `work` without the limits on time and memory. It must be bounded, and must run none of the script's code.
    pub(crate) fn shield<T>(&self, work: impl FnOnce() -> T) -> T {
        self.task().is_shielded = true;
        let done = self.memory.without_bound(work);
        self.task().is_shielded = false;
        done
    }

    /// Runs a lookup, and adds its real time to the run.
    pub(crate) fn time_lookup<T>(&self, lookup: impl FnOnce() -> T) -> T {
        let stopwatch = CpuStopwatch::start();
        let found = lookup();
        let time = stopwatch.elapsed();
        let mut task = self.task();
        let longest = task.longest_lookup;
        task.other_lookups += time.min(longest);
        task.longest_lookup = time.max(longest);
        found
    }

    /// Adds the rows that a lookup has visited to the counted steps.
    pub(crate) fn count_rows(&self, rows: usize) {
        let checks = u32::try_from(rows / ROWS_PER_CHECK).unwrap_or(u32::MAX);
        let mut task = self.task();
        task.asked = task.asked.saturating_add(checks);
    }

    /// The interrupt handler. Returns whether the running code must stop.
    pub(crate) fn stops(&self) -> bool {
        let mut task = *self.task();
        if task.is_shielded {
            return false;
        }
        task.asked = task.asked.saturating_add(1);
        let runs = task.started.elapsed();
        if runs >= task.long_after {
            task.long_after *= 2;
            long::goes_on();
        }
        if task.limit.is_none() && runs >= APPLY_REPORT && !task.is_reported {
            task.is_reported = true;
            tracing::warn!("a script has been applying one batch for {APPLY_REPORT:?}; it is still running");
        }
        task.is_late =
            self.is_late(&task) || task.limit.is_some() && self.counts && task.started.has_worked(COUNTED_CPU_MAX);
        let stops = task.limit.is_some() && (task.is_late || self.memory.was_hit() || task.stack.is_some());
        task.stops += u32::from(stops);
        *self.task() = task;
        stops || barrier::has_panicked()
    }

    /// Returns whether the time limit has passed. Native code may go long without an interrupt check, so this is
    /// also called between calls.
    pub(crate) fn is_over(&self) -> bool {
        self.is_late(&self.task())
    }

    fn is_late(&self, task: &WatchedRun) -> bool {
        task.limit.is_some_and(|limit| match self.counts {
            true => COUNTED.saturating_mul(task.asked) >= limit,
            false => task.other_lookups >= limit || task.started.has_worked(limit.saturating_add(task.longest_lookup)),
        })
    }

    /// Returns the duration of the run, estimated from the number of interpreter steps instead of the clock.
    pub(crate) fn counted(&self) -> Duration {
        COUNTED.saturating_mul(self.task().asked)
    }

    pub(crate) fn stack_was_hit(&self, turn: Turn) {
        self.task().stack.get_or_insert(turn);
    }

    /// The limit that was hit since the code started.
    pub(crate) fn hit(&self) -> Option<Hit> {
        let task = *self.task();
        if self.memory.was_hit() {
            Some(Hit { limit: ResourceLimit::Memory, is_last: false, turn: Turn::Unknown })
        } else if let Some(turn) = task.stack {
            Some(Hit { limit: ResourceLimit::Stack, is_last: false, turn })
        } else {
            task.is_late.then_some(Hit { limit: ResourceLimit::Time, is_last: task.stops == 1, turn: Turn::Unknown })
        }
    }

    fn task(&self) -> MutexGuard<'_, WatchedRun> {
        self.task.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
