//! A state of the model: all nodes, the messages between them, and the answers that callers received.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::batch::{Batch, Record};
use crate::bounds::Bounds;
use crate::container::{Call, History};
use crate::ledger::Applied;
use crate::mutant::Mutant;
use crate::store::{BatchId, Made, ROOT, SessionId, Store};

/// One global state of the model, as the checker explores it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct World {
    pub nodes: Vec<Node>,
    /// The pending calls of each caller. Caller `i` is at node `i`.
    pub lines: Vec<Line>,
    /// Every message that callers have sent. Messages are never removed, so a leader may receive them late, repeatedly
    /// and out of order.
    pub network: BTreeMap<SessionId, SessionMessages>,
    /// All committed entries, in order. No node has this global view.
    pub committed: Vec<Entry>,
    pub told: Vec<AnsweredCall>,
    pub spent: Spent,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Node {
    /// The node's Raft term, stored on disk.
    pub term: u8,
    /// The Raft log, stored on disk. It is never compacted, because the entries that a snapshot covers are the same on
    /// every node.
    pub log: Vec<Entry>,
    /// The snapshot on disk: the number of entries that it covers, and the resulting store.
    pub saved: Option<(usize, Arc<Store>)>,
    /// Number of entries applied to `store`.
    pub applied: usize,
    /// The committed state that the node has applied, which its readers see.
    pub store: Arc<Store>,
    /// Set while the node believes that it leads `term`.
    pub leading: Option<Leading>,
    /// Whether the node has halted, because a committed batch contradicted its store.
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
    /// The call took effect as action number `place`, counted from 1.
    Done { place: u64 },
    /// The method rejected the call. It saw the state `seen`, which has `place` actions.
    Rejected { place: u64, seen: History },
    /// The call has not taken effect and never will.
    NeverProposed,
    /// The deadline passed. The outcome may still be reported later.
    Unknown,
    /// The caller abandoned the call, and the log records that it never takes effect.
    Void,
}

/// How many faults and other limited events have occurred so far. [`Bounds`] sets the maximum of each.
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
    /// The entry's batch, or `None` for the blank entry that starts a term.
    pub batch: Option<Arc<Made>>,
}

/// The calls of a node's current session that have no outcome yet: `first..first + pending.len()`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Line {
    pub session: u8,
    /// Whether this node's store has seen the session open.
    pub opened: bool,
    /// The logical time of this node's store when it first asked to open the session; `None` until it has asked.
    pub asked: Option<u64>,
    /// The number of the first call that has no outcome here.
    pub first: u64,
    /// The calls without an outcome. All are pending from the model's initial state, because making a call later is
    /// equivalent to sending it later.
    pub pending: Vec<Pending>,
}

/// A call without an outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Pending {
    pub call: Call,
    /// Whether the caller still waits for the outcome. Otherwise the call was given up, and should be logged as `Void`.
    pub waits: bool,
}

/// The messages that a caller has sent for a session, at least once each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct SessionMessages {
    /// The logical time in the latest request to open the session, or `None` if none was sent. Leaders use it to refuse
    /// stale requests.
    pub as_of: Option<u64>,
    /// Its calls, from number 1.
    pub calls: Vec<Sent>,
}

/// The messages that a caller has sent for one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sent {
    pub call: Call,
    /// Whether the caller has sent a request to run the call.
    pub run: bool,
    /// Whether the caller has sent a notice that it abandoned the call.
    pub void: bool,
}

/// A leader's in-memory state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Leading {
    /// Counts the batches that this leader has built in its term, to give each a unique id. It never decreases.
    pub counter: u8,
    /// The leader's working copy of the store, on which methods run ahead of the commit. `None` until it is created.
    pub fork: Option<Arc<Store>>,
    /// The batches built on `fork` that Raft has not answered yet, in order.
    pub in_flight: Vec<Ticket>,
    /// Set after an unsuccessful answer from Raft, or an upgrade. The leader then builds no batches until `in_flight`
    /// is empty and it has a new `fork`.
    pub draining: bool,
    /// Batches whose answers were lost, and which Raft may still append.
    pub limbo: Vec<Arc<Made>>,
    /// Whether any of Raft's answers to this term's proposals was lost.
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
    /// Proposed to Raft, but not yet in the log.
    Queued,
    /// In the leader's log, at this position.
    Logged(usize),
    /// Committed, and applied or skipped by the leader's store.
    Looked(Applied),
    /// The batch will never enter the log.
    Refused,
    /// Raft's answer was lost, so the leader does not know whether the batch enters the log.
    Lost,
}

impl Stage {
    /// Returns whether the leader still awaits Raft's answer for the batch.
    pub(crate) fn is_open(self) -> bool {
        matches!(self, Stage::Queued | Stage::Logged(_))
    }

    /// Returns whether the batch is still pending or was applied.
    pub(crate) fn is_well(self) -> bool {
        self.is_open() || self == Stage::Looked(Applied::Applied)
    }
}

impl Leading {
    /// Removes answered batches from the front of `in_flight`, and discards `fork` once all are answered after a
    /// failure or an upgrade. Delays need not be modelled: a batch made during the delay could equally have been made
    /// before the answer.
    pub(crate) fn remove_answered(&mut self) {
        while let Some(ticket) = self.in_flight.first()
            && !ticket.stage.is_open()
        {
            self.draining |= !ticket.stage.is_well();
            self.in_flight.remove(0);
        }
        if self.draining && self.in_flight.is_empty() {
            self.draining = false;
            self.fork = None;
        }
    }
}

/// Replays `entries` under the correct protocol, even if the model under test omits a rule.
pub(crate) fn by_the_rules(entries: &[Entry]) -> Store {
    Store::default().behind(World::batches(entries), Mutant::None)
}
