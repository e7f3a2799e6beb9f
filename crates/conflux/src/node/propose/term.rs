//! The leader's state for one term, and the steps that all of its batches share: selecting calls, deciding them, and
//! submitting the result.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::room_access::changed_rooms;
use conflux_core::sleep::{Ran, Transition, TrialState, Tried, json_length};
use conflux_core::{Batch, Container, Record, Request, RoomName, Stamps, Store, Verdict};
use tokio::time::Instant;

use crate::node::propose::Proposer;
use crate::node::propose::intake::{Intake, Selected, WAITING_MAX, call_of, encoded_length, payer_of, room_of};
use crate::node::propose::leadership::{DecidedBatch, Draw, Leadership, Work};
use crate::node::propose::planner::{OwnCall, Planner, Room};
use crate::node::propose::room_sizes::Measuring;
use crate::node::propose::sleep::{Sleep, is_disk_full};
use crate::node::propose::timing::{self, CallTimer};
use crate::node::propose::trials::{CallOrigin, Objection, Review, Reviewed, Trials, is_awake, remember};
use crate::node::scheduler::{Facts, Payer, Receipt, Scheduler};
use crate::stop::Stop;

/// The state that lasts for a whole term as the leader, across its forks.
pub(super) struct Term<C: Container> {
    pub(super) number: u64,
    pub(super) scheduler: Scheduler,
    pub(super) planner: Planner<C::Method>,
    pub(super) sleep: Sleep<C>,
    pub(super) measuring: Measuring,
    /// Whether a call has reached another room, has waited for a table, or was measured. Until then, calls are not copied for a second run.
    pub(super) has_reached: bool,
    pub(super) changers: Changers,
    /// Until when the steps of jobs compete with received calls.
    pub(super) busy_until: Option<Instant>,
    /// Set while steps run that compete with no call. They cause no debt, unless they waste their time.
    pub(super) is_spare_time: bool,

    // The remaining fields belong to the present fork.
    pub(super) intake: Intake<C>,
    pub(super) trials: Trials,
    pub(super) call_timer: CallTimer,
}

/// The payers of the calls that have changed rooms since their hooks last ran.
#[derive(Default)]
pub(super) struct Changers {
    /// Set once a hook has been slow. Most containers never have one, and are spared the map.
    pub(super) is_kept: bool,
    pub(super) by_room: BTreeMap<Room, Payer>,
}

/// One run of the methods of a batch. A batch may need several before one stands.
pub(super) struct BatchRun<'a, C: Container> {
    pub(super) requests: Vec<Request<C>>,
    pub(super) origin: CallOrigin<'a>,
    /// The calls behind `requests` if the leader has made them. Otherwise it is empty.
    pub(super) own_calls: &'a [OwnCall<C::Method>],
    /// The sleeping rooms that the calls see, sorted by name.
    pub(super) loads: &'a [(RoomName, Transition)],
    /// The rooms that a trial has caused to be loaded. They pay for both runs of their methods.
    pub(super) loaded: &'a BTreeSet<RoomName>,
    /// A copy of the state that has the rooms of `loads`, unless there are none.
    pub(super) trial_state: Option<TrialState<C>>,
    /// The random numbers of an earlier run. The first run sets them.
    pub(super) draw: &'a mut Option<Draw>,
    pub(super) stamps: Stamps,
}

impl<C: Container> Term<C> {
    pub(super) fn new(number: u64, proposer: &Proposer) -> Self {
        let Proposer { node, effects, attendance, jobs, .. } = proposer;
        let settings = &node.options.settings;
        Term {
            number,
            scheduler: Scheduler::new(settings.rooms_max(), settings.room_bytes_max()),
            planner: Planner::new(
                effects.clone(),
                attendance.clone(),
                jobs.clone(),
                node.published.news_now().generation,
            ),
            sleep: Sleep::new(settings),
            measuring: Measuring::default(),
            has_reached: false,
            changers: Changers::default(),
            busy_until: None,
            is_spare_time: false,
            intake: Intake::default(),
            trials: Trials::default(),
            call_timer: CallTimer::default(),
        }
    }

    /// Starts on a new fork.
    pub(super) fn begin_fork(&mut self, leadership: &Leadership<'_, C>) {
        assert_eq!(leadership.fork.term(), self.number, "a fork belongs to the term that has taken it");
        self.planner.restart(leadership.store());
        self.call_timer = CallTimer::new(&**leadership.store().container());
    }

    /// Drops everything that describes the fork.
    pub(super) fn end_fork(&mut self, leadership: &Leadership<'_, C>) {
        let are_all_applied = leadership.applied == leadership.handed_in;
        self.sleep.restart(are_all_applied);
        self.scheduler.rooms_mut().restart();
        self.intake = Intake::default();
        self.trials = Trials::default();
    }

    /// Takes the waiting calls that go into the next batch, and starts to read the rooms that others wait for.
    pub(super) fn select(&mut self, leadership: &Leadership<'_, C>) -> Selected<C> {
        let store = leadership.store();
        let container = &**store.container();
        let node = &leadership.proposer.node;
        let now = node.now();
        let waiting = self.intake.requests.len();
        let mut facts = Facts {
            rooms: store.room_count().unwrap_or(0),
            has_sleepers: store.sleeping().count() > 0,
            is_disk_full: is_disk_full(store),
            is_queue_full: waiting >= WAITING_MAX,
            has_lost_rooms: false,
        };

        // A call that returns from its node must be scheduled with the rooms that its last run has reached.
        if self.trials.has_parked() {
            self.intake.attach_trials(|request, user| {
                let (room, method) = call_of(container, request)?;
                self.trials.unpark(room, method, user)
            });
        }

        self.trials.table_waits.release(|| leadership.table_clock());

        // Usually no limit is near, and the scheduler need not see the calls.
        let rooms_of_effects = self.intake.rooms_of_effects(container);
        let may_skip_calls = !store.holds().all().is_empty() || !self.intake.withdrawn.is_empty();
        let are_plain =
            rooms_of_effects.is_empty() && !may_skip_calls && !self.intake.has_waited() && !self.has_table_waits();
        if waiting == 0 {
            return self.intake.select_all();
        }
        if are_plain && self.scheduler.admits_all(waiting, facts, now) {
            self.scheduler.pace_mut().note_call(now);
            return self.intake.select_all();
        }

        // These rooms cannot wait for the measuring in the background, because the scheduler would hold their effects.
        for room in rooms_of_effects {
            if self.scheduler.rooms().must_measure(&room, 0) {
                let bytes = json_length(container, store.state(), &room);
                self.scheduler.rooms_mut().set_size(&room, bytes, now);
            }
        }
        facts.has_lost_rooms = self.sleep.failure.is_some() && node.has_lost_rooms();

        let absent = self.absent_rooms(store);
        let mut asks = self.intake.asks(store, &absent, self.scheduler.has_pauses(), now);
        if self.trials.table_waits.has_begun {
            let clock = leadership.table_clock();
            for ask in &mut asks {
                ask.table_delay = self.trials.table_waits.delay_of(ask, clock);
            }
        }
        let schedule = self.scheduler.schedule(&asks, leadership.batch_calls_max, facts, now);
        // The run of a call in a full room may be discarded, so the calls must be copied.
        self.has_reached |= !schedule.measured.is_empty();
        self.sleep.read_called(&schedule.reads, store, self.scheduler.rooms_mut(), leadership.now());
        let delays = &leadership.proposer.meters.delays;
        self.intake.select(store, schedule, now, |delay| delays.record(&node.me().name, delay, now))
    }

    /// Returns whether the last run of a waiting call has found a table not ready.
    fn has_table_waits(&self) -> bool {
        let mut trials = self.intake.user_calls.values().filter_map(|user| user.trial.as_ref());
        self.trials.table_waits.has_begun && trials.any(|trial| trial.table_wait.is_some())
    }

    /// Returns, for each waiting call, the other rooms that it needs and that are not in the state. The list is empty while no
    /// call has ever reached another room.
    fn absent_rooms(&self, store: &Store<C>) -> Vec<Vec<RoomName>> {
        if !self.has_reached {
            return Vec::new();
        }
        let absent_for = |request| {
            let reached = self.intake.reached(request);
            // The due timers of all its rooms run before the call, so it also needs the rooms that those timers reach.
            let with_timers = room_of(&**store.container(), request).into_iter().chain(reached);
            let for_timers = with_timers.flat_map(|room| self.trials.before_timer(room));
            reached.iter().chain(for_timers).filter(|room| !is_awake(store, room)).cloned().collect()
        };
        self.intake.requests.iter().map(absent_for).collect()
    }

    /// Runs the methods of a batch once. If the run is discarded, it also returns the review of each call, and records a
    /// trial with each. Otherwise that list is empty.
    pub(super) fn decide(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        run: BatchRun<'_, C>,
    ) -> Result<(DecidedBatch<C>, Vec<Reviewed>), Stop> {
        let BatchRun { requests, origin, own_calls, loads, loaded, trial_state, draw, stamps } = run;
        let proposer = leadership.proposer;
        let Intake { first_tries, user_calls, .. } = &self.intake;
        let has_payers =
            matches!(origin, CallOrigin::Leader(_)) || user_calls.values().any(|user| payer_of(user).is_some());
        let must_time = has_payers || proposer.node.options.audit;
        let is_timed = self.call_timer.begin(&**leadership.store().container(), &requests, must_time);

        // The fork asks for a review only if a call has reached another room, or waits for a table.
        let now = leadership.now_with(stamps);
        let table_waits = &self.trials.table_waits;
        let review =
            Review { scheduler: &self.scheduler, planner: &self.planner, user_calls, table_waits, loads, origin, now };
        let mut reviewed = Vec::new();
        let accepts = &mut |store: &Store<C>, ran: &[Ran]| {
            reviewed = review.review(store, ran);
            reviewed.iter().all(|call| call.objection.is_none())
        };
        let work = Work { requests, first_tries, user_calls, is_timed, trial_state, draw, accepts };
        let unpaid = leadership.decide(work, stamps);
        let decided = unpaid.pay(|decided, _| match decided {
            Ok(decided) => self.charge_run(leadership, decided, origin, own_calls, loaded, &reviewed),
            // The node stops.
            Err(_) => Receipt::of_operator(),
        })?;
        self.has_reached |= !reviewed.is_empty();
        for resize in reviewed.iter().filter_map(|call| call.ran.resize.as_ref()) {
            let bytes = if matches!(decided.tried, Tried::Batch(_)) { resize.after } else { resize.before };
            self.scheduler.rooms_mut().end_trial(&resize.room, bytes, decided.times.took, proposer.node.now());
        }

        if matches!(decided.tried, Tried::Discarded(_)) {
            for call in &reviewed {
                self.trials.table_waits.has_begun |= matches!(call.objection, Some(Objection::Table(_)));
                remember(self.intake.user_calls.entry(call.ran.call).or_default(), call);
            }
            return Ok((decided, reviewed));
        }
        // Reading a room counts as a use, so that a room that many calls consult stays awake.
        for room in reviewed.iter().flat_map(|call| &call.ran.reached) {
            if is_awake(leadership.store(), room) {
                self.scheduler.rooms_mut().called(room);
            }
        }
        Ok((decided, Vec::new()))
    }

    /// Notes the rooms that a batch of `calls` calls has changed, and proposes it.
    pub(super) async fn submit(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        decided: DecidedBatch<C>,
        calls: usize,
    ) -> Result<(), Stop> {
        let DecidedBatch { tried, times, lines, .. } = decided;
        let batch = match tried {
            Tried::Batch(Some(batch)) => batch,
            // This batch has no calls. It has expired sessions on the fork, so the log must have it, too.
            Tried::Discarded(Some(batch)) => return leadership.submit(batch, 0, Duration::ZERO).await,
            Tried::Batch(None) | Tried::Discarded(None) | Tried::Needs(_) => return Ok(()),
        };
        let proposer = leadership.proposer;
        if self.call_timer.is_timing() && proposer.node.options.audit {
            timing::keep_notes(&batch, &times.laps, lines, &proposer.node.activity);
        }
        self.note_payers(leadership.store(), &batch);
        proposer.patch_sizes.record(&batch);
        self.touch_rooms(leadership.store(), &batch);
        leadership.send_decisions(&batch, &mut self.intake.wanted);
        leadership.submit(batch, calls, times.took).await
    }

    /// Notes the rooms that the actions of `batch` have changed. `store` is the state after that batch.
    fn touch_rooms(&mut self, store: &Store<C>, batch: &Batch<C>) {
        let Some(access) = store.container().rooms() else {
            self.planner.touch(None);
            return;
        };
        for record in batch.records.iter() {
            let Record::Call { verdict: Verdict::Action(action), .. } = record else { continue };
            for room in changed_rooms(access, action) {
                self.planner.touch(Some(room.clone()));
                if access.contains(store.state(), room) {
                    self.scheduler.rooms_mut().change(room, || encoded_length(&**action));
                } else {
                    self.scheduler.rooms_mut().leave(room);
                }
            }
        }
    }
}
