//! Downloads of a package, or of several together.

use super::lookup::downloads;
use super::row::Trend;
use crate::curve;
use crate::dates::day_name;
use crate::facts::Downloads;
use crate::numbers::grouped;
use crate::site::State;

pub(super) struct Counts {
    /// The last day that is counted, and its number. Empty if no day is counted.
    pub(super) last_day: String,
    pub(super) day: String,
    pub(super) week: String,
    pub(super) month: String,
    pub(super) trend: Trend,
    /// Of the last year.
    pub(super) curve: String,
    /// What stands below the curve: where it begins, its highest week, and where it ends.
    pub(super) axis: Option<[String; 3]>,
    /// The same in numbers.
    pub(super) table: Vec<(String, String)>,
    /// How many packages are not counted yet.
    pub(super) missing: usize,
}

impl From<&Downloads> for Counts {
    fn from(downloads: &Downloads) -> Counts {
        Counts {
            last_day: if downloads.daily.is_empty() { String::new() } else { day_name(downloads.last_day) },
            day: grouped(downloads.of_last(1)),
            week: grouped(downloads.of_last(7)),
            month: grouped(downloads.of_last(30)),
            trend: Trend::of(downloads),
            curve: curve::of_year(downloads),
            axis: curve::axis(downloads),
            table: curve::table(downloads).into_iter().map(|(day, count)| (day, grouped(count))).collect(),
            missing: 0,
        }
    }
}

impl Counts {
    /// The sum of several packages.
    pub(super) fn of_all<'a>(state: &State, names: impl Iterator<Item = &'a str>) -> Counts {
        let (mut known, mut missing) = (Vec::new(), 0);
        for name in names {
            match downloads(state, name) {
                Some(counted) => known.push(counted),
                None => missing += 1,
            }
        }
        Counts { missing, ..Counts::from(&Downloads::sum(&known)) }
    }
}
