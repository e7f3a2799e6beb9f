//! The calls and actions of a batch, as a container gets them.

use crate::base::caller::Requester;
use crate::base::context::{Context, Origin, Stamps};
use crate::base::failure::Failure;
use crate::base::ids::{CallNumber, Index, SessionId};
use crate::base::random::{RandomStream, Seed};

/// A call in a batch that is waiting to be decided.
#[derive(Clone, Debug)]
pub struct Call<M> {
    /// The requested method.
    pub method: M,
    /// The session (the calling node's sequence of calls) and the call's number in it.
    pub origin: Origin,
}

/// A call with the party that requested it.
#[derive(Clone, Debug)]
pub struct Submission<M> {
    /// The requested method.
    pub method: M,
    /// The calling node's session, and the call's number in it.
    pub origin: Origin,
    /// The operator, user or effect for which the method runs.
    pub requester: Requester,
}

/// A [`Call`] is an operator's.
impl<M> From<Call<M>> for Submission<M> {
    fn from(Call { method, origin }: Call<M>) -> Self {
        Submission { method, origin, requester: Requester::Operator }
    }
}

/// An action in a batch that is waiting to be reduced.
#[derive(Debug)]
pub struct Reduction<'a, A> {
    /// The action.
    pub action: &'a A,
    /// The action's position among all actions of the cluster, counted from 1.
    pub index: Index,
    /// The zero-based position among the batch's decided calls, which selects the random stream.
    pub nth: usize,
    /// The session of the node that made the call.
    pub session: &'a SessionId,
    /// The call's number in that session.
    pub number: CallNumber,
}

impl<'a, A> Reduction<'a, A> {
    /// Returns the context for reducing this action.
    #[must_use]
    pub fn context(&self, batch: &BatchContext) -> Context<'a> {
        let seed = Seed::of(batch.seed, self.nth, RandomStream::Reduce);
        Context::of(self.index, batch.stamps, self.session, self.number, seed)
    }
}

/// The context shared by all calls of one batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchContext {
    /// The index of the last action before this batch.
    pub base: Index,
    /// The batch's timestamps.
    pub stamps: Stamps,
    /// The seed of the batch's random streams, used unless the batch has a [secret key](crate::RandomKey) for them. The
    /// key is available only on the thread that called the container, so create contexts on that thread.
    pub seed: u64,
}

impl BatchContext {
    /// Returns the context for deciding the `nth` call of the batch.
    #[must_use]
    pub fn deciding<'a>(&self, nth: usize, index: Index, origin: &'a Origin) -> Context<'a> {
        let seed = Seed::of(self.seed, nth, RandomStream::Decide);
        let mut context = Context::of(index, self.stamps, &origin.session, origin.number, seed);
        context.nth = nth;
        context
    }

    /// Returns the context for reducing the action of the `nth` call of the batch.
    #[must_use]
    pub fn reducing<'a>(&self, nth: usize, index: Index, origin: &'a Origin) -> Context<'a> {
        Context::of(index, self.stamps, &origin.session, origin.number, Seed::of(self.seed, nth, RandomStream::Reduce))
    }
}

/// The result of running a method.
#[derive(Debug)]
pub enum Decision<A, R> {
    /// The method returned an action.
    Action(A),
    /// The method accepted the call without an action.
    Nothing,
    /// The method rejected the call.
    Rejected(R),
    /// The call failed because of a bug in the container.
    Failed(Failure),
}
