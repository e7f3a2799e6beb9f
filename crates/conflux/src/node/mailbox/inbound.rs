//! The queue of calls from other nodes that wait for this leader to decide them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::{NodeName, RosterChange};
use tokio::sync::Notify;

use crate::message::{Calls, NamedCalls, SentCall};

/// Maximum size of the queued calls. Further messages are dropped, and their senders resend them.
const WAITING_BYTES_MAX: usize = 64 * 1024 * 1024;

const WAITING_CHANGES_MAX: usize = 64;

pub(crate) struct Inbound {
    waiting: Mutex<InboundQueue>,
    wake: Arc<Notify>,
}

#[derive(Default)]
struct InboundQueue {
    calls: VecDeque<(Calls, usize)>,
    bytes: usize,
    /// The number of messages dropped because the queue was full.
    dropped: u64,
    /// Membership changes to write to the log. The requester checks whether they took effect, and retries.
    changes: Vec<RosterChange>,
    /// The last list of withdrawn calls from each node. It must not wait behind those calls.
    withdrawn: BTreeMap<NodeName, NamedCalls>,
}

impl Inbound {
    pub(crate) fn new(wake: Arc<Notify>) -> Self {
        Inbound { waiting: Mutex::default(), wake }
    }

    fn lock(&self) -> MutexGuard<'_, InboundQueue> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn push(&self, calls: Calls, bytes: usize) {
        let mut waiting = self.lock();
        // Count the size in memory too: a void takes only one byte on the wire.
        let bytes = bytes + calls.calls.len() * size_of::<SentCall>();
        if waiting.bytes + bytes > WAITING_BYTES_MAX {
            waiting.dropped += 1;
            return;
        }
        waiting.bytes += bytes;
        waiting.calls.push_back((calls, bytes));
        drop(waiting);
        self.wake.notify_one();
    }

    pub(crate) fn push_change(&self, change: RosterChange) {
        let mut waiting = self.lock();
        if !waiting.changes.contains(&change) && waiting.changes.len() < WAITING_CHANGES_MAX {
            waiting.changes.push(change);
        }
        drop(waiting);
        self.wake.notify_one();
    }

    pub(crate) fn push_withdrawn(&self, calls: NamedCalls) {
        self.lock().withdrawn.insert(calls.session.node.clone(), calls);
    }

    pub(crate) fn take_withdrawn(&self) -> impl Iterator<Item = NamedCalls> + use<> {
        std::mem::take(&mut self.lock().withdrawn).into_values()
    }

    pub(crate) fn has_any(&self) -> bool {
        let waiting = self.lock();
        !waiting.calls.is_empty() || !waiting.changes.is_empty()
    }

    pub(crate) fn take_changes(&self) -> Vec<RosterChange> {
        std::mem::take(&mut self.lock().changes)
    }

    pub(crate) fn pop(&self) -> Option<(Calls, usize)> {
        let mut waiting = self.lock();
        let (calls, bytes) = waiting.calls.pop_front()?;
        waiting.bytes -= bytes;
        Some((calls, bytes))
    }

    /// Puts calls that did not fit into a batch back at the front of the queue.
    pub(crate) fn put_back(&self, rest: Calls, bytes: usize) {
        let mut waiting = self.lock();
        waiting.bytes += bytes;
        waiting.calls.push_front((rest, bytes));
    }

    pub(crate) fn clear(&self) {
        let mut waiting = self.lock();
        *waiting = InboundQueue { dropped: waiting.dropped, ..InboundQueue::default() };
    }

    /// Returns the number of queued calls, their size in bytes, and the number of dropped messages.
    pub(crate) fn metrics(&self) -> (usize, usize, u64) {
        let waiting = self.lock();
        (waiting.calls.iter().map(|(calls, _)| calls.calls.len()).sum(), waiting.bytes, waiting.dropped)
    }
}
