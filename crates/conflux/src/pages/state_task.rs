//! The task that gets the commands of all pages, and serves those without selects from the committed state.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use futures_core::future::BoxFuture;
use futures_util::future::OptionFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::api::json::{JsonNode, JsonViews, StateVersion};
use crate::base::offload::Offload;
use crate::base::process;
use crate::pages::backlog::PageId;
use crate::pages::command::PageCommand;
use crate::pages::host::{RuntimeClock, UsersNode};
use crate::pages::lending::Lending;
use crate::pages::room_reads::RoomReads;
use crate::pages::rounds::Rounds;
use crate::pages::tab::{NO_VIEWS, Tab};
use crate::pages::tables_task::TablesTask;
use crate::pages::turns::{ONLY_ROOM_ROUND_MAX, ROUND_MAX, RoundPlan, SHORT_ROUND, TurnRules, TurnStart};

pub(super) const NO_LEADER: &str = "this node has no leader";

/// A node that cannot confirm its state with a leader for this long ends its pages. It might otherwise keep serving a
/// user whom the cluster has banned.
const WITHOUT_LEADER_MAX: Duration = Duration::from_secs(5);

const LEADER_CHECK: Duration = Duration::from_secs(1);

/// A message from a page.
pub(super) enum PageMessage {
    Command(PageCommand),
    /// Awaits the answer to a call.
    Await(BoxFuture<'static, PageCommand>),
}

/// Hands the pages with selects over, unless the function returns that the tables are behind.
pub(super) struct LendingRules<F>(pub(super) F);

impl<F: Fn() -> bool> TurnRules for LendingRules<F> {
    const HOLDS_TABLES: bool = false;

    fn begin_turn(&mut self, _: PageId, tab: &mut Tab, state: &mut dyn JsonViews, _: Instant) -> TurnStart {
        let LendingRules(are_behind) = self;
        if state.has_selects() && tab.needs_tables(state) && !are_behind() {
            TurnStart::HandOver
        } else {
            TurnStart::Serve
        }
    }
}

pub(super) struct StateTask {
    node: UsersNode,
    messages: UnboundedReceiver<PageMessage>,
    answers: FuturesUnordered<BoxFuture<'static, PageCommand>>,
    rounds: Rounds,
    room_reads: RoomReads,
    /// Set once a page has had a select.
    lending: Option<Lending>,
    /// The state of the last round.
    version: Option<StateVersion>,
    /// The reason to give to the pages when the task ends.
    end: &'static str,
}

impl StateTask {
    /// Starts the task. The queue is closed at once if the node has no interface for users.
    pub(super) fn start(node: Arc<dyn JsonNode>) -> UnboundedSender<PageMessage> {
        let (sender, messages) = unbounded_channel();
        let Some(node) = UsersNode::new(node) else { return sender };
        let mut task = StateTask {
            rounds: Rounds::new(Arc::new(node.clone()), Instant::now()),
            node,
            messages,
            answers: FuturesUnordered::new(),
            room_reads: RoomReads::new(),
            lending: None,
            version: None,
            end: NO_VIEWS,
        };
        process::spawn(async move {
            // A task of its own, so that slow views cannot make the leader seem lost.
            let mut leaderless = process::spawn(lose_leader(task.node.clone()));
            task.end = tokio::select! {
                biased;
                _ = &mut leaderless => NO_LEADER,
                () = task.serve() => "this node is closing",
            };
            leaderless.abort();
            task.end_pages();
            // Queued calls still run. Closing a page must not spare their cost.
            while task.answers.next().await.is_some() {}
        });
        sender
    }

    /// Updates the pages until none is left or the node is closed.
    async fn serve(&mut self) {
        let offload = Offload::for_rounds(SHORT_ROUND);
        let time_max = if self.node.users().has_rooms() { ROUND_MAX } else { ONLY_ROOM_ROUND_MAX };
        let signals = self.node.users().signals().listen();
        let mut changes = self.node.users().changes();
        loop {
            let deadline = self.rounds.next_deadline();
            let mut has_changed = false;
            tokio::select! {
                biased;
                changed = changes.next() => match changed {
                    Some(()) => has_changed = true,
                    None => return,
                },
                rooms = signals.changed() => rooms.iter().for_each(|room| self.rounds.mark_signals_stale(room)),
                message = self.messages.recv() => match message {
                    Some(message) => self.receive(message),
                    None => return,
                },
                Some(message) = OptionFuture::from(self.lending.as_mut().map(|it| it.messages.recv())) => {
                    let Some((message, lending)) = message.zip(self.lending.as_mut()) else { return };
                    lending.receive(message, &mut self.rounds);
                }
                Some(answer) = self.answers.next() => self.route(answer),
                Some(id) = self.room_reads.next() => self.rounds.end_reading(id),
                () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
                () = std::future::ready(()), if self.rounds.has_backlog() => {}
            }
            self.collect();
            if has_changed || self.rounds.has_backlog() {
                offload.run_watched(|| self.round(time_max));
                // Let the pages write, and gather more changes for the next round.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Takes in the messages and answers that are ready, and the pages whose wait is over.
    fn collect(&mut self) {
        for _ in 0..self.messages.len() {
            let Ok(message) = self.messages.try_recv() else { break };
            self.receive(message);
        }
        if let Some(lending) = &mut self.lending {
            lending.receive_all(&mut self.rounds);
        }
        // Unconstrained, so that an answer is not held back by the runtime's budget and sent in an update of its own.
        while let Some(Some(answer)) = tokio::task::unconstrained(self.answers.next()).now_or_never() {
            self.route(answer);
        }
        while let Some(id) = self.room_reads.try_next() {
            self.rounds.end_reading(id);
        }
        self.rounds.advance_to(Instant::now());
    }

    fn receive(&mut self, message: PageMessage) {
        match message {
            PageMessage::Command(command) => self.route(command),
            PageMessage::Await(answer) => self.answers.push(answer),
        }
    }

    fn route(&mut self, command: PageCommand) {
        match &mut self.lending {
            Some(lending) => lending.route(command, &mut self.rounds),
            None => self.rounds.handle(command),
        }
    }

    fn round(&mut self, time_max: Duration) {
        let users = self.node.users();
        let mut plan = RoundPlan::default();
        let state = users.views(self.version, &mut |changed, last_of_page| {
            self.rounds.mark_stale(changed);
            plan = self.rounds.plan(time_max, last_of_page);
        });
        self.version = Some(state.version());

        let tables = users.tables();
        let output = self.rounds.run(&plan, state, &mut LendingRules(|| tables.are_behind()), &RuntimeClock);
        self.room_reads.start(output.reads);
        for (id, mut tab) in output.handed_over {
            let keys = [&tab.link.key].into_iter().chain(tab.link.outbox.get());
            tab.followed = keys.map(|key| tables.follow_page(*key)).collect();
            self.lending.get_or_insert_with(|| TablesTask::start(self.node.clone())).lend(id, tab);
        }
    }

    fn end_pages(&mut self) {
        self.messages.close();
        while let Ok(message) = self.messages.try_recv() {
            self.receive(message);
        }
        if let Some(lending) = self.lending.take() {
            lending.end(self.end, &mut self.rounds);
        }
        self.rounds.end_pages(self.end);
    }
}

/// Ends the pages even if the task panics or its runtime shuts down.
impl Drop for StateTask {
    fn drop(&mut self) {
        self.end_pages();
    }
}

/// Waits until the node has been without a leader for too long.
async fn lose_leader(node: UsersNode) {
    let users = node.users();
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
