//! Messages between nodes, other than the Raft engine's, and their encoding.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::holds::Holds;
use conflux_core::ids::REQUEST_ID_BYTES_MAX;
use conflux_core::sleep::PutState;
use conflux_core::{
    BatchId, CallNumber, ChosenId, Digest, Incarnation, Index, NodeName, RoomName, SessionId, UserCall,
};

use crate::disk::EntryId;
use crate::member::Member;

pub(crate) const FOUNDERS_MAX: usize = 64;

/// Maximum length of the text that tells a node restarted from outdated data which votes or entries it lacks.
const WHY_BYTES_MAX: usize = 1024;

/// Identifies the container that a node runs, by version and code digest. Nodes that differ in these do not work
/// together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Source {
    pub(crate) version: u32,
    /// The digest of the container's code, if the container provides one.
    pub(crate) code: Digest,
}

/// Announces a node. Broadcast periodically by leaders and by nodes without a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) incarnation: Incarnation,
    pub(crate) source: Source,
    /// The id of the sender's cluster, or 0 for none.
    pub(crate) cluster: u64,
    /// Whether the sender leads that cluster, and so accepts join requests.
    pub(crate) leads: bool,
}

/// Describes the structure of the sender's container types. Sent to a node whose frames carry a different hash of that
/// structure, so that it can report the differences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TheirShape {
    pub(crate) source: Source,
    /// The encoded description of the types, or empty if it is too large.
    pub(crate) shape: Vec<u8>,
}

/// Proposes founding a cluster. The founder with the lowest name sends it to the others, which accept or refuse it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Propose {
    pub(crate) founders: BTreeSet<Member>,
    /// A random number that makes the proposal's id unique.
    pub(crate) nonce: u64,
    pub(crate) source: Source,
}

/// Asks the leader to admit the sender to its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Join {
    pub(crate) incarnation: Incarnation,
    pub(crate) source: Source,
}

/// The leader's answer to a [`Join`], other than a temporary refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Welcome {
    /// The node now belongs to the cluster with this id.
    In(u64),
    /// The node was permanently removed from the cluster, and cannot rejoin with its current data.
    Removed,
}

/// The status of a proposal to found a cluster, according to its proposer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    Waiting,
    Founded,
    /// The proposer abandoned the proposal, or has since lost its data and has no record of it.
    Gone,
}

/// A summary of a node's persistent Raft state, used to detect a restart from outdated data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The term of the node's vote.
    pub(crate) term: u64,
    pub(crate) last: Option<EntryId>,
    /// The last entry that the node knows to be committed.
    pub(crate) committed: Option<EntryId>,
}

/// Asks the other voters whether the sender still has all votes and entries that it acknowledged. A restarted node
/// sends it before it takes part in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Resume {
    pub(crate) incarnation: Incarnation,
    /// How often the sender has been started, as recorded on its disk.
    pub(crate) start: u64,
    /// A random number that distinguishes two runs of the sender that have the same `start`.
    pub(crate) opening: u64,
    pub(crate) extent: Extent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Resumed {
    /// The restarted node lacks nothing, as far as the responder knows. Holds the responder's own term and log
    /// position.
    Complete(Extent),
    /// The restarted node has an outdated copy of its data. Holds a description of what is missing.
    Older(String),
}

/// Tells a member that it runs on an outdated copy of its data. The leader sends it to a member that lacks entries it
/// had acknowledged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Older {
    /// The random id of the outdated data. A node that already gave up its vote has a new id, and ignores the report.
    pub(crate) incarnation: Incarnation,
    pub(crate) why: String,
}

/// Consecutively numbered calls from one node (their origin) to the leader. Methods are encoded, unless the origin is
/// the leader itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Calls<M = Bytes> {
    pub(crate) session: SessionId,
    /// If set, asks the leader to start tracking this sequence of calls (the session), and holds how long the cluster
    /// had served at the sender's state. `None` once the sender has seen the session in its log.
    pub(crate) open: Option<Duration>,
    pub(crate) floor: CallNumber,
    /// The number of the first of `calls`.
    pub(crate) first: CallNumber,
    pub(crate) calls: Vec<SentCall<M>>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SentCall<M = Bytes> {
    /// A call to run.
    Run {
        method: M,
        chosen: Option<Box<ChosenId>>,
        /// The cluster time at which the caller first tried this call, if the caller gave one.
        first_try: Option<Duration>,
        /// Whether the sender wants the leader's decision before the commit.
        predict: bool,
        /// The details of the end user who made the call; `None` for a call by the operator or the program itself.
        user: Option<Box<UserCall>>,
    },
    /// A placeholder for a call that the sender abandoned. It keeps the call numbers contiguous.
    Void,
}

/// Asks a node to resend its calls from number `next`. The leader sends it when it finds a gap in the numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Expect {
    pub(crate) session: SessionId,
    pub(crate) next: CallNumber,
}

/// Reports that calls are committed. The leader sends it to a node that resends them because its own log is behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DecidedCalls {
    pub(crate) session: SessionId,
    pub(crate) first: CallNumber,
    /// The index at which each call from `first` on was decided. `None` for a call that was skipped or had a request id
    /// conflict.
    pub(crate) places: Vec<Option<Index>>,
}

/// Names some calls of a session, as [`kind::POSTPONED`] or [`kind::WITHDRAWN`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedCalls {
    pub(crate) session: SessionId,
    pub(crate) numbers: Vec<CallNumber>,
}

/// Reports that the next batch logs calls as void, because they need a held room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HeldNotice {
    pub(crate) calls: NamedCalls,
    pub(crate) room: RoomName,
    /// The id of the hold.
    pub(crate) hold: String,
}

/// The leader's decision on one call, sent before the commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Predicted {
    pub(crate) session: SessionId,
    pub(crate) number: CallNumber,
    pub(crate) verdict: Vec<u8>,
}

/// A point in the history at which replicas compare their state digests: just before `batch`, at `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Checkpoint {
    pub(crate) batch: BatchId,
    pub(crate) index: Index,
}

/// The digest of the sender's state at a comparison point. Broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Compared {
    pub(crate) incarnation: Incarnation,
    pub(crate) place: Checkpoint,
    pub(crate) digest: Digest,
}

/// Asks the leader for its state, because the sender's state diverged.
///
/// Broadcast as [`kind::RESHAPED`], it instead asks the replicas to compare their state digests, because the sender
/// converted its state to changed types.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateWanted {
    pub(crate) incarnation: Incarnation,
}

/// Asks the leader to transfer leadership to another voter. Resent to the next leader if there is no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct HandOver {
    /// The term of the addressed leader. A later term means that the first request already succeeded.
    pub(crate) term: u64,
    /// The new leader, or `None` for any eligible voter.
    pub(crate) to: Option<NodeName>,
}

pub(crate) const HOLD_IS_LOST: &str = "the hold of this import was released, or taken by another import";

/// Asks the leader to replace or remove some rooms for an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PutRooms {
    /// The digest of the import, which must hold the rooms.
    pub(crate) import: Digest,
    /// The code for which the rooms were converted.
    pub(crate) code: Digest,
    pub(crate) rooms: Vec<(RoomName, PutState)>,
}

impl PutRooms {
    /// Checks that the rooms may be put into a cluster with these `holds` and this running `code`.
    pub(crate) fn check(&self, holds: &Holds, code: Digest) -> Result<(), String> {
        let hold = holds.of_import(self.import).ok_or(HOLD_IS_LOST)?;
        let mut seen = BTreeSet::new();
        if let Some((room, _)) = self.rooms.iter().find(|(room, _)| !hold.scope.contains(room) || !seen.insert(room)) {
            return Err(format!("the room {room:?} is outside the hold of this import, or is put twice"));
        }
        let lacks_pieces = |state: &PutState| matches!(state, PutState::Gathered { digest, .. } if holds.large_room(*digest).is_none());
        if let Some((room, _)) = self.rooms.iter().find(|(_, state)| lacks_pieces(state)) {
            return Err(format!("a piece of the room {room:?} is missing: is the same import running twice?"));
        }
        if code == self.code { Ok(()) } else { Err("the cluster was upgraded during the import".into()) }
    }
}

impl Message for PutRooms {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_digest(self.import);
        bytes.put_digest(self.code);
        bytes.put_varint(self.rooms.len() as u64);
        for (room, state) in &self.rooms {
            bytes.put_bytes(room.as_bytes());
            state.encode(bytes);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let import = reader.digest("an import")?;
        let code = reader.digest("a container's code")?;
        let mut rooms = Vec::new();
        for _ in 0..reader.count("the rooms of an import", 3)? {
            let room = RoomName::read(reader)?;
            rooms.push((room, PutState::decode(reader)?));
        }
        Ok(PutRooms { import, code, rooms })
    }
}

pub(crate) trait Message: Sized {
    fn write(&self, bytes: &mut Vec<u8>);

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError>;

    fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(64);
        self.write(&mut bytes);
        bytes.into()
    }

    fn decode(body: &[u8]) -> Result<Self, CodecError> {
        whole(body, Self::read)
    }
}

fn whole<T>(body: &[u8], read: impl FnOnce(&mut Reader<'_>) -> Result<T, CodecError>) -> Result<T, CodecError> {
    let mut reader = Reader::new(body);
    let message = read(&mut reader)?;
    reader.end()?;
    Ok(message)
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} with code {}", self.version, self.code)
    }
}

impl Message for Source {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u32(self.version);
        bytes.put_digest(self.code);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(Source { version: reader.u32("a container's version")?, code: reader.digest("a container's code")? })
    }
}

impl Message for Hello {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.incarnation.0);
        self.source.write(bytes);
        bytes.put_u64(self.cluster);
        bytes.put_u8(u8::from(self.leads));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let incarnation = Incarnation(reader.u64("an incarnation")?);
        let source = Source::read(reader)?;
        Ok(Hello { incarnation, source, cluster: reader.u64("a cluster id")?, leads: reader.flag("a leadership")? })
    }
}

impl Message for TheirShape {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.source.write(bytes);
        bytes.put_bytes(&self.shape);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(TheirShape { source: Source::read(reader)?, shape: reader.bytes("a shape")?.to_vec() })
    }
}

impl Message for HandOver {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.term);
        bytes.put_u8(u8::from(self.to.is_some()));
        if let Some(to) = &self.to {
            bytes.put_bytes(to.as_bytes());
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let term = reader.u64("a term")?;
        let to = if reader.flag("whether a successor is named")? { Some(reader.node_name()?) } else { None };
        Ok(HandOver { term, to })
    }
}

impl Message for Compared {
    fn write(&self, bytes: &mut Vec<u8>) {
        let Compared { incarnation, place: Checkpoint { batch, index }, digest } = self;
        bytes.put_u64(incarnation.0);
        bytes.put_batch_id(*batch);
        bytes.put_u64(index.0);
        bytes.put_digest(*digest);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let incarnation = Incarnation(reader.u64("an incarnation")?);
        let place = Checkpoint { batch: reader.batch_id()?, index: Index(reader.u64("an index")?) };
        Ok(Compared { incarnation, place, digest: reader.digest("the digest of a state")? })
    }
}

/// The answer to [`kind::DIGEST_AT`].
impl Message for Digest {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_digest(*self);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        reader.digest("the digest of a state")
    }
}

impl Message for StateWanted {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.incarnation.0);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(StateWanted { incarnation: Incarnation(reader.u64("an incarnation")?) })
    }
}

impl Propose {
    /// Returns the id of the proposal, which becomes the id of the cluster.
    pub(crate) fn id(&self) -> u64 {
        // 0 stands for no cluster.
        (Digest::of_bytes(&self.encode()).0 as u64).max(1)
    }
}

impl Message for Propose {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.nonce);
        self.source.write(bytes);
        bytes.put_varint(self.founders.len() as u64);
        for founder in &self.founders {
            bytes.put_bytes(founder.name.as_bytes());
            bytes.put_u64(founder.incarnation.0);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let nonce = reader.u64("a nonce")?;
        let source = Source::read(reader)?;
        let count = reader.count("the founders", 10)?;
        if count > FOUNDERS_MAX {
            return Err(CodecError::invalid("the founders", count));
        }
        let mut founders = BTreeSet::new();
        for _ in 0..count {
            let name = reader.node_name()?;
            founders.insert(Member { name, incarnation: Incarnation(reader.u64("an incarnation")?) });
        }
        Ok(Propose { founders, nonce, source })
    }
}

impl Message for Join {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.incarnation.0);
        self.source.write(bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let incarnation = Incarnation(reader.u64("an incarnation")?);
        Ok(Join { incarnation, source: Source::read(reader)? })
    }
}

impl Message for Extent {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.term);
        for id in [self.last, self.committed] {
            bytes.put_u8(u8::from(id.is_some()));
            if let Some(EntryId { term, index }) = id {
                bytes.put_u64(term);
                bytes.put_u64(index);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let term = reader.u64("a term")?;
        let mut id = || match reader.flag("whether there is an entry")? {
            true => Ok(Some(EntryId { term: reader.u64("a term")?, index: reader.u64("an index")? })),
            false => Ok(None),
        };
        Ok(Extent { term, last: id()?, committed: id()? })
    }
}

impl Message for Resume {
    fn write(&self, bytes: &mut Vec<u8>) {
        for number in [self.incarnation.0, self.start, self.opening] {
            bytes.put_u64(number);
        }
        self.extent.write(bytes);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let incarnation = Incarnation(reader.u64("an incarnation")?);
        let start = reader.u64("a count of starts")?;
        let opening = reader.u64("the number of a start")?;
        Ok(Resume { incarnation, start, opening, extent: Extent::read(reader)? })
    }
}

impl Message for Resumed {
    fn write(&self, bytes: &mut Vec<u8>) {
        match self {
            Resumed::Complete(extent) => {
                bytes.put_u8(0);
                extent.write(bytes);
            }
            Resumed::Older(why) => {
                bytes.put_u8(1);
                bytes.put_bytes(why.as_bytes());
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        match reader.u8("an answer")? {
            0 => Extent::read(reader).map(Resumed::Complete),
            1 => Ok(Resumed::Older(reader.text("what is missing", WHY_BYTES_MAX)?.to_owned())),
            other => Err(CodecError::invalid("an answer", other)),
        }
    }
}

impl Older {
    pub(crate) fn encode(&self) -> Bytes {
        Message::encode(self)
    }
}

impl Message for Older {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(self.incarnation.0);
        bytes.put_bytes(self.why.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let incarnation = Incarnation(reader.u64("an incarnation")?);
        Ok(Older { incarnation, why: reader.text("what is missing", WHY_BYTES_MAX)?.to_owned() })
    }
}

/// The id of a cluster or founding proposal: the body of [`kind::IS_ON`], and of the answer that accepts a proposal. It
/// is also the answer to [`kind::CLOCK`].
impl Message for u64 {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u64(*self);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        reader.u64("an id")
    }
}

impl Message for Welcome {
    fn write(&self, bytes: &mut Vec<u8>) {
        match self {
            Welcome::In(cluster) => cluster.write(bytes),
            // No cluster has this id.
            Welcome::Removed => bytes.put_u64(0),
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        Ok(match u64::read(reader)? {
            0 => Welcome::Removed,
            cluster => Welcome::In(cluster),
        })
    }
}

impl Message for Standing {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_u8(match self {
            Standing::Waiting => 0,
            Standing::Founded => 1,
            Standing::Gone => 2,
        });
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        match reader.u8("a standing")? {
            0 => Ok(Standing::Waiting),
            1 => Ok(Standing::Founded),
            2 => Ok(Standing::Gone),
            other => Err(CodecError::invalid("a standing", other)),
        }
    }
}

const VOID: u8 = 1;
const HAS_ID: u8 = 2;
const PREDICT: u8 = 4;
const HAS_FIRST_TRY: u8 = 8;
/// The flag that marks an encoded call as an end user's.
const HAS_USER: u8 = 16;

impl Calls {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::with_capacity(64 + self.calls.len() * 48);
        bytes.put_session_id(&self.session);
        bytes.put_u8(u8::from(self.open.is_some()));
        if let Some(as_of) = self.open {
            bytes.put_u64(as_of.as_nanos() as u64);
        }
        bytes.put_varint(self.floor.0);
        bytes.put_varint(self.first.0);
        bytes.put_varint(self.calls.len() as u64);
        for call in &self.calls {
            match call {
                SentCall::Void => bytes.put_u8(VOID),
                SentCall::Run { method, chosen, first_try, predict, user } => {
                    let has_user = if user.is_some() { HAS_USER } else { 0 };
                    let has_id = if chosen.is_some() { HAS_ID } else { 0 };
                    let has_first_try = if first_try.is_some() { HAS_FIRST_TRY } else { 0 };
                    bytes.put_u8(has_id | has_first_try | has_user | if *predict { PREDICT } else { 0 });
                    if let Some(first_try) = first_try {
                        bytes.put_u64(first_try.as_nanos() as u64);
                    }
                    if let Some(ChosenId { id, call }) = chosen.as_deref() {
                        bytes.put_bytes(id.as_bytes());
                        bytes.put_digest(*call);
                    }
                    if let Some(user) = user {
                        user.encode(&mut bytes);
                    }
                    bytes.put_bytes(method);
                }
            }
        }
        bytes.into()
    }

    pub(crate) fn decode(body: &Bytes) -> Result<Self, CodecError> {
        whole(body, |reader| {
            let session = reader.session_id()?;
            let open = reader.flag("whether to open")?.then(|| reader.u64("an elapsed time")).transpose()?;
            let floor = CallNumber(reader.varint("a floor")?);
            let first = CallNumber(reader.varint("a call's number")?);
            let count = reader.count("the calls", 1)?;
            if floor > first || first.0.checked_add(count as u64).is_none() {
                return Err(CodecError::invalid("a call's number", first.0));
            }
            let calls = (0..count).map(|_| SentCall::decode(reader, body)).collect::<Result<_, _>>()?;
            Ok(Calls { session, open: open.map(Duration::from_nanos), floor, first, calls })
        })
    }
}

impl SentCall {
    fn decode(reader: &mut Reader<'_>, body: &Bytes) -> Result<Self, CodecError> {
        let flags = reader.u8("the kind of a call")?;
        if flags == VOID {
            return Ok(SentCall::Void);
        }
        if flags & !(HAS_ID | PREDICT | HAS_FIRST_TRY | HAS_USER) != 0 {
            return Err(CodecError::invalid("the kind of a call", flags));
        }
        let has_first_try = flags & HAS_FIRST_TRY != 0;
        let first_try = has_first_try.then(|| reader.u64("the time of a first try")).transpose()?;
        let chosen = if flags & HAS_ID == 0 {
            None
        } else {
            let id: Arc<str> = reader.text("a request id", REQUEST_ID_BYTES_MAX)?.into();
            Some(Box::new(ChosenId { id, call: reader.digest("the call of a request id")? }))
        };
        let user = (flags & HAS_USER != 0).then(|| UserCall::decode(reader).map(Box::new)).transpose()?;
        let method = body.slice_ref(reader.bytes("a method")?);
        let first_try = first_try.map(Duration::from_nanos);
        let predict = flags & PREDICT != 0;
        Ok(SentCall::Run { method, chosen, first_try, predict, user })
    }
}

impl Message for Expect {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_session_id(&self.session);
        bytes.put_varint(self.next.0);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let session = reader.session_id()?;
        Ok(Expect { session, next: CallNumber(reader.varint("a call's number")?) })
    }
}

impl Message for HeldNotice {
    fn write(&self, bytes: &mut Vec<u8>) {
        self.calls.write(bytes);
        bytes.put_bytes(self.room.as_bytes());
        bytes.put_bytes(self.hold.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let calls = NamedCalls::read(reader)?;
        let room = RoomName::new(reader.text("a held room", 1024)?);
        let room = room.map_err(|error| CodecError::invalid("a held room", error))?;
        Ok(HeldNotice { calls, room, hold: reader.text("the id of a hold", 64)?.into() })
    }
}

impl Message for NamedCalls {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_session_id(&self.session);
        bytes.put_varint(self.numbers.len() as u64);
        for number in &self.numbers {
            bytes.put_varint(number.0);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let session = reader.session_id()?;
        let numbers = (0..reader.count("the named calls", 1)?).map(|_| reader.varint("a call's number"));
        Ok(NamedCalls { session, numbers: numbers.map(|number| number.map(CallNumber)).collect::<Result<_, _>>()? })
    }
}

impl Message for DecidedCalls {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_session_id(&self.session);
        bytes.put_varint(self.first.0);
        bytes.put_varint(self.places.len() as u64);
        for place in &self.places {
            // Encode `None` as 0, and an index as its value plus 1.
            bytes.put_varint(place.map_or(0, |place| place.0.saturating_add(1)));
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let session = reader.session_id()?;
        let first = CallNumber(reader.varint("a call's number")?);
        let count = reader.count("the places of calls", 1)?;
        if first.0.checked_add(count as u64).is_none() {
            return Err(CodecError::invalid("a call's number", first.0));
        }
        let places =
            (0..count).map(|_| Ok(reader.varint("a place")?.checked_sub(1).map(Index))).collect::<Result<_, _>>()?;
        Ok(DecidedCalls { session, first, places })
    }
}

impl Message for Predicted {
    fn write(&self, bytes: &mut Vec<u8>) {
        bytes.put_session_id(&self.session);
        bytes.put_varint(self.number.0);
        bytes.put_bytes(&self.verdict);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, CodecError> {
        let session = reader.session_id()?;
        let number = CallNumber(reader.varint("a call's number")?);
        Ok(Predicted { session, number, verdict: reader.bytes("a verdict")?.to_vec() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn calls_round_trip() {
        let session = SessionId { node: "a".into(), incarnation: Incarnation(3), number: 1 };
        let calls = Calls {
            session,
            open: Some(Duration::from_secs(3)),
            floor: CallNumber(4),
            first: CallNumber(6),
            calls: vec![
                SentCall::Void,
                SentCall::Run {
                    method: Bytes::from_static(b"m"),
                    chosen: None,
                    first_try: None,
                    predict: true,
                    user: None,
                },
                SentCall::Run {
                    method: Bytes::new(),
                    chosen: Some(Box::new(ChosenId { id: "order".into(), call: Digest(9) })),
                    first_try: Some(Duration::from_millis(7)),
                    predict: false,
                    user: Some(Box::new(UserCall {
                        requester: conflux_core::Caller::new("u1").ok().into(),
                        oldest_open: Some(7),
                        source: conflux_core::CallSource::Address(9),
                        ..UserCall::default()
                    })),
                },
            ],
        };
        let bytes = calls.encode();
        assert_eq!(Calls::decode(&bytes).as_ref(), Ok(&calls));
    }

    fn is_read_back<M: Message + fmt::Debug + PartialEq>(message: M) {
        assert_eq!(M::decode(&message.encode()), Ok(message));
    }

    #[test]
    fn messages_round_trip() {
        let session = SessionId { node: "b".into(), incarnation: Incarnation(3), number: 1 };
        let places = vec![Some(Index(300)), None, Some(Index(0))];
        is_read_back(DecidedCalls { session, first: CallNumber(7), places });
        let incarnation = Incarnation(1);
        let source = Source { version: 2, code: Digest(9) };
        is_read_back(Hello { incarnation, source, cluster: 4, leads: true });
        is_read_back(TheirShape { source, shape: vec![1, 2] });
        is_read_back(Join { incarnation, source });
        let extent = Extent { term: 3, last: Some(EntryId { term: 2, index: 9 }), committed: None };
        is_read_back(Resume { incarnation, start: 2, opening: 3, extent });
        is_read_back(Resumed::Complete(extent));
        is_read_back(Resumed::Older("its vote".into()));
        is_read_back(Older { incarnation, why: "an entry".into() });
        is_read_back(HandOver { term: 7, to: None });
        is_read_back(HandOver { term: 7, to: Some("b".into()) });
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_cause_no_panic(bytes: Vec<u8>) {
            let bytes = Bytes::from(bytes);
            let _ = Hello::decode(&bytes);
            let _ = TheirShape::decode(&bytes);
            let _ = Propose::decode(&bytes);
            let _ = Join::decode(&bytes);
            let _ = Welcome::decode(&bytes);
            let _ = Standing::decode(&bytes);
            let _ = Calls::decode(&bytes);
            let _ = Expect::decode(&bytes);
            let _ = (NamedCalls::decode(&bytes), HeldNotice::decode(&bytes));
            let _ = Predicted::decode(&bytes);
            let _ = DecidedCalls::decode(&bytes);
            let _ = HandOver::decode(&bytes);
            let _ = Resume::decode(&bytes);
            let _ = Resumed::decode(&bytes);
            let _ = Older::decode(&bytes);
            let _ = PutRooms::decode(&bytes);
        }
    }
}
