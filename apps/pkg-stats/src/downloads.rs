//! Daily download counts. A day is either counted, possibly as zero, or outside the counts.

use serde::{Deserialize, Serialize};

/// The download counts of consecutive days. Days are numbered from 1970.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Downloads {
    pub(crate) last_day: u32,
    /// One count per day, ending with `last_day`.
    pub(crate) daily: Vec<u64>,
    /// Whether the counts end with zeros, and the server has not said that it has counted those days.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_provisional: bool,
}

impl Downloads {
    #[cfg(test)]
    pub(crate) fn new(last_day: u32, daily: Vec<u64>) -> Downloads {
        Downloads { last_day, daily, is_provisional: false }
    }

    /// Returns the sums for the days that all packages have, or `None` if there is no such day.
    pub(crate) fn sum(all: &[&Downloads]) -> Option<Downloads> {
        let first_day = all.iter().map(|one| one.first_day()).max()?;
        let last_day = all.iter().map(|one| one.last_day).min()?;
        let daily: Vec<u64> =
            (first_day..=last_day).map(|day| all.iter().map(|one| one.on(day)).sum()).collect::<Option<_>>()?;
        let is_provisional = all.iter().any(|one| one.is_provisional);
        (!daily.is_empty()).then_some(Downloads { last_day, daily, is_provisional })
    }

    /// Returns the total of the last `days` days, if that many are counted.
    pub(crate) fn of_last(&self, days: usize) -> Option<u64> {
        let first = self.daily.len().checked_sub(days)?;
        Some(self.daily[first..].iter().sum())
    }

    /// Returns whether these counts end before the `earlier` ones, or have lost a day of their last eight weeks.
    pub(crate) fn denies(&self, earlier: &Downloads) -> bool {
        let is_lost = |day| earlier.on(day) > Some(0) && self.on(day) <= Some(0);
        let is_behind = self.last_day < earlier.last_day && !earlier.is_provisional;
        is_behind || (0..=earlier.last_day).rev().take(56).any(is_lost)
    }

    fn first_day(&self) -> u32 {
        (self.last_day + 1).saturating_sub(u32::try_from(self.daily.len()).unwrap_or(u32::MAX))
    }

    fn on(&self, day: u32) -> Option<u64> {
        self.daily.iter().nth_back(self.last_day.checked_sub(day)? as usize).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(last_day: u32, daily: &[u64]) -> Downloads {
        Downloads::new(last_day, daily.to_vec())
    }

    #[test]
    fn a_sum_has_only_the_common_days() {
        let new = of(100, &[1, 2, 3, 4]);
        let late = of(99, &[10, 20, 30, 40]);
        assert_eq!(Downloads::sum(&[&new, &late]), Some(of(99, &[21, 32, 43])));
        assert_eq!(Downloads::sum(&[&new, &of(50, &[100, 100])]), None);
        assert_eq!(Downloads::sum(&[]), None);
    }

    #[test]
    fn a_total_needs_all_of_its_days() {
        assert_eq!([1, 2, 3].map(|days| of(9, &[5, 0]).of_last(days)), [Some(0), Some(5), None]);
    }

    #[test]
    fn earlier_or_erased_counts_are_denials() {
        let known = of(100, &[1, 2, 0]);
        for denial in [of(99, &[1, 2]), of(101, &[1, 0, 0, 0]), of(101, &[0, 5])] {
            assert!(denial.denies(&known), "{denial:?}");
        }
        assert!(!of(101, &[1, 3, 0, 0]).denies(&known));
    }
}
