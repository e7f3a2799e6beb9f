//! Keeps the leader's [`Plan`] for every room whose state asks for something, and orders the rooms by their next call.
//!
//! A container without rooms is the single room `None`. The plans describe the leader's fork. A room
//! is asked again only after it has changed, so the work for a batch does not depend on the number of rooms.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::Alarms;
use conflux_core::text::one_line;
use conflux_core::{Agenda, Container, Failure, Payload, RoomName, Store, agendas_since, panics};
use serde_json::Value;
use tokio::time::Instant;

use crate::base::usage::Usage;
use crate::node::effects::{EffectRunner, Finished};
use crate::node::presence::Attendance;
use crate::node::propose::job_board::JobBoard;
use crate::node::propose::job_plans::JobPlans;
use crate::node::propose::open_effects::{NewEffect, OpenEffects};
use crate::node::propose::plan::{Now, Outlook, OwnCallJob, PauseCause, Plan, Repeated};
use crate::node::propose::timer_budget::{Try, key};
use crate::node::propose::timing::{self, HookTimes, SlowHooks};
use crate::node::scheduler::{BATCH_TIME_MAX, Hold};

pub(super) type Room = Option<RoomName>;

/// The number of rooms that a new leader asks between two batches.
const BACKGROUND_ROOMS: usize = 128;

/// Quicker hooks cost nothing, because each run follows a change, which has had its payer.
const HOOKS_FREE_TIME: Duration = Duration::from_millis(4);

/// A call of the leader that has reached a held room, or has waited long for a table, is tried again after this time.
const RELEASE_PAUSE: Duration = Duration::from_secs(1);

/// A call that the leader makes by itself.
pub(super) struct OwnCall<M> {
    pub(super) room: Room,
    pub(super) job: OwnCallJob,
    pub(super) method: M,
}

/// How many calls the leader may make for a room in the next batch.
pub(super) enum Admission {
    AtMost(usize),
    /// The room's calls wait for other rooms, and are offered again.
    NotYet,
    Held(Hold),
}

/// Whether a room can go to sleep.
pub(super) enum Readiness {
    /// The room's plan is not current.
    Unknown,
    /// The room has work for the leader, or will have some soon.
    Busy,
    /// The room can sleep until one of these alarms.
    Ready(Alarms),
}

/// How much of their agendas rooms are asked for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AgendaExtent {
    Whole,
    /// The room's lists were long, and are read again only after a pause. Its timer must always be current.
    TimerOnly,
}

/// Lasts for one term as the leader. It outlives the forks, so that a call that made one fork
/// unusable is not retried at once on the next, and running effects are not started again.
pub(super) struct Planner<M> {
    effects: Arc<EffectRunner>,
    attendance: Arc<Attendance>,
    plans: BTreeMap<Room, Plan<M>>,
    pub(super) jobs: JobPlans<M>,
    /// The rooms that were not asked on this fork yet. Their plans are not used.
    unplanned: BTreeSet<Room>,
    /// Where the background work continues, so that frequent new forks starve no room.
    asked_last: Room,
    /// The rooms to ask before the next batch.
    changed: BTreeSet<Room>,
    /// The rooms without a plan whose users have changed. They may sleep.
    pub(super) visited: BTreeSet<RoomName>,
    /// The changed rooms whose long lists are read later.
    deferred: BTreeSet<(Instant, Room)>,
    /// The rooms whose effects have further parts to list. They take turns, and the next may continue at `continue_at`.
    unfinished: VecDeque<Room>,
    continue_at: Instant,
    /// New effects, each with the number of batches that must be applied before it runs.
    uncommitted: VecDeque<(u64, NewEffect)>,
    /// Indexes of the plans' [`Outlook`]s.
    by_instant: BTreeSet<(Instant, Room)>,
    by_wall_clock: BTreeSet<(u64, Room)>,
    with_problem: BTreeSet<Room>,
    awaiting_elapsed: usize,
    failing_wakes: usize,
    failing_presences: usize,
    slow_hooks: SlowHooks,
    /// Until when only the timers that other calls wait for may run.
    yields_until: Option<Instant>,
}

impl<M> Drop for Planner<M> {
    fn drop(&mut self) {
        self.effects.reset(0);
        self.attendance.reset(false);
    }
}

impl<M: Payload + Clone> Planner<M> {
    pub(super) fn new(
        effects: Arc<EffectRunner>,
        attendance: Arc<Attendance>,
        board: JobBoard,
        generation: u64,
    ) -> Planner<M> {
        effects.reset(generation);
        attendance.reset(true);
        Planner {
            effects,
            attendance,
            plans: BTreeMap::new(),
            jobs: JobPlans::new(board),
            unplanned: BTreeSet::new(),
            asked_last: None,
            changed: BTreeSet::new(),
            visited: BTreeSet::new(),
            deferred: BTreeSet::new(),
            unfinished: VecDeque::new(),
            continue_at: Instant::now(),
            uncommitted: VecDeque::new(),
            by_instant: BTreeSet::new(),
            by_wall_clock: BTreeSet::new(),
            with_problem: BTreeSet::new(),
            awaiting_elapsed: 0,
            failing_wakes: 0,
            failing_presences: 0,
            slow_hooks: SlowHooks::default(),
            yields_until: None,
        }
    }

    /// Starts on a new fork.
    pub(super) fn restart<C: Container<Method = M>>(&mut self, store: &Store<C>) {
        let names = store.container().rooms().map(|rooms| rooms.names(store.state()));
        self.unplanned = match names {
            Some(names) => names.into_iter().map(Some).collect(),
            None => BTreeSet::from([None]),
        };
        // The plans keep their backoffs and running effects, but make no call until their rooms have been asked again. That
        // includes the rooms that this fork lacks, whose effects must be closed.
        for room in Vec::from_iter(self.plans.keys().cloned()) {
            self.set_outlook(&room, Outlook::default());
            self.unplanned.insert(room);
        }
        self.unplanned.extend(self.jobs.restart().into_iter().map(Some));
        for plan in self.plans.values_mut() {
            plan.list_at = None;
            plan.effects.restart();
        }
        self.uncommitted.clear();
        self.deferred.clear();
        self.unfinished.clear();
        self.changed.clear();
        self.visited = self.attendance.visited();
    }

    /// Clears the backoffs and rate limits, because an upgrade may have fixed a failing call.
    pub(super) fn forget_backoffs(&mut self, now: Instant) {
        self.slow_hooks = SlowHooks::default();
        self.jobs.forget_backoffs(now);
        for plan in self.plans.values_mut() {
            plan.timer = Repeated::default();
            plan.upkeep = Repeated::default();
            plan.hold = None;
            plan.effects.forget_backoffs(now);
        }
    }

    /// Returns whether any room may ask for something.
    pub(super) fn has_plans(&self) -> bool {
        !self.plans.is_empty() || !self.unplanned.is_empty() || !self.changed.is_empty()
    }

    /// Returns whether the lists of a changed room are still to be read, after the pause that follows a long or slow listing.
    pub(super) fn has_unlisted(&self) -> bool {
        !self.deferred.is_empty() || !self.unfinished.is_empty()
    }

    pub(super) fn awaits_elapsed(&self) -> bool {
        self.awaiting_elapsed > 0
    }

    pub(super) fn is_wake_failing(&self) -> bool {
        self.failing_wakes > 0
    }

    pub(super) fn is_presence_failing(&self) -> bool {
        self.failing_presences > 0
    }

    pub(super) fn slow_hook(&self) -> Option<String> {
        self.slow_hooks.problem()
    }

    pub(super) fn problem(&self) -> Option<String> {
        let Some(room) = self.with_problem.first() else { return self.jobs.problem() };
        let problem = self.plans.get(room)?.outlook.problem.as_ref()?;
        Some(match (room, self.with_problem.len() - 1) {
            (None, _) => problem.clone(),
            (Some(room), 0) => format!("room {room:?}: {problem}"),
            (Some(room), more) => format!("room {room:?} (and {more} more): {problem}"),
        })
    }

    /// Records that an action has changed a room.
    pub(super) fn touch(&mut self, room: Room) {
        self.changed.insert(room);
    }

    /// Returns whether a room can go to sleep. If that is not known yet, it has the room asked.
    pub(super) fn readiness_to_sleep(&mut self, room: &RoomName, now: Now, timer_near: Duration) -> Readiness {
        let room = Some(room.clone());
        if self.unplanned.contains(&room) || self.changed.contains(&room) {
            self.changed.insert(room);
            return Readiness::Unknown;
        }
        match self.plans.get(&room) {
            Some(plan) => plan.alarms(now, timer_near).map_or(Readiness::Busy, Readiness::Ready),
            None => Readiness::Ready(Alarms::default()),
        }
    }

    /// Has `rooms` asked next, if they were not asked yet. Returns whether there are such rooms.
    pub(super) fn ask_now(&mut self, rooms: &BTreeSet<Room>) -> bool {
        let unplanned = rooms.intersection(&self.unplanned);
        self.changed.extend(unplanned.clone().cloned());
        unplanned.count() > 0
    }

    /// Has some more of the rooms asked that were not asked yet.
    pub(super) fn ask_some(&mut self) {
        let in_turn = self.unplanned.range(&self.asked_last..).chain(self.unplanned.range(..&self.asked_last));
        let is_forgotten = |room: &&Room| room.is_some() && bugs::is(Bug::IdleRoomsForgotten);
        let rooms: Vec<Room> = in_turn.take(BACKGROUND_ROOMS).filter(|room| !is_forgotten(room)).cloned().collect();
        if let Some(last) = rooms.last() {
            self.asked_last.clone_from(last);
        }
        self.changed.extend(rooms);
    }

    /// Takes in finished effects and users who arrived or left. Returns whether there are rooms to [`ask`](Self::ask).
    pub(super) fn collect_changes(&mut self, now: Now) -> bool {
        let mut rooms = self.attendance.take_changed();
        for room in &rooms {
            if let Some(Plan { presence: Some(presence), arrived, left, .. }) = self.plans.get_mut(room) {
                (*arrived, *left) = self.attendance.differences(room, &presence.users);
            } else {
                self.visited.extend(room.clone());
            }
        }
        for Finished { ticket, room, id, outcome } in self.effects.take_finished() {
            if self.plans.get_mut(&room).is_some_and(|plan| plan.effects.finish(ticket, id, outcome, now.instant)) {
                rooms.insert(room);
            }
        }
        for room in &rooms {
            self.update_outlook(room, now);
        }
        while self.deferred.first().is_some_and(|(at, _)| *at <= now.instant) {
            self.changed.extend(self.deferred.pop_first().map(|(_, room)| room));
        }
        // Only one backlog is continued at a time.
        if self.continue_at <= now.instant {
            self.changed.extend(self.unfinished.pop_front());
        }
        !self.changed.is_empty()
    }

    /// Returns whether [`ask`](Self::ask) may list a backlog of effects. Most of that work is outside the container's
    /// code, which therefore cannot report it as long.
    pub(super) fn may_list_backlog(&self, now: Now) -> bool {
        let lists_backlog =
            |plan: &Plan<M>| plan.effects.is_backlog() && plan.list_at.is_none_or(|at| at <= now.instant);
        self.changed.iter().any(|room| self.unplanned.contains(room) || self.plans.get(room).is_some_and(lists_backlog))
    }

    /// Updates the plans of the changed rooms from `store`, which is the result of the first `batches` batches on this
    /// fork. Returns the rooms whose hooks were slow, each with their time.
    pub(super) fn ask<C: Container<Method = M>>(
        &mut self,
        store: &Store<C>,
        batches: u64,
        usage: &Usage,
        now: Now,
    ) -> Vec<(Room, Duration)> {
        let mut costs = Vec::new();
        let mut whole = Vec::new();
        let mut timer_only = Vec::new();
        for room in std::mem::take(&mut self.changed) {
            self.unplanned.remove(&room);
            let named = store.container().rooms().zip(room.as_ref());
            let has_left_state = named.is_some_and(|(rooms, room)| !rooms.contains(store.state(), room));
            let list_at = self.plans.get(&room).and_then(|plan| plan.list_at).filter(|at| *at > now.instant);
            let is_held = room.as_ref().is_some_and(|room| store.holds().contains(room));
            if has_left_state || is_held {
                match &room {
                    Some(room) if is_held => self.jobs.pause(room, now),
                    Some(room) => self.jobs.update(room, Vec::new(), batches, now),
                    None => {}
                }
                // An empty agenda closes the room's effects, and removes its plan.
                self.update(&room, Agenda::default(), false, Some(Duration::ZERO), batches, now);
            } else if let Some(at) = list_at {
                self.deferred.insert((at, room.clone()));
                timer_only.push(room);
            } else {
                whole.push(room);
            }
        }

        let mut longest = HookTimes::default();
        for (rooms, extent) in [(whole, AgendaExtent::Whole), (timer_only, AgendaExtent::TimerOnly)] {
            let agendas = self.agendas(store, &rooms, extent, usage, now);
            let mut rooms = rooms.into_iter();
            for ((mut agenda, times), room) in agendas.into_iter().zip(&mut rooms) {
                // The parts of a backlog are slow by their size, which the container cannot help.
                if !agenda.listing.has_more {
                    longest = std::array::from_fn(|hook| longest[hook].max(times[hook]));
                    let time = times.iter().sum();
                    if time >= HOOKS_FREE_TIME {
                        costs.push((room.clone(), time));
                    }
                }
                let [_wake, lists @ ..] = times;
                let listed_in = (extent == AgendaExtent::Whole).then(|| lists.iter().sum());
                let jobs = std::mem::take(&mut agenda.jobs);
                let has_jobs = !jobs.is_empty();
                if let Some(room) = &room {
                    self.jobs.update(room, jobs, batches, now);
                }
                self.update(&room, agenda, has_jobs, listed_in, batches, now);
            }
            // The container stopped after a slow room. The others must not delay calls, unless they are called.
            for room in rooms {
                self.set_outlook(&room, Outlook::default());
                self.unplanned.insert(room);
            }
        }
        self.slow_hooks.observe(longest);
        costs
    }

    /// Runs the container's hooks for `rooms`, and returns each agenda with the times that it took. The container may stop
    /// before the last room.
    fn agendas<C: Container<Method = M>>(
        &self,
        store: &Store<C>,
        rooms: &[Room],
        extent: AgendaExtent,
        usage: &Usage,
        now: Now,
    ) -> Vec<(Agenda<M>, HookTimes)> {
        if rooms.is_empty() {
            return Vec::new();
        }
        let bookmarks = Vec::from_iter(rooms.iter().map(|room| self.plans.get(room)?.effects.bookmark.clone()));
        let (agendas, laps) = timing::timed(BATCH_TIME_MAX, || {
            let asked = (rooms, extent == AgendaExtent::Whole);
            agendas_since(&**store.container(), &**store.state(), asked, &bookmarks, store.stamps().elapsed)
        });
        // A container need not report its times.
        let mut times = timing::by_room(&laps);
        times.resize(agendas.len(), HookTimes::default());
        usage.record(now.instant, |period| {
            for (room, times) in rooms.iter().zip(&times) {
                if let Some(room) = room {
                    period.rooms.add(room, times.iter().sum());
                }
            }
        });
        agendas.into_iter().zip(times).collect()
    }

    /// Takes in a room's agenda, without its jobs. `listed_in` is the time that its lists took, or `None` if it has only the timer.
    fn update(
        &mut self,
        room: &Room,
        mut agenda: Agenda<M>,
        has_jobs: bool,
        listed_in: Option<Duration>,
        batches: u64,
        now: Now,
    ) {
        // A container without rooms cannot end.
        if room.is_none() {
            agenda.is_ended = Ok(false);
        }
        if !self.plans.contains_key(room) && agenda.is_empty() && !has_jobs {
            return;
        }
        let new_plan = || Plan::new(OpenEffects::new(self.effects.clone(), room.clone()));
        let plan = self.plans.entry(room.clone()).or_insert_with(new_plan);
        let Agenda { wake, effects, listing, presence, is_ended, .. } = agenda;
        plan.set_wake(wake, now);
        plan.has_jobs = has_jobs;
        plan.is_listed = false;
        if let Some(took) = listed_in {
            let failure = presence.as_ref().err().or(is_ended.as_ref().err()).or(listing.failed_timer.as_ref());
            plan.list_problem = failure.map(|failure| one_line(&failure.to_string()).into_owned());
            // A container that returns a bookmark lists only changes, whose cost does not grow with the list.
            let whole = effects.as_ref().ok().filter(|_| listing.bookmark.is_none());
            let length = whole.map_or(0, |effects| effects.len() + listing.invalid.len());
            // A new effect must not run before the state that lists it is committed.
            let new = plan.effects.update(effects, listing, now.instant);
            self.uncommitted.extend(new.into_iter().map(|new| (batches, new)));
            plan.presence = presence.unwrap_or_default();
            (plan.arrived, plan.left) = match &plan.presence {
                Some(presence) => self.attendance.differences(room, &presence.users),
                None => Default::default(),
            };
            plan.is_ended = is_ended.unwrap_or_default();
            plan.end_listing(length, took, Instant::now());
            if let Some(at) = plan.list_at.filter(|_| plan.effects.has_more) {
                // A room that was listed because it changed goes to the back, too.
                self.unfinished.retain(|other| other != room);
                self.unfinished.push_back(room.clone());
                self.continue_at = self.continue_at.max(at);
            }
        }
        self.update_outlook(room, now);
        // The single room keeps its plan, and with it the rate limit of its timers.
        if room.is_some() && self.plans[room].is_empty() {
            self.plans.remove(room);
        }
    }

    /// Runs the effects that were listed by a committed state. `applied` counts this fork's applied batches.
    pub(super) fn start_effects(&mut self, applied: u64, now: Now) {
        let is_committed = |(batches, _): &mut (u64, _)| *batches <= applied || bugs::is(Bug::EffectBeforeCommit);
        while let Some((_, new)) = self.uncommitted.pop_front_if(is_committed) {
            if let Some(plan) = self.plans.get_mut(&new.call.room) {
                plan.effects.start(new, now.stamps.elapsed);
            }
        }
    }

    /// Indexes a room under its present outlook, or has it asked first if its plan belongs to an earlier fork.
    fn update_outlook(&mut self, room: &Room, now: Now) {
        if self.unplanned.contains(room) {
            self.changed.insert(room.clone());
        } else if let Some(plan) = self.plans.get_mut(room) {
            let outlook = plan.next_outlook(now);
            self.set_outlook(room, outlook);
        }
    }

    /// Replaces a room's outlook, and moves the room in the indexes.
    fn set_outlook(&mut self, room: &Room, new: Outlook) {
        let Some(plan) = self.plans.get_mut(room).filter(|plan| plan.outlook != new) else { return };
        let old = std::mem::replace(&mut plan.outlook, new);
        let new = &plan.outlook;

        if let Some(at) = old.at {
            let was_indexed = self.by_instant.remove(&(at, room.clone()));
            debug_assert!(was_indexed, "a room is indexed under its instant");
        }
        if let Some(at) = old.time_ms {
            let was_indexed = self.by_wall_clock.remove(&(at, room.clone()));
            debug_assert!(was_indexed, "a room is indexed under its wall-clock time");
        }
        if old.problem.is_some() {
            self.with_problem.remove(room);
        }
        self.awaiting_elapsed -= usize::from(old.awaits_elapsed);
        self.failing_wakes -= usize::from(old.is_wake_failing);
        self.failing_presences -= usize::from(old.is_presence_failing);

        if let Some(at) = new.at {
            self.by_instant.insert((at, room.clone()));
        }
        if let Some(at) = new.time_ms {
            self.by_wall_clock.insert((at, room.clone()));
        }
        if new.problem.is_some() {
            self.with_problem.insert(room.clone());
        }
        self.awaiting_elapsed += usize::from(new.awaits_elapsed);
        self.failing_wakes += usize::from(new.is_wake_failing);
        self.failing_presences += usize::from(new.is_presence_failing);
    }

    /// Returns how long until a room may have a call to make or must be asked.
    pub(super) fn until_due(&self, now: Now) -> Option<Duration> {
        let has_unplanned = !self.unplanned.is_empty() && !bugs::is(Bug::IdleRoomsForgotten);
        if has_unplanned || !self.changed.is_empty() {
            return Some(Duration::ZERO);
        }
        let until = |at: Instant| at.saturating_duration_since(now.instant);
        let call = self.by_instant.first().map(|(at, _)| until(*at));
        let wall_clock_timer = self.by_wall_clock.first().map(|(at_ms, _)| at_ms.saturating_sub(now.stamps.time_ms));
        let listing = self.deferred.first().map(|(at, _)| until(*at));
        let backlog = self.unfinished.front().map(|_| until(self.continue_at));
        let step = self.jobs.until_due(now);
        let call = [call, wall_clock_timer.map(Duration::from_millis), step].into_iter().flatten().min();
        let call = call.map(|call| call.max(self.yields_until.map_or(Duration::ZERO, until)));
        [call, listing, backlog].into_iter().flatten().min()
    }

    /// Returns whether a room's timer may run now.
    pub(super) fn has_due_timer(&self, room: &Room, now: Now) -> bool {
        self.plans.get(room).is_some_and(|plan| plan.due_timer(now).is_some())
    }

    /// Returns whether a room's timer may run now, or the room has yet to be asked.
    pub(super) fn may_have_due_timer(&self, room: &RoomName, now: Now) -> bool {
        let room = Some(room.clone());
        self.has_due_timer(&room, now) || self.unplanned.contains(&room) || self.changed.contains(&room)
    }

    /// Lets the calls of a room wait for their payer.
    pub(super) fn hold(&mut self, room: &Room, hold: Hold, now: Now) {
        if let Some(plan) = self.plans.get_mut(room) {
            plan.hold = Some(hold);
            self.update_outlook(room, now);
        }
    }

    /// Lets the calls of a room wait for a moment, because one of them cannot run for now.
    pub(super) fn pause(&mut self, room: &Room, cause: PauseCause, now: Now) {
        if let Some(plan) = self.plans.get_mut(room) {
            plan.pause_cause = Some(cause);
        }
        self.hold(room, Hold { until: now.instant + RELEASE_PAUSE, is_firm: true }, now);
    }

    /// Lets the calls of all rooms wait, except the timers that other calls wait for.
    pub(super) fn yield_until(&mut self, until: Option<Instant>) {
        self.yields_until = until;
    }

    /// Lets the timers of a room run one by one for a while.
    pub(super) fn rest_followers(&mut self, room: &Room) {
        if let Some(plan) = self.plans.get_mut(room) {
            plan.rest_followers();
        }
    }

    /// Uses up the rate limit of the timers of `rooms`, because they have delayed other calls for too long.
    pub(super) fn exhaust_timers(&mut self, rooms: &[Room], now: Now) {
        for room in rooms {
            if let Some(plan) = self.plans.get_mut(room) {
                plan.timer.waking.exhaust(now.instant);
            }
            self.update_outlook(room, now);
        }
    }

    /// Returns up to `most` due calls for one batch, first those of the `urgent` rooms. A room makes either one call, or
    /// several that check for themselves whether the state still asks for them.
    pub(super) fn take_due<C: Container<Method = M>>(
        &mut self,
        store: &Store<C>,
        urgent: &[Room],
        now: Now,
        most: usize,
        admit: &dyn Fn(&Room) -> Admission,
    ) -> Vec<OwnCall<M>> {
        let rooms = self.due_rooms(urgent, now, most, |room| !matches!(admit(room), Admission::NotYet));
        let room_count = rooms.len();
        let mut calls = Vec::new();
        for (position, room) in rooms.into_iter().enumerate() {
            let free = most.saturating_sub(calls.len());
            if free == 0 {
                break;
            }
            // Leave an equal share for each of the rooms that follow.
            let share = free.div_ceil(room_count - position);
            let calls_max = match admit(&room) {
                Admission::AtMost(allowance) => share.min(allowance),
                // The caller has checked that the timer of an urgent room may run.
                Admission::Held(_) if urgent.contains(&room) => 1,
                Admission::Held(hold) => {
                    self.hold(&room, hold, now);
                    continue;
                }
                Admission::NotYet => continue,
            };
            for (job, method) in self.calls_of(store, &room, now, calls_max) {
                match method {
                    Ok(method) => calls.push(OwnCall { room: room.clone(), job, method }),
                    // A call that cannot be built backs off like one that has failed.
                    Err(failure) => {
                        self.record_try(room.clone(), job, Box::new(move || (Value::Null, failure.to_string())))
                    }
                }
            }
            self.update_outlook(&room, now);
        }
        calls
    }

    /// Returns the `urgent` rooms, and then up to `most` from each clock's index that are due. Each room appears once, and only
    /// if it `may_call`.
    fn due_rooms(&self, urgent: &[Room], now: Now, most: usize, may_call: impl Fn(&Room) -> bool) -> Vec<Room> {
        let most = if self.yields_until.is_some_and(|until| now.instant < until) { 0 } else { most };
        let by_wall_clock = self.by_wall_clock.iter().take_while(|(at, _)| *at <= now.stamps.time_ms);
        let by_wall_clock = by_wall_clock.map(|(_, room)| room).filter(|room| may_call(room)).take(most);
        let by_instant = self.by_instant.iter().take_while(|(at, _)| *at <= now.instant);
        let by_instant = by_instant.map(|(_, room)| room).filter(|room| may_call(room)).take(most);
        // The indexes alternate, so that a backlog of timers on the wall clock starves no outcome of an effect.
        let mut ranked = Vec::from_iter(by_wall_clock.enumerate().chain(by_instant.enumerate()));
        ranked.sort_by_key(|(rank, _)| *rank);
        let due = urgent.iter().filter(|room| may_call(room)).chain(ranked.into_iter().map(|(_, room)| room));
        let mut seen = BTreeSet::new();
        due.filter(|room| seen.insert(*room)).cloned().collect()
    }

    /// Returns the next calls of a room: up to `most` timers, or else its removal or presence call, or else up to `most` outcomes.
    fn calls_of<C: Container<Method = M>>(
        &self,
        store: &Store<C>,
        room: &Room,
        now: Now,
        most: usize,
    ) -> Vec<(OwnCallJob, Result<M, Failure>)> {
        let Some(plan) = self.plans.get(room) else { return Vec::new() };
        if let Some(wake) = plan.due_timer(now) {
            let first = (OwnCallJob::Timer(key(wake)), Ok(wake.method.clone()));
            // A following timer compares its time with that of its batch.
            let followers_max = if now.is_time_ahead { 0 } else { most.saturating_sub(1) };
            let following = plan.following_timers(wake, followers_max).into_iter();
            return [first]
                .into_iter()
                .chain(following.map(|method| (OwnCallJob::FollowingTimer, Ok(method))))
                .collect();
        }
        // Presence goes before the outcomes, because those may never run out.
        let upkeep = plan.wanted_upkeep(now.instant);
        let Some(key) = upkeep.filter(|key| plan.upkeep.waking.waits(*key, now.instant).is_none()) else {
            let outcomes = plan.effects.due_outcomes(now.instant).take(most);
            return outcomes.map(|(id, method)| (OwnCallJob::Outcome(id), method)).collect();
        };
        if plan.wants_removal(now.instant)
            && let Some((rooms, room)) = store.container().rooms().zip(room.as_ref())
        {
            return vec![(OwnCallJob::Upkeep(key), Ok(rooms.removal(room)))];
        }
        let Some(presence) = &plan.presence else { return Vec::new() };
        let (arrived, left) = plan.presence_change();
        let method = panics::caught("building the call", || (presence.method)(arrived.to_vec(), left.to_vec()));
        vec![(OwnCallJob::Upkeep(key), method)]
    }

    /// Records that a call was decided. The room's next agenda shows whether it had an effect. If it had none, `tried`
    /// supplies the call and the reason for the report.
    pub(super) fn record_try(&mut self, room: Room, job: OwnCallJob, tried: Try) {
        let Some(plan) = self.plans.get_mut(&room) else { return };
        let now = Instant::now();
        match job {
            OwnCallJob::Timer(key) => {
                plan.timer.waking.spend(now);
                plan.timer.tried = Some((key, tried));
            }
            OwnCallJob::FollowingTimer | OwnCallJob::Step => {}
            OwnCallJob::Upkeep(key) => {
                plan.upkeep.waking.spend(now);
                plan.upkeep.tried = Some((key, tried));
            }
            OwnCallJob::Outcome(id) => plan.effects.record_try(id, tried),
        }
        plan.is_listed = false;
        self.changed.insert(room);
    }
}
