//! The latest batches with calls, including calls without an action. Unlike the actions from which states are rebuilt,
//! they are kept across an upgrade.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use conflux_core::{Changes, Container};

use crate::disk::history::segment::HistoryPoint;
use crate::replica::recorder::place_after;

pub(crate) struct RecentCalls<C: Container> {
    /// The batches, oldest first, each with its size.
    batches: VecDeque<(Changes<C>, usize)>,
    /// All calls after this place are held.
    pub(crate) start: HistoryPoint,
    /// The place after the last applied batch.
    pub(crate) end: HistoryPoint,
    /// The number of held records and their size, and the limits of both.
    held: (usize, usize),
    limits: (usize, usize),
}

/// Returns whether a batch has anything to list.
pub(crate) fn has_entries<C: Container>(changes: &Changes<C>) -> bool {
    !changes.is_empty() || changes.calls().next().is_some()
}

impl<C: Container> RecentCalls<C> {
    pub(crate) fn new(calls_max: usize, bytes_max: usize) -> Self {
        let start = HistoryPoint::default();
        let limits = (calls_max, bytes_max);
        RecentCalls { batches: VecDeque::new(), start, end: start, held: (0, 0), limits }
    }

    pub(crate) fn places(&self) -> (HistoryPoint, HistoryPoint) {
        (self.start, self.end)
    }

    /// Forgets all calls, and continues at `place`.
    pub(crate) fn reset(&mut self, place: HistoryPoint) {
        *self = RecentCalls { start: place, end: place, ..RecentCalls::new(self.limits.0, self.limits.1) };
    }

    pub(crate) fn push(&mut self, changes: &Changes<C>, bytes: usize) {
        self.end = place_after(changes);
        if !has_entries(changes) {
            return;
        }
        self.held = (self.held.0 + count(changes), self.held.1 + bytes);
        self.batches.push_back((changes.clone(), bytes));
        self.forget_outside(&(0..=u64::MAX));
    }

    /// Forgets the oldest calls while their times are not `kept`, or the limits are exceeded.
    pub(crate) fn forget_outside(&mut self, kept: &RangeInclusive<u64>) {
        while let Some((oldest, bytes)) = self.batches.pop_front_if(|(oldest, _)| {
            self.held.0 > self.limits.0
                || self.held.1 > self.limits.1
                || !kept.contains(&oldest.batch().header.stamps.time_ms)
        }) {
            self.held = (self.held.0 - count(&oldest), self.held.1 - bytes);
            self.start = place_after(&oldest);
        }
    }

    /// Returns the batches on both sides of the point at which `is_before` turns from `true` to `false`.
    pub(crate) fn around(&self, is_before: impl Fn(&Changes<C>) -> bool) -> [Option<&Changes<C>>; 2] {
        let at = self.batches.partition_point(|(changes, _)| is_before(changes));
        [at.checked_sub(1), Some(at)].map(|at| Some(&self.batches.get(at?)?.0))
    }
}

/// Returns about the number of calls in a batch, in constant time.
fn count<C: Container>(changes: &Changes<C>) -> usize {
    changes.batch().records.len() - usize::from(changes.batch().addendum().is_some())
}
