//! The wall clock, used only for timestamps, such as those of batches.

use std::sync::Arc;
use std::time::Duration;

use crate::base::notice::Notice;

/// A source of milliseconds since the Unix epoch. It is used only for timestamps, never for timeouts or expiry.
#[derive(Clone)]
pub(crate) struct WallClock(Arc<dyn Fn() -> u64 + Send + Sync>);

impl WallClock {
    pub(crate) fn system() -> Self {
        WallClock::of(|| {
            #[expect(
                clippy::disallowed_methods,
                clippy::disallowed_types,
                reason = "the one place: see NodeBuilder::wall_clock"
            )]
            let since = std::time::SystemTime::now().duration_since(std::time::SystemTime::UNIX_EPOCH);
            since.map_or(0, |since| since.as_millis() as u64)
        })
    }

    pub(crate) fn of(now_ms: impl Fn() -> u64 + Send + Sync + 'static) -> Self {
        WallClock(Arc::new(now_ms))
    }

    pub(crate) fn now_ms(&self) -> u64 {
        (self.0)()
    }
}

/// The leader warns if the latest timestamp in the log is at least this far ahead of its clock.
const AHEAD_MIN: Duration = Duration::from_secs(60);

/// Formats a duration approximately, in minutes, hours or days.
fn about(time: Duration) -> String {
    match time.as_secs() / 60 {
        minutes @ 0..120 => format!("{minutes} minutes"),
        minutes @ 120..2880 => format!("{} hours", minutes / 60),
        minutes => format!("{} days", minutes / 60 / 24),
    }
}

/// Warns through `notice` while this node leads and the log's latest timestamp is `ahead` of its clock by at least
/// `AHEAD_MIN`. Clears the warning otherwise, and logs each change.
pub(crate) fn check_skew(notice: &Notice, node: &str, ahead: Duration, leads: bool) {
    let news = notice.set_while(leads && ahead >= AHEAD_MIN, || {
        format!(
            "the cluster's time is {} ahead of this leader's clock, and stands still until the clock reaches it. \
             Check the clocks of all nodes; `restore` and `recover` start from the current time",
            about(ahead)
        )
    });
    match news {
        Some(Some(notice)) => tracing::warn!(node, "{notice}"),
        Some(None) => tracing::info!(node, "the cluster's time is advancing again"),
        None => {}
    }
}
