//! A large room of an import travels in *pieces*, so that no entry of the log delays the calls of other rooms.
//!
//! The pieces gather in the hold of the import. Each node then joins and parses them on another thread, and the put that follows
//! only names their digest.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;

/// The size of a piece. A room that is larger travels in pieces.
pub const PIECE_BYTES: usize = 256 << 10;

/// A part of a saved room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// The digest of the whole room.
    pub whole: Digest,
    /// The number of pieces of that room.
    pub count: u32,
    /// The position of this piece, from 0.
    pub nth: u32,
    /// The content.
    pub bytes: Arc<[u8]>,
}

impl Piece {
    /// Divides a saved room.
    #[must_use]
    pub fn split(saved: &[u8]) -> Vec<Piece> {
        let whole = Digest::of_bytes(saved);
        let count = saved.len().div_ceil(PIECE_BYTES) as u32;
        (0..)
            .zip(saved.chunks(PIECE_BYTES))
            .map(|(nth, bytes)| Piece { whole, count, nth, bytes: bytes.into() })
            .collect()
    }

    /// Appends the encoding.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_digest(self.whole);
        bytes.put_u32(self.count);
        bytes.put_u32(self.nth);
        bytes.put_bytes(&self.bytes);
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a piece.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Piece, CodecError> {
        let whole = reader.digest("a large room")?;
        let count = reader.u32("the number of pieces")?;
        let nth = reader.u32("the position of a piece")?;
        if nth >= count {
            return Err(CodecError::invalid("the position of a piece", nth));
        }
        Ok(Piece { whole, count, nth, bytes: reader.bytes("a piece")?.into() })
    }
}

/// The pieces of one room that have arrived, in order. There is at least one.
pub struct LargeRoom {
    pieces: Vec<Piece>,
    joined: OnceLock<Arc<[u8]>>,
    parsed: OnceLock<Box<dyn Any + Send + Sync>>,
}

// The value never changes, so a panic cannot leave it half changed. `Store` and the actions of rooms must stay unwind safe.
impl std::panic::UnwindSafe for LargeRoom {}
impl std::panic::RefUnwindSafe for LargeRoom {}

impl LargeRoom {
    /// Adds a piece to a `buffer`. The first piece of another room empties it. A piece that is repeated or out of order is ignored.
    pub(crate) fn gather(buffer: &mut Option<Arc<LargeRoom>>, piece: &Piece) {
        let is_same = |room: &&Arc<LargeRoom>| (room.digest(), room.pieces[0].count) == (piece.whole, piece.count);
        let earlier = buffer.as_ref().filter(is_same).map_or(&[][..], |room| &room.pieces);
        if piece.nth as usize == earlier.len() {
            let pieces = earlier.iter().chain([piece]).cloned().collect();
            *buffer = Some(Arc::new(LargeRoom { pieces, joined: OnceLock::new(), parsed: OnceLock::new() }));
        }
    }

    pub(crate) fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    /// Returns the digest of the whole room.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.pieces[0].whole
    }

    /// Returns whether all pieces have arrived.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.pieces.len() == self.pieces[0].count as usize
    }

    /// Returns the saved room. The first call copies it.
    pub fn bytes(&self) -> &Arc<[u8]> {
        self.joined.get_or_init(|| Vec::from_iter(self.pieces.iter().map(|piece| &*piece.bytes)).concat().into())
    }

    /// Returns the result of `parse` for the saved room. Only the first call runs it, and others wait for that one.
    pub fn parsed<T: Any + Clone + Send + Sync>(&self, parse: impl Fn(&[u8]) -> T) -> T {
        let known = self.parsed.get_or_init(|| Box::new(parse(self.bytes())));
        known.downcast_ref().cloned().unwrap_or_else(|| parse(self.bytes()))
    }
}

impl PartialEq for LargeRoom {
    fn eq(&self, other: &Self) -> bool {
        self.pieces == other.pieces
    }
}

impl Eq for LargeRoom {}

impl fmt::Debug for LargeRoom {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} pieces of {}", self.pieces.len(), self.pieces[0].count, self.digest())
    }
}

/// The state that a put gives to a room.
#[derive(Clone, Debug)]
pub enum PutState {
    /// The room is removed.
    Removed,
    /// The saved room.
    Saved(Arc<[u8]>),
    /// The room whose pieces have gathered in the hold.
    Gathered {
        /// The digest of the saved room, which is all that is encoded.
        digest: Digest,
        /// The pieces. The store sets them when it applies the batch.
        room: OnceLock<Arc<LargeRoom>>,
    },
}

const REMOVED: u8 = 0;
const SAVED: u8 = 1;
const GATHERED: u8 = 2;

impl PutState {
    /// Returns the saved room, or `None` for a removal. Without its pieces, a large room is empty, which no container can read.
    #[must_use]
    pub fn saved(&self) -> Option<&Arc<[u8]>> {
        static MISSING: OnceLock<Arc<[u8]>> = OnceLock::new();
        match self {
            PutState::Removed => None,
            PutState::Saved(bytes) => Some(bytes),
            PutState::Gathered { room, .. } => {
                Some(room.get().map_or_else(|| MISSING.get_or_init(Arc::default), |room| room.bytes()))
            }
        }
    }

    /// Appends the encoding.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        match self {
            PutState::Removed => bytes.put_u8(REMOVED),
            PutState::Saved(saved) => {
                bytes.put_u8(SAVED);
                bytes.put_bytes(saved);
            }
            PutState::Gathered { digest, .. } => {
                bytes.put_u8(GATHERED);
                bytes.put_digest(*digest);
            }
        }
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not the state of a put.
    pub fn decode(reader: &mut Reader<'_>) -> Result<PutState, CodecError> {
        match reader.u8("the kind of a put")? {
            REMOVED => Ok(PutState::Removed),
            SAVED => Ok(PutState::Saved(reader.bytes("a room's state")?.into())),
            GATHERED => Ok(PutState::Gathered { digest: reader.digest("a large room")?, room: OnceLock::new() }),
            other => Err(CodecError::invalid("the kind of a put", other)),
        }
    }
}

impl PartialEq for PutState {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (PutState::Removed, PutState::Removed) => true,
            (PutState::Saved(one), PutState::Saved(other)) => one == other,
            (PutState::Gathered { digest: one, .. }, PutState::Gathered { digest: other, .. }) => one == other,
            _ => false,
        }
    }
}

impl Eq for PutState {}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Random;

    /// The pieces of two rooms are lost, repeated and reordered.
    #[test]
    fn a_complete_buffer_is_exactly_one_of_the_rooms() {
        let rooms = [251, 241].map(|prime| Vec::from_iter((0..2 * PIECE_BYTES + 7).map(|at| (at % prime) as u8)));
        let pieces = rooms.each_ref().map(|room| Piece::split(room));
        let mut completed = 0;
        for seed in 0..20 {
            let mut random = Random::new(seed);
            let mut buffer = None;
            let mut model = (0, 0);
            for _ in 0..40 {
                let (room, nth) = (usize::from(random.below(5) == 0), random.below(3) as usize);
                LargeRoom::gather(&mut buffer, &pieces[room][nth]);
                if nth == if model.0 == room { model.1 } else { 0 } {
                    model = (room, nth + 1);
                }
                assert_eq!(buffer.as_ref().map_or(0, |it| it.pieces().len()), model.1);
                if let Some(whole) = buffer.as_ref().filter(|it| it.is_complete()) {
                    assert!(**whole.bytes() == rooms[model.0][..]);
                    completed += 1;
                }
            }
        }
        assert!(completed > 50);
    }
}
