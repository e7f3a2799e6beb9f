//! What the state knows of packages.

use crate::cache::Entry;
use crate::facts::{Downloads, Found, Package, Results, Summary};
use crate::key::Key;
use crate::site::State;

/// The packages that are known here, without those that were unpublished.
pub(super) fn packages(state: &State) -> impl Iterator<Item = &Package> {
    state.cache.packages().filter_map(|entry| match entry.found.as_ref()? {
        Found::Package(package) if !package.version.is_empty() => Some(&**package),
        _ => None,
    })
}

pub(super) fn package<'a>(state: &'a State, name: &str) -> Option<&'a Package> {
    match state.cache.get(&Key::Package(name.into()))?.found.as_ref()? {
        Found::Package(package) => Some(package),
        _ => None,
    }
}

/// The packages of a search or a user, if they are known.
pub(super) fn found<'a>(state: &'a State, key: &Key) -> Option<(&'a Entry, &'a Results)> {
    let entry = state.cache.get(key)?;
    match entry.found.as_ref()? {
        Found::Results(results) => Some((entry, results)),
        _ => None,
    }
}

pub(super) fn downloads<'a>(state: &'a State, name: &str) -> Option<&'a Downloads> {
    match state.cache.get(&Key::Downloads(name.into()))?.found.as_ref()? {
        Found::Downloads(downloads) => Some(downloads),
        _ => None,
    }
}

/// Returns the downloads of the last week. Those of the search come first: all its results have them, so they can be compared.
pub(super) fn weekly(state: &State, summary: &Summary) -> Option<u64> {
    summary.weekly.or_else(|| Some(downloads(state, &summary.name)?.of_last(7)))
}
