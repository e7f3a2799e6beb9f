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
use crate::node::propose::intake::{Selected, key_of};
use crate::node::propose::leadership::Leadership;
use crate::node::propose::plan::{Job, Now};
use crate::node::propose::planner::{OwnCall, Room};
use crate::node::propose::sleep::{first_timers, is_disk_full};
use crate::node::propose::term::{Summary, Term, asked, now_of};
use crate::node::propose::trials::{Awaited, Called, Calls, Objection, is_awake};
use crate::node::scheduler::{self, Cause, Scheduler};
use crate::stop::Stop;

/// Maximum time that due timer calls may delay other calls.
const HOLD_MAX: Duration = Duration::from_millis(250);

impl<C: Container> Term<C> {
    /// Builds a batch from the selected calls and submits it. Returns whether the batch ended before its last call.
    ///
    /// The calls in sleeping rooms first run as a trial. If that changes any of those rooms, they are loaded and all calls
    /// run again. If a call reaches a room that is not ready, all calls return to the scheduler.
    pub(super) async fn propose(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        selected: Selected<C>,
    ) -> Result<bool, Stop> {
        let Selected { requests, voided, mut postponed } = selected;
        let mut called = self.called(leadership, &requests);
        let asked = asked(&requests);
        let calls = requests.len();
        let must_copy = requests.iter().any(|request| key_of(request).is_none());
        let received = Vec::from_iter(called.keys().cloned());
        let mut draw = None;
        let mut requests = Some(requests);
        let mut needed = self.release_own_calls(leadership, &mut called);
        while let Some(mut waiting) = requests.take().filter(|_| !leadership.fork.is_damaged()) {
            self.look_ahead(leadership);
            if !self.move_rooms(leadership, &called, &needed).await? {
                self.intake.put_back(waiting, leadership.proposer.node.now());
                break;
            }
            let Some(stamps) = self.run_own_calls(leadership, &called, calls > 0).await? else { break };
            if received.iter().any(|room| !self.trials.before_timer(room).is_empty()) {
                self.intake.put_back(waiting, leadership.proposer.node.now());
                break;
            }
            let loads = self.loads_of(&called);
            let begun = Instant::now();
            let mut trial = None;
            if !loads.is_empty() {
                if leadership.fork.is_due(stamps.elapsed) {
                    leadership.propose_plain(None, stamps).await?;
                }
                let container = leadership.store().container();
                trial = leadership.proposer.deciding.run_of(&**container, || leadership.fork.trial_state(&loads)).ok();
                self.charge_trial(&loads, &called, begun.elapsed(), now_of(leadership));
                if trial.is_none() {
                    // Loading the rooms finds the one that the container cannot read.
                    needed = loads.into_iter().map(|(room, _)| room).collect();
                    requests = Some(waiting);
                    continue;
                }
            }
            if trial.is_some() || self.has_reached || must_copy {
                let copy = waiting.clone();
                requests = Some(std::mem::replace(&mut waiting, copy));
            }
            let sleepers = trial.map(|state| (&*loads, state));
            let (decided, objected) =
                self.decide(leadership, (waiting, Calls::Received(&called)), (sleepers, &mut draw), stamps)?;
            if let Tried::Needs(rooms) = decided.tried {
                needed.extend(rooms);
                continue;
            }
            let summary = Summary { calls, loaded: needed, is_own: false };
            if !objected.is_empty() {
                match requests {
                    Some(requests) => {
                        self.charge_discard(leadership, (&requests, &objected), decided.took);
                        self.intake.put_back(requests, leadership.proposer.node.now());
                    }
                    None => _ = self.call_back(leadership, &asked),
                }
                self.submit(leadership, decided, summary).await?;
                break;
            }
            self.park(leadership, requests.as_deref().unwrap_or_default());
            for (room, _) in loads.iter() {
                self.scheduler.rooms.release(room);
            }
            for (key, numbers) in std::mem::take(&mut postponed) {
                leadership.notify_postponed(key, numbers);
            }
            leadership.pace(calls - voided, decided.took);
            let has_ended_early = self.call_back(leadership, &asked);
            self.submit(leadership, decided, summary).await?;
            return Ok(has_ended_early);
        }
        Ok(false)
    }

    /// Starts to read the rooms for which the leader's own calls wait. Adds the rooms of those that can run now to `called`, with
    /// the rooms that they reach, and returns them. A received call that waits for one pays for its loads, and the others keep
    /// the pace of timers.
    fn release_own_calls(&mut self, leadership: &Leadership<'_, C>, called: &mut Called) -> BTreeSet<RoomName> {
        let store = leadership.store();
        let now = now_of(leadership);
        let mut released = Called::new();
        let mut unread = Vec::new();
        if self.trials.awaited.is_empty() {
            return BTreeSet::new();
        }
        let may_read = !self.scheduler.is_paused(now.instant) && !is_disk_full(store);
        let Scheduler { rooms: known, pace, .. } = &mut self.scheduler;
        let mut allowance = pace.allowance(now.instant).unwrap_or(0);
        self.trials.awaited.retain(|own, Awaited { rooms, is_allowed, .. }| {
            let payer = called.get(own);
            let before = unread.len();
            if payer.is_none() && !*is_allowed && (allowance == 0 || !may_read) {
                return true;
            }
            let is_unread = |room: &&RoomName| !is_awake(store, room) && known.found(room).is_none();
            unread.extend(rooms.iter().filter(|room| store.sleeping().count() > 0 && is_unread(room)).cloned());
            if payer.is_none() && !std::mem::replace(is_allowed, true) {
                allowance = allowance.saturating_sub(unread.len() - before);
                pace.charge_reads(Cause::Timer, unread.len() - before, now.instant);
            }
            let is_ready = unread.len() == before;
            for room in rooms.iter().chain(Some(own).filter(|own| is_awake(store, own))).filter(|_| is_ready) {
                let is_new = released.insert(room.clone(), payer.copied().flatten()).is_none();
                if let Some(sleeper) = known.sleeper(room).filter(|_| is_new && payer.is_none()) {
                    pace.charge_load(sleeper.bytes(), now.instant);
                }
            }
            !is_ready
        });
        if may_read && !unread.is_empty() {
            self.sleep.read_called(&unread, store, known, now);
        }
        for (room, payer) in released.iter() {
            called.entry(room.clone()).or_insert(*payer);
        }
        released.into_keys().collect()
    }

    /// Runs the due timers of the `called` rooms, so that, for example, an expired lock is not renewed. One batch of the
    /// leader's other calls goes first, too. Returns the time for the next batch, or `None` if the state is damaged.
    async fn run_own_calls(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        called: &Called,
        others_wait: bool,
    ) -> Result<Option<Stamps>, Stop> {
        let stamps = leadership.stamps();
        let begun = leadership.proposer.node.now();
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
            let first = BTreeSet::from_iter(std::mem::take(&mut self.trials.first).into_iter().map(Some));
            // This takes several passes if the container stops after a slow room.
            while self.planner.ask_now(&rooms) | self.planner.ask_now(&first) {
                self.look_ahead(leadership);
            }
            let now = Now { instant: leadership.proposer.node.now(), stamps };
            let mut urgent = [&first, &rooms].map(|rooms| self.planner.with_due_timer(rooms, now)).concat();
            urgent.retain(|room| {
                let awaited = room.as_ref().and_then(|room| self.trials.awaited.get_mut(room));
                awaited.map(|awaited| awaited.is_timer = true).is_none()
            });
            if now.instant - begun > HOLD_MAX && round > 0 {
                self.planner.exhaust_timers(&urgent, now);
                break;
            }
            if urgent.is_empty() && round > 0 {
                break;
            }
            let allowance = |room: &RoomName| {
                (!self.trials.awaited.contains_key(room))
                    .then(|| self.scheduler.allowance(room, others_wait, now.instant))
            };
            let mut calls =
                self.planner.take_due(leadership.store(), &urgent, now, leadership.batch_calls_max, &allowance);
            if calls.is_empty() {
                break;
            }
            while !calls.is_empty() {
                calls = self.propose_own(leadership, calls, stamps).await?;
            }
        }
        Ok(Some(stamps))
    }

    /// Does a bounded part of the work that no call waits for.
    pub(super) fn work_in_background(&mut self, leadership: &Leadership<'_, C>) {
        let store = leadership.store();
        let now = now_of(leadership);
        self.planner.ask_some();
        self.scheduler.expire(now.instant);
        self.trials.expire(now.instant);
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
        for room in visited.iter().filter(has_users) {
            self.scheduler.rooms.want(room, Cause::Visit);
        }
        self.sleep.read_uncalled(store, &mut self.scheduler, now);
    }

    /// Updates the plans of the rooms that have changed, and the status warning. Runs the container's code.
    pub(super) fn look_ahead(&mut self, leadership: &Leadership<'_, C>) {
        let proposer = leadership.proposer;
        let store = leadership.store();
        let now = now_of(leadership);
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

    /// Performs the leader's own calls in one batch. If their run is discarded, returns those that can run again at once.
    async fn propose_own(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        calls: Vec<OwnCall<C::Method>>,
        stamps: Stamps,
    ) -> Result<Vec<OwnCall<C::Method>>, Stop> {
        let Some((id, session)) = leadership.own_session(stamps).await? else { return Ok(Vec::new()) };
        let floor = leadership.fork.next(session).expect("the session is open");
        let numbers = (floor.0..).map(CallNumber);
        let mut requests = Vec::with_capacity(calls.len());
        for (number, OwnCall { room, job, method }) in numbers.clone().zip(&calls) {
            let trial = room.as_ref().and_then(|room| self.trials.unpark((room, method), None));
            let requester =
                if let Job::Outcome(id) = job { Requester::Effect(id.clone()) } else { Requester::Operator };
            if trial.is_some() || requester != Requester::Operator {
                self.intake.user_calls.insert((session, number), UserCall { requester, trial, ..UserCall::default() });
            }
            requests.push(Request::Call { session, number, floor, chosen: None, audit: None, method: method.clone() });
        }
        let rooms = Vec::from_iter(calls.iter().map(|call| call.room.clone()));
        let (decided, objected) = self.decide(leadership, (requests, Calls::Own(&rooms)), (None, &mut None), stamps)?;
        leadership.pace(calls.len(), decided.took);
        self.submit(leadership, decided, Summary { calls: calls.len(), loaded: BTreeSet::new(), is_own: true }).await?;
        let (mut again, mut objected, is_discarded) = (Vec::new(), objected.iter(), !objected.is_empty());
        for (number, call) in numbers.zip(calls) {
            let user = self.intake.user_calls.remove(&(session, number));
            let why = match (leadership.fork.find(&id, number), objected.next()) {
                (Found::Decided(Outcome::Failed { failure, .. }), _) => format!("it failed: {failure}"),
                (Found::Decided(Outcome::Rejected { rejection, .. }), _) => format!("it was rejected: {rejection}"),
                (Found::Decided(_), _) => "the state asks for the same call again".into(),
                (_, Some((_, Some(Objection::Fails(message))))) => format!("it failed: {message}"),
                // The run was discarded, or the container ended the batch before this call.
                (_, objected) => {
                    if let Some((room, mut user)) = call.room.as_ref().zip(user) {
                        self.trials.park((room, &call.method), &mut user, leadership.proposer.node.now());
                    }
                    match objected {
                        Some((ran, Some(why))) if why.is_early() => self.await_rooms(leadership, &call, &ran.reached),
                        Some((_, Some(_))) => {}
                        _ => again.extend(is_discarded.then_some(call)),
                    }
                    continue;
                }
            };
            let OwnCall { room, job, method } = call;
            let describe = move || (method.to_json().unwrap_or_default(), why);
            self.planner.record_try(room, job, Box::new(describe));
        }
        Ok(again)
    }

    /// Lets one of the leader's own calls wait until the rooms that it has `reached` are ready.
    fn await_rooms(&mut self, leadership: &Leadership<'_, C>, call: &OwnCall<C::Method>, reached: &[RoomName]) {
        let store = leadership.store();
        self.trials.first.extend(reached.iter().filter(|room| is_awake(store, room)).cloned());
        let rooms = reached.iter().chain(reached.iter().flat_map(|room| self.trials.before_timer(room)));
        let rooms = Vec::from_iter(rooms.cloned());
        let is_unready = |room: &RoomName| {
            !is_awake(store, room) && !matches!(self.scheduler.rooms.found(room), Some(scheduler::Found::Missing))
        };
        if let Some(room) = &call.room
            && store.sleeping().count() > 0
            && rooms.iter().any(is_unready)
        {
            let awaited = self.trials.awaited.entry(room.clone()).or_default();
            awaited.rooms.extend(rooms);
            awaited.rooms.sort_unstable();
            awaited.rooms.dedup();
            awaited.is_timer |= matches!(call.job, Job::Timer(_));
        }
    }
}
