//! One row in a list of packages.

use super::address::address;
use super::lookup::{Known, Lookup};
use crate::curve;
use crate::dates::{date_name, day_name, timestamp};
use crate::downloads::Downloads;
use crate::facts::{Package, Published, Summary};
use crate::key::Key;
use crate::numbers::grouped;

pub(super) struct Row {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) version: String,
    pub(super) published: Option<Date>,
    pub(super) description: String,
    /// A word such as "deprecated".
    pub(super) warning: Option<&'static str>,
    pub(super) weekly: Option<Weekly>,
}

/// A time as people and as programs read it.
pub(super) struct Date {
    pub(super) name: String,
    pub(super) timestamp: String,
}

impl Date {
    pub(super) fn of(published: Published) -> Option<Date> {
        published.time_ms().map(|time_ms| Date { name: date_name(time_ms), timestamp: timestamp(time_ms) })
    }
}

/// The downloads of a week.
pub(super) struct Weekly {
    pub(super) count: u64,
    /// Words that date the count, such as "to 3 May 2026".
    pub(super) dated: String,
    pub(super) is_old: bool,
    /// A sparkline in SVG.
    pub(super) curve: String,
    pub(super) trend: Option<Trend>,
}

impl Weekly {
    /// Returns the last counted week of a package.
    pub(super) fn counted(lookup: &Lookup, name: &str) -> Option<Weekly> {
        let known = lookup.downloads(name);
        let is_old = matches!(known, Known::Old(..));
        let downloads = known.value()?;
        Some(Weekly {
            count: downloads.of_last(7)?,
            dated: format!("to {}", day_name(downloads.last_day)),
            is_old,
            curve: curve::small(downloads),
            trend: Trend::of(downloads),
        })
    }

    pub(super) fn text(&self) -> String {
        grouped(self.count)
    }
}

/// The change in downloads compared with the preceding weeks.
pub(super) struct Trend {
    pub(super) text: String,
    pub(super) class: &'static str,
}

impl Trend {
    pub(super) fn of(downloads: &Downloads) -> Option<Trend> {
        Some(match curve::trend(downloads)? {
            0 => Trend { text: "±0 %".into(), class: "" },
            up @ 1.. => Trend { text: format!("+{} %", grouped(up.unsigned_abs())), class: "up" },
            down => Trend { text: format!("−{} %", -down), class: "down" },
        })
    }
}

/// The origin of a search result.
#[derive(Clone, Copy)]
pub(super) struct Report {
    time_ms: u64,
    is_old: bool,
}

impl Report {
    pub(super) fn of(lookup: &Lookup, key: &Key) -> Report {
        let is_old = matches!(lookup.found(key), Known::Old(..));
        Report { time_ms: lookup.fetched_ms(key).unwrap_or(lookup.now.time_ms), is_old }
    }
}

impl Row {
    /// Returns the row of a package that the site has fetched, or tried to fetch.
    pub(super) fn of_package(lookup: &Lookup, name: &str) -> Row {
        let unknown = Summary { name: name.to_owned(), ..Summary::default() };
        let summary = lookup.package(name).value().map_or(unknown, Summary::from);
        Row::new(lookup, &summary, Weekly::counted(lookup, name))
    }

    /// Returns the row of a search result. The search's own figure stands in for counts that are not current.
    pub(super) fn of_result(lookup: &Lookup, summary: &Summary, report: Report) -> Row {
        let counted = Weekly::counted(lookup, &summary.name);
        let weekly = match summary.weekly {
            Some(count) if counted.as_ref().is_none_or(|counted| counted.is_old && !report.is_old) => {
                let dated = format!("as reported on {}", date_name(report.time_ms));
                Some(Weekly { count, dated, is_old: report.is_old, curve: String::new(), trend: None })
            }
            _ => counted,
        };
        Row::new(lookup, summary, weekly)
    }

    fn new(lookup: &Lookup, summary: &Summary, weekly: Option<Weekly>) -> Row {
        let warning = match lookup.package(&summary.name) {
            Known::Absent if summary.version.is_empty() => Some("removed"),
            Known::Current(package) | Known::Old(package, _) if package.version.is_empty() => Some("unpublished"),
            Known::Current(package) | Known::Old(package, _) if package.deprecated.is_some() => Some("deprecated"),
            _ => None,
        };
        Row {
            address: address(&summary.name),
            name: summary.name.clone(),
            version: summary.version.clone(),
            published: Date::of(summary.published),
            description: summary.description.clone(),
            warning,
            weekly,
        }
    }
}

impl From<&Package> for Summary {
    fn from(package: &Package) -> Summary {
        Summary {
            name: package.name.clone(),
            version: package.version.clone(),
            description: package.description.clone(),
            published: package.published,
            weekly: None,
        }
    }
}

/// Returns the weekly downloads by which a search result is sorted.
pub(super) fn weekly_count(lookup: &Lookup, summary: &Summary) -> Option<u64> {
    match lookup.downloads(&summary.name) {
        Known::Current(downloads) => downloads.of_last(7).or(summary.weekly),
        other => summary.weekly.or_else(|| other.value()?.of_last(7)),
    }
}
