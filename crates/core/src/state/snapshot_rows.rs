//! The part of a snapshot that has the sleeping rooms. It can be replaced without decoding the rest.

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::ids::Index;
use crate::state::rows::{Stream, Totals};

/// The size of a snapshot's fixed header, which ends with its index and the length of its metadata.
pub(super) const BEGIN_BYTES: usize = 1 + 4 + 16 + 8 + 8 + 8;

/// The layouts of format level 4, without and with the container's code.
pub(super) const WITH_ROWS: u8 = 8;
pub(super) const WITH_CODE_AND_ROWS: u8 = 9;

/// The start of a snapshot of format level 4, up to its rows.
#[derive(Clone, Copy, Debug)]
pub struct RowsHead {
    begin: [u8; BEGIN_BYTES],
    /// The index of the snapshot.
    pub index: Index,
    /// The rows are the changes after this index. With 0, they are all sleeping rooms.
    pub since: Index,
    /// The sums over all sleeping rooms at `index`.
    pub totals: Totals,
    /// The length of the rows.
    pub length: u64,
}

impl RowsHead {
    /// The offset of the rows.
    pub const BYTES: u64 = BEGIN_BYTES as u64 + 8 + 32 + 8;

    /// Decodes the first bytes of a snapshot that has `total` bytes. Returns `None` for a lower format level.
    ///
    /// # Errors
    /// Fails if the bytes are too short, or the rows do not fit into the snapshot.
    pub fn decode(bytes: &[u8], total: u64) -> Result<Option<RowsHead>, CodecError> {
        if !matches!(bytes.first(), Some(&(WITH_ROWS | WITH_CODE_AND_ROWS))) {
            return Ok(None);
        }
        let mut reader = Reader::new(bytes);
        let begin: [u8; BEGIN_BYTES] = reader.take("a snapshot's header", BEGIN_BYTES)?.try_into().expect("its length");
        let index = Index(Reader::new(&begin[BEGIN_BYTES - 16..]).u64("the index of a snapshot")?);
        let since = Index(reader.u64("the index of a flush")?);
        let totals = Totals::decode(&mut reader)?;
        let length = reader.u64("the length of the sleeping rooms")?;
        if since > index {
            return Err(CodecError::invalid("the index of a flush", since));
        }
        if length > total.saturating_sub(RowsHead::BYTES) || total < RowsHead::BYTES {
            return Err(CodecError::invalid("the length of the sleeping rooms", length));
        }
        Ok(Some(RowsHead { begin, index, since, totals, length }))
    }

    /// Describes rows that belong to no snapshot: the changes from the index `since` to `index`.
    #[must_use]
    pub fn of_changes((since, index): (Index, Index), totals: Totals, length: u64) -> RowsHead {
        RowsHead { begin: [0; BEGIN_BYTES], index, since, totals, length }
    }

    pub(super) fn encode(begin: &[u8], since: Index, totals: Totals, length: u64) -> Vec<u8> {
        let mut bytes = begin.to_vec();
        bytes.put_u64(since.0);
        totals.encode(&mut bytes);
        bytes.put_u64(length);
        bytes
    }

    /// Returns whether the snapshot has the code that wrote it.
    #[must_use]
    pub fn carries_code(&self) -> bool {
        self.begin[0] == WITH_CODE_AND_ROWS
    }

    /// Returns the offset of the part that follows the rows.
    #[must_use]
    pub fn end(&self) -> u64 {
        RowsHead::BYTES + self.length
    }

    /// Returns the same snapshot with other rows, which are the changes after `since`. `rest` starts at [`end`](Self::end).
    #[must_use]
    pub fn with_rows(&self, (since, rows): (Index, Stream), rest: Stream) -> Stream {
        Stream::of(RowsHead::encode(&self.begin, since, self.totals, rows.length)).then(rows).then(rest)
    }

    /// Returns the same snapshot for a node whose cold store has its rows.
    #[must_use]
    pub fn without_rows(&self, rest: Stream) -> Stream {
        self.with_rows((self.index, Stream::of(Vec::new())), rest)
    }
}
