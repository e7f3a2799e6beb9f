//! The results that the pages of a room share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conflux_core::{RoomName, VIEW_BYTES_MAX};
use smol_str::SmolStr;

use crate::pages::update::{ViewChange, change};
use crate::pages::view::{Rendered, ViewKey};

/// A room's shared results are kept from one round to the next only up to this size.
const CACHE_BYTES_MAX: usize = 8 * VIEW_BYTES_MAX;

type CachedChange = (Option<Arc<Rendered>>, ViewChange<'static>);

/// The results of one room's views that do not depend on the user.
#[derive(Default)]
pub(super) struct RoomViewCache {
    /// The results that are the same for all users, and those for all operators.
    pub(super) shared: [BTreeMap<ViewKey, Arc<Rendered>>; 2],
    /// The values of each signal.
    pub(super) signals: BTreeMap<SmolStr, Arc<Rendered>>,
    /// The change from an old result to a new shared one, keyed by their pointers. The entry holds the old result, so
    /// that its pointer is not reused.
    changes: BTreeMap<(usize, usize), CachedChange>,
    /// The other rooms that those results depend on.
    pub(super) reads: BTreeSet<RoomName>,
    /// The approximate size of the results that the cache keeps alive.
    pub(super) bytes: usize,
}

/// The caches of the rooms whose pages are being served.
#[derive(Default)]
pub(super) struct Caches(BTreeMap<Option<RoomName>, RoomViewCache>);

impl Caches {
    /// Drops the results for the `changed` rooms, or all results for `None`.
    pub(super) fn forget(&mut self, changed: Option<&[RoomName]>) {
        match changed {
            Some([]) => {}
            Some(changed) => self.0.retain(|room, RoomViewCache { reads, .. }| {
                let is_changed = |it: &RoomName| Some(it) == room.as_ref() || reads.contains(it);
                room.is_some() && !changed.iter().any(is_changed)
            }),
            None => self.0.clear(),
        }
    }

    /// Drops the values of a room's signals.
    pub(super) fn forget_signals(&mut self, room: &Option<RoomName>) {
        if let Some(cache) = self.0.get_mut(room).filter(|cache| !cache.signals.is_empty()) {
            // The changes are keyed by the addresses of those values.
            (cache.signals, cache.changes) = Default::default();
        }
    }

    pub(super) fn of(&mut self, room: Option<&RoomName>) -> &mut RoomViewCache {
        self.0.entry(room.cloned()).or_default()
    }

    pub(super) fn get(&self, room: &Option<RoomName>) -> Option<&RoomViewCache> {
        self.0.get(room)
    }

    /// Keeps the caches that are not too large, and belong to a room that `is_needed` accepts or depend on one.
    pub(super) fn retain(&mut self, is_needed: impl Fn(&Option<RoomName>) -> bool) {
        self.0.retain(|room, cache| {
            cache.bytes <= CACHE_BYTES_MAX
                && (is_needed(room) || cache.reads.iter().any(|it| is_needed(&Some(it.clone()))))
        });
    }
}

impl RoomViewCache {
    /// Returns the change from a result to a shared one. It is computed only for the first page.
    pub(super) fn change(&mut self, before: Option<&Arc<Rendered>>, now: &Arc<Rendered>) -> &ViewChange<'static> {
        let key = (before.map_or(0, |it| Arc::as_ptr(it).addr()), Arc::as_ptr(now).addr());
        let (_, change) = self.changes.entry(key).or_insert_with(|| {
            self.bytes += now.cost() + before.map_or(0, |it| it.cost());
            let change = change(before.map(|it| &**it), now);
            (before.cloned(), change.map(|(field, json)| (field, json.into_owned().into())))
        });
        change
    }
}
