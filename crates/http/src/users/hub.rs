//! The task that sends view updates to all connected browser tabs (pages). A view is the part of the state that one
//! user may see.
//!
//! The task works in rounds. A round reads one committed state, and builds an update for each tab that is behind and
//! whose previous update has been sent. A slow tab therefore skips states, and has at most one update queued.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use conflux::{Caller, Index, JsonNode};
use futures_util::StreamExt;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::users::limits::Debt;
use crate::users::messages::End;
use crate::users::update::{self, OpenView, Round};

/// A node that cannot confirm its state with a leader for this long closes its sockets. It might otherwise keep serving
/// a user whom the cluster has banned.
const WITHOUT_LEADER_MAX: Duration = Duration::from_secs(5);

const LEADER_CHECK: Duration = Duration::from_secs(1);

/// Computing views for one IP address may take at most `1 / TIME_SHARES` of the update task's time. Beyond that, the
/// address's browser tabs skip states.
const TIME_SHARES: u32 = 4;

/// The state of one browser tab's connection, shared between its socket task and the task that computes view updates.
pub(super) struct Page {
    /// A hash of the user and the tab's id. It forms the request ids of the tab's calls, together with their numbers.
    pub(super) key: u128,
    /// Tracks the time spent computing views for this tab's IP address, to throttle it.
    debt: Arc<Debt>,
    state: Mutex<PageState>,
    /// Notified when `outbox` or `end` is set.
    pub(super) ready: Notify,
}

pub(super) struct PageState {
    pub(super) caller: Caller,
    pub(super) views: BTreeMap<u32, OpenView>,
    /// Counts the changes of `caller` and `views`.
    pub(super) edits: u64,
    /// Answers to calls, held back until they can be sent with views that show the calls' effects.
    pub(super) answers: Vec<String>,
    /// The highest sequence number among this tab's calls.
    pub(super) highest: u64,
    /// The sequence number of the latest call that an update has reported to the tab as included in its views.
    last: u64,
    /// The state's version and the value of `edits` when this tab's views were last computed; `None` before the first
    /// time.
    seen: Option<((Index, u64), u64)>,
    served_at: Instant,
    pub(super) outbox: Option<String>,
    /// Whether an update for this tab is being built or has yet to be written to the socket.
    pub(super) is_busy: bool,
    /// Whether this tab missed an update because `is_busy` was set.
    pub(super) was_skipped: bool,
    pub(super) end: Option<End>,
}

impl Page {
    pub(super) fn new(key: u128, caller: Caller, highest: u64, debt: Arc<Debt>) -> Page {
        let state = PageState {
            caller,
            views: BTreeMap::new(),
            edits: 0,
            answers: Vec::new(),
            highest,
            last: 0,
            seen: None,
            served_at: Instant::now(),
            outbox: None,
            is_busy: false,
            was_skipped: false,
            end: None,
        };
        Page { key, debt, state: Mutex::new(state), ready: Notify::new() }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, PageState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Builds the tab's next update, if it is behind. `last` is the number of its latest call that the state includes.
    /// Returns the time at which to try again if the update had to be postponed.
    fn update(&self, round: &mut Round, plan: &Plan, last: Option<u64>) -> Option<Instant> {
        let (mut page, began) = (self.lock(), Instant::now());
        let seen = Some((round.state.version, page.edits));
        if page.seen == seen && plan.answers == 0 {
            return None;
        }
        if !plan.needs_last && page.highest > page.last {
            // The state may include a call that arrived after the plan.
            return Some(began);
        }
        let due = self.debt.add(Duration::ZERO);
        if due > Instant::now() {
            return Some(due);
        }
        let (caller, mut views) = (page.caller.clone(), page.views.clone());
        let is_current = page.seen == seen;
        let answers: Vec<String> = page.answers.drain(..plan.answers).collect();
        page.is_busy = true;
        drop(page);

        let items = if is_current { String::new() } else { round.changes(&caller, &mut views) };
        self.debt.add(began.elapsed() * TIME_SHARES);

        let mut page = self.lock();
        page.served_at = began;
        if Some((round.state.version, page.edits)) != seen {
            // The page may have closed a view and reused its id. Start again, so that no patch meets the wrong value.
            page.answers.splice(0..0, answers);
            page.is_busy = false;
            return Some(began);
        }
        (page.views, page.seen) = (views, seen);
        page.is_busy = !items.is_empty() || !answers.is_empty();
        if page.is_busy {
            let last = last.filter(|last| *last > page.last);
            page.last = last.unwrap_or(page.last);
            page.outbox = Some(update::message(&items, &answers, last));
            self.ready.notify_one();
        }
        None
    }
}

/// The pending work for one browser tab, recorded before the state for its next update is read.
struct Plan {
    page: Arc<Page>,
    /// How many answers were waiting. The state is read afterwards, so it includes the effects of their calls.
    answers: usize,
    /// Whether the tab has made calls that no update has reported yet, so that its latest applied call must be looked
    /// up.
    needs_last: bool,
    served_at: Instant,
}

pub(super) struct Hub {
    node: Arc<dyn JsonNode>,
    /// The connected browser tabs, and whether the task that updates their views is running.
    pages: Mutex<(Vec<Weak<Page>>, bool)>,
    pub(super) wake: Notify,
}

impl Hub {
    pub(super) fn new(node: Arc<dyn JsonNode>) -> Arc<Hub> {
        Arc::new(Hub { node, pages: Mutex::default(), wake: Notify::new() })
    }

    /// Keeps a browser tab's views up to date until `page` is dropped.
    pub(super) fn add(self: &Arc<Self>, page: &Arc<Page>) {
        let (pages, is_running) = &mut *self.pages.lock().unwrap_or_else(PoisonError::into_inner);
        pages.push(Arc::downgrade(page));
        if !std::mem::replace(is_running, true) {
            tokio::spawn(self.clone().run());
        }
    }

    fn pages(&self) -> Vec<Arc<Page>> {
        let (pages, _) = &mut *self.pages.lock().unwrap_or_else(PoisonError::into_inner);
        pages.retain(|page| page.strong_count() > 0);
        pages.iter().filter_map(Weak::upgrade).collect()
    }

    async fn run(self: Arc<Self>) {
        loop {
            let why = tokio::select! {
                biased;
                why = self.watch_leader() => why,
                why = self.clone().rounds() => Some(why),
            };
            let (pages, is_running) = &mut *self.pages.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(why) = why {
                for page in pages.drain(..).filter_map(|page| page.upgrade()) {
                    page.lock().end = Some(End::unavailable(why));
                    page.ready.notify_one();
                }
            }
            if pages.is_empty() {
                *is_running = false;
                return;
            }
        }
    }

    /// Waits until the node has been without a leader for too long, and returns the reason to give when closing the
    /// sockets. Returns `None` once no socket is open.
    async fn watch_leader(&self) -> Option<&'static str> {
        let mut confirmed = Instant::now();
        while confirmed.elapsed() < WITHOUT_LEADER_MAX {
            sleep(LEADER_CHECK).await;
            if self.pages().is_empty() {
                return None;
            }
            let asked = Instant::now();
            // Measure from the question: a node that was paused may get an answer that is long out of date.
            if let Ok(Ok(())) = timeout_at(confirmed + WITHOUT_LEADER_MAX, self.node.serves(LEADER_CHECK * 2)).await {
                confirmed = asked;
            }
        }
        Some("this node has no leader")
    }

    /// Updates the tabs' views after each state change. Returns only when it cannot continue, with the reason.
    async fn rounds(self: Arc<Self>) -> &'static str {
        let Some(mut changes) = self.node.users().map(|users| users.changes()) else {
            return "users are not supported";
        };
        let mut again = None;
        loop {
            tokio::select! {
                biased;
                changed = changes.next() => if changed.is_none() { return "this node is closing" },
                () = self.wake.notified() => {}
                () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
            }
            let hub = self.clone();
            match tokio::task::spawn_blocking(move || hub.round()).await {
                Ok(next) => again = next,
                Err(_) => return "this node cannot run views",
            }
        }
    }

    /// Updates the views of all tabs that are behind. Returns the earliest time at which to retry a postponed update,
    /// or `None` if there is none.
    fn round(&self) -> Option<Instant> {
        let (mut plans, mut again) = (Vec::new(), Vec::new());
        for page in self.pages() {
            let mut state = page.lock();
            if state.views.is_empty() && state.answers.is_empty() {
                continue;
            } else if state.is_busy {
                state.was_skipped = true;
            } else {
                let (answers, needs_last, served_at) =
                    (state.answers.len(), state.highest > state.last, state.served_at);
                drop(state);
                plans.push(Plan { page, answers, needs_last, served_at });
            }
        }
        if !plans.is_empty() {
            // The pages of an address in debt take turns.
            plans.sort_by_key(|plan| plan.served_at);
            let keys: Vec<u128> = plans.iter().filter(|plan| plan.needs_last).map(|plan| plan.page.key).collect();
            let mut round = Round::new(self.node.users()?.views(&keys));
            let mut last_calls = std::mem::take(&mut round.state.last_calls).into_iter();
            for plan in &plans {
                let last = if plan.needs_last { last_calls.next().flatten() } else { None };
                again.extend(plan.page.update(&mut round, plan, last));
            }
        }
        again.into_iter().min()
    }
}
