//! Makes a follower answer a heartbeat only after the entries that it received earlier.
//!
//! openraft answers a heartbeat at once, and entries once they are on the disk. The leader relies on the order, though. It
//! takes an answer to a later message as proof that an append was lost (`ElectionPace::lost`), and it notices a follower whose disk
//! hangs only because that follower falls silent.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::base::watch;

/// Counts the appends with entries. openraft answers them in the order of their arrival.
pub(super) struct Unflushed {
    received: AtomicU64,
    /// Invariant: `answered <= received`.
    answered: watch::Sender<u64>,
}

/// An append with entries. It counts as answered when it is dropped.
pub(super) struct Flushing<'a>(&'a Unflushed);

impl Unflushed {
    pub(super) fn new() -> Unflushed {
        Unflushed { received: AtomicU64::new(0), answered: watch::channel(0).0 }
    }

    pub(super) fn receive(&self) -> Flushing<'_> {
        self.received.fetch_add(1, Ordering::Relaxed);
        Flushing(self)
    }

    /// Returns a future that waits for the appends that were received before this call.
    pub(super) fn earlier_appends(&self) -> impl Future<Output = ()> {
        let received = self.received.load(Ordering::Relaxed);
        async move {
            if *self.answered.borrow() < received {
                // This cannot fail, because `self` owns the sender.
                let _ = self.answered.subscribe().find(|answered| (*answered >= received).then_some(())).await;
            }
        }
    }
}

impl Drop for Flushing<'_> {
    fn drop(&mut self) {
        self.0.answered.modify(|answered| {
            *answered += 1;
            true
        });
    }
}
