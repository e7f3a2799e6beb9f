//! The interfaces for reading and writing the bytes of a snapshot, and adapters to `Read`.
//!
//! The adapters block. They wrap a failure of the disk in an [`io::Error`].

use std::fmt;
use std::io::{self, Read};
use std::sync::Arc;

use bytes::Bytes;
use conflux_core::sleep::Stream;

use super::error::DiskError;

/// The bounds of the number of bytes that are read at a time. Both are powers of two.
const PIECE_BYTES_MIN: usize = 64 << 10;
const PIECE_BYTES_MAX: usize = 1 << 20;

/// The readers of a merge share this many bytes, but each gets at least `PIECE_BYTES_MIN`.
const MERGE_BYTES: usize = 32 << 20;

/// Read access to a snapshot's content. The content stays readable while this value is held, even after a newer
/// snapshot has replaced it.
pub trait SnapshotBytes: Send + Sync + fmt::Debug {
    /// Returns the length in bytes.
    fn length(&self) -> u64;

    /// Reads at least one and at most `max` bytes at `offset`. Returns no bytes at the end of the content.
    ///
    /// # Errors
    /// Fails if the bytes cannot be read or are corrupt.
    fn read(&self, offset: u64, max: usize) -> Result<Bytes, DiskError>;

    /// Reads the whole content.
    ///
    /// # Errors
    /// As for [`read`](Self::read).
    fn read_all(&self) -> Result<Bytes, DiskError> {
        let mut all = Vec::new();
        loop {
            let bytes = self.read(all.len() as u64, 1 << 20)?;
            if bytes.is_empty() {
                return Ok(all.into());
            }
            all.extend_from_slice(&bytes);
        }
    }
}

/// A snapshot that is being written. Dropping it discards the data written so far.
pub trait Draft: Send {
    /// Appends bytes.
    ///
    /// # Errors
    /// Fails if the bytes cannot be written.
    fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError>;

    /// Finishes writing. The content becomes readable, but is not the disk's snapshot until [`Finished::keep`] is
    /// called.
    ///
    /// # Errors
    /// Fails if the remaining data cannot be written.
    fn finish(self: Box<Self>) -> Result<Arc<dyn Finished>, DiskError>;
}

/// A completely written snapshot that has not yet replaced the disk's current one.
pub trait Finished: Send + Sync + fmt::Debug {
    /// Returns the snapshot's content.
    fn bytes(&self) -> Arc<dyn SnapshotBytes>;

    /// Durably makes this the disk's current snapshot. Returns `false`, and changes nothing, if the disk has a newer
    /// one. All log changes submitted earlier become durable first. Blocks.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be made durable.
    fn keep(&self) -> Result<bool, DiskError>;
}

/// Adapts a snapshot to `Read`.
struct SnapshotReader {
    bytes: Arc<dyn SnapshotBytes>,
    offset: u64,
    piece: Bytes,
    piece_bytes: usize,
}

impl Read for SnapshotReader {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.piece.is_empty() {
            // Pieces end at multiples of their size. Otherwise two of them would read and verify the same chunk of a file.
            let wanted = self.piece_bytes - (self.offset % self.piece_bytes as u64) as usize;
            self.piece = self.bytes.read(self.offset, wanted).map_err(io::Error::other)?;
            self.offset += self.piece.len() as u64;
        }
        let taken = self.piece.split_to(into.len().min(self.piece.len()));
        into[..taken.len()].copy_from_slice(&taken);
        Ok(taken.len())
    }
}

/// Returns the bytes of a snapshot from `offset` on.
pub(crate) fn stream(bytes: &Arc<dyn SnapshotBytes>, offset: u64) -> Stream {
    let reader = SnapshotReader { bytes: bytes.clone(), offset, piece: Bytes::new(), piece_bytes: PIECE_BYTES_MAX };
    Stream { length: bytes.length().saturating_sub(offset), reader: Box::new(reader) }
}

/// Returns the bytes of a snapshot from `offset` on, for one of the `readers` of a merge.
pub(super) fn merged_part(bytes: &Arc<dyn SnapshotBytes>, offset: u64, readers: usize) -> impl Read + use<> {
    let piece_bytes = (MERGE_BYTES / readers.next_power_of_two()).clamp(PIECE_BYTES_MIN, PIECE_BYTES_MAX);
    SnapshotReader { bytes: bytes.clone(), offset, piece: Bytes::new(), piece_bytes }
}

/// Writes the next `length` bytes of `input` to `draft`, and finishes it.
pub(crate) fn write(mut draft: Box<dyn Draft>, input: &mut dyn Read, mut length: u64) -> io::Result<Arc<dyn Finished>> {
    let mut buffer = vec![0; PIECE_BYTES_MIN];
    while length > 0 {
        let piece = &mut buffer[..length.min(PIECE_BYTES_MIN as u64) as usize];
        input.read_exact(piece)?;
        draft.write(piece).map_err(io::Error::other)?;
        length -= piece.len() as u64;
    }
    draft.finish().map_err(io::Error::other)
}
