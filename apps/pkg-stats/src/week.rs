//! Counts of the last seven days.

use serde::{Deserialize, Serialize};

const DAYS: u32 = 7;

/// Daily counts for the seven days up to `last_day`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Week {
    /// In days since 1970.
    last_day: u32,
    /// Indexed by the day modulo 7.
    counts: [u32; DAYS as usize],
}

impl Week {
    pub(crate) fn add(&mut self, day: u32, count: u32) {
        // Clear the days that fall out of the window.
        for gone in (self.last_day + 1..=day).rev().take(DAYS as usize) {
            self.counts[(gone % DAYS) as usize] = 0;
        }
        self.last_day = self.last_day.max(day);
        if self.last_day - day < DAYS {
            let today = &mut self.counts[(day % DAYS) as usize];
            *today = today.saturating_add(count);
        }
    }

    /// The count of one day.
    pub(crate) fn on(&self, day: u32) -> u64 {
        let is_known = day <= self.last_day && self.last_day - day < DAYS;
        if is_known { self.counts[(day % DAYS) as usize].into() } else { 0 }
    }

    /// Returns the sum of the seven days up to `day`.
    pub(crate) fn total(&self, day: u32) -> u64 {
        let is_recent = |of: &u32| *of + DAYS > day;
        let days = (0..DAYS).filter_map(|ago| self.last_day.checked_sub(ago)).filter(is_recent);
        days.map(|of| u64::from(self.counts[(of % DAYS) as usize])).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_week_is_seven_days() {
        let mut week = Week::default();
        for day in 100..120 {
            week.add(day, 1);
        }
        assert_eq!([119, 120, 125, 126].map(|day| week.total(day)), [7, 6, 1, 0]);
        week.add(124, 10);
        assert_eq!(week.total(124), 12);
        week.add(117, 5);
        assert_eq!(week.total(124), 12);
        week.add(118, 5);
        assert_eq!(week.total(124), 17);
        assert_eq!([117, 118, 124, 125].map(|day| week.on(day)), [0, 6, 10, 0]);
    }
}
