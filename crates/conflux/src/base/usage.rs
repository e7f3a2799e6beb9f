//! Finds the rooms, methods and views that took the most time recently.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::long;
use smol_str::SmolStr;
use tokio::time::Instant;

use crate::base::lookup::Lookup;

/// Times are summed in periods of this length. A report covers the current period and the one before it.
const PERIOD: Duration = Duration::from_secs(5);

/// A table that reaches this many names drops the half with the least time.
const NAMES_MAX: usize = 512;

const REPORTED_MAX: usize = 5;
const VIEWS_REPORTED_MAX: usize = 64;

/// The rooms, methods and views on which a node spent the most time in the last five to ten seconds. There are at most
/// five rooms, five methods and 64 views, the busiest first.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Busiest {
    /// By the time of their methods, reducers and views, and of the functions that list their timers, effects and users.
    pub rooms: Vec<Busy>,
    /// Each includes the reducer for its action. Only the leader runs methods.
    pub methods: Vec<Busy>,
    /// The views that ran for this node's pages.
    pub views: Vec<Busy>,
}

/// A room, method or view, and the time that it took.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Busy {
    /// Its name.
    pub name: String,
    /// Its share of the elapsed time. 1 equals one processor.
    pub share: f64,
    /// How often it ran. Only views have this.
    pub runs: Option<Runs>,
}

/// How often a view ran recently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Runs {
    /// The number of runs.
    pub count: u64,
    /// The number of runs that were skipped, because nothing that the view had read had changed.
    pub skipped: u64,
    /// The mean time of a run.
    pub mean: Duration,
}

/// Measures synchronous work on one thread, without the time for which the container reports that it only waited.
#[derive(Clone, Copy)]
pub(crate) struct WorkStopwatch {
    /// When the stopwatch was started.
    pub(crate) at: Instant,
    waited: Duration,
    pretended: Duration,
}

impl WorkStopwatch {
    pub(crate) fn start() -> WorkStopwatch {
        WorkStopwatch { at: Instant::now(), waited: long::total_waited(), pretended: long::total_pretended() }
    }

    /// Returns a reading of a clock that a test controls.
    #[cfg(test)]
    pub(crate) fn at(at: Instant) -> WorkStopwatch {
        WorkStopwatch { at, waited: Duration::ZERO, pretended: Duration::ZERO }
    }

    /// Returns the time used between the starts of this stopwatch and of a `later` one.
    pub(crate) fn until(self, later: WorkStopwatch) -> Duration {
        self.passed(later).saturating_sub(later.waited.saturating_sub(self.waited))
    }

    /// Like [`until`](Self::until), including the time for which the container waited.
    pub(crate) fn passed(self, later: WorkStopwatch) -> Duration {
        later.at - self.at + later.pretended.saturating_sub(self.pretended)
    }
}

/// The work of one name.
#[derive(Clone, Copy, Default)]
struct Sum {
    time: Duration,
    runs: u64,
    skips: u64,
}

impl std::ops::AddAssign for Sum {
    fn add_assign(&mut self, other: Sum) {
        *self = Sum { time: self.time + other.time, runs: self.runs + other.runs, skips: self.skips + other.skips };
    }
}

/// The time that each name took.
#[derive(Default)]
pub(crate) struct Times(Lookup<SmolStr, Sum>);

impl Times {
    pub(crate) fn add(&mut self, name: &str, time: Duration) {
        self.add_sum(name, Sum { time, ..Sum::default() });
    }

    pub(crate) fn add_run(&mut self, name: &str, time: Duration) {
        self.add_sum(name, Sum { time, runs: 1, skips: 0 });
    }

    pub(crate) fn add_skip(&mut self, name: &str) {
        self.add_sum(name, Sum { skips: 1, ..Sum::default() });
    }

    fn add_sum(&mut self, name: &str, added: Sum) {
        if let Some(sum) = self.0.get_mut(name) {
            *sum += added;
            return;
        }
        if self.0.len() >= NAMES_MAX {
            let mut times = Vec::from_iter(self.0.values().map(|sum| sum.time));
            let median = *times.select_nth_unstable(NAMES_MAX / 2).1;
            self.0.retain(|_, sum| sum.time > median);
        }
        self.0.insert(name.into(), added);
    }
}

/// The times of one period.
#[derive(Default)]
pub(crate) struct Period {
    pub(crate) rooms: Times,
    pub(crate) methods: Times,
    pub(crate) views: Times,
}

/// The start of the current period, that period, and the one before it unless the node is younger.
type Periods = (Instant, Period, Option<Period>);

pub(crate) struct Usage(Mutex<Periods>);

impl Default for Usage {
    fn default() -> Self {
        Usage(Mutex::new((Instant::now(), Period::default(), None)))
    }
}

impl Usage {
    fn periods(&self, now: Instant) -> MutexGuard<'_, Periods> {
        let mut guard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (begun, current, previous) = &mut *guard;
        let age = now.saturating_duration_since(*begun);
        if age >= 2 * PERIOD {
            *guard = (now, Period::default(), Some(Period::default()));
        } else if age >= PERIOD {
            *begun += PERIOD;
            *previous = Some(std::mem::take(current));
        }
        guard
    }

    pub(crate) fn record(&self, now: Instant, add: impl FnOnce(&mut Period)) {
        add(&mut self.periods(now).1);
    }

    pub(crate) fn busiest(&self, now: Instant) -> Busiest {
        let (begun, current, previous) = &*self.periods(now);
        let elapsed = now.saturating_duration_since(*begun) + previous.as_ref().map_or(Duration::ZERO, |_| PERIOD);
        let list = |times: fn(&Period) -> &Times, most: usize| {
            let mut sums: BTreeMap<&str, Sum> = BTreeMap::new();
            for (name, sum) in previous.iter().chain([current]).flat_map(|period| &times(period).0) {
                *sums.entry(name).or_default() += *sum;
            }
            let mut sums =
                Vec::from_iter(sums.into_iter().filter(|(_, sum)| !sum.time.is_zero() || sum.runs + sum.skips > 0));
            sums.sort_by_key(|(_, sum)| std::cmp::Reverse(sum.time));
            let busy = |(name, Sum { time, runs, skips }): (&str, Sum)| {
                let mean = time.checked_div(runs.try_into().unwrap_or(u32::MAX)).unwrap_or_default();
                Busy {
                    name: name.into(),
                    share: time.div_duration_f64(elapsed.max(Duration::from_secs(1))),
                    runs: (runs + skips > 0).then_some(Runs { count: runs, skipped: skips, mean }),
                }
            };
            sums.into_iter().take(most).map(busy).collect()
        };
        Busiest {
            rooms: list(|it| &it.rooms, REPORTED_MAX),
            methods: list(|it| &it.methods, REPORTED_MAX),
            views: list(|it| &it.views, VIEWS_REPORTED_MAX),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_busy_room_is_found_among_many_and_then_forgotten() {
        let usage = Usage::default();
        let begun = Instant::now();
        for ms in 0..8000 {
            usage.record(begun + Duration::from_millis(ms), |period| {
                period.rooms.add("busy", Duration::from_micros(500));
                period.rooms.add(&format!("room {ms}"), Duration::from_micros(20));
            });
        }
        let rooms = usage.busiest(begun + Duration::from_secs(8)).rooms;
        assert_eq!((rooms.len(), &*rooms[0].name), (REPORTED_MAX, "busy"));
        assert!((rooms[0].share - 0.5).abs() < 1e-9, "{rooms:?}");
        assert_eq!(usage.busiest(begun + Duration::from_secs(15)), Busiest::default());
    }
}
