//! Forwards this node's calls to a remote leader.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::CallNumber;
#[cfg(feature = "bugs")]
use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use crate::calls::trace;
use crate::member::Member;
use crate::message::Message;
use crate::node::propose::Proposer;
use crate::wire::kind;

/// Returns how long `bytes` take to transfer on a slow link of 0.5 MiB/s. Small amounts count as zero.
fn time_for(bytes: usize) -> Duration {
    if bytes < 1 << 14 { Duration::ZERO } else { Duration::from_secs_f64(bytes as f64 / f64::from(1 << 19)) }
}

/// Watches whether the calls that were sent get outcomes.
struct ResendTimer {
    since: Instant,
    /// The oldest call without an outcome at that time.
    oldest: CallNumber,
    /// The size of the calls that have been sent since then.
    sent_bytes: usize,
    /// The number of resends in a row that have brought no outcome.
    resends: u32,
}

impl ResendTimer {
    fn start(oldest: CallNumber, resends: u32) -> ResendTimer {
        ResendTimer { since: Instant::now(), oldest, sent_bytes: 0, resends }
    }

    /// Returns when to check for outcomes. Large calls extend the wait, so that a resend does not queue behind a copy that is
    /// still in transit. That extension doubles with each resend, because the link may be even slower.
    fn deadline(&self, heartbeat: Duration) -> Instant {
        self.since + heartbeat * 4 + time_for(self.sent_bytes) * (1 << self.resends.min(8))
    }
}

impl Proposer {
    /// The task that forwards calls to a remote leader, and resends them if no outcome arrives.
    pub(crate) async fn forward_calls(self: Arc<Self>) {
        let calls = &self.node.calls;
        // Wait for the restart check. The leader on disk may be long gone, and the data may be older than the sessions
        // that other nodes know.
        self.node.engine.taken_part().await;
        let mut watcher = self.node.engine.watch();
        let mut leader: Option<Member> = None;
        let mut timer = ResendTimer::start(calls.first(), 0);
        let mut awaits_outcomes = false;
        loop {
            if !awaits_outcomes {
                // Nothing was in flight, so the timeout starts now.
                timer = ResendTimer::start(calls.first(), 0);
            }
            let view = watcher.view();
            if view.leader != leader {
                // A new leader may lack any call that has no outcome yet.
                leader = view.leader;
                #[cfg(feature = "bugs")]
                if bugs::is(Bug::UnknownSentAnew) {
                    calls.resend_as_new();
                }
                calls.rewind(None, None);
            }
            // A node that is not admitted yet does not know the cluster time, so its sessions would look expired.
            let is_admitted = !view.voters.is_empty();
            if let Some(leader) = leader.as_ref().filter(|leader| is_admitted && self.may_send_to(leader)) {
                timer.sent_bytes += self.send_calls(leader);
            }

            awaits_outcomes = calls.is_waiting();
            let deadline = timer.deadline(self.node.options.timing.heartbeat);
            tokio::select! {
                biased;
                changed = watcher.changed() => if changed.is_err() { return },
                // While this node leads, the notification is for its sequencer.
                () = self.node.wake.notified(), if leader.as_ref() != Some(self.node.me()) => {}
                () = tokio::time::sleep_until(deadline), if awaits_outcomes => {
                    let oldest = calls.first();
                    if oldest == timer.oldest {
                        calls.rewind(None, None);
                        timer = ResendTimer::start(oldest, timer.resends.saturating_add(1));
                    } else {
                        timer = ResendTimer::start(oldest, 0);
                    }
                }
            }
        }
    }

    fn may_send_to(&self, leader: &Member) -> bool {
        if leader == self.node.me() {
            return false;
        }
        // A node that waits for its first state does not know the cluster time either.
        let awaits_first_state = self.node.engine.is_diverged() && self.node.published.index().0 == 0;
        // A leader with another shape would drop the calls. Unsent calls can still be reported as never proposed.
        !awaits_first_state && !self.discovery.shapes.is_unlike(&leader.name)
    }

    /// Sends the calls that have not been sent to `leader` yet, and returns their size.
    fn send_calls(&self, leader: &Member) -> usize {
        let as_of = self.node.published.news_now().elapsed;
        let mut sent_bytes = 0;
        while let Some(calls) = self.node.calls.take_remote(as_of, self.node.cluster()) {
            trace::sent(&self.node.me().name, &leader.name, &calls);
            let message = calls.encode();
            sent_bytes += message.len();
            self.node.post(&leader.name, kind::CALLS, message);
        }
        if let Some(withdrawn) = self.node.calls.take_withdrawn() {
            self.node.post(&leader.name, kind::WITHDRAWN, withdrawn.encode());
        }
        sent_bytes
    }
}
