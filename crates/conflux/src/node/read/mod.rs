//! Linearizable reads. Concurrent reads share one round trip to the leader.
//!
//! A read must see the state up to a read index that was requested after the read began (Ongaro's thesis, 6.4). Reads
//! that arrive during a round therefore wait for the next one.

mod queue;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::base::watch;
use crate::node::handle::Handle;
use crate::node::health::Health;
use crate::node::read::queue::{Reads, answer};
use crate::raft::{NotLeading, View, decode_read_index};
use crate::wire::kind;

/// A read checks this often whether its node has finished founding the cluster.
const FOUNDING_PAUSE: Duration = Duration::from_millis(1);

/// A read that could not be served.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader answered before the deadline.
    #[error("no leader answered within {0:?}: {1}")]
    Deadline(Duration, String),
    /// The node is closed.
    #[error("the node is closed")]
    Closed,
}

pub(crate) struct Reader {
    node: Arc<Handle>,
    health: Arc<Health>,
    reads: Reads,
}

impl Reader {
    pub(crate) fn new(node: Arc<Handle>, health: Arc<Health>) -> Reader {
        Reader { node, health, reads: Reads::default() }
    }

    /// Fails all current and future reads.
    pub(crate) fn close(&self) {
        self.reads.close();
    }

    /// The task that serves reads. It watches for the node's stop, because checking that in every read would double the
    /// cost.
    pub(crate) async fn serve_reads(self: Arc<Self>) {
        let mut stopped = self.node.stopped.subscribe();
        tokio::select! {
            biased;
            // Closing ends the tasks that would answer, and a diverged replica that stops is never repaired.
            _ = stopped.find(|stopped| stopped.as_ref().map(drop)) => {}
            () = self.go_round() => {}
        }
        self.reads.close();
    }

    async fn go_round(&self) {
        let mut watcher = self.node.engine.watch();
        let mut failed = Vec::new();
        loop {
            let readers = self.reads.next(std::mem::take(&mut failed)).await;
            let view = watcher.view();
            let index = tokio::select! {
                biased;
                index = self.read_index(view) => index,
                // The leader that was asked may be gone.
                changed = watcher.changed() => match changed {
                    Ok(()) => Err(NotLeading("the leader may have changed".into())),
                    Err(watch::Gone) => return,
                },
            };
            match index {
                Ok(index) => answer(readers, index),
                Err(NotLeading(_)) => {
                    failed = readers;
                    // Another leader may be known in a moment.
                    let changed = timeout(self.node.options.timing.heartbeat, watcher.changed()).await;
                    if matches!(changed, Ok(Err(watch::Gone))) {
                        return;
                    }
                }
            }
        }
    }

    /// Waits until this node's published state includes everything that was committed anywhere before this call.
    pub(crate) async fn read_barrier(&self, patience: Duration) -> Result<(), ReadError> {
        let deadline = Instant::now() + patience;
        let mut reached = self.reach_read_index(patience, deadline).await;
        // A sole founder leads a moment before it has saved the id of its cluster. Its time would meanwhile name no cluster.
        while reached.is_ok() && self.node.cluster() == 0 {
            if timeout_at(deadline, sleep(FOUNDING_PAUSE)).await.is_err() {
                reached = Err(ReadError::Deadline(patience, "this node is still founding its cluster".into()));
            }
        }
        if reached == Err(ReadError::Closed) {
            // A stopping node publishes its reason after it records an incident. Wait for that, so the caller can read
            // the reason.
            let mut stopped = self.node.stopped.subscribe();
            let _ = timeout_at(deadline, stopped.find(|stopped| stopped.as_ref().map(drop))).await;
        }
        reached
    }

    /// Like [`read_barrier`](Self::read_barrier), but does not wait for the state while this node converts it for an upgrade.
    pub(crate) async fn confirms_leader(&self, patience: Duration) -> bool {
        if self.node.published.watchdog.is_converting() {
            return matches!(timeout(patience, self.reads.join()).await, Ok(Ok(_)));
        }
        self.read_barrier(patience).await.is_ok()
    }

    async fn reach_read_index(&self, patience: Duration, deadline: Instant) -> Result<(), ReadError> {
        let index = match timeout_at(deadline, self.reads.join()).await {
            Ok(Ok(index)) => index,
            Ok(Err(_)) => return Err(ReadError::Closed),
            Err(_) => return Err(ReadError::Deadline(patience, self.health.waiting_for())),
        };
        let mut applied = pin!(self.node.engine.wait_applied(index));
        // Fast path: the index is usually applied already.
        if let Some(applied) = (&mut applied).now_or_never() {
            return applied.map_err(|_| ReadError::Closed);
        }
        let mut stopped = self.node.stopped.subscribe();
        tokio::select! {
            biased;
            _ = stopped.find(|stopped| stopped.as_ref().map(drop)) => Err(ReadError::Closed),
            applied = timeout_at(deadline, applied) => match applied {
                Ok(Ok(())) => Ok(()),
                Ok(Err(_)) => Err(ReadError::Closed),
                Err(_) if self.node.engine.is_diverged() => {
                    Err(ReadError::Deadline(patience, "this node's state is being replaced".into()))
                }
                Err(_) => Err(ReadError::Deadline(patience, "this node is behind the leader".into())),
            },
        }
    }

    async fn read_index(&self, view: View) -> Result<u64, NotLeading> {
        // A distant leader must in turn ask equally distant voters, so allow it the full patience.
        let patience = self.node.options.timing.patience();
        let silent = |_| NotLeading("the leader did not answer".into());
        match view.leader {
            None => Err(NotLeading("there is no leader".into())),
            // The timeout is needed because a leader without a majority would wait for as long as it leads.
            Some(leader) if leader == *self.node.me() => {
                timeout(patience, self.node.engine.read_index()).await.map_err(silent)?
            }
            Some(leader) => {
                let answer = timeout(patience, self.node.request(&leader.name, kind::READ_INDEX, Bytes::new())).await;
                let body = answer.map_err(silent)?.map_err(|error| NotLeading(error.to_string()))?;
                decode_read_index(&body).map_err(|error| NotLeading(error.to_string()))
            }
        }
    }
}
