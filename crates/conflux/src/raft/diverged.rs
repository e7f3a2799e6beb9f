//! Repair of a diverged replica: one whose state differs from the others' at the same index. It stops applying entries
//! until it receives the state of a healthy replica.
//!
//! The repair bypasses openraft, which would reject a snapshot of entries that it already has. The member's log is
//! still valid, so it keeps replicating and counts towards the quorum, until that log is full.

use std::io;
use std::sync::PoisonError;
use std::time::Duration;

use futures_util::future::BoxFuture;
use openraft::network::RPCOption;

use super::engine::{Engine, NotLeading};
use super::log;
use super::machine::{Restored, off_task};
use super::rpc::RpcRefusal;
use super::types::{LogId, Snapshot, SnapshotData, SnapshotMeta};
use crate::base::watch;
use crate::disk::Draft;
use crate::member::Member;
use crate::stop::Stop;

/// Why a step in the repair of the cold store failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ColdRepairError {
    /// The blocking task did not finish.
    #[error(transparent)]
    Task(#[from] io::Error),
    /// The skipped entries could not be applied, or the rows could not be replaced.
    #[error(transparent)]
    Stop(#[from] Stop),
}

/// The timeout for the response to one snapshot piece.
const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// How long to wait for the log to reach a snapshot's last entry.
const LOG_WAIT: Duration = Duration::from_secs(2);

impl Engine {
    /// Calls `still` to confirm that this replica's state differs from the others', and returns its result. If `true`,
    /// stops applying entries until another member's state is installed. No state can be installed while `still` runs.
    pub(crate) fn diverge(&self, still: impl FnOnce() -> bool) -> bool {
        let _position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        let still = still();
        if still {
            // Set the flag before the first batch is skipped, so that tasks waiting for that batch see it.
            self.diverged.send(true);
        }
        still
    }

    /// Undoes [`diverge`](Self::diverge) for a replica whose state is right, and applies the entries that it has skipped.
    pub(crate) async fn resume(&self) -> Result<(), ColdRepairError> {
        let _alone = self.compacting.lock().await;
        let replica = self.replica.clone();
        let log = self.log.clone();
        let position = self.position.clone();
        let diverged = self.diverged.clone();
        let resumed = off_task(&self.log.journal, move || {
            loop {
                let mut there = position.lock().unwrap_or_else(PoisonError::into_inner);
                if !there.apply_skipped(&*replica, &log)? {
                    diverged.send(false);
                    return Ok(());
                }
            }
        });
        resumed.await?
    }

    /// Returns whether a member has a cold store in which it has found no damage.
    pub(crate) async fn has_whole_rooms(&self, member: &Member) -> bool {
        self.peers.link(member).cold_index().await.is_ok_and(|index| index.0 > 0)
    }

    pub(crate) fn watch_diverged(&self) -> watch::Receiver<bool> {
        self.diverged.subscribe()
    }

    pub(crate) fn is_diverged(&self) -> bool {
        *self.diverged.borrow()
    }

    /// Sends the current state to a diverged member. Does nothing if a transfer to it is already running.
    pub(crate) fn send_state<'a>(&'a self, to: &'a Member) -> BoxFuture<'a, Result<(), NotLeading>> {
        Box::pin(async move {
            let Some(_transfer) = self.peers.transfers.begin(to) else { return Ok(()) };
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
            return Err(NotLeading("this node is not the leader".into()));
        }
        self.peers.link(to).send_snapshot(vote, snapshot, std::future::pending(), RPCOption::new(ANSWER_WAIT)).await?;
        Ok(())
    }

    /// Returns whether the log contains a snapshot's last entry, waiting up to `LOG_WAIT`. If not, this member is also
    /// lagging, and the engine installs the snapshot in the normal way.
    pub(super) async fn is_in_log(&self, last: Option<LogId>) -> bool {
        // An empty log cannot catch up without this snapshot.
        let Some(last) = last.filter(|_| self.log.extent().last.is_some()) else { return false };
        let mut metrics = self.raft.data_metrics();
        let seen = metrics.find(|metrics| (metrics.last_log >= Some(last)).then_some(()));
        // Ignore a timeout: only the log's current content matters.
        let _ = tokio::time::timeout(LOG_WAIT, seen).await;
        self.log.holds(last)
    }

    /// Replaces the diverged state with a snapshot, then applies the skipped entries that follow it.
    pub(super) async fn replace(&self, meta: SnapshotMeta, draft: Box<dyn Draft>) -> Result<(), RpcRefusal> {
        let _alone = self.compacting.lock().await;
        let replica = self.replica.clone();
        let log = self.log.clone();
        let position = self.position.clone();
        let diverged = self.diverged.clone();
        let put = off_task(&self.log.journal, move || {
            let finished = draft.finish()?;
            let restored = Restored::decode(replica.clone(), &*log.journal, &finished.bytes())?;
            let applied = || position.lock().unwrap_or_else(PoisonError::into_inner);
            // A published state must never be rolled back. While the state is diverged, its position does not move.
            let check = |applied: Option<LogId>| match applied > meta.last_log_id {
                true => Err(RpcRefusal(format!("this state is older than the one here, at {applied:?}"))),
                false => Ok(()),
            };
            check(applied().applied)?;
            finished.keep()?;
            let install = restored.flush(&*log.journal)?;
            let mut there = applied();
            check(there.applied)?;
            install();
            there.stand_at(&meta);
            // Unlock between runs, so that other tasks can read the position and the engine can skip more entries.
            while there.apply_skipped(&*replica, &log)? {
                drop(there);
                there = position.lock().unwrap_or_else(PoisonError::into_inner);
            }
            diverged.send(false);
            Ok(())
        });
        put.await?
    }
}
