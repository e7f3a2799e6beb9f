//! How drafts appear to a copy of Immer inside the script, such as that of Redux Toolkit.
//!
//! At first they appear as frozen plain values, so that a Redux reducer returns a new state and leaves its input alone. If Immer looked
//! at a draft and the reducer then throws or returns nothing, the reducer is written as an Immer recipe. It runs again, and drafts
//! appear as Immer's own. Only that second run depends on Immer's private fields, and only for `current` and `original`.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// The settings of one heap, and the progress of the current action.
#[derive(Default)]
pub(crate) struct Immer {
    /// `false` under the earlier rules, by which every reducer runs as a recipe.
    starts_frozen: AtomicBool,
    /// This build of Immer has renamed its private fields, so drafts never appear as its own.
    is_mangled: AtomicBool,
    is_second_run: AtomicBool,
    was_probed: AtomicBool,
}

impl Immer {
    pub(crate) fn configure(&self, starts_frozen: bool, is_mangled: bool) {
        self.starts_frozen.store(starts_frozen, Relaxed);
        self.is_mangled.store(is_mangled, Relaxed);
    }

    /// Starts the first or the second run of a reducer.
    pub(crate) fn start(&self, is_second_run: bool) {
        self.is_second_run.store(is_second_run, Relaxed);
        self.was_probed.store(false, Relaxed);
    }

    /// Returns whether a run as a recipe could have another result than the current one.
    pub(crate) fn allows_second_run(&self) -> bool {
        self.was_probed.load(Relaxed) && self.sees_frozen_state() && !self.is_mangled.load(Relaxed)
    }

    pub(super) fn sees_frozen_state(&self) -> bool {
        self.starts_frozen.load(Relaxed) && !self.is_second_run.load(Relaxed)
    }

    /// Records that Immer tests a draft, and returns whether the draft appears as Immer's own.
    pub(super) fn probe(&self) -> bool {
        self.was_probed.store(true, Relaxed);
        !self.sees_frozen_state() && !self.is_mangled.load(Relaxed)
    }
}
