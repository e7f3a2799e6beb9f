//! Computes a page's views of one state, and builds the message with their changes and the answers to its calls.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::reason::Reason;
use conflux_core::runtime::{LiveRun, Liveness, Reader, Trace, ViewValue};
use conflux_core::{Failure, Index, RoomName, VIEW_BYTES_MAX, ViewError};
use serde_json::{Value, json};
use smol_str::SmolStr;

use crate::api::json::{JsonState, JsonUsers, JsonViews, Principal};
use crate::base::usage::WorkStopwatch;
use crate::pages::account::Account;
use crate::pages::answer::{explained, refusal};
use crate::pages::pauses::SLOW_TURN;

/// The maximum total size of one page's view results. The node keeps their last values to compute patches.
const PAGE_BYTES_MAX: usize = 4 * VIEW_BYTES_MAX;

/// The limit of a [`PageTime`]. After that, the page's remaining views fail.
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Takes the place of `PAGE_TIME_MAX` for a page with selects, for which the writer of the tables waits.
const SELECTS_TIME_MAX: Duration = Duration::from_millis(500);

/// A room's shared results are kept from one round to the next only up to this size.
const CACHE_BYTES_MAX: usize = 8 * VIEW_BYTES_MAX;

/// A view that fails after this long may have hit a time limit. It may succeed on the same state when there is less load.
const LATE: Duration = Duration::from_millis(100);

/// A value of at most this size is sent whole. Its patch would be about as long, and takes longer to compute.
const SHORT_VALUE: usize = 256;

/// A view whose short value has changed in this many consecutive runs will probably change again. It then records no reads,
/// which saves a third of the time of a quick view. When the changes end, it runs twice where it could have been skipped.
const CHANGES_UNTRACED: u8 = 8;

/// A view's room, its name, its arguments as JSON text, and the function that decides its result. Parsed arguments would take many times the memory.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ViewKey(Arc<(Option<RoomName>, SmolStr, SmolStr, Reader)>);

impl ViewKey {
    pub(super) fn new(room: Option<RoomName>, name: String, arguments: Vec<Value>, watch: Watch) -> ViewKey {
        let reader = if watch == Watch::Signals { Reader::Audience } else { Reader::View };
        ViewKey(Arc::new((room, name.into(), Value::Array(arguments).to_string().into(), reader)))
    }

    pub(super) fn bytes(&self) -> usize {
        self.0.2.len()
    }
}

/// How a page watches a view.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Watch {
    /// The view stays up to date, and makes its user present in its room.
    #[default]
    Present,
    /// The view stays up to date, and makes no user present.
    Absent,
    /// The view runs once, and makes no user present.
    Once,
    /// The name is that of a signal, and the value has its senders' values while the user is in its audience.
    Signals,
}

/// A view's result.
struct Rendered {
    content: ViewContent,
    /// Whether the result is the same for all users.
    is_shared: bool,
    trace: Option<Trace>,
    /// The other rooms that the view has read.
    reads: Box<[RoomName]>,
}

/// The rooms that a view has read in a run that is void, because one of them must first be read from the disk.
struct VoidReads(Box<[RoomName]>);

/// A view's number, and the other rooms that its previous run had read.
pub(super) type Relink = (u32, Box<[RoomName]>);

/// The result of a view, as a page gets it.
enum ViewContent {
    /// The value of a user's view.
    Value(ViewValue),
    /// The JSON of the error, and its cause.
    Error(String, ErrorCause),
    /// The state itself, for an operator.
    State(Arc<dyn JsonState>),
}

/// The reason why a view has no value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ErrorCause {
    Rejected,
    Failed(Option<Reason>),
}

impl Rendered {
    fn own(content: ViewContent) -> Arc<Rendered> {
        Arc::new(Rendered::of(content, false))
    }

    fn of(content: ViewContent, is_shared: bool) -> Rendered {
        Rendered { content, is_shared, trace: None, reads: Box::default() }
    }

    fn value(&self) -> Option<&ViewValue> {
        if let ViewContent::Value(value) = &self.content { Some(value) } else { None }
    }

    fn is_failed(&self) -> bool {
        matches!(self.content, ViewContent::Error(_, ErrorCause::Failed(_)))
    }

    fn has_failed_for(&self, reason: Reason) -> bool {
        matches!(self.content, ViewContent::Error(_, cause) if cause == ErrorCause::Failed(Some(reason)))
    }

    fn bytes(&self) -> usize {
        match &self.content {
            ViewContent::Value(value) => value.bytes(),
            ViewContent::Error(text, _) => text.len(),
            ViewContent::State(_) => 0,
        }
    }

    /// Estimates the memory of a cached result. A state's size is not known, so it counts as a large view.
    fn cost(&self) -> usize {
        if matches!(self.content, ViewContent::State(_)) { VIEW_BYTES_MAX } else { self.bytes() + 256 }
    }
}

/// The name (`value`, `patch` or `error`) and the JSON of the field that updates a view's previous result, or `None` if
/// it is unchanged.
type ViewChange<'a> = Option<(&'static str, Cow<'a, str>)>;

type CachedChange = (Option<Arc<Rendered>>, ViewChange<'static>);

/// A page's views by their numbers. They are boxed, because the tree reserves space for eleven.
pub(super) type OpenViews = BTreeMap<u32, Box<OpenView>>;

pub(super) struct OpenView {
    /// `None` if the arguments were too large to keep, in which case the view fails.
    key: Option<ViewKey>,
    pub(super) watch: Watch,
    /// The last result that was sent.
    sent: Option<Arc<Rendered>>,
    /// Whether the view's room, or its signal, has changed since the view was last brought up to date.
    pub(super) is_stale: bool,
    /// The other rooms that the last run has read. The view depends on them, even if it has no value.
    pub(super) reads: Box<[RoomName]>,
    /// The room whose change has made the view stale, if that is not its own.
    pub(super) cause: Option<RoomName>,
    /// For a signal: the last result of the audience, and whether the room has changed since.
    audience: Option<Arc<Rendered>>,
    is_audience_stale: bool,
    /// Whether the view makes its user present: it has a value, and its room exists.
    pub(super) is_granted: bool,
    /// Whether the view has failed, possibly for lack of time or because its room could not be read.
    pub(super) is_late: bool,
    /// How many consecutive runs have changed the value.
    changes: u8,
}

impl OpenView {
    pub(super) fn new(key: Option<ViewKey>, watch: Watch) -> OpenView {
        let is_stale = true;
        let is_audience_stale = true;
        OpenView {
            key,
            watch,
            sent: None,
            is_stale,
            reads: Box::default(),
            cause: None,
            audience: None,
            is_audience_stale,
            is_granted: false,
            is_late: false,
            changes: 0,
        }
    }

    /// Notes that the state or the user has changed.
    pub(super) fn invalidate(&mut self) {
        self.is_stale = true;
        self.is_audience_stale |= !bugs::is(Bug::AudienceAskedOnce);
    }

    /// Returns whether the view has never run.
    pub(super) fn is_new(&self) -> bool {
        self.sent.is_none()
    }

    pub(super) fn room(&self) -> Option<&RoomName> {
        self.key.as_ref()?.0.0.as_ref()
    }

    /// Returns the name of a view or a select, but not that of a signal.
    pub(super) fn name(&self) -> Option<&str> {
        self.key.as_ref().filter(|_| self.watch != Watch::Signals).map(|key| &*key.0.1)
    }

    /// Returns whether a select has failed because its tables could not answer.
    pub(super) fn is_behind(&self) -> bool {
        self.sent.as_ref().is_some_and(|sent| sent.has_failed_for(Reason::Behind))
    }

    fn bytes(&self) -> usize {
        self.sent.as_deref().map_or(0, Rendered::bytes)
    }
}

/// The results of one room's views that do not depend on the user.
#[derive(Default)]
struct RoomViewCache {
    /// The results that are the same for all users, and those for all operators.
    shared: [BTreeMap<ViewKey, Arc<Rendered>>; 2],
    /// The values of each signal.
    signals: BTreeMap<SmolStr, Arc<Rendered>>,
    /// The change from an old result to a new shared one, keyed by their pointers. The entry holds the old result, so
    /// that its pointer is not reused.
    changes: BTreeMap<(usize, usize), CachedChange>,
    /// The other rooms that those results depend on.
    reads: BTreeSet<RoomName>,
    /// The approximate size of the results that the cache keeps alive.
    bytes: usize,
}

/// The caches of the rooms whose pages are being served.
#[derive(Default)]
pub(super) struct Caches(BTreeMap<Option<RoomName>, RoomViewCache>);

impl Caches {
    /// Drops the results for the `changed` rooms, or all results for `None`.
    pub(super) fn forget(&mut self, changed: Option<&[RoomName]>) {
        match changed {
            Some([]) => {}
            Some(changed) => self.0.retain(|room, RoomViewCache { reads, .. }| {
                let is_changed = |it: &RoomName| Some(it) == room.as_ref() || reads.contains(it);
                room.is_some() && !changed.iter().any(is_changed)
            }),
            None => self.0.clear(),
        }
    }

    /// Drops the values of a room's signals.
    pub(super) fn forget_signals(&mut self, room: &Option<RoomName>) {
        if let Some(cache) = self.0.get_mut(room).filter(|cache| !cache.signals.is_empty()) {
            // The changes are keyed by the addresses of those values.
            (cache.signals, cache.changes) = Default::default();
        }
    }

    fn of(&mut self, room: Option<&RoomName>) -> &mut RoomViewCache {
        self.0.entry(room.cloned()).or_default()
    }
}

/// Measures the time of a page's views on one state, without the slowest view. A machine that stalls during one view thus fails
/// no others.
#[derive(Default)]
struct PageTime {
    total: Duration,
    longest: Duration,
}

impl PageTime {
    /// Records that another view has ended at the time `total`, and returns the time that counts.
    fn after_view(&mut self, total: Duration) -> Duration {
        self.longest = self.longest.max(total.saturating_sub(self.total));
        self.total = total;
        total.saturating_sub(self.longest)
    }
}

/// Computes the views of many pages on one state, and reuses results that do not depend on the user.
pub(super) struct ViewRound<'a> {
    pub(super) state: Box<dyn JsonViews>,
    pub(super) has_selects: bool,
    /// Whether the round reads the tables. Their writer and all other selects then wait for each page.
    holds_tables: bool,
    users: &'a dyn JsonUsers,
    caches: Caches,
    /// The changes of the current page. All pages use one buffer.
    pub(super) items: String,
    /// The views of the current page that have read other rooms, now or in their previous run.
    pub(super) relinks: Vec<Relink>,
    /// The views of the current page that have run, each with the result that it had before.
    replaced: Vec<(u32, Option<Arc<Rendered>>)>,
    /// The room of the previous view, and whether it exists. The pages of a room follow each other.
    last_room: Option<(Option<RoomName>, bool)>,
    /// The time that the current page has spent on computing shared results.
    page_shared_time: Duration,
    /// The longest such time of any page.
    pub(super) shared_time: Duration,
}

fn failed(reason: Option<Reason>, revealed: Option<&Failure>) -> ViewContent {
    ViewContent::Error(explained(json!({"code": "failed"}), reason, revealed).to_string(), ErrorCause::Failed(reason))
}

impl<'a> ViewRound<'a> {
    pub(super) fn new(
        state: Box<dyn JsonViews>,
        users: &'a dyn JsonUsers,
        caches: Caches,
        holds_tables: bool,
    ) -> ViewRound<'a> {
        let items = String::with_capacity(SHORT_VALUE);
        let time = Duration::ZERO;
        ViewRound {
            has_selects: state.has_selects(),
            holds_tables,
            state,
            users,
            caches,
            items,
            relinks: Default::default(),
            replaced: Default::default(),
            last_room: None,
            page_shared_time: time,
            shared_time: time,
        }
    }

    fn has_room(&mut self, room: Option<&RoomName>) -> bool {
        self.last_room.take_if(|(last, _)| last.as_ref() != room);
        self.last_room.get_or_insert_with(|| (room.cloned(), self.state.contains(room))).1
    }

    /// Ends the round, and returns the caches of the rooms that `is_needed` accepts.
    pub(super) fn into_caches(mut self, is_needed: impl Fn(&Option<RoomName>) -> bool) -> Caches {
        self.caches.0.retain(|room, cache| {
            cache.bytes <= CACHE_BYTES_MAX
                && (is_needed(room) || cache.reads.iter().any(|it| is_needed(&Some(it.clone()))))
        });
        self.caches
    }

    /// Runs the stale views, stores their results, and writes the JSON `items` for those that changed. Returns `false` if a view
    /// needs a room from the disk. All of them then stay stale, because an update shows one state.
    ///
    /// A slow turn on the tables leaves the views that have never run stale, for the page's next turn.
    pub(super) fn changes(
        &mut self,
        principal: &Principal,
        views: &mut OpenViews,
        reports_calls: bool,
        account: &dyn Account,
        begun: WorkStopwatch,
    ) -> bool {
        self.items.clear();
        self.relinks.clear();
        let is_whole = self.run_stale(principal, views, reports_calls, account, begun);
        self.shared_time = self.shared_time.max(std::mem::take(&mut self.page_shared_time));
        for (id, before) in self.replaced.drain(..).filter(|_| !is_whole) {
            views.entry(id).and_modify(|view| (view.sent, view.is_stale) = (before, true));
        }
        views.retain(|_, view| view.watch != Watch::Once || view.is_stale);
        is_whole
    }

    /// Returns whether no run was a trial.
    fn run_stale(
        &mut self,
        principal: &Principal,
        views: &mut OpenViews,
        reports_calls: bool,
        account: &dyn Account,
        begun: WorkStopwatch,
    ) -> bool {
        let mut is_whole = true;
        // Each turn runs at least one new view. Otherwise a slow view that keeps changing would starve them all.
        let mut has_run_new_view = false;
        let mut time = PageTime::default();
        let time_max = if self.holds_tables { SELECTS_TIME_MAX } else { PAGE_TIME_MAX };
        let mut bytes: usize = views.values().filter(|view| !view.is_stale).map(|view| view.bytes()).sum();
        for (nth, (id, view)) in views.iter_mut().filter(|(_, view)| view.is_stale).enumerate() {
            // A view without a value cannot contradict the others. An open one must show the effect of a reported call, though.
            let may_wait = view.is_new() && (view.watch == Watch::Once || !reports_calls);
            if self.holds_tables && may_wait && has_run_new_view && begun.used() >= SLOW_TURN {
                continue;
            }
            has_run_new_view |= view.is_new();
            let is_over = bytes > PAGE_BYTES_MAX || (nth > 0 && time.after_view(begun.used()) > time_max);
            let result = if is_over { Ok(None) } else { self.next_result(view, principal, account) };
            let (result, reads) = match result {
                Ok(result) => {
                    let reads = view.audience.as_ref().or(result.as_ref()).map(|it| it.reads.clone());
                    (Some(result), reads.unwrap_or_default())
                }
                Err(VoidReads(reads)) => (None, reads),
            };
            let earlier = std::mem::replace(&mut view.reads, reads);
            if view.watch != Watch::Once && earlier.len() + view.reads.len() > 0 {
                self.relinks.push((*id, earlier));
            }
            let Some(result) = result else {
                // The other views run, too, so that all their rooms are read together.
                is_whole = false;
                continue;
            };
            let before = std::mem::replace(&mut view.sent, result);
            self.replaced.push((*id, before.clone()));
            bytes += view.bytes();
            let now = view.sent.clone().filter(|_| bytes <= PAGE_BYTES_MAX).unwrap_or_else(|| {
                let message = "the views of one page exceed the limit for their size, arguments or time";
                account.log("user_view", message);
                let revealed = account.reveals_errors().then(|| Failure { message: message.into(), at: None });
                view.sent.insert(Rendered::own(failed(Some(Reason::Limit), revealed.as_ref()))).clone()
            });
            view.is_stale = false;
            view.cause = None;
            let is_unreadable =
                || view.room().into_iter().chain(&view.reads).any(|it| self.state.is_unreadable(Some(it)));
            // A select fails at once during the pause that follows an overrun of its user.
            let may_be_paused = || {
                now.has_failed_for(Reason::Limit)
                    && view.name().is_some_and(|name| self.state.is_select(view.room(), name))
            };
            view.is_late =
                now.is_failed() && (begun.used() > LATE || is_unreadable() || view.is_behind() || may_be_paused());
            let is_granted = view.watch == Watch::Present && now.value().is_some() && self.has_room(view.room());
            if let Some(caller) = principal.user().filter(|_| is_granted != view.is_granted) {
                view.is_granted = is_granted;
                self.users.count_view(view.room(), caller.id(), is_granted);
            }
            let changes = std::mem::take(&mut view.changes);
            if before.as_ref().is_some_and(|before| Arc::ptr_eq(before, &now)) {
                continue;
            }
            let own;
            let change = if now.is_shared {
                let key = (before.as_ref().map_or(0, |it| Arc::as_ptr(it).addr()), Arc::as_ptr(&now).addr());
                let owned = || change(before.as_deref(), &now).map(|(field, json)| (field, json.into_owned().into()));
                let RoomViewCache { changes, bytes, .. } = self.caches.of(view.room());
                let entry = || {
                    *bytes += now.cost() + before.as_deref().map_or(0, Rendered::cost);
                    (before.clone(), owned())
                };
                &changes.entry(key).or_insert_with(entry).1
            } else {
                own = change(before.as_deref(), &now);
                &own
            };
            if let Some((field, json)) = change {
                view.changes = changes.saturating_add(1);
                let comma = if self.items.is_empty() { "" } else { "," };
                self.items.extend([
                    comma,
                    r#"{"id":"#,
                    itoa::Buffer::new().format(*id),
                    ",\"",
                    field,
                    "\":",
                    json,
                    "}",
                ]);
            }
        }
        is_whole
    }

    /// Returns the result to send for a view, or `None` if its arguments were too large.
    fn next_result(
        &mut self,
        view: &mut OpenView,
        principal: &Principal,
        account: &dyn Account,
    ) -> Result<Option<Arc<Rendered>>, VoidReads> {
        let Some(key) = &view.key else { return Ok(None) };
        if view.watch != Watch::Signals {
            return self.result(key, view, view.sent.as_ref(), principal, account).map(Some);
        }
        if view.audience.is_none() || view.is_audience_stale {
            view.audience = Some(self.result(key, view, view.audience.as_ref(), principal, account)?);
            view.is_audience_stale = false;
        }
        let is_included = view.audience.as_ref().is_some_and(|audience| audience.value().is_some());
        Ok(if is_included { Some(self.signal_values(key)) } else { view.audience.clone() })
    }

    fn signal_values(&mut self, key: &ViewKey) -> Arc<Rendered> {
        let (room, name, ..) = &*key.0;
        let values = || Arc::new(Rendered::of(ViewContent::Value(self.users.signals().values(room, name)), true));
        self.caches.of(room.as_ref()).signals.entry(name.clone()).or_insert_with(values).clone()
    }

    /// Returns a view's result: that of another page, the one from `before` if it is still current, or a new one.
    fn result(
        &mut self,
        key: &ViewKey,
        view: &OpenView,
        before: Option<&Arc<Rendered>>,
        principal: &Principal,
        account: &dyn Account,
    ) -> Result<Arc<Rendered>, VoidReads> {
        let (room, name, _, reader) = &*key.0;
        let audience = usize::from(principal.is_operator());
        if let Some(shared) = self.caches.0.get(room).and_then(|cache| cache.shared[audience].get(key)) {
            return Ok(shared.clone());
        }
        let begun = WorkStopwatch::start();
        let is_current = |before: &&Arc<Rendered>| {
            // After a trial, the rooms of the earlier run have not been read ahead.
            let inputs = principal.user().zip(before.trace.as_ref()).filter(|_| before.reads == view.reads);
            let rooms = (room.as_ref(), &*before.reads);
            inputs.is_some_and(|(caller, trace)| self.state.is_current(rooms, (*reader, name), caller, trace))
        };
        let rendered = match before.filter(is_current) {
            Some(before) => before.clone(),
            None => {
                let earlier = before.and_then(|it| it.value());
                let is_short = matches!(earlier, Some(ViewValue::Text(text)) if text.len() <= SHORT_VALUE);
                let is_untraced = view.changes >= CHANGES_UNTRACED && is_short && *reader == Reader::View;
                let liveness =
                    if view.watch == Watch::Once || is_untraced { Liveness::Once } else { Liveness::Live(earlier) };
                let mut rendered = self.run(key, &view.reads, liveness, principal, account)?;
                // Each page must see for itself that a view ran out of time, so that it runs the view again.
                rendered.is_shared &= !(rendered.is_failed() && begun.used() > LATE);
                Arc::new(rendered)
            }
        };
        if rendered.is_shared {
            let cache = self.caches.of(room.as_ref());
            cache.bytes += key.bytes() + rendered.cost();
            cache.shared[audience].insert(key.clone(), rendered.clone());
            cache.reads.extend(rendered.reads.iter().filter(|_| !bugs::is(Bug::CacheIgnoresReads)).cloned());
            self.page_shared_time += begun.used();
        }
        Ok(rendered)
    }

    /// Runs a view whose rooms `ahead` have been read from the disk.
    fn run(
        &self,
        key: &ViewKey,
        ahead: &[RoomName],
        liveness: Liveness<'_>,
        principal: &Principal,
        account: &dyn Account,
    ) -> Result<Rendered, VoidReads> {
        let (room, name, arguments, reader) = &*key.0;
        Ok(match (principal, conflux_core::plain_json::from_str::<Vec<Value>>(arguments)) {
            (Principal::User(caller), Ok(arguments)) => {
                let LiveRun { value, reason, is_shared, trace, rooms, is_trial } =
                    self.state.run_live((room.as_ref(), Some(ahead)), (*reader, name), caller, &arguments, liveness);
                if is_trial {
                    return Err(VoidReads(rooms.into()));
                }
                Rendered {
                    content: render(*reader, name, value, reason, account),
                    is_shared,
                    trace,
                    reads: rooms.into(),
                }
            }
            (Principal::Operator, _) if name == "state" && *reader == Reader::View => {
                Rendered::of(ViewContent::State(self.state.state(room.as_ref())), true)
            }
            _ => Rendered::of(failed(None, None), false),
        })
    }
}

/// Turns the result of a run into what its page gets, and logs a failure.
fn render(
    reader: Reader,
    name: &str,
    value: Result<ViewValue, ViewError>,
    reason: Option<Reason>,
    account: &dyn Account,
) -> ViewContent {
    let error = match value {
        Ok(value) => return ViewContent::Value(value),
        Err(error) => error,
    };
    if let ViewError::Failed(failure) = &error {
        account.log("user_view", &format!("the {reader} {name:?} failed: {failure}"));
    }
    let cause = if matches!(error, ViewError::Rejected(_)) { ErrorCause::Rejected } else { ErrorCause::Failed(reason) };
    ViewContent::Error(refusal(error, reason, account.reveals_errors()).to_string(), cause)
}

fn change<'a>(before: Option<&Rendered>, now: &'a Rendered) -> ViewChange<'a> {
    let text = |json: Vec<u8>| Cow::Owned(String::from_utf8_lossy(&json).into_owned());
    let patch = match (before.map(|before| &before.content), &now.content) {
        (Some(ViewContent::Value(ViewValue::Text(old))), ViewContent::Value(ViewValue::Text(new)))
        | (Some(ViewContent::Error(old, _)), ViewContent::Error(new, _))
            if old == new =>
        {
            return None;
        }
        (Some(ViewContent::Value(old)), ViewContent::Value(new))
            if matches!(new, ViewValue::Shared(_)) || new.bytes() > SHORT_VALUE =>
        {
            match new.patch_from(old) {
                Some(patch) if patch == b"[]" => return None,
                // Prefer a patch that is slightly longer, because the page applies it faster.
                patch => patch.filter(|patch| patch.len() <= new.bytes() + 1024),
            }
        }
        (Some(ViewContent::State(old)), ViewContent::State(new)) => new.patch_from(&**old),
        _ => None,
    };
    match (patch, &now.content) {
        (Some(patch), _) => Some(("patch", text(patch))),
        (None, ViewContent::Value(value)) => Some(("value", value.json())),
        (None, ViewContent::Error(error, _)) => Some(("error", error.into())),
        (None, ViewContent::State(state)) => {
            let mut json = Vec::new();
            state.write(&mut json);
            Some(("value", text(json)))
        }
    }
}

/// The numbers of the latest calls of a page and of its outbox that a state includes.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct LastCalls {
    pub(super) page: Option<u64>,
    pub(super) outbox: Option<u64>,
}

impl LastCalls {
    /// Keeps the numbers that are above those in `reported`.
    pub(super) fn beyond(self, reported: LastCalls) -> LastCalls {
        LastCalls {
            page: self.page.filter(|_| self.page > reported.page),
            outbox: self.outbox.filter(|_| self.outbox > reported.outbox),
        }
    }

    /// Takes the missing numbers from `other`.
    pub(super) fn or(self, other: LastCalls) -> LastCalls {
        LastCalls { page: self.page.or(other.page), outbox: self.outbox.or(other.outbox) }
    }
}

/// Builds the `update` message from the JSON of changed views and of answers. `last` has the numbers that have changed. `index`
/// is given only for an operator.
pub(super) fn message(views: &str, answers: &[String], last: LastCalls, index: Option<Index>) -> String {
    let mut last_digits = itoa::Buffer::new();
    let mut outbox_digits = itoa::Buffer::new();
    let mut index_digits = itoa::Buffer::new();
    let answers = match answers {
        [only] => Cow::Borrowed(&**only),
        _ => answers.join(",").into(),
    };
    let fields = [
        [r#","views":["#, views, "]"],
        [r#","answers":["#, &answers, "]"],
        [r#","last":"#, last.page.map_or("", |last| last_digits.format(last)), ""],
        [r#","outbox":"#, last.outbox.map_or("", |last| outbox_digits.format(last)), ""],
        [r#","index":"#, index.map_or("", |index| index_digits.format(index.0)), ""],
    ];
    let fields = fields.iter().filter(|[_, value, _]| !value.is_empty()).flatten().copied();
    let parts = [r#"{"type":"update""#].into_iter().chain(fields).chain(["}"]);
    // With spare capacity, the conversion to `Bytes` would need another allocation.
    let mut text = String::with_capacity(parts.clone().map(str::len).sum());
    text.extend(parts);
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_stall_does_not_count_as_the_time_of_a_page() {
        let mut time = PageTime::default();
        let counted = [1, 5001, 5002, 5500, 9000].map(|ms| time.after_view(Duration::from_millis(ms)).as_millis());
        assert_eq!(counted, [0, 1, 2, 500, 4000]);
    }
}
