//! Briefly delays commit index updates to followers, so that the next append can carry them.
//!
//! openraft sends each follower an empty append as soon as an entry is committed. Callers waiting for that commit
//! usually submit more at once, and the resulting append carries the same index. With a single caller, the empty
//! appends would be half of all messages.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio::sync::Notify;
use tokio::task::yield_now;

use super::types::AppendRequest;
use crate::member::Member;

pub(super) type DeferredAppend = (Member, AppendRequest);

/// Pending commit updates, at most one per member.
#[derive(Default)]
pub(super) struct CommitUpdates {
    held: Mutex<Vec<DeferredAppend>>,
    wake: Notify,
}

impl CommitUpdates {
    fn lock(&self) -> MutexGuard<'_, Vec<DeferredAppend>> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Holds back an empty append, replacing any earlier one for the same member.
    pub(super) fn hold(&self, to: &Member, request: AppendRequest) {
        let mut held = self.lock();
        match held.iter_mut().find(|(member, _)| member == to) {
            Some((_, before)) => *before = request,
            None => held.push((to.clone(), request)),
        }
        drop(held);
        self.wake.notify_one();
    }

    /// Waits until an update is held back, then yields once so that a regular append can carry it. Returns the updates
    /// that still need a message of their own.
    pub(super) async fn next(&self) -> Vec<DeferredAppend> {
        self.wake.notified().await;
        // Let the callers waiting for the commit run first.
        yield_now().await;
        std::mem::take(&mut *self.lock())
    }

    /// Drops the commit index update held back for `to` if `request` makes it redundant. A heartbeat may not, because
    /// it can carry an older commit index.
    pub(super) fn piggyback(&self, to: &Member, request: &AppendRequest) {
        self.lock().retain(|(member, held)| member != to || held.leader_commit > request.leader_commit);
    }
}
