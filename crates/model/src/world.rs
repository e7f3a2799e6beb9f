//! A state of the model: all nodes, the messages between them, and the answers that callers received.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::batch::{Batch, Record};
use crate::bounds::Bounds;
use crate::container::{Call, History};
use crate::ledger::Applied;
use crate::mutant::Mutant;
use crate::store::{BatchId, Made, ROOT, SessionId, Store};

/// A state of the model.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub nodes: Vec<Node>,
    /// The calls of each origin; the one at position `i` is at node `i`.
    pub lines: Vec<Line>,
    /// Every message that origins have sent. Messages are never removed, so a leader may receive them late,
    /// repeatedly and out of order.
    pub network: BTreeMap<SessionId, SessionMessages>,
    /// All committed entries, in order. This is global knowledge that no node has; the promises use it.
    pub committed: Vec<Entry>,
    pub told: Vec<AnsweredCall>,
    pub spent: Spent,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    /// Stored on disk.
    pub term: u8,
    /// Stored on disk. It is never compacted, because the entries that a snapshot covers are the same on every
    /// node.
    pub log: Vec<Entry>,
    /// The snapshot on disk: the number of entries that it covers, and the resulting store.
    pub saved: Option<(usize, Arc<Store>)>,
    /// Number of entries applied to `store`.
    pub applied: usize,
    /// The published state.
    pub store: Arc<Store>,
    /// Set while the node believes that it leads `term`.
    pub leading: Option<Leading>,
    /// A batch contradicted its store.
    pub stopped: bool,
}

/// The answer that a caller received for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AnsweredCall {
    pub call: Call,
    pub answer: Answer,
}

/// An answer to a caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Answer {
    /// It took effect at this place.
    Done { place: u64 },
    /// The method rejected the call. It saw the state `seen`, at `place`.
    Rejected { place: u64, seen: History },
    /// It has not taken effect and never will.
    NeverProposed,
    /// The deadline passed. The outcome may still be reported later.
    Unknown,
    /// It was given up, and a void is in the log.
    Void,
}

/// Counts of the events that are [bounded](Bounds).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Spent {
    pub refusals: u8,
    pub losses: u8,
    pub give_ups: u8,
    pub sweeps: u8,
    pub snapshots: u8,
    pub crashes: u8,
    /// Number of installed snapshots. It has the same bound as the snapshots taken.
    pub installs: u8,
}

impl World {
    /// Creates the initial state: node 0 leads term 1, and all nodes have its first entry. With `bounds.opened`,
    /// its first batch has opened the sessions.
    pub(crate) fn new(bounds: &Bounds) -> World {
        let origins: Vec<u8> = (0..).zip(bounds.calls).filter(|(_, calls)| *calls > 0).map(|(at, _)| at).collect();
        let sessions = || origins.iter().map(|origin| SessionId { origin: *origin, number: 1 });
        let mut log = vec![Entry { term: 1, batch: None }];
        let mut store = Store::default();
        let mut network = BTreeMap::new();
        if bounds.opened {
            let records: Vec<_> = sessions().map(|session| Record::Open { session }).collect();
            let judged = vec![None; records.len()];
            let id = BatchId { term: 1, counter: 1 };
            let made = Made::new(Batch { id, prev: ROOT, base: 0, elapsed: 0, records }, judged);
            store.apply(&made, Mutant::None).expect("it is the first batch");
            log.push(Entry { term: 1, batch: Some(Arc::new(made)) });
            network.extend(sessions().map(|session| (session, SessionMessages { as_of: Some(0), calls: Vec::new() })));
        }
        let store = Arc::new(store);
        let node = |at| Node {
            term: 1,
            log: log.clone(),
            saved: None,
            applied: log.len(),
            store: store.clone(),
            leading: (at == 0).then(|| Leading { counter: log.len() as u8 - 1, ..Leading::default() }),
            stopped: false,
        };
        let line = |(origin, calls)| Line {
            session: 1,
            opened: bounds.opened,
            asked: bounds.opened.then_some(0),
            first: 1,
            pending: (1..=calls).map(|nth| Pending { call: Call { origin, nth }, waits: true }).collect(),
        };
        let lines = (0..).zip(bounds.calls).map(line).collect();
        World {
            nodes: (0..bounds.nodes).map(node).collect(),
            lines,
            network,
            committed: log.clone(),
            told: Vec::new(),
            spent: Spent::default(),
        }
    }

    pub(crate) fn batches(entries: &[Entry]) -> impl Iterator<Item = &Arc<Made>> + Clone {
        entries.iter().filter_map(|entry| entry.batch.as_ref())
    }
}

/// An entry of a log.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Entry {
    pub term: u8,
    /// `None` for the first entry of a term.
    pub batch: Option<Arc<Made>>,
}

/// The calls of a node's current session that have no outcome yet: `first..first + pending.len()`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Line {
    pub session: u8,
    /// Whether this node's store has seen the session open.
    pub opened: bool,
    /// The replicated clock at this node when it first asked to open the session.
    pub asked: Option<u64>,
    /// The number of the first call that has no outcome here.
    pub first: u64,
    /// The calls without an outcome. All begin in the initial state, because beginning later is equivalent to being
    /// sent later.
    pub pending: Vec<Pending>,
}

/// A call without an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    pub call: Call,
    /// Whether a caller is waiting. Otherwise the call was given up, and should become void.
    pub waits: bool,
}

/// The messages that an origin has sent for a session, at least once each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SessionMessages {
    /// The replicated clock in the latest request to open the session.
    pub as_of: Option<u64>,
    /// Its calls, from number 1.
    pub calls: Vec<Sent>,
}

/// The messages that an origin has sent for a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sent {
    pub call: Call,
    /// A request to run the call was sent.
    pub run: bool,
    /// A notice that the call was given up was sent.
    pub void: bool,
}

/// A leader's in-memory state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Leading {
    /// The counter of the last batch. It never decreases.
    pub counter: u8,
    /// The state that methods are run on, once there is one.
    pub fork: Option<Arc<Store>>,
    /// The batches of this fork that the engine has not answered yet, in order.
    pub in_flight: Vec<Ticket>,
    /// Set after an unsuccessful answer or an upgrade. No more batches are made on this fork.
    pub draining: bool,
    /// Batches whose answers were lost, and which the engine may still take.
    pub limbo: Vec<Arc<Made>>,
    /// An answer of this term was lost.
    pub lost: bool,
}

/// A batch in flight.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Ticket {
    pub made: Arc<Made>,
    pub stage: Stage,
}

/// The progress of a batch in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stage {
    /// In the engine's queue.
    Queued,
    /// In the leader's log, at this position.
    Logged(usize),
    /// Committed, and applied or skipped by the leader's store.
    Looked(Applied),
    /// The batch will never enter the log.
    Refused,
    /// The engine's answer was lost, so the batch's fate is unknown.
    Lost,
}

impl Stage {
    /// Returns whether the engine's answer is outstanding.
    pub(crate) fn is_open(self) -> bool {
        matches!(self, Stage::Queued | Stage::Logged(_))
    }

    /// Returns whether the batch is still pending or was applied.
    pub(crate) fn is_well(self) -> bool {
        self.is_open() || self == Stage::Looked(Applied::Applied)
    }
}

impl Leading {
    /// Processes the engine's answers in batch order. Delays need not be modelled: a batch made during the delay
    /// could equally have been made before the answer.
    pub(crate) fn hear(&mut self) {
        while let Some(ticket) = self.in_flight.first()
            && !ticket.stage.is_open()
        {
            self.draining |= !ticket.stage.is_well();
            self.in_flight.remove(0);
        }
        if self.draining && self.in_flight.is_empty() {
            (self.draining, self.fork) = (false, None);
        }
    }
}

/// Replays `entries` under the unmodified rules, regardless of the mutant.
pub(crate) fn by_the_rules(entries: &[Entry]) -> Store {
    Store::default().behind(World::batches(entries), Mutant::None)
}
