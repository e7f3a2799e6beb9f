//! The rollback window: how long a cluster founded by an earlier release keeps that release's formats.

use std::time::Duration;

use tokio::time::Instant;

/// How long all members must run this release before the cluster leaves the earlier formats.
const TRIAL_TIME: Duration = Duration::from_secs(24 * 3600);

/// Silence of this length may mean that a member runs the earlier release. A shorter silence is a lost message or a
/// restart.
const SILENCE_MAX: Duration = Duration::from_secs(60);

/// Tracks how much longer the cluster keeps an earlier release's formats, which allow a rollback to that release. Every
/// node tracks this, so that a leader change does not restart the wait.
#[derive(Default)]
pub(crate) struct WayBack {
    all_follow_since: Option<Instant>,
    silent_since: Option<Instant>,
}

impl WayBack {
    /// Records that all members run this release of conflux. Returns the time left until the cluster may switch
    /// formats.
    pub(crate) fn all_follow(&mut self, now: Instant) -> Duration {
        self.silent_since = None;
        TRIAL_TIME.saturating_sub(now - *self.all_follow_since.get_or_insert(now))
    }

    /// Records that a member is down or runs the earlier release.
    pub(crate) fn one_is_silent(&mut self, now: Instant) {
        if now - *self.silent_since.get_or_insert(now) >= SILENCE_MAX {
            self.all_follow_since = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_silence_restarts_the_window() {
        let mut way = WayBack::default();
        let begun = Instant::now();
        let hour = TRIAL_TIME / 24;
        assert_eq!(way.all_follow(begun), TRIAL_TIME);
        way.one_is_silent(begun + hour);
        assert_eq!(way.all_follow(begun + 23 * hour), hour);
        way.one_is_silent(begun + 23 * hour);
        way.one_is_silent(begun + 23 * hour + SILENCE_MAX);
        assert_eq!(way.all_follow(begun + 24 * hour), TRIAL_TIME);
        assert_eq!(way.all_follow(begun + 48 * hour), Duration::ZERO);
    }
}
