//! Looks up fetched data. Each result says whether the data is current, old or unknown.

use std::fmt;

use conflux::Snapshot;

use crate::downloads::Downloads;
use crate::facts::{Found, Package, Results};
use crate::fetcher::Outages;
use crate::key::Key;
use crate::moment::Moment;
use crate::site::State;

/// The message for visitors when the cluster has no quorum.
pub(super) const NO_QUORUM: &str = "Too few servers of this site are up. Cached pages are still available.";

/// Counts are old if they end more than this many days ago. In the early hours, yesterday is not counted yet.
const LAG_DAYS_MAX: u32 = 2;

/// The site's knowledge of one key.
pub(super) enum Known<T> {
    Current(T),
    Old(T, Obstacle),
    Unknown(Obstacle),
    /// The server has answered that it has no such data.
    Absent,
}

impl<T> Known<T> {
    /// Returns the data, even if it is old. The page must then show [`Lookup::age`].
    pub(super) fn value(self) -> Option<T> {
        match self {
            Known::Current(value) | Known::Old(value, _) => Some(value),
            Known::Unknown(_) | Known::Absent => None,
        }
    }

    fn select<Part>(self, part: impl FnOnce(T) -> Option<Part>) -> Known<Part> {
        match self {
            Known::Current(value) => part(value).map_or(Known::Absent, Known::Current),
            Known::Old(value, obstacle) => part(value).map_or(Known::Absent, |part| Known::Old(part, obstacle)),
            Known::Unknown(obstacle) => Known::Unknown(obstacle),
            Known::Absent => Known::Absent,
        }
    }
}

/// The reason why data is not current. Later variants are more serious.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    NotCounted,
    Loading,
    Failed { server: &'static str, why: String },
    Paused { server: &'static str, seconds: u64 },
    NoQuorum,
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Obstacle::NotCounted => write!(f, "The registry has not counted later days yet."),
            Obstacle::Loading => write!(f, "The site is still fetching: reload in a moment."),
            Obstacle::Failed { server, why } => write!(f, "The site cannot use {server}: {why}."),
            Obstacle::Paused { server, seconds } => {
                write!(f, "The site must wait, because {server} is limiting requests. Try again in {seconds} s.")
            }
            Obstacle::NoQuorum => f.write_str(NO_QUORUM),
        }
    }
}

/// The state at one moment. A page takes all of its figures from one lookup.
pub(super) struct Lookup {
    pub(super) state: Snapshot<State>,
    pub(super) now: Moment,
    pub(super) has_quorum: bool,
    pub(super) outages: Outages,
}

impl Lookup {
    pub(super) fn found(&self, key: &Key) -> Known<&Found> {
        let obstacle = self.obstacle(key);
        let Some((entry, found)) = self.state.cache.get(key).and_then(|entry| Some((entry, entry.found.as_ref()?)))
        else {
            return Known::Unknown(obstacle);
        };
        // A visit refreshes slightly stale data in the background, unless the site cannot ask.
        let can_ask = !matches!(obstacle, Obstacle::Paused { .. } | Obstacle::NoQuorum);
        let age_max = if can_ask { key.shown_age_max() } else { key.age_max() };
        let is_recent = entry.failure.is_none() && entry.is_younger_than(age_max, self.now);
        let is_absent = match found {
            Found::Downloads(counts) => counts.daily.is_empty(),
            found => *found == Found::Nothing,
        };
        match found {
            _ if is_absent && is_recent => Known::Absent,
            _ if is_absent => Known::Unknown(obstacle),
            _ if !is_recent => Known::Old(found, obstacle),
            Found::Downloads(counts) if counts.last_day + LAG_DAYS_MAX < self.now.day() => {
                Known::Old(found, Obstacle::NotCounted)
            }
            _ => Known::Current(found),
        }
    }

    /// Returns the most serious reason why the key may not be current.
    fn obstacle(&self, key: &Key) -> Obstacle {
        if !self.has_quorum {
            return Obstacle::NoQuorum;
        }
        let server = key.server();
        let failure = self.state.cache.get(key).and_then(|entry| entry.failure.as_deref());
        match (self.state.cache.pause_left(key, self.now), failure.or(self.outages.of(key))) {
            (0, None) => Obstacle::Loading,
            (0, Some(why)) => Obstacle::Failed { server, why: why.to_owned() },
            (seconds, _) => Obstacle::Paused { server, seconds },
        }
    }

    /// Returns a package, or one of its releases.
    pub(super) fn release(&self, key: &Key) -> Known<&Package> {
        self.found(key).select(|found| if let Found::Package(package) = found { Some(&**package) } else { None })
    }

    pub(super) fn package(&self, name: &str) -> Known<&Package> {
        self.release(&Key::Package(name.into()))
    }

    /// Returns the results of a search, or the packages of a user.
    pub(super) fn results(&self, key: &Key) -> Known<&Results> {
        self.found(key).select(|found| if let Found::Results(results) = found { Some(&**results) } else { None })
    }

    pub(super) fn downloads(&self, name: &str) -> Known<&Downloads> {
        let found = self.found(&Key::Downloads(name.into()));
        found.select(|found| if let Found::Downloads(downloads) = found { Some(&**downloads) } else { None })
    }

    /// Returns when the server last confirmed the key's data.
    pub(super) fn fetched_ms(&self, key: &Key) -> Option<u64> {
        let entry = self.state.cache.get(key)?;
        entry.found.is_some().then_some(entry.fetched_ms)
    }

    /// Iterates over the cached packages, except unpublished ones.
    pub(super) fn packages(&self) -> impl Iterator<Item = &Package> {
        self.state.cache.packages().filter_map(|entry| match entry.found.as_ref()? {
            Found::Package(package) if !package.version.is_empty() => Some(&**package),
            _ => None,
        })
    }
}

/// Returns the keys that a list needs for these packages.
pub(super) fn keys_of<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<Key> {
    names.into_iter().flat_map(|name| [Key::Package(name.clone()), Key::Downloads(name.clone())]).collect()
}
