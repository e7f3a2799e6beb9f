//! Runs the steps of jobs, in batches of their own between those of other calls.
//!
//! Only the container knows a step's room, so the first run of steps in sleeping rooms is discarded. It leaves a
//! [`Forecast`] of the rooms of all its steps. The leader reads those at the pace of a sweep, and then loads the rooms of the first
//! steps right before it runs them. No room thus waits in memory for its step, however few may be awake.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::room_access::changed_rooms;
use conflux_core::{Container, Found, Outcome, RoomName, Stamps, StepRefusal, Store};

use crate::node::propose::job_plans::{Forecast, Stride};
use crate::node::propose::leadership::Leadership;
use crate::node::propose::own_calls::why_ineffective;
use crate::node::propose::plan::OwnCallJob;
use crate::node::propose::planner::OwnCall;
use crate::node::propose::sleep::is_disk_full;
use crate::node::propose::term::Term;
use crate::node::propose::trials::{Called, Objection, Reviewed, is_awake};
use crate::node::scheduler::{Rooms, Sleeper};
use crate::stop::Stop;

/// The most steps in one batch.
const STEPS_MAX: usize = 256;

/// A batch takes no further step once the sleeping rooms of the earlier ones have this many bytes.
const LOAD_BYTES_MAX: usize = 1 << 20;

/// The leader has time to spare once it has received no call for this long. Steps then put no payer into debt.
const QUIET_TIME: Duration = Duration::from_millis(50);

impl<C: Container> Term<C> {
    /// Proposes one batch of steps, if a job has work. `received` is the number of calls in the batch that has just run.
    pub(super) async fn run_jobs(&mut self, leadership: &mut Leadership<'_, C>, received: usize) -> Result<(), Stop> {
        if self.planner.jobs.is_empty() || leadership.fork.is_damaged() {
            return Ok(());
        }
        let begun = leadership.proposer.node.now();
        if received > 0 {
            self.busy_until = Some(begun + QUIET_TIME);
        }
        self.look_ahead(leadership);
        let mut strides = self.select_strides(leadership, received);
        let rooms = self.prepare_rooms(leadership, &mut strides);
        strides.retain(|stride| stride.count > 0);
        if strides.is_empty() {
            return Ok(());
        }

        // As for received calls, the rooms are loaded first, and their due timers run next.
        let called = Called::from_iter(rooms.iter().map(|room| (room.clone(), None)));
        if !self.move_rooms(leadership, &called, &rooms).await? {
            return Ok(());
        }
        let Some(stamps) = self.run_own_calls(leadership, &called, 0).await? else { return Ok(()) };
        let is_spare_time = self.busy_until.is_none_or(|until| until <= begun);
        while !strides.is_empty() {
            strides = self.propose_steps(leadership, strides, stamps, is_spare_time).await?;
        }
        Ok(())
    }

    /// Gives the jobs whose turn it is their places in the next batch. They have the payers of timers.
    fn select_strides(&mut self, leadership: &Leadership<'_, C>, received: usize) -> Vec<Stride<C::Method>> {
        let now = leadership.now();
        let scheduler = &self.scheduler;
        // As for timers, a test's clock would skip a hold.
        let has_holds = leadership.proposer.node.options.test_clock.is_none();
        let yields_until = scheduler.own_calls_yield_until(now.instant).filter(|_| has_holds);
        self.planner.yield_until(yields_until);
        if yields_until.is_some() {
            return Vec::new();
        }

        let others_wait = received > 0;
        // Each received call may start a job. The steps must keep up with those.
        let share = match scheduler.own_calls_max(now.instant) {
            Some(share) if others_wait => share.max(2 * received),
            _ => STEPS_MAX,
        };
        let allowance = |room: &RoomName| match scheduler.hold(room, now.instant) {
            Some(hold) if has_holds => Err(hold.until),
            _ => Ok(scheduler.allowance(room, others_wait, now.instant)),
        };
        self.planner.jobs.take_due(now, share.min(STEPS_MAX).min(leadership.batch_calls_max), allowance)
    }

    /// Shortens each stride to the steps whose rooms are awake or have been read, and starts to read the rooms of the steps
    /// behind those. Returns the rooms that the remaining steps need.
    fn prepare_rooms(
        &mut self,
        leadership: &Leadership<'_, C>,
        strides: &mut [Stride<C::Method>],
    ) -> BTreeSet<RoomName> {
        let store = leadership.store();
        let now = leadership.now();
        let may_load = !self.scheduler.is_paused(now.instant) && !is_disk_full(store);
        let allowance = self.scheduler.pace().allowance(now.instant).unwrap_or(0);
        let has_forecast = |stride: &&Stride<_>| self.planner.jobs.forecast(stride).is_some_and(|it| !it.is_empty());
        let reads_per_job = allowance.div_ceil(strides.iter().filter(has_forecast).count().max(1));

        let mut selection = RoomSelection {
            store,
            rooms: self.scheduler.rooms(),
            free_bytes: if may_load { LOAD_BYTES_MAX } else { 0 },
            needed: BTreeSet::new(),
            to_read: Vec::new(),
        };
        for stride in strides {
            if let Some(forecast) = self.planner.jobs.forecast(stride).filter(|forecast| !forecast.is_empty()) {
                let most = stride.count;
                stride.count = selection.take_ready(forecast.iter().take(most));
                selection.read_ahead(forecast.iter().skip(stride.count).take(most), reads_per_job);
            }
            if stride.count > 0 {
                selection.needed.insert(stride.room.clone());
            }
        }

        let RoomSelection { needed, to_read, .. } = selection;
        for room in &needed {
            if let Some(bytes) = self.scheduler.rooms().sleeper(room).map(Sleeper::bytes) {
                self.scheduler.pace_mut().charge_load(bytes, now.instant);
            }
        }
        self.sleep.read_for_jobs(&to_read, store, &mut self.scheduler, now);
        needed
    }

    /// Performs the steps of `strides` in one batch. If their run is discarded, returns those that can run again at once.
    async fn propose_steps(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        mut strides: Vec<Stride<C::Method>>,
        stamps: Stamps,
        is_spare_time: bool,
    ) -> Result<Vec<Stride<C::Method>>, Stop> {
        let mut calls = Vec::new();
        for stride in &strides {
            let call = |method| OwnCall { room: Some(stride.room.clone()), job: OwnCallJob::Step, method };
            calls.extend(stride.methods().map(call));
        }
        self.is_spare_time = is_spare_time;
        let run = self.perform_own(leadership, &calls, stamps).await;
        self.is_spare_time = false;
        let Some(run) = run? else { return Ok(Vec::new()) };

        let mut outcomes = Vec::with_capacity(calls.len());
        for (position, call) in calls.iter().enumerate() {
            let (found, user) = self.take_own_outcome(leadership, &run, position, call);
            if let Found::Decided(outcome) = found {
                outcomes.push(outcome);
            } else if let Some((room, mut user)) = call.room.as_ref().zip(user) {
                self.trials.park(room, &call.method, &mut user, leadership.proposer.node.now());
            }
        }

        // The container may have ended the batch early, so both lists may lack the last steps.
        if run.discarded.is_empty() {
            let mut outcomes = outcomes.into_iter();
            let mut heirs = Vec::new();
            for stride in &strides {
                let of_stride = Vec::from_iter(outcomes.by_ref().take(stride.count));
                let changed = self.changed_rooms_without_jobs(leadership.store(), &of_stride);
                heirs.extend(changed.into_iter().map(|room| (room, &stride.room)));
                self.follow_outcomes(leadership, stride, of_stride);
            }
            self.pass_sponsors_on(leadership, &heirs);
            return Ok(Vec::new());
        }
        let mut reviewed = run.discarded.iter();
        for stride in &mut strides {
            let of_stride = Vec::from_iter(reviewed.by_ref().take(stride.count));
            self.follow_objections(leadership, stride, &of_stride);
        }
        strides.retain(|stride| stride.count > 0);
        Ok(strides)
    }

    /// Returns the rooms that some steps have changed, and that had no job before those steps.
    fn changed_rooms_without_jobs(&self, store: &Store<C>, outcomes: &[Outcome<C>]) -> Vec<RoomName> {
        let Some(access) = store.container().rooms() else { return Vec::new() };
        let mut rooms = Vec::new();
        for outcome in outcomes {
            if let Outcome::Committed { action, .. } = outcome {
                let changed = changed_rooms(access, &**action);
                rooms.extend(changed.filter(|room| !self.planner.jobs.has_room(room)).cloned());
            }
        }
        rooms
    }

    /// Gives each of the `heirs` in which a step has started a job the sponsor of that step's starting room. The other rooms keep
    /// theirs, so that a job does not take over the timers of all rooms that it visits.
    fn pass_sponsors_on(&mut self, leadership: &Leadership<'_, C>, heirs: &[(RoomName, &RoomName)]) {
        if heirs.is_empty() {
            return;
        }
        // Only their agendas show which rooms have a job now.
        self.look_ahead(leadership);
        for (room, starting_room) in heirs {
            if self.planner.jobs.has_room(room) {
                self.scheduler.inherit_sponsor(room, starting_room);
            }
        }
    }

    /// Records the outcomes of the steps of a stride that have run.
    fn follow_outcomes(
        &mut self,
        leadership: &Leadership<'_, C>,
        stride: &Stride<C::Method>,
        outcomes: Vec<Outcome<C>>,
    ) {
        let count = outcomes.len();
        match outcomes.into_iter().next() {
            Some(Outcome::Committed { .. }) => self.planner.jobs.record_progress(stride, count),
            // The first step must advance a job that is due. Otherwise the leader would repeat it without a pause.
            Some(outcome) => {
                let why = why_ineffective(Found::Decided(outcome), None).unwrap_or_default();
                self.planner.jobs.record_stall(stride, &why, leadership.now());
            }
            None => {}
        }
    }

    /// Changes a stride whose run was discarded, so that the same objections do not discard it again.
    fn follow_objections(
        &mut self,
        leadership: &Leadership<'_, C>,
        stride: &mut Stride<C::Method>,
        reviewed: &[&Reviewed],
    ) {
        let reached: Forecast = reviewed.iter().map(|step| step.ran.reached.clone()).collect();
        self.planner.jobs.record_discard(stride, reached);

        for (position, step) in reviewed.iter().enumerate() {
            let refusal = match &step.objection {
                None => continue,
                Some(Objection::Fails(failure)) => Some(StepRefusal::of_failure(failure)),
                Some(Objection::Full(reason)) => {
                    Some(StepRefusal::Full { reason: reason.clone(), reached: step.ran.reached.clone() })
                }
                Some(Objection::Held(room)) => {
                    Some(StepRefusal::Held(format!("it has reached {room:?}, which an operator holds")))
                }
                // The forecast has the rooms to load, and those whose timers go first.
                Some(Objection::Absent | Objection::Timer | Objection::Outdated) => None,
                Some(Objection::Table(wait)) => {
                    // A test's clock stands still, so the test would take the waiting leader for an idle one.
                    if leadership.proposer.node.options.test_clock.is_none() {
                        let pause = leadership.table_clock().retry_pause(*wait);
                        self.planner.jobs.delay(stride, pause, leadership.now());
                    }
                    None
                }
            };
            match refusal {
                Some(refusal) if !stride.refusals.contains_key(&position) => {
                    self.report_objection(leadership, &OwnCallJob::Step, Some(&stride.room), None, step);
                    stride.refusals.insert(position, refusal);
                }
                // Each step continues from the one before it, so the later ones wait, too.
                _ => {
                    stride.count = position;
                    return;
                }
            }
        }
    }
}

/// Collects the rooms for one batch of steps.
struct RoomSelection<'a, C: Container> {
    store: &'a Store<C>,
    rooms: &'a Rooms,
    /// How many more bytes of sleeping rooms may be loaded. The last step may exceed it.
    free_bytes: usize,
    /// The rooms to load, and those that must not go to sleep to make space.
    needed: BTreeSet<RoomName>,
    to_read: Vec<RoomName>,
}

impl<C: Container> RoomSelection<'_, C> {
    fn is_unread(&self, room: &RoomName) -> bool {
        self.store.sleeping().count() > 0 && !is_awake(self.store, room) && self.rooms.found(room).is_none()
    }

    /// Takes the rooms of the first `steps` that can run now, and returns the number of those steps.
    fn take_ready<'s>(&mut self, steps: impl Iterator<Item = &'s Vec<RoomName>>) -> usize {
        let mut count = 0;
        for reached in steps {
            let bytes: usize = reached.iter().filter_map(|room| self.rooms.sleeper(room)).map(Sleeper::bytes).sum();
            if (bytes > 0 && self.free_bytes == 0) || reached.iter().any(|room| self.is_unread(room)) {
                break;
            }
            self.free_bytes = self.free_bytes.saturating_sub(bytes);
            self.needed.extend(reached.iter().cloned());
            count += 1;
        }
        count
    }

    /// Selects about `most` rooms of `steps` to be read. A step gets all of its rooms, because the result of a read expires.
    fn read_ahead<'s>(&mut self, steps: impl Iterator<Item = &'s Vec<RoomName>>, most: usize) {
        // Otherwise large rows would fill the memory that the reads of callers need.
        if self.free_bytes == 0 {
            return;
        }
        let mut unread = Vec::new();
        for reached in steps {
            if unread.len() >= most {
                break;
            }
            unread.extend(reached.iter().filter(|room| self.is_unread(room)).cloned());
        }
        self.to_read.extend(unread);
    }
}
