//! Timers are late by at most the time without a leader. That holds if the cluster's `elapsed` clock keeps pace with
//! real time, and the leader makes the calls that are due.

use std::time::Duration;

use crate::base::violation::{Checked, hold};

/// The lateness that the timer checks tolerate, to allow for message and disk delays.
const SLACK: Duration = Duration::from_secs(1);

/// Checks that the cluster's `elapsed` clock, which advanced by `counted`, kept up with `served`, the time for which
/// the cluster had a leader.
pub(crate) fn kept_pace(served: Duration, counted: Duration) -> Checked {
    hold!(Timers, counted + SLACK >= served, "the cluster served for {served:?}, and elapsed time grew by {counted:?}")
}

/// Checks that a timer requested by `Container::wake` is not too far overdue. Applies to an idle leader that reports no
/// problem with its timers.
pub(crate) fn is_on_time(late: Duration) -> Checked {
    hold!(Timers, late <= SLACK * 2, "a timer has been due for {late:?}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_time_and_late_calls_are_found() {
        let seconds = Duration::from_secs;
        assert!(kept_pace(seconds(3), seconds(3)).is_ok() && kept_pace(seconds(3), seconds(1)).is_err());
        assert!(is_on_time(seconds(1)).is_ok() && is_on_time(seconds(3)).is_err());
    }
}
