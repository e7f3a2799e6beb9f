//! How often a state may have something done by itself.

use std::time::Duration;

use conflux_core::{Digest, Payload, Wake};
use tokio::time::Instant;

/// The pause after a call that came to nothing. It doubles each time, up to the longest.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// A state earns one call in this time.
const EACH: Duration = Duration::from_millis(10);

/// It can save what it earns in this time: a thousand calls.
const SAVED_MAX: Duration = Duration::from_secs(10);

pub(crate) const TOO_MANY: &str = "`wake` asks for more calls than the leader performs (100 a second at most), so they are late, and \
                                   other calls go first. Let one call handle all that is due";

/// A leader logs how late it is while the state waits: the next one goes on from there, and not from the last call.
pub(crate) const TICK: Duration = Duration::from_secs(10);

/// Tells one call that a state asks for from another one.
pub(crate) type Key = (Duration, Option<Digest>);

pub(crate) fn key<M: Payload>(wake: &Wake<M>) -> Key {
    (wake.at, wake.method.digest().ok())
}

/// What a node knows of the calls that it performs for the state. It outlives a leadership: what breaks a fork must not be the first
/// thing that the next one does.
#[derive(Default)]
pub(crate) struct Waking {
    /// When all calls so far will have been earned.
    earned_at: Option<Instant>,
    stuck: Option<Stuck>,
}

/// The last call that came to nothing. Its pause holds up no other call.
struct Stuck {
    key: Key,
    pause: Duration,
    again: Instant,
    why: String,
}

impl Waking {
    /// For how long a call may not be performed, and why. `None` when it may be now.
    pub(crate) fn waits(&self, key: Key, now: Instant) -> Option<(Duration, &str)> {
        if let Some(stuck) = self.stuck.as_ref().filter(|stuck| stuck.key == key && stuck.again > now) {
            return Some((stuck.again - now, &stuck.why));
        }
        let owed = (self.earned_at? + EACH).saturating_duration_since(now + SAVED_MAX);
        (!owed.is_zero()).then_some((owed, TOO_MANY))
    }

    /// A call is performed.
    pub(crate) fn spend(&mut self, now: Instant) {
        self.earned_at = Some(self.earned_at.map_or(now, |at| at.max(now)) + EACH);
    }

    /// Calls took so long that nothing saved is left.
    pub(crate) fn exhaust(&mut self, now: Instant) {
        self.earned_at = Some(now + SAVED_MAX);
    }

    /// A call changed what the state asks for.
    pub(crate) fn went_on(&mut self, key: Key) {
        self.stuck.take_if(|stuck| stuck.key == key);
    }

    /// A call came to nothing, and would be the next one again.
    pub(crate) fn stood_still(&mut self, key: Key, now: Instant, why: String) {
        let before = self.stuck.take().filter(|stuck| stuck.key == key);
        let pause = before.map_or(PAUSE_MIN, |stuck| (stuck.pause * 2).min(PAUSE_MAX));
        self.stuck = Some(Stuck { key, pause, again: now + pause, why });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALL: Key = (Duration::ZERO, None);

    #[test]
    fn a_failing_call_alone_is_tried_less_often() {
        let (mut waking, now) = (Waking::default(), Instant::now());
        let mut pauses = Vec::new();
        for _ in 0..8 {
            waking.stood_still(CALL, now, "it breaks".into());
            pauses.extend(waking.waits(CALL, now).map(|(pause, _)| pause.as_secs()));
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(waking.waits((EACH, None), now), None);
        waking.went_on(CALL);
        assert_eq!(waking.waits(CALL, now), None);
    }

    #[test]
    fn a_thousand_at_once_then_a_hundred_a_second() {
        let (mut waking, begun) = (Waking::default(), Instant::now());
        let calls = [0, 1, 3_600].map(|seconds| {
            let now = begun + Duration::from_secs(seconds);
            std::iter::from_fn(|| waking.waits(CALL, now).is_none().then(|| waking.spend(now))).count()
        });
        assert_eq!(calls, [1_000, 100, 1_000]);
    }
}
