//! The layout of one frame.
//!
//! A frame is [`HEADER_BYTES`] of header, then the payload. Numbers are little-endian:
//!
//! | offset | bytes | field |
//! |---:|---:|---|
//! | 0 | 1 | magic, `0xcf` |
//! | 1 | 1 | [`VERSION`] of this layout; the remaining fields may differ in other versions |
//! | 2 | 2 | [`Kind`] |
//! | 4 | 4 | flags: bits 0 and 1 are the [`Role`], the others are zero |
//! | 8 | 4 | group |
//! | 12 | 8 | cluster |
//! | 20 | 8 | message id, chosen by the sender; an answer carries the request's id |
//! | 28 | 4 | chunk index, from 0 |
//! | 32 | 4 | chunk count, at least 1 |
//! | 36 | 8 | total length of the message's body |
//! | 44 | 4 | length of this payload |
//! | 48 | 4 | crc32 of the message's whole body; 0 if the message has one chunk |
//! | 52 | 4 | crc32 of bytes 0 to 52 and the payload |
//!
//! The crc32 is that of IEEE 802.3. The body's checksum is the same in all chunks of a message. It distinguishes them
//! from the chunks of another message with the same id (a restarted node may reuse its ids).

use bytes::{Buf, BufMut, Bytes, BytesMut};

use super::Limits;

/// The version of the layout that this code writes, and the only one that it reads.
pub const VERSION: u8 = 1;

/// The length of a frame's header.
pub const HEADER_BYTES: usize = 56;

const MAGIC: u8 = 0xcf;
const KIND_AT: usize = 2;
const FLAGS_AT: usize = 4;
const COUNT_AT: usize = 32;
const CHECKSUM_AT: usize = 52;

/// A number that identifies the type of a message. Only the receiving node interprets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Kind(pub u16);

/// A message's type, application and cluster. They are sent with each body, and only the receiving node interprets
/// them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Head {
    /// The type of the message.
    pub kind: Kind,
    /// Identifies the application that the message belongs to. Nodes put a fingerprint of their data types here, to
    /// detect peers that run incompatible code.
    pub group: u32,
    /// The cluster's id, or 0 until the cluster is formed.
    pub cluster: u64,
}

/// The role of a message in a request-response exchange.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// A one-way message: no answer is expected.
    Post,
    /// A message that expects an answer.
    Request,
    /// The answer to a request.
    Response,
    /// The refusal of a request; the body is the reason, in UTF-8.
    Refusal,
}

/// One frame: a whole message, or a chunk of one. The fields mirror the header; [`decode`](Self::decode) checks that
/// their values are valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The message's metadata.
    pub head: Head,
    /// The message's role.
    pub role: Role,
    /// The message's id.
    pub id: u64,
    /// The index of this chunk, from 0.
    pub index: u32,
    /// The number of chunks in the message.
    pub count: u32,
    /// The length of the whole message's body.
    pub total: u64,
    /// The crc32 of the whole message's body; 0 when it has one chunk.
    pub body_checksum: u32,
    /// The body, or this chunk of it.
    pub payload: Bytes,
}

impl Frame {
    /// Whether the header marks these bytes as a single-chunk answer. Validation is left to [`decode`](Self::decode).
    pub(super) fn is_whole_answer(bytes: &[u8]) -> bool {
        let word = |at: usize| bytes.get(at..at + 4).map(|word| u32::from_le_bytes(word.try_into().expect("four")));
        word(COUNT_AT) == Some(1) && word(FLAGS_AT).and_then(Role::from_flags).is_some_and(Role::is_answer)
    }

    /// The message's kind, if the header marks these bytes as one of several chunks. Does not validate the frame.
    pub(super) fn kind_of_chunk(bytes: &[u8]) -> Option<Kind> {
        let count = bytes.get(COUNT_AT..COUNT_AT + 4)?;
        let kind = bytes.get(KIND_AT..KIND_AT + 2)?;
        (count != 1_u32.to_le_bytes()).then(|| Kind(u16::from_le_bytes(kind.try_into().expect("two"))))
    }
}

/// Why a frame was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    /// The frame is shorter than a header.
    #[error(
        "a frame must have at least {HEADER_BYTES} bytes, but got {len}: the channel truncated it, or the sender is \
         not a conflux node"
    )]
    TooShort {
        /// The frame's length.
        len: usize,
    },
    /// The magic byte is wrong.
    #[error("a frame must begin with {MAGIC:#04x}, but got {came:#04x}: the sender is not a conflux node")]
    Magic {
        /// The first byte.
        came: u8,
    },
    /// The layout version is not supported.
    #[error("frame version {supported} is supported, but got version {came}: run the same release on all nodes")]
    Version {
        /// The frame's version.
        came: u8,
        /// The version that this code reads.
        supported: u8,
    },
    /// The payload is longer or shorter than the header says.
    #[error("a frame announced {announced} bytes of payload, but got {came}: the channel truncated or joined frames")]
    Length {
        /// The payload length in the header.
        announced: u32,
        /// The actual payload length.
        came: usize,
    },
    /// The checksum does not match: the bytes were modified in transit.
    #[error(
        "a frame's checksum is {announced:#010x}, but its bytes give {computed:#010x}: they were changed in transit"
    )]
    Checksum {
        /// The checksum in the header.
        announced: u32,
        /// The checksum of the received bytes.
        computed: u32,
    },
    /// The flags have no meaning in this version.
    #[error("a frame has the flags {came:#x}, which are not defined in version {VERSION}: the sender is broken")]
    Flags {
        /// The frame's flags.
        came: u32,
    },
    /// The message exceeds the size limit.
    #[error("a message of {total} bytes was announced, but the limit is {limit}: raise message_bytes_max on all nodes")]
    Oversize {
        /// The announced length of the whole message.
        total: u64,
        /// The maximum length.
        limit: usize,
    },
    /// The chunk's index, count and length are inconsistent.
    #[error("got an invalid chunk {index} of {count} with {len} of {total} bytes: the sender is broken")]
    Chunk {
        /// The chunk's index.
        index: u32,
        /// The message's chunk count.
        count: u32,
        /// The length of the chunk.
        len: usize,
        /// The length of the whole message.
        total: u64,
    },
    /// The chunk contradicts the earlier chunks of its message.
    #[error(
        "chunk {index} of message {id} contradicts the chunks before it: the sender is broken, or two nodes have the \
         same name"
    )]
    Mismatch {
        /// The message's id.
        id: u64,
        /// The chunk's index.
        index: u32,
    },
}

impl Role {
    const ALL: [Role; 4] = [Role::Post, Role::Request, Role::Response, Role::Refusal];

    fn flags(self) -> u32 {
        self as u32
    }

    fn from_flags(flags: u32) -> Option<Role> {
        Role::ALL.get(usize::try_from(flags).ok()?).copied()
    }

    pub(super) fn is_answer(self) -> bool {
        matches!(self, Role::Response | Role::Refusal)
    }
}

impl Frame {
    /// Encodes the frame, with one allocation.
    pub fn encode(&self) -> Bytes {
        let mut bytes = BytesMut::with_capacity(HEADER_BYTES + self.payload.len());
        self.encode_into(&mut bytes);
        bytes.freeze()
    }

    /// Appends the encoded frame to `bytes`, with at most one allocation.
    ///
    /// # Panics
    /// If the payload is 4 GiB or longer.
    pub fn encode_into(&self, bytes: &mut BytesMut) {
        let len = u32::try_from(self.payload.len()).expect("a payload is shorter than 4 GiB");
        bytes.reserve(HEADER_BYTES + self.payload.len());
        let start = bytes.len();
        bytes.put_u8(MAGIC);
        bytes.put_u8(VERSION);
        bytes.put_u16_le(self.head.kind.0);
        debug_assert_eq!(bytes.len() - start, FLAGS_AT);
        bytes.put_u32_le(self.role.flags());
        bytes.put_u32_le(self.head.group);
        bytes.put_u64_le(self.head.cluster);
        bytes.put_u64_le(self.id);
        bytes.put_u32_le(self.index);
        debug_assert_eq!(bytes.len() - start, COUNT_AT);
        bytes.put_u32_le(self.count);
        bytes.put_u64_le(self.total);
        bytes.put_u32_le(len);
        bytes.put_u32_le(self.body_checksum);
        debug_assert_eq!(bytes.len() - start, CHECKSUM_AT);
        let checksum = checksum(&bytes[start..], &self.payload);
        bytes.put_u32_le(checksum);
        bytes.put_slice(&self.payload);
    }

    /// Decodes and validates a frame. The payload is a slice of `bytes`; nothing is allocated.
    pub fn decode(bytes: Bytes, limits: &Limits) -> Result<Frame, FrameError> {
        // Magic and version come first: in another version the rest may mean something else.
        if let Some(&got) = bytes.first()
            && got != MAGIC
        {
            return Err(FrameError::Magic { came: got });
        }
        if let Some(&got) = bytes.get(1)
            && got != VERSION
        {
            return Err(FrameError::Version { came: got, supported: VERSION });
        }
        if bytes.len() < HEADER_BYTES {
            return Err(FrameError::TooShort { len: bytes.len() });
        }
        let mut header = &bytes[2..HEADER_BYTES];
        let payload = bytes.slice(HEADER_BYTES..);
        let kind = Kind(header.get_u16_le());
        let flags = header.get_u32_le();
        let group = header.get_u32_le();
        let cluster = header.get_u64_le();
        let id = header.get_u64_le();
        let index = header.get_u32_le();
        let count = header.get_u32_le();
        let total = header.get_u64_le();
        let len = header.get_u32_le();
        let body_checksum = header.get_u32_le();
        let announced = header.get_u32_le();

        if len as usize != payload.len() {
            return Err(FrameError::Length { announced: len, came: payload.len() });
        }
        // Verify the checksum before the fields, so that a flipped bit is reported as corruption.
        let computed = checksum(&bytes[..CHECKSUM_AT], &payload);
        if announced != computed {
            return Err(FrameError::Checksum { announced, computed });
        }
        let role = Role::from_flags(flags).ok_or(FrameError::Flags { came: flags })?;
        if total > limits.message_bytes_max as u64 {
            return Err(FrameError::Oversize { total, limit: limits.message_bytes_max });
        }
        let len = payload.len() as u64;
        let fits = match count {
            0 => false,
            1 => index == 0 && len == total,
            // No chunk is empty, so the other chunks need at least one byte each.
            _ => index < count && len > 0 && len + u64::from(count - 1) <= total,
        };
        if !fits {
            return Err(FrameError::Chunk { index, count, len: payload.len(), total });
        }
        let head = Head { kind, group, cluster };
        Ok(Frame { head, role, id, index, count, total, body_checksum, payload })
    }
}

fn checksum(header: &[u8], payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(header);
    hasher.update(payload);
    hasher.finalize()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame() -> Frame {
        Frame {
            head: Head { kind: Kind(0x0102), group: 0x0304_0506, cluster: 0x0708_090a_0b0c_0d0e },
            role: Role::Response,
            id: 0x1112_1314_1516_1718,
            index: 1,
            count: 3,
            total: 11,
            body_checksum: 0x2122_2324,
            payload: Bytes::from_static(b"hello"),
        }
    }

    fn decode(bytes: impl Into<Bytes>) -> Result<Frame, FrameError> {
        Frame::decode(bytes.into(), &Limits::default())
    }

    /// The encoded frame with one byte changed and the checksum recomputed.
    fn forged(at: usize, byte: u8) -> Vec<u8> {
        let mut bytes = frame().encode().to_vec();
        bytes[at] = byte;
        let right = checksum(&bytes[..CHECKSUM_AT], &bytes[HEADER_BYTES..]);
        bytes[CHECKSUM_AT..HEADER_BYTES].copy_from_slice(&right.to_le_bytes());
        bytes
    }

    /// The layout is a wire format: if this test fails, the version must be incremented.
    #[test]
    fn the_bytes_are_as_documented() {
        let bytes = frame().encode();
        let golden = [
            "cf 01 0201 02000000 06050403 0e0d0c0b0a090807 1817161514131211",
            "01000000 03000000 0b00000000000000 05000000 24232221 787049be 68656c6c6f",
        ];
        let golden = golden.concat().replace(' ', "");
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, golden);
        assert_eq!(decode(bytes), Ok(frame()));
    }

    #[test]
    fn encoding_appends_and_decoding_copies_nothing() {
        let mut bytes = BytesMut::from(&b"before"[..]);
        frame().encode_into(&mut bytes);
        assert_eq!(bytes[6..], frame().encode());
        let bytes = bytes.freeze().slice(6..);
        let decoded = decode(bytes.clone()).unwrap();
        assert_eq!(decoded.payload.as_ptr(), bytes[HEADER_BYTES..].as_ptr());
    }

    #[test]
    fn each_malformation_has_its_error() {
        let good = frame().encode().to_vec();
        assert_eq!(decode(vec![]), Err(FrameError::TooShort { len: 0 }));
        assert_eq!(decode(good[..55].to_vec()), Err(FrameError::TooShort { len: 55 }));
        assert_eq!(decode(b"GET / HTTP/1.1".to_vec()), Err(FrameError::Magic { came: b'G' }));
        assert_eq!(decode(vec![MAGIC, 9]), Err(FrameError::Version { came: 9, supported: 1 }));
        assert_eq!(decode(good[..60].to_vec()), Err(FrameError::Length { announced: 5, came: 4 }));
        let joined = [&good[..], &good[..]].concat();
        assert_eq!(decode(joined), Err(FrameError::Length { announced: 5, came: 66 }));
        for at in (2..44).chain(48..61) {
            let mut changed = good.clone();
            changed[at] ^= 0x10;
            assert!(matches!(decode(changed), Err(FrameError::Checksum { .. })), "byte {at}");
        }
        assert_eq!(decode(forged(4, 4)), Err(FrameError::Flags { came: 4 }));
        assert_eq!(decode(forged(7, 0x80)), Err(FrameError::Flags { came: 0x8000_0002 }));
        assert_eq!(decode(forged(43, 1)), Err(FrameError::Oversize { total: (1 << 56) + 11, limit: 256 << 20 }));
        let chunk = |index, count, total| Err(FrameError::Chunk { index, count, len: 5, total });
        assert_eq!(decode(forged(28, 3)), chunk(3, 3, 11));
        assert_eq!(decode(forged(32, 0)), chunk(1, 0, 11));
        assert_eq!(decode(forged(32, 1)), chunk(1, 1, 11));
        assert_eq!(decode(forged(32, 8)), chunk(1, 8, 11));
        assert_eq!(decode(forged(36, 6)), chunk(1, 3, 6));
    }
}
