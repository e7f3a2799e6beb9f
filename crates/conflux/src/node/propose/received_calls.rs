//! Turns the calls that the scheduler has selected into a batch.
//!
//! A container sees only the rooms that are awake, and which rooms a call needs is known only after it has run. A batch may
//! therefore run several times:
//!
//! - The calls in sleeping rooms first run as a *trial*, on a copy of the state that has those rooms. If that changes any of
//!   them, they are loaded, and all calls run again. A rejected call thus writes no room to the log, unless that room
//!   may have a due timer.
//! - If a call reaches a room or searches a table that is not ready, the run is discarded, and all calls return to the scheduler.

use conflux_core::sleep::{Transition, TrialState, Tried};
use conflux_core::{Container, Refusal, Request, RoomName, Stamps};

use crate::node::propose::intake::{CallKey, Selected, call_of, key_of, payer_of, room_of};
use crate::node::propose::leadership::Leadership;
use crate::node::propose::term::{BatchRun, Term};
use crate::node::propose::trials::{CallOrigin, Called};
use crate::stop::Stop;

impl<C: Container> Term<C> {
    /// Proposes the selected calls, and before them the leader's own work that is due. Returns whether the container has
    /// ended the batch before its last call.
    ///
    /// If the fork is damaged, the calls are dropped. Their nodes resend them to the next fork.
    pub(super) async fn propose(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        selected: Selected<C>,
    ) -> Result<bool, Stop> {
        let Selected { mut requests, voided, postponed, held } = selected;
        let calls = requests.len();
        let last_calls = last_calls(&requests);
        // No node would resend a request without a number, so the leader must keep it across a discarded run.
        let has_unnumbered = requests.iter().any(|request| key_of(request).is_none());
        let mut called = self.called_rooms(leadership, &requests);
        let received = Vec::from_iter(called.keys().cloned());
        let mut needed = self.release_own_calls(leadership, &mut called);
        let mut draw = None;

        while !leadership.fork.is_damaged() {
            // Rooms are loaded first, because a loaded room may have a due timer. The plans must be current for that, since
            // they decide which rooms can make space.
            self.look_ahead(leadership);
            if !self.move_rooms(leadership, &called, &needed).await? {
                self.intake.put_back(requests, leadership.proposer.node.now());
                break;
            }

            // Due timers run next. The calls get the same time as they, so that no further timer becomes due in between.
            let Some(stamps) = self.run_own_calls(leadership, &called, calls).await? else { break };
            let awaits_timer = received.iter().any(|room| self.trials.is_timer_waiting(room));
            if awaits_timer {
                self.intake.put_back(requests, leadership.proposer.node.now());
                break;
            }

            // The called rooms that still sleep are not loaded yet. The calls see them in a copy of the state.
            let loads = self.loads_of(&called);
            let mut trial_state = None;
            if !loads.is_empty() {
                trial_state = self.build_trial_state(leadership, &loads, &called, stamps).await?;
                if trial_state.is_none() {
                    // Loading the rooms finds the one that the container cannot read.
                    needed = loads.into_iter().map(|(room, _)| room).collect();
                    continue;
                }
            }

            // A run consumes its requests. Most containers never need a second run, and are spared the copy.
            let may_run_again = trial_state.is_some() || self.has_reached || has_unnumbered;
            let copy = may_run_again.then(|| requests.clone());
            let origin = CallOrigin::Nodes(&called);
            let run = BatchRun {
                requests,
                origin,
                own_calls: &[],
                loads: &loads,
                loaded: &needed,
                trial_state,
                draw: &mut draw,
                stamps,
            };
            let (mut decided, discarded) = self.decide(leadership, run)?;
            if let Tried::Needs(rooms) = decided.tried {
                needed.extend(rooms);
                requests = copy.expect("only a trial needs rooms, and its requests were copied");
                continue;
            }

            if !discarded.is_empty() {
                if let Some(requests) = copy {
                    self.intake.put_back(requests, leadership.proposer.node.now());
                } else {
                    // This was the first call of the term to reach another room.
                    self.ask_for_undecided(leadership, &last_calls);
                }
                self.submit(leadership, decided, calls).await?;
                break;
            }

            // The run stands.
            self.record_refusals(leadership, &mut decided, &[]);
            self.park_trials(leadership, copy.as_deref().unwrap_or_default());
            for (room, _) in &loads {
                self.scheduler.rooms_mut().release(room);
            }
            // A node must learn of its postponed calls before it applies the batch, or it would report them as not accepted.
            for (session, numbers) in postponed {
                leadership.notify_postponed(session, numbers);
            }
            for ((session, room), numbers) in held {
                leadership.notify_held(session, numbers, room);
            }
            leadership.adapt_batch_size(calls - voided, decided.times.took);
            let has_ended_early = self.ask_for_undecided(leadership, &last_calls);
            self.submit(leadership, decided, calls).await?;
            return Ok(has_ended_early);
        }
        Ok(false)
    }

    /// Returns the rooms of the calls that are to run, and those that their last runs have reached. The result is empty if
    /// nothing depends on it: no room has a plan, and no room sleeps or may go to sleep.
    fn called_rooms(&self, leadership: &Leadership<'_, C>, requests: &[Request<C>]) -> Called {
        let store = leadership.store();
        let mut called = Called::new();
        if !self.planner.has_plans() && store.sleeping().count() == 0 && self.sleep.limit(store).is_none() {
            return called;
        }
        for request in requests {
            let user = self.intake.user(request);
            if user.is_some_and(|user| user.refusal.is_some()) {
                continue;
            }
            let reached = user.and_then(|user| user.trial.as_ref()).map_or(&[][..], |trial| &trial.rooms);
            for room in room_of(&**store.container(), request).into_iter().chain(reached) {
                if !called.contains_key(room) {
                    called.insert(room.clone(), user.and_then(payer_of));
                }
            }
        }
        called
    }

    /// Returns the loads of the `called` rooms that sleep.
    fn loads_of(&self, called: &Called) -> Vec<(RoomName, Transition)> {
        let load = |room: &RoomName| Some((room.clone(), self.scheduler.rooms().sleeper(room)?.load.clone()));
        called.keys().filter_map(load).collect()
    }

    /// Returns a copy of the state with the rooms of `loads`, or `None` if the container cannot read one of them.
    async fn build_trial_state(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        loads: &[(RoomName, Transition)],
        called: &Called,
        stamps: Stamps,
    ) -> Result<Option<TrialState<C>>, Stop> {
        // A trial expires no session, so a leader that ran only trials would keep them all.
        if leadership.fork.is_due(stamps.elapsed) {
            leadership.propose_plain(None, stamps).await?;
        }
        let proposer = leadership.proposer;
        let state = proposer.deciding.run(&**leadership.store().container(), || leadership.fork.trial_state(loads));
        Ok(state.pay(|_, took| self.charge_loads(loads, called, took, proposer.node.now())).ok())
    }

    /// Keeps the trials of those `requests` that their nodes will send again, because they were logged as void or not at all.
    fn park_trials(&mut self, leadership: &Leadership<'_, C>, requests: &[Request<C>]) {
        for request in requests {
            let Some((session, number)) = key_of(request) else { continue };
            let Some(user) = self.intake.user_calls.get_mut(&(session, number)) else { continue };
            if user.trial.is_none() {
                continue;
            }
            let is_void = user.refusal == Some(Refusal::Later);
            let is_undecided = leadership.fork.next(session) <= Some(number);
            if (is_void || is_undecided)
                && let Some((room, method)) = call_of(&**leadership.store().container(), request)
            {
                self.trials.park(room, method, user, leadership.proposer.node.now());
            }
        }
    }

    /// Asks the nodes to resend the calls that a run has left undecided, and returns whether there are any. `last_calls` has
    /// the last call of each session in that run.
    fn ask_for_undecided(&mut self, leadership: &Leadership<'_, C>, last_calls: &[CallKey]) -> bool {
        // All nodes resend their calls to the next fork anyway.
        if leadership.fork.is_damaged() {
            return false;
        }
        let mut has_asked = false;
        for (key, last) in last_calls {
            if leadership.fork.next(*key).is_some_and(|next| next > *last) {
                continue;
            }
            // The session's waiting calls now follow a gap. They arrive again behind the undecided ones.
            self.intake.drop_session(*key);
            if let Some(session) = leadership.store().sessions().get(*key) {
                leadership.ask_to_resend(session.id(), session.next());
                has_asked = true;
            }
        }
        has_asked
    }
}

/// Returns the last call of each sequence of consecutive calls from one session.
fn last_calls<C: Container>(requests: &[Request<C>]) -> Vec<CallKey> {
    let mut last_calls: Vec<CallKey> = Vec::new();
    for (session, number) in requests.iter().filter_map(key_of) {
        match last_calls.last_mut() {
            Some((last_session, last_number)) if *last_session == session => *last_number = number,
            _ => last_calls.push((session, number)),
        }
    }
    last_calls
}
