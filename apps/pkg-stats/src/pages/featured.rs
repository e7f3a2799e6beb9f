//! The packages of the home page and its feeds.

use std::cmp::Reverse;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use super::lookup::Lookup;
use crate::facts::Package;

/// The length of the popular and newest lists.
const LENGTH: usize = 10;

/// The minimum time between rebuilds of the lists.
const INTERVAL: Duration = Duration::from_secs(3);

/// Names of cached packages.
pub(super) struct Featured {
    pub(super) popular: Vec<String>,
    pub(super) newest: Vec<String>,
    pub(super) all: Vec<String>,
}

impl Featured {
    fn of(lookup: &Lookup) -> Featured {
        let name = |package: &Package| package.name.clone();
        let mut dated: Vec<&Package> =
            lookup.packages().filter(|package| package.published.time_ms().is_some()).collect();
        dated.sort_by_key(|package| Reverse(package.published));
        let viewed = lookup.state.views.popular(lookup.now.day());
        let popular =
            viewed.iter().filter(|(views, _)| *views > 0).filter_map(|(_, name)| lookup.package(name).value());
        Featured {
            popular: popular.filter(|package| !package.version.is_empty()).take(LENGTH).map(name).collect(),
            newest: dated.into_iter().take(LENGTH).map(name).collect(),
            all: lookup.packages().map(name).collect(),
        }
    }
}

/// The most recently built lists, with their build time.
#[derive(Default)]
pub(super) struct LastFeatured(Mutex<Option<(Instant, Arc<Featured>)>>);

impl LastFeatured {
    /// Returns the lists, rebuilding them if they are stale.
    pub(super) fn get(&self, lookup: &Lookup) -> Arc<Featured> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &*last {
            Some((made, featured)) if made.elapsed() < INTERVAL => featured.clone(),
            _ => last.insert((Instant::now(), Arc::new(Featured::of(lookup)))).1.clone(),
        }
    }
}
