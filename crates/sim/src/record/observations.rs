//! Records of what callers, subscribers and the receivers of effects observed.

use std::collections::BTreeSet;
use std::fmt;

use conflux::{Done, PerformError, Performed, RequestId};

use crate::subject::observed::Observed;
use crate::subject::tagged::{Tagged, Trail};

/// One attempt to make a call. A retried call has several.
pub(crate) struct Try {
    /// Identifies the call within the run. All attempts of a call share it.
    pub(crate) tag: u64,
    pub(crate) node: usize,
    /// Identifies the run of the node, between two restarts, during which the attempt was made. Unique across all
    /// nodes.
    pub(crate) opening: u64,
    pub(crate) chosen: Option<String>,
    /// When the attempt was started and answered, in microseconds.
    pub(crate) began: u64,
    pub(crate) answered: Option<u64>,
    /// Everything reported about the attempt: its answer and the results of later queries.
    pub(crate) claims: Vec<Claim>,
}

/// The actual or reported outcome of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum OutcomeKind {
    Action,
    Nothing,
    Rejected,
    Failed,
}

/// An answer that a caller received about a call.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Claim {
    /// The call was decided. `index` is that of its action, or of the state it was decided on.
    Decided { fate: OutcomeKind, index: u64, tag: Option<u64> },
    /// The call will never take effect.
    NeverProposed { reason: String },
    /// The outcome is not known yet.
    Unknown { id: RequestId },
    /// The call is committed at `index`, but the caller's node has not applied it yet.
    NotVisible { id: RequestId, index: u64 },
    /// The request id was used for a different call.
    Conflict,
    /// The node was closed. If there is an id, the call may already have been sent.
    Closed { id: Option<RequestId> },
}

impl Claim {
    pub(crate) fn of(performed: &Performed<Observed>) -> Claim {
        let decided = |kind, index: &conflux::Index, tag| Claim::Decided { fate: kind, index: index.0, tag };
        let tag = |tagged: &Tagged<_>| Some(tagged.tag);
        match performed {
            Ok(Done { index, action: Some(action) }) => decided(OutcomeKind::Action, index, Some(action.tag)),
            Ok(Done { index, action: None }) => decided(OutcomeKind::Nothing, index, None),
            Err(PerformError::Rejected { rejection, index }) => decided(OutcomeKind::Rejected, index, tag(rejection)),
            Err(PerformError::Failed { index, .. }) => decided(OutcomeKind::Failed, index, None),
            Err(PerformError::NeverProposed { reason }) => Claim::NeverProposed { reason: reason.clone() },
            Err(PerformError::Unknown { request_id }) => Claim::Unknown { id: request_id.clone() },
            Err(PerformError::NotVisible { request_id, index }) => {
                Claim::NotVisible { id: request_id.clone(), index: index.0 }
            }
            Err(PerformError::Conflict { .. }) => Claim::Conflict,
            Err(PerformError::Closed { request_id }) => Claim::Closed { id: request_id.clone() },
        }
    }

    /// Returns the index of the call's action, or of the state it was decided on.
    pub(crate) fn index(&self) -> Option<u64> {
        match self {
            Claim::Decided { index, .. } | Claim::NotVisible { index, .. } => Some(*index),
            _ => None,
        }
    }

    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Claim::Decided { fate: OutcomeKind::Action, .. } => "answer: done",
            Claim::Decided { fate: OutcomeKind::Nothing, .. } => "answer: nothing to do",
            Claim::Decided { fate: OutcomeKind::Rejected, .. } => "answer: rejected",
            Claim::Decided { fate: OutcomeKind::Failed, .. } => "answer: failed",
            Claim::NeverProposed { .. } => "answer: never proposed",
            Claim::Unknown { .. } => "answer: unknown",
            Claim::NotVisible { .. } => "answer: not visible",
            Claim::Conflict => "answer: conflict",
            Claim::Closed { .. } => "answer: closed",
        }
    }

    /// Returns the request id with which to query the call's outcome, or `None` if this answer leaves nothing to query.
    pub(crate) fn question(&self) -> Option<RequestId> {
        match self {
            Claim::Unknown { id } | Claim::NotVisible { id, .. } | Claim::Closed { id: Some(id) } => Some(id.clone()),
            _ => None,
        }
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind())?;
        match self {
            Claim::Unknown { id } | Claim::Closed { id: Some(id) } => write!(f, ", {id}"),
            Claim::NeverProposed { reason } => write!(f, ", {reason}"),
            _ => self.index().map_or(Ok(()), |index| write!(f, " at {index}")),
        }
    }
}

/// The attempts to deliver effects.
#[derive(Default)]
pub(crate) struct Deliveries {
    pub(crate) attempts: u64,
    /// The number of attempts that may still reach their receiver.
    pub(crate) in_flight: u64,
    /// The keys of the effects that have reached their receiver.
    pub(crate) received: BTreeSet<String>,
}

/// One subscriber, across the nodes it listened to.
#[derive(Clone, Debug, Default)]
pub(crate) struct Listener {
    /// The last index that the subscriber received.
    pub(crate) last: Option<u64>,
}

/// An event that a subscriber observes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// The subscription started after this index.
    Began { after: u64 },
    /// An action, and the state that it led to.
    Change { previous: u64, index: u64, tag: u64, state: Trail },
    /// A whole state, sent in place of actions that the subscriber missed.
    Reset { index: u64, state: Trail },
}
