//! Immutable views of the committed state, and a stream of them.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use conflux_core::{Container, Index};
use futures_core::Stream;

use crate::base::watch;
use crate::replica::local::{Local, Present};
use crate::replica::published::StateInfo;

/// An immutable view of the state at one index.
#[derive(Debug)]
pub struct Snapshot<S> {
    state: Arc<S>,
    index: Index,
}

impl<S> Clone for Snapshot<S> {
    fn clone(&self) -> Self {
        Snapshot { state: self.state.clone(), index: self.index }
    }
}

impl<S> Snapshot<S> {
    pub(crate) fn new(state: Arc<S>, index: Index) -> Self {
        Snapshot { state, index }
    }

    /// Returns the index of the state.
    #[must_use]
    pub fn index(&self) -> Index {
        self.index
    }

    /// Returns the state without its index.
    #[must_use]
    pub fn into_inner(self) -> Arc<S> {
        self.state
    }
}

impl<S> std::ops::Deref for Snapshot<S> {
    type Target = S;

    fn deref(&self) -> &S {
        &self.state
    }
}

/// A stream that yields the current committed state, then the latest one after each change. It ends when the node is
/// closed.
///
/// A slow reader skips intermediate states. Use a [`Subscription`](crate::Subscription) to see every action.
pub struct StateWatch<C: Container> {
    local: Arc<Local<C>>,
    news: watch::Receiver<StateInfo>,
    is_first: bool,
}

impl<C: Container> StateWatch<C> {
    pub(crate) fn new(local: Arc<Local<C>>) -> Self {
        StateWatch { news: local.published.news(), local, is_first: true }
    }

    /// Returns the next state, or `None` once the node is closed.
    pub async fn next(&mut self) -> Option<Snapshot<C::State>> {
        poll_fn(|context| self.poll_state(context)).await
    }

    fn poll_state(&mut self, context: &mut Context<'_>) -> Poll<Option<Snapshot<C::State>>> {
        if !std::mem::take(&mut self.is_first) {
            let closed = self.news.borrow().closed;
            match self.news.poll_changed(context) {
                Poll::Ready(Ok(())) => {}
                Poll::Pending if closed => return Poll::Ready(None),
                Poll::Ready(Err(watch::Gone)) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
        let Present { state, index, .. } = self.local.present();
        Poll::Ready(Some(Snapshot::new(state, index)))
    }
}

impl<C: Container> Stream for StateWatch<C> {
    type Item = Snapshot<C::State>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_state(context)
    }
}

impl<C: Container> Unpin for StateWatch<C> {}

// Not derived, because the container need not implement `Debug`.
impl<C: Container> fmt::Debug for StateWatch<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StateWatch").finish_non_exhaustive()
    }
}
