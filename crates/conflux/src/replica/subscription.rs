//! Subscriptions, which deliver committed actions in order and without gaps.

use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use conflux_core::{Committed, Container, Failure, Index, Origin, Owed, SharedAction, Stamps};
use futures_core::Stream;

use crate::base::watch;
use crate::replica::local::{Local, Past, Present};
use crate::replica::published::StateInfo;

/// One committed action, and the state it led to.
pub struct Change<C: Container> {
    /// The state after the action. While this `Arc` is held, the subscription must copy the state to apply the next
    /// action.
    pub state: Arc<C::State>,
    /// The index before the action.
    pub previous: Index,
    /// The action.
    pub action: SharedAction<C::Action>,
    /// The index of the action, always `previous` plus one.
    pub index: Index,
    /// The node and the call that produced the action.
    pub origin: Origin,
    /// The leader's wall-clock time and the cluster's elapsed time when the action was decided.
    pub stamps: Stamps,
}

/// An event delivered to a subscriber.
pub enum Event<C: Container> {
    /// The next action.
    Change(Change<C>),
    /// The actions since the last event are no longer held, for example because a snapshot was installed or the
    /// subscriber was too slow. Restart from this state. Later events continue from `index`.
    Reset {
        /// The committed state.
        state: Arc<C::State>,
        /// The index of the state.
        index: Index,
    },
}

// Not derived, because the container and its state need not implement `Debug`.
impl<C: Container> fmt::Debug for Change<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Change { index, action, origin, stamps, .. } = self;
        let mut change = f.debug_struct("Change");
        change.field("index", index).field("action", action).field("origin", origin).field("stamps", stamps);
        change.finish_non_exhaustive()
    }
}

impl<C: Container> fmt::Debug for Event<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Change(change) => change.fmt(f),
            Event::Reset { index, .. } => f.debug_struct("Reset").field("index", index).finish_non_exhaustive(),
        }
    }
}

const FETCH: usize = 256;

/// Yields committed actions in order, or the current state if they are no longer held.
pub(crate) struct Actions<C: Container> {
    local: Arc<Local<C>>,
    news: watch::Receiver<StateInfo>,
    /// The last index delivered.
    last: Index,
    /// How often the state had been replaced as a whole when `last` was delivered. `None` until this node has reached
    /// the index that the subscriber asked to start after.
    resets: Option<u64>,
    fetched: VecDeque<Committed<C>>,
}

pub(crate) enum Next<C: Container> {
    Action(Committed<C>),
    Reset { held: StateWithContainer<C>, index: Index },
}

/// A state and its container. After an upgrade, undelivered earlier actions still need the old container.
pub(crate) struct StateWithContainer<C: Container> {
    container: Arc<C>,
    state: Arc<C::State>,
}

impl<C: Container> Actions<C> {
    /// Starts after `last`.
    pub(crate) fn from(local: Arc<Local<C>>, last: Index) -> Self {
        Actions { news: local.published.news(), local, last, resets: None, fetched: VecDeque::new() }
    }

    /// Starts at the current state, and returns that state too.
    pub(crate) fn from_now(local: Arc<Local<C>>) -> (Self, StateWithContainer<C>) {
        let news = local.published.news();
        let Present { container, state, index: last, resets } = local.present();
        (
            Actions { local, news, last, resets: Some(resets), fetched: VecDeque::new() },
            StateWithContainer { container, state },
        )
    }

    /// Polls for the next item. Returns `None` once the node is closed.
    pub(crate) fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Next<C>>> {
        loop {
            if let Some(next) = self.ready() {
                return Poll::Ready(Some(next));
            }
            let closed = self.news.borrow().closed;
            // The loop checks again after the last wake-up, so it misses nothing that was published before the close.
            match self.news.poll_changed(context) {
                Poll::Ready(Ok(())) => {}
                Poll::Pending if closed => return Poll::Ready(None),
                Poll::Ready(Err(watch::Gone)) => return Poll::Ready(None),
                Poll::Pending => return Poll::Pending,
            }
        }
    }

    fn ready(&mut self) -> Option<Next<C>> {
        if self.fetched.is_empty() {
            let (owed, resets) = self.local.since(self.last, self.resets, FETCH);
            match owed {
                // Once this history reaches `last`, track its resets: a replaced state at the same index must be
                // reported.
                Owed::Nothing => {
                    self.resets = self.resets.or(resets);
                    return None;
                }
                Owed::Reset => {
                    let (held, index) = self.reset();
                    return Some(Next::Reset { held, index });
                }
                Owed::Changes(changes) => {
                    self.fetched = changes.into();
                    self.resets = resets;
                }
            }
        }
        let action = self.fetched.pop_front()?;
        self.last = action.index;
        Some(Next::Action(action))
    }

    /// Skips to the current state.
    fn reset(&mut self) -> (StateWithContainer<C>, Index) {
        self.fetched.clear();
        let Present { container, state, index, resets } = self.local.present();
        self.last = index;
        self.resets = Some(resets);
        (StateWithContainer { container, state }, index)
    }
}

/// A stream of events that ends when the node is closed.
///
/// It keeps its own state and reduces each action on demand. Every event therefore has exactly the state after its
/// action, however far behind the subscriber is.
pub struct Subscription<C: Container> {
    actions: Actions<C>,
    /// The state at the last delivered index, once it is known.
    held: Option<StateWithContainer<C>>,
}

impl<C: Container> Subscription<C> {
    /// Starts at the current state.
    pub(crate) fn from_now(local: Arc<Local<C>>) -> Self {
        let (actions, held) = Actions::from_now(local);
        Subscription { actions, held: Some(held) }
    }

    /// Starts after `last`.
    pub(crate) fn from(local: Arc<Local<C>>, last: Index) -> Self {
        Subscription { actions: Actions::from(local, last), held: None }
    }

    /// Returns the next event, or `None` once the node is closed.
    pub async fn next(&mut self) -> Option<Event<C>> {
        poll_fn(|context| self.poll_event(context)).await
    }

    fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<Option<Event<C>>> {
        let previous = self.actions.last;
        self.actions.poll_next(context).map(|next| {
            let (held, index) = match next? {
                Next::Action(action) => match self.change(previous, action) {
                    Some(change) => return Some(Event::Change(change)),
                    None => self.actions.reset(),
                },
                Next::Reset { held, index } => (held, index),
            };
            let state = held.state.clone();
            self.held = Some(held);
            Some(Event::Reset { state, index })
        })
    }

    /// Applies `action` to the subscription's own state, and returns the change to deliver. Returns `None` if the
    /// resulting state cannot be rebuilt.
    fn change(&mut self, previous: Index, action: Committed<C>) -> Option<Change<C>> {
        let local = &self.actions.local;
        let StateWithContainer { container, mut state } = match self.held.take() {
            Some(held) => held,
            None => {
                local.state_at(previous).map(|Past { container, state, .. }| StateWithContainer { container, state })?
            }
        };
        // A nondeterministic reducer can fail here after it succeeded in the store. The store's state is authoritative.
        action.reduce(&container, Arc::make_mut(&mut state)).ok()?;
        self.held = Some(StateWithContainer { container, state: state.clone() });
        Some(Change {
            state,
            previous,
            index: action.index,
            stamps: action.stamps(),
            origin: action.origin(),
            action: action.action,
        })
    }
}

impl<C: Container> Stream for Subscription<C> {
    type Item = Event<C>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Event<C>>> {
        self.poll_event(context)
    }
}

impl<C: Container> Unpin for Subscription<C> {}

/// Unsubscribes a callback when it is dropped.
#[must_use = "dropping the guard unsubscribes"]
pub struct Guard {
    task: tokio::task::JoinHandle<()>,
}

impl Guard {
    pub(crate) fn new<C: Container>(
        mut subscription: Subscription<C>,
        mut callback: impl FnMut(Event<C>) + Send + 'static,
    ) -> Self {
        let task = crate::base::process::spawn(async move {
            while let Some(event) = subscription.next().await {
                if let Err(panic) = catch_unwind(AssertUnwindSafe(|| callback(event))) {
                    // A callback that panicked cannot be called again. Log it, or the task would end silently.
                    let failure = Failure::of_panic("a subscriber's callback", &*panic);
                    tracing::error!("{failure}; it is unsubscribed");
                    return;
                }
            }
        });
        Guard { task }
    }

    /// Unsubscribes now.
    pub fn unsubscribe(self) {}
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.task.abort();
    }
}
