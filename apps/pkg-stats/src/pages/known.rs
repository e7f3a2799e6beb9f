//! Lists of the cached packages: popular, newest and all.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux::Snapshot;
use tokio::time::Instant;

use super::lookup::{package, packages};
use crate::facts::{Package, Summary};
use crate::site::State;

/// The length of the popular and newest lists.
const LENGTH: usize = 10;

/// The minimum time between rebuilds of the lists.
const INTERVAL: Duration = Duration::from_secs(3);

/// The most recently built lists, with their build time.
#[derive(Default)]
pub(super) struct Lists(Mutex<Option<(Instant, Arc<Known>)>>);

#[derive(Default)]
pub(super) struct Known {
    pub(super) popular: Vec<Summary>,
    pub(super) newest: Vec<Summary>,
    pub(super) names: Vec<String>,
}

impl Known {
    fn of(state: &State, today: u32) -> Known {
        let mut newest: Vec<&Package> = packages(state).collect();
        let names = newest.iter().map(|package| package.name.clone()).collect();
        newest.sort_by_key(|package| std::cmp::Reverse(package.published_ms));
        let viewed = state.views.popular(today);
        let popular = viewed.iter().filter(|(views, _)| *views > 0).filter_map(|(_, name)| package(state, name));
        Known {
            popular: popular.filter(|package| !package.version.is_empty()).take(LENGTH).map(Summary::from).collect(),
            newest: newest.into_iter().take(LENGTH).map(Summary::from).collect(),
            names,
        }
    }
}

impl Lists {
    /// Returns the lists, rebuilding them if they are stale.
    pub(super) fn of(&self, state: impl FnOnce() -> Snapshot<State>, today: u32) -> Arc<Known> {
        let mut last = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        match &*last {
            Some((made, known)) if made.elapsed() < INTERVAL => known.clone(),
            _ => {
                let known = Arc::new(Known::of(&state(), today));
                *last = Some((Instant::now(), known.clone()));
                known
            }
        }
    }
}
