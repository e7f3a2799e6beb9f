//! Carries out the scheduler's decisions: prepares the rooms of the calls that may run, and has their batch built.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::level::PARTS_NEED_LEVEL;
use conflux_core::room_access::changed_rooms;
use conflux_core::sleep::{Ran, Transition, TrialState, Tried, unreadable};
use conflux_core::{Batch, Container, Record, Refusal, Request, RoomName, Stamps, Store, Verdict};

use crate::node::propose::Proposer;
use crate::node::propose::intake::{CallKey, Intake, Selected, encoded_length, key_of, maker_of, payer_of, room_of};
use crate::node::propose::leadership::{Decided, Draw, Leadership, Work};
use crate::node::propose::loads::{BATCH_BYTES, BATCH_ROOMS};
use crate::node::propose::plan::Now;
use crate::node::propose::planner::Planner;
use crate::node::propose::room_sizes::{Measuring, json_length};
use crate::node::propose::sleep::{BUSY_PAUSE, Sleep, flush_pause, is_disk_full, may_precede_call};
use crate::node::propose::timing::{self, CallTimer};
use crate::node::propose::trials::{Called, Calls, Objection, Review, Trials, is_awake, remember};
use crate::node::scheduler::{Facts, Maker, Scheduler, Unloaded};
use crate::stop::Stop;

/// The leader receives no further calls while it keeps this many.
pub(super) const WAITING_MAX: usize = 4096;

/// The state that lasts for a whole term as the leader, across its working copies of the state.
pub(super) struct Term<C: Container> {
    pub(super) scheduler: Scheduler,
    pub(super) planner: Planner<C::Method>,
    pub(super) sleep: Sleep<C>,
    pub(super) measuring: Measuring,
    /// Whether a call has reached another room. Until then, calls are not copied for a second run.
    pub(super) has_reached: bool,
    /// These three belong to the present working copy.
    pub(super) intake: Intake<C>,
    pub(super) trials: Trials,
    call_timer: CallTimer,
}

/// The sleeping rooms that a batch's calls see, and the copy of the state that has them.
pub(super) type Sleepers<'a, C> = Option<(&'a [(RoomName, Transition)], TrialState<C>)>;

/// The calls of a run that was discarded, each with the objection to it.
pub(super) type Objected = Vec<(Ran, Option<Objection>)>;

pub(super) fn now_of<C: Container>(leadership: &Leadership<'_, C>) -> Now {
    Now { instant: leadership.proposer.node.now(), stamps: leadership.stamps() }
}

impl<C: Container> Term<C> {
    pub(super) fn new(proposer: &Proposer) -> Self {
        let Proposer { node, effects, attendance, .. } = proposer;
        let settings = &node.options.settings;
        Term {
            scheduler: Scheduler::new(settings.rooms_max(), settings.room_bytes_max()),
            planner: Planner::new(effects.clone(), attendance.clone(), node.published.news_now().generation),
            sleep: Sleep::new(settings),
            measuring: Measuring::default(),
            has_reached: false,
            intake: Intake::default(),
            trials: Trials::default(),
            call_timer: CallTimer::default(),
        }
    }

    /// Starts on a new working copy of the state.
    pub(super) fn begin(&mut self, leadership: &Leadership<'_, C>) {
        self.planner.restart(leadership.store());
        self.call_timer = CallTimer::new(&**leadership.store().container());
    }

    /// Drops everything that describes the working copy of the state.
    pub(super) fn end(&mut self, leadership: &Leadership<'_, C>) {
        self.sleep.restart(leadership.applied == leadership.handed_in);
        self.scheduler.rooms.restart();
        (self.intake, self.trials) = Default::default();
    }

    /// Takes the waiting calls that go into the next batch, and starts to read the rooms that others wait for.
    pub(super) fn select(&mut self, leadership: &Leadership<'_, C>) -> Selected<C> {
        let store = leadership.store();
        let node = &leadership.proposer.node;
        let Term { scheduler, intake, trials, .. } = &mut *self;
        let container = &**store.container();
        let instant = node.now();
        let mut facts = Facts {
            rooms: store.room_count().unwrap_or(0),
            has_sleepers: store.sleeping().count() > 0,
            is_disk_full: is_disk_full(store),
            is_queue_full: intake.requests.len() >= WAITING_MAX,
            has_lost_rooms: false,
        };
        if trials.has_parked() {
            intake.attach_trials(|request, user| trials.unpark(call_of(container, request)?, user));
        }
        let targets = intake.rooms_of_effects(container);
        let is_plain = targets.is_empty() && !intake.has_waited();
        if intake.requests.is_empty() || (is_plain && scheduler.admits_all(intake.requests.len(), facts, instant)) {
            return intake.select_all();
        }
        for room in targets {
            if scheduler.rooms.must_measure(&room, 0) {
                scheduler.rooms.set_size(&room, json_length(container, store.state(), &room), instant);
            }
        }
        facts.has_lost_rooms = self.sleep.failure.is_some() && node.has_lost_rooms();
        let absent = self.absent_rooms(store);
        let scheduler = &mut self.scheduler;
        let intake = &mut self.intake;
        let asks = intake.asks(store, &absent, scheduler.has_pauses(), instant);
        let schedule = scheduler.schedule(&asks, leadership.batch_calls_max, facts, instant);
        self.sleep.read_called(&schedule.reads, store, &mut scheduler.rooms, now_of(leadership));
        let delays = &leadership.proposer.meters.delays;
        intake.select(schedule, instant, |delay| delays.record(&node.me().name, delay, instant))
    }

    /// Returns, for each waiting call, the other rooms that are not in the state, and that it or a timer before it needs.
    fn absent_rooms(&self, store: &Store<C>) -> Vec<Vec<RoomName>> {
        let absent = |request| {
            let reached = self.intake.trial(request).map_or(&[][..], |trial| &trial.rooms);
            let timers = room_of(&**store.container(), request).into_iter().chain(reached);
            let needed = reached.iter().chain(timers.flat_map(|room| self.trials.before_timer(room)));
            needed.filter(|room| !is_awake(store, room)).cloned().collect()
        };
        if self.has_reached { self.intake.requests.iter().map(absent).collect() } else { Vec::new() }
    }

    /// Returns the rooms of the calls that are to run, if anything depends on them.
    pub(super) fn called(&self, leadership: &Leadership<'_, C>, requests: &[Request<C>]) -> Called {
        let store = leadership.store();
        let mut called = Called::new();
        if self.planner.has_plans() || store.sleeping().count() > 0 || self.sleep.limit(store).is_some() {
            for (request, user) in requests.iter().map(|request| (request, self.intake.user(request))) {
                let reached = user.and_then(|user| user.trial.as_ref()).map_or(&[][..], |trial| &trial.rooms);
                for room in room_of(&**store.container(), request).into_iter().chain(reached) {
                    if user.is_none_or(|it| it.refusal.is_none()) && !called.contains_key(room) {
                        called.insert(room.clone(), user.and_then(payer_of));
                    }
                }
            }
        }
        called
    }

    /// Returns the loads of the `called` rooms that sleep.
    pub(super) fn loads_of(&self, called: &Called) -> Vec<(RoomName, Transition)> {
        let load = |room: &RoomName| Some((room.clone(), self.scheduler.rooms.sleeper(room)?.load.clone()));
        called.keys().filter_map(load).collect()
    }

    /// Proposes the sleeps that are due, and the loads of the `needed` rooms and of those that the leader's own work needs. The
    /// `called` rooms stay awake. Returns `false` if one of them could not be loaded.
    pub(super) async fn move_rooms(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        called: &Called,
        needed: &BTreeSet<RoomName>,
    ) -> Result<bool, Stop> {
        let proposer = leadership.proposer;
        let store = leadership.store();
        let now = now_of(leadership);
        let rooms = &mut self.scheduler.rooms;
        let has_sleepers = store.sleeping().count() > 0;
        let Some(access) = store.container().rooms().filter(|_| self.sleep.limit(store).is_some() || has_sleepers)
        else {
            return Ok(true);
        };
        if !rooms.is_ordered {
            rooms.order(&access.names(store.state()));
        }
        let mut loads = BTreeSet::from_iter(rooms.loadable().cloned());
        for room in called.keys() {
            match rooms.sleeper(room) {
                // A due timer runs before the room's calls. After an upgrade, only the loaded room shows whether it has one.
                Some(sleeper) => {
                    let (Transition::Sleep(row) | Transition::Load { row, .. }) = &sleeper.load;
                    let is_due = row.alarms.timer.is_some_and(|due| may_precede_call(due, now.stamps));
                    if is_due || sleeper.is_unswept || needed.contains(room) {
                        loads.insert(room.clone());
                    }
                }
                None if access.contains(store.state(), room) => rooms.called(room),
                // Without a read, the call could create a sleeping room again.
                None if has_sleepers && rooms.found(room).is_none() && !bugs::is(Bug::UnreadMeansMissing) => {
                    return Ok(false);
                }
                None => {}
            }
        }
        let awake = BTreeSet::from_iter(called.keys().cloned());
        let mut transitions =
            self.sleep.sleeps((loads.len(), &awake), (proposer, store), (rooms, &mut self.planner), now);
        let pause = flush_pause(proposer.node.engine.backlog(), transitions.len());
        transitions
            .extend(loads.into_iter().filter_map(|room| Some((room.clone(), rooms.sleeper(&room)?.load.clone()))));
        let until = (!pause.is_zero()).then(|| now.instant + pause);
        self.scheduler.paused_until = self.scheduler.paused_until.max(until);
        let mut rest = &transitions[..];
        let mut most = BATCH_ROOMS;
        let mut are_loaded = true;
        while !rest.is_empty() {
            let mut bytes = 0;
            let length = rest.iter().take(most).take_while(|(_, transition)| {
                let (Transition::Sleep(row) | Transition::Load { row, .. }) = transition;
                bytes += row.bytes.len();
                bytes - row.bytes.len() < 2 * BATCH_BYTES
            });
            let (part, later) = rest.split_at(length.count());
            match (leadership.propose_transitions(part).await?, part) {
                (Ok(()), _) => {
                    for (room, transition) in part.iter() {
                        self.follow(room, transition, called, now);
                    }
                }
                (Err(_), [(room, Transition::Sleep(_))]) => self.scheduler.rooms.hold(room, now.instant + BUSY_PAUSE),
                (Err(why), [(room, _)]) => {
                    let error = unreadable(room, why);
                    self.sleep.miss(Unloaded::of_container(error.clone()), now);
                    self.scheduler.rooms.fail_load(room, error, now.instant);
                    are_loaded &= !called.contains_key(room);
                }
                // Find the room that the container cannot read.
                (Err(_), _) => {
                    most = part.len() / 2;
                    continue;
                }
            }
            rest = later;
        }
        Ok(are_loaded)
    }

    fn follow(&mut self, room: &RoomName, transition: &Transition, called: &Called, now: Now) {
        self.planner.touch(Some(room.clone()));
        match transition {
            Transition::Sleep(row) => {
                self.scheduler.rooms.leave(room);
                self.sleep.note_sleep(room, row);
            }
            Transition::Load { row, .. } => {
                if let Some(Some(payer)) = called.get(room) {
                    self.scheduler.charge_load(*payer, row.bytes.len(), now.instant);
                }
                self.scheduler.enter(room, called.contains_key(room), now.instant);
            }
        }
    }

    /// Runs the methods of `requests`. If the run is discarded, returns its calls, whose details then have their trials.
    pub(super) fn decide(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        (requests, calls): (Vec<Request<C>>, Calls<'_>),
        (sleepers, draw): (Sleepers<'_, C>, &mut Draw),
        stamps: Stamps,
    ) -> Result<(Decided<C>, Objected), Stop> {
        let scheduler = &self.scheduler;
        let planner = &self.planner;
        let Intake { first_tries, user_calls, .. } = &self.intake;
        let is_required =
            leadership.proposer.node.options.audit || user_calls.values().any(|it| payer_of(it).is_some());
        let is_timed = self.call_timer.begin(&**leadership.store().container(), &requests, is_required);
        let (loads, trial) = sleepers.unzip();
        let now = Now { instant: leadership.proposer.node.now(), stamps };
        let review = Review { scheduler, planner, user_calls, loads: loads.unwrap_or_default(), calls, now };
        let mut reviewed = Objected::new();
        let accepts = &mut |store: &Store<C>, ran: &[Ran]| {
            reviewed = ran.iter().cloned().zip(review.objections(store, ran)).collect();
            reviewed.iter().all(|(_, objection)| objection.is_none())
        };
        let work = Work { requests, users: (first_tries, user_calls), is_timed, trial, draw, accepts };
        let decided = leadership.decide(work, stamps)?;
        self.has_reached |= !reviewed.is_empty();
        if !matches!(decided.tried, Tried::Discarded(_)) {
            let reached = reviewed.iter().flat_map(|(ran, _)| &ran.reached);
            for room in reached.filter(|room| is_awake(leadership.store(), room)) {
                self.scheduler.rooms.called(room);
            }
            return Ok((decided, Vec::new()));
        }
        for (ran, objection) in &reviewed {
            if matches!(objection, Some(Objection::Fails(message)) if message == PARTS_NEED_LEVEL) {
                leadership.proposer.upgrades.hasten_level();
            }
            remember(self.intake.user_calls.entry(ran.call).or_default(), ran, objection.as_ref());
        }
        Ok((decided, reviewed))
    }

    /// Charges a discarded run, which `took` this long, to the `requests` that have caused that.
    pub(super) fn charge_discard(
        &mut self,
        leadership: &Leadership<'_, C>,
        (requests, objected): (&[Request<C>], &Objected),
        took: Duration,
    ) {
        let causes = BTreeSet::from_iter(objected.iter().filter(|(_, it)| it.is_some()).map(|(ran, _)| ran.call));
        let time = took / causes.len().max(1) as u32;
        let now = leadership.proposer.node.now();
        for request in requests.iter().filter(|request| key_of(request).is_some_and(|call| causes.contains(&call))) {
            let user = self.intake.user(request);
            self.scheduler.charge_call(user.and_then(payer_of), || maker_of(user, || 0), time, now);
            if let Some(room) = room_of(&**leadership.store().container(), request) {
                self.scheduler.charge_room(room, 1, time, now);
            }
        }
    }

    /// Keeps the trials of those `requests` that will be made again, because they were logged as void or not at all.
    pub(super) fn park(&mut self, leadership: &Leadership<'_, C>, requests: &[Request<C>]) {
        for (request, (session, number)) in requests.iter().filter_map(|it| Some((it, key_of(it)?))) {
            if let Some(user) = self.intake.user_calls.get_mut(&(session, number)).filter(|user| user.trial.is_some())
                && (user.refusal == Some(Refusal::Later) || leadership.fork.next(session) <= Some(number))
                && let Some(call) = call_of(&**leadership.store().container(), request)
            {
                self.trials.park(call, user, leadership.proposer.node.now());
            }
        }
    }

    /// Charges the calls of a batch, notes the rooms that it has changed, and proposes it.
    pub(super) async fn submit(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        Decided { tried, took, stalled, laps, lines }: Decided<C>,
        Summary { calls, loaded, is_own }: Summary,
    ) -> Result<(), Stop> {
        let batch = match tried {
            Tried::Batch(Some(batch)) => batch,
            Tried::Discarded(Some(batch)) => return leadership.submit(batch, 0, Duration::ZERO).await,
            _ => return Ok(()),
        };
        let proposer = leadership.proposer;
        if self.call_timer.is_timing() {
            let users = (!is_own).then_some(&self.intake.user_calls);
            let charged = (&mut self.scheduler, &*proposer.usage);
            self.call_timer.end((&batch, took, stalled), (&laps, &loaded), users, charged, proposer.node.now());
            if proposer.node.options.audit {
                timing::keep_notes(&batch, &laps, lines, &proposer.node.activity);
            }
        }
        self.touch_rooms(leadership, &batch);
        leadership.send_decisions(&batch, &mut self.intake.wanted);
        leadership.submit(batch, calls, took).await
    }

    /// Notes the rooms that the actions of `batch` have changed.
    fn touch_rooms(&mut self, leadership: &Leadership<'_, C>, batch: &Batch<C>) {
        let store = leadership.store();
        let Some(rooms) = store.container().rooms() else { return self.planner.touch(None) };
        for record in batch.records.iter() {
            let Record::Call { verdict: Verdict::Action(action), .. } = record else { continue };
            for room in changed_rooms(rooms, action) {
                self.planner.touch(Some(room.clone()));
                match rooms.contains(store.state(), room) {
                    true => self.scheduler.rooms.change(room, || encoded_length(&**action)),
                    false => self.scheduler.rooms.leave(room),
                }
            }
        }
    }

    /// Asks nodes to resend the calls left undecided because the container ended a batch early. `asked` has the last call
    /// of each session in it. Returns whether it did.
    pub(super) fn call_back(&mut self, leadership: &Leadership<'_, C>, asked: &[CallKey]) -> bool {
        let mut has_asked = false;
        // With a damaged state, all nodes resend at the next fork.
        for (key, last) in asked.iter().filter(|_| !leadership.fork.is_damaged()) {
            if leadership.fork.next(*key).is_some_and(|next| next > *last) {
                continue;
            }
            self.intake.drop_session(*key);
            if let Some(session) = leadership.store().sessions().get(*key) {
                leadership.expect(session.id(), session.next());
                has_asked = true;
            }
        }
        has_asked
    }

    /// Charges the rooms that were read for a trial, whose copy of the state `took` this long to build.
    pub(super) fn charge_trial(&mut self, loads: &[(RoomName, Transition)], called: &Called, took: Duration, now: Now) {
        let bytes = |load: &Transition| load.loaded().map_or(0, |state| state.len());
        let total = loads.iter().map(|(_, load)| bytes(load)).sum::<usize>().max(1);
        for (room, load) in loads {
            let payer = called[room];
            let time = took.mul_f64(bytes(load) as f64 / total as f64);
            self.scheduler.charge_call(payer, || Maker::Operator, time, now.instant);
            self.scheduler.charge_room(room, 1, time, now.instant);
        }
    }
}

fn call_of<'a, C: Container>(container: &C, request: &'a Request<C>) -> Option<(&'a RoomName, &'a C::Method)> {
    let Request::Call { method, .. } = request else { return None };
    Some((room_of(container, request)?, method))
}

/// Describes the calls of a batch.
pub(super) struct Summary {
    pub(super) calls: usize,
    /// The rooms that a trial has caused to be loaded. They pay for both runs of their methods.
    pub(super) loaded: BTreeSet<RoomName>,
    /// Whether the leader has made them by itself.
    pub(super) is_own: bool,
}

/// Returns the last call number of each consecutive run of calls from one session.
pub(super) fn asked<C: Container>(requests: &[Request<C>]) -> Vec<CallKey> {
    let mut runs: Vec<CallKey> = Vec::new();
    for (session, number) in requests.iter().filter_map(key_of) {
        match runs.last_mut() {
            Some((last, latest)) if *last == session => *latest = number,
            _ => runs.push((session, number)),
        }
    }
    runs
}
