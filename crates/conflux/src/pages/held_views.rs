//! The views that a page's connection has opened. The node reads them for a sample of the open views.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use conflux_core::Caller;
use conflux_core::runtime::Reader;

use crate::node::open_views::{HeldView, ViewHolder};
use crate::pages::view::ViewKey;

pub(super) struct HeldViews(Mutex<HeldViewsState>);

/// The contents of [`HeldViews`].
pub(super) struct HeldViewsState {
    /// The user with the latest claims, or `None` for an operator.
    pub(super) caller: Option<Caller>,
    /// The views by their numbers. A key is `None` if the arguments were too large to keep.
    pub(super) keys: BTreeMap<u32, Option<ViewKey>>,
}

impl HeldViews {
    pub(super) fn new(caller: Option<Caller>) -> HeldViews {
        HeldViews(Mutex::new(HeldViewsState { caller, keys: BTreeMap::new() }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, HeldViewsState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ViewHolder for HeldViews {
    fn held_views(&self) -> Vec<HeldView> {
        let state = self.lock();
        let Some(caller) = &state.caller else { return Vec::new() };
        let held = |key: &ViewKey| HeldView {
            room: key.room.clone(),
            name: key.name.clone(),
            arguments: key.arguments.clone(),
            caller: caller.clone(),
        };
        state.keys.values().flatten().filter(|key| key.reader == Reader::View).map(held).collect()
    }
}
