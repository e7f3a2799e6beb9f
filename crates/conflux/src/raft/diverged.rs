//! A replica that diverged from the others: it waits for the state of one that did not, and goes on from there.
//!
//! The engine is not told. It would refuse a snapshot of what it holds already, and the log of this member is as good as
//! ever: it goes on, and counts.

use std::sync::PoisonError;
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::EmptyNode;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};

use super::engine::{Engine, NotLeading};
use super::log;
use super::machine::{off_task, restored};
use super::rpc::Refusal;
use super::types::{LogId, Snapshot, SnapshotData, SnapshotMeta};
use crate::base::watch;
use crate::disk::Draft;
use crate::member::Member;

/// How long a piece of a snapshot may take to be answered.
const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// How long the log may take to come to what a snapshot holds already.
const LOG_WAIT: Duration = Duration::from_secs(2);

impl Engine {
    /// Nothing more is applied until another member's state was put in place; if that is `still` so, which is asked while
    /// nobody can put one in place.
    pub(crate) fn diverge(&self, still: impl FnOnce() -> bool) -> bool {
        let _position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        let still = still();
        if still {
            // Before the first batch is passed over: whoever waits for that to be applied must know.
            self.diverged.send(true);
        }
        still
    }

    pub(crate) fn watch_diverged(&self) -> watch::Receiver<bool> {
        self.diverged.subscribe()
    }

    pub(crate) fn is_diverged(&self) -> bool {
        *self.diverged.borrow()
    }

    /// Sends the present state to a member that diverged. Harmless while it is being sent already.
    pub(crate) fn send_state<'a>(&'a self, to: &'a Member) -> BoxFuture<'a, Result<(), NotLeading>> {
        Box::pin(async move {
            if !self.sending.lock().unwrap_or_else(PoisonError::into_inner).insert(to.clone()) {
                return Ok(());
            }
            let _sending = Sending { engine: self, to };
            self.try_send_state(to).await
        })
    }

    async fn try_send_state(&self, to: &Member) -> Result<(), NotLeading> {
        let snapshot = {
            let _alone = self.compacting.lock().await;
            self.snapshot_upto(self.applied_id()).await?;
            self.log.journal.snapshot().ok_or_else(|| NotLeading("there is no state yet".into()))?
        };
        let meta = log::meta_of(&snapshot.head)?;
        let snapshot = Snapshot { meta, snapshot: SnapshotData { bytes: snapshot.bytes, finished: None } };
        let vote = self.raft.server_metrics().borrow().vote.clone();
        if self.leading() != Some(vote.leader_id.term) {
            return Err(NotLeading("this node does not lead".into()));
        }
        let mut link = self.peers.clone().new_client(to.clone(), &EmptyNode {}).await;
        link.full_snapshot(vote, snapshot, std::future::pending(), RPCOption::new(ANSWER_WAIT)).await?;
        Ok(())
    }

    /// Whether the log holds what a snapshot ends with, now or in a moment. Otherwise this member is late, too, and the
    /// engine takes the snapshot as from any leader.
    pub(super) async fn is_in_log(&self, last: Option<LogId>) -> bool {
        // An empty log waits for this very snapshot.
        let Some(last) = last.filter(|_| self.log.extent().last.is_some()) else { return false };
        let mut metrics = self.raft.data_metrics();
        let seen = metrics.find(|metrics| (metrics.last_log >= Some(last)).then_some(()));
        // Late or not, what the log holds now is what counts.
        let _ = tokio::time::timeout(LOG_WAIT, seen).await;
        self.log.holds(last)
    }

    /// Puts a snapshot in the place of the state that diverged, and goes through what was passed over behind it.
    pub(super) async fn replace(&self, meta: SnapshotMeta, draft: Box<dyn Draft>) -> Result<(), Refusal> {
        let _alone = self.compacting.lock().await;
        let (replica, log, position) = (self.replica.clone(), self.log.clone(), self.position.clone());
        let diverged = self.diverged.clone();
        let put = off_task(&self.log.journal, move || {
            let finished = draft.finish()?;
            let install = restored(replica.clone(), &*finished.bytes())?;
            let mut there = position.lock().unwrap_or_else(PoisonError::into_inner);
            // What was published is not taken back.
            if there.applied > meta.last_log_id {
                return Err(Refusal(format!("this state is older than the one here, at {:?}", there.applied)));
            }
            finished.keep()?;
            install();
            there.stand_at(&meta);
            // A run at a time: others want to know the position meanwhile, and more is passed over.
            while there.go_on(&*replica, &log)? {
                drop(there);
                there = position.lock().unwrap_or_else(PoisonError::into_inner);
            }
            diverged.send(false);
            Ok(())
        });
        put.await?
    }
}

/// A state is on its way to a member, until this goes.
struct Sending<'a> {
    engine: &'a Engine,
    to: &'a Member,
}

impl Drop for Sending<'_> {
    fn drop(&mut self) {
        self.engine.sending.lock().unwrap_or_else(PoisonError::into_inner).remove(self.to);
    }
}
