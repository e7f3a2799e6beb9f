//! Looks up package data in the state.

use crate::cache::Entry;
use crate::facts::{Downloads, Found, Package, Results, Summary};
use crate::key::Key;
use crate::site::State;

/// Iterates over the cached packages, except unpublished ones.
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

/// Returns the cached results for a search or a user.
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

/// Returns last week's downloads. Prefers the count from the search, which all its results have, so that they are
/// comparable.
pub(super) fn weekly(state: &State, summary: &Summary) -> Option<u64> {
    summary.weekly.or_else(|| Some(downloads(state, &summary.name)?.of_last(7)))
}
