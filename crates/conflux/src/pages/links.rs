//! Finds the open views that a change concerns, so that idle pages cost nothing.

use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Included, Unbounded};

use conflux_core::RoomName;
use conflux_core::bugs::{self, Bug};

use crate::base::lookup::{Lookup, trim};
use crate::pages::backlog::PageId;
use crate::pages::view::{OpenView, Watch};
use crate::tables::{ColumnSet, Hit, ReadKey, ScanPosition};

/// The views of a changed room stay listed under it if they are at most this many. A longer list would be visited again at
/// each further change, while most of its views still wait for their turn.
const LINKS_KEPT_MAX: usize = 16;

/// A page, and the number of one of its views.
pub(super) type ViewId = (PageId, u32);

#[derive(Default)]
pub(super) struct Links {
    /// The open views that have read each room. A stale view may be missing.
    by_room: Lookup<RoomName, BTreeSet<ViewId>>,
    /// Each read of each [listed](OpenView::listed) select, as its key, its columns and its bound.
    by_read: BTreeSet<(ReadKey, ColumnSet, ScanPosition, ViewId)>,
    /// The subscriptions to signals in each room.
    subscriptions: BTreeSet<(Option<RoomName>, ViewId)>,
}

impl Links {
    pub(super) fn add_room(&mut self, room: &RoomName, id: ViewId) {
        self.by_room.entry(room.clone()).or_default().insert(id);
    }

    /// Lists a view under the other rooms that it has read, in place of the `earlier` ones.
    pub(super) fn replace_rooms(&mut self, id: ViewId, earlier: &[RoomName], view: &OpenView) {
        for room in earlier.iter().filter(|room| !view.reads.contains(room)) {
            self.remove_room(room, id);
        }
        if !bugs::is(Bug::ViewIgnoresReads) {
            view.reads.iter().for_each(|room| self.add_room(room, id));
        }
    }

    fn remove_room(&mut self, room: &RoomName, id: ViewId) {
        if self.by_room.get_mut(room).is_some_and(|views| views.remove(&id) && views.is_empty()) {
            self.by_room.remove(room);
        }
    }

    /// Visits the views that have read a changed room. The visitor must make them stale.
    pub(super) fn visit_room(&mut self, room: &RoomName, visit: impl FnMut(ViewId)) {
        let Some(views) = self.by_room.get(room) else { return };
        views.iter().copied().for_each(visit);
        if views.len() > LINKS_KEPT_MAX {
            self.by_room.remove(room);
        }
    }

    /// Forgets which views have read which rooms. The caller must make all views stale.
    pub(super) fn clear_rooms(&mut self) {
        self.by_room.clear();
    }

    /// Lists a view that has just run under the reads of its result, in place of the earlier ones.
    pub(super) fn list(&mut self, id: ViewId, view: &mut OpenView) {
        if view.listed.is_some() && view.sql_run().is_some() && !view.is_hit() {
            return;
        }
        self.unlist(id, view);
        view.listed = view.sql_run().cloned();
        let reads = view.listed.iter().flat_map(|run| &run.reads);
        self.by_read.extend(reads.map(|read| (read.key, read.columns, read.bound, id)));
    }

    /// Ends the listing of a select, which then [is hit](OpenView::is_hit).
    pub(super) fn unlist(&mut self, id: ViewId, view: &mut OpenView) {
        let Some(run) = view.listed.take() else { return };
        for read in &run.reads {
            self.by_read.remove(&(read.key, read.columns, read.bound, id));
        }
    }

    /// Returns the listed selects that a hit concerns. It skips those that use other columns, or whose bounds end
    /// before the hit, without visiting each.
    pub(super) fn readers(&self, hit: &Hit) -> Vec<ViewId> {
        let mut readers = Vec::new();
        let mut from = Included((*hit.keys.start(), 0, ScanPosition::START, (0, 0)));
        while let Some(&(key, columns, ..)) = self.by_read.range((from, Unbounded)).next()
            && hit.keys.contains(&key)
        {
            let first = (key, columns, hit.nearest, (0, 0));
            let last = (key, columns, ScanPosition::END, (PageId::MAX, u32::MAX));
            if columns & hit.columns != 0 {
                readers.extend(self.by_read.range(first..=last).map(|(.., id)| *id));
            }
            from = Excluded(last);
        }
        readers
    }

    pub(super) fn subscribe(&mut self, room: Option<&RoomName>, id: ViewId) {
        self.subscriptions.insert((room.cloned(), id));
    }

    pub(super) fn has_subscriptions(&self) -> bool {
        !self.subscriptions.is_empty()
    }

    pub(super) fn subscribers(&self, room: &Option<RoomName>) -> impl Iterator<Item = ViewId> + use<'_> {
        let all = (room.clone(), (0, 0))..=(room.clone(), (PageId::MAX, u32::MAX));
        self.subscriptions.range(all).map(|(_, id)| *id)
    }

    /// Removes all links of a view.
    pub(super) fn remove(&mut self, id: ViewId, view: &mut OpenView) {
        self.unlist(id, view);
        if view.watch == Watch::Signals {
            self.subscriptions.remove(&(view.room().cloned(), id));
        }
        for room in view.room().into_iter().chain(&view.reads) {
            self.remove_room(room, id);
        }
        trim(&mut self.by_room);
    }

    /// Returns whether each change that concerns a view will find it.
    pub(super) fn covers(&self, id: ViewId, view: &OpenView) -> bool {
        let is_listed = |room| self.by_room.get(room).is_some_and(|views| views.contains(&id));
        let is_subscribed = view.watch != Watch::Signals || self.subscriptions.contains(&(view.room().cloned(), id));
        let mut rooms = view.room().into_iter().chain(view.reads.iter().filter(|_| !bugs::is(Bug::ViewIgnoresReads)));
        let mut reads = view.listed.iter().flat_map(|run| &run.reads);
        let has_reads = reads.all(|read| self.by_read.contains(&(read.key, read.columns, read.bound, id)));
        is_subscribed && has_reads && (view.is_stale || rooms.all(is_listed))
    }

    /// Returns the views that have a link.
    pub(super) fn views(&self) -> impl Iterator<Item = ViewId> {
        let subscribers = self.subscriptions.iter().map(|(_, id)| id);
        let readers = self.by_read.iter().map(|(.., id)| id);
        self.by_room.values().flatten().chain(subscribers).chain(readers).copied()
    }
}
