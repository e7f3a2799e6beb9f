//! The state of a snapshot transfer on the receiving node.

use tokio::task::JoinHandle;

use super::rpc::{Piece, RpcRefusal};
use super::types::{EngineVote, SnapshotMeta, SnapshotResponse};
use crate::base::watch;
use crate::disk::Draft;
use crate::member::Member;

pub(super) struct Receiving {
    pub(super) from: Member,
    /// The sender's Raft vote. The result of this transfer must not answer a transfer with another vote: a refusal
    /// consists of the newer vote, so the leader that holds that vote would read it as success.
    pub(super) vote: EngineVote,
    pub(super) meta: SnapshotMeta,
    pub(super) total: u64,
    pub(super) received: u64,
    pub(super) stage: ReceivingStage,
}

/// Receives the answer for the leader once the snapshot is installed or refused.
pub(super) type InstallOutcome = watch::Receiver<Option<Result<SnapshotResponse, RpcRefusal>>>;

/// How far the transfer of a snapshot is.
pub(super) enum ReceivingStage {
    /// A piece is being written, to the disk or to memory.
    Writing,
    /// Waiting for the next piece.
    Collecting(Box<dyn Draft>),
    /// All pieces have arrived, and the snapshot is being installed.
    Installing(JoinHandle<()>, InstallOutcome),
}

impl Receiving {
    pub(super) fn is_of(&self, sender: &Member, piece: &Piece) -> bool {
        self.from == *sender && (&self.vote, &self.meta, self.total) == (&piece.vote, &piece.meta, piece.total)
    }
}

/// How to handle a received piece of a snapshot.
pub(super) enum PieceHandling {
    /// Append the piece to the partly written snapshot in the first field, or start a new one if that is `None`. The
    /// second field is a superseded transfer, to be dropped.
    Write(Option<Box<dyn Draft>>, Option<Box<Receiving>>),
    /// All pieces are written; wait for the result of installing the snapshot.
    Wait(InstallOutcome),
}

#[cfg(test)]
mod tests {
    use conflux_core::Incarnation;

    use super::*;

    #[test]
    fn a_snapshot_transfer_restarts_in_a_new_term() {
        let from = Member { name: "a".into(), incarnation: Incarnation(1) };
        let piece = |term| {
            let vote = EngineVote::new_committed(term, from.clone());
            Piece { vote, meta: SnapshotMeta::default(), offset: 0, total: 1, bytes: vec![0].into() }
        };
        let Piece { vote, meta, total, .. } = piece(7);
        let receiving =
            Receiving { from: from.clone(), vote, meta, total, received: total, stage: ReceivingStage::Writing };
        assert!(receiving.is_of(&from, &piece(7)) && !receiving.is_of(&from, &piece(8)));
    }
}
