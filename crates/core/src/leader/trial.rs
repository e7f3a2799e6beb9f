//! Builds a batch whose calls may turn out to need rooms that are not ready. Their run is then only a *trial*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::api::container::{BatchContext, Container};
use crate::base::bugs::{self, Bug};
use crate::base::context::Stamps;
use crate::base::failure::Failure;
use crate::base::ids::{CallNumber, SessionId, SessionKey};
use crate::base::room::RoomName;
use crate::base::transition::Transition;
use crate::base::{on_copy, random};
use crate::leader::fork::{FirstTries, Fork, Request, UserCalls};
pub use crate::leader::fork::{Ran, Resize};
use crate::log::batch::{Batch, Record, Verdict};
use crate::state::all_rooms::json_length;
use crate::state::store::Halt;

/// The room of each call whose size is measured.
type MeasuredRooms = BTreeMap<(SessionKey, CallNumber), RoomName>;

/// A copy of the leader's state that also has some of the sleeping rooms. See [`Fork::try_batch`].
#[doc(hidden)]
pub struct TrialState<C: Container> {
    state: Arc<C::State>,
    sleeping: BTreeSet<RoomName>,
}

impl<C: Container> TrialState<C> {
    /// Returns the state with those rooms.
    #[must_use]
    pub fn state(&self) -> &Arc<C::State> {
        &self.state
    }
}

/// The result of [`Fork::try_batch`].
#[doc(hidden)]
pub enum Tried<C: Container> {
    /// The calls have changed no sleeping room, so their batch stands.
    Batch(Option<Batch<C>>),
    /// The actions would change these sleeping rooms, or depend on them. Nothing was decided.
    Needs(BTreeSet<RoomName>),
    /// The run was not accepted, and nothing was decided. A batch only expires sessions and request ids, and must be proposed.
    Discarded(Option<Batch<C>>),
}

/// The inputs of [`Fork::try_batch`].
#[doc(hidden)]
pub struct BatchAttempt<'a, C: Container> {
    /// The batch's number among those of this leader.
    pub counter: u64,
    /// The batch's clocks.
    pub stamps: Stamps,
    /// The seed of its random numbers.
    pub seed: u64,
    /// Whether the batch makes the replicas compare their states.
    pub compare: bool,
    /// The requests to decide, in order.
    pub requests: Vec<Request<C>>,
    /// See [`Fork::batch_of_tries`].
    pub first_tries: &'a FirstTries,
    /// See [`Fork::batch_of_users`].
    pub user_calls: &'a UserCalls,
    /// The state on which the calls run instead of the working copy's.
    pub trial: Option<TrialState<C>>,
}

impl<C: Container> Fork<C> {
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
        let insert = || self.state_after(loads, &context, &session, None);
        let state = on_copy::run(|| random::scope(0, None, insert))?;
        Ok(TrialState { state, sleeping: loads.iter().map(|(room, _)| room.clone()).collect() })
    }

    /// Returns the room of each call that is measured.
    fn measured_rooms(&self, requests: &[Request<C>], user_calls: &UserCalls) -> MeasuredRooms {
        let mut measured = BTreeMap::new();
        if user_calls.values().all(|user| !user.is_measured) {
            return measured;
        }
        for request in requests {
            if let Request::Call { session, number, method, .. } = request
                && user_calls.get(&(*session, *number)).is_some_and(|user| user.is_measured)
                && let Some(room) = self.store.container.rooms().and_then(|rooms| rooms.room_of_method(method))
            {
                measured.insert((*session, *number), room.clone());
            }
        }
        measured
    }

    /// Measures a room in the state `before` a batch, and in the working copy.
    fn resize_of(&self, room: &RoomName, before: &C::State) -> Resize {
        let length = |state| json_length(&*self.store.container, state, room);
        Resize { room: room.clone(), before: length(before), after: length(&self.store.state) }
    }

    /// Like [`batch_of_users`](Self::batch_of_users), for calls that may need other rooms than the state has.
    ///
    /// If a call has reached another room, waits for a table or is measured, `accepts` gets the working copy as it was before, and all calls that have run.
    ///
    /// With a trial state, the calls also see its sleeping rooms. Those need not be loaded unless a call has an action, so a rejected
    /// call does not write a room to the log. No session or request id expires then. After [`Tried::Needs`], load the rooms and
    /// decide the same requests with the same seed and key. Otherwise a method whose outcome is random would have to succeed
    /// twice.
    ///
    /// # Errors
    /// As [`batch`](Self::batch).
    #[doc(hidden)]
    pub fn try_batch(
        &mut self,
        attempt: BatchAttempt<'_, C>,
        accepts: impl FnOnce(&Self, &[Ran]) -> bool,
    ) -> Result<Tried<C>, Halt> {
        let BatchAttempt { counter, stamps, seed, compare, requests, first_tries, user_calls, trial } = attempt;
        let stamps = self.stamps_for_tries(stamps, first_tries);
        let sweep = if trial.is_none() { self.sweep(stamps) } else { None };

        // Only a container with rooms can have its run discarded, so only its state is kept from before.
        let before = self.store.container.rooms().map(|_| self.store.state.clone());
        if let Some(trial) = &trial {
            self.store.state = trial.state.clone();
        }
        let sleeping = trial.map(|trial| trial.sleeping);
        let measured = self.measured_rooms(&requests, user_calls);
        let start = (!measured.is_empty()).then(|| self.store.state.clone());
        let (records, mut ran) = self.records(stamps, seed, requests, first_tries, user_calls, sweep.clone());
        if let Some(start) = start {
            self.add_resizes(&mut ran, &measured, &start);
        }

        // From here on, the working copy has its earlier state, and `after` has the result of the calls.
        let after = before.map(|before| std::mem::replace(&mut self.store.state, before));
        if !ran.is_empty() && !accepts(self, &ran) {
            self.damaged = false;
            return self.finish(counter, stamps, seed, Vec::from_iter(sweep), false).map(Tried::Discarded);
        }
        match sleeping {
            None => {
                if let Some(after) = after {
                    self.store.state = after;
                }
            }
            // `after` has sleeping rooms, so it must not become the working copy.
            Some(sleeping) => {
                let needed = self.needed_rooms(&records, &ran, &sleeping);
                if !needed.is_empty() && !bugs::is(Bug::TrialKeepsAction) {
                    return Ok(Tried::Needs(needed));
                }
                if !self.damaged && !records.is_empty() {
                    let batch = self.complete(self.header(counter, stamps, seed, compare), records);
                    self.store.apply_for(&batch, None, &mut Vec::new())?;
                    return Ok(Tried::Batch(Some(batch)));
                }
            }
        }
        self.finish(counter, stamps, seed, records, compare).map(Tried::Batch)
    }

    /// Records by how much each measured call has resized its room, compared with the state `before` the batch.
    fn add_resizes(&self, ran: &mut [Ran], measured: &MeasuredRooms, before: &C::State) {
        for call in ran {
            let room = measured.get(&call.call).filter(|room| call.changed.contains(room));
            call.resize = room.map(|room| self.resize_of(room, before));
        }
    }

    /// Returns those of the `sleeping` rooms that an action changes, or that a call with an action has read.
    fn needed_rooms(&self, records: &[Record<C>], ran: &[Ran], sleeping: &BTreeSet<RoomName>) -> BTreeSet<RoomName> {
        let called = records.iter().filter_map(|record| match record {
            Record::Call { verdict: Verdict::Action(action), .. } => {
                self.store.container.rooms()?.room_of_action(action)
            }
            _ => None,
        });
        let reached = ran.iter().filter(|call| !call.changed.is_empty()).flat_map(|call| &call.reached);
        called.chain(reached).filter(|room| sleeping.contains(*room)).cloned().collect()
    }
}
