//! Snapshot creation and log compaction.

use std::io;
use std::sync::PoisonError;
use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::Patch;
use futures_util::future::BoxFuture;

use super::compaction::Compaction;
use super::engine::Engine;
use super::log::entry_id;
use super::machine::off_task;
use super::rpc::RpcRefusal;
use super::snapshot_rows::{SnapshotRows, drop_flushed_rows, patch_rows};
use super::types::LogId;
use crate::base::watch;
use crate::disk::{ColdError, EntryId, SnapshotHead};
use crate::stop::Stop;

/// How long to wait for a snapshot before triggering it again.
const ASK_AGAIN: Duration = Duration::from_secs(1);

/// An error from [`Engine::erase_rows`].
#[derive(Debug, thiserror::Error)]
pub(crate) enum EraseRowsError {
    /// The snapshot cannot be read or rewritten.
    #[error(transparent)]
    Snapshot(Stop),
    /// The snapshot's rows cannot be flushed. `notice` is the cold store's status warning.
    #[error("{notice}")]
    NotFlushed { notice: String },
    /// The cold store cannot be rewritten.
    #[error(transparent)]
    Cold(ColdError),
    /// The thread has panicked, or the runtime is shutting down.
    #[error(transparent)]
    Interrupted(io::Error),
}

impl Engine {
    /// Returns the reason why snapshots cannot be written, if any.
    pub(crate) fn snapshot_notice(&self) -> Option<String> {
        self.log.postponed.notice.get()
    }

    pub(crate) fn watch_snapshots(&self) -> watch::Receiver<Option<String>> {
        self.log.postponed.notice.watch()
    }

    /// Returns whether this node has applied any log entry.
    pub(crate) fn has_applied(&self) -> bool {
        self.applied_id().is_some()
    }

    /// Returns whether the last snapshot failed and a retry is pending.
    pub(crate) fn is_snapshot_postponed(&self) -> bool {
        self.log.postponed.again_at().is_some()
    }

    /// Waits until a failed snapshot is due for a retry. Never completes if no retry is pending.
    pub(crate) async fn retry_snapshot(&self) {
        match self.log.postponed.again_at() {
            Some(again_at) => tokio::time::sleep_until(again_at).await,
            None => std::future::pending().await,
        }
    }

    /// Takes a snapshot and purges the log if the log exceeds its limits. Call this after applying batches.
    pub(crate) fn compact(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let _alone = self.compacting.lock().await;
            let (entries, bytes) = self.log.size();
            let Compaction { batches_max, bytes_max } = self.limits();
            let is_due = self.log.postponed.is_due();
            let waits = !is_due && self.log.postponed.again_at().is_some();
            let has_outgrown = (entries > batches_max || bytes > bytes_max) && !bugs::is(Bug::LogIsNeverCompacted);
            if waits || self.is_diverged() || !(has_outgrown || is_due) {
                return;
            }
            let (new_entries, new_bytes) = self.log.size_after(self.log.snapshot_id());
            // The engine may delay a purge for a lagging follower. That alone does not justify another snapshot.
            if is_due || new_entries > batches_max / 2 || new_bytes > bytes_max / 2 {
                if self.snapshot_upto(self.applied_id()).await.is_err() {
                    return;
                }
                self.log.postponed.over();
            }
            if let Some(upto) = self.log.snapshot_id().and_then(|built| self.purgeable(built)) {
                // This fails only if the engine has stopped.
                let _ = self.raft.trigger().purge_log(upto).await;
            }
        })
    }

    /// Returns how far the log has grown beyond the last snapshot, as a multiple of its limit. Returns 0 unless a snapshot or
    /// its flush is running.
    pub(crate) fn backlog(&self) -> f64 {
        if !self.log.is_building.load(Ordering::Relaxed) {
            return 0.0;
        }
        self.limits().backlog(self.log.size_after(self.log.snapshot_id()).1)
    }

    /// Fails if this follower must not accept more entries, because its log is far above the limits and cannot be compacted
    /// yet. It then falls behind instead of running out of memory, and the leader later sends it a snapshot.
    pub(super) fn check_log_space(&self, leader_commit: Option<LogId>) -> Result<(), RpcRefusal> {
        let waits_for = if self.is_diverged() {
            // A leader that is behind this state cannot replace it, and may need this node's log to commit.
            let can_be_repaired = leader_commit >= self.applied_id();
            // The limits are not scaled, because the disk's snapshot has all sleeping rooms while it is installed.
            let (entries, bytes) = self.log.size();
            (can_be_repaired && self.compaction.is_full_for_repair(entries, bytes)).then_some("its state is repaired")
        } else {
            let is_full = self.log.is_building.load(Ordering::Relaxed)
                && self.compaction.is_full_for_snapshot(self.log.size().1, self.snapshot_bytes());
            is_full.then_some("its snapshot is written")
        };
        let was_full = self.is_log_full.swap(waits_for.is_some(), Ordering::Relaxed);
        let Some(event) = waits_for else { return Ok(()) };
        let reason = format!("the log of {} is full, so it accepts no entries until {event}", self.me.name);
        if !was_full {
            tracing::warn!("{reason}");
        }
        Err(RpcRefusal(reason))
    }

    /// Waits until the running compaction has ended, which includes its flush of sleeping rooms.
    pub(crate) async fn await_compaction(&self) {
        drop(self.compacting.lock().await);
    }

    /// Snapshots all applied entries without purging the log. Returns the snapshot's last entry.
    pub(crate) async fn snapshot_now(&self) -> Result<Option<EntryId>, Stop> {
        let _alone = self.compacting.lock().await;
        self.snapshot_upto(self.applied_id()).await?;
        Ok(self.log.snapshot_id().map(entry_id))
    }

    /// Snapshots all applied entries and purges the log, regardless of its limits. Returns the snapshot's size in
    /// bytes, the number of log entries left, and the result of `inspect`. `inspect` runs first, so the snapshot
    /// includes everything it observed.
    ///
    /// At least the first entry is purged, so that a new member receives the snapshot instead of replaying the log.
    pub(crate) async fn compact_now<R>(&self, inspect: impl FnOnce() -> R) -> Result<(u64, usize, R), Stop> {
        let _alone = self.compacting.lock().await;
        let (applied, seen) = {
            let position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
            (position.applied, inspect())
        };
        self.snapshot_upto(applied).await?;
        if let Some(built) = self.log.snapshot_id() {
            self.purge_upto(self.purgeable(built).unwrap_or(0)).await?;
        }
        Ok((self.snapshot_bytes(), self.log.size().0, seen))
    }

    /// Purges the log up to and including the last batch in the snapshot that `is_old` accepts.
    pub(crate) async fn purge_through(&self, is_old: &(dyn Fn(&[u8]) -> bool + Sync)) -> Result<(), Stop> {
        let Some(upto) = self.log.snapshot_id().and_then(|built| self.log.last_batch(built, is_old)) else {
            return Ok(());
        };
        while !self.purge_upto(upto).await? {
            // The engine ignores a repeated request. If it has delayed the first one as the leader, and no longer leads, only
            // a newer snapshot makes it try again.
            if self.leading().is_none() {
                self.snapshot_now().await?;
            }
        }
        Ok(())
    }

    /// Removes the remains of earlier sleeping rooms from the snapshot and the cold store.
    pub(crate) async fn erase_rows(&self, before_ms: u64) -> Result<(), EraseRowsError> {
        let journal = self.log.journal.clone();
        let replica = self.replica.clone();
        let erased = off_task(&self.log.journal, move || {
            let Some(cold) = journal.cold() else { return Ok(()) };
            let rows = journal.snapshot().map(|kept| SnapshotRows::of(&*journal, &kept.bytes)).transpose();
            let Some(rows) = rows.map_err(EraseRowsError::Snapshot)?.flatten() else { return Ok(()) };
            if !rows.flush(false) {
                let notice = cold.failure.get().or(cold.damage.get()).unwrap_or_default();
                return Err(EraseRowsError::NotFlushed { notice });
            }
            drop_flushed_rows(&*journal, 0).map_err(EraseRowsError::Snapshot)?;
            cold.erase(before_ms, &|| journal.draft(SnapshotHead::default())).map_err(EraseRowsError::Cold)?;
            replica.rebase(cold.view());
            Ok(())
        });
        erased.await.map_err(EraseRowsError::Interrupted)?
    }

    /// Repairs the cold store with rows from other nodes. See [`patch_rows`].
    pub(crate) async fn patch_rows(&self, patch: Patch) -> Result<Result<(), u64>, Stop> {
        let _alone = self.compacting.lock().await;
        self.snapshot_upto(self.applied_id()).await?;
        let journal = self.log.journal.clone();
        let replica = self.replica.clone();
        let patched = off_task(&self.log.journal, move || {
            let patched = patch_rows(&*journal, patch)?;
            Ok(patched.inspect(|()| replica.rebase(journal.cold().and_then(|cold| cold.view()))))
        });
        patched.await.map_err(|error| Stop::Engine(error.to_string()))?
    }

    /// Purges the log. Returns `false` if the engine delays that for a lagging follower.
    async fn purge_upto(&self, upto: u64) -> Result<bool, Stop> {
        self.raft.trigger().purge_log(upto).await.map_err(|error| self.ended(error.to_string()))?;
        let mut metrics = self.raft.data_metrics();
        let purged = metrics.find(|metrics| metrics.purged.filter(|purged| purged.index >= upto));
        Ok(matches!(tokio::time::timeout(ASK_AGAIN, purged).await, Ok(Ok(_))))
    }

    /// Returns why the engine has stopped, or `error` if it recorded no reason.
    fn ended(&self, error: String) -> Stop {
        Stop::Engine(self.stopped().unwrap_or(error))
    }

    fn snapshot_bytes(&self) -> u64 {
        self.log.journal.snapshot().map_or(0, |kept| kept.bytes.length())
    }

    fn limits(&self) -> Compaction {
        self.compaction.beside(self.snapshot_bytes())
    }

    /// Ensures that the disk's snapshot includes all entries up to `applied`. The caller must hold `compacting`.
    pub(super) fn snapshot_upto(&self, applied: Option<LogId>) -> BoxFuture<'_, Result<(), Stop>> {
        Box::pin(async move {
            loop {
                let snapshot = self.log.snapshot_id();
                if snapshot >= applied {
                    return Ok(());
                }
                if self.is_diverged() {
                    return Err(Stop::Engine(
                        "the state differs from that of most voters, and is being replaced".into(),
                    ));
                }
                let failures = self.log.postponed.count();
                self.raft.trigger().snapshot().await.map_err(|error| self.ended(error.to_string()))?;
                let mut metrics = self.raft.data_metrics();
                let built = metrics.find(|metrics| metrics.snapshot.filter(|built| Some(*built) > snapshot));
                let is_ignored = async {
                    tokio::time::sleep(ASK_AGAIN).await;
                    while self.log.is_building.load(Ordering::Relaxed) {
                        tokio::time::sleep(ASK_AGAIN).await;
                    }
                };
                tokio::select! {
                    biased;
                    built = built => if let Err(watch::Gone) = built {
                        return Err(self.ended("it was closed".into()));
                    },
                    stop = self.log.postponed.next(failures) => return Err(stop),
                    // The engine ignores the trigger while it is building or finishing another snapshot.
                    () = is_ignored => {}
                }
            }
        })
    }

    /// Returns the last index to purge for the snapshot that ends at `built`, if any. A tail of up to half the
    /// compaction limits is kept for followers that lag only slightly.
    fn purgeable(&self, built: LogId) -> Option<u64> {
        let Compaction { batches_max, bytes_max } = self.limits();
        self.log.purgeable(built, batches_max / 2, bytes_max / 2)
    }
}
