//! Actions that share the memory of their batch.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// A shared reference to an action. Like an `Arc`, it is cheap to clone.
///
/// All actions of a batch share one allocation, which lives as long as any of them is held. To keep a few actions for a
/// long time, clone the actions themselves.
///
/// ```
/// let done = conflux_core::SharedAction::new(String::from("foo"));
/// assert_eq!(done.len(), 3);
/// ```
pub struct SharedAction<A> {
    /// All actions of the batch. Set before any of them is dereferenced.
    all: Arc<OnceLock<Vec<A>>>,
    nth: u32,
}

impl<A> SharedAction<A> {
    /// Wraps an action in its own allocation.
    #[must_use]
    pub fn new(action: A) -> Self {
        SharedAction { all: Arc::new(OnceLock::from(vec![action])), nth: 0 }
    }
}

impl<A> Deref for SharedAction<A> {
    type Target = A;

    fn deref(&self) -> &A {
        let all = self.all.get().expect("a batch is made whole before its actions are looked at");
        &all[self.nth as usize]
    }
}

impl<A> Clone for SharedAction<A> {
    fn clone(&self) -> Self {
        SharedAction { all: self.all.clone(), nth: self.nth }
    }
}

impl<A: fmt::Debug> fmt::Debug for SharedAction<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

/// Collects the actions of a batch under construction.
pub(crate) struct Together<A> {
    all: Arc<OnceLock<Vec<A>>>,
    actions: Vec<A>,
}

impl<A> Together<A> {
    pub(crate) fn with_capacity(actions: usize) -> Self {
        Together { all: Arc::default(), actions: Vec::with_capacity(actions) }
    }

    /// Adds an action. The result must not be dereferenced before [`end`](Self::end).
    pub(crate) fn hold(&mut self, action: A) -> SharedAction<A> {
        let nth = u32::try_from(self.actions.len()).expect("a batch has fewer than 2^32 actions");
        self.actions.push(action);
        SharedAction { all: self.all.clone(), nth }
    }

    /// Finishes the batch and makes its actions accessible.
    pub(crate) fn end(mut self) {
        // Most calls may have produced no action.
        self.actions.shrink_to_fit();
        let ended = self.all.set(self.actions);
        assert!(ended.is_ok(), "it ends once");
    }
}
