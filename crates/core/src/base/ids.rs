//! Identifiers and counters for nodes, actions, batches, sessions and requests.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::bugs::{self, Bug};

/// A node's name: any non-empty string of at most [`NODE_NAME_BYTES_MAX`] bytes.
pub type NodeName = Arc<str>;

/// The longest node name, in bytes.
pub const NODE_NAME_BYTES_MAX: usize = 256;

/// The position of an action in the container's history: 1, 2, 3 and so on, without gaps. The initial state has index
/// 0.
///
/// Every index that users see is of this type. It differs from the Raft log index, because the log also has blank and
/// membership entries, and all calls of a batch share one entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Index(pub u64);

impl Index {
    /// Returns the index of the next action.
    #[must_use]
    pub fn next(self) -> Index {
        self.plus(1)
    }

    /// Returns the index `count` actions later.
    #[must_use]
    pub fn plus(self, count: u64) -> Index {
        Index(self.0.checked_add(count).expect("2^64 actions cannot have happened"))
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A random identifier of one lifetime of a node's data. A node gets a new one whenever it has lost its data.
///
/// A node without a disk gets a new one at each start, so it never votes under an identity whose earlier votes it has
/// forgotten.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// The unique identifier of a batch. It is never reused, even if the batch was refused.
///
/// Otherwise a delayed successor of the refused batch could match the new batch and be applied to a state it never saw.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId {
    /// The Raft term of the leader that created the batch.
    pub term: u64,
    /// The id of that leader's data, which changes if the node loses its data.
    pub incarnation: Incarnation,
    /// Counts the batches that the leader's process has built. It is never reset while the process runs.
    pub counter: u64,
}

impl BatchId {
    /// The placeholder that a cluster's first batch names as its predecessor.
    pub const ROOT: BatchId = BatchId { term: 0, incarnation: Incarnation(0), counter: 0 };
}

impl fmt::Display for BatchId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}.{}", self.term, self.incarnation, self.counter)
    }
}

/// The identifier of a session, which is one node's ordered stream of calls. When a session expires, the node opens one
/// with the next number.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId {
    /// The node that makes the calls.
    pub node: NodeName,
    /// The id of that node's data, which changes if the node loses its data.
    pub incarnation: Incarnation,
    /// Counts the sessions that the node has opened with this `incarnation`, from 1.
    pub number: u64,
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.node, self.incarnation, self.number)
    }
}

/// The compact identifier of an open session inside batches. The nth session ever opened has key n.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionKey(pub u64);

/// The sequence number of a call in its session. Numbers start at 1 and have no gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallNumber(pub u64);

impl CallNumber {
    /// The first number of a session.
    pub const FIRST: CallNumber = CallNumber(1);

    /// The number after this one.
    #[must_use]
    pub fn next(self) -> CallNumber {
        CallNumber(self.0 + 1)
    }
}

/// The longest request id that a user may choose, in bytes.
pub const REQUEST_ID_BYTES_MAX: usize = 256;

/// The identifier with which a call can be retried or looked up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RequestId {
    /// Derived from the call's session and number. Formatted as `node/incarnation/session/number`.
    Call(SessionId, CallNumber),
    /// Chosen by the user: any string that does not have the form of a `Call` id.
    Chosen(Arc<str>),
}

impl RequestId {
    /// Parses the output of [`Display`](fmt::Display). Any other string is a chosen id.
    #[must_use]
    pub fn parse(text: &str) -> RequestId {
        // Only the canonical spelling identifies a call. Variants such as "+1" or "01" are chosen ids.
        let call = Self::parse_call(text).filter(|call| call.to_string() == text);
        call.unwrap_or_else(|| RequestId::Chosen(text.into()))
    }

    fn parse_call(text: &str) -> Option<RequestId> {
        let mut parts = text.rsplitn(4, '/');
        let number = parts.next()?.parse().ok()?;
        let session = parts.next()?.parse().ok()?;
        let incarnation = u64::from_str_radix(parts.next()?, 16).ok()?;
        let node = parts.next().filter(|node| !node.is_empty())?;
        let id = SessionId { node: node.into(), incarnation: Incarnation(incarnation), number: session };
        Some(RequestId::Call(id, CallNumber(number)))
    }
}

impl fmt::Display for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RequestId::Call(session, number) => write!(f, "{session}/{}", number.0),
            RequestId::Chosen(text) => f.write_str(text),
        }
    }
}

/// The request id of a call that its client has numbered: `client:`, 32 hex digits for the client, `:`, and 16 for the
/// number.
///
/// A client has one call in flight, and uses a higher number only once that call is decided. From [format
/// level](crate::log::level) 3 on, a cluster remembers only a client's last call, and never runs one with a lower
/// number. Below that level it is an ordinary id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NumberedCall {
    /// A random client identifier. Concurrent calls need different ones.
    pub client: u128,
    /// The number of the call.
    pub number: u64,
}

/// A request id of the form `page:` + 32 hex digits + `:` + 16 hex digits, for a call from a user's browser tab.
///
/// The cluster remembers the tab's last [`WINDOW`](Self::WINDOW) calls, and runs its calls only in order.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageCall {
    /// Identifies the browser tab. It is a hash that includes the user, so that no user can produce another user's ids.
    pub page: u128,
    /// The number of the call, from 1.
    pub number: u64,
}

impl PageCall {
    /// The maximum number of unanswered calls from one browser tab.
    pub const WINDOW: u64 = 16;

    /// Parses the request id of a call in any [`PageSeries`]. Returns `None` if it has another form.
    #[must_use]
    pub fn parse(id: &str) -> Option<PageCall> {
        let id = SeriesId::parse(id).filter(|id| id.kind != SeriesKind::Client)?;
        Some(PageCall { page: id.series, number: id.number })
    }

    /// Returns the request id that the call has in `series`.
    #[must_use]
    pub fn id_in(self, series: PageSeries) -> String {
        let prefix = match series {
            PageSeries::Page => "page:",
            PageSeries::Outbox => "outbox:",
            PageSeries::Import => "import:",
        };
        fmt::from_fn(|f| write_series_id(f, prefix, self.page, self.number)).to_string()
    }
}

/// One of the sequences of numbered calls that a socket can carry. The cluster runs the calls of each in order.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum PageSeries {
    /// The calls of the page itself.
    Page,
    /// The calls of an outbox, which get receipts. Their key is an [`outbox_key`].
    Outbox,
    /// An operator's calls in bulk. Their wide window lets many calls of one room share a commit.
    Import,
}

impl PageSeries {
    /// Returns the maximum number of unanswered calls. The cluster remembers the outcomes of that many.
    #[must_use]
    pub const fn window(self) -> u64 {
        match self {
            PageSeries::Page | PageSeries::Outbox => PageCall::WINDOW,
            PageSeries::Import => 512,
        }
    }
}

/// The number of bits at the start of an [`outbox_key`] that choose the bucket of its receipt.
pub(crate) const BUCKET_BITS: u32 = 12;

/// Returns the key of an outbox, given a hash of its user's id, and a hash that includes both that id and the outbox's.
///
/// The first bit keeps guests from displacing the receipts of users who have signed in. The next ones depend only on the user,
/// so that an account reaches one bucket.
#[doc(hidden)]
#[must_use]
pub fn outbox_key(is_guest: bool, user_hash: u128, outbox_hash: u128) -> u128 {
    const GUEST: u128 = 1 << (u128::BITS - 1);
    const WITHIN_BUCKET: u128 = u128::MAX >> BUCKET_BITS;
    let bucket = if is_guest { user_hash | GUEST } else { user_hash & !GUEST };
    let bucket = if bugs::is(Bug::OneBucket) { 0 } else { bucket };
    (bucket & !WITHIN_BUCKET) | (outbox_hash & WITHIN_BUCKET)
}

impl fmt::Display for PageCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_series_id(f, "page:", self.page, self.number)
    }
}

/// Writes `{kind}{series:032x}:{number:016x}`. `write!` is slow at this, because it pads one character at a time.
fn write_series_id(f: &mut fmt::Formatter<'_>, kind: &str, series: u128, number: u64) -> fmt::Result {
    let mut text = [b':'; 56];
    let length = kind.len() + 49;
    text[..kind.len()].copy_from_slice(kind.as_bytes());
    for (at, value) in [(0, (series >> 64) as u64), (16, series as u64), (33, number)] {
        let digits: [u8; 16] = std::array::from_fn(|nth| b"0123456789abcdef"[(value >> (60 - 4 * nth)) as usize & 0xf]);
        text[kind.len() + at..][..16].copy_from_slice(&digits);
    }
    // With a single write, `to_string` allocates once.
    f.write_str(std::str::from_utf8(&text[..length]).expect("the id is ASCII"))
}

/// The sender of a series of numbered calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SeriesKind {
    Client,
    Page,
    Outbox,
    Import,
}

/// A parsed request id of a client that numbers its calls ([`NumberedCall`]), or of a socket ([`PageCall`]).
#[derive(Clone, Copy)]
pub(crate) struct SeriesId<'a> {
    /// The text that all ids of the same client or browser tab start with.
    pub(crate) prefix: &'a str,
    /// The value of the digits in `prefix`.
    pub(crate) series: u128,
    pub(crate) number: u64,
    pub(crate) kind: SeriesKind,
}

impl SeriesId<'_> {
    pub(crate) fn parse(id: &str) -> Option<SeriesId<'_>> {
        let (rest, kind) = match id.as_bytes().first()? {
            b'c' => (id.strip_prefix("client:")?, SeriesKind::Client),
            b'p' => (id.strip_prefix("page:")?, SeriesKind::Page),
            b'i' => (id.strip_prefix("import:")?, SeriesKind::Import),
            _ => (id.strip_prefix("outbox:")?, SeriesKind::Outbox),
        };
        let (series, [b':', digits @ ..]) = rest.as_bytes().split_first_chunk::<32>()? else { return None };
        let [high, low, number] = [&series[..16], &series[16..], digits].map(sixteen_hex_digits);
        let series = u128::from(high?) << 64 | u128::from(low?);
        Some(SeriesId { number: number?, prefix: &id[..id.len() - 16], series, kind })
    }

    /// Returns how many of the most recent calls of the series the cluster remembers.
    pub(crate) fn window(self) -> u64 {
        match self.kind {
            SeriesKind::Client => 1,
            SeriesKind::Page | SeriesKind::Outbox => PageCall::WINDOW,
            SeriesKind::Import => PageSeries::Import.window(),
        }
    }

    /// Returns whether the id is an ordinary text below format level 6.
    pub(crate) fn needs_receipts_level(self) -> bool {
        matches!(self.kind, SeriesKind::Outbox | SeriesKind::Import)
    }
}

/// Parses exactly 16 lowercase hex digits. It works on all of them at once, because every node parses the id of each
/// call several times.
fn sixteen_hex_digits(digits: &[u8]) -> Option<u64> {
    const ONES: u128 = u128::MAX / 0xff;
    const TOPS: u128 = ONES << 7;
    let bytes = Some(u128::from_be_bytes(digits.try_into().ok()?)).filter(|bytes| bytes & TOPS == 0)?;
    // Sets the top bit of each byte that is at least `least`. Nothing carries, because all bytes are ASCII.
    let at_least = |least: u8| (bytes + ONES * u128::from(0x80 - least)) & TOPS;
    let letters = at_least(b'a') & !at_least(b'g');
    let is_valid = letters | (at_least(b'0') & !at_least(b':')) == TOPS;
    let mut value = (bytes & (ONES * 0xf)) + (letters >> 7) * 9;
    for width in [4, 8, 16, 32] {
        // Joins neighbouring groups of `width` bits.
        value = (value | value >> width) & (u128::MAX / ((1 << (2 * width)) + 1));
    }
    is_valid.then_some(value as u64)
}

impl fmt::Display for NumberedCall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_series_id(f, "client:", self.client, self.number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hex_digits_are_parsed_as_the_standard_library_does() {
        for (at, byte) in (0..16).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
            let mut digits = *b"0123456789abcdef";
            digits[at] = byte;
            let text = std::str::from_utf8(&digits).ok().filter(|_| !matches!(byte, b'A'..=b'F' | b'+'));
            assert_eq!(sixteen_hex_digits(&digits), text.and_then(|text| u64::from_str_radix(text, 16).ok()));
        }
        assert_eq!(sixteen_hex_digits(b"0123456789abcde"), None);
    }

    #[test]
    fn numbered_ids_are_padded_hex() {
        for (series, number) in [(0, 1), (u128::MAX, u64::MAX), (0x0123_4567_89ab_cdef << 60, 0xfedc_ba98_7654_3210)] {
            let digits = format!("{series:032x}:{number:016x}");
            let call = PageCall { page: series, number };
            assert_eq!(call.to_string(), format!("page:{digits}"));
            assert_eq!(call.id_in(PageSeries::Page), format!("page:{digits}"));
            assert_eq!(call.id_in(PageSeries::Outbox), format!("outbox:{digits}"));
            assert_eq!(call.id_in(PageSeries::Import), format!("import:{digits}"));
            assert_eq!(NumberedCall { client: series, number }.to_string(), format!("client:{digits}"));
        }
    }

    #[test]
    fn request_ids_round_trip() {
        let session = SessionId { node: "a/b".into(), incarnation: Incarnation(0xfe), number: 3 };
        let id = RequestId::Call(session, CallNumber(12));
        assert_eq!(id.to_string(), "a/b/fe/3/12");
        assert_eq!(RequestId::parse(&id.to_string()), id);
        for text in ["order-17", "", "a/b", "/1/1/1", "x/zz/1/1", "a/1/1/+1", "a/1/01/1", "a/FE/1/1"] {
            assert_eq!(RequestId::parse(text), RequestId::Chosen(text.into()));
        }
    }

    #[test]
    fn a_batch_is_named_in_messages() {
        let id = BatchId { term: 3, incarnation: Incarnation(0xfe), counter: 12 };
        assert_eq!(crate::Corrupt::OwnPredecessor(id).to_string(), "batch 3.fe.12 names itself as its predecessor");
    }
}
