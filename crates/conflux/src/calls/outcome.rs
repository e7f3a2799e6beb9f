//! What a perform comes to, and what its leader makes of it before that.

use std::fmt;
use std::sync::Arc;

use conflux_core::{
    CallNumber, ChosenId, Container, Failure, Incarnation, Index, Outcome, RequestId, SessionId, SharedAction, Verdict,
};

/// A perform that succeeded: it is committed, durable, and visible on this node.
#[derive(Debug)]
pub struct Done<A> {
    /// The place of the action; for nothing to do, the place at which that was judged.
    pub index: Index,
    /// The action; `None` when there was nothing to do.
    pub action: Option<SharedAction<A>>,
}

impl<A> Clone for Done<A> {
    fn clone(&self) -> Self {
        Done { index: self.index, action: self.action.clone() }
    }
}

/// Why a perform did not succeed. [`Unknown`](PerformError::Unknown) leaves open whether it takes effect, and so does
/// [`Closed`](PerformError::Closed) with a request id.
#[derive(Debug, thiserror::Error)]
pub enum PerformError<R: fmt::Debug + fmt::Display> {
    /// The method refused, judged on a state that is committed.
    #[error("rejected: {rejection}")]
    Rejected {
        /// Why.
        rejection: Arc<R>,
        /// The place of the state it was judged on.
        index: Index,
    },
    /// The method or reducer broke: a bug in the container, or a limit.
    #[error("failed: {failure}")]
    Failed {
        /// How.
        failure: Arc<Failure>,
        /// The place of the state it was run on.
        index: Index,
    },
    /// It has not taken effect and never will.
    #[error("never proposed: {reason}")]
    NeverProposed {
        /// What it waited for, or what was full.
        reason: String,
    },
    /// The deadline passed while it was on its way: it may or may not take effect. Ask again with
    /// [`Node::outcome`](crate::Node::outcome).
    ///
    /// Of a call that was [tried before](crate::Perform::first_tried), it may also be that its request id was forgotten since: then this
    /// try took no effect, and whether an earlier one did is not known any more.
    #[error("unknown: no answer before the deadline; ask again by request id {request_id}")]
    Unknown {
        /// What to ask again by.
        request_id: RequestId,
    },
    /// It is committed, but the deadline passed before this node's own state had come so far: it is behind. What it came
    /// to is told by [`Node::outcome`](crate::Node::outcome), here later or on any other node now.
    #[error("committed, judged at {index}, but not yet visible on this node; ask again by request id {request_id}")]
    NotVisible {
        /// What to ask by.
        request_id: RequestId,
        /// The place of its action; of what made none, the place it was judged at.
        index: Index,
    },
    /// The request id was used before, for another method or other arguments.
    #[error("request id {request_id} was used for another call")]
    Conflict {
        /// That id.
        request_id: RequestId,
    },
    /// The node is closed. What was on its way may or may not take effect.
    #[error("the node is closed")]
    Closed {
        /// What to ask another node by, if the call had left this one.
        request_id: Option<RequestId>,
    },
}

impl<R: fmt::Debug + fmt::Display> Clone for PerformError<R> {
    fn clone(&self) -> Self {
        match self {
            PerformError::Rejected { rejection, index } => {
                PerformError::Rejected { rejection: rejection.clone(), index: *index }
            }
            PerformError::Failed { failure, index } => PerformError::Failed { failure: failure.clone(), index: *index },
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

/// What a perform of a container's method comes to.
pub type Performed<C> = Result<Done<<C as Container>::Action>, PerformError<<C as Container>::Rejection>>;

/// A call was tried first so long ago that the cluster may have forgotten what became of it: this try took no effect.
pub(crate) struct Forgotten;

/// What a caller hears of its call.
pub(crate) type Heard<C> = Result<Performed<C>, Forgotten>;

/// How many performs of a node were answered, by what they were told.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Answers {
    /// Committed, with an action.
    pub committed: u64,
    /// There was nothing to do.
    pub nothing: u64,
    /// The method refused.
    pub rejected: u64,
    /// The method or the reducer broke.
    pub failed: u64,
    /// It never left the node before its deadline, or the node was overloaded.
    pub never_proposed: u64,
    /// Its deadline passed, and it may have taken effect.
    pub unknown: u64,
    /// It is committed, and this node had not come so far at its deadline.
    pub not_visible: u64,
    /// Its request id was used for another call.
    pub conflict: u64,
    /// The node was closed.
    pub closed: u64,
}

impl Answers {
    /// Counts an answer, and gives it in a word.
    pub(super) fn count<C: Container>(&mut self, heard: &Heard<C>) -> &'static str {
        let (count, word) = match heard {
            Err(Forgotten) => (&mut self.unknown, "forgotten"),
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

/// What a call is asked for by.
pub(super) fn request_id(session: &SessionId, number: CallNumber, chosen: Option<&ChosenId>) -> RequestId {
    match chosen {
        Some(chosen) => RequestId::Chosen(chosen.id.clone()),
        None => RequestId::Call(session.clone(), number),
    }
}

/// The answer to a call, from what the log says became of it.
pub(crate) fn answer<C: Container>(outcome: Outcome<C>, request_id: impl FnOnce() -> RequestId) -> Performed<C> {
    match outcome {
        outcome if outcome.is_forgotten() => Err(PerformError::Unknown { request_id: request_id() }),
        Outcome::Committed { index, action } => Ok(Done { index, action: Some(action) }),
        Outcome::Nothing { index } => Ok(Done { index, action: None }),
        Outcome::Rejected { index, rejection } => Err(PerformError::Rejected { rejection, index }),
        Outcome::Failed { index, failure } => Err(PerformError::Failed { failure, index }),
        Outcome::Void => Err(PerformError::NeverProposed { reason: "it was given up before it was decided".into() }),
        Outcome::Conflict => Err(PerformError::Conflict { request_id: request_id() }),
    }
}

/// What the leader made of a call, before it is committed.
pub enum Prediction<C: Container> {
    /// It makes this action.
    Action(SharedAction<C::Action>),
    /// There is nothing to do.
    Nothing,
    /// It is refused.
    Rejected(Arc<C::Rejection>),
    /// The method or reducer broke.
    Failed(Arc<Failure>),
}

// By hand: the container itself need not be printable.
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

/// What a verdict says of a call before it is committed; `None` where only the log knows.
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

/// What a call is named by on its node as it begins.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Numbers {
    pub(crate) incarnation: Incarnation,
    /// The number of the session.
    pub(crate) session: u64,
    pub(crate) number: CallNumber,
}
