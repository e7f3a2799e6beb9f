//! The pages of one task, and the queues in which they wait for their turns.
//!
//! [`Rounds`] has no clock and performs no I/O. Its task passes in commands, changes and the time. `turns.rs` has the round itself.

use std::collections::BTreeSet;
use std::sync::Arc;

use conflux_core::RoomName;
use conflux_core::bugs::{self, Bug};
use conflux_core::ids::PageSeries;
use tokio::time::Instant;

use crate::api::json::Principal;
use crate::base::lookup::{Lookup, trim};
use crate::pages::backlog::{Backlog, BacklogReason, PageId};
use crate::pages::caches::Caches;
use crate::pages::command::{PageCommand, PageEvent};
use crate::pages::host::PageHost;
use crate::pages::links::Links;
use crate::pages::sent_signals::{SentSignals, Signal};
use crate::pages::tab::{PageWait, ReadAhead, Tab, Tabs};
use crate::pages::update::{self, LastCalls};
use crate::pages::view::{OpenView, Watch};
use crate::signals::SIGNAL_CHECK_PAUSE;
use crate::tables::Hit;

/// A page that does not read may pile up this many answers.
pub(super) const ANSWERS_MAX: usize = 2 * PageSeries::Import.window() as usize;

/// A debug build checks the queues of at most this many pages, because the check visits all of them.
const CHECKED_PAGES_MAX: usize = 32;

pub(super) struct Rounds {
    pub(super) host: Arc<dyn PageHost>,
    pub(super) tabs: Tabs,
    pub(super) links: Links,
    pub(super) caches: Caches,
    /// The pages that wait for a turn. It may still list pages that are gone.
    pub(super) backlog: Backlog,
    /// The pages with new signals for crowded rooms, and when they next join the backlog.
    signalling: Vec<PageId>,
    signals_at: Instant,
    /// Exactly the pages whose [`PageWait`] has an end, by that end.
    postponed: BTreeSet<(Instant, PageId)>,
    /// The pages with a failed view that is to run again. It may still list pages that are gone.
    pub(super) retries: BTreeSet<(Instant, PageId)>,
    /// The number of pages that the last round served.
    pub(super) served: usize,
}

impl Rounds {
    pub(super) fn new(host: Arc<dyn PageHost>, now: Instant) -> Rounds {
        Rounds {
            host,
            tabs: Tabs::default(),
            links: Links::default(),
            caches: Caches::default(),
            backlog: Backlog::default(),
            signalling: Vec::new(),
            signals_at: now,
            postponed: BTreeSet::new(),
            retries: BTreeSet::new(),
            served: 0,
        }
    }

    /// Returns whether a page waits for a round.
    pub(super) fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Returns when [`advance_to`](Self::advance_to) next has work.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let waits = self.postponed.first().into_iter().chain(self.retries.first()).map(|(at, _)| *at);
        waits.chain(self.signalling.first().map(|_| self.signals_at)).min()
    }

    /// Puts the pages whose wait is over into the backlog.
    pub(super) fn advance_to(&mut self, now: Instant) {
        if !self.signalling.is_empty() && self.signals_at <= now {
            self.signals_at = now + SIGNAL_CHECK_PAUSE;
            for id in std::mem::take(&mut self.signalling) {
                self.enqueue(id);
            }
        }

        let due = ..=(now, PageId::MAX);
        let mut resumed = Vec::from_iter(self.postponed.range(due).map(|(_, id)| *id));
        // The users of an address in debt take turns, and so do the pages of each user.
        resumed.sort_by_cached_key(|id| (self.tabs[id].link.account.next_turn(), self.tabs[id].served));
        for id in resumed {
            self.set_wait(id, PageWait::Turn(self.tabs[&id].wait.read_ahead()));
            self.enqueue(id);
        }

        for (_, id) in Vec::from_iter(self.retries.extract_if(due, |_| true)) {
            let views = self.tabs.get_mut(&id).into_iter().flat_map(|tab| tab.views.values_mut());
            for view in views.filter(|view| view.is_late) {
                view.invalidate();
            }
            self.enqueue(id);
        }
        self.check_queues();
    }

    /// Continues with a page whose sleeping rooms have been read.
    pub(super) fn end_reading(&mut self, id: PageId) {
        if self.tabs.get(&id).is_some_and(|tab| tab.wait == PageWait::Rooms) {
            self.set_wait(id, PageWait::Turn(ReadAhead::Done));
            self.enqueue(id);
        }
    }

    /// Changes what a page waits for. Only this function may do so, because it also maintains `postponed`.
    pub(super) fn set_wait(&mut self, id: PageId, wait: PageWait) {
        let Some(tab) = self.tabs.get_mut(&id) else { return };
        if let Some(end) = std::mem::replace(&mut tab.wait, wait).end() {
            let was_listed = self.postponed.remove(&(end, id));
            debug_assert!(was_listed, "a page that waits until some time is listed under that time");
        }
        self.postponed.extend(wait.end().map(|end| (end, id)));
    }

    /// Puts a page into the backlog if it has a query, answers, stale views or unchecked signals.
    pub(super) fn enqueue(&mut self, id: PageId) {
        let Some(tab) = self.tabs.get_mut(&id).filter(|tab| tab.wait.allows_turn()) else { return };
        if let Some(query) = &tab.query {
            return self.backlog.join((query.query.room.clone(), BacklogReason::FirstValue), id, &mut tab.lanes);
        }
        if !tab.answers.is_empty() {
            return self.backlog.join((tab.answers_room.clone(), BacklogReason::Answer), id, &mut tab.lanes);
        }
        for view in tab.views.values().filter(|view| view.is_stale) {
            let reason = match view.watch {
                Watch::Signals => BacklogReason::Signal,
                _ if view.sent.is_none() => BacklogReason::FirstValue,
                _ => BacklogReason::View,
            };
            self.backlog.join((view.cause.as_ref().or(view.room()).cloned(), reason), id, &mut tab.lanes);
        }
        if let Some(signal) = tab.signals.as_ref().and_then(|signals| signals.waiting.first()) {
            self.backlog.join((signal.room.clone(), BacklogReason::Signal), id, &mut tab.lanes);
        }
    }

    pub(super) fn handle(&mut self, PageCommand { id, event }: PageCommand) {
        match event {
            PageEvent::Open { link, principal } => drop(self.tabs.insert(id, Box::new(Tab::new(link, principal)))),
            PageEvent::Query { link, query } => {
                let principal = Principal::User(query.query.caller.clone());
                self.tabs.insert(id, Box::new(Tab { query: Some(query), ..Tab::new(link, principal) }));
                self.enqueue(id);
            }
            PageEvent::Close => self.close(id),
            PageEvent::Renew(caller) => {
                let Some(tab) = self.tabs.get_mut(&id) else { return };
                tab.principal = Principal::User(caller);
                tab.views.values_mut().for_each(|view| view.invalidate());
                self.enqueue(id);
            }
            PageEvent::OpenView { view, key, watch } => self.open_view(id, view, OpenView::new(key, watch)),
            PageEvent::CloseView(view) => self.close_view(id, view),
            PageEvent::Signal(signal) => self.queue_signal(id, signal),
            PageEvent::Answer { room, text } => self.queue_answer(id, room, text),
            PageEvent::Ready => self.enqueue(id),
            PageEvent::Adopt(tab) => self.adopt(id, tab),
        }
    }

    fn open_view(&mut self, id: PageId, number: u32, view: OpenView) {
        let Some(tab) = self.tabs.get_mut(&id) else { return };
        let room = view.room().cloned();
        if tab.wait.allows_turn() {
            self.backlog.join((room.clone(), BacklogReason::FirstValue), id, &mut tab.lanes);
        }
        if view.watch == Watch::Signals {
            self.host.signals().watch(room.clone(), true);
            self.links.subscribe(room.as_ref(), (id, number));
            // The cache is not kept up to date in a room without subscriptions.
            self.caches.forget_signals(&room);
        }
        tab.views.insert(number, Box::new(view));
    }

    fn close_view(&mut self, id: PageId, number: u32) {
        let Some(tab) = self.tabs.get_mut(&id) else { return };
        let Some(mut view) = tab.views.remove(&number) else { return };
        if view.is_granted
            && let Some(caller) = tab.principal.user()
        {
            self.host.count_view(view.room(), caller.id(), false);
        }
        if view.watch == Watch::Signals {
            self.host.signals().watch(view.room().cloned(), false);
        }
        self.links.remove((id, number), &mut view);
    }

    fn queue_signal(&mut self, id: PageId, signal: Signal) {
        let Some(tab) = self.tabs.get_mut(&id) else { return };
        let Some(caller) = tab.principal.user() else { return };
        let board = self.host.signals();
        let signals =
            tab.signals.get_or_insert_with(|| Box::new(SentSignals::new(board.clone(), caller, tab.link.source)));
        let room = signal.room.clone();
        let is_first = signals.waiting.is_empty();
        let is_crowded = board.count(&room);
        match signals.push(signal, &*tab.link.account) {
            Some(refusal) => self.queue_answer(id, room, refusal),
            None if is_crowded => self.signalling.extend(is_first.then_some(id)),
            None => self.enqueue(id),
        }
    }

    fn queue_answer(&mut self, id: PageId, room: Option<RoomName>, text: String) {
        let Some(tab) = self.tabs.get_mut(&id) else { return };
        if bugs::is(Bug::AnswerBeforeView) && !tab.link.lock().is_busy {
            return tab.link.deliver(update::message("", &[text], LastCalls::default(), None));
        }
        if tab.answers.is_empty() {
            tab.answers_room = room;
        }
        tab.answers.push(text);
        if tab.answers.len() > ANSWERS_MAX {
            tab.link.end("the page has too many unanswered calls");
            self.close(id);
        }
        self.enqueue(id);
    }

    /// Takes over a page from the other task. That task has read another state, so all views are stale.
    fn adopt(&mut self, id: PageId, mut tab: Box<Tab>) {
        debug_assert!(tab.lanes.is_empty() && tab.wait == PageWait::default(), "a detached page waits in no queue");
        for (number, view) in &mut tab.views {
            view.invalidate();
            if view.watch == Watch::Signals {
                self.links.subscribe(view.room(), (id, *number));
                self.caches.forget_signals(&view.room().cloned());
            }
        }
        let earlier = self.tabs.insert(id, tab);
        assert!(earlier.is_none(), "only one task has a page at a time");
        self.enqueue(id);
    }

    /// Removes a page that the other task is going to serve. Its views stay open.
    pub(super) fn detach(&mut self, id: PageId) -> Option<Box<Tab>> {
        self.set_wait(id, PageWait::default());
        let mut tab = self.tabs.remove(&id)?;
        trim(&mut self.tabs);
        for (number, view) in &mut tab.views {
            self.links.remove((id, *number), view);
        }
        tab.lanes = Vec::new();
        tab.retry = None;
        Some(tab)
    }

    pub(super) fn close(&mut self, id: PageId) {
        while let Some(view) = self.tabs.get(&id).and_then(|tab| tab.views.keys().next().copied()) {
            self.close_view(id, view);
        }
        self.detach(id);
    }

    /// Ends all pages, and gives them the reason.
    pub(super) fn end_pages(&mut self, why: &'static str) {
        for id in BTreeSet::from_iter(self.tabs.keys().copied()) {
            self.tabs[&id].link.end(why);
            self.close(id);
        }
    }

    /// Marks the views of the `changed` rooms as stale, or all views for `None`.
    pub(super) fn mark_stale(&mut self, changed: Option<&[RoomName]>) {
        self.caches.forget(changed);
        let Some(changed) = changed else { return self.mark_all_stale() };
        let mut seen = Lookup::new();
        for room in changed.iter().filter(|room| seen.insert(*room, ()).is_none()) {
            self.links.visit_room(room, |(id, number)| {
                let Some(tab) = self.tabs.get_mut(&id) else { return };
                let Some(view) = tab.views.get_mut(&number) else { return };
                if !view.is_stale {
                    view.cause = (Some(room) != view.room()).then(|| room.clone());
                }
                view.invalidate();
                if tab.wait.allows_turn() {
                    self.backlog.join((Some(room.clone()), BacklogReason::View), id, &mut tab.lanes);
                }
            });
        }
    }

    fn mark_all_stale(&mut self) {
        self.links.clear_rooms();
        // The order of the pages must not depend on the hash table.
        let ids = BTreeSet::from_iter(self.tabs.iter().filter(|(_, tab)| !tab.views.is_empty()).map(|(id, _)| *id));
        for id in ids {
            self.tabs.entry(id).and_modify(|tab| tab.views.values_mut().for_each(|view| view.invalidate()));
            self.enqueue(id);
        }
    }

    /// Ends the listing of the selects that a hit concerns, and returns their pages.
    pub(super) fn take_readers(&mut self, hit: &Hit) -> Vec<PageId> {
        let readers = self.links.readers(hit);
        for (id, number) in &readers {
            let view = self.tabs.get_mut(id).and_then(|tab| tab.views.get_mut(number));
            self.links.unlist((*id, *number), view.expect("a listed view is open"));
        }
        readers.into_iter().map(|(id, _)| id).collect()
    }

    /// Ends the listing of all selects. The caller must make all views stale.
    pub(super) fn unlist_all(&mut self) {
        for (id, tab) in &mut self.tabs {
            tab.views.iter_mut().for_each(|(number, view)| self.links.unlist((*id, *number), view));
        }
    }

    /// Marks the subscriptions in a room as stale, because its signals have changed.
    pub(super) fn mark_signals_stale(&mut self, room: &Option<RoomName>) {
        self.caches.forget_signals(room);
        for (id, number) in self.links.subscribers(room) {
            let Some(tab) = self.tabs.get_mut(&id) else { continue };
            tab.views.entry(number).and_modify(|view| view.is_stale = true);
            if tab.wait.allows_turn() {
                self.backlog.join((room.clone(), BacklogReason::Signal), id, &mut tab.lanes);
            }
        }
    }

    /// Asserts that the pages, the queues and the links agree. It does nothing in a release build.
    pub(super) fn check_queues(&self) {
        if !cfg!(debug_assertions) || self.tabs.len() > CHECKED_PAGES_MAX {
            return;
        }
        let with_end = self.tabs.iter().filter_map(|(id, tab)| Some((tab.wait.end()?, *id)));
        assert_eq!(BTreeSet::from_iter(with_end), self.postponed, "exactly the pages with an end are postponed");
        for (id, number) in self.links.views() {
            let is_open = self.tabs.get(&id).is_some_and(|tab| tab.views.contains_key(&number));
            assert!(is_open, "the view {number} of the page {id} is linked, so it is open");
        }
        for (id, tab) in &self.tabs {
            for lane in &tab.lanes {
                assert!(self.backlog.contains(lane, *id), "the page {id} waits in each lane that it has joined");
            }
            let will_get_turn =
                !tab.lanes.is_empty() || !matches!(tab.wait, PageWait::Turn(_)) || self.signalling.contains(id);
            assert!(will_get_turn || !tab.has_work(), "the page {id} has work, so it waits for something");
            for (number, view) in &tab.views {
                assert!(self.links.covers((*id, *number), view), "the view {number} of the page {id} is linked");
            }
        }
    }
}
