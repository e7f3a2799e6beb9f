//! Measures the container's code on the leader, by room, method and function.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::laps::{self, Lap};
use conflux_core::mutation::{FINISH, OUTCOME, RESCHEDULE, STEP, TIMER};
use conflux_core::{
    Batch, CallName, Container, Payload, Record, Request, Requester, RoomName, UserCall, Verdict, panics,
};
use tokio::time::Instant;

use crate::base::activity::{Activity, CallNotes};
use crate::base::function_runs::OTHER;
use crate::base::usage::Usage;
use crate::node::propose::intake::{CallKey, maker_of, name_of, payer_of, use_of};
use crate::node::scheduler::Scheduler;

/// Without rooms, the times serve only the metrics. Of the batches with more calls than this, one in as many is measured.
const SAMPLING: u32 = 16;

/// The leader's work after a room has changed, in the order of [`HookTimes`], each with advice. The first two also
/// cover the timers and effects of mutations, so they name no export.
const HOOKS: [(&str, &str); 4] = [
    ("finding the next timer", "If your own code searches the timers, keep them ordered by their time"),
    ("listing the open effects", "If your own code lists them, return one object of the state"),
    ("`present`", "Keep the present users in one list of the state, and return that"),
    ("`ended`", "Record in the state whether the room has ended"),
];

const SLOW_HOOK: Duration = Duration::from_millis(10);

/// Caps each measurement in the average time of a hook, because a long one may only mean that the machine stalled.
const HOOK_TIME_COUNTED_MAX: Duration = Duration::from_millis(20);

/// The times of `wake`, `effects`, `present` and `ended`.
pub(super) type HookTimes = [Duration; 4];

/// Runs `work`, and returns the times that the container reported. A container may end a batch once `limit` has passed.
pub(super) fn timed<T>(limit: Duration, work: impl FnOnce() -> T) -> (T, Vec<(Lap, Duration)>) {
    let begun = Instant::now();
    laps::timed(move || begun.elapsed(), limit, work)
}

/// Splits the laps of [`Container::agendas`] by room.
pub(super) fn by_room(laps: &[(Lap, Duration)]) -> Vec<HookTimes> {
    let sum = |laps: &[(Lap, Duration)]| {
        let of = |hook| laps.iter().filter(|(lap, _)| *lap == hook).map(|(_, time)| *time).sum();
        [Lap::Wake, Lap::Effects, Lap::Present, Lap::Ended].map(of)
    };
    // `wake` is the first function that runs for each room.
    laps.chunk_by(|_, (next, _)| *next != Lap::Wake).map(sum).collect()
}

/// Keeps the duration of each call of a batch, and the `lines` that it logged, for the devtools.
pub(super) fn keep_notes<C: Container>(
    batch: &Batch<C>,
    laps: &[(Lap, Duration)],
    lines: Vec<(usize, String)>,
    activity: &Activity,
) {
    let mut notes = BTreeMap::<usize, CallNotes>::new();
    for (nth, line) in lines {
        notes.entry(nth).or_default().lines.push(line);
    }
    for (lap, took) in laps {
        if let Lap::Call(nth) = lap {
            notes.entry(*nth).or_default().took = Some(*took);
        }
    }
    // The container counts only the calls that it has run, whereas the devtools find notes by the position of the record.
    let ran = batch.records.iter().enumerate().filter(|(_, record)| has_run(record));
    for (nth, (position, _)) in ran.enumerate() {
        if let Some(notes) = notes.remove(&nth) {
            activity.add_notes(batch.header.id, position, notes);
        }
    }
}

/// Returns whether a record is of a call that was passed to the container.
pub(super) fn has_run<C: Container>(record: &Record<C>) -> bool {
    matches!(record, Record::Call { verdict, .. } if !matches!(verdict, Verdict::Repeated | Verdict::Conflict))
}

/// Recent times of the hooks, as moving averages.
#[derive(Default)]
pub(super) struct SlowHooks(HookTimes);

impl SlowHooks {
    /// Adds the longest time of each hook among rooms that were asked together.
    pub(super) fn observe(&mut self, longest: HookTimes) {
        for (average, time) in self.0.iter_mut().zip(longest).filter(|(_, time)| !time.is_zero()) {
            *average = (*average * 7 + time.min(HOOK_TIME_COUNTED_MAX)) / 8;
        }
    }

    pub(super) fn problem(&self) -> Option<String> {
        let ((work, advice), _) = HOOKS.iter().zip(self.0).find(|(_, average)| *average > SLOW_HOOK)?;
        Some(format!("{work} takes more than {SLOW_HOOK:?}, and every call waits for it. {advice}"))
    }
}

/// The times of one run of a batch.
pub(super) struct BatchTimes {
    pub(super) took: Duration,
    /// The part of `took` in which the process did not run. It is measured only for a slow batch with laps.
    pub(super) stalled: Duration,
    pub(super) laps: Vec<(Lap, Duration)>,
}

/// The facts about a call that its run consumes, and that are needed afterwards.
pub(super) struct NamedCall {
    pub(super) key: CallKey,
    pub(super) room: Option<RoomName>,
    pub(super) method: Option<CallName>,
}

/// A call with the time that it has cost.
pub(super) struct TimedCall<'a> {
    pub(super) call: &'a NamedCall,
    /// The position of its record in the batch.
    pub(super) position: usize,
    /// Whether the call was rejected or has failed.
    is_waste: bool,
    /// The time that the container has reported for the last run.
    reported: Option<Duration>,
    runs: u32,
    /// The time of all runs.
    pub(super) time: Duration,
}

impl TimedCall<'_> {
    /// Charges the call to its payer. The `stalled` time of its batch does not count toward pausing its method.
    pub(super) fn charge_payer(
        &self,
        scheduler: &mut Scheduler,
        user: Option<&UserCall>,
        stalled: Duration,
        now: Instant,
    ) {
        let payer = user.and_then(payer_of);
        scheduler.charge_call(payer, || maker_of(user, || 0), self.time, now);
        if self.is_waste
            && let Some((user, payer)) = user.zip(payer)
        {
            scheduler.charge_waste(payer, || use_of(user, self.call.method.as_deref()), self.wasted(stalled), now);
        }
    }

    /// Returns whether both calls have succeeded with the same method.
    pub(super) fn has_succeeded_like(&self, other: &TimedCall<'_>) -> bool {
        !self.is_waste && !other.is_waste && self.call.method == other.call.method
    }

    /// Returns the time without that of a trial.
    pub(super) fn time_of_last_run(&self) -> Duration {
        self.time / self.runs
    }

    /// Returns the time of a call that was rejected or has failed, without the `stalled` time of its batch.
    pub(super) fn wasted(&self, stalled: Duration) -> Duration {
        if self.is_waste { self.time.saturating_sub(stalled * self.runs) } else { Duration::ZERO }
    }
}

/// The calls of one room in a batch.
#[derive(Default)]
pub(super) struct RoomSum {
    pub(super) calls: u32,
    pub(super) time: Duration,
}

pub(super) fn sum_by_room<'a>(calls: &[TimedCall<'a>]) -> BTreeMap<&'a RoomName, RoomSum> {
    let mut sums = BTreeMap::<_, RoomSum>::new();
    for timed in calls {
        let Some(room) = &timed.call.room else { continue };
        let sum = sums.entry(room).or_default();
        sum.calls += 1;
        sum.time += timed.time;
    }
    sums
}

/// Measures the calls of the batches on one fork.
#[derive(Default)]
pub(super) struct CallTimer {
    /// The container's methods. Callers can send any name, and only these appear in the statistics.
    pub(super) methods: BTreeSet<String>,
    large_batches: u32,
    /// The calls of the present batch. Any of them may be refused, and is then recorded with its name.
    calls: Vec<NamedCall>,
    /// The number of batches that the present one stands for. It is 0 if that is not measured.
    weight: u32,
}

impl CallTimer {
    pub(super) fn new<C: Container>(container: &C) -> CallTimer {
        let methods = panics::caught("methods", || container.methods()).unwrap_or_default();
        CallTimer { methods: methods.into_iter().collect(), large_batches: 0, calls: Vec::new(), weight: 1 }
    }

    /// Notes the calls of the next batch, and returns whether it is to be measured. With `is_required`, it is.
    pub(super) fn begin<C: Container>(&mut self, container: &C, requests: &[Request<C>], is_required: bool) -> bool {
        let rooms = container.rooms();
        self.calls.clear();
        self.weight = 1;
        if rooms.is_none() && !is_required && requests.len() > SAMPLING as usize {
            self.large_batches = self.large_batches.wrapping_add(1);
            self.weight = if self.large_batches.is_multiple_of(SAMPLING) { SAMPLING } else { 0 };
        }
        for request in requests {
            let Request::Call { session, number, method, .. } = request else { continue };
            let room = rooms.and_then(|rooms| rooms.room_of_method(method)).cloned();
            self.calls.push(NamedCall { key: (*session, *number), room, method: name_of(method) });
        }
        self.is_timing()
    }

    pub(super) fn calls(&self) -> &[NamedCall] {
        &self.calls
    }

    pub(super) fn is_timing(&self) -> bool {
        self.weight > 0 && !self.calls.is_empty()
    }

    /// Returns the name of a call for records and reports. An undeclared name may be a user's invention, or an argument of a
    /// method that is not an enum. The names of built-in calls are in parentheses, and users cannot make those calls.
    pub(super) fn declared_name<'a>(&self, call: &'a NamedCall, requester: &Requester) -> &'a str {
        let is_built_in = |name: &str| name.starts_with('(') && requester.caller().is_none();
        call.method.as_deref().filter(|name| self.methods.contains(*name) || is_built_in(name)).unwrap_or(OTHER)
    }

    /// Divides the time of a batch among its calls. The calls in the `loaded` rooms have run twice.
    pub(super) fn end<C: Container>(
        &self,
        batch: &Batch<C>,
        times: &BatchTimes,
        loaded: &BTreeSet<RoomName>,
    ) -> Vec<TimedCall<'_>> {
        // A lap names its call by the position among the calls that have run.
        let mut calls = self.calls_that_ran(batch);
        let mut all_reported = Duration::ZERO;
        for (lap, time) in &times.laps {
            if let Lap::Call(position) = lap
                && let Some(timed) = calls.get_mut(*position)
            {
                *timed.reported.get_or_insert_default() += *time;
                all_reported += *time;
            }
        }

        // A call that a limit has stopped reports no lap, nor do the calls of a container that overrides `decide_batch`.
        // Those calls share the rest of the time.
        let unreported = calls.iter().filter(|timed| timed.reported.is_none()).count() as u32;
        let estimate = times.took.saturating_sub(all_reported) / unreported.max(1);
        // The call that has replaced a stopped timer reports only its own time, so the rest is the timer's.
        if unreported == 0
            && let Some(stopped) = calls.iter_mut().rfind(|timed| timed.is_waste)
        {
            *stopped.reported.get_or_insert_default() += estimate;
        }
        for timed in &mut calls {
            if timed.call.room.as_ref().is_some_and(|room| loaded.contains(room)) {
                timed.runs = 2;
            }
            timed.time = timed.reported.unwrap_or(estimate) * timed.runs;
        }
        calls
    }

    /// Returns the calls that were passed to the container, still without their times.
    fn calls_that_ran<C: Container>(&self, batch: &Batch<C>) -> Vec<TimedCall<'_>> {
        // The records have the order of the noted calls, so one pass over both suffices.
        let mut noted = self.calls.iter();
        let mut calls = Vec::with_capacity(self.calls.len());
        for (position, record) in batch.records.iter().enumerate().filter(|(_, record)| has_run(record)) {
            let Record::Call { session, number, verdict, .. } = record else { continue };
            let Some(call) = noted.find(|call| call.key == (*session, *number)) else { continue };
            let is_waste = match verdict {
                Verdict::Rejected(_) | Verdict::Failed(_) => true,
                // This action takes the place of such a verdict for a timer, an outcome or a job.
                Verdict::Action(action) if matches!(call.method.as_deref(), Some(TIMER | OUTCOME | STEP | FINISH)) => {
                    action.call_name().as_deref() == Some(RESCHEDULE)
                }
                _ => false,
            };
            calls.push(TimedCall { call, position, is_waste, reported: None, runs: 1, time: Duration::ZERO });
        }
        calls
    }

    /// Adds the times of a batch to the node's statistics of methods and rooms.
    pub(super) fn report(&self, calls: &[TimedCall<'_>], rooms: &BTreeMap<&RoomName, RoomSum>, usage: &Usage) {
        usage.record(Instant::now(), |period| {
            for timed in calls {
                if let Some(method) = timed.call.method.as_deref().filter(|method| self.methods.contains(*method)) {
                    period.methods.add(method, timed.time * self.weight);
                }
            }
            for (room, sum) in rooms {
                period.rooms.add(room, sum.time);
            }
        });
    }
}
