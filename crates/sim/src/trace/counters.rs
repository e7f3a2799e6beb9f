//! Event counts, which show whether a simulation exercised the cases it is meant to test.

use std::collections::BTreeMap;
use std::fmt;

use crate::plan::fault::FaultKind;
use crate::trace::leak_coverage::LeakCoverage;

/// The events of effects that the summary reports.
pub(crate) const RECEIVED: &str = "effect: received";
pub(crate) const REPEATED: &str = "effect: received again";
pub(crate) const ERROR_AFTER_RECEIPT: &str = "effect: final error after receipt";

/// Event counts by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(Box<Counts>);

/// The contents of a `Tally`, boxed to keep the error type `Failed` small.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Counts {
    events: BTreeMap<&'static str, u64>,
    leak_coverage: LeakCoverage,
}

impl Tally {
    pub(crate) fn count(&mut self, what: &'static str) {
        self.add_times(what, 1);
    }

    pub(crate) fn add_times(&mut self, what: &'static str, times: u64) {
        *self.0.events.entry(what).or_default() += times;
    }

    pub(crate) fn add(&mut self, other: &Tally) {
        for (what, times) in other.iter() {
            self.add_times(what, times);
        }
        self.add_leak_coverage(other.leak_coverage());
    }

    pub(crate) fn add_leak_coverage(&mut self, coverage: &LeakCoverage) {
        self.0.leak_coverage.add(coverage);
    }

    pub(crate) fn leak_coverage(&self) -> &LeakCoverage {
        &self.0.leak_coverage
    }

    /// Returns how often the named event happened.
    #[must_use]
    pub fn get(&self, what: &str) -> u64 {
        self.0.events.get(what).copied().unwrap_or_default()
    }

    /// Iterates over the events and their counts, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.events.iter().map(|(what, times)| (*what, *times))
    }

    /// Returns the faults in `wanted` that never happened.
    #[must_use]
    pub fn missing(&self, wanted: &[FaultKind]) -> Vec<FaultKind> {
        wanted.iter().copied().filter(|kind| self.get(kind.name()) == 0).collect()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, times) in &self.0.events {
            writeln!(f, "{times:>10}  {what}")?;
        }
        Ok(())
    }
}
