//! One round: the turns of the pages that wait, on one state.
//!
//! A round builds updates for the pages that are behind and whose previous update has been sent. Rooms take turns by the time
//! that their pages use.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::runtime::Liveness;
use conflux_core::{failure_notes, long};
use tokio::time::Instant;

use crate::api::json::JsonViews;
use crate::base::usage::WorkStopwatch;
use crate::pages::backlog::{BacklogLane, BacklogReason, PageId};
use crate::pages::host::WorkClock;
use crate::pages::rounds::{ANSWERS_MAX, Rounds};
use crate::pages::tab::{PageWait, Pool, Query, QueryRun, ReadAhead, Tab};
use crate::pages::update::{self, LastCalls};
use crate::pages::view::Watch;
use crate::pages::view_failure::FinishedView;
use crate::pages::view_round::{ServedPage, ViewRound};

/// A round that takes longer than this lets other tasks move to another thread.
pub(super) const SHORT_ROUND: Duration = Duration::from_millis(5);

/// After this long, a round leaves its remaining pages to the next one, which has a newer state. A round may continue for
/// as long again as its shared results took, because the next one may have to compute them again.
pub(super) const ROUND_MAX: Duration = Duration::from_millis(4);

/// Takes the place of `ROUND_MAX` in a container without rooms, where no other room can be waiting.
pub(super) const ONLY_ROOM_ROUND_MAX: Duration = Duration::from_millis(100);

/// A round plans twice as many pages as the last one served, and at least this many.
const PLANNED_MIN: usize = 64;

/// A view that ran out of time runs again after a pause, which doubles from the first of these to the second.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(60));

const POSTPONED: &str = "the views of an address or user take more than its share of the time, or too many updates are unread, so its pages skip states";

/// The decision of a task about a page whose turn has come.
pub(super) enum TurnStart {
    Serve,
    /// The other task must serve the page.
    HandOver,
    /// The page's user must pause until this time.
    Pause(Instant),
}

/// The rules in which the turns of the two tasks differ.
pub(super) trait TurnRules {
    /// Whether the rounds read the tables. Their writer then waits for each round.
    const HOLDS_TABLES: bool;

    /// Is called before the turn of a page that has work.
    fn begin_turn(&mut self, id: PageId, tab: &mut Tab, state: &mut dyn JsonViews, now: Instant) -> TurnStart;

    /// Is called after a turn in which views or a query have run.
    fn end_turn(&mut self, _tab: &Tab, _took: Duration, _now: Instant) {}
}

/// A page to serve in a round.
struct PlannedPage {
    lane: BacklogLane,
    id: PageId,
    last: LastCalls,
}

/// The pages that a round serves, as far as its time allows.
#[derive(Default)]
pub(super) struct RoundPlan {
    pages: Vec<PlannedPage>,
    time_max: Duration,
}

/// The blocking work that reads one sleeping room.
pub(super) type RoomRead = Box<dyn FnOnce() + Send>;

/// The work that a round leaves to its task. The updates are already with their pages.
#[derive(Default)]
pub(super) struct RoundOutput {
    /// The pages that the other task must adopt.
    pub(super) handed_over: Vec<(PageId, Box<Tab>)>,
    /// The rooms to read for each page, before [`Rounds::end_reading`] is called.
    pub(super) reads: Vec<(PageId, Vec<RoomRead>)>,
}

impl Rounds {
    /// Returns the first pages of the backlog. Those that wait only for signals are last. `last_of_page` must describe the
    /// state of the round.
    pub(super) fn plan(&self, time_max: Duration, last_of_page: &dyn Fn(u128) -> Option<u64>) -> RoundPlan {
        let most = if time_max < ONLY_ROOM_ROUND_MAX { PLANNED_MIN.max(2 * self.served) } else { usize::MAX };
        let last = |id| self.tabs.get(&id).map(|tab| tab.last_calls(last_of_page)).unwrap_or_default();
        let waiting = self.backlog.iter().take(most);
        let mut pages =
            Vec::from_iter(waiting.map(|(lane, id)| PlannedPage { lane: lane.clone(), id, last: last(id) }));
        if self.links.has_subscriptions() {
            pages.sort_by_key(|PlannedPage { lane: (_, reason), .. }| *reason == BacklogReason::Signal);
        }
        RoundPlan { pages, time_max }
    }

    /// Builds the updates of the planned pages. The state must have been read after their answers arrived, so that it includes
    /// the effects of those calls.
    pub(super) fn run<R: TurnRules>(
        &mut self,
        plan: &RoundPlan,
        state: Box<dyn JsonViews>,
        rules: &mut R,
        clock: &dyn WorkClock,
    ) -> RoundOutput {
        let host = self.host.clone();
        let views = ViewRound::new(state, &*host, clock, std::mem::take(&mut self.caches), R::HOLDS_TABLES);
        let output = RoundOutput::default();
        let mut round = Round { pages: self, rules, views, unfinished: Vec::new(), has_checked_signal: false, output };
        round.serve_lanes(plan);
        let Round { views, unfinished, has_checked_signal, output, .. } = round;
        if has_checked_signal {
            host.signals().send_now();
        }
        for id in unfinished {
            self.enqueue(id);
        }
        self.caches = views.caches;
        self.caches.retain(|room| self.backlog.has_room(room));
        self.check_queues();
        output
    }
}

/// A running round. Each function that serves a page returns the reading of the clock afterwards.
struct Round<'a, 'b, R> {
    pages: &'a mut Rounds,
    rules: &'a mut R,
    views: ViewRound<'b>,
    /// The pages that need another turn, because a room must be read first, or their present turn was slow.
    unfinished: Vec<PageId>,
    has_checked_signal: bool,
    output: RoundOutput,
}

impl<R: TurnRules> Round<'_, '_, R> {
    fn serve_lanes(&mut self, plan: &RoundPlan) {
        let begun = self.views.clock.read();
        let mut now = begun;
        let mut is_over = false;
        self.pages.served = 0;
        for of_lane in plan.pages.chunk_by(|one, other| one.lane == other.lane) {
            let lane_begun = now;
            let mut count = 0;
            while !is_over && count < of_lane.len() {
                now = self.serve_page(&of_lane[count], now);
                count += 1;
                // `shared_time` counts twice: once because the elapsed time includes it, and once as further time for the
                // pages. The writer of the tables waits for a round that holds them, so that gets no further time.
                let extension = if R::HOLDS_TABLES { Duration::ZERO } else { 2 * self.views.shared_time };
                is_over = begun.passed(now) > plan.time_max + extension;
                if begun.passed(now) > SHORT_ROUND {
                    long::goes_on();
                }
            }

            self.pages.backlog.end_turn(&of_lane[0].lane, count, lane_begun.until(now));
            for PlannedPage { id, .. } in &of_lane[..count] {
                if self.pages.tabs.get(id).is_some_and(|tab| tab.has_signal()) {
                    self.pages.enqueue(*id);
                }
            }
            self.pages.served += count;
            if is_over {
                break;
            }
        }
    }

    /// Gives a page its turn, unless it must wait or needs none.
    fn serve_page(&mut self, planned: &PlannedPage, begun: WorkStopwatch) -> WorkStopwatch {
        let id = planned.id;
        let Some(tab) = self.pages.tabs.get_mut(&id) else { return begun };
        tab.leave(&planned.lane);
        if !tab.wait.allows_turn() || !tab.has_work() {
            return begun;
        }
        let is_behind = tab.is_behind();
        let has_signal = tab.has_signal();
        if !has_signal && tab.query.is_none() && self.skips_update(id) {
            return begun;
        }

        let Some(pool) = self.admit(id, begun.at) else { return begun };
        let tab = self.pages.tabs.get_mut(&id).expect("the page was admitted");
        if tab.query.is_some() {
            return self.run_query(id, pool, begun);
        }
        if let Some((signals, caller)) = tab.signals.as_mut().zip(tab.principal.user()) {
            self.has_checked_signal |= has_signal;
            let refusal = signals.check_one(&*self.views.state, self.views.host, caller, &*tab.link.account);
            // A page that does not read loses the reasons beyond a few.
            if tab.answers.len() < ANSWERS_MAX / 2 {
                tab.answers.extend(refusal);
            }
        }
        let needs_update = is_behind || !tab.answers.is_empty();
        if !has_signal || (needs_update && !self.skips_update(id)) {
            return self.update(id, planned.last, pool, begun);
        }
        let ended = self.views.clock.read();
        self.pages.tabs.entry(id).and_modify(|tab| tab.charge_signal(pool, begun.at, begun.until(ended)));
        ended
    }

    /// Returns whether a page's previous update has yet to be sent. The page then waits for its connection.
    fn skips_update(&mut self, id: PageId) -> bool {
        let tab = &self.pages.tabs[&id];
        let skips = tab.link.skips_update();
        if skips {
            self.pages.set_wait(id, PageWait::Connection(tab.wait.read_ahead()));
        }
        skips
    }

    /// Returns the pool that pays for a page's turn. Returns `None` if the page is handed over, or must wait.
    fn admit(&mut self, id: PageId, now: Instant) -> Option<Pool> {
        let tab = self.pages.tabs.get_mut(&id)?;
        let read_ahead = tab.wait.read_ahead();
        let wait = match self.rules.begin_turn(id, tab, &mut *self.views.state, now) {
            TurnStart::HandOver => {
                self.output.handed_over.extend(self.pages.detach(id).map(|tab| (id, tab)));
                return None;
            }
            TurnStart::Pause(end) => PageWait::Pause(end, read_ahead),
            TurnStart::Serve => match tab.pool() {
                Err(end) => {
                    tab.link.account.log("user_views", POSTPONED);
                    PageWait::Account(end, read_ahead)
                }
                Ok(_) if read_ahead == ReadAhead::Pending && self.begins_reading(id) => PageWait::Rooms,
                Ok(pool) => {
                    self.pages.set_wait(id, PageWait::default());
                    return Some(pool);
                }
            },
        };
        self.pages.set_wait(id, wait);
        None
    }

    /// Asks for the sleeping rooms of a page's turn, and returns whether it has any. They are read on other threads, so that
    /// this task then finds them in the file's cache.
    fn begins_reading(&mut self, id: PageId) -> bool {
        let mut by_room = BTreeMap::new();
        by_room
            .extend(self.pages.tabs[&id].rooms().filter_map(|room| Some((room, self.views.state.read_ahead(room)?))));
        if by_room.is_empty() {
            return false;
        }
        self.output.reads.push((id, by_room.into_values().collect()));
        true
    }

    fn run_query(&mut self, id: PageId, pool: Pool, begun: WorkStopwatch) -> WorkStopwatch {
        let tab = self.pages.tabs.get_mut(&id).expect("the page was admitted");
        let mut open = tab.query.take().expect("the page stands for a query");
        let Query { room, reader, name, caller, args } = &open.query;
        let rooms = (room.as_ref(), Some(&*open.reads));
        let run = || self.views.state.run_live(rooms, (*reader, name), caller, args, Liveness::Once);
        let run = (!open.result.is_closed()).then(|| failure_notes::collect(run));
        let ended = self.views.clock.read();
        tab.charge(pool, begun.until(ended));
        self.rules.end_turn(tab, begun.until(ended), ended.at);
        match run {
            Some((run, _)) if run.is_trial => {
                open.reads = run.rooms;
                tab.query = Some(open);
                self.unfinished.push(id);
            }
            Some((run, notes)) => {
                let finished = FinishedView { room: room.as_ref(), reader: *reader, name, caller, notes };
                let failure_id = finished.report(&run, None, &*self.views.state, self.views.host).map(|it| it.id);
                // The caller may have given up meanwhile.
                let _ = open.result.send(QueryRun { value: run.value, reason: run.reason, failure_id });
                self.pages.close(id);
            }
            None => self.pages.close(id),
        }
        ended
    }

    /// Runs a page's stale views, and gives it an update if it has anything to learn.
    fn update(&mut self, id: PageId, last: LastCalls, pool: Pool, begun: WorkStopwatch) -> WorkStopwatch {
        let Rounds { tabs, links, retries, .. } = &mut *self.pages;
        let tab = tabs.get_mut(&id).expect("the page was admitted");
        for (number, view) in tab.views.iter().filter(|(_, view)| view.is_stale && view.watch != Watch::Once) {
            if let Some(room) = view.room() {
                links.add_room(room, (id, *number));
            }
        }
        let has_views = tab.has_stale_view();
        // After a reconnect, an update can report a call as included before the call's answer arrives.
        let last = last.beyond(tab.last);
        let reports_calls = !tab.answers.is_empty() || last != LastCalls::default();
        let page = ServedPage { principal: &tab.principal, account: &*tab.link.account, reports_calls, begun };
        let is_whole = self.views.changes(page, &mut tab.views);
        for (number, earlier) in self.views.relinks.drain(..) {
            links.replace_rooms((id, number), &earlier, &tab.views[&number]);
        }
        for (number, _) in self.views.replaced.drain(..) {
            // A view that runs once is gone by now.
            if let Some(view) = tab.views.get_mut(&number) {
                links.list((id, number), view);
            }
        }

        let ended = self.views.clock.read();
        let took = begun.until(ended);
        tab.charge(pool, took);
        self.rules.end_turn(tab, took, ended.at);
        if has_views {
            tab.served = Some((begun.at, took));
            tab.quickness.note_update(took);
        }
        if tab.has_stale_view() {
            self.unfinished.push(id);
        }
        if !is_whole {
            return ended;
        }

        retries.extend(plan_retry(tab, ended.at).map(|at| (at, id)));
        if !self.views.items.is_empty() || !tab.answers.is_empty() {
            tab.last = last.or(tab.last);
            let index = tab.principal.is_operator().then(|| self.views.state.version().0);
            tab.link.deliver(update::message(&self.views.items, &std::mem::take(&mut tab.answers), last, index));
        }
        ended
    }
}

/// Returns when a page's late views run again, unless it has none or that time is already set.
fn plan_retry(tab: &mut Tab, now: Instant) -> Option<Instant> {
    if !tab.views.values().any(|view| view.is_late) {
        tab.retry = None;
        return None;
    }
    let pause = match tab.retry {
        Some((at, _)) if now < at => return None,
        // A select that is behind has cost nothing, so its pause does not grow.
        Some((_, pause)) if !tab.views.values().any(|view| view.is_behind()) => (pause * 2).min(RETRY_PAUSES.1),
        _ => RETRY_PAUSES.0,
    };
    tab.retry = Some((now + pause, pause));
    Some(now + pause)
}
