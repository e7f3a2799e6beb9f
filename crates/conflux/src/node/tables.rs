//! The task that keeps a node's tables current.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::process;
use crate::node::handle::Handle;
use crate::tables::{Pass, ScanExtent};

/// A writer that uses more than this fraction of the time pauses, and so puts several batches into each pass.
const SHARE: u32 = 3;

/// Passes may be ahead of that share by this much, so that a single slow one delays no later edit.
const BURST: Duration = Duration::from_millis(30);

/// Even a busy writer starts a pass this often.
const PACE: Duration = Duration::from_millis(10);

/// While no page has a select, the writer waits this long, or for this many actions, unless a reader needs it sooner. A pass
/// writes whole pages of each index, so fewer passes cost much less.
const IDLE_PACE: (Duration, u64) = (Duration::from_millis(200), 2048);

/// The pauses of a writer that waits for its node, and of one whose pass has failed.
const WAITING_PAUSE: Duration = Duration::from_millis(20);
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// The tables are scanned after the first pass, and then this often.
const CHECK_PAUSE: Duration = Duration::from_secs(6 * 3600);

/// A round of the scan that has ended early is repeated after this pause.
const RECHECK_PAUSE: Duration = Duration::from_secs(60);

/// The file is opened this often, which shows at little cost whether readers could use it.
const PROBE_PAUSE: Duration = Duration::from_secs(10);

/// Decides when the writer's next pass may start.
struct WriterPace {
    /// The start of the last pass that has written.
    written_at: Instant,
    /// The time at which the passes so far would have used exactly the writer's share.
    paid_until: Instant,
}

impl WriterPace {
    fn new(now: Instant) -> WriterPace {
        WriterPace { written_at: now, paid_until: now }
    }

    fn note_pass(&mut self, begun: Instant, took: Duration) {
        self.written_at = begun;
        self.paid_until = (self.paid_until.max(begun) + took * SHARE).min(begun + PACE + BURST);
    }

    fn pause(&self, now: Instant) -> Option<Duration> {
        self.paid_until.checked_duration_since(now + BURST).filter(|pause| !pause.is_zero())
    }
}

/// Decides when a round of the scan begins.
struct ScanSchedule {
    /// The time of the next round that checks everything.
    due_at: Instant,
    /// How often the state had been replaced when the last round began.
    resets: u64,
}

impl ScanSchedule {
    /// Returns the extent of the round that begins now, if one is due.
    fn begin(&mut self, now: Instant, resets: u64) -> Option<ScanExtent> {
        let is_replaced = std::mem::replace(&mut self.resets, resets) != resets;
        if self.due_at <= now {
            self.due_at = now + CHECK_PAUSE;
            return Some(ScanExtent::Everything);
        }
        // After a snapshot or an upgrade, the writer has only inferred which sleeping rooms have changed.
        is_replaced.then_some(ScanExtent::Rooms)
    }

    fn note_early_end(&mut self, now: Instant) {
        self.due_at = self.due_at.min(now + RECHECK_PAUSE);
    }
}

pub(super) async fn write_tables(node: Arc<Handle>) {
    let tables = &node.tables;
    let mut news = node.published.news();
    let mut pace = WriterPace::new(Instant::now());
    let mut probe_at = Instant::now() + PROBE_PAUSE;
    let mut scans = ScanSchedule { due_at: Instant::now(), resets: tables.resets() };
    let mut check: Option<BoxFuture<'static, bool>> = None;
    tables.preparations.delete_leftovers().await;
    loop {
        if !tables.are_declared() {
            tables.remove().await;
            node.published.recoded.notified().await;
            continue;
        }
        let index = news.borrow_and_update().index;
        let resets = tables.resets();
        let begun = Instant::now();
        match tables.pass().await {
            Pass::Unchanged => {}
            Pass::Written => pace.note_pass(begun, begun.elapsed()),
            pass => {
                let stalled = if pass == Pass::Waiting { WAITING_PAUSE } else { FAILURE_PAUSE };
                // A quick pass of a build has found a room that it cannot read.
                sleep(if pass == Pass::Building { PACE.saturating_sub(begun.elapsed()) } else { stalled }).await;
                continue;
            }
        }
        if check.is_none()
            && let Some(extent) = scans.begin(begun, resets)
        {
            // A task of its own, because it waits for a pass. Closing the node interrupts it.
            let tables = tables.clone();
            let round = process::spawn(async move { tables.scan(extent).await });
            check = Some(round.map(|ended| matches!(ended, Ok(Some(())))).boxed());
        }
        if probe_at <= begun {
            tables.probe().await;
            probe_at = begun + PROBE_PAUSE;
        }
        tokio::select! {
            biased;
            _ = news.changed() => {}
            () = tables.requested() => {}
            Some(is_complete) = OptionFuture::from(check.as_mut()) => {
                check = None;
                if !is_complete && tables.are_declared() && !tables.is_closing() {
                    tracing::warn!("the scan of the tables has ended early, and begins again within a minute");
                    scans.note_early_end(Instant::now());
                }
            }
            () = sleep_until(scans.due_at), if check.is_none() => {}
            () = sleep_until(probe_at), if tables.has_file() => {}
        }
        if node.published.index() != index {
            // Even a sleep of no time may last until the timer's next millisecond.
            if let Some(pause) = pace.pause(Instant::now()) {
                sleep(pause).await;
            }
            let is_idle = || !tables.have_readers() && node.published.index().0 < index.0 + IDLE_PACE.1;
            while is_idle() && Instant::now() < pace.written_at + IDLE_PACE.0 {
                tokio::select! {
                    biased;
                    () = tables.requested() => {}
                    () = sleep(PACE) => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs passes of the given lengths in microseconds, each at least `gap` after the last. Returns the pause before each.
    fn pauses(passes: impl Iterator<Item = u64>, gap: Duration) -> Vec<Duration> {
        let mut now = Instant::now();
        let mut pace = WriterPace::new(now);
        let pauses = passes.map(Duration::from_micros).map(|took| {
            let pause = pace.pause(now).unwrap_or_default();
            pace.note_pass(now + pause, took);
            now += pause + took + gap;
            pause
        });
        pauses.collect()
    }

    #[test]
    fn a_scan_that_ends_early_is_repeated_within_a_minute() {
        let start = Instant::now();
        let minutes = |count: u64| start + Duration::from_secs(60 * count);
        let mut scans = ScanSchedule { due_at: start, resets: 0 };
        assert!(matches!(scans.begin(start, 0), Some(ScanExtent::Everything)));
        assert!(matches!(scans.begin(minutes(1), 1), Some(ScanExtent::Rooms)));
        scans.note_early_end(minutes(2));
        assert!(scans.begin(minutes(2), 1).is_none());
        assert!(matches!(scans.begin(minutes(3), 1), Some(ScanExtent::Everything)));
        assert!(scans.begin(minutes(4), 1).is_none());
    }

    #[test]
    fn a_lightly_loaded_writer_never_pauses() {
        let passes = (0..1000).map(|nth| if nth % 100 == 0 { 8000 } else { 300 });
        assert!(pauses(passes, Duration::from_millis(2)).iter().all(Duration::is_zero));
    }

    #[test]
    fn a_busy_writer_keeps_to_its_share_and_to_its_longest_pause() {
        let last_pause = |micros| pauses(std::iter::repeat_n(micros, 100), Duration::ZERO)[99];
        assert_eq!([1000, 6000, 20_000].map(last_pause), [2, 4, 0].map(Duration::from_millis));
    }
}
