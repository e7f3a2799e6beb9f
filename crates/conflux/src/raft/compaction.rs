//! Log compaction limits, and retry state for snapshots that could not be written.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

use crate::base::notice::Notice;
use crate::stop::Stop;

/// The limits above which the log is compacted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Compaction {
    /// A log with more batches than this triggers a snapshot.
    pub(crate) batches_max: usize,
    /// A log with more bytes than this triggers a snapshot.
    pub(crate) bytes_max: usize,
}

/// The log may grow to the snapshot's size divided by this, if that exceeds the configured limit.
const SNAPSHOT_PART: u64 = 4;

/// The maximum factor by which a large snapshot raises the limits. The log is held in memory and replayed on start.
const SCALE_MAX: u64 = 8;

/// A smaller backlog needs too little memory to matter, whatever the limits are.
const BACKLOG_UNIT_MIN: usize = 16 << 20;

/// A follower that cannot compact its log accepts entries up to this multiple of the limits. The log of a leader that pauses
/// for its flush stays below it.
const FULL_FACTOR: usize = 8;

impl Compaction {
    /// Returns whether a log is too large to wait for the repair of a diverged state.
    pub(super) fn is_full_for_repair(self, entries: usize, bytes: usize) -> bool {
        entries / FULL_FACTOR > self.batches_max || bytes / FULL_FACTOR > self.bytes_max
    }

    /// Returns whether a log is too large to wait for a running snapshot.
    ///
    /// A long log leaves many changes of sleeping rooms in the snapshot. The scaled limit has a lower factor, so that those
    /// do not allow an even longer log.
    pub(super) fn is_full_for_snapshot(self, bytes: usize, snapshot_bytes: u64) -> bool {
        self.backlog(bytes) > FULL_FACTOR as f64 && self.beside(snapshot_bytes).backlog(bytes) > 2.0
    }

    /// Returns the size of the entries that wait for a snapshot, as a multiple of the limit.
    pub(super) fn backlog(self, bytes: usize) -> f64 {
        bytes as f64 / self.bytes_max.max(BACKLOG_UNIT_MIN) as f64
    }

    /// Scales the limits to the snapshot's size, so that a large snapshot is not rewritten every few actions.
    pub(super) fn beside(self, snapshot_bytes: u64) -> Compaction {
        let scale = (snapshot_bytes / SNAPSHOT_PART / self.bytes_max.max(1) as u64).clamp(1, SCALE_MAX) as usize;
        Compaction {
            batches_max: self.batches_max.saturating_mul(scale),
            bytes_max: self.bytes_max.saturating_mul(scale),
        }
    }
}

/// The initial delay before retrying a failed snapshot. It doubles after each further failure.
const RETRY_MIN: Duration = Duration::from_secs(10);

const RETRY_MAX: Duration = Duration::from_secs(300);

/// Tracks failed snapshots. Until one succeeds, the log is retained and keeps growing.
#[derive(Default)]
pub(super) struct Postponed {
    failures: Mutex<Failures>,
    pub(super) notice: Notice,
}

#[derive(Default)]
struct Failures {
    /// Failures since the node was opened.
    count: u64,
    /// Failures since the last success.
    in_a_row: u32,
    last: Option<(Stop, Instant)>,
}

impl Failures {
    fn pause(&self) -> Duration {
        let doubled = self.in_a_row.saturating_sub(1).min(16);
        RETRY_MIN.saturating_mul(1 << doubled).min(RETRY_MAX)
    }
}

impl Postponed {
    fn lock(&self) -> MutexGuard<'_, Failures> {
        self.failures.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records a failed snapshot.
    pub(super) fn add(&self, stop: Stop) {
        let pause = {
            let mut failures = self.lock();
            failures.count += 1;
            failures.in_a_row += 1;
            let pause = failures.pause();
            failures.last = Some((stop.clone(), Instant::now() + pause));
            pause
        };
        let notice = format!(
            "no snapshot can be written, so the log grows: {stop}. The node keeps running, and tries again in {} s",
            pause.as_secs()
        );
        tracing::warn!("{notice}");
        // Notify even if the message is unchanged, because `next` waits for every failure.
        self.notice.set_and_wake(notice);
    }

    /// Records a successful snapshot, which ends the retries and clears the warning.
    pub(super) fn over(&self) {
        let last = {
            let mut failures = self.lock();
            failures.in_a_row = 0;
            failures.last.take()
        };
        if last.is_some() {
            tracing::info!("a snapshot was written successfully after earlier failures");
            self.notice.set(None);
        }
    }

    /// Returns the time of the next retry, if the last snapshot failed.
    pub(super) fn again_at(&self) -> Option<Instant> {
        self.lock().last.as_ref().map(|(_, again_at)| *again_at)
    }

    /// Returns whether it is time to retry a failed snapshot. If so, also schedules the next retry, in case this one
    /// fails.
    pub(super) fn is_due(&self) -> bool {
        let mut failures = self.lock();
        let pause = failures.pause();
        match &mut failures.last {
            Some((_, again_at)) if Instant::now() >= *again_at => {
                *again_at = Instant::now() + pause;
                true
            }
            _ => false,
        }
    }

    pub(super) fn count(&self) -> u64 {
        self.lock().count
    }

    /// Waits until more than `count` snapshots have failed, and returns the latest error.
    pub(super) async fn next(&self, count: u64) -> Stop {
        // This cannot fail, because `self` owns the sender.
        let _ = self.notice.watch().find(|_| (self.count() > count).then_some(())).await;
        let last = self.lock().last.as_ref().map(|(stop, _)| stop.clone());
        last.unwrap_or_else(|| Stop::Engine("no snapshot was written".into()))
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_failure_wakes_waiters_even_if_identical() {
        let postponed = Postponed::default();
        for _ in 0..10 {
            let mut next = Box::pin(postponed.next(postponed.count()));
            assert!(poll!(&mut next).is_pending());
            postponed.add(Stop::Engine("the disk is full".into()));
            assert!(poll!(next).is_ready());
        }
    }

    #[test]
    fn a_log_is_full_only_far_above_its_limits() {
        for (bytes_max, snapshot_mib, full_mib) in
            [(1_000, 0, 128), (32 << 20, 0, 256), (16 << 20, 256, 128), (16 << 20, 4096, 256)]
        {
            let compaction = Compaction { batches_max: 10, bytes_max };
            let is_full = |mib: usize| compaction.is_full_for_snapshot(mib << 20, snapshot_mib << 20);
            assert_eq!([full_mib, full_mib + 1].map(is_full), [false, true], "{bytes_max}, {snapshot_mib}");
        }
        let small = Compaction { batches_max: 10, bytes_max: 1_000 };
        assert_eq!(
            [(80, 8_000), (88, 0), (0, 8_008)].map(|(entries, bytes)| small.is_full_for_repair(entries, bytes)),
            [false, true, true]
        );
    }

    #[test]
    fn a_large_snapshot_is_made_less_often() {
        let compaction = Compaction { batches_max: 100, bytes_max: 1_000 };
        let beside = |bytes| {
            let Compaction { batches_max, bytes_max } = compaction.beside(bytes);
            (batches_max, bytes_max)
        };
        assert_eq!([0, 7_999].map(beside), [(100, 1_000); 2]);
        assert_eq!([8_000, 20_000].map(beside), [(200, 2_000), (500, 5_000)]);
        assert_eq!([32_000, u64::MAX].map(beside), [(800, 8_000); 2]);
        let none = Compaction { batches_max: usize::MAX, bytes_max: 0 }.beside(1 << 40);
        assert_eq!((none.batches_max, none.bytes_max), (usize::MAX, 0));
    }
}
