//! Rate limiting and backoff for timer calls, which the container's `wake` function schedules from the state.

use std::time::Duration;

use conflux_core::mutation::{OUTCOME, TIMER};
use conflux_core::text::one_line;
use conflux_core::{Digest, Payload, Wake};
use serde_json::Value;
use tokio::time::Instant;

/// The first backoff after a call that made no progress. It doubles each time, up to `PAUSE_MAX`.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The rate limit for timer calls: the budget grows by one call in this time.
const EACH: Duration = Duration::from_millis(10);

/// The budget accumulates for at most this long, which allows a burst of 1,000 calls.
const SAVED_MAX: Duration = Duration::from_secs(10);

pub(crate) const TOO_MANY: &str = "`wake` asks for more calls than the leader performs (100 a second at most), so \
    they are late, and other calls go first. Let one call handle everything that is due";

pub(crate) const TOO_MANY_SCHEDULED: &str = "timers keep setting others that are due at once, faster than the leader runs \
    them (100 rounds a second at most), so they are late, and other calls go first. Let one mutation handle everything that is due";

pub(crate) const TOO_SLOW: &str = "timers and the outcomes of effects are late, because their calls have used up their share \
    of the leader's time. Make those calls faster, or do their work in an effect";

/// The interval at which a leader commits the elapsed time while a timer is pending. The next leader continues from
/// that time instead of the last call's.
pub(crate) const TICK: Duration = Duration::from_secs(10);

/// Identifies a timer call by its due time and the digest of its method.
pub(crate) type TimerCallKey = (Duration, Option<Digest>);

pub(crate) fn key<M: Payload>(wake: &Wake<M>) -> TimerCallKey {
    (wake.at, wake.method.digest().ok())
}

/// Returns a call as JSON, and the reason to report if it turns out to have had no effect.
pub(super) type Try = Box<dyn FnOnce() -> (Value, String) + Send + Sync>;

/// Describes a call that the container's function `requester` still asks for after it was decided.
pub(super) fn no_effect(tried: Try, requester: &str) -> String {
    let (call, why) = tried();
    // The reason names the mutation.
    if call["method"] == OUTCOME {
        return one_line(&format!("its outcome could not be recorded, and is retried later: {why}")).into_owned();
    }
    if call["method"] == TIMER {
        return one_line(&format!("a timer had no effect, and is retried later: {why}")).into_owned();
    }
    let mut call = call.to_string();
    call.truncate(call.floor_char_boundary(400));
    one_line(&format!("the call {call} that `{requester}` asks for had no effect, and is retried later: {why}"))
        .into_owned()
}

/// Returns the backoff that follows `last`.
pub(crate) fn next_pause(last: Option<Duration>, longest: Duration) -> Duration {
    last.map_or(PAUSE_MIN, |last| (last * 2).min(longest))
}

/// The budget of one room for work that can ask for itself again.
#[derive(Default)]
pub(super) struct RateLimit {
    /// The time at which the budget will have paid for all calls made so far.
    earned_at: Option<Instant>,
}

impl RateLimit {
    /// Returns how long the next call must wait, or `None` if it may run now.
    pub(super) fn delay(&self, now: Instant) -> Option<Duration> {
        // The call may run if the budget would have paid for it within the time that it can save up.
        let debt = (self.earned_at? + EACH).saturating_duration_since(now + SAVED_MAX);
        (!debt.is_zero()).then_some(debt)
    }

    pub(super) fn spend(&mut self, now: Instant) {
        self.earned_at = Some(self.earned_at.map_or(now, |at| at.max(now)) + EACH);
    }
}

/// The rate limit and backoff of one room's timer calls.
#[derive(Default)]
pub(crate) struct Waking {
    rate: RateLimit,
    stuck: Option<Stuck>,
}

/// The last timer call that failed or was still due after it ran. Its backoff delays no other call.
struct Stuck {
    key: TimerCallKey,
    pause: Duration,
    again: Instant,
    why: String,
}

/// The wait of a call that is due.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Holdup<'a> {
    pub(crate) time: Duration,
    /// Why the last attempt had no effect. Without that, the call waits only for the rate limit.
    pub(crate) failure: Option<&'a str>,
}

impl Waking {
    /// Returns how long a call must wait and why, or `None` if it may run now.
    pub(crate) fn waits(&self, key: TimerCallKey, now: Instant) -> Option<Holdup<'_>> {
        if let Some(stuck) = self.stuck.as_ref().filter(|stuck| stuck.key == key && stuck.again > now) {
            return Some(Holdup { time: stuck.again - now, failure: Some(&stuck.why) });
        }
        self.rate.delay(now).map(|time| Holdup { time, failure: None })
    }

    /// Counts one timer call against the rate limit.
    pub(crate) fn spend(&mut self, now: Instant) {
        self.rate.spend(now);
    }

    /// Uses up the rate limit's budget, after timer calls took too long.
    pub(crate) fn exhaust(&mut self, now: Instant) {
        self.rate.earned_at = Some(now + SAVED_MAX);
    }

    /// Clears the backoff of a timer call that made progress: the container no longer schedules it.
    pub(crate) fn record_progress(&mut self, key: TimerCallKey) {
        self.stuck.take_if(|stuck| stuck.key == key);
    }

    /// Delays a timer call that failed or is still due after it ran. The delay doubles with each repeat.
    pub(crate) fn record_stall(&mut self, key: TimerCallKey, now: Instant, why: String) {
        let before = self.stuck.take().filter(|stuck| stuck.key == key);
        let pause = next_pause(before.map(|stuck| stuck.pause), PAUSE_MAX);
        self.stuck = Some(Stuck { key, pause, again: now + pause, why });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: TimerCallKey = (Duration::ZERO, None);

    #[test]
    fn a_stuck_timer_of_a_mutation_names_no_export() {
        let tried: Try = Box::new(|| (serde_json::json!({"method": TIMER}), "why".into()));
        assert_eq!(no_effect(tried, "wake"), "a timer had no effect, and is retried later: why");
    }

    #[test]
    fn only_the_failing_call_backs_off() {
        let mut waking = Waking::default();
        let now = Instant::now();
        let mut pauses = Vec::new();
        for _ in 0..8 {
            waking.record_stall(CALL, now, "it breaks".into());
            pauses.extend(waking.waits(CALL, now).map(|wait| wait.time.as_secs()));
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(waking.waits((EACH, None), now), None);
        waking.record_progress(CALL);
        assert_eq!(waking.waits(CALL, now), None);
    }

    #[test]
    fn the_budget_allows_a_burst_then_a_steady_rate() {
        let mut waking = Waking::default();
        let begun = Instant::now();
        let calls = [0, 1, 3_600].map(|seconds| {
            let now = begun + Duration::from_secs(seconds);
            std::iter::from_fn(|| waking.waits(CALL, now).is_none().then(|| waking.spend(now))).count()
        });
        assert_eq!(calls, [1_000, 100, 1_000]);
    }
}
