//! The rows of sleeping rooms outside memory: the interface of the cold store, and the encoding that snapshots share with it.
//!
//! ```text
//! entry    length u32  length of name u8  name  change
//! change   index u64  row                                  a deletion has no row
//! row      tracks presence u8  clock u8  time u64  state
//! ```

use std::io::{self, Read};

use crate::api::container::ACTION_BYTES_MAX;
use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::ids::Index;
use crate::base::room::RoomName;
use crate::base::transition::{Due, Row};

/// A room with a larger state stays awake.
pub const ROW_BYTES_MAX: usize = ACTION_BYTES_MAX;

/// The length of an entry without its name and its row.
const ENTRY_BYTES: usize = 4 + 1 + 8;

/// The error for sleeping rooms that cannot be read. It never means that a room does not exist.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RoomError(#[doc(hidden)] pub String);

/// Returns the lowest text that follows a room's name.
#[must_use]
pub fn after(room: &str) -> String {
    format!("{room}\0")
}

/// The last change of a room's row.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowChange {
    /// The index of the action that made it. For a deletion, it may be a later one.
    pub index: Index,
    /// The row, or `None` if the room was loaded.
    pub row: Option<Row>,
}

impl RowChange {
    /// Appends the change.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.index.0);
        if let Some(row) = &self.row {
            row.encode(bytes);
        }
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a change.
    pub fn decode(bytes: &[u8]) -> Result<RowChange, CodecError> {
        let mut reader = Reader::new(bytes);
        let index = Index(reader.u64("the index of a row")?);
        Ok(RowChange { index, row: (reader.left() > 0).then(|| Row::decode(&mut reader)).transpose()? })
    }

    /// Appends the entry for the change of a room.
    pub fn write_entry(&self, room: &str, bytes: &mut Vec<u8>) {
        bytes.put_u32(entry_bytes(room, self.row.as_ref()) as u32 - 4);
        bytes.put_u8(room.len() as u8);
        bytes.put(room.as_bytes());
        self.encode(bytes);
    }
}

pub(crate) fn entry_bytes(room: &str, row: Option<&Row>) -> u64 {
    (ENTRY_BYTES + room.len() + row.map_or(0, |row| Row::HEAD_BYTES + row.bytes.len())) as u64
}

/// Reads the entries in the next `length` bytes of `input`. It must not be advanced after an error.
pub fn entries(input: &mut dyn Read, mut length: u64) -> impl Iterator<Item = io::Result<(RoomName, RowChange)>> {
    let mut bytes = Vec::new();
    let mut next = move |length: &mut u64| {
        let invalid = |error: CodecError| io::Error::new(io::ErrorKind::InvalidData, error);
        let mut size = [0; 4];
        input.read_exact(&mut size)?;
        let size = u32::from_le_bytes(size) as usize;
        let left = length.checked_sub(4 + size as u64).filter(|_| size <= ROW_BYTES_MAX + 256);
        *length = left.ok_or_else(|| invalid(CodecError::invalid("the length of a sleeping room", size)))?;
        bytes.resize(size, 0);
        input.read_exact(&mut bytes)?;
        let mut reader = Reader::new(&bytes);
        let name_length = reader.u8("the length of a room's name").map_err(invalid)?;
        let name = reader.take("a room's name", name_length.into()).map_err(invalid)?;
        let room = std::str::from_utf8(name).ok().and_then(|name| RoomName::new(name).ok());
        let room = room.ok_or_else(|| invalid(CodecError::invalid("a room's name", name.escape_ascii())))?;
        Ok((room, RowChange::decode(&bytes[1 + name.len()..]).map_err(invalid)?))
    };
    std::iter::from_fn(move || (length > 0).then(|| next(&mut length)))
}

/// Sums over all rows. A store derives them from the log, and the cold store from its file, so each checks the other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The number of rows.
    pub count: u64,
    /// The length of their entries.
    pub bytes: u64,
    /// The sum of their digests.
    pub sum: u128,
}

impl Totals {
    /// Counts a row.
    pub fn add(&mut self, room: &str, row: &Row) {
        self.count = self.count.wrapping_add(1);
        self.bytes = self.bytes.wrapping_add(entry_bytes(room, Some(row)));
        self.sum = self.sum.wrapping_add(row.digest(room).0);
    }

    /// Undoes [`add`](Self::add).
    pub fn subtract(&mut self, room: &str, row: &Row) {
        self.count = self.count.wrapping_sub(1);
        self.bytes = self.bytes.wrapping_sub(entry_bytes(room, Some(row)));
        self.sum = self.sum.wrapping_sub(row.digest(room).0);
    }

    /// Appends 32 bytes.
    pub fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.count);
        bytes.put_u64(self.bytes);
        bytes.put_digest(Digest(self.sum));
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are too short, or a number is too large to be true.
    pub fn decode(reader: &mut Reader<'_>) -> Result<Totals, CodecError> {
        let count = reader.u64("the number of sleeping rooms")?;
        let bytes = reader.u64("the size of sleeping rooms")?;
        if (count | bytes) >> 62 != 0 {
            return Err(CodecError::invalid("the size of sleeping rooms", count.max(bytes)));
        }
        Ok(Totals { count, bytes, sum: reader.digest("the sum of sleeping rooms")?.0 })
    }
}

/// All rows of a cold store in *runs*: lists that are each in the order of their names. Each step may block. It must not be
/// advanced after an error.
pub type RowRuns = Box<dyn Iterator<Item = Result<Vec<(RoomName, RowChange)>, RoomError>> + Send>;

/// The cold store as of one flush. Later flushes do not change it. Each method may block, and fails if the rows cannot be read.
#[allow(clippy::missing_errors_doc, reason = "the trait's documentation says when")]
pub trait ColdRows: Send + Sync {
    /// Returns the index of the state whose sleeping rooms these are.
    fn index(&self) -> Index;

    /// Returns a room's row, if it has one.
    fn get(&self, room: &str) -> Result<Option<RowChange>, RoomError>;

    /// Visits the rows from the name `from` on, in order, until `visit` returns `false`.
    fn rows_from(&self, from: &str, visit: &mut dyn FnMut(RoomName, RowChange) -> bool) -> Result<(), RoomError>;

    /// Like [`rows_from`](Self::rows_from), backwards from the last row before the name `end`, or from the last of all.
    fn rows_before(
        &self,
        end: Option<&str>,
        visit: &mut dyn FnMut(RoomName, RowChange) -> bool,
    ) -> Result<(), RoomError>;

    /// Like [`rows_from`](Self::rows_from), for the timers, which are ordered by their time and then by their room.
    fn timers_from(&self, from: (Due, &str), visit: &mut dyn FnMut(Due, RoomName) -> bool) -> Result<(), RoomError>;

    /// Returns at least the rooms whose rows have changed after `since`, or `None` if they are no longer known.
    fn changed_since(&self, since: Index) -> Result<Option<Vec<RoomName>>, RoomError>;

    /// Returns all rows in the order of the file, or `None` if they can only be read by name.
    fn runs(&self) -> Result<Option<RowRuns>, RoomError> {
        Ok(None)
    }
}

/// Bytes that are produced as they are read, because they may not fit into memory. Reading blocks.
pub struct Stream {
    /// The number of bytes.
    pub length: u64,
    /// Their source.
    pub reader: Box<dyn Read + Send>,
}

impl Stream {
    /// Wraps bytes that are in memory.
    #[must_use]
    pub fn of(bytes: Vec<u8>) -> Stream {
        Stream { length: bytes.len() as u64, reader: Box::new(io::Cursor::new(bytes)) }
    }

    /// Appends another stream.
    #[must_use]
    pub fn then(self, next: Stream) -> Stream {
        Stream { length: self.length + next.length, reader: Box::new(self.reader.chain(next.reader)) }
    }
}
