//! The task that computes the updates of all pages.
//!
//! The task works in rounds. A round reads one committed state, and builds an update for each page that is behind and
//! whose previous update has been sent. Only the views of changed rooms run, so idle pages cost nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::ids::PageCall;
use conflux_core::{Caller, RoomName, long};
use futures_core::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::api::json::{JsonNode, JsonUsers, StateVersion};
use crate::base::offload::Offload;
use crate::base::process;
use crate::pages::tab::{Link, Tab};
use crate::pages::update::{self, OpenView, Round, ViewKey};

pub(super) const NO_LEADER: &str = "this node has no leader";

/// A node that cannot confirm its state with a leader for this long ends its pages. It might otherwise keep serving a
/// user whom the cluster has banned.
const WITHOUT_LEADER_MAX: Duration = Duration::from_secs(5);

const LEADER_CHECK: Duration = Duration::from_secs(1);

/// A round that takes longer than this lets other tasks move to another thread.
const SHORT_ROUND: Duration = Duration::from_millis(5);

/// After this long, a round leaves its remaining pages to the next one, which starts with them on a newer state.
const ROUND_MAX: Duration = Duration::from_millis(100);

/// A page that does not read may pile up this many answers.
const ANSWERS_MAX: usize = 64 * PageCall::WINDOW as usize;

type PageId = u64;

pub(super) enum Command {
    Open {
        id: PageId,
        link: Arc<Link>,
        caller: Option<Caller>,
    },
    Close {
        id: PageId,
    },
    Renew {
        id: PageId,
        caller: Caller,
    },
    /// `key` is `None` if the arguments are too large, in which case the view fails.
    OpenView {
        id: PageId,
        view: u32,
        key: Option<ViewKey>,
    },
    CloseView {
        id: PageId,
        view: u32,
    },
    Answer {
        id: PageId,
        text: String,
    },
    /// Awaits the answer to a call.
    Await(BoxFuture<'static, (PageId, String)>),
    /// A page that was skipped has sent its previous update.
    Ready {
        id: PageId,
    },
}

pub(super) struct Hub {
    node: Arc<dyn JsonNode>,
    commands: UnboundedReceiver<Command>,
    answers: FuturesUnordered<BoxFuture<'static, (PageId, String)>>,
    tabs: BTreeMap<PageId, Tab>,
    /// The open views of each room.
    by_room: BTreeMap<RoomName, BTreeSet<(PageId, u32)>>,
    /// The pages for the next round. May contain duplicates.
    behind: Vec<PageId>,
    postponed: BTreeSet<(Instant, PageId)>,
    /// The state of the last round.
    version: Option<StateVersion>,
    /// The reason to give to the pages when the task ends.
    end: &'static str,
}

impl Hub {
    pub(super) fn start(node: Arc<dyn JsonNode>) -> UnboundedSender<Command> {
        let (sender, commands) = unbounded_channel();
        let mut hub = Hub {
            node,
            commands,
            answers: FuturesUnordered::new(),
            tabs: BTreeMap::new(),
            by_room: BTreeMap::new(),
            behind: Vec::new(),
            postponed: BTreeSet::new(),
            version: None,
            end: "this node cannot run views",
        };
        process::spawn(async move {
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
        let (node, offload) = (self.node.clone(), Offload::in_tasks());
        let Some(users) = node.users() else { return };
        let mut changes = users.changes();
        loop {
            let (again, mut has_changed) = (self.postponed.first().map(|(at, _)| *at), false);
            tokio::select! {
                biased;
                changed = changes.next() => match changed {
                    Some(()) => has_changed = true,
                    None => return,
                },
                command = self.commands.recv() => match command {
                    Some(command) => self.obey(command),
                    None => return,
                },
                Some((id, text)) = self.answers.next() => self.obey(Command::Answer { id, text }),
                () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
                () = std::future::ready(()), if !self.behind.is_empty() => {}
            }
            self.collect();
            if has_changed || !self.behind.is_empty() {
                offload.run_watched(|| self.round(users));
                // Let the pages write, and gather more changes for the next round.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Takes in the commands and answers that are ready, and the pages whose postponement is over.
    fn collect(&mut self) {
        for _ in 0..self.commands.len() {
            let Ok(command) = self.commands.try_recv() else { break };
            self.obey(command);
        }
        // Unconstrained, so that an answer is not held back by the runtime's budget and sent in an update of its own.
        while let Some(Some((id, text))) = tokio::task::unconstrained(self.answers.next()).now_or_never() {
            self.obey(Command::Answer { id, text });
        }
        while self.postponed.first().is_some_and(|(at, _)| *at <= Instant::now()) {
            let Some((_, id)) = self.postponed.pop_first() else { break };
            self.tabs.entry(id).and_modify(|tab| tab.is_postponed = false);
            self.behind.push(id);
        }
    }

    fn obey(&mut self, command: Command) {
        match command {
            Command::Open { id, link, caller } => {
                let (views, answers, served_at) = (BTreeMap::new(), Vec::new(), Instant::now());
                self.tabs.insert(id, Tab { link, caller, views, answers, last: 0, served_at, is_postponed: false });
            }
            Command::Close { id } => self.close(id),
            Command::Renew { id, caller } => {
                let Some(tab) = self.tabs.get_mut(&id) else { return };
                tab.caller = Some(caller);
                tab.views.values_mut().for_each(|view| view.is_stale = true);
                self.behind.push(id);
            }
            Command::OpenView { id, view, key } => {
                let Some(tab) = self.tabs.get_mut(&id) else { return };
                let open = OpenView::new(key);
                if let Some(room) = open.room() {
                    self.by_room.entry(room.clone()).or_default().insert((id, view));
                }
                tab.views.insert(view, open);
                self.behind.push(id);
            }
            Command::CloseView { id, view } => self.close_view(id, view),
            Command::Answer { id, text } => {
                let Some(tab) = self.tabs.get_mut(&id) else { return };
                if bugs::is(Bug::AnswerBeforeView) && !tab.link.lock().is_busy {
                    return tab.link.deliver(update::message("", &[text], None, None));
                }
                tab.answers.push(text);
                self.behind.push(id);
                if tab.answers.len() > ANSWERS_MAX {
                    tab.link.end("the page has too many unanswered calls");
                    self.close(id);
                }
            }
            Command::Await(answer) => self.answers.push(answer),
            Command::Ready { id } => self.behind.push(id),
        }
    }

    fn close_view(&mut self, id: PageId, view: u32) {
        let Some(tab) = self.tabs.get_mut(&id) else { return };
        let Some(open) = tab.views.remove(&view) else { return };
        if let (Some(users), Some(caller), true) = (self.node.users(), &tab.caller, open.is_granted) {
            users.count_view(open.room(), caller.id(), false);
        }
        if let Some((room, views)) = open.room().and_then(|room| Some((room, self.by_room.get_mut(room)?))) {
            views.remove(&(id, view));
            if views.is_empty() {
                self.by_room.remove(room);
            }
        }
    }

    fn close(&mut self, id: PageId) {
        while let Some(view) = self.tabs.get(&id).and_then(|tab| tab.views.keys().next().copied()) {
            self.close_view(id, view);
        }
        self.tabs.remove(&id);
    }

    fn end_pages(&mut self) {
        self.commands.close();
        while let Ok(command) = self.commands.try_recv() {
            self.obey(command);
        }
        while let Some((&id, tab)) = self.tabs.first_key_value() {
            tab.link.end(self.end);
            self.close(id);
        }
    }

    /// Marks the views of the `changed` rooms as stale, or all views for `None`.
    fn mark_stale(&mut self, changed: Option<&[RoomName]>) {
        let Some(changed) = changed else {
            for (id, tab) in self.tabs.iter_mut().filter(|(_, tab)| !tab.views.is_empty()) {
                tab.views.values_mut().for_each(|view| view.is_stale = true);
                self.behind.push(*id);
            }
            return;
        };
        let mut changed: Vec<&RoomName> = changed.iter().collect();
        changed.sort_unstable();
        changed.dedup();
        for (id, view) in changed.into_iter().filter_map(|room| self.by_room.get(room)).flatten() {
            if let Some(view) = self.tabs.get_mut(id).and_then(|tab| tab.views.get_mut(view)) {
                view.is_stale = true;
                self.behind.push(*id);
            }
        }
    }

    /// Returns the pages that get an update now, each with the number of its last applied call if that is new to it.
    fn plan(&mut self, last_of_page: &dyn Fn(u128) -> Option<u64>) -> Vec<(Instant, PageId, Option<u64>)> {
        self.behind.sort_unstable();
        self.behind.dedup();
        let plan = |id| {
            let tab = self.tabs.get(&id).filter(|tab| !tab.is_postponed)?;
            let mut shared = tab.link.lock();
            shared.was_skipped = shared.is_busy;
            let needs_last = (!shared.is_busy).then_some(shared.highest > tab.last)?;
            drop(shared);
            let last = needs_last.then(|| last_of_page(tab.link.key)).flatten().filter(|last| *last > tab.last);
            Some((tab.served_at, id, last))
        };
        self.behind.drain(..).filter_map(plan).collect()
    }

    /// Builds the updates of all pages that are behind. The state is read after their answers arrived, so it includes the
    /// effects of those calls.
    fn round(&mut self, users: &dyn JsonUsers) {
        let (mut plans, begun) = (Vec::new(), Instant::now());
        let state = users.views(self.version, &mut |changed, last_of_page| {
            self.mark_stale(changed);
            plans = self.plan(last_of_page);
        });
        let version = *self.version.insert(state.version());
        // The pages of an address in debt take turns.
        plans.sort_by_key(|(served_at, ..)| *served_at);
        let mut round = Round::new(state, users);
        let (mut plans, mut items) = (plans.into_iter(), String::new());
        for (_, id, last) in plans.by_ref() {
            let tab = self.tabs.get_mut(&id).expect("a planned page is open");
            if let Some(until) = tab.link.account.charge_views(Duration::ZERO) {
                tab.is_postponed = true;
                self.postponed.insert((until, id));
                continue;
            }
            tab.served_at = Instant::now();
            items.clear();
            round.write_changes(&mut items, tab.caller.as_ref(), &mut tab.views, &*tab.link.account, tab.served_at);
            let now = Instant::now();
            tab.link.account.charge_views(now - tab.served_at);
            if !items.is_empty() || !tab.answers.is_empty() {
                tab.last = last.unwrap_or(tab.last);
                let index = tab.caller.is_none().then_some(version.0);
                tab.link.deliver(update::message(&items, &std::mem::take(&mut tab.answers), last, index));
            }
            if now - begun > SHORT_ROUND {
                long::goes_on();
            }
            if now - begun > ROUND_MAX {
                break;
            }
        }
        self.behind.extend(plans.map(|(_, id, _)| id));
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
    let mut confirmed = Instant::now();
    while confirmed.elapsed() < WITHOUT_LEADER_MAX || bugs::is(Bug::CutOffNodeServes) {
        sleep(LEADER_CHECK).await;
        let asked = Instant::now();
        // Measure from the question: a node that was paused may get an answer that is long out of date.
        if let Ok(Ok(())) = timeout_at(confirmed + WITHOUT_LEADER_MAX, node.serves(LEADER_CHECK * 2)).await {
            confirmed = asked;
        }
    }
}
