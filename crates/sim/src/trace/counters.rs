//! Event counts, which show whether a simulation exercised the cases it is meant to test.

use std::collections::BTreeMap;
use std::fmt;

use crate::plan::fault::FaultKind;

/// Event counts by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally(BTreeMap<&'static str, u64>);

impl Tally {
    pub(crate) fn count(&mut self, what: &'static str) {
        self.add_times(what, 1);
    }

    pub(crate) fn add_times(&mut self, what: &'static str, times: u64) {
        *self.0.entry(what).or_default() += times;
    }

    pub(crate) fn add(&mut self, other: &Tally) {
        other.iter().for_each(|(what, times)| self.add_times(what, times));
    }

    /// Returns how often the named event happened.
    #[must_use]
    pub fn get(&self, what: &str) -> u64 {
        self.0.get(what).copied().unwrap_or_default()
    }

    /// Iterates over the events and their counts, sorted by name.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(what, times)| (*what, *times))
    }

    /// Returns the faults in `wanted` that never happened.
    #[must_use]
    pub fn missing(&self, wanted: &[FaultKind]) -> Vec<FaultKind> {
        wanted.iter().copied().filter(|kind| self.get(kind.name()) == 0).collect()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (what, times) in &self.0 {
            writeln!(f, "{times:>10}  {what}")?;
        }
        Ok(())
    }
}
