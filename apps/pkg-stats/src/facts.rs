//! The data that the site stores about packages.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::downloads::Downloads;

/// The time at which a version was published, which a registry need not know. Unknown times sort first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Published(u64);

impl Published {
    pub(crate) fn new(time_ms: Option<u64>) -> Published {
        Published(time_ms.unwrap_or(0))
    }

    pub(crate) fn time_ms(self) -> Option<u64> {
        (self.0 > 0).then_some(self.0)
    }
}

/// A package. Fields describe the requested version, which is usually the latest, unless noted otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    /// Empty when all versions were unpublished.
    pub(crate) version: String,
    pub(crate) description: String,
    #[serde(rename = "published_ms")]
    pub(crate) published: Published,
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
    #[serde(rename = "published_ms")]
    pub(crate) published: Published,
}

/// A package as shown in lists.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) name: String,
    pub(crate) version: String,
    pub(crate) description: String,
    #[serde(rename = "published_ms")]
    pub(crate) published: Published,
    /// The downloads of a week, if the search reports them. The search does not say which days it has counted.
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

/// The result of a fetch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Found {
    /// The registry has no such item.
    Nothing,
    Package(Arc<Package>),
    Downloads(Arc<Downloads>),
    /// Search results, or the packages of a user.
    Results(Arc<Results>),
    /// The last day for which the downloads of all packages are counted, in days since 1970.
    CountedUntil(u32),
}

/// The approximate overhead of each part of a value, in bytes.
const PART_BYTES: usize = 64;

impl Found {
    /// Returns whether this answer takes back something that the server has reported in `earlier`.
    pub(crate) fn denies(&self, earlier: &Found) -> bool {
        match (earlier, self) {
            (Found::Nothing, _) => false,
            (Found::Downloads(earlier), _) if earlier.daily.is_empty() => false,
            (Found::Downloads(earlier), Found::Downloads(later)) => later.denies(earlier),
            (Found::CountedUntil(earlier), Found::CountedUntil(later)) => later < earlier,
            (Found::Results(earlier), Found::Results(later)) => later.total == 0 && earlier.total > 0,
            (_, later) => *later == Found::Nothing,
        }
    }

    /// Returns the approximate size in bytes.
    pub(crate) fn weight(&self) -> usize {
        match self {
            Found::Nothing | Found::CountedUntil(_) => 0,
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
