//! A node's timing options, their validation, and the error for an invalid option.

use std::time::Duration;

/// The election timeouts and the heartbeat interval.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Timing {
    pub(crate) election_timeout_min: Duration,
    pub(crate) election_timeout_max: Duration,
    pub(crate) heartbeat: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Timing {
            election_timeout_min: Duration::from_millis(300),
            election_timeout_max: Duration::from_millis(500),
            heartbeat: Duration::from_millis(50),
        }
    }
}

/// The upper limit for the election timeout. No one would wait longer for a silent leader.
const TIMEOUT_MAX: Duration = Duration::from_secs(3600);

/// An option has an invalid value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{option} is {came}: {allowed}")]
pub struct BadOption {
    /// The name of the option.
    pub option: &'static str,
    /// The rejected value.
    pub came: String,
    /// A description of the valid values.
    pub allowed: String,
}

impl BadOption {
    pub(crate) fn new(option: &'static str, got: impl std::fmt::Debug, allowed: impl Into<String>) -> Self {
        BadOption { option, came: format!("{got:?}"), allowed: allowed.into() }
    }

    pub(crate) fn time(option: &'static str, got: Duration, allowed: impl Into<String>) -> Self {
        BadOption { option, came: written(got), allowed: allowed.into() }
    }

    pub(crate) fn missing(option: &'static str, allowed: impl Into<String>) -> Self {
        BadOption { option, came: "not given".into(), allowed: allowed.into() }
    }
}

/// Formats a duration as a user would write it: 15m, not 900s.
pub(crate) fn written(time: Duration) -> String {
    match (time.as_secs(), time.subsec_nanos()) {
        (0, 0) => "0".to_owned(),
        (seconds, 0) if seconds.is_multiple_of(3600) => format!("{}h", seconds / 3600),
        (seconds, 0) if seconds.is_multiple_of(60) => format!("{}m", seconds / 60),
        _ => format!("{time:?}"),
    }
}

impl Timing {
    pub(crate) fn check(&self) -> Result<(), BadOption> {
        let Timing { election_timeout_min: min, election_timeout_max: max, heartbeat } = *self;
        if heartbeat < Duration::from_millis(1) {
            return Err(BadOption::time("heartbeat_interval", heartbeat, "it must be at least 1 ms"));
        }
        if max > TIMEOUT_MAX {
            return Err(BadOption::time(
                "election_timeout_max",
                max,
                format!("it must be at most {}", written(TIMEOUT_MAX)),
            ));
        }
        if heartbeat >= min {
            let allowed = format!("it must be below the smallest election timeout, which is {min:?}");
            return Err(BadOption::time("heartbeat_interval", heartbeat, allowed));
        }
        if min >= max {
            let allowed = format!("it must be below the largest election timeout, which is {max:?}");
            return Err(BadOption::time("election_timeout_min", min, allowed));
        }
        // A slightly late heartbeat must not depose the leader.
        if heartbeat + (heartbeat / 5).max(Duration::from_millis(1)) >= max / 2 {
            let allowed = format!(
                "half of it must exceed the heartbeat interval, which is {heartbeat:?}, by more than a fifth: a \
                 leader must be heard before its lease ends"
            );
            return Err(BadOption::time("election_timeout_max", max, allowed));
        }
        Ok(())
    }

    /// How long a follower refuses to elect another leader after hearing from one. An election starts after this much
    /// silence plus a random delay.
    pub(crate) fn lease(&self) -> Duration {
        self.election_timeout_min.max(self.election_timeout_max / 2)
    }

    /// The maximum random delay before an election, which keeps nodes that lost the same leader from all asking for
    /// votes at once.
    pub(crate) fn lots(&self) -> Duration {
        self.election_timeout_max.saturating_sub(self.lease())
    }

    /// How long a member may go without responding before the leader considers it gone. Only then may a new node with
    /// the same name replace it.
    pub(crate) fn silence(&self) -> Duration {
        self.election_timeout_max
    }

    /// How long a leader continues without an answer from a majority. It then goes silent, so that the others can elect
    /// a new leader.
    pub(crate) fn patience(&self) -> Duration {
        self.election_timeout_max * 2
    }

    /// Returns openraft's heartbeat timeout, vote timeout and leader lease, in milliseconds. Each must be less than the
    /// next.
    pub(crate) fn engine_limits_ms(&self) -> (u64, u64, u64) {
        let lease = (self.lease().as_millis() as u64).max(3);
        (lease - 2, lease - 1, lease)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_timing_has_the_documented_values() {
        assert_eq!(Timing::default().check(), Ok(()));
        let ms = Duration::from_millis;
        assert_eq!((Timing::default().lease(), Timing::default().lots()), (ms(300), ms(200)));
    }

    #[test]
    fn the_engine_accepts_all_validated_options() {
        for heartbeat in [1, 2, 3, 4, 5, 10, 50] {
            for (min, max) in [(5, 12), (10, 20), (300, 500), (299, 300), (1000, 3_600_000)] {
                let ms = Duration::from_millis;
                let timing =
                    Timing { heartbeat: ms(heartbeat), election_timeout_min: ms(min), election_timeout_max: ms(max) };
                let (beat, vote, lease) = timing.engine_limits_ms();
                assert!(0 < beat && beat < vote && vote < lease, "{timing:?}");
                let is_steady = timing.lease() > timing.heartbeat && timing.lease() + timing.lots() <= ms(max.max(3));
                assert!(timing.check().is_err() || is_steady, "{timing:?}");
            }
        }
        let endless = Timing { election_timeout_max: Duration::MAX, ..Timing::default() };
        assert!(endless.check().expect_err("it is too long").to_string().ends_with("it must be at most 1h"));
    }

    #[test]
    fn durations_are_formatted_readably() {
        let formatted = |millis| written(Duration::from_millis(millis));
        assert_eq!([0, 300, 1_500, 45_000, 90_000].map(formatted), ["0", "300ms", "1.5s", "45s", "90s"]);
        assert_eq!([60_000, 900_000, 5_400_000, 7_200_000].map(formatted), ["1m", "15m", "90m", "2h"]);
    }

    #[test]
    fn a_heartbeat_as_long_as_the_timeout_is_refused_by_name() {
        let timing = Timing { heartbeat: Duration::from_millis(300), ..Timing::default() };
        let error = timing.check().expect_err("it is too long").to_string();
        assert_eq!(
            error,
            "heartbeat_interval is 300ms: it must be below the smallest election timeout, which is 300ms"
        );
    }
}
