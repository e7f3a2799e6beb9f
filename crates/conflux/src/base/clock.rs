//! The wall clock of this machine. A node reads it through an [`AgreedClock`](super::agreed_clock::AgreedClock).

use std::sync::Arc;
use std::time::Duration;

/// A source of milliseconds since the Unix epoch. It is never used for timeouts.
#[derive(Clone)]
pub(crate) struct WallClock(Arc<dyn Fn() -> u64 + Send + Sync>);

impl WallClock {
    pub(crate) fn system() -> Self {
        WallClock::of(|| {
            #[expect(
                clippy::disallowed_methods,
                clippy::disallowed_types,
                reason = "the one place: see NodeBuilder::wall_clock"
            )]
            let since = std::time::SystemTime::now().duration_since(std::time::SystemTime::UNIX_EPOCH);
            since.map_or(0, |since| since.as_millis() as u64)
        })
    }

    pub(crate) fn of(now_ms: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        WallClock(Arc::new(now_ms))
    }

    pub(crate) fn now_ms(&self) -> u64 {
        (self.0)()
    }
}

/// Formats a duration in the largest unit of which it has at least two, rounded to the nearest whole number.
pub(crate) fn about(time: Duration) -> String {
    let units = [(86_400, "days"), (3600, "hours"), (60, "minutes")];
    let seconds = time.as_secs();
    let (size, unit) = units.into_iter().find(|(size, _)| seconds >= 2 * size).unwrap_or((1, "seconds"));
    format!("{} {unit}", (seconds + size / 2) / size)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_rounded_to_the_nearest_unit() {
        let texts = [5, 119, 3 * 3600 - 1, 71 * 3600].map(|seconds| about(Duration::from_secs(seconds)));
        assert_eq!(texts, ["5 seconds", "119 seconds", "3 hours", "3 days"]);
    }
}
