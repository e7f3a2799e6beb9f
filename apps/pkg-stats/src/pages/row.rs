//! One row in a list of packages.

use super::address::address;
use super::lookup::{downloads, package, weekly};
use crate::curve;
use crate::dates::{date_name, timestamp};
use crate::facts::{Downloads, Package, Summary};
use crate::numbers::grouped;
use crate::site::State;

pub(super) struct Row {
    pub(super) name: String,
    pub(super) address: String,
    pub(super) version: String,
    pub(super) published: String,
    pub(super) timestamp: String,
    pub(super) description: String,
    pub(super) is_deprecated: bool,
    /// Last week's downloads, or empty if unknown.
    pub(super) downloads: String,
    /// A sparkline in SVG.
    pub(super) curve: String,
    pub(super) trend: Trend,
}

/// The change in downloads compared with the preceding weeks.
#[derive(Default)]
pub(super) struct Trend {
    pub(super) text: String,
    pub(super) class: &'static str,
}

impl Trend {
    pub(super) fn of(downloads: &Downloads) -> Trend {
        match curve::trend(downloads) {
            None => Trend::default(),
            Some(0) => Trend { text: "±0 %".into(), class: "" },
            Some(up @ 1..) => Trend { text: format!("+{up} %"), class: "up" },
            Some(down) => Trend { text: format!("−{} %", -down), class: "down" },
        }
    }
}

impl Row {
    pub(super) fn new(state: &State, summary: &Summary) -> Row {
        let known = downloads(state, &summary.name);
        Row {
            address: address(&summary.name),
            name: summary.name.clone(),
            version: summary.version.clone(),
            published: if summary.published_ms == 0 { String::new() } else { date_name(summary.published_ms) },
            timestamp: timestamp(summary.published_ms),
            description: summary.description.clone(),
            is_deprecated: package(state, &summary.name).is_some_and(|package| package.deprecated.is_some()),
            downloads: weekly(state, summary).map(grouped).unwrap_or_default(),
            curve: known.map(curve::small).unwrap_or_default(),
            trend: known.map(Trend::of).unwrap_or_default(),
        }
    }
}

impl From<&Package> for Summary {
    fn from(package: &Package) -> Summary {
        Summary {
            name: package.name.clone(),
            version: package.version.clone(),
            description: package.description.clone(),
            published_ms: package.published_ms,
            weekly: None,
        }
    }
}
