//! Counts the runs of each of the application's functions on this node, by outcome and by duration.

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use conflux_core::addressing::kinds;
use conflux_core::{Container, RoomName, room_kind};
use serde::{Deserialize, Serialize};
use smol_str::SmolStr;

use crate::base::failures::FunctionType;
use crate::base::histogram::{Distribution, TIME_BOUNDS_US};

/// The number of functions that are counted under their own names. Each name adds about twenty series to the metrics.
const FUNCTIONS_MAX: usize = 256;

/// The name of the functions that have no declared name, or no series of their own.
pub(crate) const OTHER: &str = "(other)";

/// The way in which a run has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The function has returned.
    Done,
    /// The function has refused its caller on purpose.
    Rejected,
    /// The function has thrown an error, or a limit has stopped it.
    Failed,
}

/// The name of a function in reports and metrics. It is displayed as `kind.name`, or as `name` without a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FunctionName<'a> {
    pub(crate) kind: Option<&'a str>,
    pub(crate) name: &'a str,
}

impl<'a> FunctionName<'a> {
    /// Names the function `name` of a room. The kind is left out unless the container declares it.
    pub(crate) fn in_room<C: Container>(container: &'a C, room: Option<&RoomName>, name: &'a str) -> Self {
        let kind = room_kind::find(kinds(container), room).map(|kind| kind.name.as_str());
        FunctionName { kind, name }
    }
}

impl fmt::Display for FunctionName<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Some(kind) => write!(formatter, "{kind}.{}", self.name),
            None => formatter.write_str(self.name),
        }
    }
}

/// The runs of one function.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RunCounts {
    /// The number of runs that have returned.
    pub done: u64,
    /// The number of runs that have refused their callers.
    pub rejected: u64,
    /// The number of runs that have failed.
    pub failed: u64,
    /// The time of all runs.
    pub time: Duration,
    /// The number of runs up to each of `TIME_BOUNDS_US`, and above the last.
    buckets: [u64; TIME_BOUNDS_US.len() + 1],
}

impl RunCounts {
    fn add_runs(&mut self, outcome: Outcome, took: Duration, count: u32) {
        self.time = self.time.saturating_add(took.saturating_mul(count));
        let count = u64::from(count);
        match outcome {
            Outcome::Done => self.done += count,
            Outcome::Rejected => self.rejected += count,
            Outcome::Failed => self.failed += count,
        }
        let took_us = took.as_micros();
        self.buckets[TIME_BOUNDS_US.partition_point(|bound| u128::from(*bound) < took_us)] += count;
    }

    fn add(&mut self, other: &RunCounts) {
        let outcomes =
            [(&mut self.done, &other.done), (&mut self.rejected, &other.rejected), (&mut self.failed, &other.failed)];
        for (count, added) in outcomes.into_iter().chain(self.buckets.iter_mut().zip(&other.buckets)) {
            *count = count.saturating_add(*added);
        }
        self.time = self.time.saturating_add(other.time);
    }

    /// Estimates the duration that a `share` of the runs have not exceeded. Like Prometheus, it assumes that the runs of a bucket
    /// are spread evenly, and never exceeds the last bound.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "the result is an estimate")]
    pub fn quantile(&self, share: f64) -> Duration {
        let counts = self.buckets.map(|count| count as f64);
        let mut rank = share.clamp(0.0, 1.0) * counts.iter().sum::<f64>();
        let mut lower = Duration::ZERO;
        for (bound, count) in TIME_BOUNDS_US.iter().zip(counts) {
            let upper = Duration::from_micros(*bound);
            if rank <= count {
                return lower + upper.saturating_sub(lower).mul_f64(rank / count.max(1.0));
            }
            rank -= count;
            lower = upper;
        }
        lower
    }

    /// Returns the durations of the runs, in microseconds.
    #[must_use]
    pub fn durations(&self) -> Distribution {
        let sum = u64::try_from(self.time.as_micros()).unwrap_or(u64::MAX);
        Distribution { bounds: TIME_BOUNDS_US, counts: self.buckets.to_vec(), sum }
    }
}

/// A function with its runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CountedFunction {
    /// The function's type.
    pub function_type: FunctionType,
    /// The function's name.
    pub function: String,
    /// Its runs.
    pub runs: RunCounts,
}

/// The runs of the functions on all members of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FunctionList {
    /// The functions that have run, by type and name.
    pub functions: Vec<CountedFunction>,
    /// The members that have not answered.
    pub missing: Vec<String>,
}

impl FunctionList {
    /// Sums the counts that several members have for the same function.
    pub(crate) fn sum(mut functions: Vec<CountedFunction>, missing: Vec<String>) -> FunctionList {
        functions.sort_by(|one, other| (one.function_type, &one.function).cmp(&(other.function_type, &other.function)));
        functions.dedup_by(|later, kept| {
            let is_same = later.function_type == kept.function_type && later.function == kept.function;
            if is_same {
                kept.runs.add(&later.runs);
            }
            is_same
        });
        FunctionList { functions, missing }
    }
}

/// The parts of a name stay separate, so that counting a run formats nothing.
struct Series {
    function_type: FunctionType,
    kind: Option<SmolStr>,
    name: SmolStr,
    runs: RunCounts,
}

impl Series {
    fn name(&self) -> FunctionName<'_> {
        FunctionName { kind: self.kind.as_deref(), name: &self.name }
    }
}

/// The functions that have run, sorted by type and name.
#[derive(Default)]
pub(crate) struct RunTable(Vec<Series>);

impl RunTable {
    /// Counts runs of a function that the application declares. Each of them `took` the same time.
    pub(crate) fn add(
        &mut self,
        function_type: FunctionType,
        name: FunctionName<'_>,
        outcome: Outcome,
        took: Duration,
        count: u32,
    ) {
        let position = self.find(function_type, name).unwrap_or_else(|_| self.begin_series(function_type, name));
        self.0[position].runs.add_runs(outcome, took, count);
    }

    fn find(&self, function_type: FunctionType, name: FunctionName<'_>) -> Result<usize, usize> {
        self.0.binary_search_by(|series| (series.function_type, series.name()).cmp(&(function_type, name)))
    }

    /// Returns the position of the series for a function that has none of its own yet.
    #[cold]
    fn begin_series(&mut self, function_type: FunctionType, name: FunctionName<'_>) -> usize {
        let name = if self.0.len() < FUNCTIONS_MAX { name } else { FunctionName { kind: None, name: OTHER } };
        self.find(function_type, name).unwrap_or_else(|position| {
            let kind = name.kind.map(SmolStr::new);
            self.0.insert(position, Series { function_type, kind, name: name.name.into(), runs: RunCounts::default() });
            position
        })
    }
}

/// The runs of the application's functions since the node started. Clones share their counts.
#[derive(Clone, Default)]
pub struct FunctionRuns(Arc<Mutex<RunTable>>);

impl FunctionRuns {
    /// Counts a run. The application must have declared `function`: a name that a user has chosen would use up a series.
    pub fn record(&self, function_type: FunctionType, function: &str, outcome: Outcome, took: Duration) {
        self.lock().add(function_type, FunctionName { kind: None, name: function }, outcome, took, 1);
    }

    /// Locks the table, so that several runs can be counted at once.
    pub(crate) fn lock(&self) -> MutexGuard<'_, RunTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the functions that have run, by type and name.
    #[must_use]
    pub fn read(&self) -> Vec<CountedFunction> {
        let counted = |series: &Series| CountedFunction {
            function_type: series.function_type,
            function: series.name().to_string(),
            runs: series.runs.clone(),
        };
        self.lock().0.iter().map(counted).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn functions_beyond_the_limit_share_a_series() {
        let runs = FunctionRuns::default();
        for nth in (0..FUNCTIONS_MAX + 10).chain([0]) {
            runs.record(FunctionType::View, &format!("view{nth}"), Outcome::Done, MS);
        }
        let counted = runs.read();
        let done = |name: &str| counted.iter().find(|it| it.function == name).map(|it| it.runs.done);
        assert_eq!((counted.len(), done(OTHER), done("view0")), (FUNCTIONS_MAX + 1, Some(10), Some(2)));
    }

    #[test]
    fn the_runs_of_members_add_up() {
        let [one, other] = [FunctionRuns::default(), FunctionRuns::default()];
        let name = FunctionName { kind: Some("shop"), name: "buy" };
        one.lock().add(FunctionType::Mutation, name, Outcome::Done, MS, 98);
        one.lock().add(FunctionType::Timer, name, Outcome::Done, MS, 1);
        other.lock().add(FunctionType::Mutation, name, Outcome::Rejected, MS, 1);
        other.lock().add(FunctionType::Mutation, name, Outcome::Failed, 60_000 * MS, 1);

        let list = FunctionList::sum([one.read(), other.read()].concat(), Vec::new());
        assert_eq!(Vec::from_iter(list.functions.iter().map(|it| &*it.function)), ["shop.buy", "shop.buy"]);
        let runs = &list.functions[0].runs;
        assert_eq!((runs.done, runs.rejected, runs.failed, runs.time), (98, 1, 1, 60_099 * MS));
        assert!((MS / 2..MS).contains(&runs.quantile(0.5)), "{runs:?}");
        assert_eq!(runs.quantile(1.0), 30_000 * MS);
        assert_eq!(RunCounts::default().quantile(0.5), Duration::ZERO);
    }
}
