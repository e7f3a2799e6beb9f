//! Primitives for conflux's own binary formats: little-endian integers, and lengths that are checked before use.

use std::sync::Arc;

use crate::base::digest::Digest;
use crate::base::ids::{BatchId, Incarnation, NODE_NAME_BYTES_MAX, NodeName, SessionId};

/// An error from decoding malformed bytes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    /// The input ends too early.
    #[error("the data ends inside {what}: {needed} bytes are needed, {left} are left")]
    Short {
        /// The item being read.
        what: &'static str,
        /// The number of bytes needed.
        needed: u64,
        /// The number of bytes remaining.
        left: u64,
    },
    /// A value that the layout does not allow.
    #[error("invalid value for {what}: {came}")]
    Invalid {
        /// The item being read.
        what: &'static str,
        /// The invalid value.
        came: String,
    },
    /// Bytes are left over at the end.
    #[error("{0} bytes are left over at the end")]
    Trailing(u64),
}

impl CodecError {
    /// Creates an [`Invalid`](CodecError::Invalid) error.
    pub fn invalid(what: &'static str, got: impl ToString) -> Self {
        CodecError::Invalid { what, came: got.to_string() }
    }
}

/// A cursor that decodes a byte slice from the front. The `what` arguments name the item in error messages.
#[derive(Clone, Debug)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    /// Creates a reader at the start of `bytes`.
    #[must_use]
    pub fn new(bytes: &'a [u8]) -> Self {
        Reader(bytes)
    }

    /// Returns the number of unread bytes.
    #[must_use]
    pub fn left(&self) -> usize {
        self.0.len()
    }

    /// Reads the next `count` bytes.
    ///
    /// # Errors
    /// Fails if fewer bytes remain.
    #[inline]
    pub fn take(&mut self, what: &'static str, count: usize) -> Result<&'a [u8], CodecError> {
        if count > self.0.len() {
            return Err(CodecError::Short { what, needed: count as u64, left: self.0.len() as u64 });
        }
        let (taken, rest) = self.0.split_at(count);
        self.0 = rest;
        Ok(taken)
    }

    fn array<const N: usize>(&mut self, what: &'static str) -> Result<[u8; N], CodecError> {
        Ok(self.take(what, N)?.try_into().expect("as many bytes were taken"))
    }

    /// Reads one byte.
    ///
    /// # Errors
    /// Fails at the end of the input.
    #[inline]
    pub fn u8(&mut self, what: &'static str) -> Result<u8, CodecError> {
        Ok(self.array::<1>(what)?[0])
    }

    /// Reads a boolean, encoded as the byte 0 or 1.
    ///
    /// # Errors
    /// Fails at the end of the input, or on any other byte.
    pub fn flag(&mut self, what: &'static str) -> Result<bool, CodecError> {
        match self.u8(what)? {
            0 => Ok(false),
            1 => Ok(true),
            other => Err(CodecError::invalid(what, other)),
        }
    }

    /// Reads a little-endian `u32`.
    ///
    /// # Errors
    /// Fails if fewer than 4 bytes remain.
    pub fn u32(&mut self, what: &'static str) -> Result<u32, CodecError> {
        Ok(u32::from_le_bytes(self.array(what)?))
    }

    /// Reads a little-endian `u64`.
    ///
    /// # Errors
    /// Fails if fewer than 8 bytes remain.
    pub fn u64(&mut self, what: &'static str) -> Result<u64, CodecError> {
        Ok(u64::from_le_bytes(self.array(what)?))
    }

    /// Reads a digest.
    ///
    /// # Errors
    /// Fails if fewer than 16 bytes remain.
    pub fn digest(&mut self, what: &'static str) -> Result<Digest, CodecError> {
        Ok(Digest(u128::from_le_bytes(self.array(what)?)))
    }

    /// Reads a LEB128 integer: 1 to 10 bytes of 7 bits each, least significant first.
    ///
    /// # Errors
    /// Fails if the integer is truncated or exceeds 64 bits.
    #[inline]
    pub fn varint(&mut self, what: &'static str) -> Result<u64, CodecError> {
        // Fast path: most values fit in one byte.
        if let [byte @ 0..0x80, rest @ ..] = self.0 {
            self.0 = rest;
            return Ok(u64::from(*byte));
        }
        self.long_varint(what)
    }

    fn long_varint(&mut self, what: &'static str) -> Result<u64, CodecError> {
        let mut value = 0u64;
        for shift in (0..64).step_by(7) {
            let byte = self.u8(what)?;
            let bits = u64::from(byte & 0x7f);
            if shift == 63 && bits > 1 {
                break;
            }
            value |= bits << shift;
            if byte & 0x80 == 0 {
                return Ok(value);
            }
        }
        Err(CodecError::invalid(what, "an integer of more than 64 bits"))
    }

    /// Reads an event counter as a varint. The result is below 2^63, so it can be incremented without overflow.
    ///
    /// # Errors
    /// Fails if the integer is truncated, or is 2^63 or more.
    pub fn tally(&mut self, what: &'static str) -> Result<u64, CodecError> {
        match self.varint(what)? {
            tally if tally >> 63 == 0 => Ok(tally),
            tally => Err(CodecError::invalid(what, tally)),
        }
    }

    /// Reads the number of following items, each of at least `each` bytes. The count is checked against the remaining
    /// input, so it is safe to allocate for.
    ///
    /// # Errors
    /// Fails if the remaining input cannot hold that many items.
    pub fn count(&mut self, what: &'static str, each: usize) -> Result<usize, CodecError> {
        let count = self.varint(what)?;
        let needed = count.saturating_mul(each.max(1) as u64);
        if needed > self.left() as u64 {
            return Err(CodecError::Short { what, needed, left: self.left() as u64 });
        }
        Ok(usize::try_from(count).expect("it is no more than the bytes that are left"))
    }

    /// Reads a length-prefixed byte string.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn bytes(&mut self, what: &'static str) -> Result<&'a [u8], CodecError> {
        let count = self.count(what, 1)?;
        self.take(what, count)
    }

    /// Reads a length-prefixed UTF-8 string of at most `max` bytes.
    ///
    /// # Errors
    /// Fails if the string is truncated, too long or not valid UTF-8.
    pub fn text(&mut self, what: &'static str, max: usize) -> Result<&'a str, CodecError> {
        let bytes = self.bytes(what)?;
        if bytes.len() > max {
            return Err(CodecError::invalid(what, format!("{} bytes, more than {max}", bytes.len())));
        }
        std::str::from_utf8(bytes).map_err(|error| CodecError::invalid(what, error))
    }

    /// Reads a node name.
    ///
    /// # Errors
    /// Fails if the name is truncated, empty, too long or not valid UTF-8.
    pub fn node_name(&mut self) -> Result<NodeName, CodecError> {
        match self.text("a node's name", NODE_NAME_BYTES_MAX)? {
            "" => Err(CodecError::invalid("a node's name", "nothing")),
            name => Ok(Arc::from(name)),
        }
    }

    /// Reads a batch id.
    ///
    /// # Errors
    /// Fails if the input is truncated.
    pub fn batch_id(&mut self) -> Result<BatchId, CodecError> {
        let what = "a batch id";
        let term = self.u64(what)?;
        let incarnation = self.u64(what)?;
        let counter = self.u64(what)?;
        Ok(BatchId { term, incarnation: Incarnation(incarnation), counter })
    }

    /// Reads a session id.
    ///
    /// # Errors
    /// Fails if the input is truncated or the node name is invalid.
    pub fn session_id(&mut self) -> Result<SessionId, CodecError> {
        let node = self.node_name()?;
        let incarnation = Incarnation(self.u64("a session id")?);
        Ok(SessionId { node, incarnation, number: self.u64("a session id")? })
    }

    /// Checks that the whole input was read.
    ///
    /// # Errors
    /// Fails if bytes remain.
    pub fn end(self) -> Result<(), CodecError> {
        if self.0.is_empty() { Ok(()) } else { Err(CodecError::Trailing(self.0.len() as u64)) }
    }
}

/// Encodes the values that [`Reader`] decodes. Writing to memory cannot fail.
pub trait Writer {
    /// Appends raw bytes.
    fn put(&mut self, bytes: &[u8]);

    /// Appends one byte.
    fn put_u8(&mut self, value: u8) {
        self.put(&[value]);
    }
    /// Appends a little-endian `u32`.
    fn put_u32(&mut self, value: u32) {
        self.put(&value.to_le_bytes());
    }
    /// Appends a little-endian `u64`.
    fn put_u64(&mut self, value: u64) {
        self.put(&value.to_le_bytes());
    }
    /// Appends a digest as 16 bytes.
    fn put_digest(&mut self, value: Digest) {
        self.put(&value.0.to_le_bytes());
    }
    /// See [`Reader::varint`].
    #[inline]
    fn put_varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.put_u8(value as u8);
    }
    /// Appends a length-prefixed byte string.
    fn put_bytes(&mut self, bytes: &[u8]) {
        self.put_varint(bytes.len() as u64);
        self.put(bytes);
    }
    /// Appends a batch id.
    fn put_batch_id(&mut self, id: BatchId) {
        self.put_u64(id.term);
        self.put_u64(id.incarnation.0);
        self.put_u64(id.counter);
    }
    /// Appends a session id.
    fn put_session_id(&mut self, id: &SessionId) {
        self.put_bytes(id.node.as_bytes());
        self.put_u64(id.incarnation.0);
        self.put_u64(id.number);
    }
}

impl Writer for Vec<u8> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    #[inline]
    fn put_u8(&mut self, value: u8) {
        self.push(value);
    }
}

/// Appends three integers as [`Writer::put_varint`] does. One fixed-size copy takes half the instructions of pushing
/// the bytes individually.
#[inline]
pub(crate) fn put_varints(bytes: &mut Vec<u8>, values: [u64; 3]) {
    // Each varint takes at most ten bytes.
    let mut piece = [0; 32];
    let mut length = 0;
    for mut value in values {
        while value >= 0x80 {
            piece[length] = value as u8 | 0x80;
            value >>= 7;
            length += 1;
        }
        piece[length] = value as u8;
        length += 1;
    }
    let end = bytes.len() + length;
    bytes.extend_from_slice(&piece);
    bytes.truncate(end);
}

/// Appends a length-prefixed value whose length is known only once it is written.
pub(crate) fn put_sized<E>(bytes: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>) -> Result<(), E> {
    // A fixed four-byte length, so that nothing has to be moved or copied afterwards.
    let at = bytes.len();
    bytes.put_u32(0);
    write(bytes)?;
    let length = u32::try_from(bytes.len() - at - 4).expect("a value is smaller than 4 GiB: batches are bounded");
    bytes[at..at + 4].copy_from_slice(&length.to_le_bytes());
    Ok(())
}

/// Reads what [`put_sized`] wrote.
pub(crate) fn take_sized<'a>(reader: &mut Reader<'a>, what: &'static str) -> Result<&'a [u8], CodecError> {
    let length = reader.u32(what)?;
    reader.take(what, length as usize)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn batched_varints_encode_like_single_ones() {
        for values in [[0, 1, 127], [128, u64::MAX, 16_384], [u64::MAX; 3]] {
            let mut together = vec![7];
            let mut apart = vec![7];
            put_varints(&mut together, values);
            for value in values {
                apart.put_varint(value);
            }
            assert_eq!(together, apart);
        }
    }

    proptest! {
        #[test]
        fn varints_round_trip(value: u64) {
            let mut bytes = Vec::new();
            bytes.put_varint(value);
            let mut reader = Reader::new(&bytes);
            prop_assert_eq!(reader.varint("it"), Ok(value));
            prop_assert_eq!(reader.end(), Ok(()));
        }
    }

    #[test]
    fn an_integer_over_64_bits_is_refused() {
        let varint = |last: u8| Reader::new(&[&[0x80; 9][..], &[last]].concat()).varint("it");
        assert_eq!((varint(0), varint(1)), (Ok(0), Ok(1 << 63)));
        // Bits beyond the 64th, or an eleventh byte.
        for last in [2, 0x7f, 0x80, 0x81] {
            assert!(matches!(varint(last), Err(CodecError::Invalid { .. })), "{last:x}");
        }
    }

    #[test]
    fn a_huge_count_is_refused_before_allocating() {
        let mut bytes = Vec::new();
        bytes.put_varint(u64::MAX);
        assert!(matches!(Reader::new(&bytes).count("things", 8), Err(CodecError::Short { .. })));
    }
}
