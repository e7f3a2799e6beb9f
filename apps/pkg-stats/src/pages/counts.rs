//! Download statistics of one package, or of several combined.

use super::lookup::downloads;
use super::row::Trend;
use crate::curve;
use crate::dates::day_name;
use crate::facts::Downloads;
use crate::numbers::grouped;
use crate::site::State;

pub(super) struct Counts {
    /// The date of the last counted day, or empty if there is none. `day` is its count.
    pub(super) last_day: String,
    pub(super) day: String,
    pub(super) week: String,
    pub(super) month: String,
    pub(super) trend: Trend,
    /// The chart of the last year.
    pub(super) curve: String,
    /// The chart's labels: its first day, its highest weekly count and its last day.
    pub(super) axis: Option<[String; 3]>,
    /// The chart's data as a table.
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
        let mut known = Vec::new();
        let mut missing = 0;
        for name in names {
            match downloads(state, name) {
                Some(counted) => known.push(counted),
                None => missing += 1,
            }
        }
        Counts { missing, ..Counts::from(&Downloads::sum(&known)) }
    }
}
