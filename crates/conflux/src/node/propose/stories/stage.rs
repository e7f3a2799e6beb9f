//! Runs a leader one step at a time, on a fork whose batches go to a fake log.
//!
//! An idle node supplies the committed state, the options and the clock. It never sees those batches.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux_core::holds::{HoldChange, HoldStep};
use conflux_core::payload::encode_foreign;
use conflux_core::sleep::Transition;
use conflux_core::{
    Batch, CallNumber, Container, InRoom, Incarnation, Record, RoomName, RoomScope, Rooms, SessionId, Verdict,
};
use futures_core::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use tokio::sync::oneshot;

use crate::Node;
use crate::channel::MemoryChannel;
use crate::message::{Calls, SentCall};
use crate::node::health::jobs::ListedJob;
use crate::node::mailbox::Mailbox;
use crate::node::mailbox::marks::Mark;
use crate::node::propose::Proposer;
use crate::node::propose::leadership::{BatchLog, Leadership};
use crate::node::propose::serving::{Lull, Serving};
use crate::node::propose::stories::locks::{Locks, Method};
use crate::node::propose::term::Term;
use crate::raft::{Proposal, Proposed};

type App = Rooms<Locks>;

/// Describes each batch in words, and lets the test end it.
#[derive(Default)]
struct FakeLog {
    unread: Mutex<Vec<String>>,
    in_flight: Mutex<VecDeque<oneshot::Sender<Proposed>>>,
}

impl BatchLog for FakeLog {
    fn propose(&self, _: u64, proposal: Proposal) -> (BoxFuture<'_, bool>, BoxFuture<'static, Proposed>) {
        let batch = proposal.decoded().unwrap().downcast::<Batch<App>>().unwrap();
        let records = Vec::from_iter(batch.records.iter().filter_map(describe));
        if !records.is_empty() {
            self.unread.lock().unwrap().push(records.join(", "));
        }
        let (sender, result) = oneshot::channel();
        self.in_flight.lock().unwrap().push_back(sender);
        (async { true }.boxed(), result.map(Result::unwrap).boxed())
    }
}

/// Returns a record in words, or `None` for one that only maintains the sessions.
fn describe(record: &Record<App>) -> Option<String> {
    let Record::Call { verdict, .. } = record else { return None };
    let action = match verdict {
        Verdict::Action(action) => &**action,
        Verdict::Rejected(rejection) => return Some(format!("rejected: {rejection}")),
        Verdict::Failed(failure) => return Some(format!("failed: {failure}")),
        Verdict::Nothing | Verdict::Repeated | Verdict::Conflict => return Some("no action".into()),
    };
    let app = Rooms::new(Locks);
    let rooms = app.rooms().unwrap();
    let room = rooms.room_of_action(action).unwrap();
    Some(match rooms.transition_of(action) {
        Some(Transition::Sleep(_)) => format!("{room} sleeps"),
        Some(Transition::Put { .. }) => format!("{room} is put"),
        Some(Transition::Load { .. }) => format!("{room} is loaded"),
        None => format!("{room} {:?}", action.value().unwrap()).to_lowercase(),
    })
}

/// Everything that outlives a fork.
pub(super) struct Stage {
    node: Node<App>,
    proposer: Proposer,
    term: Term<App>,
    log: FakeLog,
}

impl Stage {
    pub(super) async fn new(rooms_awake: usize) -> Stage {
        let builder = Node::builder(Rooms::new(Locks), "leader").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.rooms_awake(rooms_awake).open().await.unwrap();
        // The first batch sets the format level. A rejected call leaves no room behind.
        node.perform(in_room("unused", Method::Renew)).await.unwrap_err();

        // The node's own sequencer reads another mailbox, so it never takes the calls of a story.
        let core = node.core();
        let proposer = Proposer::new(
            core.node.clone(),
            Arc::new(Mailbox::new(core.node.clone(), core.health.clone())),
            core.divergence.clone(),
            core.upgrades.clone(),
            core.discovery.clone(),
            core.effects.clone(),
            core.attendance.clone(),
        );
        let term = Term::new(core.node.engine.leading().unwrap(), &proposer);
        Stage { node, proposer, term, log: FakeLog::default() }
    }

    /// Takes a fork of the committed state, which has no rooms.
    pub(super) fn lead(&mut self) -> Leader<'_> {
        let Stage { node, proposer, term, log } = self;
        log.in_flight.lock().unwrap().clear();
        let instance = node.instance();
        let leadership = Leadership::new(proposer, &instance.local, &instance.calls, log, term.number, u64::MAX);
        term.begin_fork(&leadership);
        Leader { serving: Serving::new(leadership, term), log }
    }
}

fn in_room(room: &str, method: Method) -> InRoom<Method> {
    InRoom::new(&RoomName::new(room).unwrap(), method)
}

/// A leader that does nothing until the test tells it to.
pub(super) struct Leader<'a> {
    serving: Serving<'a, App>,
    log: &'a FakeLog,
}

impl Leader<'_> {
    /// Delivers a message from a follower, whose calls are numbered from `first` on.
    pub(super) fn receive(&self, first: u64, calls: &[(&str, Method)]) {
        let sent = |(room, method): &(&str, Method)| {
            let mut bytes = Vec::new();
            encode_foreign(&in_room(room, method.clone()), &mut bytes).unwrap();
            SentCall::Run { method: bytes.into(), chosen: None, first_try: None, predict: false, user: None }
        };
        let message = Calls {
            session: SessionId { node: "follower".into(), incarnation: Incarnation(1), number: 1 },
            open: Some(Duration::ZERO),
            floor: CallNumber::FIRST,
            first: CallNumber(first),
            calls: calls.iter().map(sent).collect(),
        };
        self.serving.proposer.mailbox.inbound.push(message, 0);
    }

    /// Lets the leader propose what it can without a commit, and returns those batches.
    pub(super) async fn propose(&mut self) -> Vec<String> {
        self.serving.propose_calls().await.unwrap();
        self.new_batches()
    }

    /// Commits each batch and finishes each read until no call can run, and returns those batches.
    pub(super) async fn settle(&mut self) -> Vec<String> {
        loop {
            let lull = self.serving.propose_calls().await.unwrap();
            while !self.serving.leadership.in_flight.is_empty() {
                self.end_oldest(Proposed::Applied).await;
            }
            let Serving { term, leadership, .. } = &mut self.serving;
            if let Some(read) = term.sleep.reads.next().await {
                term.sleep.end_read(read, leadership.store(), term.scheduler.rooms_mut(), leadership.now());
            } else if lull == Lull::NoCalls && term.intake.requests.is_empty() {
                return self.new_batches();
            }
        }
    }

    /// Lets the leader do the work that no call has asked for, and returns its batches.
    pub(super) async fn work_alone(&mut self) -> Vec<String> {
        self.serving.term.work_in_background(&self.serving.leadership);
        self.serving.propose_own_work().await.unwrap();
        self.settle().await
    }

    /// Lets an operator hold a room.
    pub(super) async fn hold(&mut self, room: &str) {
        let scope = RoomScope::new([], [RoomName::new(room).unwrap()]);
        let mark = Mark { hold: Some(HoldChange { scope, import: None, step: HoldStep::Begin }), ..Mark::default() };
        self.serving.term.propose_mark(&mut self.serving.leadership, mark, None).await.unwrap();
    }

    pub(super) fn jobs(&self) -> Vec<ListedJob> {
        self.serving.proposer.jobs.select(None).listed
    }

    /// Gives the oldest batch in flight its result.
    pub(super) async fn end_oldest(&mut self, result: Proposed) {
        let oldest = self.log.in_flight.lock().unwrap().pop_front().expect("a batch is in flight");
        oldest.send(result).unwrap();
        let result = self.serving.leadership.in_flight.next().await.unwrap();
        self.serving.end_flight(result);
    }

    /// Discards the fork, as the sequencer does after a failed batch.
    pub(super) fn end_fork(self) {
        self.serving.term.end_fork(&self.serving.leadership);
    }

    fn new_batches(&self) -> Vec<String> {
        std::mem::take(&mut self.log.unread.lock().unwrap())
    }
}
