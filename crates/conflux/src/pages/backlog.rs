//! The pages that wait for an update, in the order in which their rooms take turns.

use std::collections::VecDeque;
use std::time::Duration;

use conflux_core::RoomName;

use crate::base::fair::FairQueue;
use crate::base::lookup::{Lookup, trim};

pub(super) type PageId = u64;

/// The reason why a page waits. A room's answers and first values have turns of their own, so they do not wait behind all of its
/// open views, as after a deploy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum BacklogReason {
    Answer,
    View,
    /// A query, or a view that has no result yet.
    FirstValue,
    /// The page has sent signals, or those of others have changed.
    Signal,
}

/// The pages that wait in one room for one reason take their turn together.
pub(super) type BacklogLane = (Option<RoomName>, BacklogReason);

#[derive(Default)]
pub(super) struct Backlog {
    turns: FairQueue<BacklogLane>,
    /// No queue is empty.
    pages: Lookup<BacklogLane, VecDeque<PageId>>,
}

impl Backlog {
    pub(super) fn is_empty(&self) -> bool {
        self.pages.is_empty()
    }

    pub(super) fn has_room(&self, room: &Option<RoomName>) -> bool {
        [BacklogReason::Answer, BacklogReason::View, BacklogReason::FirstValue, BacklogReason::Signal]
            .into_iter()
            .any(|reason| self.pages.contains_key(&(room.clone(), reason)))
    }

    pub(super) fn contains(&self, lane: &BacklogLane, page: PageId) -> bool {
        self.pages.get(lane).is_some_and(|pages| pages.contains(&page))
    }

    /// Adds a page to a lane, unless that is among the lanes that it has `joined`.
    pub(super) fn join(&mut self, lane: BacklogLane, page: PageId, joined: &mut Vec<BacklogLane>) {
        let Err(place) = joined.binary_search(&lane) else { return };
        joined.reserve_exact(1);
        joined.insert(place, lane.clone());
        if let Some(pages) = self.pages.get_mut(&lane) {
            return pages.push_back(page);
        }
        self.turns.set_waiting(&lane, true);
        self.pages.entry(lane).or_default().push_back(page);
    }

    /// Iterates over all pages, lane by lane.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&BacklogLane, PageId)> {
        self.turns.iter().flat_map(|lane| self.pages[lane].iter().map(move |page| (lane, *page)))
    }

    /// Removes the first `count` pages of a lane, whose updates `took` this long.
    pub(super) fn end_turn(&mut self, lane: &BacklogLane, count: usize, took: Duration) {
        let pages = self.pages.get_mut(lane).expect("the lane had a turn");
        pages.drain(..count);
        self.turns.charge(lane, took);
        if pages.is_empty() {
            self.pages.remove(lane);
            trim(&mut self.pages);
            self.turns.set_waiting(lane, false);
        }
    }
}
