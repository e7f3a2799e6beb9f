//! Makes the calls that the state asks the leader for: timers, outcomes of effects, presence, and the removal of rooms.
//! Puts them in order with the calls of others.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::reach::TableWait;
use conflux_core::{
    CallNumber, Container, Found, Outcome, Payload, Request, Requester, RoomName, SessionId, SessionKey, Stamps,
    UserCall,
};

use crate::node::propose::intake::name_of;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::plan::{Now, OwnCallJob, PauseCause};
use crate::node::propose::planner::{Admission, OwnCall, Room};
use crate::node::propose::sleep::is_disk_full;
use crate::node::propose::term::{BatchRun, Term};
use crate::node::propose::trials::{CallOrigin, Called, Objection, Reviewed, is_awake};
use crate::node::scheduler::{Cause, Charge, HOLD_MAX, Hold, Party, ReadResult, Scheduler, Sleeper};
use crate::stop::Stop;

/// Timers whose room or sponsor is in debt delay one batch of calls for at most this long, because all other rooms wait, too.
const HURRY_MAX: Duration = Duration::from_millis(25);

/// One run of a batch of the leader's own calls.
pub(super) struct OwnRun {
    id: SessionId,
    session: SessionKey,
    /// The number of the first call.
    first: CallNumber,
    /// The review of each call that has run, if the run was discarded. Otherwise it is empty.
    pub(super) discarded: Vec<Reviewed>,
}

impl<C: Container> Term<C> {
    /// Advances the leader's own calls that wait for sleeping rooms. It starts to read the rooms that are missing. If a call
    /// has all of its rooms, it adds them to `called`, and returns them, so that they are loaded.
    ///
    /// If a received call waits behind such a call, its payer pays for the loads. All others keep the pace of timers.
    pub(super) fn release_own_calls(
        &mut self,
        leadership: &Leadership<'_, C>,
        called: &mut Called,
    ) -> BTreeSet<RoomName> {
        if self.trials.awaited.is_empty() {
            return BTreeSet::new();
        }
        let store = leadership.store();
        let now = leadership.now();
        let scheduler = &mut self.scheduler;
        let has_sleepers = store.sleeping().count() > 0;
        let may_read = !scheduler.is_paused(now.instant) && !is_disk_full(store);
        let mut allowance = scheduler.pace().allowance(now.instant).unwrap_or(0);
        let mut released = Called::new();
        let mut to_read = Vec::new();

        self.trials.awaited.retain(|own_room, awaited| {
            let is_paced = !called.contains_key(own_room);
            let needs_allowance = is_paced && !awaited.is_allowed;
            if needs_allowance && (allowance == 0 || !may_read) {
                return true;
            }
            let is_unread = |room: &&RoomName| !is_awake(store, room) && scheduler.rooms().found(room).is_none();
            let unread = Vec::from_iter(awaited.rooms.iter().filter(|room| has_sleepers && is_unread(room)).cloned());
            if needs_allowance {
                awaited.is_allowed = true;
                allowance = allowance.saturating_sub(unread.len());
                scheduler.pace_mut().charge_reads(Cause::Timer, unread.len(), now.instant);
            }
            if !unread.is_empty() {
                to_read.extend(unread);
                return true;
            }

            // The call's own room is released, too, so that it does not go to sleep to make space for the others.
            let payer = called.get(own_room).copied().flatten();
            for room in awaited.rooms.iter().chain(is_awake(store, own_room).then_some(own_room)) {
                let is_new = released.insert(room.clone(), payer).is_none();
                if is_new
                    && is_paced
                    && let Some(bytes) = scheduler.rooms().sleeper(room).map(Sleeper::bytes)
                {
                    scheduler.pace_mut().charge_load(bytes, now.instant);
                }
            }
            false
        });

        if may_read && !to_read.is_empty() {
            self.sleep.read_called(&to_read, store, scheduler.rooms_mut(), now);
        }
        for (room, payer) in &released {
            called.entry(room.clone()).or_insert(*payer);
        }
        released.into_keys().collect()
    }

    /// Runs the due timers in the rooms of `callers`, so that, for example, an expired lock is not renewed. One batch of the
    /// leader's other calls goes first, too. `received` is the number of calls that wait.
    ///
    /// Returns the time for the next batch, or `None` if the fork is damaged.
    pub(super) async fn run_own_calls(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        callers: &Called,
        received: usize,
    ) -> Result<Option<Stamps>, Stop> {
        let others_wait = received > 0;
        // The cluster's time stands still for all rounds. Otherwise new timers could become due forever.
        let stamps = leadership.stamps();
        let begun = leadership.proposer.node.now();
        // A test's clock would skip a hold, and so run a timer late that was only slow on this machine.
        let has_holds = leadership.proposer.node.options.test_clock.is_none();
        let called: BTreeSet<Room> = match leadership.store().container().rooms() {
            Some(_) => callers.keys().cloned().map(Some).collect(),
            None => BTreeSet::from([None]),
        };
        let mut hurried_for = Duration::ZERO;
        self.trials.table_waits.release(|| leadership.table_clock());
        // A timer's action may set another timer that is due already, so this takes rounds.
        for round in 0.. {
            if leadership.fork.is_damaged() {
                return Ok(None);
            }
            let reached = self.plan_for_calls(leadership, &called);
            let now = leadership.now_with(stamps);
            let firm_hold = |scheduler: &Scheduler, room: &Room| {
                let caller = room.as_ref().and_then(|room| *callers.get(room)?);
                let after_hurry = || scheduler.hold(room.as_ref().filter(|_| hurried_for > HURRY_MAX)?, now.instant);
                let hold = scheduler.firm_hold(room.as_ref(), caller, now.instant).or_else(after_hurry)?;
                has_holds.then_some(Hold { is_firm: true, ..hold })
            };
            let urgent = self.urgent_timers(reached.iter().chain(&called), firm_hold, now);
            // The first round always runs, so that the leader's own calls advance under any load.
            let has_run_long = has_holds && now.instant - begun > HOLD_MAX;
            if round > 0 && (urgent.is_empty() || has_run_long) {
                self.planner.exhaust_timers(&urgent, now);
                break;
            }

            let yields_until = self.scheduler.own_calls_yield_until(now.instant).filter(|_| has_holds);
            self.planner.yield_until(yields_until);
            let hold = |room: &RoomName| self.scheduler.hold(room, now.instant).filter(|_| has_holds);
            let admit = |room: &Room| match room {
                None => Admission::AtMost(usize::MAX),
                Some(room) if self.trials.awaited.contains_key(room) => Admission::NotYet,
                Some(room) if self.trials.table_waits.has_own(room) => Admission::NotYet,
                Some(room) => match hold(room) {
                    Some(hold) => Admission::Held(hold),
                    None => Admission::AtMost(self.scheduler.allowance(room, others_wait, now.instant)),
                },
            };
            // A timer that runs despite a debt, because a call waits for it, is charged to that call, too.
            let is_in_debt = |room: &&RoomName| yields_until.is_some() || hold(room).is_some();
            let hurried =
                Vec::from_iter(urgent.iter().flatten().filter(is_in_debt).filter_map(|room| *callers.get(room)?));
            let is_hurry = urgent.iter().flatten().any(|room| hold(room).is_some());
            // Each received call may cause one of the leader's, such as the outcome of an effect. Those must keep up.
            let share = self.scheduler.own_calls_max(now.instant).unwrap_or(usize::MAX);
            let calls_max = share.max(2 * received).max(urgent.len()).min(leadership.batch_calls_max);
            let mut calls = self.planner.take_due(leadership.store(), &urgent, now, calls_max, &admit);
            if calls.is_empty() {
                break;
            }
            while !calls.is_empty() {
                calls = self.propose_own(leadership, calls, stamps).await?;
            }
            let ended = leadership.proposer.node.now();
            if is_hurry {
                hurried_for += ended - now.instant;
            }
            let time = (ended - now.instant) / hurried.len().max(1) as u32;
            let charges = hurried.into_iter().map(|payer| Charge { party: Party::Caller(payer), room: None, time });
            self.scheduler.charge(charges, ended);
        }
        Ok(Some(stamps))
    }

    /// Brings the plans of the `called` rooms up to date, and those of the rooms that the leader's own calls have reached.
    /// Returns the latter.
    fn plan_for_calls(&mut self, leadership: &Leadership<'_, C>, called: &BTreeSet<Room>) -> BTreeSet<Room> {
        self.look_ahead(leadership);
        let reached = BTreeSet::from_iter(std::mem::take(&mut self.trials.reached).into_iter().map(Some));
        // This takes several passes if the container stops after a slow room.
        loop {
            let lacks_called = self.planner.ask_now(called);
            let lacks_reached = self.planner.ask_now(&reached);
            if !lacks_called && !lacks_reached {
                return reached;
            }
            self.look_ahead(leadership);
        }
    }

    /// Returns the rooms whose timers must run now, because other calls wait for them. A timer that itself waits for sleeping
    /// rooms or a table is left out, and is marked so that its room's calls wait, too.
    fn urgent_timers<'a>(
        &mut self,
        rooms: impl Iterator<Item = &'a Room>,
        firm_hold: impl Fn(&Scheduler, &Room) -> Option<Hold>,
        now: Now,
    ) -> Vec<Room> {
        let mut urgent = Vec::new();
        for room in rooms {
            if !self.planner.has_due_timer(room, now) {
                continue;
            }
            if let Some(hold) = firm_hold(&self.scheduler, room) {
                self.planner.hold(room, hold, now);
                continue;
            }
            if room.as_ref().is_some_and(|room| self.trials.table_waits.add_timer(room)) {
                continue;
            }
            match room.as_ref().and_then(|room| self.trials.awaited.get_mut(room)) {
                Some(awaited) => awaited.is_timer = true,
                None => urgent.push(room.clone()),
            }
        }
        urgent
    }

    /// Performs the leader's own calls in one batch. If their run is discarded, returns those that can run again at once.
    async fn propose_own(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        calls: Vec<OwnCall<C::Method>>,
        stamps: Stamps,
    ) -> Result<Vec<OwnCall<C::Method>>, Stop> {
        let Some(run) = self.perform_own(leadership, &calls, stamps).await? else { return Ok(Vec::new()) };
        let discarded = &run.discarded;
        let mut again = Vec::new();
        for (position, call) in calls.into_iter().enumerate() {
            let (found, user) = self.take_own_outcome(leadership, &run, position, &call);
            let reviewed = discarded.get(position);
            // Such a call is for whichever timer the earlier calls have left, so it has no meaning in another batch.
            if matches!(call.job, OwnCallJob::FollowingTimer) && !discarded.is_empty() {
                self.planner.rest_followers(&call.room);
                continue;
            }
            if let Some(reviewed) = reviewed {
                self.report_objection(
                    leadership,
                    &call.job,
                    call.room.as_ref(),
                    name_of(&call.method).as_deref(),
                    reviewed,
                );
            }
            // A refused timer of a mutation must not hold up the room's other timers.
            if let Some(Reviewed { objection: Some(Objection::Fails(failure) | Objection::Full(failure)), .. }) =
                reviewed
                && let Some(method) = call.method.postponement(failure)
            {
                again.push(OwnCall { method, ..call });
                continue;
            }
            let has_failed = matches!(found, Found::Decided(Outcome::Failed { .. }));
            if let Some(why) = why_ineffective(found, reviewed) {
                let OwnCall { room, job, method } = call;
                if has_failed {
                    leadership.proposer.unheard.record_failure(room.as_ref(), &method, &why);
                }
                let describe = move || (method.to_json().unwrap_or_default(), why);
                self.planner.record_try(room, job, Box::new(describe));
                continue;
            }

            // The run was discarded, or the container has ended the batch before this call. Unless the call runs again at
            // once, the planner offers it again later.
            let table_wait = user.as_ref().and_then(|user| user.trial.as_ref()?.table_wait);
            if let Some((room, mut user)) = call.room.as_ref().zip(user) {
                self.trials.park(room, &call.method, &mut user, leadership.proposer.node.now());
            }
            match reviewed {
                Some(Reviewed { objection: Some(Objection::Held(held)), .. }) => {
                    self.planner.pause(&call.room, PauseCause::Held(held.clone()), leadership.now());
                }
                Some(Reviewed { objection: Some(Objection::Table(wait)), .. }) => {
                    self.await_table(leadership, &call, table_wait.unwrap_or(*wait));
                }
                Some(Reviewed { ran, objection: Some(objection) }) if objection.is_early() => {
                    self.await_rooms(leadership, &call, &ran.reached);
                }
                Some(Reviewed { objection: Some(_), .. }) => {}
                // Another call of the batch has caused the discard.
                _ if !discarded.is_empty() => again.push(call),
                _ => {}
            }
        }
        Ok(again)
    }

    /// Runs the leader's own calls once, and proposes their batch if the run stands. Returns `None` if the leader has no session.
    /// The caller must [take the outcome](Self::take_own_outcome) of each call.
    pub(super) async fn perform_own(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        calls: &[OwnCall<C::Method>],
        stamps: Stamps,
    ) -> Result<Option<OwnRun>, Stop> {
        let Some((id, session)) = leadership.own_session(stamps).await? else { return Ok(None) };
        let first = leadership.fork.next(session).expect("the session is open");
        let requests = self.own_requests(session, first, calls);
        // A step finds its work in the present state, so no earlier call of the batch can outdate it. Nor does it run a timer.
        let room_of = |call: &OwnCall<C::Method>| match call.job {
            OwnCallJob::Step => None,
            _ => call.room.clone(),
        };
        let rooms = Vec::from_iter(calls.iter().map(room_of));
        let origin = CallOrigin::Leader(&rooms);
        let run = BatchRun {
            requests,
            origin,
            own_calls: calls,
            loads: &[],
            loaded: &BTreeSet::new(),
            trial_state: None,
            draw: &mut None,
            stamps,
        };
        let (mut decided, discarded) = self.decide(leadership, run)?;
        self.record_refusals(leadership, &mut decided, calls);
        leadership.adapt_batch_size(calls.len(), decided.times.took);
        self.submit(leadership, decided, calls.len()).await?;
        Ok(Some(OwnRun { id, session, first, discarded }))
    }

    /// Returns the outcome of the call at a position of a run, and the details with its trial. Reports an error in its result.
    pub(super) fn take_own_outcome(
        &mut self,
        leadership: &Leadership<'_, C>,
        run: &OwnRun,
        position: usize,
        call: &OwnCall<C::Method>,
    ) -> (Found<C>, Option<UserCall>) {
        let number = CallNumber(run.first.0 + position as u64);
        let found = leadership.fork.find(&run.id, number);
        if let Found::Decided(Outcome::Committed { action, .. }) = &found {
            let node = &leadership.proposer.node;
            leadership.proposer.unheard.record(&node.me().name, call.room.as_ref(), &**action, node.now());
        }
        (found, self.intake.user_calls.remove(&(run.session, number)))
    }

    /// Numbers the leader's own calls from `first` on, and gives each the trial of its last run.
    fn own_requests(
        &mut self,
        session: SessionKey,
        first: CallNumber,
        calls: &[OwnCall<C::Method>],
    ) -> Vec<Request<C>> {
        let mut requests = Vec::with_capacity(calls.len());
        for (number, OwnCall { room, job, method }) in (first.0..).map(CallNumber).zip(calls) {
            let trial = room.as_ref().and_then(|room| self.trials.unpark(room, method, None));
            let requester = match job {
                OwnCallJob::Outcome(id) => Requester::Effect(id.clone()),
                OwnCallJob::Timer(_) | OwnCallJob::FollowingTimer | OwnCallJob::Upkeep(_) | OwnCallJob::Step => {
                    Requester::Operator
                }
            };
            if trial.is_some() || requester != Requester::Operator {
                self.intake.user_calls.insert((session, number), UserCall { requester, trial, ..UserCall::default() });
            }
            // No caller waits for the outcomes of earlier batches, so the floor lets the session drop them.
            let floor = first;
            requests.push(Request::Call { session, number, floor, chosen: None, audit: None, method: method.clone() });
        }
        requests
    }

    /// Lets one of the leader's own calls wait until a table is ready. Once that takes long, the calls of its room no longer wait
    /// behind it.
    fn await_table(&mut self, leadership: &Leadership<'_, C>, call: &OwnCall<C::Method>, wait: TableWait) {
        match &call.room {
            Some(room) if !leadership.table_clock().is_late(wait) => {
                self.trials.table_waits.add_own(room, wait, matches!(call.job, OwnCallJob::Timer(_)));
            }
            _ => self.planner.pause(&call.room, PauseCause::Table, leadership.now()),
        }
    }

    /// Lets one of the leader's own calls wait until the rooms that it has `reached` are ready.
    fn await_rooms(&mut self, leadership: &Leadership<'_, C>, call: &OwnCall<C::Method>, reached: &[RoomName]) {
        let store = leadership.store();
        // The rooms that are awake need at most their timers run, which the next round does.
        self.trials.reached.extend(reached.iter().filter(|room| is_awake(store, room)).cloned());

        // Those timers may wait for further rooms themselves.
        let for_timers = reached.iter().flat_map(|room| self.trials.before_timer(room));
        let rooms = Vec::from_iter(reached.iter().chain(for_timers).cloned());
        let may_sleep = |room: &RoomName| {
            !is_awake(store, room) && !matches!(self.scheduler.rooms().found(room), Some(ReadResult::Missing))
        };
        if let Some(room) = &call.room
            && store.sleeping().count() > 0
            && rooms.iter().any(may_sleep)
        {
            let awaited = self.trials.awaited.entry(room.clone()).or_default();
            awaited.rooms.extend(rooms);
            awaited.rooms.sort_unstable();
            awaited.rooms.dedup();
            awaited.is_timer |= matches!(call.job, OwnCallJob::Timer(_));
        }
    }
}

/// Returns the reason to report if the state still asks for one of the leader's own calls after it was decided. Returns `None`
/// if the call has not been decided.
pub(super) fn why_ineffective<C: Container>(found: Found<C>, reviewed: Option<&Reviewed>) -> Option<String> {
    match (found, reviewed.and_then(|reviewed| reviewed.objection.as_ref())) {
        (Found::Decided(Outcome::Failed { failure, .. }), _) => Some(format!("it failed: {failure}")),
        (Found::Decided(Outcome::Rejected { rejection, .. }), _) => Some(format!("it was rejected: {rejection}")),
        (Found::Decided(_), _) => Some("the state asks for the same call again".into()),
        (_, Some(Objection::Fails(message) | Objection::Full(message))) => Some(format!("it failed: {message}")),
        _ => None,
    }
}
