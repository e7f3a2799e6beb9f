//! Measures the container's code on the leader, by room, method and function.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::fork::UserCalls;
use conflux_core::laps::{self, Lap};
use conflux_core::{Batch, CallNumber, Container, Record, Request, RoomName, SessionKey, Verdict, panics};
use tokio::time::Instant;

use crate::base::activity::{Activity, CallNotes};
use crate::base::usage::Usage;
use crate::node::propose::intake::{maker_of, name_of, payer_of, use_of};
use crate::node::scheduler::Scheduler;

/// Without rooms, the times serve only the metrics. Of the batches with more calls than this, one in as many is measured.
const SAMPLING: u32 = 16;

/// The functions that the leader calls after a room has changed, in the order of [`HookTimes`], each with advice.
const HOOKS: [(&str, &str); 4] = [
    ("wake", "Keep the timers ordered by their time, so that it reads only the first"),
    ("effects", "Keep the open effects in one object of the state, and return that"),
    ("present", "Keep the present users in one list of the state, and return that"),
    ("ended", "Let the reducer record in the state whether the room has ended"),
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
    let ran = batch.records.iter().enumerate().filter(|(_, record)| has_run(record));
    for (nth, (position, _)) in ran.enumerate() {
        for notes in notes.remove(&nth) {
            activity.add_notes(batch.header.id, position, notes);
        }
    }
}

/// Returns whether a record is of a call that was passed to the container.
fn has_run<C: Container>(record: &Record<C>) -> bool {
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
        let ((name, advice), _) = HOOKS.iter().zip(self.0).find(|(_, average)| *average > SLOW_HOOK)?;
        Some(format!("`{name}` takes more than {SLOW_HOOK:?}, and every call waits for it. {advice}"))
    }
}

/// A call's session, number, room and method.
type NamedCall = (SessionKey, CallNumber, Option<RoomName>, Option<String>);

/// Measures the calls of the batches on one working copy of the state.
#[derive(Default)]
pub(super) struct CallTimer {
    methods: BTreeSet<String>,
    large_batches: u32,
    /// The calls of the batch that is being measured, and the number of batches that it stands for.
    calls: Vec<NamedCall>,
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
        self.weight = if rooms.is_none() && !is_required && requests.len() > SAMPLING as usize { SAMPLING } else { 1 };
        self.large_batches = self.large_batches.wrapping_add(u32::from(self.weight > 1));
        if self.large_batches.is_multiple_of(self.weight) {
            self.calls.extend(requests.iter().filter_map(|request| {
                let Request::Call { session, number, method, .. } = request else { return None };
                let room = rooms.and_then(|rooms| rooms.room_of_method(method)).cloned();
                Some((*session, *number, room, name_of(method)))
            }));
        }
        self.is_timing()
    }

    pub(super) fn is_timing(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Charges the `laps` of a batch that `took` this long to their rooms, methods and payers. The calls in the `loaded`
    /// rooms have run twice. `users` is `None` for the leader's own calls. The `stalled` time does not count toward
    /// pausing a method.
    pub(super) fn end<C: Container>(
        &self,
        (batch, took, stalled): (&Batch<C>, Duration, Duration),
        (laps, loaded): (&[(Lap, Duration)], &BTreeSet<RoomName>),
        users: Option<&UserCalls>,
        (scheduler, usage): (&mut Scheduler, &Usage),
        now: Instant,
    ) {
        let mut named = self.calls.iter();
        let ran = batch.records.iter().filter(|record| has_run(record)).filter_map(|record| match record {
            Record::Call { session, number, verdict, .. } => {
                let is_waste = matches!(verdict, Verdict::Rejected(_) | Verdict::Failed(_));
                named.find(|call| (call.0, call.1) == (*session, *number)).map(|call| (call, is_waste))
            }
            _ => None,
        });
        let mut times = Vec::from_iter(ran.map(|call| (call, None)));
        let mut measured = Duration::ZERO;
        for (lap, time) in laps {
            if let Lap::Call(nth) = lap
                && let Some((_, sum)) = times.get_mut(*nth)
            {
                *sum = Some(sum.unwrap_or(Duration::ZERO) + *time);
                measured += *time;
            }
        }
        // A call that a limit has stopped reports no lap, nor do the calls of a container that overrides `decide_batch`.
        let unmeasured = times.iter().filter(|(_, time)| time.is_none()).count() as u32;
        let estimate = took.saturating_sub(measured) / unmeasured.max(1);
        let mut rooms = BTreeMap::<&RoomName, (u32, Duration)>::new();
        usage.record(Instant::now(), |period| {
            for (((session, number, room, method), is_waste), time) in times {
                let runs = 1 + u32::from(room.as_ref().is_some_and(|room| loaded.contains(room)));
                let time = time.unwrap_or(estimate) * runs;
                if let Some(users) = users {
                    let user = users.get(&(*session, *number));
                    // A call that the scheduler has failed has not run.
                    if user.is_some_and(|user| user.refusal.is_some()) {
                        continue;
                    }
                    scheduler.charge_call(user.and_then(payer_of), || maker_of(user, || 0), time, now);
                    if let Some((user, payer)) = user.filter(|_| is_waste).and_then(|it| Some((it, payer_of(it)?))) {
                        let worked = time.saturating_sub(stalled * runs);
                        scheduler.charge_waste(payer, || use_of(user, method.as_deref()), worked, now);
                    }
                }
                if let Some(method) = method.as_ref().filter(|method| self.methods.contains(*method)) {
                    period.methods.add(method, time * self.weight);
                }
                if let Some((calls, sum)) = room.as_ref().map(|room| rooms.entry(room).or_default()) {
                    *calls = *calls + 1;
                    *sum = *sum + time;
                }
            }
            for (room, (_, time)) in rooms.iter() {
                period.rooms.add(room, *time);
            }
        });
        for (room, (calls, time)) in rooms {
            scheduler.charge_room(room, calls, time, now);
        }
    }
}
