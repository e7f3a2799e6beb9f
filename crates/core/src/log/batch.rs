//! Batches, the unit of the Raft log: an ordered list of records, linked to a predecessor batch.

use std::sync::Arc;
use std::time::Duration;

use crate::api::container::{BatchContext, Container};
use crate::base::codec::{CodecError, Reader, Writer, put_sized, put_varints, take_sized};
use crate::base::context::Stamps;
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::ids::{BatchId, CallNumber, Index, REQUEST_ID_BYTES_MAX, SessionId, SessionKey};
use crate::base::payload_error::PayloadError;
use crate::base::random::{self, RandomKey};
use crate::log::edition::Upgrade;
use crate::log::level::{Addendum, FORMAT_LEVEL, at_level};
use crate::log::roster::Roster;
use crate::log::shared_action::{SharedAction, Together};
use crate::value::payload::Payload;

/// The version of the batch encoding. Version 2, which is still read, has no `NEXT` records.
const LAYOUT: u8 = 3;

/// The layout version of a batch whose last record is an [`Addendum`]. It is otherwise the same as `LAYOUT`.
const WITH_ADDENDUM: u8 = 4;

/// The metadata that precedes a batch's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The batch's identifier.
    pub id: BatchId,
    /// The preceding batch, on whose resulting state this batch's methods ran. A node applies this batch only directly
    /// after that one.
    pub prev: BatchId,
    /// The index of the last action before this batch. The batch's first action has the next index.
    pub base: Index,
    /// The container's version.
    pub version: u32,
    /// The digest of the container's code, if it has one.
    pub code: Digest,
    /// The timestamps, fixed before the batch's methods ran.
    pub stamps: Stamps,
    /// The seed of the calls' random streams.
    pub seed: u64,
    /// Whether replicas compare digests of their states just before this batch, to detect divergence.
    pub compare: bool,
}

impl Header {
    /// Returns the context for the batch's methods and reducers. Its random streams lack the batch's secret key: use
    /// [`Batch::with_context`] to include it.
    #[must_use]
    pub fn context(&self) -> BatchContext {
        BatchContext { base: self.base, stamps: self.stamps, seed: self.seed }
    }
}

/// The logged result of a call. Every decided call has one, so that no call is decided twice.
#[derive(Debug)]
pub enum Verdict<C: Container> {
    /// The method returned this action.
    Action(SharedAction<C::Action>),
    /// The method accepted the call without an action.
    Nothing,
    /// The method rejected the call.
    Rejected(Arc<C::Rejection>),
    /// The method or reducer failed.
    Failed(Arc<Failure>),
    /// The call is a retry: its request id was already used for the same call, and it gets that call's outcome.
    Repeated,
    /// The request id was already used for a different call.
    Conflict,
}

impl<C: Container> Clone for Verdict<C> {
    fn clone(&self) -> Self {
        match self {
            Verdict::Action(action) => Verdict::Action(action.clone()),
            Verdict::Nothing => Verdict::Nothing,
            Verdict::Rejected(rejection) => Verdict::Rejected(rejection.clone()),
            Verdict::Failed(failure) => Verdict::Failed(failure.clone()),
            Verdict::Repeated => Verdict::Repeated,
            Verdict::Conflict => Verdict::Conflict,
        }
    }
}

/// A request id chosen by the user, with a fingerprint of its call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChosenId {
    /// The id.
    pub id: Arc<str>,
    /// The digest of the encoded method. Reusing the id for a different call is an error.
    pub call: Digest,
}

/// A call's encoded method and caller, kept in the log if the audit option is enabled, or if the call was rejected or has failed.
pub type Audit = Arc<[u8]>;

/// One operation in a batch. Every change to replicated state is a record.
#[derive(Debug)]
pub enum Record<C: Container> {
    /// A node opens a session.
    Open(SessionId),
    /// A call was decided.
    Call {
        /// The call's session.
        session: SessionKey,
        /// The call's number, which must be the session's next.
        number: CallNumber,
        /// The calling node has received the outcomes of all calls below this number, so they can be dropped.
        floor: CallNumber,
        /// The request id, if the user chose one.
        chosen: Option<Box<ChosenId>>,
        /// The encoded method, arguments and caller, if the leader has recorded them.
        audit: Option<Audit>,
        /// The result of the call.
        verdict: Verdict<C>,
    },
    /// A call was abandoned before it was decided, and will never take effect.
    Void {
        /// The call's session.
        session: SessionKey,
        /// The call's number in that session.
        number: CallNumber,
        /// The calling node has received the outcomes of all calls below this number, so they can be dropped.
        floor: CallNumber,
    },
    /// Expires idle sessions, and old request ids that users chose.
    Sweep {
        /// Sessions last active before this elapsed time expire.
        sessions_before: Duration,
        /// User-chosen request ids whose calls were decided before this elapsed time are forgotten.
        ids_before: Duration,
    },
    /// Sets the nodes that should be voters. This variant also transports a [code upgrade](Batch::upgrade) or the
    /// batch's [extra metadata](Batch::addendum), and then leaves the voters unchanged.
    Roster(Roster),
}

impl<C: Container> Clone for Record<C> {
    fn clone(&self) -> Self {
        match self {
            Record::Open(id) => Record::Open(id.clone()),
            Record::Call { session, number, floor, chosen, audit, verdict } => Record::Call {
                session: *session,
                number: *number,
                floor: *floor,
                chosen: chosen.clone(),
                audit: audit.clone(),
                verdict: verdict.clone(),
            },
            Record::Void { session, number, floor } => {
                Record::Void { session: *session, number: *number, floor: *floor }
            }
            Record::Sweep { sessions_before, ids_before } => {
                Record::Sweep { sessions_before: *sessions_before, ids_before: *ids_before }
            }
            Record::Roster(roster) => Record::Roster(roster.clone()),
        }
    }
}

/// One Raft log entry: an ordered list of records, valid only on the state that the batch `header.prev` produced.
#[derive(Debug)]
pub struct Batch<C: Container> {
    /// The batch's metadata.
    pub header: Header,
    /// The records, in order. The session table and the buffer of recent actions share them.
    pub records: Arc<Vec<Record<C>>>,
}

impl<C: Container> Clone for Batch<C> {
    fn clone(&self) -> Self {
        Batch { header: self.header.clone(), records: self.records.clone() }
    }
}

/// An error from decoding a batch.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The bytes are not a validly encoded batch.
    #[error("cannot decode a batch of log records (expected batch format version {LAYOUT}): {0}")]
    Layout(#[from] CodecError),
    /// A value in the batch does not match this container's types.
    #[error(
        "a batch holds {what} that this container cannot read: {error}. If a newer program wrote it, start that \
         program: the data is unchanged"
    )]
    Payload {
        /// The kind of value.
        what: &'static str,
        /// The decoding error.
        error: PayloadError,
    },
}

const CALL: u8 = 0;
const OPEN: u8 = 1;
const VOID: u8 = 2;
const SWEEP: u8 = 3;
const ROSTER: u8 = 4;
/// The record kind for the common case: a call with the same `session` and `floor` as the previous one and the next
/// `number`, so that these fields need not be encoded.
const NEXT: u8 = 5;
/// The record kind of a code upgrade. Releases of conflux that predate upgrades halt at this record.
const UPGRADE: u8 = 6;
const ADDENDUM: u8 = 7;

const ACTION: u8 = 0;
const NOTHING: u8 = 1;
const REJECTED: u8 = 2;
const FAILED: u8 = 3;
const REPEATED: u8 = 4;
const CONFLICT: u8 = 5;
/// Flags for a call's optional fields, stored in the byte that holds the kind of its `Verdict`.
const HAS_ID: u8 = 0x40;
const HAS_AUDIT: u8 = 0x80;

impl<C: Container> Batch<C> {
    /// Encodes the batch.
    ///
    /// # Errors
    /// Fails if a value cannot be serialized.
    pub fn encode(&self) -> Result<Vec<u8>, PayloadError> {
        let mut bytes = Vec::with_capacity(160 + self.records.len() * 48);
        let Header { id, prev, base, version, code, stamps, seed, compare } = &self.header;
        bytes.put_u8(if self.addendum().is_some() { WITH_ADDENDUM } else { LAYOUT });
        bytes.put_batch_id(*id);
        bytes.put_batch_id(*prev);
        bytes.put_u64(base.0);
        bytes.put_u32(*version);
        bytes.put_digest(*code);
        bytes.put_u64(stamps.time_ms);
        put_elapsed(&mut bytes, stamps.elapsed);
        bytes.put_u64(*seed);
        bytes.put_u8(u8::from(*compare));
        bytes.put_varint(self.records.len() as u64);
        let mut last = None;
        for record in self.records.iter() {
            record.encode(&mut bytes, &mut last)?;
        }
        Ok(bytes)
    }

    /// Decodes the output of [`encode`](Self::encode).
    ///
    /// # Errors
    /// Fails if the bytes are not a valid batch for this container.
    pub fn decode(bytes: &[u8]) -> Result<Self, BatchError> {
        let mut reader = Reader::new(bytes);
        let header = decode_header(&mut reader)?;
        let count = reader.count("the records of a batch", 2)?;
        // A record is larger in memory than encoded, so limit the allocation that an untrusted count can cause.
        let room = count.min(RECORDS_AT_ONCE);
        let mut records = Vec::with_capacity(room);
        let mut actions = Together::with_capacity(room);
        let mut last = None;
        for _ in 0..count {
            records.push(Record::decode(&mut reader, &mut last, &mut actions)?);
        }
        if records.last().and_then(Record::addendum).is_some() != (bytes[0] == WITH_ADDENDUM) {
            return Err(CodecError::invalid("a batch", "its addendum is missing or misplaced").into());
        }
        actions.end();
        reader.end()?;
        Ok(Batch { header, records: Arc::new(records) })
    }

    /// Decodes only the header of a batch.
    ///
    /// # Errors
    /// Fails if the bytes are too short or have an unknown layout.
    pub fn peek(bytes: &[u8]) -> Result<Header, BatchError> {
        Ok(decode_header(&mut Reader::new(bytes))?)
    }

    /// Returns the batch's extra metadata, such as its random key. Batches have it from
    /// [format level](crate::log::level) 3 on.
    #[must_use]
    pub fn addendum(&self) -> Option<&Addendum> {
        self.records.last()?.addendum()
    }

    /// Returns the upgrade in this batch, if it is an upgrade batch.
    #[must_use]
    pub fn upgrade(&self) -> Option<&Upgrade> {
        match &**self.records {
            [Record::Roster(roster)] => roster.upgrade(),
            [Record::Roster(roster), last] if last.addendum().is_some() => roster.upgrade(),
            _ => None,
        }
    }

    pub(crate) fn key(&self) -> Option<RandomKey> {
        self.addendum().map(|addendum| addendum.key)
    }

    /// Runs `work` with the context of this batch, including its random key and its format level.
    pub fn with_context<R>(&self, work: impl FnOnce(&BatchContext) -> R) -> R {
        let level = self.addendum().map_or(FORMAT_LEVEL, |addendum| addendum.level);
        at_level(level, || random::scope(self.header.seed, self.key(), || work(&self.header.context())))
    }

    /// Returns the size of the records in memory, excluding the data they point to.
    #[must_use]
    pub fn held_bytes(&self) -> usize {
        self.records.len() * size_of::<Record<C>>()
    }

    /// Returns the batch up to its action number `count`, with its addendum.
    #[doc(hidden)]
    #[must_use]
    pub fn first_actions(self, count: u64) -> Batch<C> {
        let mut positions = self.records.iter().enumerate().filter(|(_, record)| record.is_action());
        let Some((excess, _)) = positions.nth(count.try_into().unwrap_or(usize::MAX)) else { return self };
        let addendum = self.records.last().filter(|record| record.addendum().is_some());
        let records = self.records[..excess].iter().chain(addendum).cloned().collect();
        Batch { header: self.header, records: Arc::new(records) }
    }

    /// Returns the number of actions in the batch.
    #[must_use]
    pub fn actions(&self) -> u64 {
        self.records.iter().filter(|record| record.is_action()).count() as u64
    }
}

/// The maximum number of records for which decoding preallocates.
const RECORDS_AT_ONCE: usize = 4096;

/// Decodes an `Addendum`, which must be the last record of its batch, and wraps it for `Record::Roster`.
#[cold]
fn last_addendum(reader: &mut Reader<'_>) -> Result<Roster, CodecError> {
    let addendum = Addendum::decode(reader)?;
    reader.clone().end()?;
    Ok(Roster::of_addendum(addendum))
}

fn decode_header(reader: &mut Reader<'_>) -> Result<Header, CodecError> {
    match reader.u8("the layout of a batch")? {
        2 | LAYOUT | WITH_ADDENDUM => {}
        other => return Err(CodecError::invalid("the layout of a batch", other)),
    }
    Ok(Header {
        id: reader.batch_id()?,
        prev: reader.batch_id()?,
        base: Index(reader.u64("the base of a batch")?),
        version: reader.u32("the container's version")?,
        code: reader.digest("the container's code")?,
        stamps: Stamps { time_ms: reader.u64("the time of a batch")?, elapsed: elapsed(reader)? },
        seed: reader.u64("the seed of a batch")?,
        compare: reader.flag("whether states are compared")?,
    })
}

/// The largest elapsed time that can be encoded: 64 bits of nanoseconds, or 584 years.
pub(crate) const ELAPSED_MAX: Duration = Duration::from_nanos(u64::MAX);

pub(crate) fn put_elapsed(bytes: &mut Vec<u8>, elapsed: Duration) {
    bytes.put_u64(u64::try_from(elapsed.as_nanos()).expect("no cluster is served for 584 years"));
}

pub(crate) fn elapsed(reader: &mut Reader<'_>) -> Result<Duration, CodecError> {
    Ok(Duration::from_nanos(reader.u64("an elapsed time")?))
}

impl<C: Container> Record<C> {
    pub(crate) fn addendum(&self) -> Option<&Addendum> {
        if let Record::Roster(roster) = self { roster.addendum() } else { None }
    }

    /// Returns whether the record contains an action.
    pub(crate) fn is_action(&self) -> bool {
        matches!(self, Record::Call { verdict: Verdict::Action(_), .. })
    }

    /// Returns the session and number of a call whose outcome follows from this record alone. Returns `None` if the
    /// outcome involves the table of user-chosen request ids, or the record is neither `Call` nor `Void`.
    #[inline]
    pub(crate) fn plain(&self) -> Option<SessionPosition> {
        match *self {
            Record::Call { chosen: None, verdict: Verdict::Repeated | Verdict::Conflict, .. } => None,
            Record::Call { session, number, floor, chosen: None, .. } | Record::Void { session, number, floor } => {
                Some(SessionPosition { session, number, floor })
            }
            _ => None,
        }
    }

    /// Appends the record. `last` tracks the batch's previous call, so that a consecutive call can omit its position.
    fn encode(&self, bytes: &mut Vec<u8>, last: &mut Option<SessionPosition>) -> Result<(), PayloadError> {
        match self {
            Record::Open(id) => {
                bytes.put_u8(OPEN);
                bytes.put_session_id(id);
            }
            Record::Void { session, number, floor } => {
                bytes.put_u8(VOID);
                SessionPosition { session: *session, number: *number, floor: *floor }.encode(bytes);
            }
            Record::Sweep { sessions_before, ids_before } => {
                bytes.put_u8(SWEEP);
                put_elapsed(bytes, *sessions_before);
                put_elapsed(bytes, *ids_before);
            }
            // A `Roster` holds exactly one of the three. New variants of `Record` would break programs that match on it.
            Record::Roster(roster) => match (roster.upgrade(), roster.addendum()) {
                (Some(upgrade), _) => {
                    bytes.put_u8(UPGRADE);
                    upgrade.encode(bytes);
                }
                (_, Some(addendum)) => {
                    bytes.put_u8(ADDENDUM);
                    addendum.encode(bytes);
                }
                (None, None) => {
                    bytes.put_u8(ROSTER);
                    roster.encode(bytes);
                }
            },
            Record::Call { session, number, floor, chosen, audit, verdict } => {
                let position = SessionPosition { session: *session, number: *number, floor: *floor };
                if last.and_then(SessionPosition::next) == Some(position) {
                    bytes.put_u8(NEXT);
                } else {
                    bytes.put_u8(CALL);
                    position.encode(bytes);
                }
                *last = Some(position);
                let mut tag = verdict.tag();
                tag |= if chosen.is_some() { HAS_ID } else { 0 };
                tag |= if audit.is_some() { HAS_AUDIT } else { 0 };
                bytes.put_u8(tag);
                if let Some(chosen) = chosen {
                    bytes.put_bytes(chosen.id.as_bytes());
                    bytes.put_digest(chosen.call);
                }
                if let Some(audit) = audit {
                    bytes.put_bytes(audit);
                }
                verdict.encode(bytes)?;
            }
        }
        Ok(())
    }

    fn decode(
        reader: &mut Reader<'_>,
        last: &mut Option<SessionPosition>,
        actions: &mut Together<C::Action>,
    ) -> Result<Self, BatchError> {
        Ok(match reader.u8("the kind of a record")? {
            OPEN => Record::Open(reader.session_id()?),
            VOID => {
                let SessionPosition { session, number, floor } = SessionPosition::decode(reader)?;
                Record::Void { session, number, floor }
            }
            SWEEP => Record::Sweep { sessions_before: elapsed(reader)?, ids_before: elapsed(reader)? },
            ROSTER => Record::Roster(Roster::decode(reader)?),
            UPGRADE => Record::Roster(Roster::of_upgrade(Upgrade::decode(reader)?)),
            ADDENDUM => Record::Roster(last_addendum(reader)?),
            kind @ (CALL | NEXT) => {
                let position = match last.filter(|_| kind == NEXT).and_then(SessionPosition::next) {
                    Some(next) => next,
                    None if kind == NEXT => {
                        return Err(CodecError::invalid("a batch", "a call that follows none").into());
                    }
                    None => SessionPosition::decode(reader)?,
                };
                *last = Some(position);
                let SessionPosition { session, number, floor } = position;
                let tag = reader.u8("the verdict of a call")?;
                let chosen = if tag & HAS_ID == 0 { None } else { Some(Box::new(chosen_id(reader)?)) };
                let audit = if tag & HAS_AUDIT == 0 { None } else { Some(reader.bytes("a call's method")?.into()) };
                let hold = |action| if chosen.is_some() { SharedAction::new(action) } else { actions.hold(action) };
                let verdict = Verdict::decode(tag & !(HAS_ID | HAS_AUDIT), reader, hold)?;
                Record::Call { session, number, floor, chosen, audit, verdict }
            }
            other => return Err(CodecError::invalid("the kind of a record", other).into()),
        })
    }
}

pub(crate) fn chosen_id(reader: &mut Reader<'_>) -> Result<ChosenId, CodecError> {
    // A stored id may end with a mark and 32 digits for its owner.
    let id = reader.text("a request id", REQUEST_ID_BYTES_MAX + 33)?.into();
    Ok(ChosenId { id, call: reader.digest("the call of a request id")? })
}

/// A call's position in its session.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct SessionPosition {
    pub(crate) session: SessionKey,
    pub(crate) number: CallNumber,
    pub(crate) floor: CallNumber,
}

impl SessionPosition {
    /// Returns the position of the following call.
    fn next(self) -> Option<SessionPosition> {
        Some(SessionPosition { number: CallNumber(self.number.0.checked_add(1)?), ..self })
    }

    fn encode(self, bytes: &mut Vec<u8>) {
        // The floor is close to the number, so their difference makes a short varint.
        let below = self.number.0.checked_sub(self.floor.0).expect("a floor is never above the call that carries it");
        put_varints(bytes, [self.session.0, self.number.0, below]);
    }

    fn decode(reader: &mut Reader<'_>) -> Result<SessionPosition, CodecError> {
        let session = SessionKey(reader.varint("a session's key")?);
        let number = reader.varint("a call's number")?;
        let below = reader.varint("a session's floor")?;
        let floor = number.checked_sub(below).ok_or_else(|| CodecError::invalid("a session's floor", below))?;
        Ok(SessionPosition { session, number: CallNumber(number), floor: CallNumber(floor) })
    }
}

impl<C: Container> Verdict<C> {
    /// Encodes the verdict on its own.
    ///
    /// # Errors
    /// Fails if a value cannot be serialized.
    pub fn to_bytes(&self) -> Result<Vec<u8>, PayloadError> {
        let mut bytes = vec![self.tag()];
        self.encode(&mut bytes)?;
        Ok(bytes)
    }

    /// Decodes the output of [`to_bytes`](Self::to_bytes).
    ///
    /// # Errors
    /// Fails if the bytes are not a valid verdict for this container.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, BatchError> {
        let mut reader = Reader::new(bytes);
        let tag = reader.u8("the verdict of a call")?;
        let verdict = Verdict::decode(tag, &mut reader, SharedAction::new)?;
        reader.end()?;
        Ok(verdict)
    }

    pub(crate) fn tag(&self) -> u8 {
        match self {
            Verdict::Action(_) => ACTION,
            Verdict::Nothing => NOTHING,
            Verdict::Rejected(_) => REJECTED,
            Verdict::Failed(_) => FAILED,
            Verdict::Repeated => REPEATED,
            Verdict::Conflict => CONFLICT,
        }
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        match self {
            Verdict::Action(action) => put_sized(bytes, |bytes| action.encode(bytes)),
            Verdict::Rejected(rejection) => put_sized(bytes, |bytes| rejection.encode(bytes)),
            Verdict::Failed(failure) => put_sized(bytes, |bytes| failure.encode(bytes)),
            Verdict::Nothing | Verdict::Repeated | Verdict::Conflict => Ok(()),
        }
    }

    /// Decodes a verdict of the kind `tag`. `hold` moves a decoded action into its own or its batch's allocation.
    pub(crate) fn decode(
        tag: u8,
        reader: &mut Reader<'_>,
        hold: impl FnOnce(C::Action) -> SharedAction<C::Action>,
    ) -> Result<Self, BatchError> {
        Ok(match tag {
            ACTION => Verdict::Action(hold(payload(reader, "an action")?)),
            NOTHING => Verdict::Nothing,
            REJECTED => Verdict::Rejected(Arc::new(payload(reader, "a rejection")?)),
            FAILED => Verdict::Failed(Arc::new(payload(reader, "a failure")?)),
            REPEATED => Verdict::Repeated,
            CONFLICT => Verdict::Conflict,
            other => return Err(CodecError::invalid("the verdict of a call", other).into()),
        })
    }
}

fn payload<T: Payload>(reader: &mut Reader<'_>, what: &'static str) -> Result<T, BatchError> {
    let bytes = take_sized(reader, what)?;
    T::decode(bytes).map_err(|error| BatchError::Payload { what, error })
}
