//! The "weather" of a run: network conditions that last for the whole run, in addition to the faults.

use std::time::Duration;

/// The network conditions of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Weather {
    /// Links have no added delay or bandwidth limit.
    Calm,
    /// A link takes 45 ms or 75 ms each way, as between the regions of a cloud.
    Far,
    /// A link carries 1 MB per second, and some actions are 0.9 MB.
    Slow,
    /// The leader can send to the other nodes, but receives nothing from them.
    OneWay,
}

/// The latency and bandwidth of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Line {
    /// The one-way latency.
    pub(super) delay: Duration,
    /// The bandwidth in each direction. `None` is unlimited.
    pub(super) bytes_per_second: Option<u32>,
}

impl Weather {
    pub(super) fn parse(word: &str) -> Result<Weather, String> {
        let all = [Weather::Calm, Weather::Far, Weather::Slow, Weather::OneWay];
        let found = all.into_iter().find(|weather| weather.word() == word);
        found.ok_or_else(|| format!("--weather must be calm, far, slow or one-way, not {word:?}"))
    }

    pub(super) fn word(self) -> &'static str {
        match self {
            Weather::Calm => "calm",
            Weather::Far => "far",
            Weather::Slow => "slow",
            Weather::OneWay => "one-way",
        }
    }

    /// Returns the properties of the link from a node to another node, or to the server if `to` is `None`.
    pub(super) fn line(self, from: usize, to: Option<usize>) -> Line {
        match self {
            Weather::Calm | Weather::OneWay => Line::default(),
            Weather::Slow => Line { delay: Duration::ZERO, bytes_per_second: Some(1_000_000) },
            Weather::Far => {
                // The first two nodes are close to each other, and the rest are farther away.
                let whole = if from.max(to.unwrap_or(from)) < 2 { 45 } else { 75 };
                // Through a server, the path between two nodes has two links.
                let delay = Duration::from_millis(if to.is_none() { whole / 2 } else { whole });
                Line { delay, bytes_per_second: None }
            }
        }
    }
}
