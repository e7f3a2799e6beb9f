//! Recent actions, kept to catch subscribers up and to reconstruct the state at an earlier index.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::api::container::Container;
use crate::base::bugs::{self, Bug};
use crate::base::ids::Index;
use crate::state::store::{Changes, Committed};

/// Recent actions, and the state before the oldest of them.
///
/// From `base` on, actions are contiguous up to the present.
pub struct History<C: Container> {
    /// The oldest retained state and its index. The actions are kept in two segments, and the older one starts here.
    base: (Index, Arc<C::State>),
    /// The index and state at which the newer of the two segments of actions starts; `None` while there is only one. It
    /// becomes `base` when the older segment is dropped.
    middle: Option<(Index, Arc<C::State>)>,
    /// The batches applied since `base`.
    batches: VecDeque<Changes<C>>,
    actions_max: usize,
    bytes_max: usize,
    /// The encoded size of the batches since `middle`, or since `base` if `middle` is `None`.
    bytes: usize,
    /// The number of calls to `reset`.
    resets: u64,
    /// The state that `base` held before it last advanced, kept for [`History::take_left`].
    left: Option<Arc<C::State>>,
}

/// The data that a subscriber needs next, given the last index it has seen.
#[derive(Debug)]
pub enum Owed<C: Container> {
    /// The subscriber is up to date.
    Nothing,
    /// Contiguous actions, starting directly after the subscriber's last index.
    Changes(Vec<Committed<C>>),
    /// The actions after the subscriber's last index were dropped, so it must restart from the current state.
    Reset,
}

/// A state and the actions that follow it.
pub type Path<C> = (Arc<<C as Container>::State>, Vec<Committed<C>>);

impl<C: Container> History<C> {
    /// Creates an empty history that starts at `state`.
    ///
    /// It retains at least half of `actions_max` actions once that many exist. It retains at most `actions_max` plus
    /// one batch, because a segment can only start between batches. With 0 it retains none. If actions are large, it
    /// retains fewer: about `bytes_max` encoded bytes.
    #[must_use]
    pub fn new(index: Index, state: Arc<C::State>, actions_max: usize, bytes_max: usize) -> Self {
        History {
            base: (index, state),
            middle: None,
            batches: VecDeque::new(),
            actions_max,
            bytes_max,
            bytes: 0,
            resets: 0,
            left: None,
        }
    }

    /// Returns the latest index.
    #[must_use]
    pub fn last(&self) -> Index {
        self.batches.back().map_or(self.base.0, Changes::last)
    }

    /// Returns the earliest index whose state can still be reconstructed.
    #[must_use]
    pub fn first(&self) -> Index {
        self.base.0
    }

    /// Appends applied batches. `bytes` is their encoded size, and `state` is the state after them.
    pub fn extend(&mut self, batches: impl IntoIterator<Item = Changes<C>>, bytes: usize, state: &Arc<C::State>) {
        self.batches.extend(batches.into_iter().filter(|changes| !changes.is_empty()));
        let last = self.last();
        if self.actions_max == 0 {
            self.batches.clear();
            self.base = (last, state.clone());
            return;
        }
        // A segment covers at least half the limit. Each segment keeps a state and so costs a copy-on-write; large
        // segments make that rare. The older segment is dropped only when the newer one suffices on its own.
        let younger = self.middle.as_ref().unwrap_or(&self.base).0;
        let actions = (last.0 - younger.0) as usize;
        self.bytes += bytes;
        if actions == 0 || (actions < self.actions_max.div_ceil(2) && self.bytes < self.bytes_max / 2) {
            return;
        }
        self.start_segment(state);
    }

    /// Starts a segment at the present `state` if there are actions from before `before_ms`. Two such calls drop all
    /// actions that precede the first, and subscribers can fetch them in between.
    pub fn forget_before(&mut self, before_ms: u64, state: &Arc<C::State>) {
        self.forget_outside(&(before_ms..=u64::MAX), state);
    }

    /// Like [`forget_before`](Self::forget_before), for actions whose times are not `kept`.
    #[doc(hidden)]
    pub fn forget_outside(&mut self, kept: &RangeInclusive<u64>, state: &Arc<C::State>) {
        if self.batches.front().is_some_and(|changes| !kept.contains(&changes.batch().header.stamps.time_ms)) {
            self.start_segment(state);
        }
    }

    fn start_segment(&mut self, state: &Arc<C::State>) {
        self.bytes = 0;
        if let Some(base) = self.middle.replace((self.last(), state.clone())) {
            while self.batches.front().is_some_and(|changes| changes.last() <= base.0) {
                self.batches.pop_front();
            }
            self.left = Some(std::mem::replace(&mut self.base, base).1);
        }
    }

    /// Takes the most recently discarded state, so that the caller can drop it elsewhere. Dropping a large state is
    /// slow.
    pub fn take_left(&mut self) -> Option<Arc<C::State>> {
        self.left.take()
    }

    /// Clears the history after a snapshot was installed.
    pub fn reset(&mut self, index: Index, state: Arc<C::State>) {
        let resets = self.resets + 1;
        *self = History { resets, ..History::new(index, state, self.actions_max, self.bytes_max) };
    }

    /// Returns how often `reset` has cleared the history. A state or action obtained before the last reset may no
    /// longer be valid for its index.
    #[must_use]
    pub fn resets(&self) -> u64 {
        self.resets
    }

    /// Returns up to `max` actions after `last`.
    #[must_use]
    pub fn since(&self, last: Index, max: usize) -> Owed<C> {
        if last < self.base.0 && !bugs::is(Bug::GapAtSnapshot) {
            return Owed::Reset;
        }
        if last >= self.last() {
            return Owed::Nothing;
        }
        let mut actions = Vec::with_capacity(max.min((self.last().0 - last.0) as usize));
        actions.extend(self.after(last).take(max));
        Owed::Changes(actions)
    }

    /// Iterates over the last `count` actions, oldest first.
    pub fn tail(&self, count: usize) -> impl Iterator<Item = Committed<C>> {
        self.after(Index(self.last().0.saturating_sub(count as u64)))
    }

    /// Iterates over the actions with an index greater than `last`.
    fn after(&self, last: Index) -> impl Iterator<Item = Committed<C>> {
        let from = self.batches.partition_point(|changes| changes.last() <= last);
        self.batches.range(from..).flat_map(move |changes| changes.after(last))
    }

    /// Returns an earlier state and the actions that lead from it to the state at `index`. Returns `None` if `index` is
    /// no longer retained or is in the future.
    #[must_use]
    pub fn path_to(&self, index: Index) -> Option<Path<C>> {
        if index < self.base.0 || index > self.last() {
            return None;
        }
        let (from, state) = match &self.middle {
            Some(middle) if middle.0 <= index => middle,
            _ => &self.base,
        };
        Some((state.clone(), self.after(*from).take((index.0 - from.0) as usize).collect()))
    }
}
