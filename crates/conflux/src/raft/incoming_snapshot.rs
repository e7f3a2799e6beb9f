//! A snapshot on its way in, piece by piece.

use tokio::task::JoinHandle;

use super::rpc::Piece;
use super::types::{EngineVote, SnapshotMeta, SnapshotResponse};
use crate::base::watch;
use crate::disk::Draft;
use crate::member::Member;

pub(super) struct Receiving {
    pub(super) from: Member,
    /// The outcome is an answer to this vote. The refusal of an earlier one names the later vote, as a success for that does.
    pub(super) vote: EngineVote,
    pub(super) meta: SnapshotMeta,
    pub(super) total: u64,
    pub(super) received: u64,
    pub(super) stage: Stage,
}

pub(super) type Outcome = watch::Receiver<Option<Result<SnapshotResponse, String>>>;

pub(super) enum Stage {
    /// A piece is being written, to the disk or to memory.
    Writing,
    /// The next piece is waited for.
    Collecting(Box<dyn Draft>),
    /// All are there, and it is taken up.
    Installing(JoinHandle<()>, Outcome),
}

impl Receiving {
    pub(super) fn is_of(&self, sender: &Member, piece: &Piece) -> bool {
        self.from == *sender && (&self.vote, &self.meta, self.total) == (&piece.vote, &piece.meta, piece.total)
    }
}

/// What comes next of a piece.
pub(super) enum Next {
    /// It is written: behind what is there, or, with none, in the place of what was there before.
    Write(Option<Box<dyn Draft>>, Option<Box<Receiving>>),
    /// All were written, and the outcome is waited for.
    Wait(Outcome),
}

#[cfg(test)]
mod tests {
    use conflux_core::Incarnation;

    use super::*;

    #[test]
    fn the_same_snapshot_in_another_term_begins_again() {
        let from = Member { name: "a".into(), incarnation: Incarnation(1) };
        let piece = |term| {
            let vote = EngineVote::new_committed(term, from.clone());
            Piece { vote, meta: SnapshotMeta::default(), offset: 0, total: 1, bytes: vec![0].into() }
        };
        let Piece { vote, meta, total, .. } = piece(7);
        let receiving = Receiving { from: from.clone(), vote, meta, total, received: total, stage: Stage::Writing };
        assert!(receiving.is_of(&from, &piece(7)) && !receiving.is_of(&from, &piece(8)));
    }
}
