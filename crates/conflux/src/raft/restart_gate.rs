//! Keeps a restarted node out of Raft until its peers confirm that it still has all data that it had acknowledged.
//!
//! Decision record 0029 in `docs/internals/decisions` describes the failure scenarios.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};

use conflux_core::NodeName;
use litemap::LiteMap;
use tokio::time::Instant;

use super::log::entry_id;
use super::rpc::RpcRefusal;
use super::types::VoteRequest;
use crate::base::watch;
use crate::disk::EntryId;
use crate::wire::{Head, kind};

/// Blocks incoming Raft messages while this restarted node's disk may be an outdated copy, such as a restored backup.
pub(super) struct RestartGate {
    is_open: watch::Sender<bool>,
    /// Whether this node may stand for election.
    stands: watch::Sender<bool>,
    /// The leaders whose messages this restarted node rejected before it rejoined Raft, each with the time of the first
    /// rejection.
    pub(super) callers: Mutex<LiteMap<NodeName, Instant>>,
    /// The candidates whose requests for a vote this restarted node rejected before it rejoined Raft.
    pub(super) candidates: Mutex<BTreeSet<NodeName>>,
    /// Restrictions on this node's votes, learned from its peers. They apply in addition to Raft's own rules.
    known: Mutex<VoteLimits>,
}

/// Limits on a restarted node's votes, derived from what its peers reported.
#[derive(Clone, Copy, Default)]
struct VoteLimits {
    /// An entry known to be committed. A candidate without it must not lead.
    committed: Option<EntryId>,
    /// `(a, b)` means that this node may have voted in terms `a + 1..=b`, although its disk has no record of it.
    forgotten: (u64, u64),
}

impl RestartGate {
    pub(super) fn new(is_open: bool) -> RestartGate {
        RestartGate {
            is_open: watch::channel(is_open).0,
            stands: watch::channel(is_open).0,
            callers: Mutex::default(),
            candidates: Mutex::default(),
            known: Mutex::default(),
        }
    }

    pub(super) fn is_open(&self) -> bool {
        *self.is_open.borrow()
    }

    /// Records a committed entry and the terms in which this node may have voted, as learned from peers.
    pub(super) fn know(&self, committed: Option<EntryId>, forgotten: (u64, u64)) {
        *self.known.lock().unwrap_or_else(PoisonError::into_inner) = VoteLimits { committed, forgotten };
    }

    /// Lets incoming Raft messages through from now on.
    pub(super) fn open(&self) {
        self.is_open.send(true);
    }

    pub(super) async fn opened(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.is_open.subscribe().find(|is_open| is_open.then_some(())).await;
    }

    pub(super) fn committed(&self) -> Option<EntryId> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner).committed
    }

    pub(super) fn let_stand(&self) {
        self.stands.send(true);
    }

    pub(super) async fn may_stand(&self) {
        // This cannot fail, because `self` owns the sender.
        let _ = self.stands.subscribe().find(|stands| stands.then_some(())).await;
    }

    pub(super) fn turn_away(&self, from: &NodeName, head: Head) {
        if matches!(head.kind, kind::APPEND | kind::SNAPSHOT) {
            let mut callers = self.callers.lock().unwrap_or_else(PoisonError::into_inner);
            callers.entry(from.clone()).or_insert_with(Instant::now);
        }
        if matches!(head.kind, kind::PRE_VOTE | kind::VOTE) {
            self.candidates.lock().unwrap_or_else(PoisonError::into_inner).insert(from.clone());
        }
    }

    /// Refuses a vote in a term in which this node may already have voted, or for a candidate that lacks a committed
    /// entry. A pre-vote (`binds` is `false`) skips the term check: it is not binding, and a candidate needs it to
    /// reach a later term.
    pub(super) fn may_vote(&self, request: &VoteRequest, binds: bool) -> Result<(), RpcRefusal> {
        let VoteLimits { committed, forgotten } = *self.known.lock().unwrap_or_else(PoisonError::into_inner);
        let term = request.vote.leader_id.term;
        if binds && (forgotten.0 + 1..=forgotten.1).contains(&term) {
            return Err(RpcRefusal(format!("this node restarted, and may have voted in term {term} before")));
        }
        match committed {
            Some(committed) if request.last_log_id.map(entry_id) < Some(committed) => {
                Err(RpcRefusal(format!("entry {committed} is committed, and the candidate does not hold it")))
            }
            _ => Ok(()),
        }
    }
}
