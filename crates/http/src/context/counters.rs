//! Request and event counters for `/metrics`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use axum::http::StatusCode;

/// Counts since the router was created.
#[derive(Debug, Default)]
pub(crate) struct Counters {
    /// Responses by path and status. Both have few distinct values.
    pub(crate) answered: Mutex<BTreeMap<(&'static str, u16), u64>>,
    /// Calls by outcome code.
    pub(crate) performs: Mutex<BTreeMap<&'static str, u64>>,
    pub(crate) events: AtomicU64,
    pub(crate) resets: AtomicU64,
}

impl Counters {
    pub(crate) fn answered(&self, path: &'static str, status: StatusCode) {
        let mut answered = self.answered.lock().unwrap_or_else(PoisonError::into_inner);
        *answered.entry((path, status.as_u16())).or_default() += 1;
    }

    pub(crate) fn performed(&self, outcome: &'static str) {
        *self.performs.lock().unwrap_or_else(PoisonError::into_inner).entry(outcome).or_default() += 1;
    }

    pub(crate) fn sent(&self, events: u64, resets: u64) {
        self.events.fetch_add(events, Ordering::Relaxed);
        self.resets.fetch_add(resets, Ordering::Relaxed);
    }
}
