//! The byte layout of a TCP connection: the handshake and the records that follow it. This module does no I/O.
//!
//! Numbers are little-endian. The dialer begins with a *hello*. The other side answers with a *welcome*, or sends a
//! *refusal* and closes. A dialer that rejects the answering node also sends a refusal. Nodes with a cluster key first
//! exchange *challenges*, and then send a *proof* after the hello and before the welcome. Each of these *openings* has
//! an 8-byte header and a body of at most [`OPENING_BODY_BYTES_MAX`] bytes:
//!
//! | offset | bytes | field |
//! |---:|---:|---|
//! | 0 | 4 | [`MAGIC`] |
//! | 4 | 1 | [`VERSION`] |
//! | 5 | 1 | 1 hello, 2 welcome, 3 refusal, 4 challenge, 5 proof |
//! | 6 | 2 | length of the body |
//!
//! The header and the body of a refusal are the same in all versions, so a refusal for a version mismatch is readable.
//!
//! After the welcome, both sides send *records*: one byte for the kind, four bytes for the payload length, then the
//! payload. Only the dialer sends frames. The other direction carries only control records.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::channel::{FRAME_BYTES_MIN, NAME_BYTES_MAX, Name};

/// The first bytes of every handshake message.
pub const MAGIC: [u8; 4] = *b"cflx";

/// The version of the layout that this code writes, and the only one that it reads.
pub const VERSION: u8 = 1;

/// The length of a handshake message's header.
pub const OPENING_HEADER_BYTES: usize = 8;

/// The maximum length of a handshake message's body.
pub const OPENING_BODY_BYTES_MAX: usize = 2048;

/// The optional scheme of an address: `tcp://HOST:PORT` is the same as `HOST:PORT`.
pub(crate) const SCHEME: &str = "tcp";

/// The maximum length of `HOST:PORT`. A host name has at most 253 bytes.
pub const ADDRESS_BYTES_MAX: usize = 260;

/// The maximum length of the reason in a refusal.
pub const REASON_BYTES_MAX: usize = 1024;

/// The maximum length of a frame, for both sending and receiving.
pub const FRAME_BYTES_MAX: usize = FRAME_BYTES_MIN;

/// The length of the header of each message after the handshake.
pub const RECORD_HEADER_BYTES: usize = 5;

/// The maximum number of node addresses in one `Record::Introduce`.
pub const INTRODUCED_MAX: usize = 64;

/// The maximum payload length of a `Record::Introduce`.
const INTRODUCTION_BYTES_MAX: usize = INTRODUCED_MAX * (4 + NAME_BYTES_MAX + ADDRESS_BYTES_MAX);

/// Frames of at least this length share the read buffer's allocation. Shorter frames are copied, so that retaining one
/// does not keep the whole buffer alive.
const SHARED_BYTES_MIN: usize = 16 * 1024;

/// The minimum free buffer space for each read.
const READ_BYTES: usize = 64 * 1024;

/// One message of the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Opening {
    /// Identifies the dialer and the node that it wants to reach.
    Hello(Hello),
    /// Accepts the connection and identifies the answering node.
    Welcome(Welcome),
    /// Rejects the connection.
    Refusal(Refusal),
    /// Random bytes that the other side's proof must cover, so that the proof is valid only on this connection.
    Challenge([u8; 32]),
    /// Shows that the sender has the cluster key: an HMAC-SHA256 of the sender's side, both challenges and the hello.
    Proof([u8; 32]),
}

/// The dialer's first message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// A random ID that the dialer picked when it attached to its channel. Distinguishes two nodes with the same name.
    pub life: u64,
    /// The dialer's count of its attempts to connect to this peer. Of two connections with the same dialer ID (`life`),
    /// the newer has the higher number.
    pub number: u64,
    /// The dialer's name.
    pub from: Name,
    /// The name of the node that the dialer wants to reach.
    pub to: Name,
    /// The dialer's own address, as `HOST:PORT`. `:PORT` refers to the IP address that this connection comes from.
    pub address: String,
}

/// The answer of a node that accepts a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// A random ID that the answering node picked when it attached to its channel.
    pub life: u64,
    /// The answering node's name.
    pub name: Name,
}

/// The category of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusalKind {
    /// The other side uses a different protocol version.
    Version,
    /// Another node answers at this address.
    WrongName,
    /// Another running process already uses the dialer's node name.
    NameTaken,
    /// The dialling process has already opened a newer connection to this node.
    Stale,
    /// The node already has the maximum number of peers that are not in its configuration.
    TooMany,
    /// The received bytes are not a valid handshake message.
    Malformed,
    /// The certificate is for another name.
    Certificate,
    /// The two sides do not have the same cluster key.
    Key,
    /// A kind defined by a later version.
    Other(u8),
}

/// The reason why one side rejects a connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct Refusal {
    /// The category of the reason.
    pub kind: RefusalKind,
    /// A human-readable reason, worded to make sense on either side.
    pub reason: String,
}

/// An error from decoding a handshake message or a later message on a TCP connection.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LayoutError {
    /// The magic bytes are wrong, so the other side is not a conflux node.
    #[error("a connection must begin with {MAGIC:02x?}, but got {came:02x?}: the other side is not a conflux node")]
    Magic {
        /// The first bytes received.
        came: [u8; 4],
    },
    /// The bytes look like the start of a TLS connection.
    #[error("got an unexpected TLS handshake: give all nodes certificates, or none")]
    Tls,
    /// The protocol version is not supported.
    #[error("protocol version {VERSION} is supported, but got version {came}: run the same release everywhere")]
    Version {
        /// The received version.
        came: u8,
    },
    /// The kind of message is unknown, or not allowed in this direction.
    #[error("{what} of kind {came} is not expected here")]
    Kind {
        /// The item being decoded: a handshake message ("an opening") or a later one ("a record").
        what: &'static str,
        /// The received kind.
        came: u8,
    },
    /// The announced length exceeds the limit.
    #[error("{what} may have at most {limit} bytes, but {came} were announced")]
    TooLong {
        /// The item being decoded.
        what: &'static str,
        /// The announced length.
        came: usize,
        /// The maximum length.
        limit: usize,
    },
    /// The contents are malformed.
    #[error("{what} is malformed: {why}")]
    Malformed {
        /// The item being decoded.
        what: &'static str,
        /// Why it is malformed.
        why: &'static str,
    },
}

impl Opening {
    /// Encodes the handshake message, including its header.
    ///
    /// # Panics
    /// If a name is longer than [`NAME_BYTES_MAX`] or an address is longer than [`ADDRESS_BYTES_MAX`]. An overlong
    /// reason is truncated instead.
    pub fn encode(&self) -> Bytes {
        let mut body = BytesMut::new();
        let kind = match self {
            Opening::Hello(hello) => {
                body.put_u64_le(hello.life);
                body.put_u64_le(hello.number);
                put_text(&mut body, &hello.from, NAME_BYTES_MAX);
                put_text(&mut body, &hello.to, NAME_BYTES_MAX);
                put_text(&mut body, &hello.address, ADDRESS_BYTES_MAX);
                1
            }
            Opening::Welcome(welcome) => {
                body.put_u64_le(welcome.life);
                put_text(&mut body, &welcome.name, NAME_BYTES_MAX);
                2
            }
            Opening::Refusal(refusal) => {
                body.put_u8(refusal.kind.code());
                let end = refusal.reason.floor_char_boundary(REASON_BYTES_MAX);
                put_text(&mut body, &refusal.reason[..end], REASON_BYTES_MAX);
                3
            }
            Opening::Challenge(bytes) => {
                body.put_slice(bytes);
                4
            }
            Opening::Proof(bytes) => {
                body.put_slice(bytes);
                5
            }
        };
        let mut bytes = BytesMut::with_capacity(OPENING_HEADER_BYTES + body.len());
        bytes.put_slice(&MAGIC);
        bytes.put_u8(VERSION);
        bytes.put_u8(kind);
        bytes.put_u16_le(u16::try_from(body.len()).expect("the parts of an opening are bounded"));
        bytes.put(body);
        bytes.freeze()
    }

    /// Checks that the first four bytes of a handshake message are `MAGIC`.
    pub fn check_magic(got: [u8; 4]) -> Result<(), LayoutError> {
        match got {
            MAGIC => Ok(()),
            // A TLS alert or handshake record, of any version.
            [0x15 | 0x16, 0x03, _, _] => Err(LayoutError::Tls),
            got => Err(LayoutError::Magic { came: got }),
        }
    }

    /// Validates a header and returns the length of the body that follows it.
    pub fn body_len(header: [u8; OPENING_HEADER_BYTES]) -> Result<usize, LayoutError> {
        let [m0, m1, m2, m3, _, _, l0, l1] = header;
        Self::check_magic([m0, m1, m2, m3])?;
        let got = usize::from(u16::from_le_bytes([l0, l1]));
        if got > OPENING_BODY_BYTES_MAX {
            return Err(LayoutError::TooLong { what: "an opening", came: got, limit: OPENING_BODY_BYTES_MAX });
        }
        Ok(got)
    }

    /// Decodes a handshake message whose header passed [`body_len`](Self::body_len).
    pub fn decode(header: [u8; OPENING_HEADER_BYTES], mut body: &[u8]) -> Result<Opening, LayoutError> {
        let version = header[4];
        let kind = header[5];
        // Only a refusal has the same layout in every version.
        if kind != 3 && version != VERSION {
            return Err(LayoutError::Version { came: version });
        }
        let body = &mut body;
        let opening = match kind {
            1 => Opening::Hello(Hello {
                life: take_u64(body, "a hello")?,
                number: take_u64(body, "a hello")?,
                from: take_name(body, "a hello")?,
                to: take_name(body, "a hello")?,
                address: take_text(body, ADDRESS_BYTES_MAX, "a hello")?,
            }),
            2 => Opening::Welcome(Welcome { life: take_u64(body, "a welcome")?, name: take_name(body, "a welcome")? }),
            3 => {
                let what = "a refusal";
                let kind = RefusalKind::of(body.try_get_u8().map_err(|_| too_short(what))?);
                Opening::Refusal(Refusal { kind, reason: take_text(body, REASON_BYTES_MAX, what)? })
            }
            4 => Opening::Challenge(take_array(body, "a challenge")?),
            5 => Opening::Proof(take_array(body, "a proof")?),
            got => return Err(LayoutError::Kind { what: "an opening", came: got }),
        };
        // A later version may append fields to a refusal.
        if !body.is_empty() && version == VERSION {
            return Err(LayoutError::Malformed { what: "an opening", why: "there are bytes left over" });
        }
        Ok(opening)
    }
}

impl RefusalKind {
    fn code(self) -> u8 {
        match self {
            RefusalKind::Version => 1,
            RefusalKind::WrongName => 2,
            RefusalKind::NameTaken => 3,
            RefusalKind::Stale => 4,
            RefusalKind::TooMany => 5,
            RefusalKind::Malformed => 6,
            RefusalKind::Certificate => 7,
            RefusalKind::Key => 8,
            RefusalKind::Other(code) => code,
        }
    }

    fn of(code: u8) -> RefusalKind {
        match code {
            1 => RefusalKind::Version,
            2 => RefusalKind::WrongName,
            3 => RefusalKind::NameTaken,
            4 => RefusalKind::Stale,
            5 => RefusalKind::TooMany,
            6 => RefusalKind::Malformed,
            7 => RefusalKind::Certificate,
            8 => RefusalKind::Key,
            code => RefusalKind::Other(code),
        }
    }
}

/// A message on a connection after the handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// A channel frame. Sent by the dialer.
    Frame(Bytes),
    /// A keep-alive. Sent by both sides.
    Beat,
    /// A liveness probe with a nonce. Sent to the dialer.
    Ask(u64),
    /// The reply to a liveness probe, with its nonce. Sent by the dialer.
    Answer(u64),
    /// The names and addresses of other nodes, sent to the dialer so that it can connect to them too.
    Introduce(Vec<(Name, String)>),
}

impl Record {
    fn header(kind: u8, len: usize) -> [u8; RECORD_HEADER_BYTES] {
        let [l0, l1, l2, l3] = u32::try_from(len).expect("records are bounded far below").to_le_bytes();
        [kind, l0, l1, l2, l3]
    }

    /// Returns the record header for a frame of `len` bytes.
    pub fn frame_header(len: usize) -> [u8; RECORD_HEADER_BYTES] {
        Self::header(FRAME, len)
    }

    /// Encodes the record, including its header.
    ///
    /// # Panics
    /// If an introduction has more than [`INTRODUCED_MAX`] nodes, or a name or an address is too long.
    pub fn encode(&self) -> Bytes {
        let mut payload = BytesMut::new();
        let kind = match self {
            Record::Frame(frame) => {
                payload.put_slice(frame);
                FRAME
            }
            Record::Beat => BEAT,
            Record::Ask(nonce) => {
                payload.put_u64_le(*nonce);
                ASK
            }
            Record::Answer(nonce) => {
                payload.put_u64_le(*nonce);
                ANSWER
            }
            Record::Introduce(nodes) => {
                assert!(nodes.len() <= INTRODUCED_MAX, "{} nodes are too many for one introduction", nodes.len());
                for (name, address) in nodes {
                    put_text(&mut payload, name, NAME_BYTES_MAX);
                    put_text(&mut payload, address, ADDRESS_BYTES_MAX);
                }
                INTRODUCE
            }
        };
        let mut bytes = BytesMut::with_capacity(RECORD_HEADER_BYTES + payload.len());
        bytes.put_slice(&Self::header(kind, payload.len()));
        bytes.put(payload);
        bytes.freeze()
    }

    fn decode(kind: u8, mut payload: Bytes) -> Result<Record, LayoutError> {
        let what = "a record";
        let record = match kind {
            FRAME => return Ok(Record::Frame(payload)),
            BEAT => Record::Beat,
            ASK => Record::Ask(payload.try_get_u64_le().map_err(|_| too_short(what))?),
            ANSWER => Record::Answer(payload.try_get_u64_le().map_err(|_| too_short(what))?),
            INTRODUCE => {
                let mut nodes = Vec::new();
                let rest = &mut &*payload;
                while !rest.is_empty() {
                    if nodes.len() == INTRODUCED_MAX {
                        return Err(LayoutError::Malformed { what: "an introduction", why: "it names too many nodes" });
                    }
                    let name = take_name(rest, "an introduction")?;
                    nodes.push((name, take_text(rest, ADDRESS_BYTES_MAX, "an introduction")?));
                }
                return Ok(Record::Introduce(nodes));
            }
            got => return Err(LayoutError::Kind { what, came: got }),
        };
        if payload.is_empty() {
            Ok(record)
        } else {
            Err(LayoutError::Malformed { what, why: "there are bytes left over" })
        }
    }
}

const FRAME: u8 = 0;
const BEAT: u8 = 1;
const ASK: u8 = 2;
const ANSWER: u8 = 3;
const INTRODUCE: u8 = 4;

/// The maximum payload length for a kind of record, or `None` if the kind is unknown.
fn payload_bytes_max(kind: u8) -> Option<usize> {
    match kind {
        FRAME => Some(FRAME_BYTES_MAX),
        BEAT => Some(0),
        ASK | ANSWER => Some(8),
        INTRODUCE => Some(INTRODUCTION_BYTES_MAX),
        _ => None,
    }
}

/// An incremental decoder that extracts records from a byte stream.
///
/// It holds at most one incomplete record plus the bytes read after it. The buffer grows with the bytes received, not
/// with the announced length.
#[derive(Debug, Default)]
pub struct Records {
    buffer: BytesMut,
}

impl Records {
    /// Creates a decoder with an empty buffer.
    pub fn new() -> Records {
        Records::default()
    }

    /// Reserves space and returns the buffer to read into.
    pub fn room(&mut self) -> &mut BytesMut {
        // Grow by at most a factor of two: a peer must send a megabyte to make this node hold one.
        self.buffer.reserve(self.buffer.len().max(READ_BYTES));
        &mut self.buffer
    }

    /// Returns the next record if it is complete. After an error, the stream is unusable.
    pub fn take(&mut self) -> Result<Option<Record>, LayoutError> {
        let Some(&[kind, l0, l1, l2, l3]) = self.buffer.first_chunk::<RECORD_HEADER_BYTES>() else {
            return Ok(None);
        };
        let limit = payload_bytes_max(kind).ok_or(LayoutError::Kind { what: "a record", came: kind })?;
        let len = u32::from_le_bytes([l0, l1, l2, l3]) as usize;
        if len > limit {
            return Err(LayoutError::TooLong { what: "a record", came: len, limit });
        }
        if self.buffer.len() < RECORD_HEADER_BYTES + len {
            return Ok(None);
        }
        self.buffer.advance(RECORD_HEADER_BYTES);
        let payload = if len < SHARED_BYTES_MIN {
            let copy = Bytes::copy_from_slice(&self.buffer[..len]);
            self.buffer.advance(len);
            copy
        } else {
            self.buffer.split_to(len).freeze()
        };
        Record::decode(kind, payload).map(Some)
    }
}

fn too_short(what: &'static str) -> LayoutError {
    LayoutError::Malformed { what, why: "it ends too early" }
}

fn put_text(bytes: &mut BytesMut, text: &str, limit: usize) {
    assert!(text.len() <= limit, "{text:?} is longer than {limit} bytes");
    bytes.put_u16_le(text.len() as u16);
    bytes.put_slice(text.as_bytes());
}

fn take_u64(bytes: &mut &[u8], what: &'static str) -> Result<u64, LayoutError> {
    bytes.try_get_u64_le().map_err(|_| too_short(what))
}

fn take_array<const N: usize>(bytes: &mut &[u8], what: &'static str) -> Result<[u8; N], LayoutError> {
    let (array, rest) = bytes.split_first_chunk().ok_or(too_short(what))?;
    *bytes = rest;
    Ok(*array)
}

fn take_text(bytes: &mut &[u8], limit: usize, what: &'static str) -> Result<String, LayoutError> {
    let len = usize::from(bytes.try_get_u16_le().map_err(|_| too_short(what))?);
    if len > limit {
        return Err(LayoutError::Malformed { what, why: "a name, an address or a reason is too long" });
    }
    let (text, rest) = bytes.split_at_checked(len).ok_or(too_short(what))?;
    *bytes = rest;
    match std::str::from_utf8(text) {
        Ok(text) => Ok(text.to_owned()),
        Err(_) => Err(LayoutError::Malformed { what, why: "a text is not UTF-8" }),
    }
}

fn take_name(bytes: &mut &[u8], what: &'static str) -> Result<Name, LayoutError> {
    match take_text(bytes, NAME_BYTES_MAX, what)? {
        name if name.is_empty() => Err(LayoutError::Malformed { what, why: "a name is empty" }),
        name => Ok(name.into()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn name() -> impl Strategy<Value = Name> {
        "\\PC{1,64}".prop_map(Name::from)
    }

    fn opening() -> impl Strategy<Value = Opening> {
        prop_oneof![
            (any::<u64>(), any::<u64>(), name(), name(), ".{0,60}").prop_map(|(life, number, from, to, address)| {
                Opening::Hello(Hello { life, number, from, to, address })
            }),
            (any::<u64>(), name()).prop_map(|(life, name)| Opening::Welcome(Welcome { life, name })),
            any::<[u8; 32]>().prop_map(Opening::Challenge),
            any::<[u8; 32]>().prop_map(Opening::Proof),
            (any::<u8>(), ".{0,200}")
                .prop_map(|(code, reason)| { Opening::Refusal(Refusal { kind: RefusalKind::of(code), reason }) }),
        ]
    }

    fn record() -> impl Strategy<Value = Record> {
        prop_oneof![
            vec(any::<u8>(), 0..100).prop_map(|bytes| Record::Frame(bytes.into())),
            (0..3 * SHARED_BYTES_MIN).prop_map(|len| Record::Frame(vec![7; len].into())),
            Just(Record::Beat),
            any::<u64>().prop_map(Record::Ask),
            any::<u64>().prop_map(Record::Answer),
            vec((name(), ".{0,60}".prop_map(String::from)), 0..5).prop_map(Record::Introduce),
        ]
    }

    fn read(bytes: &[u8]) -> Result<Opening, LayoutError> {
        let (header, body) = bytes.split_first_chunk().expect("a header");
        let len = Opening::body_len(*header)?;
        Opening::decode(*header, body.get(..len).ok_or(too_short("an opening"))?)
    }

    /// Decodes all records from `bytes`, fed in pieces of `piece` bytes.
    fn records(bytes: &[u8], piece: usize) -> Result<Vec<Record>, LayoutError> {
        let mut records = Records::new();
        let mut read = Vec::new();
        for piece in bytes.chunks(piece) {
            records.room().put_slice(piece);
            while let Some(record) = records.take()? {
                read.push(record);
            }
            assert!(records.buffer.capacity() <= 4 * (bytes.len() + READ_BYTES), "more is held than came");
        }
        Ok(read)
    }

    proptest! {
        #[test]
        fn an_opening_round_trips(opening in opening()) {
            prop_assert_eq!(read(&opening.encode()), Ok(opening));
        }

        #[test]
        fn records_round_trip_however_they_are_split(
            sent in vec(record(), 0..8),
            piece in prop_oneof![1..20usize, 1..100_000usize],
        ) {
            let bytes: Vec<u8> = sent.iter().flat_map(|record| record.encode()).collect();
            prop_assert_eq!(records(&bytes, piece), Ok(sent));
        }

        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes in vec(any::<u8>(), 8..300), magic: bool, piece in 1..50usize) {
            let mut bytes = bytes;
            let _ = records(&bytes, piece);
            if magic {
                bytes[..4].copy_from_slice(&MAGIC);
                bytes[4] = VERSION;
                bytes[5] %= 6;
                bytes[7] = 0;
            }
            let _ = read(&bytes);
        }

        #[test]
        fn a_modified_opening_differs_or_is_refused(opening in opening(), at: prop::sample::Index, byte: u8) {
            let mut bytes = opening.encode().to_vec();
            let at = at.index(bytes.len());
            // The version byte of a refusal is ignored.
            if at != 4 && bytes[at] != byte {
                bytes[at] = byte;
                prop_assert_ne!(read(&bytes), Ok(opening));
            }
        }
    }

    #[test]
    fn oversized_input_is_refused_by_its_header() {
        let mut records = Records::new();
        records.room().put_slice(&Record::frame_header(FRAME_BYTES_MAX + 1));
        let limit = FRAME_BYTES_MAX;
        assert_eq!(records.take(), Err(LayoutError::TooLong { what: "a record", came: limit + 1, limit }));

        let mut records = Records::new();
        records.room().put_slice(&Record::frame_header(FRAME_BYTES_MAX));
        assert_eq!(records.take(), Ok(None));
        assert!(records.buffer.capacity() <= READ_BYTES, "nothing is held for what was only announced");

        let header = [b'c', b'f', b'l', b'x', VERSION, 1, 0xff, 0xff];
        assert!(matches!(Opening::body_len(header), Err(LayoutError::TooLong { came: 65_535, .. })));
    }

    #[test]
    fn only_refusals_are_decoded_across_versions() {
        let refusal = Opening::Refusal(Refusal { kind: RefusalKind::Version, reason: "too old".into() });
        for opening in [refusal.clone(), Opening::Welcome(Welcome { life: 1, name: "b".into() })] {
            let mut bytes = opening.encode().to_vec();
            bytes[4] = 9;
            let expected = if opening == refusal { Ok(opening) } else { Err(LayoutError::Version { came: 9 }) };
            assert_eq!(read(&bytes), expected);
        }
    }

    #[test]
    fn http_and_tls_clients_get_distinct_errors() {
        assert_eq!(read(b"GET / HTTP/1.1\r\n"), Err(LayoutError::Magic { came: *b"GET " }));
        assert_eq!(read(&[0x16, 3, 1, 2, 0, 1, 0, 1]), Err(LayoutError::Tls));
    }

    #[test]
    fn a_reason_is_truncated_at_a_character_boundary() {
        let reason = "é".repeat(REASON_BYTES_MAX);
        let refusal = Opening::Refusal(Refusal { kind: RefusalKind::TooMany, reason });
        let Ok(Opening::Refusal(read)) = read(&refusal.encode()) else { panic!("a refusal") };
        assert_eq!(read.reason.len(), REASON_BYTES_MAX);
    }
}
