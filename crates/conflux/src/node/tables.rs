//! The task that keeps a node's tables current.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, OptionFuture};
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::process;
use crate::node::handle::Handle;
use crate::tables::Pass;

/// A pass starts at least this many times the duration of the last pass after that one, but at most `PACE` after it. A busy
/// writer thus puts several batches into each pass, and leaves the time to the calls.
const PACE_FACTOR: u32 = 4;
const PACE: Duration = Duration::from_millis(10);

/// The writer skips a shorter pause, because the runtime's timer would make it last up to a millisecond longer.
const PAUSE_MIN: Duration = Duration::from_millis(1);

/// While no page has a select, the writer waits this long, or for this many actions, unless a reader needs it sooner. A pass
/// writes whole pages of each index, so fewer passes cost much less.
const IDLE_PACE: (Duration, u64) = (Duration::from_millis(200), 2048);

/// The pauses of a writer that waits for its node, and of one whose pass has failed.
const WAITING_PAUSE: Duration = Duration::from_millis(20);
const FAILURE_PAUSE: Duration = Duration::from_secs(1);

/// The file is checked for damage after the first pass, and then this often.
const CHECK_PAUSE: Duration = Duration::from_secs(6 * 3600);

/// The file is opened this often, which shows at little cost whether readers could use it.
const PROBE_PAUSE: Duration = Duration::from_secs(10);

pub(super) async fn write_tables(node: Arc<Handle>) {
    let tables = &node.tables;
    let mut news = node.published.news();
    let mut write_at = Instant::now();
    let mut check_at = Instant::now();
    let mut probe_at = Instant::now() + PROBE_PAUSE;
    let mut check: Option<BoxFuture<'static, ()>> = None;
    loop {
        if !tables.are_declared() {
            tables.remove().await;
            node.published.recoded.notified().await;
            continue;
        }
        let index = news.borrow_and_update().index;
        let begun = Instant::now();
        match tables.pass().await {
            Pass::Unchanged => {}
            Pass::Written => write_at = begun + (begun.elapsed() * PACE_FACTOR).min(PACE),
            pass => {
                let stalled = if pass == Pass::Waiting { WAITING_PAUSE } else { FAILURE_PAUSE };
                // A quick pass of a build has found a room that it cannot read.
                sleep(if pass == Pass::Building { PACE.saturating_sub(begun.elapsed()) } else { stalled }).await;
                continue;
            }
        }
        if check.is_none() && check_at <= begun {
            // A task of its own, because it waits for a pass. Closing the node interrupts it.
            let tables = tables.clone();
            check = Some(process::spawn(async move { tables.verify().await }).map(drop).boxed());
            check_at = begun + CHECK_PAUSE;
        }
        if probe_at <= begun {
            tables.probe().await;
            probe_at = begun + PROBE_PAUSE;
        }
        tokio::select! {
            biased;
            _ = news.changed() => {}
            () = tables.requested() => {}
            Some(()) = OptionFuture::from(check.as_mut()) => check = None,
            () = sleep_until(check_at), if check.is_none() => {}
            () = sleep_until(probe_at), if tables.has_file() => {}
        }
        if node.published.index() != index {
            if write_at > Instant::now() + PAUSE_MIN {
                sleep_until(write_at).await;
            }
            let is_idle = || !tables.have_readers() && node.published.index().0 < index.0 + IDLE_PACE.1;
            while is_idle() && Instant::now() < write_at + IDLE_PACE.0 {
                tokio::select! {
                    biased;
                    () = tables.requested() => {}
                    () = sleep(PACE) => {}
                }
            }
        }
    }
}
