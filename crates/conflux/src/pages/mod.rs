//! Serves browser tabs (*pages*), independent of the transport: their calls in order, their signals, and the updates of their views.
//!
//! `conflux-http` connects a [`Page`] to a WebSocket, and the simulation drives it directly.
//! `docs/reference/users-socket.md` describes the updates.
//!
//! # Two tasks
//!
//! An update shows one state, and the tables lag behind the committed state. So one task serves the pages without selects from the
//! committed state (`state_task.rs`), and another serves the pages with selects from the state of the tables (`tables_task.rs`). Each
//! task is a loop around its own `Rounds`, which has no clock. A page always sends its commands to the first task:
//!
//! ```text
//!  page        state task: Lending                    tables task: Borrowing
//!   |                 |                                         |
//!   |-- OpenView ---->| its turn finds a select                 |
//!   |                 |---------------- Adopt ----------------->| waits for a pass of the writer that starts
//!   |-- Answer ------>|--------------- Answer ----------------->| later, so that no page goes back in time
//!   |<---------------------------- update ----------------------|
//!   |                 |                                         |
//!   |                 |<-------------- Unwanted ----------------| no select is left, or the tables are behind
//!   |                 |--------------- Release ---------------->| handles the page's waiting commands at once
//!   |-- CloseView --->| holds the command                       |
//!   |                 |<-------------- Returned ----------------|
//!   |                 | adopts the page, and then handles       |
//!   |<---- update ----| the held commands                       |
//! ```
//!
//! Exactly one task or one message has a page at a time, and its commands stay in order. Inside a task, `PageWait` says what a page
//! waits for, and `Rounds::check_queues` asserts that the queues agree with that.

mod account;
mod answer;
mod backlog;
mod borrowing;
mod caches;
mod command;
mod held_views;
mod host;
mod lending;
mod links;
mod pauses;
mod quickness;
mod room_reads;
mod rounds;
mod selects;
mod sent_signals;
pub mod single;
mod state_task;
#[cfg(test)]
mod stories;
mod tab;
mod tables_task;
mod turns;
mod update;
mod view;
mod view_failure;
mod view_round;

use std::future::poll_fn;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Poll;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::ids::{PageCall, PageSeries};
use conflux_core::reason::Reason;
use conflux_core::{Caller, RoomName, room_kind};
use futures_util::FutureExt;
use serde_json::Value;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::api::json::{JsonNode, PageOrder};
use crate::calls::cluster_time::ClusterTime;
use crate::node::read::ReadError;
use crate::pages::answer::{Audience, answer, in_series, invalid_call, misplacement};
use crate::pages::command::{PageCommand, PageEvent};
use crate::pages::held_views::HeldViews;
use crate::pages::state_task::{NO_LEADER, PageMessage, StateTask};
use crate::pages::tab::{OpenQuery, PageLink};
use crate::pages::view::ViewRequest;

pub use crate::api::json::Principal;
pub use account::{Account, Unlimited};
pub use sent_signals::Signal;
pub use tab::{Query, QueryRun};
pub use view::Watch;

/// The time that a new page waits for its node to catch up with the leader, and a query for the tables.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);

/// The maximum total size of the arguments of one page's open views. They are parsed again for every state.
pub const VIEW_ARGUMENT_BYTES_MAX: usize = 256 << 10;

/// The pages of one node and port.
pub struct Pages {
    node: Arc<dyn JsonNode>,
    /// The queue of the task that computes updates. The task ends when no page is left, or when it cannot serve.
    task: Mutex<Option<tokio::sync::mpsc::WeakUnboundedSender<PageMessage>>>,
    last_id: AtomicU64,
}

/// The identity of a new page.
pub struct Hello {
    /// Identifies the page in request ids. It must be a hash that includes the user.
    pub key: u128,
    /// The operator or user.
    pub principal: Principal,
    /// The highest number among the unanswered calls that the page has sent on earlier connections.
    pub sent: u64,
    /// See [`PageOrder::source`].
    pub source: u64,
    /// Is charged for the page's work. It is held until the page's calls have ended, even after the page is dropped.
    pub account: Arc<dyn Account>,
}

/// A call from a page. The fields are those of the message `call`.
#[expect(missing_docs, reason = "the reference describes the message")]
pub struct Call {
    pub number: u64,
    pub oldest: u64,
    pub since: ClusterTime,
    pub again: bool,
    pub room: Option<RoomName>,
    pub method: String,
    pub args: Vec<Value>,
}

/// One connection of a browser tab. Dropping it closes its views; its calls continue.
pub struct Page {
    id: u64,
    node: Arc<dyn JsonNode>,
    task: UnboundedSender<PageMessage>,
    link: Arc<PageLink>,
    principal: Principal,
    views: Arc<HeldViews>,
    /// The total size of the arguments of `views`.
    argument_bytes: usize,
    has_rooms: bool,
    /// Whether `next` has returned an update since it was last polled.
    has_update_out: bool,
}

/// The reason why a node cannot run a query now.
#[derive(Debug, thiserror::Error)]
pub enum PageQueryError {
    /// The node could not catch up with the leader.
    #[error(transparent)]
    CatchUp(#[from] ReadError),
    /// The task that computes updates has dropped the query, with the reason that it gives to pages.
    #[error("{0}")]
    Ended(&'static str),
}

impl Pages {
    /// Creates an empty set of pages. This needs no runtime.
    #[must_use]
    pub fn new(node: Arc<dyn JsonNode>) -> Pages {
        Pages { node, task: Mutex::default(), last_id: AtomicU64::new(0) }
    }

    /// Returns the id of the node.
    #[must_use]
    pub fn node_id(&self) -> &str {
        self.node.id()
    }

    /// Connects a page, once this node has everything that was committed before. The page may come from another node,
    /// and must not see an older state here.
    ///
    /// # Errors
    /// Fails if the node cannot serve the page now. The text is safe to show to a user.
    pub async fn open(&self, Hello { key, principal, sent, source, account }: Hello) -> Result<Page, &'static str> {
        let users = self.node.users().ok_or("users are not supported")?;
        if !bugs::is(Bug::PageWithoutCatchUp) {
            self.node.serves(CATCH_UP_TIME).await.map_err(|_| NO_LEADER)?;
        }
        // End users need a container with views. Operators do not.
        if let Some(why) = principal.user().and_then(|_| users.obstacle()) {
            account.log("user_unavailable", &why);
            return Err("this cluster admits no users now");
        }
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        let link = Arc::new(PageLink::new(key, source, sent, account));
        let has_rooms = users.has_rooms();
        let task = self.task();
        let event = PageEvent::Open { link: link.clone(), principal: principal.clone() };
        task.send(PageMessage::Command(PageCommand { id, event })).map_err(|_| NO_LEADER)?;
        let node = self.node.clone();
        let views = Arc::new(HeldViews::new(principal.user().cloned()));
        users.list_page(Arc::<HeldViews>::downgrade(&views));
        Ok(Page { id, node, task, link, principal, views, argument_bytes: 0, has_rooms, has_update_out: false })
    }

    /// Runs a query on a state that includes every call that has ended at any node. It takes its turn as a page's view does.
    ///
    /// # Errors
    /// The error says why the node cannot run the query now.
    pub async fn query(&self, query: Query, account: Arc<dyn Account>) -> Result<QueryRun, PageQueryError> {
        self.node.linearizable_index().await?;
        let until = Instant::now() + CATCH_UP_TIME;
        loop {
            let run = self.query_once(query.clone(), account.clone()).await?;
            if run.reason != Some(Reason::Behind) || Instant::now() >= until {
                return Ok(run);
            }
            tokio::time::sleep(CATCH_UP_TIME / 50).await;
        }
    }

    async fn query_once(&self, query: Query, account: Arc<dyn Account>) -> Result<QueryRun, PageQueryError> {
        let id = self.last_id.fetch_add(1, Ordering::Relaxed);
        let link = Arc::new(PageLink::new(0, account.source(), 0, account));
        let (sender, result) = oneshot::channel();
        let task = self.task();
        let query = Box::new(OpenQuery { query, result: sender, reads: Vec::new() });
        // A task that has ended drops the sender.
        let _ =
            task.send(PageMessage::Command(PageCommand { id, event: PageEvent::Query { link: link.clone(), query } }));
        result.await.map_err(|_| PageQueryError::Ended(link.lock().end.unwrap_or(NO_LEADER)))
    }

    /// Returns the queue of the task that computes updates, and starts that task if necessary.
    fn task(&self) -> UnboundedSender<PageMessage> {
        let mut known = self.task.lock().unwrap_or_else(PoisonError::into_inner);
        let running = known.as_ref().and_then(|task| task.upgrade()).filter(|task| !task.is_closed());
        let task = running.unwrap_or_else(|| StateTask::start(self.node.clone()));
        *known = Some(task.downgrade());
        task
    }
}

impl Page {
    fn send(&self, event: PageEvent) {
        // A task that has ended has also ended its pages.
        let _ = self.task.send(PageMessage::Command(PageCommand { id: self.id, event }));
    }

    /// Returns the user, or `None` for an operator.
    #[must_use]
    pub fn caller(&self) -> Option<&Caller> {
        self.principal.user()
    }

    /// Replaces the user's claims, and runs the views again. Returns `false`, and does nothing, if `caller` is another
    /// user.
    #[must_use]
    pub fn renew(&mut self, caller: Caller) -> bool {
        if self.caller().map(Caller::id) != Some(caller.id()) {
            return false;
        }
        self.principal = Principal::User(caller.clone());
        self.views.lock().caller = Some(caller.clone());
        self.send(PageEvent::Renew(caller));
        true
    }

    /// Returns the number of open views.
    #[must_use]
    pub fn view_count(&self) -> usize {
        self.views.lock().keys.len()
    }

    /// Waits until this node has everything that was committed before. Views that are opened afterwards include it.
    ///
    /// # Errors
    /// Fails if no leader answers in time. The text is safe to show to a user.
    pub async fn catch_up(&mut self) -> Result<(), &'static str> {
        self.node.serves(CATCH_UP_TIME).await.map_err(|_| NO_LEADER)
    }

    /// Opens a view. An operator's only view is `state`. Returns `false`, and does nothing, if `view` is open already.
    #[must_use]
    pub fn open_view(&mut self, view: u32, room: Option<RoomName>, name: String, arguments: Vec<Value>) -> bool {
        self.watch_view(view, room, name, arguments, Watch::Present)
    }

    /// Like [`open_view`](Self::open_view), in any mode. A view that runs once counts as open until it is closed.
    #[must_use]
    pub fn watch_view(
        &mut self,
        view: u32,
        room: Option<RoomName>,
        name: String,
        arguments: Vec<Value>,
        watch: Watch,
    ) -> bool {
        if self.views.lock().keys.contains_key(&view) {
            return false;
        }
        let used = self.argument_bytes;
        let key = Some(ViewRequest::new(room, name, arguments, watch))
            .filter(|key| used + key.bytes() <= VIEW_ARGUMENT_BYTES_MAX);
        let bytes = key.as_ref().map_or(0, |key| key.bytes());
        self.views.lock().keys.insert(view, key.clone());
        self.argument_bytes += bytes;
        self.send(PageEvent::OpenView { view, key, watch });
        true
    }

    /// Closes a view, if it is open.
    pub fn close_view(&mut self, view: u32) {
        let Some(key) = self.views.lock().keys.remove(&view) else { return };
        self.argument_bytes -= key.map_or(0, |key| key.bytes());
        self.send(PageEvent::CloseView(view));
    }

    /// Gives the page the outbox with this [key](conflux_core::ids::outbox_key), and returns the number of that outbox's last
    /// decided call. Returns `None`, and does nothing, if the cluster keeps no receipts yet. Call this before opening a view.
    #[must_use]
    pub fn open_outbox(&mut self, key: u128) -> Option<u64> {
        assert!(self.view_count() == 0, "each update of a view must say which calls of the outbox it includes");
        let last = self.node.users()?.last_of_outbox(key)?;
        self.link.outbox.set(key).expect("a page has one outbox");
        Some(last)
    }

    /// Returns whether [`open_outbox`](Self::open_outbox) has succeeded.
    #[must_use]
    pub fn has_outbox(&self) -> bool {
        self.link.outbox.get().is_some()
    }

    /// Returns whether the page may make calls in [`PageSeries::Import`].
    #[must_use]
    pub fn may_import(&self) -> bool {
        self.principal.is_operator() && self.node.users().is_some_and(|users| users.has_all_series())
    }

    /// Queues a call. Its answer comes in an update. Returns `false` if the call was not queued: it is queued already, the
    /// page has too many calls, or the call is invalid.
    pub fn call(&mut self, call: Call) -> bool {
        self.call_in(PageSeries::Page, call)
    }

    /// Like [`call`](Self::call), in any series. Panics for a call of an outbox unless the page [has one](Self::has_outbox).
    pub fn call_in(&mut self, series: PageSeries, call: Call) -> bool {
        let Call { number, oldest, since, again, room, method, args } = call;
        let is_from_outbox = series == PageSeries::Outbox;
        let key = if is_from_outbox { *self.link.outbox.get().expect("the page has an outbox") } else { self.link.key };
        // Another tab may have sent the call of an outbox already.
        let again = again || is_from_outbox;
        let refuse = |text: String| {
            self.send(PageEvent::Answer { room: None, text: in_series(series, text) });
            false
        };
        {
            let mut shared = self.link.lock();
            // The queued copy's answer serves for the repeat.
            if shared.open_calls.contains(&(series, number)) {
                return false;
            }
            // Only calls that the page has given up on can fill the window.
            let window = series.window() as usize;
            let of_series = shared.open_calls.range((series, 0)..=(series, u64::MAX));
            if shared.open_calls.len() >= window && of_series.count() >= window {
                return refuse(answer(number, "retry"));
            }
            shared.open_calls.insert((series, number));
            if series == PageSeries::Page {
                shared.highest = shared.highest.max(number);
            }
        }
        let call = PageCall { page: key, number };
        let order = PageOrder { call, series, oldest_open: oldest, first_try: since, source: self.link.source };
        let users = self.node.users().expect("a page is only opened on a node with users");
        let audience = self.audience(room.is_some());
        let wants_action = self.principal.is_operator() && series != PageSeries::Import;
        match users.perform_as(&self.principal, (room.as_ref(), &method, args), Some(order), wants_action) {
            Ok(outcome) => {
                let id = self.id;
                let link = self.link.clone();
                let queued = Instant::now();
                let text = outcome.map(move |outcome| link.answer(series, number, outcome, queued.elapsed(), audience));
                let answer = text.map(move |text| PageCommand { id, event: PageEvent::Answer { room, text } });
                // A task that has ended has also ended its pages.
                let _ = self.task.send(PageMessage::Await(answer.boxed()));
                true
            }
            Err(error) => {
                self.link.lock().open_calls.remove(&(series, number));
                self.link.account.charge_failure(Some(&error.to_string()), Duration::ZERO);
                let has_no_kind = room_kind::is_unknown(&self.node.kinds(), room.as_ref());
                // An earlier copy may have taken effect before an upgrade removed the method.
                refuse(invalid_call(number, again, &error, has_no_kind, audience))
            }
        }
    }

    /// Sends a signal of a user. If it is refused, an update has the reason among its answers.
    pub fn signal(&mut self, signal: Signal) {
        let bytes = signal.args.iter().map(|it| it.to_string().len()).sum::<usize>();
        let max = sent_signals::ARGUMENT_BYTES_MAX;
        if bytes <= max {
            return self.send(PageEvent::Signal(signal));
        }
        let message = format!("the arguments of a signal have {bytes} bytes; at most {max} are allowed");
        let text = signal.over_limit(message, &*self.link.account);
        self.send(PageEvent::Answer { room: None, text });
    }

    fn audience(&self, has_room: bool) -> Audience {
        if self.principal.is_operator() {
            return Audience::Operator;
        }
        let misplaced = misplacement(has_room, self.has_rooms);
        Audience::User { reveals_errors: self.link.account.reveals_errors(), misplaced }
    }

    /// Counts time that the transport has spent on an update as time for views.
    pub fn charge(&self, spent: Duration) {
        self.link.account.charge_views(spent);
    }

    /// Returns whether a newer state waits for [`next`](Self::next) to be called.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.link.lock().was_skipped
    }

    /// Waits for the next update, as the JSON text of its message. The one after it is computed only once this is called
    /// again, so a slow page skips states. Safe to cancel.
    ///
    /// # Errors
    /// Fails if the node can no longer serve the page. The text is safe to show to a user.
    pub async fn next(&mut self) -> Result<String, &'static str> {
        self.next_if(true).await
    }

    /// Like [`next`](Self::next) if `is_wanted` is set. Otherwise it only waits for the error.
    pub async fn next_if(&mut self, is_wanted: bool) -> Result<String, &'static str> {
        poll_fn(|context| {
            let mut shared = self.link.lock();
            if is_wanted && std::mem::take(&mut self.has_update_out) {
                self.link.account.hold_update(0);
                shared.is_busy = false;
                if std::mem::take(&mut shared.was_skipped) {
                    self.send(PageEvent::Ready);
                }
            }
            if let Some(why) = shared.end {
                return Poll::Ready(Err(why));
            }
            let Some(update) = shared.update.take_if(|_| is_wanted) else {
                shared.waker = Some(context.waker().clone());
                return Poll::Pending;
            };
            self.has_update_out = true;
            Poll::Ready(Ok(update))
        })
        .await
    }
}

impl Drop for Page {
    fn drop(&mut self) {
        self.send(PageEvent::Close);
    }
}
