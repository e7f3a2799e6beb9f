//! The state of one page's connection.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::task::Waker;
use std::time::Duration;

use conflux_core::ids::PageSeries;
use conflux_core::reason::Reason;
use conflux_core::runtime::{Reader, ViewValue};
use conflux_core::{Caller, RoomName, ViewError};
use serde_json::Value;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::api::json::{JsonOutcome, JsonViews, Principal};
use crate::base::failures::FailureId;
use crate::base::lookup::SerialLookup;
use crate::base::offload::wake_after_work;
use crate::pages::account::Account;
use crate::pages::answer::{Audience, CONFLICT, answer, answer_of, in_series};
use crate::pages::backlog::{BacklogLane, PageId};
use crate::pages::quickness::Quickness;
use crate::pages::sent_signals::SentSignals;
use crate::pages::update::LastCalls;
use crate::pages::view::OpenViews;
use crate::tables::{FollowedPage, Payer};

/// The reason that pages get if their task ends unexpectedly.
pub(super) const NO_VIEWS: &str = "this node cannot run views";

/// A single run of a view, of a signal's function or of its audience.
#[derive(Clone)]
#[expect(missing_docs, reason = "they are the arguments of a view")]
pub struct Query {
    pub room: Option<RoomName>,
    pub reader: Reader,
    pub name: String,
    pub caller: Caller,
    pub args: Vec<Value>,
}

/// The result of a [`Query`].
pub struct QueryRun {
    /// The value.
    pub value: Result<ViewValue, ViewError>,
    /// The reason for a failure, if its user may learn one.
    pub reason: Option<Reason>,
    /// The id of the failure, unless that is routine.
    pub failure_id: Option<FailureId>,
}

/// A query that waits for its turn.
pub(super) struct OpenQuery {
    pub(super) query: Query,
    pub(super) result: oneshot::Sender<QueryRun>,
    /// The other rooms that its last trial has read.
    pub(super) reads: Vec<RoomName>,
}

/// The part of an account from which a page's work is paid.
#[derive(Clone, Copy)]
pub(super) enum Pool {
    Main,
    Reserve,
}

/// Whether the sleeping rooms for a page's next turn have been read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadAhead {
    Pending,
    Done,
}

/// The event that a page with work waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PageWait {
    /// Its turn in the backlog.
    Turn(ReadAhead),
    /// The sending of its previous update. Its signals are still checked meanwhile.
    Connection(ReadAhead),
    /// The time at which its account can pay again.
    Account(Instant, ReadAhead),
    /// The end of the pause after a slow turn of its user.
    Pause(Instant, ReadAhead),
    /// The reading of its sleeping rooms.
    Rooms,
}

impl Default for PageWait {
    fn default() -> PageWait {
        PageWait::Turn(ReadAhead::Pending)
    }
}

impl PageWait {
    /// Returns whether the page may join the backlog.
    pub(super) fn allows_turn(self) -> bool {
        matches!(self, PageWait::Turn(_) | PageWait::Connection(_))
    }

    /// Returns the time at which the wait ends, if that is known.
    pub(super) fn end(self) -> Option<Instant> {
        match self {
            PageWait::Account(end, _) | PageWait::Pause(end, _) => Some(end),
            PageWait::Turn(_) | PageWait::Connection(_) | PageWait::Rooms => None,
        }
    }

    pub(super) fn read_ahead(self) -> ReadAhead {
        match self {
            PageWait::Turn(it) | PageWait::Connection(it) | PageWait::Account(_, it) | PageWait::Pause(_, it) => it,
            PageWait::Rooms => ReadAhead::Pending,
        }
    }
}

/// The part of a page that its connection and the task that computes updates share.
pub(super) struct PageLink {
    pub(super) key: u128,
    /// The key of the page's outbox, if it has one.
    pub(super) outbox: OnceLock<u128>,
    /// See [`Hello::source`](super::Hello::source).
    pub(super) source: u64,
    pub(super) account: Arc<dyn Account>,
    shared: Mutex<PageLinkState>,
}

/// The part of a [`PageLink`] that changes.
#[derive(Default)]
pub(super) struct PageLinkState {
    /// The calls that this node has queued and not answered.
    pub(super) open_calls: BTreeSet<(PageSeries, u64)>,
    /// The highest number among the page's own calls. It is raised before the call is queued.
    pub(super) highest: u64,
    pub(super) update: Option<String>,
    /// Whether an update has yet to be written to the connection.
    pub(super) is_busy: bool,
    /// Whether the page missed an update because `is_busy` was set.
    pub(super) was_skipped: bool,
    pub(super) end: Option<&'static str>,
    pub(super) waker: Option<Waker>,
}

impl PageLink {
    pub(super) fn new(key: u128, source: u64, highest: u64, account: Arc<dyn Account>) -> PageLink {
        let shared = Mutex::new(PageLinkState { highest, ..PageLinkState::default() });
        PageLink { key, outbox: OnceLock::new(), source, account, shared }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, PageLinkState> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self, change: impl FnOnce(&mut PageLinkState)) {
        let mut shared = self.lock();
        change(&mut shared);
        let waker = shared.waker.take();
        drop(shared);
        waker.into_iter().for_each(wake_after_work);
    }

    /// Returns whether the previous update has yet to be sent. If so, the page asks for its turn when it has been.
    pub(super) fn skips_update(&self) -> bool {
        let mut shared = self.lock();
        shared.was_skipped = shared.is_busy;
        shared.is_busy
    }

    pub(super) fn deliver(&self, update: String) {
        self.account.hold_update(update.len());
        self.notify(|shared| (shared.update, shared.is_busy) = (Some(update), true));
    }

    pub(super) fn end(&self, why: &'static str) {
        self.notify(|shared| shared.end = shared.end.or(Some(why)));
    }

    /// Ends a call, and returns the JSON of its answer.
    pub(super) fn answer(
        &self,
        series: PageSeries,
        number: u64,
        outcome: JsonOutcome,
        took: Duration,
        audience: Audience,
    ) -> String {
        self.lock().open_calls.remove(&(series, number));
        match &outcome {
            JsonOutcome::Failed(_, Some(_)) => self.account.charge_failure(None, took),
            JsonOutcome::Failed(failure, None) => self.account.charge_failure(Some(&failure.to_string()), took),
            JsonOutcome::Conflict { .. } => self.account.charge_failure(Some(CONFLICT), Duration::ZERO),
            _ => {}
        }
        let text = match outcome {
            // An import reports only the calls that were not done.
            JsonOutcome::Committed { .. } if series == PageSeries::Import => answer(number, "done"),
            outcome => answer_of(number, outcome, audience),
        };
        in_series(series, text)
    }
}

pub(super) type Tabs = SerialLookup<PageId, Box<Tab>>;

/// The part of a page that belongs to the task that computes updates.
pub(super) struct Tab {
    pub(super) link: Arc<PageLink>,
    pub(super) principal: Principal,
    pub(super) views: OpenViews,
    /// Answers to calls, held back until they can be sent with views that show the calls' effects.
    pub(super) answers: Vec<String>,
    /// The room of the first of those calls.
    pub(super) answers_room: Option<RoomName>,
    /// The latest calls that updates have reported as included in the views.
    pub(super) last: LastCalls,
    /// When the last update was built, and how long that took.
    pub(super) served: Option<(Instant, Duration)>,
    pub(super) quickness: Quickness,
    pub(super) wait: PageWait,
    /// Set if the tab stands for a query, and ends with it.
    pub(super) query: Option<Box<OpenQuery>>,
    /// The lanes of the backlog in which the page waits, sorted. The first that has its turn updates all views.
    pub(super) lanes: Vec<BacklogLane>,
    /// When the views that ran out of time run again, and the pause that ends then.
    pub(super) retry: Option<(Instant, Duration)>,
    /// Created with the page's first signal.
    pub(super) signals: Option<Box<SentSignals>>,
    /// The page and its outbox, while the page is served from the state of the tables.
    pub(super) followed: Box<[FollowedPage]>,
}

impl Tab {
    pub(super) fn new(link: Arc<PageLink>, principal: Principal) -> Tab {
        Tab {
            link,
            principal,
            views: OpenViews::new(),
            answers: Vec::new(),
            answers_room: None,
            last: LastCalls::default(),
            served: None,
            quickness: Quickness::default(),
            query: None,
            wait: PageWait::default(),
            lanes: Vec::new(),
            retry: None,
            signals: None,
            followed: Box::default(),
        }
    }

    pub(super) fn has_stale_view(&self) -> bool {
        self.views.values().any(|view| view.is_stale)
    }

    /// Returns whether the page may need an update.
    pub(super) fn is_behind(&self) -> bool {
        !self.answers.is_empty() || self.has_stale_view()
    }

    /// Returns whether a signal of the page waits for its check.
    pub(super) fn has_signal(&self) -> bool {
        self.signals.as_ref().is_some_and(|signals| !signals.waiting.is_empty())
    }

    /// Returns whether the page needs a turn.
    pub(super) fn has_work(&self) -> bool {
        self.query.is_some() || self.has_signal() || self.is_behind()
    }

    /// Notes that the page has had its turn in a lane.
    pub(super) fn leave(&mut self, lane: &BacklogLane) {
        if let Ok(place) = self.lanes.binary_search(lane) {
            self.lanes.remove(place);
        }
        // A page that calls usually waits in two lanes: for its answer, and for its view.
        self.lanes.shrink_to(2);
    }

    /// Returns the page's last applied calls, as far as they may be new to the page.
    pub(super) fn last_calls(&self, last_of_page: &dyn Fn(u128) -> Option<u64>) -> LastCalls {
        let has_new_call = self.link.lock().highest > self.last.page.unwrap_or(0);
        let page = if has_new_call { last_of_page(self.link.key) } else { None };
        // Other tabs send calls of the outbox, too.
        let outbox = self.link.outbox.get().and_then(|key| last_of_page(*key));
        LastCalls { page, outbox }
    }

    /// Returns the pool that pays for the page's next turn, or the time until which the page must wait.
    pub(super) fn pool(&self) -> Result<Pool, Instant> {
        let Some(until) = self.link.account.charge_views(Duration::ZERO) else { return Ok(Pool::Main) };
        let was_quick = self.quickness.is_quick();
        let mut stale = self.views.values().filter(|view| view.is_stale);
        if self.query.is_some() || (self.has_signal() && !was_quick) || stale.any(|view| !was_quick || view.is_new()) {
            return Err(until);
        }
        self.link.account.charge_reserve(Duration::ZERO).map_or(Ok(Pool::Reserve), |later| Err(later.min(until)))
    }

    pub(super) fn charge(&self, pool: Pool, spent: Duration) {
        match pool {
            Pool::Main => self.link.account.charge_views(spent),
            Pool::Reserve => self.link.account.charge_reserve(spent),
        };
    }

    /// Records a turn in which only a signal was checked.
    pub(super) fn charge_signal(&mut self, pool: Pool, begun: Instant, took: Duration) {
        self.charge(pool, took);
        self.quickness.note_signal(took);
        // A quick signal says nothing about the page's views.
        self.served = Some((begun, took.max(self.served.map_or(Duration::ZERO, |(_, earlier)| earlier))));
    }

    /// Returns the party that the page's slow selects count against. An operator is exempt.
    pub(super) fn payer(&self) -> Option<Payer> {
        let caller = self.query.as_ref().map(|open| &open.query.caller).or_else(|| self.principal.user())?;
        Some(Payer::of(caller, self.link.source))
    }

    /// Returns whether the page's next turn runs a select.
    pub(super) fn needs_tables(&self, state: &dyn JsonViews) -> bool {
        let views =
            self.views.values().filter(|view| view.is_stale).filter_map(|view| Some((view.room(), view.name()?)));
        let query = self.query.iter().filter(|open| open.query.reader == Reader::View);
        let mut all = views.chain(query.map(|open| (open.query.room.as_ref(), &*open.query.name)));
        !self.principal.is_operator() && all.any(|(room, name)| state.is_select(room, name))
    }

    /// Returns the rooms that the page's next turn reads.
    pub(super) fn rooms(&self) -> impl Iterator<Item = &RoomName> {
        let views = self.views.values().filter(|view| view.is_stale);
        let views = views.flat_map(|view| view.room().into_iter().chain(&view.reads));
        let signal = self.signals.iter().filter_map(|it| Some(it.waiting.first()?.room.iter().chain(&it.reads)));
        let query = self.query.iter().flat_map(|open| open.query.room.iter().chain(&open.reads));
        views.chain(signal.flatten()).chain(query)
    }
}
