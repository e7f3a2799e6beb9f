//! Builds the batches that put rooms to sleep and load them, and those whose calls need no load.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::api::calls::Reduction;
use crate::api::container::{BatchContext, Container};
use crate::base::bugs::{self, Bug};
use crate::base::context::Stamps;
use crate::base::failure::Failure;
use crate::base::ids::{CallNumber, Index, SessionId, SessionKey};
use crate::base::room::RoomName;
use crate::base::transition::Transition;
use crate::base::{on_copy, random};
use crate::leader::fork::{FirstTries, Fork, Request, UserCalls};
use crate::log::batch::{Batch, Record, Verdict};
use crate::log::shared_action::SharedAction;
use crate::state::rows::ColdRows;
use crate::state::store::Halt;

/// A copy of the leader's state that also has some of the sleeping rooms. See [`Fork::try_batch`].
#[doc(hidden)]
pub struct TrialState<C: Container> {
    state: Arc<C::State>,
    sleeping: BTreeSet<RoomName>,
}

/// The result of [`Fork::try_batch`].
#[doc(hidden)]
pub enum Tried<C: Container> {
    /// The calls have changed no sleeping room, so their batch stands.
    Batch(Option<Batch<C>>),
    /// The calls would change these sleeping rooms. Nothing was decided.
    Needs(BTreeSet<RoomName>),
}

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
            .with_context(|context| self.state_after(transitions, context, (id, Some(floor))))
            .map_err(|failure| Halt::Reducer { index: self.store.index, failure })?;
        self.store.advance(&batch, |_, _, _| {})?;
        let loaded = transitions.iter().filter(|(_, transition)| transition.loaded().is_some());
        self.nesting.add_rooms(&*self.store.container, &state, loaded.map(|(room, _)| room));
        self.store.state = state;
        Ok(batch)
    }

    /// Returns a copy of the state after `transitions`, which are the calls of `session` from the number `first` on.
    /// Without `first`, they are not logged, and keep the index of the state.
    fn state_after(
        &self,
        transitions: &[(RoomName, Transition)],
        context: &BatchContext,
        (session, first): (&SessionId, Option<CallNumber>),
    ) -> Result<Arc<C::State>, Failure> {
        let rooms = self.store.container.rooms().expect("only rooms sleep");
        let actions = Vec::from_iter(transitions.iter().map(|(room, it)| rooms.transition(room, it.clone())));
        let reduction = |(nth, action)| {
            let logged = first.map(|first| (Index(context.base.0 + 1 + nth as u64), CallNumber(first.0 + nth as u64)));
            let (index, number) = logged.unwrap_or((context.base, CallNumber(0)));
            Reduction { action, index, nth, session, number }
        };
        let (reductions, mut state) =
            (Vec::from_iter(actions.iter().enumerate().map(reduction)), self.store.state.clone());
        self.store.container.reduce_batch(Arc::make_mut(&mut state), context, &reductions)?;
        Ok(state)
    }

    /// Inserts sleeping rooms into a copy of the state. `loads` are the actions that would load them.
    ///
    /// # Errors
    /// Fails if the container cannot read one of the rooms.
    ///
    /// # Panics
    /// Panics if the container has no rooms.
    #[doc(hidden)]
    pub fn trial_state(&self, loads: &[(RoomName, Transition)]) -> Result<TrialState<C>, Failure> {
        let session = SessionId { node: "trial".into(), incarnation: self.incarnation, number: 0 };
        let context = BatchContext { base: self.store.index, stamps: self.store.stamps, seed: 0 };
        let insert = || self.state_after(loads, &context, (&session, None));
        let state = on_copy::run(|| random::scope(0, None, insert))?;
        Ok(TrialState { state, sleeping: loads.iter().map(|(room, _)| room.clone()).collect() })
    }

    /// Like [`batch_of_users`](Self::batch_of_users), with calls in sleeping rooms. Those rooms need not be loaded unless a
    /// call changes them, so a rejected call does not write its room to the log. No session or request id expires.
    ///
    /// After [`Tried::Needs`], load those rooms and decide the same requests with the same seed and key. Otherwise a method
    /// whose outcome is random would have to succeed twice.
    ///
    /// # Errors
    /// As [`batch`](Self::batch).
    #[doc(hidden)]
    pub fn try_batch(
        &mut self,
        (counter, stamps, seed): (u64, Stamps, u64),
        requests: Vec<Request<C>>,
        users: (&FirstTries, &UserCalls),
        compare: bool,
        TrialState { state, sleeping }: TrialState<C>,
    ) -> Result<Tried<C>, Halt> {
        let (stamps, awake) = (self.stamps_for_tries(stamps, users.0), std::mem::replace(&mut self.store.state, state));
        let records = self.records(stamps, seed, requests, users, None);
        self.store.state = awake;
        let changed = records.iter().filter_map(|record| match record {
            Record::Call { verdict: Verdict::Action(action), .. } => {
                self.store.container.rooms()?.room_of_action(action)
            }
            _ => None,
        });
        let needed = BTreeSet::from_iter(changed.filter(|room| sleeping.contains(*room)).cloned());
        if !needed.is_empty() && !bugs::is(Bug::TrialKeepsAction) {
            return Ok(Tried::Needs(needed));
        }
        if records.is_empty() && !compare {
            return Ok(Tried::Batch(None));
        }
        let batch = self.complete(self.header(counter, stamps, seed, compare), records);
        // The actions in the rooms that are awake have changed only the copy.
        match self.damaged {
            true => self.store.advance(&batch, |_, _, _| {})?,
            false => drop(self.store.apply_for(&batch, None, &mut Vec::new())?),
        }
        Ok(Tried::Batch(Some(batch)))
    }

    /// See [`Store::rebase`](crate::Store::rebase).
    #[doc(hidden)]
    pub fn rebase(&mut self, flushed: Option<Arc<dyn ColdRows>>) {
        self.store.rebase(flushed);
    }
}
