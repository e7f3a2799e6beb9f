//! Reassembly of large messages from their chunks.

use bytes::Bytes;

use crate::channel::Name;

use super::{Frame, FrameError, Limits};

/// The partially received messages ("partials") of all peers.
///
/// A channel may lose frames but never reorders them. A gap therefore means that a message can never be completed, and
/// it is dropped immediately. There are no timeouts: a partial whose sender went silent stays until newer ones need its
/// space under the limits.
pub(super) struct Assembly {
    limits: Limits,
    /// The partially received messages, oldest first: at most `partials_max` in total and `partials_per_peer_max` per
    /// peer. There are one or two unless a peer is hostile, so a linear search is fastest.
    partials: Vec<Partial>,
    /// The total capacity of the partials' bodies; at most `partial_bytes_max`.
    bytes_held: usize,
    abandoned: u64,
    closed: bool,
}

/// The result of adding a chunk.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ChunkOutcome {
    /// The chunk was the last one. Holds the whole message as one frame.
    Whole(Frame),
    /// The chunk was stored or was a duplicate, and more chunks are needed.
    Partial,
    /// The chunk was dropped, usually because an earlier one is missing.
    Gap,
}

struct Partial {
    from: Name,
    /// The first chunk, without its payload.
    first: Frame,
    /// The index of the next chunk.
    next: u32,
    /// The payloads received so far. Memory is allocated as chunks arrive, never up front from a header's length.
    body: Vec<u8>,
}

impl Assembly {
    pub(super) fn new(limits: Limits) -> Self {
        Assembly { limits, partials: Vec::new(), bytes_held: 0, abandoned: 0, closed: false }
    }

    /// Adds a chunk of a multi-chunk message. The frame must have been decoded with the `Limits` passed to `new`.
    pub(super) fn add(&mut self, from: &Name, frame: Frame) -> Result<ChunkOutcome, FrameError> {
        if self.closed {
            return Ok(ChunkOutcome::Gap);
        }
        let known = self.partials.iter().position(|partial| partial.is_of(from, &frame));
        let at = match known {
            // A repeated first chunk is either a duplicate or from a sender that started again. Restarting is safe in
            // both cases: after a duplicate, the later chunks leave a gap, so nothing is assembled wrongly.
            Some(at) if frame.index == 0 => {
                self.abandon(at);
                self.begin(from, &frame)
            }
            Some(at) => at,
            None if frame.index == 0 => self.begin(from, &frame),
            None => return Ok(ChunkOutcome::Gap),
        };
        let partial = &self.partials[at];
        if frame.index < partial.next {
            return Ok(ChunkOutcome::Partial);
        }
        if frame.index > partial.next {
            self.abandon(at);
            return Ok(ChunkOutcome::Gap);
        }
        if !partial.continues_with(&frame) {
            self.abandon(at);
            return Err(FrameError::Mismatch { id: frame.id, index: frame.index });
        }
        let Some(at) = self.make_space(at, frame.payload.len()) else {
            return Ok(ChunkOutcome::Gap);
        };
        let partial = &mut self.partials[at];
        partial.body.extend_from_slice(&frame.payload);
        partial.next += 1;
        if partial.next < partial.first.count {
            return Ok(ChunkOutcome::Partial);
        }
        let whole = self.remove(at);
        let payload = whole.body.into();
        Ok(ChunkOutcome::Whole(Frame { index: 0, count: 1, body_checksum: 0, payload, ..frame }))
    }

    pub(super) fn len(&self) -> usize {
        self.partials.len()
    }

    pub(super) fn bytes_held(&self) -> usize {
        self.bytes_held
    }

    /// The number of messages dropped while partially received.
    pub(super) fn abandoned(&self) -> u64 {
        self.abandoned
    }

    pub(super) fn close(&mut self) {
        self.closed = true;
        self.partials = Vec::new();
        self.bytes_held = 0;
    }

    /// Starts reassembling a message, evicting older ones if the limits require it. Returns its index in `partials`.
    fn begin(&mut self, from: &Name, frame: &Frame) -> usize {
        let own = self.partials.iter().filter(|partial| partial.from == *from).count();
        if own >= self.limits.partials_per_peer_max {
            let oldest = self.partials.iter().position(|partial| partial.from == *from);
            self.abandon(oldest.expect("a peer at its bound has a partial"));
        }
        if self.partials.len() >= self.limits.partials_max {
            let crowding = self.oldest_of_heaviest(|_| 1).expect("the bound is not 0");
            self.abandon(crowding);
        }
        let first = Frame { payload: Bytes::new(), ..frame.clone() };
        self.partials.push(Partial { from: from.clone(), first, next: 0, body: Vec::new() });
        self.partials.len() - 1
    }

    /// Grows a partial's body for one more chunk, within the overall byte limit. Doubling keeps copying cheap, and
    /// capping at the total avoids spare capacity. Returns the partial's new index, or `None` if it was itself evicted.
    fn make_space(&mut self, mut at: usize, len: usize) -> Option<usize> {
        let body = &self.partials[at].body;
        let needed = body.len() + len;
        if needed <= body.capacity() {
            return Some(at);
        }
        let total = usize::try_from(self.partials[at].first.total).expect("decoding bounds the total by a usize");
        let capacity = needed.max(body.capacity() * 2).min(total);
        let growth = capacity - body.capacity();
        // No message exceeds the overall limit, so the loop ends at the latest when only this partial is left.
        while self.bytes_held + growth > self.limits.partial_bytes_max {
            let heaviest = self.oldest_of_heaviest(|partial| partial.body.capacity())?;
            self.abandon(heaviest);
            match heaviest.cmp(&at) {
                std::cmp::Ordering::Less => at -= 1,
                std::cmp::Ordering::Equal => return None,
                std::cmp::Ordering::Greater => {}
            }
        }
        let body = &mut self.partials[at].body;
        let before = body.capacity();
        body.reserve_exact(capacity - body.len());
        self.bytes_held += body.capacity() - before;
        Some(at)
    }

    /// Selects the partial message to evict: the oldest one of the peer with the highest total `weight`, so that a
    /// greedy peer evicts its own messages. Returns its index.
    fn oldest_of_heaviest(&self, weight: impl Fn(&Partial) -> usize) -> Option<usize> {
        let mut weights = std::collections::BTreeMap::<&Name, usize>::new();
        for partial in &self.partials {
            *weights.entry(&partial.from).or_default() += weight(partial);
        }
        let (heaviest, _) = weights.into_iter().max_by_key(|(_, weight)| *weight)?;
        self.partials.iter().position(|partial| partial.from == *heaviest)
    }

    fn abandon(&mut self, at: usize) {
        self.abandoned += 1;
        self.remove(at);
    }

    fn remove(&mut self, at: usize) -> Partial {
        let partial = self.partials.remove(at);
        self.bytes_held -= partial.body.capacity();
        partial
    }
}

impl Partial {
    fn is_of(&self, from: &Name, frame: &Frame) -> bool {
        self.first.id == frame.id && self.first.role == frame.role && self.from == *from
    }

    /// Whether the frame, which has the next index, agrees with the first chunk's header and leaves a valid length for
    /// the remaining chunks: at least one byte each, and nothing after the last.
    fn continues_with(&self, frame: &Frame) -> bool {
        let after = u64::from(self.first.count - 1 - self.next);
        let rest = self.first.total.checked_sub(self.body.len() as u64 + frame.payload.len() as u64);
        let fits = rest.is_some_and(|rest| if after == 0 { rest == 0 } else { rest >= after });
        let same = |frame: &Frame| (frame.head, frame.count, frame.total, frame.body_checksum);
        fits && same(frame) == same(&self.first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::{Head, Kind, Role};

    const LIMITS: Limits = Limits {
        chunk_bytes: 4,
        message_bytes_max: 100,
        partials_per_peer_max: 2,
        partials_max: 3,
        partial_bytes_max: 120,
        requests_max: 1,
    };

    fn chunk(id: u64, index: u32, count: u32, total: u64, payload: &[u8]) -> Frame {
        let head = Head { kind: Kind(1), group: 2, cluster: 3 };
        let payload = Bytes::copy_from_slice(payload);
        Frame { head, role: Role::Post, id, index, count, total, body_checksum: 9, payload }
    }

    /// Chunk `index` of three of the message "abcdefghij".
    fn letters(id: u64, index: u32) -> Frame {
        chunk(id, index, 3, 10, [&b"abcd"[..], b"efgh", b"ij"][index as usize])
    }

    /// The first of two chunks, 50 bytes long.
    fn fifty(id: u64) -> Frame {
        chunk(id, 0, 2, 60, &[0; 50])
    }

    fn add(assembly: &mut Assembly, from: &str, frame: Frame) -> ChunkOutcome {
        let progress = assembly.add(&from.into(), frame).unwrap();
        assert!(assembly.bytes_held <= LIMITS.partial_bytes_max);
        assert_eq!(assembly.bytes_held, assembly.partials.iter().map(|partial| partial.body.capacity()).sum::<usize>());
        progress
    }

    fn assert_whole(progress: ChunkOutcome) {
        let ChunkOutcome::Whole(frame) = progress else { panic!("not whole but {progress:?}") };
        assert_eq!(frame.payload, &b"abcdefghij"[..]);
        assert_eq!((frame.index, frame.count, frame.total), (0, 1, 10));
    }

    #[test]
    fn ordered_chunks_reassemble_even_when_interleaved() {
        let mut assembly = Assembly::new(LIMITS);
        for index in 0..2 {
            for (from, id) in [("a", 1), ("a", 2), ("b", 1)] {
                assert_eq!(add(&mut assembly, from, letters(id, index)), ChunkOutcome::Partial);
            }
        }
        for (from, id) in [("b", 1), ("a", 1), ("a", 2)] {
            assert_whole(add(&mut assembly, from, letters(id, 2)));
        }
        assert_eq!((assembly.len(), assembly.bytes_held(), assembly.abandoned()), (0, 0, 0));
    }

    #[test]
    fn a_gap_drops_the_message_and_a_duplicate_does_not() {
        let mut assembly = Assembly::new(LIMITS);
        assert_eq!(add(&mut assembly, "a", letters(1, 1)), ChunkOutcome::Gap);
        add(&mut assembly, "a", letters(1, 0));
        assert_eq!(add(&mut assembly, "a", letters(1, 2)), ChunkOutcome::Gap);
        assert_eq!(add(&mut assembly, "a", letters(1, 1)), ChunkOutcome::Gap, "it is gone");
        assert_eq!((assembly.len(), assembly.abandoned()), (0, 1));

        for index in [0, 0, 1, 1] {
            assert_eq!(add(&mut assembly, "a", letters(1, index)), ChunkOutcome::Partial);
        }
        assert_whole(add(&mut assembly, "a", letters(1, 2)));
        assert_eq!(add(&mut assembly, "a", letters(1, 2)), ChunkOutcome::Gap);
    }

    #[test]
    fn restarting_a_message_discards_its_earlier_chunks() {
        let mut assembly = Assembly::new(LIMITS);
        add(&mut assembly, "a", chunk(1, 0, 3, 10, b"old!"));
        for index in 0..2 {
            add(&mut assembly, "a", letters(1, index));
        }
        assert_whole(add(&mut assembly, "a", letters(1, 2)));
    }

    #[test]
    fn a_chunk_that_contradicts_the_earlier_ones_is_refused() {
        let contradictions = [
            chunk(1, 1, 4, 10, b"efgh"),
            chunk(1, 1, 3, 11, b"efgh"),
            chunk(1, 1, 3, 10, b"efghij"),
            Frame { head: Head { kind: Kind(9), group: 2, cluster: 3 }, ..letters(1, 1) },
            Frame { body_checksum: 8, ..letters(1, 1) },
        ];
        for contradiction in contradictions {
            let mut assembly = Assembly::new(LIMITS);
            add(&mut assembly, "a", letters(1, 0));
            let refused = assembly.add(&"a".into(), contradiction);
            assert_eq!(refused, Err(FrameError::Mismatch { id: 1, index: 1 }));
            assert_eq!((assembly.len(), assembly.bytes_held()), (0, 0));
        }
        let mut assembly = Assembly::new(LIMITS);
        add(&mut assembly, "a", letters(1, 0));
        add(&mut assembly, "a", letters(1, 1));
        assert!(assembly.add(&"a".into(), chunk(1, 2, 3, 10, b"i")).is_err(), "too short at the end");
    }

    #[test]
    fn a_peer_over_its_bound_loses_its_oldest() {
        let mut assembly = Assembly::new(LIMITS);
        add(&mut assembly, "b", letters(1, 0));
        for id in 1..=3 {
            add(&mut assembly, "a", letters(id, 0));
        }
        assert_eq!(add(&mut assembly, "a", letters(1, 1)), ChunkOutcome::Gap);
        assert_eq!(add(&mut assembly, "a", letters(2, 1)), ChunkOutcome::Partial);
        assert_eq!(add(&mut assembly, "b", letters(1, 1)), ChunkOutcome::Partial);
    }

    #[test]
    fn exceeding_the_total_count_evicts_from_the_largest_peer() {
        let mut assembly = Assembly::new(LIMITS);
        for (from, id) in [("b", 1), ("a", 1), ("a", 2), ("c", 1)] {
            add(&mut assembly, from, letters(id, 0));
        }
        assert_eq!(assembly.len(), 3);
        assert_eq!(add(&mut assembly, "a", letters(1, 1)), ChunkOutcome::Gap);
        assert_eq!(add(&mut assembly, "b", letters(1, 1)), ChunkOutcome::Partial);
    }

    #[test]
    fn exceeding_the_total_bytes_evicts_from_the_largest_peer() {
        let mut assembly = Assembly::new(LIMITS);
        add(&mut assembly, "b", letters(1, 0));
        add(&mut assembly, "a", fifty(1));
        add(&mut assembly, "a", fifty(2));
        assert_eq!(assembly.bytes_held(), 104);
        add(&mut assembly, "b", chunk(1, 1, 3, 10, b"efgh"));
        add(&mut assembly, "b", fifty(2));
        assert_eq!(assembly.len(), 3, "a's first made room");
        assert_eq!(add(&mut assembly, "a", chunk(1, 1, 2, 60, &[0; 10])), ChunkOutcome::Gap);
        assert_whole(add(&mut assembly, "b", letters(1, 2)));
    }

    #[test]
    fn after_closing_nothing_is_kept() {
        let mut assembly = Assembly::new(LIMITS);
        add(&mut assembly, "a", letters(1, 0));
        assembly.close();
        assert_eq!(add(&mut assembly, "a", letters(1, 0)), ChunkOutcome::Gap);
        assert_eq!((assembly.len(), assembly.bytes_held()), (0, 0));
    }
}
