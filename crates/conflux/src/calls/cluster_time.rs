//! Cluster time, with which a caller states when it first tried a call.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};

/// An instant on a cluster's own clock, independent of any caller's clock. [`Node::time`](crate::Node::time) returns
/// it.
///
/// The text form is the cluster id in hexadecimal, then nanoseconds: `3f9a-1234567890`. A node without a cluster
/// returns `0-0`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterTime {
    cluster: u64,
    elapsed: Duration,
}

impl ClusterTime {
    pub(crate) fn new(cluster: u64, elapsed: Duration) -> ClusterTime {
        ClusterTime { cluster, elapsed }
    }

    /// Returns how long the cluster had served at this instant.
    #[must_use]
    pub fn elapsed(self) -> Duration {
        self.elapsed
    }

    /// Converts the instant to the clock of `cluster`. Another cluster's time is not comparable, so it becomes zero.
    pub(crate) fn seen_from(self, cluster: u64) -> ClusterTime {
        let is_comparable = cluster == self.cluster || bugs::is(Bug::ForeignTimeCounts);
        let elapsed = if is_comparable { self.elapsed } else { Duration::ZERO };
        ClusterTime { cluster, elapsed }
    }
}

impl fmt::Display for ClusterTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{}", self.cluster, self.elapsed.as_nanos())
    }
}

/// An error from parsing a [`ClusterTime`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a cluster time (such as 3f9a-1234567890); get one from a node (GET /time)")]
pub struct ClusterTimeError(String);

const SHOWN_CHARS: usize = 80;

impl FromStr for ClusterTime {
    type Err = ClusterTimeError;

    fn from_str(text: &str) -> Result<ClusterTime, ClusterTimeError> {
        let read = || {
            let (cluster, nanos) = text.split_once('-')?;
            // The standard parsers would also accept a sign and uppercase digits.
            let is_plain = cluster.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
                && nanos.bytes().all(|byte| byte.is_ascii_digit());
            let elapsed = is_plain.then(|| nanos.parse().ok()).flatten().map(Duration::from_nanos)?;
            Some(ClusterTime { cluster: u64::from_str_radix(cluster, 16).ok()?, elapsed })
        };
        read().ok_or_else(|| ClusterTimeError(text.chars().take(SHOWN_CHARS).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A restored cluster's clock has gone back, so the old cluster's time would seem later than every lost receipt.
    #[test]
    fn the_time_of_another_cluster_counts_as_zero() {
        let time = ClusterTime::new(1, Duration::from_secs(9));
        let counts_as_zero = || time.seen_from(2).elapsed().is_zero();
        assert!(counts_as_zero() && time.seen_from(1) == time);
        #[cfg(feature = "bugs")]
        {
            bugs::plant(Some(Bug::ForeignTimeCounts));
            assert!(!counts_as_zero());
            bugs::plant(None);
        }
    }

    #[test]
    fn cluster_times_round_trip() {
        for (cluster, nanos) in [(0x3f9a, 1_234_567_890), (0, 0), (u64::MAX, u64::MAX)] {
            let time = ClusterTime::new(cluster, Duration::from_nanos(nanos));
            assert_eq!(time.to_string().parse(), Ok(time));
        }
        for text in ["", "-", "3f9a", "3f9a-", "-1", "+1-1", "1-+1", "3F-1", "x-1", "1--1", "1-18446744073709551616"] {
            text.parse::<ClusterTime>().expect_err(text);
        }
        assert!("x".repeat(1 << 20).parse::<ClusterTime>().expect_err("it is none").to_string().len() < 250);
    }
}
