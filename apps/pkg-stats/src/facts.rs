//! The data that the site stores about packages.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// A package. Fields describe its latest version unless noted otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// Empty when all versions were unpublished.
    pub(crate) version: String,
    pub(crate) description: String,
    pub(crate) published_ms: u64,
    /// The most recent versions, newest first.
    pub(crate) versions: Vec<Version>,
    /// The total number of versions.
    pub(crate) versions_count: u64,
    pub(crate) license: Option<String>,
    /// The unpacked size in bytes, and the number of files.
    pub(crate) size: Option<(u64, u64)>,
    pub(crate) maintainers: Vec<String>,
    /// The URL of the repository's web page.
    pub(crate) repository: Option<String>,
    pub(crate) homepage: Option<String>,
    /// The package's directory within its repository.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) directory: Option<String>,
    /// The author's deprecation message.
    pub(crate) deprecated: Option<String>,
    /// Names and version ranges.
    pub(crate) dependencies: Vec<(String, String)>,
    pub(crate) peer_dependencies: Vec<(String, String)>,
    /// In Markdown.
    pub(crate) readme: Option<String>,
    /// The ETag of the registry's document.
    pub(crate) etag: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Version {
    pub(crate) number: String,
    pub(crate) published_ms: u64,
}

/// A package as shown in lists.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) description: String,
    pub(crate) published_ms: u64,
    /// The downloads of the last week, if the search reports them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) weekly: Option<u64>,
}

/// The packages that match a search, best first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Results {
    /// The number of matches, including those not fetched.
    pub(crate) total: u64,
    pub(crate) packages: Vec<Summary>,
}

/// The daily download counts of a package.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Downloads {
    /// The last counted day, in days since 1970.
    pub(crate) last_day: u32,
    /// One count per day, ending with `last_day`.
    pub(crate) daily: Vec<u32>,
}

impl Downloads {
    /// Sums several packages up to the last day they all have, because some are counted later than others.
    pub(crate) fn sum(all: &[&Downloads]) -> Downloads {
        let counted = || all.iter().filter(|one| !one.daily.is_empty());
        let newest = counted().map(|one| one.last_day).max().unwrap_or(0);
        let last_day = counted().map(|one| one.last_day).filter(|day| day + LATE_MAX >= newest).min().unwrap_or(0);
        let length = counted().map(|one| one.daily.len()).max().unwrap_or(0);
        let mut daily = vec![0_u32; length];
        for one in counted() {
            let later = one.last_day.saturating_sub(last_day) as usize;
            let earlier = last_day.saturating_sub(one.last_day) as usize;
            for (sum, count) in daily.iter_mut().rev().skip(earlier).zip(one.daily.iter().rev().skip(later)) {
                *sum = sum.saturating_add(*count);
            }
        }
        Downloads { last_day, daily }
    }

    /// Returns the total of the last `days` days.
    pub(crate) fn of_last(&self, days: usize) -> u64 {
        self.daily.iter().rev().take(days).map(|count| u64::from(*count)).sum()
    }
}

/// A package whose counts lag by more than this many days is treated as no longer counted.
const LATE_MAX: u32 = 3;

/// The result of a fetch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Found {
    /// The registry has no such item.
    Nothing,
    Package(Arc<Package>),
    Downloads(Arc<Downloads>),
    /// Search results, or the packages of a user.
    Results(Arc<Results>),
}

/// The approximate overhead of each part of a value, in bytes.
const PART_BYTES: usize = 64;

impl Found {
    /// Returns the approximate size in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Found::Nothing => 0,
            Found::Downloads(downloads) => 4 * downloads.daily.len(),
            Found::Results(results) => {
                let weight = |summary: &Summary| {
                    PART_BYTES + summary.name.len() + summary.version.len() + summary.description.len()
                };
                results.packages.iter().map(weight).sum()
            }
            Found::Package(package) => {
                let dependencies = package.dependencies.iter().chain(&package.peer_dependencies);
                let texts = [&package.description].into_iter().chain(&package.readme).chain(&package.maintainers);
                let texts = texts.chain(package.versions.iter().map(|version| &version.number));
                let texts = texts.chain(dependencies.flat_map(|(name, range)| [name, range]));
                texts.map(|text| PART_BYTES + text.len()).sum()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_align_downloads_by_day() {
        let of = |last_day, daily: &[u32]| Downloads { last_day, daily: daily.to_vec() };
        let new = of(100, &[1, 2, 3, 4]);
        let late = of(99, &[10, 20, 30, 40]);
        let gone = of(50, &[100, 100]);
        assert_eq!(Downloads::sum(&[&new, &late]), of(99, &[10, 21, 32, 43]));
        assert_eq!(Downloads::sum(&[&new, &gone, &Downloads::default()]), of(100, &[1, 2, 3, 4]));
        assert_eq!(Downloads::sum(&[]), Downloads::default());
    }
}
