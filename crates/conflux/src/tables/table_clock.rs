//! Decides how long a call waits for a table that is not ready.

use std::time::Duration;

use conflux_core::reach::TableWait;

/// A call waits this long for a table.
pub(super) const PATIENCE: Duration = Duration::from_secs(1);

/// The bounds of the pause after which a job tries again.
const RETRY_PAUSES: (Duration, Duration) = (Duration::from_millis(1), Duration::from_millis(100));

/// The present of a fork's lookups, by which the leader interprets their waits.
#[derive(Clone, Copy, Default)]
pub(crate) struct TableClock {
    pub(super) announcements: u64,
    pub(super) age: Duration,
}

/// The state of a [`TableWait`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WaitState {
    /// The table may be ready now.
    Over,
    Waiting,
    /// The table may stay as it is for long.
    Overdue,
}

impl TableClock {
    pub(crate) fn state_of(self, wait: TableWait) -> WaitState {
        if wait.announcements != self.announcements {
            WaitState::Over
        } else if self.is_late(wait) {
            WaitState::Overdue
        } else {
            WaitState::Waiting
        }
    }

    /// Returns whether a call has used up its patience, whatever was announced.
    pub(crate) fn is_late(self, wait: TableWait) -> bool {
        self.age >= wait.until
    }

    /// Returns a pause that grows with the time for which the table has not been ready.
    pub(crate) fn retry_pause(self, wait: TableWait) -> Duration {
        let left = wait.until.saturating_sub(self.age);
        PATIENCE.saturating_sub(left).clamp(RETRY_PAUSES.0, RETRY_PAUSES.1)
    }
}
