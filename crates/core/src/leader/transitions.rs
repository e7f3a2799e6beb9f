//! Builds the batches that put rooms to sleep and load them.

use std::sync::Arc;

use crate::api::calls::Reduction;
use crate::api::container::{BatchContext, Container};
use crate::base::context::Stamps;
use crate::base::failure::Failure;
use crate::base::ids::{CallNumber, Index, SessionId, SessionKey};
use crate::base::room::RoomName;
use crate::base::transition::Transition;
use crate::leader::fork::Fork;
use crate::log::batch::{Batch, Record, Verdict};
use crate::log::shared_action::SharedAction;
use crate::state::rows::ColdRows;
use crate::state::store::Halt;

impl<C: Container> Fork<C> {
    /// Builds a batch of transitions as the next calls of `session`, which must be open. No method runs. On error, the
    /// working copy is unchanged.
    ///
    /// # Errors
    /// Returns `Halt::Reducer` if the container cannot read a room that is to be loaded.
    ///
    /// # Panics
    /// Panics if the container has no rooms, or the session is not open.
    #[doc(hidden)]
    pub fn transitions(
        &mut self,
        (counter, stamps, seed): (u64, Stamps, u64),
        session: SessionKey,
        transitions: &[(RoomName, Transition)],
    ) -> Result<Batch<C>, Halt> {
        let (rooms, floor) = self.store.container.rooms().zip(self.next(session)).expect("the leader has checked both");
        let record = |(number, (room, transition)): (u64, &(RoomName, Transition))| {
            let verdict = Verdict::Action(SharedAction::new(rooms.transition(room, transition.clone())));
            Record::Call { session, number: CallNumber(number), floor, chosen: None, audit: None, verdict }
        };
        let records = (floor.0..).zip(transitions).map(record).collect();
        let batch = self.complete(self.header(counter, stamps, seed, false), records);
        // Reduce a copy of the state first. Copying the whole store would copy all request ids.
        let id = self.store.sessions.get(session).expect("the session is open").id();
        let state = batch
            .with_context(|context| self.state_after(transitions, context, id, Some(floor)))
            .map_err(|failure| Halt::Reducer { index: self.store.index, failure })?;
        self.store.advance(&batch, |_, _, _| {})?;
        let loaded = transitions.iter().filter(|(_, transition)| transition.loaded().is_some());
        self.nesting.add_rooms(&*self.store.container, &state, loaded.map(|(room, _)| room));
        self.store.state = state;
        Ok(batch)
    }

    /// Returns a copy of the state after `transitions`, which are the calls of `session` from the number `first` on.
    /// Without `first`, they are not logged, and keep the index of the state.
    pub(super) fn state_after(
        &self,
        transitions: &[(RoomName, Transition)],
        context: &BatchContext,
        session: &SessionId,
        first: Option<CallNumber>,
    ) -> Result<Arc<C::State>, Failure> {
        let rooms = self.store.container.rooms().expect("only rooms sleep");
        let actions = Vec::from_iter(transitions.iter().map(|(room, it)| rooms.transition(room, it.clone())));
        let reduction = |(nth, action)| {
            let logged = first.map(|first| (Index(context.base.0 + 1 + nth as u64), CallNumber(first.0 + nth as u64)));
            let (index, number) = logged.unwrap_or((context.base, CallNumber(0)));
            Reduction { action, index, nth, session, number }
        };
        let reductions = Vec::from_iter(actions.iter().enumerate().map(reduction));
        let mut state = self.store.state.clone();
        self.store.container.reduce_batch(Arc::make_mut(&mut state), context, &reductions)?;
        Ok(state)
    }

    /// See [`Store::rebase`](crate::Store::rebase).
    #[doc(hidden)]
    pub fn rebase(&mut self, flushed: Option<Arc<dyn ColdRows>>) {
        self.store.rebase(flushed);
    }
}
