//! Estimates how long the cluster has served, between the batches that record that time.

use std::time::Duration;

use tokio::time::Instant;

/// Estimates how long the cluster has served, by extrapolating from the last batch while the node has a leader. A new
/// leader starts from this estimate, which preserves the time that its predecessor served after the last batch.
///
/// It is never ahead of real time, because a batch is stamped before it is applied.
#[derive(Default)]
pub(crate) struct ElapsedClock {
    /// The cluster's elapsed time, as recorded in the last applied batch.
    stamp: Duration,
    /// The clock's reading at the instant `running_since`.
    base: Duration,
    running_since: Option<Instant>,
    /// The highest reading before the last batch. A batch that arrives late must not set the clock back.
    floor: Duration,
}

impl ElapsedClock {
    pub(crate) fn read(&self, now: Instant) -> Duration {
        self.estimate(now).max(self.floor)
    }

    fn estimate(&self, now: Instant) -> Duration {
        self.base
            .saturating_add(self.running_since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since)))
    }

    /// Sets the clock to the time of a batch that was just applied.
    pub(crate) fn set(&mut self, stamp: Duration, now: Instant) {
        if stamp != self.stamp {
            *self = ElapsedClock { stamp, base: stamp, running_since: Some(now), floor: self.read(now) };
        }
    }

    pub(crate) fn set_running(&mut self, is_running: bool, now: Instant) {
        self.base = self.estimate(now);
        self.running_since = is_running.then_some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elapsed_time_is_monotonic_and_pauses_without_a_leader() {
        let mut clock = ElapsedClock::default();
        let start = Instant::now();
        let seconds = Duration::from_secs;
        let at = |time| start + seconds(time);
        clock.set(seconds(100), at(0));
        clock.set_running(false, at(5));
        clock.set_running(true, at(60));
        assert_eq!(clock.read(at(61)), seconds(106));
        clock.set(seconds(104), at(61));
        assert_eq!([61, 62, 64].map(|time| clock.read(at(time))), [106, 106, 107].map(seconds));
    }
}
