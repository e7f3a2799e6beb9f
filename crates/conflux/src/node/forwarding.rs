//! Carries this node's calls to a leader elsewhere.

use std::sync::Arc;
use std::time::Duration;

#[cfg(feature = "bugs")]
use conflux_core::bugs::{self, Bug};
use tokio::time::Instant;

use crate::calls::trace;
use crate::member::Member;
use crate::node::core::Core;
use crate::raft::View;
use crate::wire::kind;

/// How long so many bytes take on a narrow link: half a mebibyte a second. A few take no time.
fn time_for(bytes: usize) -> Duration {
    if bytes < 1 << 14 { Duration::ZERO } else { Duration::from_secs_f64(bytes as f64 / f64::from(1 << 19)) }
}

impl Core {
    /// The task that carries this node's calls to a leader elsewhere, and sends them again when nothing comes of them.
    pub(crate) async fn forward_calls(self: Arc<Self>) {
        // The leader on its disk may be one of long ago, and its data may be older than what the sessions of others tell.
        self.engine.taken_part().await;
        let again = self.options.timing.heartbeat * 4;
        let mut watcher = self.engine.watch();
        let mut leader: Option<Member> = None;
        let mut stuck = (Instant::now(), self.calls.first());
        // Of large calls, a copy may still be on its way when another one would be sent behind it.
        let (mut sent, mut tries) = (0, 0);
        let mut waits = false;
        loop {
            if !waits {
                // Nothing was on its way: what is sent now has its time from now on.
                (stuck, sent, tries) = ((Instant::now(), self.calls.first()), 0, 0);
            }
            let View { leader: now, voters, .. } = watcher.view();
            if now != leader {
                leader = now;
                #[cfg(feature = "bugs")]
                if bugs::is(Bug::UnknownSentAnew) {
                    self.calls.send_anew();
                }
                self.calls.rewind(None, None);
            }
            // A node that has not been let in knows nothing of the time: its sessions could not be told from old ones.
            let elsewhere = leader.as_ref().filter(|leader| *leader != self.me() && !voters.is_empty());
            // Nor does one that waits for its first state.
            let elsewhere = elsewhere.filter(|_| !(self.engine.is_diverged() && self.published.index().0 == 0));
            // What it would not take is known to have never been proposed.
            let elsewhere = elsewhere.filter(|leader| !self.shapes.is_unlike(&leader.name));
            if let Some(leader) = elsewhere {
                let as_of = self.published.news_now().elapsed;
                while let Some(mut calls) = self.calls.take_remote(as_of, self.cluster()) {
                    if self.meeting.is_of_before(&leader.name) {
                        calls.leave_out_first_tries();
                    }
                    trace::sent(&self.me().name, &leader.name, &calls);
                    let calls = calls.encode();
                    sent += calls.len();
                    self.post(&leader.name, kind::CALLS, calls);
                }
            }
            waits = self.calls.is_waiting();
            let patience = again + time_for(sent) * (1 << tries);
            tokio::select! {
                biased;
                changed = watcher.changed() => if changed.is_err() { return },
                // Where this node leads, it rings for its sequencer.
                () = self.wake.notified(), if leader.as_ref() != Some(self.me()) => {}
                () = tokio::time::sleep_until(stuck.0 + patience), if waits => {
                    let first = self.calls.first();
                    let is_stuck = first == stuck.1;
                    if is_stuck {
                        self.calls.rewind(None, None);
                    }
                    (sent, tries) = (0, if is_stuck { (tries + 1).min(8) } else { 0 });
                    stuck = (Instant::now(), first);
                }
            }
        }
    }
}
