//! The outcome of a method call, and the leader's prediction of it.

use std::fmt;
use std::sync::Arc;

use conflux_core::{
    CallNumber, ChosenId, Container, Failure, Incarnation, Index, Outcome, RequestId, SessionId, SharedAction, Verdict,
};

use crate::base::failures::FailureId;
use crate::calls::failure_id::is_reported;
use crate::skip_reason::SkipReason;

/// A method call that succeeded: it is committed, durable, and visible on this node.
#[derive(Debug)]
pub struct Done<A> {
    /// The index of the action or, without one, of the state that the method ran on.
    pub index: Index,
    /// The action; `None` when there was nothing to do.
    pub action: Option<SharedAction<A>>,
}

impl<A> Clone for Done<A> {
    fn clone(&self) -> Self {
        Done { index: self.index, action: self.action.clone() }
    }
}

/// An error from a method call. After [`Unknown`](PerformError::Unknown), or [`Closed`](PerformError::Closed) with a
/// request id, the call may or may not take effect.
#[derive(Debug, thiserror::Error)]
pub enum PerformError<R: fmt::Debug + fmt::Display> {
    /// The method rejected the call, based on a committed state.
    #[error("rejected: {rejection}")]
    Rejected {
        /// The method's reason.
        rejection: Arc<R>,
        /// The index of the state that the method ran on.
        index: Index,
    },
    /// The method or reducer failed, because of a bug in the container or an exceeded limit.
    #[error("failed: {failure}")]
    Failed {
        /// The cause.
        failure: Arc<Failure>,
        /// The index of the state that the method ran on.
        index: Index,
        /// The id of the leader's [report](crate::failures). It is `None` for a call that names no method which its caller may
        /// call.
        id: Option<FailureId>,
    },
    /// The call did not take effect and never will.
    #[error("never proposed: {reason}")]
    NeverProposed {
        /// The reason, such as what the call waited for or which limit it hit.
        reason: String,
    },
    /// The deadline passed while the call was in flight, so it may or may not take effect. Query it with
    /// [`Node::outcome`](crate::Node::outcome).
    ///
    /// A [retry](crate::Perform::first_tried) also gets this error if it comes so late that the cluster may have
    /// forgotten its request id. In that case the retry has no effect, and the cluster cannot tell whether an earlier
    /// attempt took effect.
    #[error("unknown: no answer before the deadline; look up the outcome by request id {request_id}")]
    Unknown {
        /// The id for querying the outcome.
        request_id: RequestId,
    },
    /// The call is committed, but this node is behind and did not apply it before the deadline.
    /// [`Node::outcome`](crate::Node::outcome) returns the outcome, later on this node or now on another.
    #[error(
        "committed at index {index}, but not yet visible on this node; look up the outcome by request id {request_id}"
    )]
    NotVisible {
        /// The id for querying the outcome.
        request_id: RequestId,
        /// The index of the action or, without one, of the state that the method ran on.
        index: Index,
    },
    /// The request id was already used for a different method or different arguments.
    #[error("request id {request_id} was used for another call")]
    Conflict {
        /// The reused id.
        request_id: RequestId,
    },
    /// The node is closed. A call in flight may or may not take effect.
    #[error("the node is closed")]
    Closed {
        /// The id for querying another node, if the call had left this one.
        request_id: Option<RequestId>,
    },
}

impl<R: fmt::Debug + fmt::Display> Clone for PerformError<R> {
    fn clone(&self) -> Self {
        match self {
            PerformError::Rejected { rejection, index } => {
                PerformError::Rejected { rejection: rejection.clone(), index: *index }
            }
            PerformError::Failed { failure, index, id } => {
                PerformError::Failed { failure: failure.clone(), index: *index, id: *id }
            }
            PerformError::NeverProposed { reason } => PerformError::NeverProposed { reason: reason.clone() },
            PerformError::Unknown { request_id } => PerformError::Unknown { request_id: request_id.clone() },
            PerformError::NotVisible { request_id, index } => {
                PerformError::NotVisible { request_id: request_id.clone(), index: *index }
            }
            PerformError::Conflict { request_id } => PerformError::Conflict { request_id: request_id.clone() },
            PerformError::Closed { request_id } => PerformError::Closed { request_id: request_id.clone() },
        }
    }
}

/// The result of performing a method of container `C`.
pub type Performed<C> = Result<Done<<C as Container>::Action>, PerformError<<C as Container>::Rejection>>;

/// An answer that [`PerformError`] cannot tell from others of its kind.
pub(crate) enum NotRun {
    /// The retry came so late that the cluster may have forgotten the first try. The retry was skipped, perhaps for a known reason.
    Forgotten(Option<SkipReason>),
    Skipped(SkipReason),
}

/// The answer delivered to a caller.
pub(crate) type CallAnswer<C> = Result<Performed<C>, NotRun>;

/// Counts of the calls that were made on a node and answered, by outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// Committed, with an action.
    pub committed: u64,
    /// The method succeeded without returning an action.
    pub nothing: u64,
    /// The method rejected the call.
    pub rejected: u64,
    /// The method or the reducer failed.
    pub failed: u64,
    /// The call was not sent before its deadline, or the node was overloaded.
    pub never_proposed: u64,
    /// The deadline passed, and the call may have taken effect.
    pub unknown: u64,
    /// The call is committed, but this node had not applied it by the deadline.
    pub not_visible: u64,
    /// The request id was already used for a different call.
    pub conflict: u64,
    /// The node was closed.
    pub closed: u64,
}

impl Answers {
    /// Counts an answer, and returns its label for tracing.
    pub(super) fn count<C: Container>(&mut self, answer: &CallAnswer<C>) -> &'static str {
        let (count, word) = match answer {
            Err(NotRun::Forgotten(_)) => (&mut self.unknown, "forgotten"),
            Err(NotRun::Skipped(_)) => (&mut self.never_proposed, "never_proposed"),
            Ok(Ok(done)) if done.action.is_some() => (&mut self.committed, "committed"),
            Ok(Ok(_)) => (&mut self.nothing, "nothing"),
            Ok(Err(PerformError::Rejected { .. })) => (&mut self.rejected, "rejected"),
            Ok(Err(PerformError::Failed { .. })) => (&mut self.failed, "failed"),
            Ok(Err(PerformError::NeverProposed { .. })) => (&mut self.never_proposed, "never_proposed"),
            Ok(Err(PerformError::Unknown { .. })) => (&mut self.unknown, "unknown"),
            Ok(Err(PerformError::NotVisible { .. })) => (&mut self.not_visible, "not_visible"),
            Ok(Err(PerformError::Conflict { .. })) => (&mut self.conflict, "conflict"),
            Ok(Err(PerformError::Closed { .. })) => (&mut self.closed, "closed"),
        };
        *count += 1;
        word
    }
}

/// Returns the request id that the caller chose, or else one generated from `session` and `number`.
pub(super) fn request_id(session: &SessionId, number: CallNumber, chosen: Option<&ChosenId>) -> RequestId {
    match chosen {
        Some(chosen) => RequestId::Chosen(chosen.id.clone()),
        None => RequestId::Call(session.clone(), number),
    }
}

/// Converts an outcome from the log into the result that the caller gets.
pub(crate) fn answer<C: Container>(
    outcome: Outcome<C>,
    request_id: impl FnOnce() -> RequestId,
    failure_id: impl FnOnce() -> FailureId,
) -> Performed<C> {
    match outcome {
        outcome if outcome.is_forgotten() => Err(PerformError::Unknown { request_id: request_id() }),
        Outcome::Committed { index, action } => Ok(Done { index, action: Some(action) }),
        Outcome::Nothing { index } => Ok(Done { index, action: None }),
        Outcome::Rejected { index, rejection } => Err(PerformError::Rejected { rejection, index }),
        Outcome::Failed { index, failure } => {
            let id = is_reported(&failure).then(failure_id);
            Err(PerformError::Failed { failure, index, id })
        }
        Outcome::Void => Err(PerformError::NeverProposed {
            reason: "it was abandoned, or the leader could not take it: see `conflux status`".into(),
        }),
        Outcome::Conflict => Err(PerformError::Conflict { request_id: request_id() }),
    }
}

/// The leader's decision on a call, not yet committed.
pub enum Prediction<C: Container> {
    /// The call produces this action.
    Action(SharedAction<C::Action>),
    /// There is nothing to do.
    Nothing,
    /// The method rejected the call.
    Rejected(Arc<C::Rejection>),
    /// The method or reducer failed.
    Failed(Arc<Failure>),
}

// Not derived, because the container need not implement `Debug`.
impl<C: Container> fmt::Debug for Prediction<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Prediction::Action(action) => f.debug_tuple("Action").field(action).finish(),
            Prediction::Nothing => f.write_str("Nothing"),
            Prediction::Rejected(rejection) => f.debug_tuple("Rejected").field(rejection).finish(),
            Prediction::Failed(failure) => f.debug_tuple("Failed").field(failure).finish(),
        }
    }
}

/// Converts the leader's uncommitted decision into a prediction. Returns `None` for a reused request id, whose outcome
/// only the log has.
pub(crate) fn prediction<C: Container>(verdict: &Verdict<C>) -> Option<Prediction<C>> {
    Some(match verdict {
        Verdict::Action(action) => Prediction::Action(action.clone()),
        Verdict::Nothing => Prediction::Nothing,
        Verdict::Rejected(rejection) => Prediction::Rejected(rejection.clone()),
        Verdict::Failed(failure) => Prediction::Failed(failure.clone()),
        // Known only from the log.
        Verdict::Repeated | Verdict::Conflict => return None,
    })
}

/// The parts of a call's generated request id, apart from the node's name, as assigned when the call was first queued.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Numbers {
    pub(crate) incarnation: Incarnation,
    /// Identifies the session, the numbered sequence of this node's calls to which the call belongs.
    pub(crate) session: u64,
    pub(crate) number: CallNumber,
}
