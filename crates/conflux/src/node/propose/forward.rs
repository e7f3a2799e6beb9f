//! Forwards this node's calls to a remote leader.

use std::sync::Arc;
use std::time::Duration;

#[cfg(feature = "bugs")]
use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use crate::calls::trace;
use crate::member::Member;
use crate::node::propose::Proposer;
use crate::raft::View;
use crate::wire::kind;

/// Returns how long `bytes` take to transfer on a slow link of 0.5 MiB/s. Small amounts count as zero.
fn time_for(bytes: usize) -> Duration {
    if bytes < 1 << 14 { Duration::ZERO } else { Duration::from_secs_f64(bytes as f64 / f64::from(1 << 19)) }
}

impl Proposer {
    /// The task that forwards calls to a remote leader, and resends them if no outcome arrives.
    pub(crate) async fn forward_calls(self: Arc<Self>) {
        // Wait for the restart check. The leader on disk may be long gone, and the data may be older than the sessions
        // that other nodes know.
        self.node.engine.taken_part().await;
        let again = self.node.options.timing.heartbeat * 4;
        let mut watcher = self.node.engine.watch();
        let mut leader: Option<Member> = None;
        let mut stuck = (Instant::now(), self.node.calls.first());
        // Large calls extend the timeout, so that a resend does not queue behind a copy that is still in transit.
        let mut sent = 0;
        let mut tries = 0;
        let mut waits = false;
        loop {
            if !waits {
                // Nothing was in flight, so the timeout starts now.
                stuck = (Instant::now(), self.node.calls.first());
                sent = 0;
                tries = 0;
            }
            let View { leader: now, voters, .. } = watcher.view();
            if now != leader {
                leader = now;
                #[cfg(feature = "bugs")]
                if bugs::is(Bug::UnknownSentAnew) {
                    self.node.calls.resend_as_new();
                }
                self.node.calls.rewind(None, None);
            }
            // A node that is not admitted yet does not know the cluster time, so its sessions would look expired.
            let elsewhere = leader.as_ref().filter(|leader| *leader != self.node.me() && !voters.is_empty());
            // The same holds for a node that waits for its first state.
            let elsewhere =
                elsewhere.filter(|_| !(self.node.engine.is_diverged() && self.node.published.index().0 == 0));
            // A leader with another shape would drop the calls. Unsent calls can still be reported as never proposed.
            let elsewhere = elsewhere.filter(|leader| !self.discovery.shapes.is_unlike(&leader.name));
            if let Some(leader) = elsewhere {
                let as_of = self.node.published.news_now().elapsed;
                while let Some(mut calls) = self.node.calls.take_remote(as_of, self.node.cluster()) {
                    if self.discovery.meeting.is_of_before(&leader.name) {
                        calls.leave_out_first_tries();
                    }
                    trace::sent(&self.node.me().name, &leader.name, &calls);
                    let calls = calls.encode();
                    sent += calls.len();
                    self.node.post(&leader.name, kind::CALLS, calls);
                }
            }
            waits = self.node.calls.is_waiting();
            let patience = again + time_for(sent) * (1 << tries);
            tokio::select! {
                biased;
                changed = watcher.changed() => if changed.is_err() { return },
                // While this node leads, the notification is for its sequencer.
                () = self.node.wake.notified(), if leader.as_ref() != Some(self.node.me()) => {}
                () = tokio::time::sleep_until(stuck.0 + patience), if waits => {
                    let first = self.node.calls.first();
                    let is_stuck = first == stuck.1;
                    if is_stuck {
                        self.node.calls.rewind(None, None);
                    }
                    sent = 0;
                    tries = if is_stuck { (tries + 1).min(8) } else { 0 };
                    stuck = (Instant::now(), first);
                }
            }
        }
    }
}
