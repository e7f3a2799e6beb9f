//! Measures how fast a backlog of calls drains, so that a call that cannot run before its deadline is refused.
//!
//! The rate of decisions says nothing while calls do not queue, because a batch takes any number of them in the same time. A
//! [`Pace`] therefore measures only while the decided calls have waited, and judges only once they have waited for long.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// See [`Patience::period`].
const PERIOD_MAX: Duration = Duration::from_millis(250);

const PERIODS_MAX: usize = 12;

/// The time from the start of a call to its deadline.
#[derive(Clone, Copy)]
pub(crate) struct Patience {
    pub(crate) begun: Instant,
    pub(crate) deadline: Instant,
}

impl Patience {
    fn length(self) -> Duration {
        self.deadline - self.begun
    }

    /// Returns the shortest period of a measurement. A call that is decided sooner has not waited in a backlog.
    pub(super) fn period(self) -> Duration {
        PERIOD_MAX.min(self.length() / 8)
    }

    /// Returns whether a new call may join a backlog that takes `wait`. The rest of its time covers errors of the estimate.
    pub(super) fn admits(self, wait: Duration) -> bool {
        wait <= self.length() * 3 / 5
    }

    /// Returns whether a call may stay in a backlog that takes `wait` from `now` on. Its refusal must still be committed in time.
    pub(super) fn keeps(self, wait: Duration, now: Instant) -> bool {
        let left = self.deadline.saturating_duration_since(now);
        // The calls before it may be quicker than the measured ones. That shows by the middle of its time.
        left > self.length() / 2 || wait + self.length() / 6 <= left
    }
}

/// The decisions of some time.
#[derive(Clone, Copy)]
struct Period {
    length: Duration,
    calls: u32,
}

/// The speed of one backlog.
#[derive(Default)]
pub(super) struct Pace {
    /// The start of the present period, and its decisions so far.
    present: Option<(Instant, u32)>,
    periods: VecDeque<Period>,
    /// The time for one call, once two periods have ended.
    per_call: Option<Duration>,
    /// How long the last decided call has waited.
    waited: Duration,
}

impl Pace {
    /// Records the decision of a call, and returns whether that has given a new estimate.
    pub(super) fn observe(&mut self, patience: Patience, now: Instant) -> bool {
        self.waited = now.saturating_duration_since(patience.begun);
        if self.waited < patience.period() {
            self.reset();
            return false;
        }
        let (begun, calls) = self.present.get_or_insert((now, 0));
        let period = Period { length: now - *begun, calls: *calls };
        *calls += 1;
        if period.length < patience.period() || period.calls == 0 {
            return false;
        }
        self.present = Some((now, 1));
        if self.periods.len() == PERIODS_MAX {
            self.periods.pop_front();
        }
        self.periods.push_back(period);
        self.per_call = self.estimate();
        self.per_call.is_some()
    }

    /// Averages the periods without the slowest one, which may have been an election.
    fn estimate(&self) -> Option<Duration> {
        let slowest = self.periods.iter().max_by_key(|period| period.length / period.calls)?;
        let length: Duration = self.periods.iter().map(|period| period.length).sum();
        let calls: u32 = self.periods.iter().map(|period| period.calls).sum();
        (length - slowest.length).checked_div(calls - slowest.calls)
    }

    /// Returns how long the present period has lasted beyond the expected time of its calls and the next one.
    pub(super) fn stall(&self, now: Instant) -> Duration {
        let Some(((begun, calls), per_call)) = self.present.zip(self.per_call) else { return Duration::ZERO };
        now.saturating_duration_since(begun).saturating_sub(per_call.saturating_mul(calls))
    }

    /// Forgets the backlog, because it has ended.
    pub(super) fn reset(&mut self) {
        self.present = None;
        self.periods.clear();
        self.per_call = None;
    }

    /// Returns how long `calls` calls of the backlog will take, or zero if the backlog is no danger to a call with this `patience`.
    pub(super) fn time_for(&self, calls: usize, patience: Patience) -> Duration {
        match self.per_call {
            Some(per_call) if self.waited >= patience.length() / 4 => per_call.saturating_mul(calls as u32),
            _ => Duration::ZERO,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// Decides calls of one burst at the given times, and returns the estimate for 100 further calls.
    fn estimate_after(times_ms: impl Iterator<Item = u64>) -> Duration {
        let begun = Instant::now();
        let patience = Patience { begun, deadline: begun + ms(10_000) };
        let mut pace = Pace::default();
        for time_ms in times_ms {
            pace.observe(patience, begun + ms(time_ms));
        }
        pace.time_for(100, patience)
    }

    #[test]
    fn a_long_backlog_is_judged_by_its_speed() {
        assert_eq!(estimate_after((1..100).map(|nth| nth * 40)), ms(4000));
        assert_eq!(estimate_after((1..50).map(|nth| nth * 40)), Duration::ZERO, "these calls have waited only 2 s");
    }

    #[test]
    fn an_election_does_not_count_as_slow_calls() {
        assert_eq!(estimate_after((0..100).map(|nth| 5000 + nth)), Duration::ZERO);
        assert_eq!(estimate_after((1..100).map(|nth| nth * 40 + if nth > 90 { 3000 } else { 0 })), ms(4000));
    }
}
