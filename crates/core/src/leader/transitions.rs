//! Builds the batches that put rooms to sleep and load them.

use std::sync::Arc;

use crate::api::container::Container;
use crate::base::context::Stamps;
use crate::base::ids::{CallNumber, SessionKey};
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
        let mut next = self.store.clone();
        next.apply_for(&batch, None, &mut Vec::new())?;
        let loaded = transitions.iter().filter(|(_, transition)| transition.loaded().is_some());
        self.nesting.add_rooms(&*next.container, &next.state, loaded.map(|(room, _)| room));
        self.store = next;
        Ok(batch)
    }

    /// See [`Store::rebase`](crate::Store::rebase).
    #[doc(hidden)]
    pub fn rebase(&mut self, flushed: Option<Arc<dyn ColdRows>>) {
        self.store.rebase(flushed);
    }
}
