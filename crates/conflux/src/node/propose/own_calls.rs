//! Makes the calls that the state asks the leader for: timers, outcomes of effects, presence, and the removal of rooms.
//! Puts them in order with the calls of others.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::sleep::Tried;
use conflux_core::{CallNumber, Container, Found, Outcome, Payload, Request, Requester, RoomName, Stamps, UserCall};
use tokio::time::Instant;

use crate::base::test_clock::Idle;
use crate::node::health::status::NOTICES;
use crate::node::propose::Proposer;
use crate::node::propose::intake::Selected;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::plan::{Job, Now};
use crate::node::propose::planner::{OwnCall, Room};
use crate::node::propose::sleep::first_timers;
use crate::node::propose::term::{Called, Ran, Term, asked, now_of};
use crate::node::scheduler::Cause;
use crate::stop::Stop;

/// Maximum time that due timer calls may delay other calls.
const HOLD_MAX: Duration = Duration::from_millis(250);

impl<C: Container> Term<C> {
    /// Builds a batch from the selected calls and submits it. Returns whether the batch ended before its last call.
    ///
    /// The calls in sleeping rooms first run as a trial. If that changes any of those rooms, they are loaded and all calls
    /// run again.
    pub(super) async fn propose(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        selected: Selected<C>,
    ) -> Result<bool, Stop> {
        let Selected { requests, voided, mut postponed } = selected;
        let (called, asked, calls) = (self.called(leadership, &requests), asked(&requests), requests.len());
        let (mut needed, mut draw, mut requests) = (BTreeSet::new(), None, Some(requests));
        while let Some(mut waiting) = requests.take().filter(|_| !leadership.fork.is_damaged()) {
            self.look_ahead(leadership);
            if !self.move_rooms(leadership, &called, &needed).await? {
                self.intake.put_back(waiting, leadership.proposer.node.now());
                break;
            }
            let Some(stamps) = self.run_own_calls(leadership, &called, calls > 0).await? else { break };
            let (loads, begun, mut trial) = (self.loads_of(&called), Instant::now(), None);
            if !loads.is_empty() {
                if leadership.fork.is_due(stamps.elapsed) {
                    leadership.propose_plain(None, stamps).await?;
                }
                let container = leadership.store().container();
                trial = leadership.proposer.deciding.run_of(&**container, || leadership.fork.trial_state(&loads)).ok();
                self.charge_trial(&loads, &called, begun.elapsed(), now_of(leadership));
                if trial.is_none() {
                    // Loading the rooms finds the one that the container cannot read.
                    (needed, requests) = (loads.into_iter().map(|(room, _)| room).collect(), Some(waiting));
                    continue;
                }
                let copy = waiting.clone();
                requests = Some(std::mem::replace(&mut waiting, copy));
            }
            let decided = self.decide(leadership, waiting, (trial, &mut draw), stamps)?;
            if let Tried::Needs(rooms) = decided.tried {
                needed.extend(rooms);
                continue;
            }
            loads.iter().for_each(|(room, _)| self.scheduler.rooms.release(room));
            std::mem::take(&mut postponed)
                .into_iter()
                .for_each(|(key, numbers)| leadership.notify_postponed(key, numbers));
            leadership.pace(calls - voided, decided.took);
            let has_ended_early = self.call_back(leadership, &asked);
            self.submit(leadership, decided, Ran { calls, loaded: needed, is_own: false }).await?;
            return Ok(has_ended_early);
        }
        Ok(false)
    }

    /// Runs the due timers of the `called` rooms, so that, for example, an expired lock is not renewed. One batch of the
    /// leader's other calls goes first, too. Returns the time for the next batch, or `None` if the state is damaged.
    async fn run_own_calls(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        called: &Called,
        others_wait: bool,
    ) -> Result<Option<Stamps>, Stop> {
        let (stamps, begun) = (leadership.stamps(), leadership.proposer.node.now());
        let rooms: BTreeSet<Room> = match leadership.store().container().rooms() {
            Some(_) => called.keys().cloned().map(Some).collect(),
            None => BTreeSet::from([None]),
        };
        for round in 0.. {
            if leadership.fork.is_damaged() {
                // The origins resend the calls at the next fork.
                return Ok(None);
            }
            self.look_ahead(leadership);
            // This takes several passes if the container stops after a slow room.
            while self.planner.ask_now(&rooms) {
                self.look_ahead(leadership);
            }
            let now = Now { instant: leadership.proposer.node.now(), stamps };
            let urgent = self.planner.with_due_timer(&rooms, now);
            if now.instant - begun > HOLD_MAX && round > 0 {
                self.planner.exhaust_timers(&urgent, now);
                break;
            }
            if urgent.is_empty() && round > 0 {
                break;
            }
            let allowance = |room: &_| self.scheduler.allowance(room, others_wait, now.instant);
            let calls = self.planner.take_due(leadership.store(), &urgent, now, leadership.batch_calls_max, &allowance);
            if calls.is_empty() {
                break;
            }
            self.propose_own(leadership, calls, stamps).await?;
        }
        Ok(Some(stamps))
    }

    /// Does a bounded part of the work that no call waits for.
    pub(super) fn work_in_background(&mut self, leadership: &Leadership<'_, C>) {
        let (store, now) = (leadership.store(), now_of(leadership));
        self.planner.ask_some();
        self.scheduler.expire(now.instant);
        if self.measuring.until_due(&self.scheduler.rooms, now.instant) == Some(Duration::ZERO) {
            self.measuring.advance(&mut self.scheduler.rooms, store, now.instant);
        }
        let attendance = &leadership.proposer.attendance;
        if self.sleep.failure.take_if(|(_, at)| *at <= now.instant).is_some() {
            self.sleep.timers = first_timers();
            self.planner.visited = attendance.visited();
        }
        self.look_ahead(leadership);
        let has_users = |room: &&RoomName| !attendance.differences(&Some((*room).clone()), &[]).0.is_empty();
        let visited = std::mem::take(&mut self.planner.visited);
        visited.iter().filter(has_users).for_each(|room| self.scheduler.rooms.want(room, Cause::Visit));
        self.sleep.read_uncalled(store, &mut self.scheduler, now);
    }

    /// Updates the plans of the rooms that have changed, and the status warning. Runs the container's code.
    pub(super) fn look_ahead(&mut self, leadership: &Leadership<'_, C>) {
        let (proposer, store, now) = (leadership.proposer, leadership.store(), now_of(leadership));
        if self.planner.collect_changes(now) {
            let is_long = self.planner.may_list_backlog(now);
            let ask = || self.planner.ask(store, leadership.handed_in, &proposer.usage, now);
            if is_long { proposer.planning.run(true, ask) } else { proposer.planning.run_of(&**store.container(), ask) }
        }
        self.planner.start_effects(leadership.applied, now);
        if store.sleeping().count() == 0 {
            self.planner.visited.clear();
        }
        proposer.is_wake_failing.store(self.planner.is_wake_failing(), Ordering::Relaxed);
        proposer.is_presence_failing.store(self.planner.is_presence_failing(), Ordering::Relaxed);
        let notice = self.sleep.problem(store, &self.scheduler).into_iter();
        let notice = notice.chain(
            self.planner.problem().or_else(|| self.scheduler.rooms.size_problem()).or_else(|| self.planner.slow_hook()),
        );
        let notice = notice.reduce(|first, second| format!("{first}{NOTICES}{second}"));
        if proposer.waking_notice.set(notice.clone())
            && let Some(notice) = notice
        {
            tracing::warn!(target: "conflux::wake", node = &*proposer.node.me().name, "{notice}");
        }
    }

    /// Returns how long until the leader has a call of its own to make, or other background work.
    pub(super) fn until_due(&self, leadership: &Leadership<'_, C>) -> Option<Duration> {
        let now = now_of(leadership);
        let sleep = self.sleep.until_due(leadership.store(), &self.scheduler, now);
        let visits = (!self.planner.visited.is_empty()).then_some(Duration::ZERO);
        let measuring = self.measuring.until_due(&self.scheduler.rooms, now.instant);
        [self.planner.until_due(now), measuring, sleep, visits].into_iter().flatten().min()
    }

    /// Answers a test that waits for the leader to be idle, if it is. Returns whether one still waits.
    pub(super) fn report_idle(&mut self, leadership: &mut Leadership<'_, C>) -> bool {
        let Proposer { node, effects: runner, .. } = leadership.proposer;
        let Some(clock) = node.options.test_clock.as_ref().filter(|clock| clock.is_awaited()) else { return false };
        let effects = runner.idle();
        // Outcomes that were finished before that question must be planned before the next one.
        self.look_ahead(leadership);
        let Some(Idle { running_effects, next }) = effects else { return true };
        let next = next.into_iter().chain(self.until_due(leadership)).min();
        let has_work =
            !leadership.in_flight.is_empty() || !self.sleep.reads.is_empty() || !self.intake.requests.is_empty();
        let is_busy = next == Some(Duration::ZERO) || has_work || leadership.fork.is_due(clock.moved());
        if is_busy || runner.idle().is_none_or(|now| now.running_effects != running_effects) {
            return true;
        }
        clock.report(Idle { running_effects, next });
        false
    }

    /// Performs the leader's own calls in one batch.
    async fn propose_own(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        calls: Vec<OwnCall<C::Method>>,
        stamps: Stamps,
    ) -> Result<(), Stop> {
        let Some((id, session)) = leadership.own_session(stamps).await? else { return Ok(()) };
        let floor = leadership.fork.next(session).expect("the session is open");
        let numbers = (floor.0..).map(CallNumber);
        let mut requests = Vec::with_capacity(calls.len());
        for (number, call) in numbers.clone().zip(&calls) {
            if let Job::Outcome(effect) = &call.job {
                let requester = Requester::Effect(effect.clone());
                self.intake.user_calls.insert((session, number), UserCall { requester, ..UserCall::default() });
            }
            let method = call.method.clone();
            requests.push(Request::Call { session, number, floor, chosen: None, audit: None, method });
        }
        let decided = self.decide(leadership, requests, (None, &mut None), stamps)?;
        leadership.pace(calls.len(), decided.took);
        self.submit(leadership, decided, Ran { calls: calls.len(), loaded: BTreeSet::new(), is_own: true }).await?;
        for (number, OwnCall { room, job, method }) in numbers.zip(calls) {
            self.intake.user_calls.remove(&(session, number));
            let why = match leadership.fork.find(&id, number) {
                Found::Decided(Outcome::Failed { failure, .. }) => format!("it failed: {failure}"),
                Found::Decided(Outcome::Rejected { rejection, .. }) => format!("it was rejected: {rejection}"),
                Found::Decided(_) => "the state asks for the same call again".into(),
                // The container ended the batch before this call.
                _ => continue,
            };
            let describe = move || (method.to_json().unwrap_or_default(), why);
            self.planner.record_try(room, job, Box::new(describe));
        }
        Ok(())
    }
}
