//! Limits the reports and the log lines of a flood, and leaves a reserve for failures that differ from it.

use std::time::Duration;

use tokio::time::Instant;

/// How a failure differs from the recent reports of its function.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Novelty {
    /// The same caller has had the same error in the same room.
    Repeat,
    /// The error has occurred only for other callers or rooms.
    NewCaller,
    NewError,
}

/// An amount that is spent, and returns at a constant rate.
pub(super) struct Budget {
    /// The time in which one unit returns.
    unit: Duration,
    capacity: u32,
    /// The time at which all spent units will have returned.
    full_at: Instant,
}

impl Budget {
    pub(super) fn new(capacity: u32, units_per_second: u32, now: Instant) -> Budget {
        Budget { unit: Duration::from_secs(1) / units_per_second, capacity, full_at: now }
    }

    /// Returns whether a failure may spend `units`. Repeats can use half of the capacity, and new callers three quarters.
    pub(super) fn allows(&self, units: u32, novelty: Novelty, now: Instant) -> bool {
        let share = match novelty {
            Novelty::Repeat => self.capacity / 2,
            Novelty::NewCaller => self.capacity / 4 * 3,
            Novelty::NewError => self.capacity,
        };
        self.full_at.saturating_duration_since(now) + self.unit * units <= self.unit * share
    }

    pub(super) fn spend(&mut self, units: u32, now: Instant) {
        self.full_at = self.full_at.max(now) + self.unit * units;
    }
}
