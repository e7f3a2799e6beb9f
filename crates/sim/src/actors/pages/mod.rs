//! Simulated browser tabs ("pages"). Each models the client of `docs/reference/users-socket.md`, and drives the
//! library's [`Page`] in place of a socket.
//!
//! A steady page stays on its node and keeps its views. A roaming page moves between nodes with calls in flight, sleeps
//! and closes views, and it leaves once the faults have ended. In runs with an odd seed, most pages send their calls from an
//! outbox, and those that roam may stay away until the request ids have expired.

mod signals;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use conflux::ids::{PageCall, PageSeries};
use conflux::pages::{Call, Hello, Page, Pages, Principal, Unlimited};
use conflux::process::Process;
use conflux::{Caller, ClusterTime, Container, Node, Random, RoomName};
use serde_json::Value;
use tokio::time::{Instant, sleep, sleep_until};

use self::signals::{PageSignals, SUBSCRIPTION, Senders};
use self::views::Views;
use crate::actors::callers;
use crate::base::names::name;
use crate::base::random::{chance, pick};
use crate::base::violation::{Checked, Wrong, hold};
use crate::check::{ended_in_time, page_answered};
use crate::cluster::World;
use crate::plan::schedule::SHORT_CHOSEN_ID;
use crate::subject::calls::{direct_tag, page_tag};
use crate::subject::erased::AnyMethod;
use crate::subject::observed::{Observed, PREPARED_CALL};
use crate::subject::tagged::Tagged;
use crate::trace::lane::TraceLane;

/// The base id of the pages' random number streams.
const DRAWN_AS: u64 = 8000;

const STEADY_PAGES_MAX: usize = 3;
const ROAMING_PAGES: usize = 2;
const VIEWS_MAX: usize = 2;

/// The keys of outboxes lie above those of pages, in one bucket.
const OUTBOX_KEYS: u128 = 1 << 64;

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The pages of each run of a node, by its opening. A strong reference would keep a dead node's disk in use.
type Ports = Arc<Mutex<BTreeMap<u64, Weak<Pages>>>>;

/// Starts the pages of a run, if the container admits users.
pub(crate) fn open_all(world: &Arc<World>) {
    if !world.has_views {
        return;
    }
    let steady = world.schedule.settings.nodes.min(STEADY_PAGES_MAX);
    let users = world.subject.users.all();
    let ports = Ports::default();
    let senders = Senders::default();
    for nth in 0..(steady + ROAMING_PAGES).max(users.len()) {
        let number = nth as u64;
        world.known().unsettled_pages.insert(number);
        let tab = Tab {
            world: world.clone(),
            ports: ports.clone(),
            senders: senders.clone(),
            number,
            home: (nth < steady).then_some(nth),
            user: users[nth % users.len()].clone(),
            random: world.random(DRAWN_AS + number),
            views: Views::default(),
            calls: BTreeMap::new(),
            has_outbox: !world.schedule.seed.is_multiple_of(2) && nth > 0,
            next_call: 1,
            direct_calls: 0,
            healed: None,
        };
        tokio::spawn(tab.browse());
    }
}

struct Tab {
    world: Arc<World>,
    ports: Ports,
    senders: Senders,
    number: u64,
    /// The node of a steady page.
    home: Option<usize>,
    user: Caller,
    random: Random,
    views: Views,
    /// The calls without a final answer, by number.
    calls: BTreeMap<u64, OpenCall>,
    /// Whether the calls are those of an outbox.
    has_outbox: bool,
    next_call: u64,
    direct_calls: u64,
    /// The history's index and the time when the page noticed the end of the faults.
    healed: Option<(u64, Instant)>,
}

struct OpenCall {
    room: Option<RoomName>,
    since: ClusterTime,
    was_sent: bool,
    /// When to send the call, or `None` while it awaits an answer.
    due: Option<Instant>,
}

/// A page's connection to one node.
struct PageConnection {
    at: usize,
    node: Node<Observed>,
    process: Process,
    page: Page,
    /// `None` if the container has no signals.
    signals: Option<PageSignals>,
    _pages: Arc<Pages>,
}

/// The reason that a page drops its connection.
enum DisconnectReason {
    Reconnect,
    Leave,
}

impl Tab {
    async fn browse(mut self) {
        loop {
            let Some(mut connection) = self.connect().await else {
                sleep(RETRY_PAUSE).await;
                continue;
            };
            let end = loop {
                if let ControlFlow::Break(end) = self.step(&mut connection).await {
                    break end;
                }
            };
            self.log_line(&connection, format_args!("disconnects"));
            self.grant(BTreeSet::new());
            if matches!(end, DisconnectReason::Leave) {
                self.world.known().unsettled_pages.remove(&self.number);
                return;
            }
            // The connection would keep a killed node open, and with it the subscriptions on that node.
            drop(connection);
            sleep(self.absence()).await;
        }
    }

    /// Returns the time until the next connection.
    fn absence(&mut self) -> Duration {
        let may_stay_away = self.has_outbox && self.home.is_none() && self.world.schedule.settings.short_sessions;
        if may_stay_away && self.world.is_going() && !self.calls.is_empty() && chance(&mut self.random, 30) {
            self.world.count("outbox: away until its request ids expire");
            return SHORT_CHOSEN_ID + Duration::from_secs(3);
        }
        // Simulated time must pass even if a node ends each page at once.
        Duration::from_millis(1)
    }

    async fn connect(&mut self) -> Option<PageConnection> {
        let nodes = self.world.schedule.settings.nodes as u64;
        let at = self.home.unwrap_or_else(|| self.random.below(nodes) as usize);
        let (node, opening) = self.world.node(at)?;
        let process = self.world.process(at);
        let pages = {
            let mut ports = self.ports.lock().unwrap_or_else(PoisonError::into_inner);
            let known = ports.get(&opening).and_then(Weak::upgrade);
            let pages = known.unwrap_or_else(|| Arc::new(Pages::new(Arc::new(node.clone()))));
            ports.insert(opening, Arc::downgrade(&pages));
            pages
        };
        let sent = self.calls.iter().rev().find(|(_, call)| call.was_sent).map_or(0, |(number, _)| *number);
        let key = u128::from(self.number) + 1;
        let source = self.number + 1;
        let hello =
            Hello { key, principal: Principal::User(self.user.clone()), sent, source, account: Arc::new(Unlimited) };
        // Opening starts the task that computes updates, which must pause and die with its node.
        let port = pages.clone();
        let mut page = process.spawn(async move { port.open(hello).await }).await.ok()?.ok()?;
        // The format level never falls, so only a page without calls can find that the cluster has no receipts.
        self.has_outbox = self.has_outbox && page.open_outbox(OUTBOX_KEYS + key).is_some();
        let mut connection = PageConnection { at, node, process, page, signals: None, _pages: pages };
        if self.world.known().history.store().container().users().signals().next().is_some() {
            let room = self.draw(0).map(|(_, room)| room);
            connection.signals = room.map(|room| PageSignals::open(&self.senders, &mut connection.page, room));
        }
        self.log_line(&connection, format_args!("connects as {}", self.user.id()));
        self.views.reopen(&mut connection.page);
        for call in self.calls.values_mut() {
            call.due = Some(Instant::now());
        }
        Some(connection)
    }

    fn log_line(&self, connection: &PageConnection, what: std::fmt::Arguments<'_>) {
        self.world.log_line(TraceLane::Node(connection.at), format_args!("page {} {what}", self.number));
    }

    fn grant(&self, rooms: BTreeSet<Option<RoomName>>) {
        self.world.known().history.agendas.presence.grant(self.number, self.user.id(), rooms);
    }

    /// Sends calls and reads updates for a while, then does one thing that a user does.
    async fn step(&mut self, connection: &mut PageConnection) -> ControlFlow<DisconnectReason> {
        let until = Instant::now() + Duration::from_millis(1 + self.random.below(800));
        let mut signal_at = Instant::now();
        while Instant::now() < until {
            self.send_due(connection);
            let mut again = self.calls.values().filter_map(|call| call.due).fold(until, Ord::min);
            if let Some(signals) = connection.signals.as_ref().filter(|_| self.world.is_going()) {
                if signal_at <= Instant::now() {
                    signals.send(&mut connection.page);
                    self.world.count("page: signal");
                    signal_at = Instant::now() + Duration::from_millis(1 + self.random.below(200));
                }
                again = again.min(signal_at);
            }
            let update = tokio::select! {
                biased;
                update = connection.page.next() => update,
                () = sleep_until(again) => continue,
            };
            match update {
                Ok(text) => self.read(connection, &text)?,
                Err(why) => {
                    self.log_line(connection, format_args!("is ended: {why}"));
                    self.world.count("page: ended by its node");
                    return ControlFlow::Break(DisconnectReason::Reconnect);
                }
            }
        }
        self.check_cut_off(connection);
        if self.world.is_going() { self.act(connection).await } else { self.settle(connection) }
    }

    fn check_cut_off(&self, connection: &PageConnection) {
        let (silent, is_paused) = {
            let known = self.world.known();
            let slot = &known.slots[connection.at];
            (slot.last_contact.elapsed(), slot.stands_still)
        };
        // A sole voter needs no messages.
        if !is_paused && !connection.process.is_dead() && connection.node.status().voters.len() > 1 {
            self.world.check(ended_in_time(name(connection.at), silent));
        }
    }

    /// Reports the page as settled once it has all answers, and current views and signals.
    fn settle(&mut self, connection: &PageConnection) -> ControlFlow<DisconnectReason> {
        let (healed, since) = *self.healed.get_or_insert((self.world.known().history.index(), Instant::now()));
        let signals = connection.signals.as_ref().map_or(Ok(true), |signals| signals.are_current(since));
        let has_signals = signals.map_err(|wrong| self.world.note(wrong)).unwrap_or(true);
        let mut known = self.world.known();
        if has_signals && self.calls.is_empty() && self.views.are_current(&self.user, healed, &known.history) {
            if self.home.is_none() {
                return ControlFlow::Break(DisconnectReason::Leave);
            }
            known.unsettled_pages.remove(&self.number);
        }
        ControlFlow::Continue(())
    }

    async fn act(&mut self, connection: &mut PageConnection) -> ControlFlow<DisconnectReason> {
        let roams = self.home.is_none();
        let ids = self.views.ids();
        match self.random.below(100) {
            0..50 if ids.len() < VIEWS_MAX => self.open_view(connection),
            0..15 => {
                let id = if roams { Some(pick(&mut self.random, &ids)) } else { self.views.refused() };
                if let Some(id) = id {
                    self.views.close(&mut connection.page, id);
                    self.grant(self.views.granted_rooms());
                    self.world.count("page: view closed");
                }
            }
            50..55 => self.renew(connection),
            55..75 => self.call(connection),
            75..95 if roams => {
                for _ in 0..self.random.below(4) {
                    self.call(connection);
                }
                self.send_due(connection);
                self.world.count(if self.calls.is_empty() { "page: moved" } else { "page: moved with open calls" });
                return ControlFlow::Break(DisconnectReason::Reconnect);
            }
            95.. if roams => self.pause_reading(connection).await,
            _ => {}
        }
        ControlFlow::Continue(())
    }

    /// Stops reading for a while.
    async fn pause_reading(&mut self, connection: &PageConnection) {
        self.log_line(connection, format_args!("sleeps"));
        self.world.count("page: slept");
        // The page does not learn whether its views are still granted.
        self.grant(BTreeSet::new());
        for _ in 0..self.random.below(40) {
            if !connection.process.is_dead() {
                sleep(Duration::from_millis(100)).await;
            }
        }
        self.grant(self.views.granted_rooms());
    }

    fn renew(&mut self, connection: &mut PageConnection) {
        let mut claims = self.user.claims().clone();
        claims.insert("jti".into(), self.random.below(1_000_000).to_string().into());
        let Ok(user) = self.user.clone().with_claims(&claims) else { return };
        assert!(connection.page.renew(user.clone()), "it is the same user");
        self.user = user;
        self.world.count("page: claims renewed");
    }

    /// Generates a call, and returns it with its room.
    fn draw(&mut self, tag: u64) -> Option<(Tagged<AnyMethod>, Option<RoomName>)> {
        let method = Tagged::new(tag, callers::generate(&self.world, Some(&self.user), &mut self.random)?);
        let container = self.world.known().history.store().container().clone();
        let room = container.rooms().and_then(|rooms| rooms.room_of_method(&method)).cloned();
        Some((method, room))
    }

    fn open_view(&mut self, connection: &mut PageConnection) {
        // View the rooms that calls go to.
        let Some((_, room)) = self.draw(0) else { return };
        let names = self.world.known().history.usable_views(room.as_ref());
        if names.is_empty() {
            return;
        }
        let arguments = match self.random.below(10) {
            0 => vec![Value::from(self.user.id())],
            1 => vec![Value::from(self.random.below(4))],
            _ => Vec::new(),
        };
        self.views.open(&mut connection.page, room, pick(&mut self.random, &names), arguments);
    }

    fn call(&mut self, connection: &PageConnection) {
        let number = self.next_call;
        if self.calls.keys().next().is_some_and(|oldest| number >= oldest + PageCall::WINDOW) {
            return;
        }
        let Some((mut method, room)) = self.draw(page_tag(self.number, number)) else { return };
        let is_internal = self.world.known().history.rules.allows(&method.value).is_err();
        // A page's own node refuses an internal method. A direct call reaches the leader, which must refuse it too.
        let is_direct = is_internal && chance(&mut self.random, 50);
        if is_direct {
            self.direct_calls += 1;
            method.tag = direct_tag(self.number, self.direct_calls);
        }
        let tag = method.tag;
        let words = {
            let mut known = self.world.known();
            known.tally.count(if is_internal { "page: internal method" } else { "perform" });
            known.history.asks(tag, &method.value, Some(self.user.clone()));
            known.history.words(tag).to_owned()
        };
        if is_direct {
            self.log_line(connection, format_args!("makes call {tag} directly: {words}"));
            drop(connection.node.perform(method).caller(self.user.clone()).start());
            return;
        }
        self.log_line(connection, format_args!("makes call {tag}, its number {number}: {words}"));
        self.world.known().history.page_order.open.insert(tag);
        self.world.decided.prepare(method);
        // A call that is held back stands for a copy that is slow at another node, so that later calls overtake it.
        let due = Instant::now() + if chance(&mut self.random, 10) { RETRY_PAUSE } else { Duration::ZERO };
        self.calls.insert(number, OpenCall { room, since: connection.node.time(), was_sent: false, due: Some(due) });
        self.next_call += 1;
    }

    fn send_due(&mut self, connection: &mut PageConnection) {
        let Some(oldest) = self.calls.keys().next().copied() else { return };
        for (&number, call) in &mut self.calls {
            if call.due.take_if(|due| *due <= Instant::now()).is_some() {
                let since = call.since;
                let room = call.room.clone();
                let again = std::mem::replace(&mut call.was_sent, true);
                let args = vec![Value::from(page_tag(self.number, number))];
                let call = Call { number, oldest, since, again, room, method: PREPARED_CALL.into(), args };
                if self.has_outbox {
                    connection.page.call_in(PageSeries::Outbox, call);
                } else {
                    connection.page.call(call);
                }
            }
        }
    }

    fn read(&mut self, connection: &mut PageConnection, text: &str) -> ControlFlow<DisconnectReason> {
        let Ok(update) = conflux::plain_json::from_str::<Value>(text) else {
            // JavaScript reads more than serde_json does, such as half of a surrogate pair.
            self.world.count("page: update not readable in Rust");
            return ControlFlow::Break(DisconnectReason::Leave);
        };
        if let Some(answers) = update.get("answers") {
            self.log_line(connection, format_args!("gets {answers}"));
        }
        let checked = self.apply(&update, connection.signals.as_mut());
        let page = self.number;
        let at = name(connection.at);
        self.world
            .check(checked.map_err(|wrong| Wrong::new(wrong.promise, format!("page {page} at {at}: {}", wrong.what))));
        self.grant(self.views.granted_rooms());
        ControlFlow::Continue(())
    }

    fn apply(&mut self, update: &Value, signals: Option<&mut PageSignals>) -> Checked {
        let [items, answers] = ["views", "answers"].map(|name| update[name].as_array().map_or(&[][..], Vec::as_slice));
        let is_informative = |part: &Value| part.get("index").or(part.get("action")).is_some();
        let has_information = is_informative(update) || items.iter().chain(answers).any(is_informative);
        hold!(Views, !has_information, "an update has an index or an action: {update}")?;
        let (items, of_signals) =
            items.split_at(items.partition_point(|item| item["id"].as_u64() < Some(SUBSCRIPTION.into())));
        signals.map_or(Ok(()), |signals| signals.update(of_signals, &self.user))?;
        let mut known = self.world.known();
        known.tally.count("page: update");
        if answers.iter().any(|answer| answer["reason"] == "forgotten") {
            known.tally.count("outbox: a receipt has answered");
        }
        let history = &mut known.history;
        self.views.update(items, &self.user, history)?;
        let mut included = Vec::from_iter(update[if self.has_outbox { "outbox" } else { "last" }].as_u64());
        for answer in answers {
            let (Some(number), Some(outcome)) = (answer["number"].as_u64(), answer["outcome"].as_str()) else {
                continue;
            };
            let is_of_outbox = answer["outbox"] == true;
            hold!(PageOrder, is_of_outbox == self.has_outbox, "an answer names the wrong series: {answer}")?;
            let outcome = if answer["reason"] == "forgotten" { "no effect" } else { outcome };
            if outcome == "retry" {
                // Calls are repeated together, and so in order.
                let due = self.calls.values().find_map(|call| call.due).unwrap_or(Instant::now() + RETRY_PAUSE);
                self.calls.entry(number).and_modify(|call| call.due = Some(due));
                continue;
            }
            let tag = page_tag(self.number, number);
            page_answered(tag, outcome, &history.call_outcomes)?;
            history.page_order.open.remove(&tag);
            self.calls.remove(&number);
            included.extend((outcome != "unknown").then_some(number));
        }
        for number in included {
            if let Some((_, index)) =
                history.call_outcomes.get(&page_tag(self.number, number)).and_then(BTreeSet::first)
            {
                self.views.include(number, *index, history)?;
            }
        }
        Ok(())
    }
}
