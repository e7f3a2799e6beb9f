//! Counts of package views and searches. Part of the replicated state.

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use crate::week::Week;

/// The number of packages with individual counts. The map is trimmed to this size when it exceeds twice as many.
const COUNTED_MAX: usize = 10_000;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Views {
    packages: OrdMap<String, Week>,
    all: Week,
    searches: Week,
}

impl Views {
    pub(crate) fn add(&mut self, day: u32, views: &[(String, u32)], searches: u32) {
        self.searches.add(day, searches);
        for (name, count) in views {
            self.all.add(day, *count);
            let mut week = self.packages.get(name).copied().unwrap_or_default();
            week.add(day, *count);
            self.packages.insert(name.clone(), week);
        }
        if self.packages.len() > 2 * COUNTED_MAX {
            let least: Vec<String> =
                self.popular(day).into_iter().skip(COUNTED_MAX).map(|(_, name)| name.clone()).collect();
            for name in &least {
                self.packages.remove(name);
            }
        }
    }

    /// Returns the packages and their views in the seven days up to `day`, most viewed first.
    pub(crate) fn popular(&self, day: u32) -> Vec<(u64, &String)> {
        let mut totals: Vec<_> = self.packages.iter().map(|(name, week)| (week.total(day), name)).collect();
        totals.sort_unstable_by(|one, other| other.cmp(one));
        totals
    }

    /// Returns the total views and searches in the seven days up to `day`.
    pub(crate) fn totals(&self, day: u32) -> (u64, u64) {
        (self.all.total(day), self.searches.total(day))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_package_is_counted_in_a_full_table() {
        let mut views = Views::default();
        let of = |names: std::ops::Range<usize>, count| names.map(|n| (n.to_string(), count)).collect::<Vec<_>>();
        views.add(1, &of(0..COUNTED_MAX, 3), 0);
        for _ in 0..40 {
            views.add(1, &of(COUNTED_MAX..COUNTED_MAX + 1, 1), 1);
        }
        views.add(1, &of(COUNTED_MAX + 1..3 * COUNTED_MAX, 1), 0);
        assert_eq!(views.packages.len(), COUNTED_MAX);
        assert_eq!(views.popular(1)[0], (40, &COUNTED_MAX.to_string()));
        assert_eq!(views.totals(1), (5 * COUNTED_MAX as u64 + 39, 40));
    }
}
