//! The task that computes the updates of all pages.
//!
//! The task works in short rounds. A round reads one committed state, and builds updates for pages that are behind and
//! whose previous update has been sent. Rooms take turns by the time that their pages use. Only the views that have
//! read a changed room are considered, so idle pages cost nothing. Of those, a view runs unless its runtime knows that it is current.
//!
//! Pages with selects are served by a second task of this kind, whose rounds read the state that the tables have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::ids::PageSeries;
use conflux_core::runtime::Liveness;
use conflux_core::{RoomName, long};
use futures_core::future::BoxFuture;
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::api::json::{JsonNode, JsonUsers, Principal, StateVersion};
use crate::base::lookup::{Lookup, trim};
use crate::base::offload::Offload;
use crate::base::process::{self, ThreadLimit};
use crate::base::usage::WorkStopwatch;
use crate::pages::backlog::{Backlog, BacklogLane, BacklogReason, PageId};
use crate::pages::command::{HubCommand, PageAnswer};
use crate::pages::lending::Lending;
use crate::pages::selects::Selects;
use crate::pages::sent_signals::SentSignals;
use crate::pages::tab::{Pool, Query, Tab, Tabs};
use crate::pages::update::{self, Caches, LastCalls, OpenView, ViewRound, Watch};
use crate::signals::SIGNAL_PAUSE;
use crate::tables::{Payer, Reading};

pub(super) const NO_LEADER: &str = "this node has no leader";

/// A node that cannot confirm its state with a leader for this long ends its pages. It might otherwise keep serving a
/// user whom the cluster has banned.
const WITHOUT_LEADER_MAX: Duration = Duration::from_secs(5);

const LEADER_CHECK: Duration = Duration::from_secs(1);

/// A round that takes longer than this lets other tasks move to another thread.
const SHORT_ROUND: Duration = Duration::from_millis(5);

/// After this long, a round leaves its remaining pages to the next one, which has a newer state. A round may continue for
/// as long again as its shared results took, because the next one may have to compute them again.
const ROUND_MAX: Duration = Duration::from_millis(4);

/// Takes the place of `ROUND_MAX` in a container without rooms, where no other room can be waiting.
const ONLY_ROOM_ROUND_MAX: Duration = Duration::from_millis(100);

/// A round plans twice as many pages as the last one served, and at least this many.
const PLANNED_MIN: usize = 64;

/// The views of a changed room stay listed under it if they are at most this many. A longer list would be visited again at
/// each further change, while most of its views still wait for their turn.
const LINKS_KEPT_MAX: usize = 16;

/// A view that ran out of time runs again after a pause, which doubles from the first of these to the second.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

/// The number of sleeping rooms that are read at a time.
const READS_MAX: usize = 8;

const POSTPONED: &str =
    "the views of an address or user take more than its share of the time, so its pages skip states";

/// A page that does not read may pile up this many answers.
const ANSWERS_MAX: usize = 2 * PageSeries::Import.window() as usize;

/// A page to serve in a round.
struct PlannedPage {
    lane: BacklogLane,
    id: PageId,
    last: LastCalls,
}

pub(super) struct Hub {
    node: Arc<dyn JsonNode>,
    commands: UnboundedReceiver<HubCommand>,
    answers: FuturesUnordered<BoxFuture<'static, PageAnswer>>,
    /// The pages whose sleeping rooms are being read, and the threads that read them.
    reads: FuturesUnordered<BoxFuture<'static, PageId>>,
    readers: ThreadLimit,
    tabs: Tabs,
    /// The open views that have read each room. A stale view may be missing.
    by_room: Lookup<RoomName, BTreeSet<(PageId, u32)>>,
    /// The subscriptions to signals in each room.
    subscriptions: BTreeSet<(Option<RoomName>, PageId, u32)>,
    /// The pages with new signals for crowded rooms, and when they next join the backlog.
    signalling: Vec<PageId>,
    signals_at: Instant,
    backlog: Backlog,
    /// The pages that need another turn, because a room must be read first, or their present turn was slow.
    unfinished: Vec<PageId>,
    caches: Caches,
    /// The number of pages that the last round served.
    served: usize,
    /// The pages that wait for their account or the end of a pause, and those with a view to run again.
    postponed: BTreeSet<(Instant, PageId)>,
    retries: BTreeSet<(Instant, PageId)>,
    /// The state of the last round.
    version: Option<StateVersion>,
    /// Set in the first task once a page has had a select.
    lending: Option<Lending>,
    /// Set in the second task.
    selects: Option<Box<Selects>>,
    /// The reason to give to the pages when the task ends.
    end: &'static str,
}

impl Hub {
    pub(super) fn start(node: Arc<dyn JsonNode>, selects: Option<Box<Selects>>) -> UnboundedSender<HubCommand> {
        let (sender, commands) = unbounded_channel();
        let mut hub = Hub {
            node,
            commands,
            answers: FuturesUnordered::new(),
            reads: FuturesUnordered::new(),
            readers: ThreadLimit::new(READS_MAX),
            tabs: Tabs::default(),
            by_room: Lookup::new(),
            subscriptions: BTreeSet::new(),
            signalling: Vec::new(),
            signals_at: Instant::now(),
            backlog: Backlog::default(),
            unfinished: Vec::new(),
            caches: Caches::default(),
            served: 0,
            postponed: BTreeSet::new(),
            retries: BTreeSet::new(),
            version: None,
            lending: None,
            selects,
            end: "this node cannot run views",
        };
        process::spawn(async move {
            if hub.selects.is_some() {
                // The first task ends this one if the leader is lost.
                return hub.serve().await;
            }
            // A task of its own, so that slow views cannot make the leader seem lost.
            let mut leaderless = process::spawn(lose_leader(hub.node.clone()));
            hub.end = tokio::select! {
                biased;
                _ = &mut leaderless => NO_LEADER,
                () = hub.serve() => "this node is closing",
            };
            leaderless.abort();
            hub.end_pages();
            // Queued calls still run. Closing a page must not spare their cost.
            while hub.answers.next().await.is_some() {}
        });
        sender
    }

    /// Updates the pages until none is left or the node is closed.
    async fn serve(&mut self) {
        let node = self.node.clone();
        let offload = Offload::for_rounds(SHORT_ROUND);
        let Some(users) = node.users() else { return };
        let has_rooms = users.has_rooms();
        let signals = users.signals().listen();
        let mut changes =
            if self.selects.is_some() { futures_util::stream::pending().boxed() } else { users.changes() };
        loop {
            let again = self.postponed.first().into_iter().chain(self.retries.first()).map(|(at, _)| *at);
            let again = again.chain(self.signalling.first().map(|_| self.signals_at));
            let again = again.chain(self.selects.as_ref().and_then(|it| it.next_at(!self.tabs.is_empty()))).min();
            let mut has_changed = false;
            tokio::select! {
                biased;
                changed = changes.next() => match changed {
                    Some(()) => has_changed = true,
                    None => return,
                },
                rooms = signals.changed() => {
                    for room in rooms {
                        self.mark_signals_stale(room);
                    }
                }
                command = self.commands.recv() => match command {
                    Some(command) => self.receive(command),
                    None => return,
                },
                Some(returned) = OptionFuture::from(self.lending.as_mut().map(|it| it.returned.recv())) => {
                    let Some((returned, lending)) = returned.zip(self.lending.as_mut()) else { return };
                    for command in lending.receive(returned) {
                        self.handle_command(command);
                    }
                }
                Some(_) = OptionFuture::from(self.selects.as_mut().map(|it| it.progress.changed())) => {}
                Some(answer) = self.answers.next() => self.receive(HubCommand::Answer(answer)),
                Some(id) = self.reads.next() => self.resume(id),
                () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
                () = std::future::ready(()), if !self.backlog.is_empty() => {}
            }
            self.collect();
            if has_changed || !self.backlog.is_empty() || self.selects.as_ref().is_some_and(|it| it.is_due()) {
                match self.selects.as_ref().map(|selects| (Instant::now(), selects.read())) {
                    None if has_rooms => offload.run_watched(|| self.round(users, None, ROUND_MAX)),
                    None => offload.run_watched(|| self.round(users, None, ONLY_ROOM_ROUND_MAX)),
                    Some((asked, reading)) => {
                        let Some(reading) = reading.await else { continue };
                        // The selects get as much time as a busy writer has taken.
                        let time_max = asked.elapsed().clamp(ROUND_MAX, ONLY_ROOM_ROUND_MAX);
                        offload.run(true, || self.round(users, Some(reading), time_max));
                    }
                }
                // Let the pages write, and gather more changes for the next round.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Takes in the commands and answers that are ready, and the pages whose pause is over.
    fn collect(&mut self) {
        for _ in 0..self.commands.len() {
            let Ok(command) = self.commands.try_recv() else { break };
            self.receive(command);
        }
        while let Some(returned) = self.lending.as_mut().and_then(|it| Some((it.returned.try_recv().ok()?, it))) {
            for command in returned.1.receive(returned.0) {
                self.handle_command(command);
            }
        }
        while let Some(command) = self.selects.as_mut().and_then(|selects| selects.next_command()) {
            self.handle_command(command);
        }
        for id in self.selects.as_mut().map(|selects| selects.offer_unwanted(&self.tabs)).unwrap_or_default() {
            self.handle_command(HubCommand::Release { id });
        }
        // Unconstrained, so that an answer is not held back by the runtime's budget and sent in an update of its own.
        while let Some(Some(answer)) = tokio::task::unconstrained(self.answers.next()).now_or_never() {
            self.receive(HubCommand::Answer(answer));
        }
        while !self.reads.is_empty()
            && let Some(Some(id)) = self.reads.next().now_or_never()
        {
            self.resume(id);
        }
        let due = ..=(Instant::now(), PageId::MAX);
        if !self.signalling.is_empty() && self.signals_at <= due.end.0 {
            self.signals_at = due.end.0 + SIGNAL_PAUSE;
            for id in std::mem::take(&mut self.signalling) {
                self.enqueue(id);
            }
        }
        let mut resumed = Vec::from_iter(self.postponed.extract_if(due, |_| true).map(|(_, id)| id));
        // The users of an address in debt take turns, and so do the pages of each user.
        resumed.sort_by_cached_key(|id| self.tabs.get(id).map(|tab| (tab.link.account.next_turn(), tab.served)));
        for id in resumed {
            self.resume(id);
        }
        for (_, id) in Vec::from_iter(self.retries.extract_if(due, |_| true)) {
            let views = self.tabs.get_mut(&id).into_iter().flat_map(|tab| tab.views.values_mut());
            for view in views.filter(|view| view.is_late) {
                view.invalidate();
            }
            self.enqueue(id);
        }
    }

    fn resume(&mut self, id: PageId) {
        self.tabs.entry(id).and_modify(|tab| tab.is_postponed = false);
        self.enqueue(id);
    }

    /// Puts a page into the backlog if it has a query, answers, stale views or unchecked signals.
    fn enqueue(&mut self, id: PageId) {
        let Some(tab) = self.tabs.get_mut(&id).filter(|tab| !tab.is_postponed) else { return };
        if let Some(query) = &tab.query {
            return self.backlog.join((query.query.room.clone(), BacklogReason::Query), id, &mut tab.lanes);
        }
        if !tab.answers.is_empty() {
            return self.backlog.join((tab.answers_room.clone(), BacklogReason::Answer), id, &mut tab.lanes);
        }
        for view in tab.views.values().filter(|view| view.is_stale) {
            let reason = if view.watch == Watch::Signals { BacklogReason::Signal } else { BacklogReason::View };
            self.backlog.join((view.cause.as_ref().or(view.room()).cloned(), reason), id, &mut tab.lanes);
        }
        if let Some(signal) = tab.signals.as_ref().and_then(|signals| signals.waiting.first()) {
            self.backlog.join((signal.room.clone(), BacklogReason::Signal), id, &mut tab.lanes);
        }
    }

    /// Handles a command now, unless it is for the second task or must wait for the tables.
    fn receive(&mut self, command: HubCommand) {
        let command = match (&mut self.lending, &mut self.selects) {
            (Some(lending), _) => lending.forward(command),
            (_, Some(selects)) => selects.hold(command),
            _ => Some(command),
        };
        if let Some(command) = command {
            self.handle_command(command);
        }
    }

    fn handle_command(&mut self, command: HubCommand) {
        match command {
            HubCommand::Open { id, link, principal } => drop(self.tabs.insert(id, Box::new(Tab::new(link, principal)))),
            HubCommand::Query { id, link, query } => {
                let principal = Principal::User(query.query.caller.clone());
                self.tabs.insert(id, Box::new(Tab { query: Some(query), ..Tab::new(link, principal) }));
                self.enqueue(id);
            }
            HubCommand::Close { id } => self.close(id),
            HubCommand::Renew { id, caller } => {
                let Some(tab) = self.tabs.get_mut(&id) else { return };
                tab.principal = Principal::User(caller);
                for view in tab.views.values_mut() {
                    view.invalidate();
                }
                self.enqueue(id);
            }
            HubCommand::OpenView { id, view, key, watch } => {
                let Some(tab) = self.tabs.get_mut(&id) else { return };
                let open = OpenView::new(key, watch);
                if !tab.is_postponed {
                    self.backlog.join((open.room().cloned(), BacklogReason::View), id, &mut tab.lanes);
                }
                if let Some(users) = self.node.users().filter(|_| watch == Watch::Signals) {
                    users.signals().watch(open.room().cloned(), true);
                    self.subscriptions.insert((open.room().cloned(), id, view));
                    // The cache is not kept up to date in a room without subscriptions.
                    self.caches.forget_signals(&open.room().cloned());
                }
                tab.views.insert(view, Box::new(open));
            }
            HubCommand::CloseView { id, view } => self.close_view(id, view),
            HubCommand::Signal { id, signal } => {
                let (Some(tab), Some(users)) = (self.tabs.get_mut(&id), self.node.users()) else { return };
                let Some(caller) = tab.principal.user() else { return };
                let new = || Box::new(SentSignals::new(users.signals().clone(), caller, tab.link.source));
                let signals = tab.signals.get_or_insert_with(new);
                let room = signal.room.clone();
                let is_first = signals.waiting.is_empty();
                let is_crowded = users.signals().count(&room);
                match signals.push(signal, &*tab.link.account) {
                    Some(text) => self.handle_command(HubCommand::Answer(PageAnswer { id, room, text })),
                    None if is_crowded => self.signalling.extend(is_first.then_some(id)),
                    None => self.enqueue(id),
                }
            }
            HubCommand::Answer(PageAnswer { id, room, text }) => {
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
            HubCommand::Await(answer) => self.answers.push(answer),
            HubCommand::Ready { id } => self.enqueue(id),
            HubCommand::Adopt { id, mut tab } => {
                if self.selects.is_none() {
                    tab.followed = Box::default();
                }
                for (number, view) in &mut tab.views {
                    view.invalidate();
                    if view.watch == Watch::Signals {
                        self.subscriptions.insert((view.room().cloned(), id, *number));
                        self.caches.forget_signals(&view.room().cloned());
                    }
                }
                self.tabs.insert(id, tab);
                self.enqueue(id);
            }
            HubCommand::Release { id } => {
                let waiting = self.selects.as_mut().map(|selects| selects.take_commands(Some(id)));
                for command in waiting.into_iter().flatten() {
                    self.handle_command(command);
                }
                let tab = self.detach(id);
                // If the first task has ended, this one must close the page's views.
                let kept = self.selects.as_ref().and_then(|selects| selects.give_back(id, tab));
                self.tabs.extend(kept.map(|tab| (id, tab)));
            }
        }
    }

    /// Removes a page that the other task is going to serve.
    fn detach(&mut self, id: PageId) -> Option<Box<Tab>> {
        let mut tab = self.tabs.remove(&id)?;
        trim(&mut self.tabs);
        for (number, view) in &tab.views {
            self.subscriptions.remove(&(view.room().cloned(), id, *number));
            for room in view.room().into_iter().chain(&view.reads) {
                unlink(&mut self.by_room, room, (id, *number));
            }
        }
        if let Some(selects) = &mut self.selects {
            selects.forget(id);
        }
        (tab.lanes, tab.is_postponed, tab.has_read, tab.retry) = Default::default();
        Some(tab)
    }

    /// Hands a page to the second task, unless the tables are behind. Returns whether it did.
    fn lend(&mut self, id: PageId) -> bool {
        let node = self.node.clone();
        let Some(tables) = node.users().map(JsonUsers::tables).filter(|tables| !tables.are_behind()) else {
            return false;
        };
        let Some(mut tab) = self.detach(id) else { return false };
        let keys = [&tab.link.key].into_iter().chain(tab.link.outbox.get());
        tab.followed = keys.map(|key| tables.follow_page(*key)).collect();
        let start = || {
            let (lender, returned) = unbounded_channel();
            Lending::new(Hub::start(node.clone(), Some(Box::new(Selects::new(tables.clone(), lender)))), returned)
        };
        self.lending.get_or_insert_with(start).lend(id, tab);
        true
    }

    fn close_view(&mut self, id: PageId, view: u32) {
        let Some(tab) = self.tabs.get_mut(&id) else { return };
        let Some(open) = tab.views.remove(&view) else { return };
        if let (Some(users), Some(caller), true) = (self.node.users(), tab.principal.user(), open.is_granted) {
            users.count_view(open.room(), caller.id(), false);
        }
        if let Some(users) = self.node.users().filter(|_| open.watch == Watch::Signals) {
            users.signals().watch(open.room().cloned(), false);
            self.subscriptions.remove(&(open.room().cloned(), id, view));
        }
        for room in open.room().into_iter().chain(&open.reads) {
            unlink(&mut self.by_room, room, (id, view));
        }
        trim(&mut self.by_room);
    }

    fn close(&mut self, id: PageId) {
        while let Some(view) = self.tabs.get(&id).and_then(|tab| tab.views.keys().next().copied()) {
            self.close_view(id, view);
        }
        self.tabs.remove(&id);
        trim(&mut self.tabs);
        if let Some(selects) = &mut self.selects {
            selects.forget(id);
        }
    }

    fn end_pages(&mut self) {
        self.commands.close();
        while let Ok(command) = self.commands.try_recv() {
            self.receive(command);
        }
        let waiting = self.selects.as_mut().map(|selects| selects.take_commands(None));
        for command in waiting.into_iter().flatten() {
            self.handle_command(command);
        }
        if let Some(mut lending) = self.lending.take() {
            // The views of a page that is on its way back still count as present.
            lending.returned.close();
            while let Ok(returned) = lending.returned.try_recv() {
                for command in lending.receive(returned) {
                    self.handle_command(command);
                }
            }
            lending.end(self.end);
        }
        for id in BTreeSet::from_iter(self.tabs.keys().copied()) {
            self.tabs[&id].link.end(self.end);
            self.close(id);
        }
    }

    /// Marks the views of the `changed` rooms as stale, or all views for `None`.
    fn mark_stale(&mut self, changed: Option<&[RoomName]>) {
        self.caches.forget(changed);
        let Some(changed) = changed else {
            self.by_room.clear();
            for id in BTreeSet::from_iter(self.tabs.iter().filter(|(_, tab)| !tab.views.is_empty()).map(|(id, _)| *id))
            {
                self.tabs.entry(id).and_modify(|tab| tab.views.values_mut().for_each(|view| view.invalidate()));
                self.enqueue(id);
            }
            return;
        };
        let mut seen = Lookup::new();
        for room in changed.iter().filter(|room| seen.insert(*room, ()).is_none()) {
            let Some(views) = self.by_room.get(room) else { continue };
            for &(id, view) in views {
                let Some(tab) = self.tabs.get_mut(&id) else { continue };
                let Some(view) = tab.views.get_mut(&view) else { continue };
                if !view.is_stale {
                    view.cause = Some(room.clone()).filter(|room| Some(room) != view.room());
                }
                view.invalidate();
                if !tab.is_postponed {
                    self.backlog.join((Some(room.clone()), BacklogReason::View), id, &mut tab.lanes);
                }
            }
            if views.len() > LINKS_KEPT_MAX {
                self.by_room.remove(room);
            }
        }
    }

    fn mark_signals_stale(&mut self, room: Option<RoomName>) {
        self.caches.forget_signals(&room);
        for (_, id, view) in self.subscriptions.range((room.clone(), 0, 0)..=(room.clone(), PageId::MAX, u32::MAX)) {
            let Some(tab) = self.tabs.get_mut(id) else { continue };
            tab.views.entry(*view).and_modify(|view| view.is_stale = true);
            if !tab.is_postponed {
                self.backlog.join((room.clone(), BacklogReason::Signal), *id, &mut tab.lanes);
            }
        }
    }

    /// Returns the first `most` pages of the backlog. Those that wait only for signals are last.
    fn plan(&self, most: usize, last_of_page: &dyn Fn(u128) -> Option<u64>) -> Vec<PlannedPage> {
        let last = |id| self.tabs.get(&id).map(|tab| tab.last_calls(last_of_page)).unwrap_or_default();
        let waiting = self.backlog.iter().take(most);
        let mut plans =
            Vec::from_iter(waiting.map(|(lane, id)| PlannedPage { lane: lane.clone(), id, last: last(id) }));
        if !self.subscriptions.is_empty() {
            plans.sort_by_key(|PlannedPage { lane: (_, reason), .. }| *reason == BacklogReason::Signal);
        }
        plans
    }

    /// Builds the updates of the pages whose turn it is. The state is read after their answers arrived, so it includes the
    /// effects of those calls.
    fn round(&mut self, users: &dyn JsonUsers, reading: Option<Reading>, time_max: Duration) {
        let most = if time_max < ONLY_ROOM_ROUND_MAX { PLANNED_MIN.max(2 * self.served) } else { usize::MAX };
        let mut plans = Vec::new();
        let state = match reading.zip(self.selects.as_mut()) {
            Some((reading, selects)) => {
                let (changed, due) = selects.advance(&reading, &self.tabs);
                self.mark_stale(changed.as_deref());
                for id in due {
                    if let Some((selects, tab)) = self.selects.as_mut().zip(self.tabs.get_mut(&id)) {
                        selects.refresh(id, tab);
                    }
                    self.enqueue(id);
                }
                plans = self.plan(most, &|page| reading.last_of_page(page));
                users.views_of_tables(reading)
            }
            None => users.views(self.version, &mut |changed, last_of_page| {
                self.mark_stale(changed);
                plans = self.plan(most, last_of_page);
            }),
        };
        self.version = Some(state.version());
        let mut round = ViewRound::new(state, users, std::mem::take(&mut self.caches), self.selects.is_some());
        let begun = WorkStopwatch::start();
        let mut now = begun;
        let mut is_over = false;
        self.served = 0;
        for turn in plans.chunk_by(|one, other| one.lane == other.lane) {
            let turn_begun = now;
            let mut count = 0;
            while let Some(planned) = turn.get(count).filter(|_| !is_over) {
                now = self.serve_page(planned, &mut round, now);
                count += 1;
                let elapsed = begun.passed(now);
                // `shared_time` counts twice: once because `elapsed` includes it, and once as further time for the pages.
                // The writer of the tables waits for a round of the second task, so that gets no further time.
                is_over = elapsed > time_max + u32::from(self.selects.is_none()) * 2 * round.shared_time;
                if elapsed > SHORT_ROUND {
                    long::goes_on();
                }
            }
            self.backlog.end_turn(&turn[0].lane, count, turn_begun.until(now));
            for PlannedPage { id, .. } in &turn[..count] {
                if self.tabs.get(id).and_then(|tab| tab.signals.as_ref()).is_some_and(|it| !it.waiting.is_empty()) {
                    self.enqueue(*id);
                }
            }
            self.served += count;
            if is_over {
                break;
            }
        }
        for id in std::mem::take(&mut self.unfinished) {
            self.enqueue(id);
        }
        self.caches = round.into_caches(|room| self.backlog.has_room(room));
    }

    /// Gives a page its turn, unless it must wait or needs none. Returns the time afterwards.
    fn serve_page(&mut self, planned: &PlannedPage, round: &mut ViewRound<'_>, begun: WorkStopwatch) -> WorkStopwatch {
        let PlannedPage { lane, id, last } = planned;
        let Some(tab) = self.tabs.get_mut(id) else { return begun };
        if let Ok(place) = tab.lanes.binary_search(lane) {
            tab.lanes.remove(place);
        }
        // A page that calls usually waits in two lanes: for its answer, and for its view.
        tab.lanes.shrink_to(2);
        if tab.is_postponed {
            return begun;
        }
        let is_behind = !tab.answers.is_empty() || tab.views.values().any(|view| view.is_stale);
        let has_signal = tab.signals.as_ref().is_some_and(|signals| !signals.waiting.is_empty());
        if !has_signal && tab.query.is_none() && (!is_behind || tab.link.skips_update()) {
            return begun;
        }
        if let Some(selects) = &mut self.selects {
            round.state.set_source(tab.link.source);
            if !bugs::is(Bug::SelectLagsUpdate) || tab.answers.is_empty() {
                selects.refresh(*id, tab);
            }
        } else if round.has_selects && tab.needs_tables(&*round.state) && self.lend(*id) {
            return begun;
        }
        let Some(pool) = self.admit(*id, round) else { return begun };
        let tab = self.tabs.get_mut(id).expect("the page was admitted");
        if let Some(mut open) = tab.query.take() {
            let Query { room, reader, name, caller, args } = &open.query;
            let rooms = (room.as_ref(), Some(&*open.reads));
            let run = || round.state.run_live(rooms, (*reader, name), caller, args, Liveness::Once);
            let run = (!open.result.is_closed()).then(run);
            let ended = WorkStopwatch::start();
            tab.charge(pool, begun.until(ended));
            if let Some(selects) = &mut self.selects {
                selects.pauses.note_turn(|| Some(Payer::of(caller, tab.link.source)), begun.until(ended), ended.at);
            }
            match run {
                Some(run) if run.is_trial => {
                    open.reads = run.rooms;
                    tab.query = Some(open);
                    self.unfinished.push(*id);
                }
                run => {
                    if let Some(run) = run {
                        // The caller may have given up meanwhile.
                        let _ = open.result.send(run);
                    }
                    self.close(*id);
                }
            }
            return ended;
        }
        if let Some((signals, caller)) = tab.signals.as_mut().zip(tab.principal.user()) {
            // A page that does not read loses the reasons beyond a few.
            let refusal = signals.check_one(&*round.state, caller, &*tab.link.account);
            tab.answers.extend(refusal.filter(|_| tab.answers.len() < ANSWERS_MAX / 2));
        }
        if !has_signal || ((is_behind || !tab.answers.is_empty()) && !tab.link.skips_update()) {
            return self.update(*id, *last, pool, round, begun);
        }
        let ended = WorkStopwatch::start();
        tab.charge(pool, begun.until(ended));
        tab.quickness.note_signal(begun.until(ended));
        // A quick signal says nothing about the page's views.
        tab.served = Some((begun.at, begun.until(ended).max(tab.served.map_or(Duration::ZERO, |(_, took)| took))));
        ended
    }

    /// Returns the pool that pays for a page's turn. Returns `None` if the page must wait for its account, for the end of
    /// a pause, or until its sleeping rooms are read. Those are read on other threads, so that this task then finds them in
    /// the file's cache.
    fn admit(&mut self, id: PageId, round: &ViewRound<'_>) -> Option<Pool> {
        let tab = self.tabs.get_mut(&id)?;
        if let Some(end) = self.selects.as_ref().and_then(|it| it.pauses.end_of(|| tab.payer(), Instant::now())) {
            tab.is_postponed = true;
            self.postponed.insert((end, id));
            return None;
        }
        let pool = tab.pool().inspect_err(|until| {
            tab.link.account.log("user_views", POSTPONED);
            self.postponed.insert((*until, id));
        });
        let has_read = pool.is_err() || std::mem::take(&mut tab.has_read);
        let reads = tab.rooms().filter(|_| !has_read).filter_map(|room| Some((room, round.state.read_ahead(room)?)));
        let mut by_room = BTreeMap::new();
        by_room.extend(reads);
        let reads = Vec::from_iter(by_room.into_values());
        tab.is_postponed = pool.is_err() || !reads.is_empty();
        if !reads.is_empty() {
            let readers = self.readers.clone();
            let read = async move {
                for read in reads {
                    // If a read fails, the view reads the room again, and reports the failure.
                    let _ = readers.clone().off_task(read).await;
                }
                id
            };
            tab.has_read = true;
            self.reads.push(read.boxed());
        }
        pool.ok().filter(|_| !tab.is_postponed)
    }

    /// Builds a page's update. Returns the time afterwards.
    fn update(
        &mut self,
        id: PageId,
        last: LastCalls,
        pool: Pool,
        round: &mut ViewRound<'_>,
        begun: WorkStopwatch,
    ) -> WorkStopwatch {
        let Some(tab) = self.tabs.get_mut(&id) else { return begun };
        for (number, view) in tab.views.iter().filter(|(_, view)| view.is_stale && view.watch != Watch::Once) {
            if let Some(room) = view.room() {
                self.by_room.entry(room.clone()).or_default().insert((id, *number));
            }
        }
        let has_views = tab.views.values().any(|view| view.is_stale);
        // After a reconnect, an update can report a call as included before the call's answer arrives.
        let last = last.beyond(tab.last);
        let reports_calls = !tab.answers.is_empty() || last != LastCalls::default();
        let is_whole = round.changes(&tab.principal, &mut tab.views, reports_calls, &*tab.link.account, begun);
        for (number, earlier) in round.relinks.drain(..) {
            let view = &tab.views[&number];
            let dropped = earlier.iter().filter(|room| !view.reads.contains(room));
            for room in dropped {
                unlink(&mut self.by_room, room, (id, number));
            }
            for room in view.reads.iter().filter(|_| !bugs::is(Bug::ViewIgnoresReads)) {
                self.by_room.entry(room.clone()).or_default().insert((id, number));
            }
        }
        let ended = WorkStopwatch::start();
        let now = ended.at;
        let took = begun.until(ended);
        tab.charge(pool, took);
        if let Some(selects) = &mut self.selects {
            selects.pauses.note_turn(|| tab.payer(), took, now);
        }
        if has_views {
            tab.served = Some((begun.at, took));
            tab.quickness.note_update(took);
        }
        if tab.views.values().any(|view| view.is_stale) {
            self.unfinished.push(id);
        }
        if !is_whole {
            return ended;
        }
        if !tab.views.values().any(|view| view.is_late) {
            tab.retry = None;
        } else if tab.retry.is_none_or(|(at, _)| at <= now) {
            let earlier = tab.retry.filter(|_| !tab.views.values().any(|view| view.is_behind()));
            let pause = earlier.map_or(RETRY_PAUSES.0, |(_, pause)| (pause * 2).min(RETRY_PAUSES.1));
            tab.retry = Some((now + pause, pause));
            self.retries.insert((now + pause, id));
        }
        if !round.items.is_empty() || !tab.answers.is_empty() {
            tab.last = last.or(tab.last);
            let index = self.version.filter(|_| tab.principal.is_operator()).map(|(index, _)| index);
            tab.link.deliver(update::message(&round.items, &std::mem::take(&mut tab.answers), last, index));
        }
        ended
    }
}

fn unlink(by_room: &mut Lookup<RoomName, BTreeSet<(PageId, u32)>>, room: &RoomName, view: (PageId, u32)) {
    if by_room.get_mut(room).is_some_and(|views| views.remove(&view) && views.is_empty()) {
        by_room.remove(room);
    }
}

/// Ends the pages even if the task panics or its runtime shuts down.
impl Drop for Hub {
    fn drop(&mut self) {
        self.end_pages();
    }
}

/// Waits until the node has been without a leader for too long.
async fn lose_leader(node: Arc<dyn JsonNode>) {
    let Some(users) = node.users() else { return };
    let mut confirmed = Instant::now();
    while confirmed.elapsed() < WITHOUT_LEADER_MAX || bugs::is(Bug::CutOffNodeServes) {
        sleep(LEADER_CHECK).await;
        let asked = Instant::now();
        // Measure from the question: a node that was paused may get an answer that is long out of date.
        if timeout_at(confirmed + WITHOUT_LEADER_MAX, users.confirms_leader(LEADER_CHECK * 2)).await == Ok(true) {
            confirmed = asked;
        }
    }
}
