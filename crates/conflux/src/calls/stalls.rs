//! Protects the requests that have waited for a frozen process.
//!
//! Their callers may have given up and retried elsewhere, so long ago that the cluster has forgotten the request ids. For a short
//! time after a stall, each request therefore counts as first tried before it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::calls::cluster_time::ClusterTime;

/// The time between two calls of [`Stalls::tick`].
pub(crate) const TICK: Duration = Duration::from_secs(1);

/// A longer time without a tick is a stall.
const GAP_MAX: Duration = Duration::from_secs(2);

/// The process has read the waiting requests after this many ticks.
const SUSPECT_TICKS: u8 = 3;

/// The readings of this machine's clocks. While a virtual machine is paused, one of them may stand still.
#[derive(Clone, Copy)]
pub(crate) struct MachineTime {
    pub(crate) monotonic: Instant,
    pub(crate) wall_ms: u64,
}

#[derive(Clone, Copy)]
struct LastTick {
    at: MachineTime,
    /// The cluster's time at this tick or, while `suspect_ticks` is positive, before the stall.
    known: ClusterTime,
    suspect_ticks: u8,
}

impl LastTick {
    fn is_overdue(&self, now: MachineTime) -> bool {
        let by_wall_clock = Duration::from_millis(now.wall_ms.saturating_sub(self.at.wall_ms));
        (now.monotonic - self.at.monotonic).max(by_wall_clock) > GAP_MAX
    }
}

#[derive(Default)]
pub(crate) struct Stalls(Mutex<Option<LastTick>>);

impl Stalls {
    fn lock(&self) -> MutexGuard<'_, Option<LastTick>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that the process runs, and that its node has reached the cluster time `known`.
    pub(crate) fn tick(&self, now: MachineTime, known: ClusterTime) {
        let mut last = self.lock();
        *last = Some(match *last {
            Some(last) if last.is_overdue(now) => LastTick { at: now, suspect_ticks: SUSPECT_TICKS, ..last },
            Some(last) if last.suspect_ticks > 1 => LastTick { at: now, suspect_ticks: last.suspect_ticks - 1, ..last },
            _ => LastTick { at: now, known, suspect_ticks: 0 },
        });
    }

    /// Returns the cluster time before the stall, if the process has just had one.
    pub(crate) fn time_before_stall(&self, now: MachineTime) -> Option<ClusterTime> {
        let last = (*self.lock())?;
        (last.suspect_ticks > 0 || last.is_overdue(now)).then_some(last.known)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_on_either_clock_lasts_for_three_ticks() {
        let start = Instant::now();
        let time = |seconds| ClusterTime::new(1, Duration::from_secs(seconds));
        for (monotonic_gap, wall_gap) in [(600, 0), (0, 600)] {
            let after = |seconds: u64| MachineTime {
                monotonic: start + Duration::from_secs(monotonic_gap + seconds),
                wall_ms: (wall_gap + seconds) * 1000,
            };
            let stalls = Stalls::default();
            let before = MachineTime { monotonic: start, wall_ms: 0 };
            stalls.tick(before, time(5));
            assert_eq!(stalls.time_before_stall(before), None);
            for second in 0..4 {
                assert_eq!(stalls.time_before_stall(after(second)), Some(time(5)));
                stalls.tick(after(second), time(605 + second));
            }
            assert_eq!(stalls.time_before_stall(after(4)), None);
        }
    }
}
