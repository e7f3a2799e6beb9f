//! Receives a snapshot from the leader: writes its pieces to the disk, and passes the complete snapshot to openraft.
//!
//! At most one snapshot is received at a time, and at most one piece waits to be written. File I/O runs outside the
//! task that receives messages.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conflux_core::Index;

use super::engine::Engine;
use super::incoming_snapshot::{InstallOutcome, PieceHandling, Receiving, ReceivingStage};
use super::log::head_of;
use super::machine::off_task;
use super::rpc::{Piece, RpcRefusal};
use super::types::{EngineVote, Snapshot, SnapshotData, SnapshotMeta, SnapshotResponse};
use crate::base::{process, watch};
use crate::disk::{DiskError, Draft};
use crate::member::Member;

const SNAPSHOT_BYTES_MAX: u64 = 16 << 40;

/// The largest piece accepted. Senders use smaller ones.
const PIECE_BYTES_MAX: usize = 4 << 20;

/// How long the response to the last piece waits for the installation. It is well below the sender's timeout, and the
/// sender polls again afterwards.
const INSTALL_WAIT: Duration = Duration::from_secs(2);

const STILL_INSTALLING: &str = "an earlier snapshot is still being installed";

impl Engine {
    /// Handles one piece of a snapshot from the leader. Returns the outcome once the snapshot is complete and
    /// installed. After the last piece, the leader sends empty pieces to poll for that outcome.
    pub(super) async fn receive(
        self: &Arc<Self>,
        from: &str,
        piece: Piece,
    ) -> Result<Option<SnapshotResponse>, RpcRefusal> {
        let sender = piece.vote.leader_id.voted_for.clone();
        if &*sender.name != from {
            return Err(RpcRefusal(format!("{from} sent a snapshot in the name of {sender}")));
        }
        let total = piece.total;
        let length = piece.bytes.len();
        if total == 0 || total > SNAPSHOT_BYTES_MAX {
            return Err(RpcRefusal(format!("a snapshot of {total} bytes: 1 to {SNAPSHOT_BYTES_MAX} are allowed")));
        }
        if length > PIECE_BYTES_MAX {
            return Err(RpcRefusal(format!("a piece of {length} bytes: at most {PIECE_BYTES_MAX} are allowed")));
        }
        let outcome = match self.next(&sender, &piece)? {
            PieceHandling::Wait(outcome) => outcome,
            PieceHandling::Write(draft, before) => {
                let log = self.log.clone();
                let meta = piece.meta.clone();
                let bytes = piece.bytes.clone();
                let written = off_task(&self.log.journal, move || {
                    // Dropping the previous transfer removes its file.
                    drop(before);
                    let mut draft = match draft {
                        Some(draft) => draft,
                        None => log.journal.draft(head_of(&meta))?,
                    };
                    draft.write(&bytes)?;
                    Ok::<_, DiskError>(draft)
                });
                let written = written.await.map_err(RpcRefusal::from).and_then(|written| Ok(written?));
                match self.written(piece, written)? {
                    Some(outcome) => outcome,
                    None => return Ok(None),
                }
            }
        };
        match tokio::time::timeout(INSTALL_WAIT, outcome.clone().find(Clone::clone)).await {
            Err(_) => Ok(None),
            Ok(Ok(outcome)) => outcome.map(Some),
            Ok(Err(watch::Gone)) => Err(RpcRefusal("the snapshot was not installed".into())),
        }
    }

    /// Returns the index from which the leader may send the changes of sleeping rooms. Fails while a snapshot is installed,
    /// because that moves the index, and the leader would prepare its transfer in vain.
    pub(super) fn cold_index(&self) -> Result<Index, RpcRefusal> {
        let receiving = self.receiving.lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(&*receiving, Some(Receiving { stage: ReceivingStage::Installing(task, _), .. }) if !task.is_finished())
        {
            return Err(RpcRefusal(STILL_INSTALLING.into()));
        }
        // A diverged node's rooms may be wrong, too.
        Ok(self.log.journal.cold().filter(|_| !self.is_diverged()).map(|cold| cold.index()).unwrap_or_default())
    }

    /// Decides how to handle a piece. After `PieceHandling::Write`, other pieces are refused until [`written`](Self::written).
    fn next(&self, sender: &Member, piece: &Piece) -> Result<PieceHandling, RpcRefusal> {
        let mut receiving = self.receiving.lock().unwrap_or_else(PoisonError::into_inner);
        match receiving.as_ref().map(|current| (current.is_of(sender, piece), &current.stage)) {
            Some((_, ReceivingStage::Writing)) => {
                return Err(RpcRefusal("an earlier piece of a snapshot is still being written".into()));
            }
            // This also covers a snapshot that is resent because a response was lost.
            Some((true, ReceivingStage::Installing(task, outcome)))
                if !task.is_finished() || piece.offset == piece.total =>
            {
                return Ok(PieceHandling::Wait(outcome.clone()));
            }
            Some((false, ReceivingStage::Installing(task, _))) if !task.is_finished() => {
                return Err(RpcRefusal(STILL_INSTALLING.into()));
            }
            _ => {}
        }
        if piece.offset == 0 {
            let from = sender.clone();
            let meta = piece.meta.clone();
            let total = piece.total;
            let fresh =
                Receiving { from, vote: piece.vote.clone(), meta, total, received: 0, stage: ReceivingStage::Writing };
            return Ok(PieceHandling::Write(None, receiving.replace(fresh).map(Box::new)));
        }
        let follows = |current: &Receiving| {
            current.is_of(sender, piece)
                && current.received == piece.offset
                && piece.bytes.len() as u64 <= current.total - current.received
        };
        if let Some(current) = receiving.as_mut().filter(|current| follows(current))
            && let ReceivingStage::Collecting(draft) = std::mem::replace(&mut current.stage, ReceivingStage::Writing)
        {
            return Ok(PieceHandling::Write(Some(draft), None));
        }
        Err(RpcRefusal(format!("a piece at {} does not start where the last one ended", piece.offset)))
    }

    /// Records the result of writing a snapshot piece. After the last piece, starts installing the snapshot and returns
    /// a receiver for the outcome.
    fn written(
        self: &Arc<Self>,
        piece: Piece,
        written: Result<Box<dyn Draft>, RpcRefusal>,
    ) -> Result<Option<InstallOutcome>, RpcRefusal> {
        let mut receiving = self.receiving.lock().unwrap_or_else(PoisonError::into_inner);
        let draft = match written {
            Ok(draft) => draft,
            Err(refusal) => {
                *receiving = None;
                return Err(refusal);
            }
        };
        let current = receiving.as_mut().expect("a piece is never replaced while it is being written");
        current.received += piece.bytes.len() as u64;
        if current.received < current.total {
            current.stage = ReceivingStage::Collecting(draft);
            return Ok(None);
        }
        let (sender, outcome) = watch::channel(None);
        let engine = self.clone();
        // Use a separate task, because installing may take longer than any response timeout.
        let task = process::spawn(async move {
            let installed = engine.install(piece.vote, piece.meta, draft).await;
            sender.send(Some(installed));
        });
        current.stage = ReceivingStage::Installing(task, outcome.clone());
        Ok(Some(outcome))
    }

    async fn install(
        &self,
        vote: EngineVote,
        meta: SnapshotMeta,
        draft: Box<dyn Draft>,
    ) -> Result<SnapshotResponse, RpcRefusal> {
        if self.is_diverged() && self.is_in_log(meta.last_log_id).await {
            self.replace(meta, draft).await?;
            return Ok(SnapshotResponse::new(vote));
        }
        let finished = off_task(&self.log.journal, move || draft.finish()).await??;
        let snapshot = SnapshotData { bytes: finished.bytes(), finished: Some(finished) };
        Ok(self.raft.install_full_snapshot(vote, Snapshot { meta, snapshot }).await?)
    }
}
