//! Controls how a reducer's state argument (its draft) appears to the Immer library, if the script bundles it, as Redux
//! Toolkit does.
//!
//! At first the draft appears as a frozen plain value, so that a Redux reducer returns a new state and leaves its input
//! alone. If Immer inspected the draft and the reducer then throws or returns nothing, the reducer is taken to be an
//! Immer recipe, which mutates its argument. It runs again, and the draft appears as one of Immer's own. Only that
//! second run depends on Immer's private fields, and only for `current` and `original`.
//!
//! A mutation always changes its argument, so its draft appears as one of Immer's own from the start.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

/// Decides, for one JavaScript heap, whether the Immer library sees the state as frozen or as one of its own drafts.
#[derive(Default)]
pub(crate) struct Immer {
    /// Whether Immer sees a frozen state in a reducer's first run. `false` under the earlier script semantics, where
    /// Immer always changes the state in place.
    starts_frozen: AtomicBool,
    /// Whether the script's build of Immer has renamed its private fields, so that the state cannot pose as an Immer
    /// draft.
    is_mangled: AtomicBool,
    is_second_run: AtomicBool,
    is_mutation: AtomicBool,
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
        self.is_mutation.store(false, Relaxed);
        self.was_probed.store(false, Relaxed);
    }

    /// Starts the run of a mutation. It lasts until the next [`start`](Self::start).
    pub(crate) fn start_mutation(&self) {
        self.start(true);
        self.is_mutation.store(true, Relaxed);
    }

    /// Returns whether running the reducer again, with the state posing as an Immer draft, could give a different
    /// result.
    pub(crate) fn allows_second_run(&self) -> bool {
        self.was_probed.load(Relaxed) && self.sees_frozen_state() && !self.is_mangled.load(Relaxed)
    }

    pub(super) fn sees_frozen_state(&self) -> bool {
        self.starts_frozen.load(Relaxed) && !self.is_second_run.load(Relaxed)
    }

    /// Records that Immer tested whether a part of the state is one of its drafts, and returns whether to answer yes.
    pub(super) fn probe(&self) -> bool {
        self.was_probed.store(true, Relaxed);
        // A library that took a mutation's draft for a plain value would change a copy, and the call would succeed without it.
        self.is_mutation.load(Relaxed) || !self.sees_frozen_state() && !self.is_mangled.load(Relaxed)
    }
}
