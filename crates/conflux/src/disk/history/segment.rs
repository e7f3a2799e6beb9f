//! The format of one file of the history: a state, and the batches that were applied after it.
//!
//! ```text
//! "CNFLXHI1"
//! frame: the head        which cluster and code, where the segment starts, where the previous one ended
//! frame: the edition     the container's code, if the cluster replicates it
//! frames: the state      as the container saves it, in pieces, and then an empty frame
//! frames: the batches    each with its `HistoryPoint`
//!
//! frame = length u32, CRC-32 u32, content
//! ```

use std::io::{self, BufRead, ErrorKind, Read, Seek, Write};
use std::time::Duration;

use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::{BatchId, Digest, Index, Stamps};

const MAGIC: &[u8; 8] = b"CNFLXHI1";

/// The size of the pieces in which a state is written.
const PIECE_BYTES: usize = 1 << 20;

/// Orders the applied batches of one generation, equally on all nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BatchKey {
    pub(crate) elapsed_ns: u64,
    pub(crate) term: u64,
    pub(crate) counter: u64,
}

impl BatchKey {
    /// Returns the next higher or lower key, if there is one.
    pub(crate) fn step(self, is_up: bool) -> Option<BatchKey> {
        let mut parts = [self.elapsed_ns, self.term, self.counter];
        let by = if is_up { 1 } else { -1 };
        let has_carry = parts.iter_mut().rev().all(|part| {
            let has_carry;
            (*part, has_carry) = part.overflowing_add_signed(by);
            has_carry
        });
        let [elapsed_ns, term, counter] = parts;
        (!has_carry).then_some(BatchKey { elapsed_ns, term, counter })
    }
}

/// The point in the history just after a batch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HistoryPoint {
    pub(crate) key: BatchKey,
    /// The index of the state.
    pub(crate) index: Index,
    pub(crate) time_ms: u64,
}

impl HistoryPoint {
    pub(crate) fn new(batch: BatchId, stamps: Stamps, index: Index) -> HistoryPoint {
        let elapsed_ns = u64::try_from(stamps.elapsed.as_nanos()).unwrap_or(u64::MAX);
        HistoryPoint {
            key: BatchKey { elapsed_ns, term: batch.term, counter: batch.counter },
            index,
            time_ms: stamps.time_ms,
        }
    }

    pub(crate) fn stamps(&self) -> Stamps {
        Stamps { time_ms: self.time_ms, elapsed: Duration::from_nanos(self.key.elapsed_ns) }
    }

    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        let HistoryPoint { key: BatchKey { elapsed_ns, term, counter }, index, time_ms } = *self;
        for number in [elapsed_ns, term, counter, index.0, time_ms] {
            bytes.put_varint(number);
        }
    }

    fn decode(reader: &mut Reader<'_>) -> Result<HistoryPoint, CodecError> {
        let mut next = || reader.varint("a place in the history");
        let key = BatchKey { elapsed_ns: next()?, term: next()?, counter: next()? };
        match next()? {
            index if index >> 63 == 0 => Ok(HistoryPoint { key, index: Index(index), time_ms: next()? }),
            index => Err(CodecError::invalid("an index in the history", index)),
        }
    }
}

/// Identifies one sequence of states. An index means the same only within it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lineage {
    pub(crate) cluster: u64,
    pub(crate) generation: u64,
}

/// The metadata of a segment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Head {
    pub(crate) lineage: Lineage,
    /// The version of the container that saved the state, and that reduces the actions.
    pub(crate) version: u32,
    pub(crate) code: Digest,
    /// The place of the saved state.
    pub(crate) start: HistoryPoint,
    /// The leader's time at the first batch.
    pub(crate) first_time_ms: u64,
    /// The end of the previous file, so that opening need not read it.
    pub(crate) previous_end: HistoryPoint,
}

impl Head {
    /// Returns whether a purge removes the segment. The times of another lineage cannot be compared with the purge's.
    pub(crate) fn is_before(&self, lineage: Lineage, before_ms: u64) -> bool {
        self.lineage != lineage || self.first_time_ms < before_ms
    }
}

pub(super) fn write_frame(output: &mut impl Write, content: &[u8]) -> io::Result<u64> {
    let length = u32::try_from(content.len()).map_err(io::Error::other)?;
    output.write_all(&length.to_le_bytes())?;
    output.write_all(&crc32fast::hash(content).to_le_bytes())?;
    output.write_all(content)?;
    Ok(8 + u64::from(length))
}

/// Writes everything but the batches. `save` writes the state.
pub(super) fn write_start(
    output: &mut impl Write,
    head: &Head,
    edition: &[u8],
    save: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<()> {
    struct Framed<'a, W>(&'a mut W);
    impl<W: Write> Write for Framed<'_, W> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            let piece = &bytes[..bytes.len().min(PIECE_BYTES)];
            if !piece.is_empty() {
                write_frame(self.0, piece)?;
            }
            Ok(piece.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut bytes = Vec::new();
    bytes.put_u64(head.lineage.cluster);
    bytes.put_u64(head.lineage.generation);
    bytes.put_u32(head.version);
    bytes.put_digest(head.code);
    head.start.encode(&mut bytes);
    bytes.put_u64(head.first_time_ms);
    head.previous_end.encode(&mut bytes);
    output.write_all(MAGIC)?;
    write_frame(output, &bytes)?;
    write_frame(output, edition)?;
    let mut pieces = io::BufWriter::with_capacity(PIECE_BYTES, Framed(output));
    save(&mut pieces)?;
    pieces.flush()?;
    drop(pieces);
    write_frame(output, &[]).map(drop)
}

fn invalid(error: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, error.to_string())
}

/// A batch as it is stored.
pub(crate) struct StoredBatch {
    pub(crate) place: HistoryPoint,
    /// The output of `Changes::encode`.
    pub(crate) bytes: Vec<u8>,
}

/// Reads the parts of a segment in their order.
pub(crate) struct SegmentReader<R> {
    input: R,
    pub(crate) head: Head,
    pub(crate) edition: Vec<u8>,
}

impl<R: BufRead + Seek> SegmentReader<R> {
    pub(super) fn new(mut input: R) -> io::Result<Self> {
        let mut magic = [0; MAGIC.len()];
        input.read_exact(&mut magic)?;
        if magic != *MAGIC {
            return Err(invalid("it is not a history file of this release"));
        }
        let mut reader = SegmentReader { input, head: Head::default(), edition: Vec::new() };
        let decode = |bytes: &[u8]| -> Result<Head, CodecError> {
            let mut reader = Reader::new(bytes);
            let what = "the head of a history file";
            Ok(Head {
                lineage: Lineage { cluster: reader.u64(what)?, generation: reader.u64(what)? },
                version: reader.u32(what)?,
                code: reader.digest(what)?,
                start: HistoryPoint::decode(&mut reader)?,
                first_time_ms: reader.u64(what)?,
                previous_end: HistoryPoint::decode(&mut reader)?,
            })
        };
        reader.head = decode(&reader.frame(Vec::new())?).map_err(invalid)?;
        reader.edition = reader.frame(Vec::new())?;
        Ok(reader)
    }

    fn frame_head(&mut self) -> io::Result<(u32, u32)> {
        let mut bytes = [0; 8];
        self.input.read_exact(&mut bytes)?;
        let both = u64::from_le_bytes(bytes);
        Ok((both as u32, (both >> 32) as u32))
    }

    /// Appends the next frame's content to `bytes`. Memory grows only as bytes arrive, because the length is not trusted.
    fn frame(&mut self, mut bytes: Vec<u8>) -> io::Result<Vec<u8>> {
        let (length, checksum) = self.frame_head()?;
        let start = bytes.len();
        let read = (&mut self.input).take(length.into()).read_to_end(&mut bytes)?;
        if read != length as usize || crc32fast::hash(&bytes[start..]) != checksum {
            return Err(invalid("a checksum does not match"));
        }
        Ok(bytes)
    }

    /// Reads the saved state.
    pub(crate) fn state(mut self) -> io::Result<Vec<u8>> {
        let mut state = Vec::new();
        loop {
            let before = state.len();
            state = self.frame(state)?;
            if state.len() == before {
                return Ok(state);
            }
        }
    }

    /// Skips the state, and returns the offset of the first batch.
    pub(super) fn skip_state(&mut self) -> io::Result<u64> {
        while let (length @ 1.., _) = self.frame_head()? {
            self.input.seek_relative(length.into())?;
        }
        self.input.stream_position()
    }

    /// Reads the batches after [`skip_state`](Self::skip_state), up to the first one that is torn or damaged. Also returns
    /// their size in the file.
    pub(super) fn batches(mut self) -> (Vec<StoredBatch>, u64) {
        let mut batches = Vec::new();
        let mut size = 0;
        while let Ok(mut bytes) = self.frame(Vec::new()) {
            let mut reader = Reader::new(&bytes);
            let Ok(place) = HistoryPoint::decode(&mut reader) else { break };
            size += 8 + bytes.len() as u64;
            let place_length = bytes.len() - reader.left();
            bytes.drain(..place_length);
            batches.push(StoredBatch { place, bytes });
        }
        (batches, size)
    }
}

/// Reads `bytes` as a file of the history, and returns the encoded batches. For fuzzing.
#[doc(hidden)]
#[must_use]
pub fn fuzz_history(bytes: &[u8]) -> Vec<Vec<u8>> {
    let open = || SegmentReader::new(io::Cursor::new(bytes));
    let _ = open().and_then(SegmentReader::state);
    let batches = open().and_then(|mut reader| reader.skip_state().map(|_| reader.batches().0));
    batches.into_iter().flatten().map(|batch| batch.bytes).collect()
}
