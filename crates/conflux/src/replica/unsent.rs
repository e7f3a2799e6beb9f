//! The applied batches that may not be in the bucket of the continuous backup yet.
//!
//! Followers hold the recent ones, too, so that a new leader can continue where the last one stopped.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::Index;
use tokio::time::Instant;

use crate::disk::history::segment::{BatchKey, HistoryPoint};

/// The memory of an entry without its batch.
const ENTRY_BYTES: usize = size_of::<UnsentBatch>() + 32;

/// An applied batch that may not be in the bucket yet.
struct UnsentBatch {
    /// The positions before and after the batch.
    from: BatchKey,
    to: HistoryPoint,
    /// The index of the state before the batch.
    from_index: Index,
    bytes: Bytes,
    applied_at: Instant,
}

/// The unsent batches, oldest first.
#[derive(Default)]
struct UnsentQueue {
    /// Consecutive batches. The last one ends at `head`.
    entries: VecDeque<UnsentBatch>,
    bytes: usize,
    /// The position of the replica's state.
    head: BatchKey,
    head_index: Index,
    /// When the oldest unsent batch was applied, even if it was dropped since.
    waiting_since: Option<Instant>,
}

impl UnsentQueue {
    fn pop_while(&mut self, is_dropped: impl Fn(&UnsentBatch, usize) -> bool) {
        while let Some(entry) = self.entries.pop_front_if(|entry| is_dropped(entry, self.bytes)) {
            self.bytes -= ENTRY_BYTES + entry.bytes.len();
        }
    }

    /// Drops batches that this node is no longer responsible for.
    fn release(&mut self, is_released: impl Fn(&UnsentBatch) -> bool) {
        self.pop_while(|entry, _| is_released(entry));
        self.waiting_since = self.entries.front().map(|entry| entry.applied_at);
    }
}

/// Consecutive batches for one object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct UnsentRun {
    pub(crate) batches: Vec<Bytes>,
    pub(crate) first_time_ms: u64,
    pub(crate) to: BatchKey,
    /// Whether the queue has later batches.
    pub(crate) is_cut: bool,
}

pub(crate) struct Unsent {
    queue: Mutex<UnsentQueue>,
    bytes_max: usize,
}

impl Unsent {
    pub(crate) fn new(bytes_max: usize) -> Unsent {
        Unsent { queue: Mutex::default(), bytes_max }
    }

    fn lock(&self) -> MutexGuard<'_, UnsentQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds the batch that the replica has just applied. A full queue drops its oldest batches, and never waits.
    pub(super) fn push(&self, to: HistoryPoint, batch: &[u8]) {
        // A copy does not keep the larger buffer alive in which the batch has arrived.
        let bytes = Bytes::copy_from_slice(batch);
        let applied_at = Instant::now();
        let mut queue = self.lock();
        let from = std::mem::replace(&mut queue.head, to.key);
        let from_index = std::mem::replace(&mut queue.head_index, to.index);
        queue.entries.push_back(UnsentBatch { from, to, from_index, bytes, applied_at });
        queue.bytes += ENTRY_BYTES + batch.len();
        queue.waiting_since.get_or_insert(applied_at);
        queue.pop_while(|_, bytes| bytes > self.bytes_max);
    }

    /// Starts again, because a snapshot has replaced the state.
    pub(super) fn reset(&self, head: HistoryPoint) {
        *self.lock() = UnsentQueue { head: head.key, head_index: head.index, ..UnsentQueue::default() };
    }

    pub(crate) fn head(&self) -> BatchKey {
        self.lock().head
    }

    /// Returns the index of the state that the first batch in the queue follows.
    pub(crate) fn index_before(&self) -> Index {
        let queue = self.lock();
        queue.entries.front().map_or(queue.head_index, |first| first.from_index)
    }

    pub(crate) fn waiting_since(&self) -> Option<Instant> {
        self.lock().waiting_since
    }

    pub(crate) fn bytes(&self) -> usize {
        self.lock().bytes
    }

    /// Drops the batches up to `sent`. Returns whether the queue has all later ones.
    pub(crate) fn continue_after(&self, sent: BatchKey) -> bool {
        let mut queue = self.lock();
        if queue.head <= sent || queue.entries.front().is_some_and(|first| first.from <= sent) {
            queue.release(|entry| entry.to.key <= sent);
        }
        queue.entries.front().map_or(queue.head, |first| first.from) == sent
    }

    /// Returns the batches that directly follow `from`, as long as `is_wanted` accepts their positions, up to about `bytes_max`.
    pub(crate) fn run(
        &self,
        from: BatchKey,
        is_wanted: impl Fn(BatchKey) -> bool,
        bytes_max: usize,
    ) -> Option<UnsentRun> {
        let queue = self.lock();
        let first = queue.entries.front().filter(|first| first.from == from && is_wanted(first.to.key))?;
        let mut run = UnsentRun { batches: Vec::new(), first_time_ms: first.to.time_ms, to: from, is_cut: false };
        let mut bytes = 0;
        for entry in &queue.entries {
            run.is_cut = bytes >= bytes_max || !is_wanted(entry.to.key);
            if run.is_cut {
                break;
            }
            run.batches.push(entry.bytes.clone());
            run.to = entry.to.key;
            bytes += entry.bytes.len();
        }
        Some(run)
    }

    /// Drops the batches that are older than `age`, or from before a purge.
    pub(crate) fn trim(&self, age: Duration, purged_before: u64) {
        self.lock().release(|entry| entry.applied_at.elapsed() > age || entry.to.time_ms < purged_before);
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::Random;

    use super::*;

    fn key(counter: u64) -> BatchKey {
        BatchKey { counter, ..BatchKey::default() }
    }

    fn place(counter: u64) -> HistoryPoint {
        HistoryPoint { key: key(counter), index: Index(counter), time_ms: 0 }
    }

    /// The model is the range of the batches that are held. Each batch consists of its own number.
    #[test]
    fn the_queue_behaves_like_a_bounded_range() {
        for seed in 0..200 {
            let mut random = Random::new(seed);
            let unsent = Unsent::new(5 * (ENTRY_BYTES + 8));
            let mut held = 0..0;
            for _ in 0..200 {
                let position = (held.start + random.below(8)).saturating_sub(1);
                match random.below(10) {
                    0..5 => {
                        held = held.start.max(held.end.saturating_sub(4))..held.end + 1;
                        unsent.push(place(held.end), &held.end.to_le_bytes());
                    }
                    5 => {
                        held = held.end + 3..held.end + 3;
                        unsent.reset(place(held.end));
                    }
                    6 | 7 => {
                        let continues = (held.start..=held.end).contains(&position);
                        assert_eq!(unsent.continue_after(key(position)), continues, "seed {seed}");
                        held.start = position.clamp(held.start, held.end);
                    }
                    _ => {
                        let last = position.min(held.end).min(held.start + 3);
                        let batches =
                            Vec::from_iter((held.start + 1..=last).map(|it| it.to_le_bytes().to_vec().into()));
                        let expected = UnsentRun { batches, first_time_ms: 0, to: key(last), is_cut: last < held.end };
                        let run = unsent.run(key(held.start), |to| to <= key(position), 24);
                        assert_eq!(run, (last > held.start).then_some(expected), "seed {seed}");
                    }
                }
                assert_eq!(unsent.bytes(), held.clone().count() * (ENTRY_BYTES + 8), "seed {seed}");
                assert_eq!(unsent.index_before(), Index(held.start), "seed {seed}");
                assert_eq!(unsent.waiting_since().is_some(), !held.is_empty(), "seed {seed}");
            }
        }
    }
}
