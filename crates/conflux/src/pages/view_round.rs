//! Computes the views of many pages on one state.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::reason::Reason;
use conflux_core::runtime::{LiveRun, Liveness, Reader, ViewValue};
use conflux_core::{Failure, RoomName, VIEW_BYTES_MAX, ViewError, failure_notes};
use serde_json::{Value, json};

use crate::api::json::{JsonViews, Principal};
use crate::base::usage::WorkStopwatch;
use crate::pages::account::Account;
use crate::pages::answer::{explained, refusal, with_failure_id};
use crate::pages::caches::Caches;
use crate::pages::host::{PageHost, WorkClock};
use crate::pages::pauses::SLOW_TURN;
use crate::pages::update::{SHORT_VALUE, change};
use crate::pages::view::{ErrorCause, OpenView, OpenViews, Rendered, ViewContent, ViewKey, ViewRequest, Watch};
use crate::pages::view_failure::{FinishedView, ReportedError};

/// The maximum total size of one page's view results. The node keeps their last values to compute patches.
const PAGE_BYTES_MAX: usize = 4 * VIEW_BYTES_MAX;

/// The limit of a [`PageTime`]. After that, the page's remaining views fail.
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);

/// Takes the place of `PAGE_TIME_MAX` for a page with selects, for which the writer of the tables waits.
const SELECTS_TIME_MAX: Duration = Duration::from_millis(500);

/// A view that fails after this long may have hit a time limit. It may succeed on the same state when there is less load.
const LATE: Duration = Duration::from_millis(100);

/// A view whose short value has changed in this many consecutive runs will probably change again. It then records no reads,
/// which saves a third of the time of a quick view. When the changes end, it runs twice where it could have been skipped.
const CHANGES_UNTRACED: u8 = 8;

/// The rooms that a view has read in a run that is void, because one of them must first be read from the disk.
struct VoidReads(Box<[RoomName]>);

/// A view's number, and the other rooms that its previous run had read.
pub(super) type Relink = (u32, Box<[RoomName]>);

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

/// The page whose views run.
#[derive(Clone, Copy)]
pub(super) struct ServedPage<'a> {
    pub(super) principal: &'a Principal,
    pub(super) account: &'a dyn Account,
    /// Whether its update has answers, or reports calls as included.
    pub(super) reports_calls: bool,
    /// The start of its turn.
    pub(super) begun: WorkStopwatch,
}

/// Computes the views of many pages on one state, and reuses results that do not depend on the user.
pub(super) struct ViewRound<'a> {
    pub(super) state: Box<dyn JsonViews>,
    pub(super) clock: &'a dyn WorkClock,
    pub(super) caches: Caches,
    /// Whether the round reads the tables. Their writer and all other selects then wait for each page.
    holds_tables: bool,
    pub(super) host: &'a dyn PageHost,
    /// The changes of the current page. All pages use one buffer.
    pub(super) items: String,
    /// The views of the current page that have read other rooms, now or in their previous run.
    pub(super) relinks: Vec<Relink>,
    /// The views of the current page that have run, each with the result that it had before.
    pub(super) replaced: Vec<(u32, Option<Arc<Rendered>>)>,
    /// The room of the previous view, and whether it exists. The pages of a room follow each other.
    last_room: Option<(Option<RoomName>, bool)>,
    /// The time that the current page has spent on computing shared results.
    page_shared_time: Duration,
    /// The longest such time of any page.
    pub(super) shared_time: Duration,
}

fn failed(reason: Option<Reason>, revealed: Option<&Failure>) -> ViewContent {
    ViewContent::Error(
        explained(json!({"code": "failed"}), reason, revealed).to_string(),
        ErrorCause::Failed(reason, None),
    )
}

impl<'a> ViewRound<'a> {
    pub(super) fn new(
        state: Box<dyn JsonViews>,
        host: &'a dyn PageHost,
        clock: &'a dyn WorkClock,
        caches: Caches,
        holds_tables: bool,
    ) -> ViewRound<'a> {
        ViewRound {
            state,
            clock,
            caches,
            holds_tables,
            host,
            items: String::with_capacity(SHORT_VALUE),
            relinks: Vec::new(),
            replaced: Vec::new(),
            last_room: None,
            page_shared_time: Duration::ZERO,
            shared_time: Duration::ZERO,
        }
    }

    fn used_since(&self, begun: WorkStopwatch) -> Duration {
        begun.until(self.clock.read())
    }

    fn has_room(&mut self, room: Option<&RoomName>) -> bool {
        self.last_room.take_if(|(last, _)| last.as_ref() != room);
        self.last_room.get_or_insert_with(|| (room.cloned(), self.state.contains(room))).1
    }

    /// Runs the stale views, stores their results, and writes the JSON `items` for those that changed. Returns `false` if a view
    /// needs a room from the disk. All of them then stay stale, because an update shows one state.
    ///
    /// A slow turn on the tables leaves the views that have never run stale, for the page's next turn.
    pub(super) fn changes(&mut self, page: ServedPage<'_>, views: &mut OpenViews) -> bool {
        self.items.clear();
        self.relinks.clear();
        debug_assert!(self.replaced.is_empty(), "the previous turn has listed its views");
        let is_whole = self.run_stale(page, views);
        self.shared_time = self.shared_time.max(std::mem::take(&mut self.page_shared_time));
        if !is_whole {
            for (id, before) in self.replaced.drain(..) {
                views.entry(id).and_modify(|view| (view.sent, view.is_stale) = (before, true));
            }
        }
        views.retain(|_, view| view.watch != Watch::Once || view.is_stale);
        is_whole
    }

    /// Returns whether no run was a trial.
    fn run_stale(&mut self, page: ServedPage<'_>, views: &mut OpenViews) -> bool {
        let mut is_whole = true;
        // Each turn runs at least one new view. Otherwise a slow view that keeps changing would starve them all.
        let mut has_run_new_view = false;
        let mut time = PageTime::default();
        let time_max = if self.holds_tables { SELECTS_TIME_MAX } else { PAGE_TIME_MAX };
        let mut bytes: usize = views.values().filter(|view| !view.is_stale).map(|view| view.bytes()).sum();
        for (nth, (id, view)) in views.iter_mut().filter(|(_, view)| view.is_stale).enumerate() {
            // A view without a value cannot contradict the others. An open one must show the effect of a reported call, though.
            let may_wait = view.is_new() && (view.watch == Watch::Once || !page.reports_calls);
            if self.holds_tables && may_wait && has_run_new_view && self.used_since(page.begun) >= SLOW_TURN {
                continue;
            }
            has_run_new_view |= view.is_new();

            let is_over =
                bytes > PAGE_BYTES_MAX || (nth > 0 && time.after_view(self.used_since(page.begun)) > time_max);
            let result = if is_over { Ok(None) } else { self.next_result(view, page) };
            self.note_reads(*id, view, &result);
            let Ok(result) = result else {
                // The other views run, too, so that all their rooms are read together.
                is_whole = false;
                continue;
            };
            bytes += result.as_deref().map_or(0, Rendered::bytes);
            let now = match result {
                Some(result) if bytes <= PAGE_BYTES_MAX => result,
                _ => over_limit(page.account),
            };

            let before = view.sent.replace(now.clone());
            view.is_stale = false;
            view.cause = None;
            view.is_late = now.is_failed() && self.may_succeed_later(view, &now, page.begun);
            self.count_presence(view, page.principal);
            self.write_change(*id, view, before.as_ref(), &now);
            self.replaced.push((*id, before));
        }
        is_whole
    }

    /// Stores the other rooms that a view has read for `result`.
    fn note_reads(&mut self, id: u32, view: &mut OpenView, result: &Result<Option<Arc<Rendered>>, VoidReads>) {
        let reads = match result {
            Ok(result) => view.audience.as_ref().or(result.as_ref()).map(|it| it.reads.clone()).unwrap_or_default(),
            Err(VoidReads(reads)) => reads.clone(),
        };
        let earlier = std::mem::replace(&mut view.reads, reads);
        if view.watch != Watch::Once && earlier.len() + view.reads.len() > 0 {
            self.relinks.push((id, earlier));
        }
    }

    /// Returns whether a view that has failed may succeed on the same state.
    fn may_succeed_later(&self, view: &OpenView, failed: &Rendered, begun: WorkStopwatch) -> bool {
        let is_unreadable = || view.room().into_iter().chain(&view.reads).any(|it| self.state.is_unreadable(Some(it)));
        // A select fails at once during the pause that follows an overrun of its user.
        let may_be_paused = || {
            failed.has_failed_for(Reason::Limit)
                && view.name().is_some_and(|name| self.state.is_select(view.room(), name))
        };
        self.used_since(begun) > LATE || is_unreadable() || view.is_behind() || may_be_paused()
    }

    /// Notifies the node if a view's new result begins or ends the presence of its user.
    fn count_presence(&mut self, view: &mut OpenView, principal: &Principal) {
        let has_value = view.sent.as_ref().is_some_and(|sent| sent.value().is_some());
        let is_granted = view.watch == Watch::Present && has_value && self.has_room(view.room());
        if is_granted != view.is_granted
            && let Some(caller) = principal.user()
        {
            view.is_granted = is_granted;
            self.host.count_view(view.room(), caller.id(), is_granted);
        }
    }

    /// Adds the difference between two results of a view to `items`, if there is one.
    fn write_change(&mut self, id: u32, view: &mut OpenView, before: Option<&Arc<Rendered>>, now: &Arc<Rendered>) {
        let changes = std::mem::take(&mut view.changes);
        if before.is_some_and(|before| Arc::ptr_eq(before, now)) {
            return;
        }
        let own;
        let change = if now.is_shared {
            self.caches.of(view.room()).change(before, now)
        } else {
            own = change(before.map(|it| &**it), now);
            &own
        };
        if let Some((field, json)) = change {
            view.changes = changes.saturating_add(1);
            let comma = if self.items.is_empty() { "" } else { "," };
            self.items.extend([comma, r#"{"id":"#, itoa::Buffer::new().format(id), ",\"", field, "\":", json, "}"]);
        }
    }

    /// Returns the result to send for a view, or `None` if its arguments were too large.
    fn next_result(&mut self, view: &mut OpenView, page: ServedPage<'_>) -> Result<Option<Arc<Rendered>>, VoidReads> {
        let Some(key) = &view.key else { return Ok(None) };
        if view.watch != Watch::Signals {
            return self.result(key, view, view.sent.as_ref(), page).map(Some);
        }
        if view.audience.is_none() || view.is_audience_stale {
            view.audience = Some(self.result(key, view, view.audience.as_ref(), page)?);
            view.is_audience_stale = false;
        }
        let is_included = view.audience.as_ref().is_some_and(|audience| audience.value().is_some());
        Ok(if is_included { Some(self.signal_values(key)) } else { view.audience.clone() })
    }

    fn signal_values(&mut self, key: &ViewKey) -> Arc<Rendered> {
        let ViewRequest { room, name, .. } = &**key;
        let values = || Arc::new(Rendered::of(ViewContent::Value(self.host.signals().values(room, name)), true));
        self.caches.of(room.as_ref()).signals.entry(name.clone()).or_insert_with(values).clone()
    }

    /// Returns a view's result: that of another page, the one from `before` if it is still current, or a new one.
    fn result(
        &mut self,
        key: &ViewKey,
        view: &OpenView,
        before: Option<&Arc<Rendered>>,
        page: ServedPage<'_>,
    ) -> Result<Arc<Rendered>, VoidReads> {
        let ViewRequest { room, name, reader, .. } = &**key;
        let audience = usize::from(page.principal.is_operator());
        if let Some(shared) = self.caches.get(room).and_then(|cache| cache.shared[audience].get(key)) {
            return Ok(shared.clone());
        }
        let begun = self.clock.read();
        let is_current = |before: &&Arc<Rendered>| {
            if view.is_hit() {
                return false;
            }
            // After a trial, the rooms of the earlier run have not been read ahead.
            let inputs = page.principal.user().zip(before.trace.as_ref()).filter(|_| before.reads == view.reads);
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
                let mut rendered = self.run(key, view, liveness, page)?;
                // Each page must see for itself that a view ran out of time, so that it runs the view again.
                rendered.is_shared &= !(rendered.is_failed() && self.used_since(begun) > LATE);
                Arc::new(rendered)
            }
        };
        if rendered.is_shared {
            let cache = self.caches.of(room.as_ref());
            cache.bytes += key.bytes() + rendered.cost();
            cache.shared[audience].insert(key.clone(), rendered.clone());
            cache.reads.extend(rendered.reads.iter().filter(|_| !bugs::is(Bug::CacheIgnoresReads)).cloned());
            self.page_shared_time += self.used_since(begun);
        }
        Ok(rendered)
    }

    /// Runs a view. The other rooms that it has read last time have been read from the disk.
    fn run(
        &self,
        key: &ViewKey,
        view: &OpenView,
        liveness: Liveness<'_>,
        page: ServedPage<'_>,
    ) -> Result<Rendered, VoidReads> {
        let ViewRequest { room, name, arguments, reader } = &**key;
        Ok(match (page.principal, conflux_core::plain_json::from_str::<Vec<Value>>(arguments)) {
            (Principal::User(caller), Ok(arguments)) => {
                let rooms = (room.as_ref(), Some(&*view.reads));
                let is_select =
                    self.holds_tables && *reader == Reader::View && self.state.is_select(room.as_ref(), name);
                let is_open_select = is_select && view.watch != Watch::Once;
                let ((run, sql_run), notes) = failure_notes::collect(|| {
                    if is_open_select {
                        self.state.run_open_select(rooms, name, caller, &arguments, view.earlier_run())
                    } else {
                        (self.state.run_live(rooms, (*reader, name), caller, &arguments, liveness), None)
                    }
                });
                let finished = FinishedView { room: room.as_ref(), reader: *reader, name, caller, notes };
                let earlier = view.sent.as_deref().and_then(Rendered::reported);
                let reported = finished.report(&run, earlier, &*self.state, self.host);
                let LiveRun { value, reason, is_shared, trace, rooms, is_trial } = run;
                if is_trial {
                    return Err(VoidReads(rooms.into()));
                }
                // A select that has run once has no reads, so no open select may take its result.
                let has_no_reads = is_select && !is_open_select;
                Rendered {
                    content: render(*reader, name, value, reason, reported, page.account),
                    is_shared: is_shared && !has_no_reads,
                    sql_run,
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

/// Logs that a page exceeds its limits, and returns the result of its remaining views.
fn over_limit(account: &dyn Account) -> Arc<Rendered> {
    let message = "the views of one page exceed the limit for their size, arguments or time";
    account.log("user_view", message);
    let revealed = account.reveals_errors().then(|| Failure { message: message.into(), at: None });
    Rendered::own(failed(Some(Reason::Limit), revealed.as_ref()))
}

/// Turns the result of a run into what its page gets, and logs a failure that has no report.
fn render(
    reader: Reader,
    name: &str,
    value: Result<ViewValue, ViewError>,
    reason: Option<Reason>,
    reported: Option<ReportedError>,
    account: &dyn Account,
) -> ViewContent {
    let error = match value {
        Ok(value) => return ViewContent::Value(value),
        Err(error) => error,
    };
    if let ViewError::Failed(failure) = &error
        && reported.is_none()
    {
        account.log("user_view", &format!("the {reader} {name:?} failed: {failure}"));
    }
    let cause = if matches!(error, ViewError::Rejected(_)) {
        ErrorCause::Rejected
    } else {
        ErrorCause::Failed(reason, reported)
    };
    let fields = with_failure_id(refusal(error, reason, account.reveals_errors()), reported.map(|it| it.id));
    ViewContent::Error(fields.to_string(), cause)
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
