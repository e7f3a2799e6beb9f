//! Keeps the open jobs of the leader's fork, and gives their rooms turns.
//!
//! Jobs are kept apart from the other plans, because no call ever waits for a step.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::time::Duration;

use conflux_core::text::one_line;
use conflux_core::{Job, JobCalls, JobProgress, RoomName, StepRefusal};
use tokio::time::Instant;

use crate::node::health::jobs::JobState;
use crate::node::propose::job_board::JobBoard;
use crate::node::propose::plan::Now;
use crate::node::propose::timer_budget::{RateLimit, next_pause};

/// A job gets at least this many places in a batch, so that a small one needs few turns.
const STRIDE_MIN: usize = 4;

/// The longest pause of a job whose steps have no effect.
const STALL_PAUSE_MAX: Duration = Duration::from_secs(60);

/// No retry of a job has a longer pause than this.
const RETRY_PAUSE_MS_MAX: u64 = 3_600_000;

/// Returns whether a retry is further ahead than any pause, because the cluster's time has been set back. It is then due.
fn is_from_wrong_time(due_ms: u64, now: Now) -> bool {
    // Until the time is set back, the steps still see the wrong one, and would find nothing to do.
    !now.is_time_ahead && due_ms.saturating_sub(now.stamps.time_ms) > RETRY_PAUSE_MS_MAX
}

/// The rooms that each of a job's next steps has reached in a discarded run. It says which rooms to load, and may be wrong.
pub(super) type Forecast = VecDeque<Vec<RoomName>>;

/// The steps of one job in one batch.
pub(super) struct Stride<M> {
    /// The starting room.
    pub(super) room: RoomName,
    pub(super) id: String,
    pub(super) count: usize,
    /// Why the leader refuses the steps at some positions. Those steps only record that.
    pub(super) refusals: BTreeMap<usize, StepRefusal>,
    method: JobCalls<M>,
}

impl<M> Stride<M> {
    pub(super) fn methods(&self) -> impl Iterator<Item = M> {
        (0..self.count).map(|position| (self.method)(position, self.refusals.get(&position)))
    }
}

/// The backoff of a job whose last step had no effect.
struct Stall {
    pause: Duration,
    problem: String,
}

struct JobPlan<M> {
    job: Job<M>,
    forecast: Forecast,
    /// No step runs before this time.
    waits_until: Option<Instant>,
    stall: Option<Stall>,
    /// Set if the fork no longer has the job. It stays on the board until that is committed.
    has_ended: bool,
}

impl<M> JobPlan<M> {
    fn due_ms(&self) -> Option<u64> {
        if self.has_ended { None } else { self.job.due_ms }
    }

    fn has_work(&self, now: Now) -> bool {
        self.due_ms().is_some_and(|due_ms| due_ms <= now.stamps.time_ms || is_from_wrong_time(due_ms, now))
    }

    fn is_due(&self, now: Now) -> bool {
        self.has_work(now) && self.waits_until.is_none_or(|until| until <= now.instant)
    }

    fn failure(&self) -> Option<&str> {
        let stored = if self.has_ended { None } else { self.job.progress.failure.as_deref() };
        self.stall.as_ref().map(|stall| stall.problem.as_str()).or(stored)
    }

    fn progress(&self) -> JobProgress {
        let mut progress = self.job.progress.clone();
        if let Some(stall) = &self.stall {
            progress.failure = Some(stall.problem.clone());
        }
        progress
    }
}

/// The jobs that one room has started.
struct RoomJobs<M> {
    jobs: BTreeMap<String, JobPlan<M>>,
    /// Whether the jobs may run. They may not while the room is held, or has yet to be asked on this fork.
    may_run: bool,
    /// The room's place in the queue: its last turn, or the end of its payers' debt or of its wait for `endings`.
    turn_at: Instant,
    /// Limits how often jobs end, because each end may start another job. Those that end together count once.
    endings: RateLimit,
    /// The id of the job that has had the last turn.
    served_last: String,
    /// The keys under which the room is indexed.
    at: Option<Instant>,
    time_ms: Option<u64>,
}

/// Lasts for one term as the leader.
pub(super) struct JobPlans<M> {
    board: JobBoard,
    rooms: BTreeMap<RoomName, RoomJobs<M>>,
    /// The rooms with a job that has work, in the order of their turns.
    queue: BTreeSet<(Instant, RoomName)>,
    /// The rooms with a job that waits to retry a failure.
    by_wall_clock: BTreeSet<(u64, RoomName)>,
    /// The rooms with a job that a failure delays.
    stalled: BTreeSet<RoomName>,
    /// The jobs that have ended, each with the number of batches that must be applied before the board shows that.
    uncommitted: VecDeque<(u64, RoomName, String)>,
}

impl<M> Drop for JobPlans<M> {
    fn drop(&mut self) {
        self.board.clear();
    }
}

/// The jobs that the state has.
impl<M> JobPlans<M> {
    pub(super) fn new(board: JobBoard) -> Self {
        JobPlans {
            board,
            rooms: BTreeMap::new(),
            queue: BTreeSet::new(),
            by_wall_clock: BTreeSet::new(),
            stalled: BTreeSet::new(),
            uncommitted: VecDeque::new(),
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rooms.is_empty()
    }

    pub(super) fn has_room(&self, room: &RoomName) -> bool {
        self.rooms.contains_key(room)
    }

    /// Starts on a new fork. Returns the rooms that must be asked again.
    pub(super) fn restart(&mut self) -> Vec<RoomName> {
        self.queue.clear();
        self.by_wall_clock.clear();
        self.uncommitted.clear();
        for of_room in self.rooms.values_mut() {
            of_room.may_run = false;
            of_room.at = None;
            of_room.time_ms = None;
            for plan in of_room.jobs.values_mut() {
                plan.has_ended = false;
                plan.forecast.clear();
            }
        }
        self.rooms.keys().cloned().collect()
    }

    /// Clears the backoffs, because an upgrade may have fixed their cause.
    pub(super) fn forget_backoffs(&mut self, now: Instant) {
        self.stalled.clear();
        for of_room in self.rooms.values_mut() {
            of_room.turn_at = now;
            for plan in of_room.jobs.values_mut() {
                plan.waits_until = None;
                plan.stall = None;
            }
        }
    }

    /// Takes in the jobs that a room has after the first `batches` batches on this fork.
    pub(super) fn update(&mut self, room: &RoomName, jobs: Vec<Job<M>>, batches: u64, now: Now) {
        if jobs.is_empty() && !self.rooms.contains_key(room) {
            return;
        }
        let of_room = self.rooms.entry(room.clone()).or_insert_with(|| RoomJobs {
            jobs: BTreeMap::new(),
            may_run: true,
            turn_at: now.instant,
            endings: RateLimit::default(),
            served_last: String::new(),
            at: None,
            time_ms: None,
        });
        let mut earlier = std::mem::take(&mut of_room.jobs);
        for job in jobs {
            let id = job.progress.id.clone();
            let plan = match earlier.remove(&id) {
                Some(plan) => JobPlan { job, has_ended: false, ..plan },
                None => JobPlan { job, forecast: Forecast::new(), waits_until: None, stall: None, has_ended: false },
            };
            self.board.show(room, plan.progress());
            of_room.jobs.insert(id, plan);
        }
        if earlier.values().any(|plan| !plan.has_ended) {
            of_room.count_ending(now.instant);
        }
        for (id, plan) in earlier {
            if !plan.has_ended {
                self.uncommitted.push_back((batches, room.clone(), id.clone()));
            }
            of_room.jobs.insert(id, JobPlan { has_ended: true, stall: None, ..plan });
        }
        of_room.may_run = true;
        self.index(room, now);
    }

    /// Pauses the jobs of a room that an operator holds, until its next [`update`](Self::update).
    pub(super) fn pause(&mut self, room: &RoomName, now: Now) {
        let Some(of_room) = self.rooms.get_mut(room) else { return };
        of_room.may_run = false;
        for plan in of_room.jobs.values() {
            self.board.show(room, JobProgress { is_paused: true, ..plan.progress() });
        }
        self.index(room, now);
    }

    /// Shows the ends that are committed. `applied` counts this fork's applied batches.
    pub(super) fn commit(&mut self, applied: u64) {
        while let Some((_, room, id)) = self.uncommitted.pop_front_if(|(batches, ..)| *batches <= applied) {
            let Some(of_room) = self.rooms.get_mut(&room) else { continue };
            // An import may have put the job back.
            let Some(plan) = of_room.jobs.get(&id).filter(|plan| plan.has_ended) else { continue };
            let state = if plan.job.is_finishing { JobState::Finished } else { JobState::Cancelled };
            self.board.end(&room, &id, state);
            of_room.jobs.remove(&id);
            // A job that has ended is in no index.
            if of_room.jobs.is_empty() {
                self.rooms.remove(&room);
            }
        }
    }

    /// Moves a room in the indexes, after a change to it or to one of its jobs.
    fn index(&mut self, room: &RoomName, now: Now) {
        let Some(of_room) = self.rooms.get_mut(room) else { return };
        if let Some(at) = of_room.at.take() {
            self.queue.remove(&(at, room.clone()));
        }
        if let Some(time_ms) = of_room.time_ms.take() {
            self.by_wall_clock.remove(&(time_ms, room.clone()));
        }
        if of_room.jobs.values().any(|plan| plan.failure().is_some()) {
            self.stalled.insert(room.clone());
        } else {
            self.stalled.remove(room);
        }
        if !of_room.may_run {
            return;
        }

        let turn_at = of_room.turn_at;
        let has_work = |plan: &&JobPlan<M>| plan.has_work(now);
        let next_turn = |plan: &JobPlan<M>| plan.waits_until.map_or(turn_at, |until| until.max(turn_at));
        of_room.at = of_room.jobs.values().filter(has_work).map(next_turn).min();
        of_room.time_ms = of_room.jobs.values().filter(|plan| !plan.has_work(now)).filter_map(JobPlan::due_ms).min();
        self.queue.extend(of_room.at.map(|at| (at, room.clone())));
        self.by_wall_clock.extend(of_room.time_ms.map(|time_ms| (time_ms, room.clone())));
    }

    /// Returns the status warning about a job that a failure delays.
    pub(super) fn problem(&self) -> Option<String> {
        let room = self.stalled.first()?;
        let failure = self.rooms.get(room)?.jobs.values().find_map(JobPlan::failure)?;
        Some(format!("room {room:?}: {}", one_line(failure)))
    }
}

/// The turns of the jobs.
impl<M> JobPlans<M> {
    /// Returns how long until a job may have a step to run.
    pub(super) fn until_due(&self, now: Now) -> Option<Duration> {
        if self.by_wall_clock.last().is_some_and(|(time_ms, _)| is_from_wrong_time(*time_ms, now)) {
            return Some(Duration::ZERO);
        }
        let turn = self.queue.first().map(|(at, _)| at.saturating_duration_since(now.instant));
        let retry = self.by_wall_clock.first().map(|(time_ms, _)| time_ms.saturating_sub(now.stamps.time_ms));
        turn.into_iter().chain(retry.map(Duration::from_millis)).min()
    }

    /// Returns the strides for a batch of up to `most` steps. Rooms get equal shares, which their jobs divide. `allowance`
    /// returns how many steps a room may have, or else the time until which its payers are in debt.
    pub(super) fn take_due(
        &mut self,
        now: Now,
        most: usize,
        allowance: impl Fn(&RoomName) -> Result<usize, Instant>,
    ) -> Vec<Stride<M>> {
        let retried = self.by_wall_clock.iter().take_while(|(time_ms, _)| *time_ms <= now.stamps.time_ms);
        let misdated = self.by_wall_clock.iter().rev().take_while(|(time_ms, _)| is_from_wrong_time(*time_ms, now));
        for room in Vec::from_iter(retried.chain(misdated).map(|(_, room)| room.clone())) {
            self.index(&room, now);
        }

        let due = self.queue.iter().take_while(|(at, _)| *at <= now.instant);
        let rooms = Vec::from_iter(due.take(most.div_ceil(STRIDE_MIN)).map(|(_, room)| room.clone()));
        let mut strides = Vec::new();
        let mut free = most;
        for (position, room) in rooms.iter().enumerate() {
            let of_room = self.rooms.get_mut(room).expect("a queued room has jobs");
            let share = free.div_ceil(rooms.len() - position);
            match allowance(room) {
                Ok(allowance) => {
                    of_room.turn_at = now.instant;
                    let taken = of_room.take_turn(room, share.min(allowance), now);
                    free -= taken.iter().map(|stride| stride.count).sum::<usize>();
                    strides.extend(taken);
                }
                Err(until) => of_room.turn_at = until,
            }
            self.index(room, now);
        }
        strides
    }

    fn plan_mut(&mut self, stride: &Stride<M>) -> Option<&mut JobPlan<M>> {
        self.rooms.get_mut(&stride.room)?.jobs.get_mut(&stride.id).filter(|plan| !plan.has_ended)
    }

    pub(super) fn forecast(&self, stride: &Stride<M>) -> Option<&Forecast> {
        Some(&self.rooms.get(&stride.room)?.jobs.get(&stride.id)?.forecast)
    }

    /// Records the rooms that the first steps of a stride have reached in a discarded run.
    pub(super) fn record_discard(&mut self, stride: &Stride<M>, mut reached: Forecast) {
        let Some(plan) = self.plan_mut(stride) else { return };
        let later = plan.forecast.split_off(reached.len().min(plan.forecast.len()));
        reached.extend(later);
        plan.forecast = reached;
    }

    /// Records that the first `count` steps of a stride have advanced their job. The room's next agenda shows how far.
    pub(super) fn record_progress(&mut self, stride: &Stride<M>, count: usize) {
        let Some(plan) = self.plan_mut(stride) else { return };
        plan.forecast.drain(..count.min(plan.forecast.len()));
        plan.stall = None;
    }

    /// Delays a job whose first step had no effect. The delay doubles with each repeat.
    pub(super) fn record_stall(&mut self, stride: &Stride<M>, why: &str, now: Now) {
        let Some(plan) = self.plan_mut(stride) else { return };
        let pause = next_pause(plan.stall.as_ref().map(|stall| stall.pause), STALL_PAUSE_MAX);
        let mutation = &plan.job.progress.mutation;
        let problem = format!("a step of the job of {mutation} had no effect, and is retried later: {}", one_line(why));
        plan.stall = Some(Stall { pause, problem });
        plan.forecast.clear();
        let progress = plan.progress();
        self.board.show(&stride.room, progress);
        self.delay(stride, pause, now);
    }

    /// Lets a job wait, which is not a failure.
    pub(super) fn delay(&mut self, stride: &Stride<M>, pause: Duration, now: Now) {
        let Some(plan) = self.plan_mut(stride) else { return };
        plan.waits_until = Some(now.instant + pause);
        self.index(&stride.room, now);
    }
}

impl<M> RoomJobs<M> {
    /// Counts that jobs have ended, and delays the room's next turn if that happens too often.
    fn count_ending(&mut self, now: Instant) {
        // Callers can cancel jobs at any rate, which must not add up to a long wait.
        if self.endings.delay(now).is_none() {
            self.endings.spend(now);
        }
        if let Some(delay) = self.endings.delay(now) {
            self.turn_at = self.turn_at.max(now + delay);
        }
    }

    /// Divides up to `most` steps among the due jobs, beginning behind the one that was served last.
    fn take_turn(&mut self, room: &RoomName, most: usize, now: Now) -> Vec<Stride<M>> {
        let last = self.served_last.as_str();
        let later = self.jobs.range::<str, _>((Bound::Excluded(last), Bound::Unbounded));
        let earlier = self.jobs.range::<str, _>((Bound::Unbounded, Bound::Included(last)));
        let due = Vec::from_iter(later.chain(earlier).filter(|(_, plan)| plan.is_due(now)));

        let mut strides = Vec::new();
        let mut free = most;
        for (position, (id, plan)) in due.iter().enumerate() {
            if free == 0 {
                break;
            }
            let share = free.div_ceil(due.len() - position).max(STRIDE_MIN);
            let count = share.min(free).min(plan.job.calls_max);
            free -= count;
            let method = plan.job.method.clone();
            strides.push(Stride { room: room.clone(), id: (*id).clone(), count, refusals: BTreeMap::new(), method });
        }
        if let Some(stride) = strides.last() {
            self.served_last.clone_from(&stride.id);
        }
        strides
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use conflux_core::Stamps;

    use super::*;

    fn job(id: usize, due_ms: u64) -> Job<()> {
        let progress = JobProgress { id: id.to_string(), ..JobProgress::default() };
        let method: JobCalls<()> = Arc::new(|_: usize, _: Option<&StepRefusal>| ());
        Job { progress, due_ms: Some(due_ms), is_finishing: false, calls_max: 1, method }
    }

    fn has_turn(plans: &mut JobPlans<()>, now: Now) -> bool {
        !plans.take_due(now, STRIDE_MIN, |_| Ok(usize::MAX)).is_empty()
    }

    #[test]
    fn a_retry_from_a_wrong_time_is_due_once_the_time_is_set_back() {
        let room = RoomName::new("shop").unwrap();
        let mut plans = JobPlans::new(JobBoard::default());
        let corrected = Now { instant: Instant::now(), stamps: Stamps::default(), is_time_ahead: false };
        let wrong_ms = 24 * RETRY_PAUSE_MS_MAX;
        let wrong = Now { stamps: Stamps { time_ms: wrong_ms, ..Stamps::default() }, ..corrected };
        plans.update(&room, vec![job(0, wrong_ms + RETRY_PAUSE_MS_MAX)], 0, wrong);
        assert!(!has_turn(&mut plans, wrong));
        assert!(!has_turn(&mut plans, Now { is_time_ahead: true, ..corrected }));

        assert_eq!(plans.until_due(corrected), Some(Duration::ZERO));
        assert!(has_turn(&mut plans, corrected));
    }

    #[test]
    fn only_the_ends_of_jobs_have_a_rate_limit() {
        let room = RoomName::new("shop").unwrap();
        let mut plans = JobPlans::new(JobBoard::default());
        let now = Now { instant: Instant::now(), stamps: Stamps::default(), is_time_ahead: false };
        for _ in 0..2_000 {
            plans.update(&room, vec![job(0, 0)], 0, now);
            assert!(has_turn(&mut plans, now));
        }

        // Each job ends in the action that starts the next one.
        for id in 1..2_000 {
            plans.update(&room, vec![job(id, 0)], 0, now);
            plans.commit(0);
            assert_eq!(has_turn(&mut plans, now), id < 1_000, "job {id}");
        }
        let pause = Duration::from_millis(10);
        assert_eq!(plans.until_due(now), Some(pause));
        assert!(has_turn(&mut plans, Now { instant: now.instant + pause, ..now }));
    }
}
