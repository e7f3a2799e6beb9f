//! The current time on both clocks that the container uses.

use std::time::Duration;

use conflux::Context;

/// A point in time on the wall clock and in the cluster's elapsed time. Claims and pauses expire by the latter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    /// Milliseconds since 1970.
    pub(crate) time_ms: u64,
    pub(crate) elapsed_ms: u64,
}

pub(crate) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Moment {
    pub(crate) fn new(time_ms: u64, elapsed: Duration) -> Moment {
        Moment { time_ms, elapsed_ms: milliseconds(elapsed) }
    }

    /// Returns the number of days since 1970.
    pub(crate) fn day(self) -> u32 {
        u32::try_from(self.time_ms / 86_400_000).unwrap_or(u32::MAX)
    }
}

impl From<&Context<'_>> for Moment {
    fn from(context: &Context<'_>) -> Moment {
        Moment::new(context.time_ms(), context.elapsed())
    }
}
