//! Download statistics of one package, or of several combined.

use super::lookup::Lookup;
use super::row::Trend;
use crate::curve;
use crate::dates::day_name;
use crate::downloads::Downloads;
use crate::numbers::grouped;

/// A sum leaves out a package whose counts end this many days before the newest ones. It would hold all others back.
const BEHIND_DAYS_MAX: u32 = 14;

pub(super) struct Counts {
    /// The last day of all figures.
    pub(super) last_day: String,
    /// The names of the periods, and their totals.
    pub(super) totals: [(&'static str, String); 3],
    pub(super) is_provisional: bool,
    pub(super) trend: Option<Trend>,
    /// The chart of the last year.
    pub(super) curve: String,
    /// The chart's labels: its first day, its highest weekly count and its last day.
    pub(super) axis: Option<[String; 3]>,
    /// The chart's data as a table.
    pub(super) table: Vec<(String, String)>,
    /// If a sum leaves out packages, the number of those that it has, and of all.
    pub(super) share: Option<(String, String)>,
}

impl Counts {
    pub(super) fn of(downloads: &Downloads) -> Counts {
        let total = |days| downloads.of_last(days).map_or_else(|| "unknown".to_owned(), grouped);
        Counts {
            last_day: day_name(downloads.last_day),
            totals: [("One day", total(1)), ("Seven days", total(7)), ("30 days", total(30))],
            is_provisional: downloads.is_provisional,
            trend: Trend::of(downloads),
            curve: curve::of_year(downloads),
            axis: curve::axis(downloads),
            table: curve::table(downloads).into_iter().map(|(day, count)| (day, grouped(count))).collect(),
            share: None,
        }
    }

    /// Returns the sum of `total` packages, of which `names` are known. Returns `None` if none of them is counted.
    pub(super) fn of_all<'a>(lookup: &Lookup, names: impl Iterator<Item = &'a String>, total: u64) -> Option<Counts> {
        let mut known: Vec<&Downloads> = names.filter_map(|name| lookup.downloads(name).value()).collect();
        let newest = known.iter().map(|one| one.last_day).max()?;
        known.retain(|one| one.last_day + BEHIND_DAYS_MAX >= newest);
        let included = known.len() as u64;
        let share = (included < total).then(|| (grouped(included), grouped(total)));
        Some(Counts { share, ..Counts::of(&Downloads::sum(&known)?) })
    }
}
