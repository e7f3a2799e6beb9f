//! The leader's plan for one room: which calls its state asks for, and when each may be made.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{Alarms, Clock, Due};
use conflux_core::text::one_line;
use conflux_core::{Digest, Failure, Payload, Presence, RoomName, Stamps, Wake};
use tokio::time::Instant;

use crate::base::failures::FunctionType;
use crate::node::propose::open_effects::OpenEffects;
use crate::node::propose::timer_budget::{
    TOO_MANY, TOO_MANY_SCHEDULED, TOO_SLOW, TimerCallKey, Try, Waking, key, no_effect,
};
use crate::node::scheduler::Hold;

/// A presence call names at most this many users who arrived, and as many who left.
const USERS_PER_CALL_MAX: usize = 1000;

/// A room that tracks presence is not removed for this long after its first action, or after an election. Its viewers'
/// nodes report them meanwhile, even if one report is lost. The state's `ended` may depend on them.
const ARRIVAL_TIME: Duration = Duration::from_secs(3);

/// After a listing of more effects and present users than this, the next one waits `LIST_PAUSE` for each. After a slow
/// listing, it waits `SLOW_LIST_PAUSES` times as long as that took. Long lists then take a bounded share of the leader's
/// time.
const SHORT_LIST: usize = 64;
const LIST_PAUSE: Duration = Duration::from_micros(40);
const SLOW_LIST: Duration = Duration::from_millis(2);
const SLOW_LIST_PAUSES: u32 = 2;

/// A hold is reported if it lasts longer than this.
const LONG_HOLD: Duration = Duration::from_secs(5);

/// The most timers of one room that follow its first one in a batch.
const FOLLOWERS_MAX: i32 = 255;

/// After a discarded run, a room's timers run one by one for this many batches, because they may all reach other rooms.
const FOLLOWERS_REST: i32 = 32;

/// Returns the events that must wake a room with this timer and presence.
pub(super) fn alarms<M>(wake: Option<&Wake<M>>, presence: Option<&Presence<M>>) -> Alarms {
    let due = |wake: &Wake<M>| match wake.time_ms() {
        Some(at_ms) => Due { clock: Clock::Wall, at_ms },
        None => {
            Due { clock: Clock::Elapsed, at_ms: wake.at.as_nanos().div_ceil(1_000_000).try_into().unwrap_or(u64::MAX) }
        }
    };
    Alarms { timer: wake.map(due), tracks_presence: presence.is_some() }
}

/// The current time by the monotonic clock and by the cluster's clocks.
#[derive(Clone, Copy)]
pub(super) struct Now {
    pub(super) instant: Instant,
    /// The times by which timers are due.
    pub(super) stamps: Stamps,
    /// Whether batches get a later time than that, because wrong clocks have moved the cluster's time ahead.
    pub(super) is_time_ahead: bool,
}

/// The purpose of a call that the leader makes by itself.
pub(super) enum OwnCallJob {
    Timer(TimerCallKey),
    /// Runs the next timer of a mutation behind a `Timer` in the same batch, if one is due.
    FollowingTimer,
    /// Records the outcome of the effect with this id.
    Outcome(Arc<str>),
    /// Updates the present users, or removes the room.
    Upkeep(TimerCallKey),
    /// Advances or ends a job that `each` has started.
    Step,
}

impl OwnCallJob {
    /// Returns the type that the call's function has in reports and metrics.
    pub(super) fn function_type(&self) -> FunctionType {
        match self {
            OwnCallJob::Timer(_) | OwnCallJob::FollowingTimer | OwnCallJob::Step => FunctionType::Timer,
            OwnCallJob::Outcome(_) | OwnCallJob::Upkeep(_) => FunctionType::Mutation,
        }
    }
}

/// The reason why one of the leader's own calls cannot run for now.
pub(super) enum PauseCause {
    /// It has reached this room, which an operator holds.
    Held(RoomName),
    /// It has searched a table that is not ready.
    Table,
}

/// A kind of call that is repeated until it changes the state, with its rate limit and backoff.
#[derive(Default)]
pub(super) struct Repeated {
    pub(super) waking: Waking,
    /// The call that was made last, until the room's next agenda shows whether it had an effect.
    pub(super) tried: Option<(TimerCallKey, Try)>,
}

impl Repeated {
    /// Backs off if the state still asks for the call that was tried last.
    fn settle(&mut self, wanted: Option<TimerCallKey>, requester: &str, now: Instant) {
        match self.tried.take() {
            Some((key, tried)) if wanted == Some(key) => {
                self.waking.record_stall(key, now, no_effect(tried, requester))
            }
            Some((key, _)) => self.waking.record_progress(key),
            None => {}
        }
    }
}

/// When a room next needs the leader, and why a call is delayed.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Outlook {
    pub(super) at: Option<Instant>,
    /// A timer's wall-clock time, which is not converted because that clock may jump.
    pub(super) time_ms: Option<u64>,
    /// Whether the room waits for an elapsed time.
    pub(super) awaits_elapsed: bool,
    pub(super) problem: Option<String>,
    pub(super) is_wake_failing: bool,
    pub(super) is_presence_failing: bool,
}

impl Outlook {
    /// Has the leader look at the room no later than `at`.
    fn wake_by(&mut self, at: Instant) {
        self.at = Some(self.at.map_or(at, |earlier| earlier.min(at)));
    }
}

/// The last agenda of one room, and the leader's progress with it.
pub(super) struct Plan<M> {
    wake: Result<Option<Wake<M>>, Failure>,
    pub(super) timer: Repeated,
    /// The number of timers that the next batch tries behind the first, if it is positive. The leader does not know how many are
    /// due, so this doubles for as long as a batch leaves one.
    followers: i32,
    /// Set while the room's calls wait for their payer.
    pub(super) hold: Option<Hold>,
    /// The reason for `hold`, unless that is the payer.
    pub(super) pause_cause: Option<PauseCause>,
    pub(super) effects: OpenEffects<M>,
    pub(super) presence: Option<Presence<M>>,
    /// The users who are present, and whom the state has not recorded yet.
    pub(super) arrived: Vec<String>,
    /// The users whom the state has recorded, and who are no longer present.
    pub(super) left: Vec<String>,
    pub(super) is_ended: bool,
    /// Whether the room has open jobs. It then neither sleeps nor is removed.
    pub(super) has_jobs: bool,
    /// When this leader first saw the room ask for something.
    created: Instant,
    pub(super) upkeep: Repeated,
    /// Whether `effects`, `presence` and `is_ended` describe the present state. The timer always does.
    pub(super) is_listed: bool,
    /// The earliest time for the next listing, if the last one was long.
    pub(super) list_at: Option<Instant>,
    /// Why `present`, `ended` or a scheduled mutation failed, as of the last listing.
    pub(super) list_problem: Option<String>,
    /// The outlook under which the planner has indexed the room.
    pub(super) outlook: Outlook,
}

impl<M: Payload + Clone> Plan<M> {
    pub(super) fn new(effects: OpenEffects<M>) -> Self {
        Plan {
            wake: Ok(None),
            timer: Repeated::default(),
            followers: 0,
            hold: None,
            pause_cause: None,
            effects,
            presence: None,
            arrived: Vec::new(),
            left: Vec::new(),
            is_ended: false,
            has_jobs: false,
            created: Instant::now(),
            upkeep: Repeated::default(),
            is_listed: false,
            list_at: None,
            list_problem: None,
            outlook: Outlook::default(),
        }
    }

    /// Returns whether the state asks for nothing.
    pub(super) fn is_empty(&self) -> bool {
        let has_lists = !self.effects.is_empty() || self.presence.is_some() || self.list_problem.is_some();
        matches!(self.wake, Ok(None)) && self.is_listed && !has_lists && !self.is_ended && !self.has_jobs
    }

    /// Returns the alarms with which the room may sleep, or `None` if it must stay awake.
    pub(super) fn alarms(&self, now: Now, timer_near: Duration) -> Option<Alarms> {
        let wake = self.wake.as_ref().ok()?.as_ref();
        let is_due = wake.is_some_and(|wake| wake.remaining(now.stamps.time_ms, now.stamps.elapsed) < timer_near);
        let has_users =
            self.presence.as_ref().is_some_and(|presence| !presence.users.is_empty() || !self.arrived.is_empty());
        let has_effects = !self.effects.is_empty() && !bugs::is(Bug::SleepWithOpenEffect);
        let is_busy = is_due || has_users || has_effects || self.effects.has_more || self.list_problem.is_some();
        (self.is_listed && !is_busy && !self.is_ended && !self.has_jobs).then(|| alarms(wake, self.presence.as_ref()))
    }

    /// Takes in the room's timer, which also shows whether the last timer call has had an effect.
    pub(super) fn set_wake(&mut self, wake: Result<Option<Wake<M>>, Failure>, now: Now) {
        self.wake = wake;
        // A key costs a digest of the call, so it is computed only when it is needed.
        if self.timer.tried.is_some() {
            let wanted = self.wake.as_ref().ok().and_then(|wake| wake.as_ref().map(key));
            self.timer.settle(wanted, "wake", now.instant);
            self.followers = match (self.is_timer_due(now), self.followers) {
                (false, _) => 0,
                (true, resting @ ..0) => resting + 1,
                (true, followers) => (2 * followers + 1).min(FOLLOWERS_MAX),
            };
        }
    }

    fn is_timer_due(&self, now: Now) -> bool {
        matches!(&self.wake, Ok(Some(wake)) if wake.remaining(now.stamps.time_ms, now.stamps.elapsed).is_zero())
    }

    /// Returns the calls for up to `most` timers that may be due behind `first`.
    pub(super) fn following_timers(&self, first: &Wake<M>, most: usize) -> Vec<M> {
        let wanted = usize::try_from(self.followers).unwrap_or(0).min(most);
        let following = if wanted > 0 { first.method.following_timers() } else { None };
        following.map_or_else(Vec::new, |(count, method)| vec![method; count.min(wanted)])
    }

    pub(super) fn rest_followers(&mut self) {
        self.followers = -FOLLOWERS_REST;
    }

    /// Marks the lists as current, and sets the time for the next listing. `effects` is the length of a whole list of
    /// effects, or 0 if the container lists their changes.
    pub(super) fn end_listing(&mut self, effects: usize, took: Duration, now: Instant) {
        let length = effects + self.presence.as_ref().map_or(0, |presence| presence.users.len());
        let for_length = (length > SHORT_LIST).then(|| LIST_PAUSE * length as u32);
        let for_time = (took > SLOW_LIST || self.effects.has_more).then(|| took.max(SLOW_LIST) * SLOW_LIST_PAUSES);
        self.list_at = for_length.max(for_time).map(|pause| now + pause);
        self.is_listed = true;
    }

    /// Returns the timer, if it is due and may run.
    pub(super) fn due_timer(&self, now: Now) -> Option<&Wake<M>> {
        let wake = self.wake.as_ref().ok()?.as_ref()?;
        let is_held = self.hold.is_some_and(|hold| hold.is_firm && now.instant < hold.until);
        (self.is_timer_due(now) && !is_held && self.timer.waking.waits(key(wake), now.instant).is_none())
            .then_some(wake)
    }

    /// Returns the users who have arrived and those who have left, for the next presence call.
    pub(super) fn presence_change(&self) -> (&[String], &[String]) {
        let arrived = &self.arrived[..self.arrived.len().min(USERS_PER_CALL_MAX)];
        let left = &self.left[..self.left.len().min(USERS_PER_CALL_MAX)];
        (arrived, left)
    }

    /// Returns the time at which a new room that tracks presence may be removed, unless that time has passed.
    fn awaits_viewers(&self, now: Instant) -> Option<Instant> {
        Some(self.created + ARRIVAL_TIME).filter(|until| self.presence.is_some() && now < *until)
    }

    pub(super) fn wants_removal(&self, now: Instant) -> bool {
        let has_effects = !self.effects.is_empty() || self.list_problem.is_some();
        let has_work = self.has_jobs || (has_effects && !bugs::is(Bug::RoomEndsWithEffects));
        self.is_ended && self.awaits_viewers(now).is_none() && !has_work
    }

    /// Identifies the removal or presence call that the state asks for. Such a call has no time, so only its users tell it
    /// from the next one.
    pub(super) fn wanted_upkeep(&self, now: Instant) -> Option<TimerCallKey> {
        if !self.is_listed {
            return None;
        }
        if self.wants_removal(now) {
            return Some((Duration::ZERO, None));
        }
        match self.presence_change() {
            ([], []) => None,
            change => Some((Duration::ZERO, Some(Digest::of_bytes(format!("{change:?}").as_bytes())))),
        }
    }

    /// Returns when the room next needs the leader, and which of its calls are failing.
    pub(super) fn next_outlook(&mut self, now: Now) -> Outlook {
        let mut outlook = Outlook::default();
        // The timer goes first, because its problem is the one to report.
        self.add_timer(&mut outlook, now);
        self.add_upkeep(&mut outlook, now.instant);
        if let Some(at) = self.effects.next_outcome() {
            outlook.wake_by(at);
        }
        // The deadlines of effects are elapsed times, too.
        outlook.awaits_elapsed |= !self.effects.is_empty();

        self.hold.take_if(|hold| hold.until <= now.instant);
        self.pause_cause.take_if(|_| self.hold.is_none());
        if let Some(cause) = &self.pause_cause {
            let why = match cause {
                PauseCause::Held(held) => format!("has reached {held:?}, which an operator holds"),
                PauseCause::Table => "has searched a table that is being built or imported".to_owned(),
            };
            outlook.problem.get_or_insert(format!("its timers and effects wait, because one {why}"));
        }
        if let Some(Hold { until, .. }) = self.hold
            && let Some(at) = outlook.at
        {
            outlook.at = Some(at.max(until));
            if outlook.problem.is_none() && until.saturating_duration_since(at) > LONG_HOLD {
                outlook.problem = Some(TOO_SLOW.into());
            }
        }
        outlook
    }

    fn add_timer(&self, outlook: &mut Outlook, now: Now) {
        let wake = match &self.wake {
            Ok(Some(wake)) => wake,
            Ok(None) => return,
            Err(failure) => {
                outlook.is_wake_failing = true;
                outlook.problem = Some(one_line(&failure.to_string()).into_owned());
                return;
            }
        };
        outlook.awaits_elapsed = wake.time_ms().is_none();
        let remaining = wake.remaining(now.stamps.time_ms, now.stamps.elapsed);
        if !remaining.is_zero() {
            match wake.time_ms() {
                Some(time_ms) => outlook.time_ms = Some(time_ms),
                None => outlook.wake_by(now.instant + remaining),
            }
            return;
        }
        let Some(wait) = self.timer.waking.waits(key(wake), now.instant) else {
            outlook.wake_by(now.instant);
            return;
        };
        outlook.wake_by(now.instant + wait.time);
        outlook.is_wake_failing = wait.failure.is_some();
        let too_many = || if wake.method.following_timers().is_some() { TOO_MANY_SCHEDULED } else { TOO_MANY };
        outlook.problem = Some(wait.failure.unwrap_or_else(too_many).to_owned());
    }

    fn add_upkeep(&mut self, outlook: &mut Outlook, now: Instant) {
        let wanted = self.wanted_upkeep(now);
        // Only current lists show whether the last call has had an effect.
        if self.is_listed {
            self.upkeep.settle(wanted, "present", now);
        }
        let mut problem = self.list_problem.as_deref();
        if let Some(key) = wanted {
            let wait = self.upkeep.waking.waits(key, now).unwrap_or_default();
            outlook.wake_by(now + wait.time);
            problem = problem.or(wait.failure);
        }
        if self.is_ended
            && let Some(removable_at) = self.awaits_viewers(now)
        {
            outlook.wake_by(removable_at);
        }
        outlook.is_presence_failing = problem.is_some();
        if outlook.problem.is_none() {
            outlook.problem = problem.map(str::to_owned);
        }
    }
}
