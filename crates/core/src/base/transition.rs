//! The actions that put a room to sleep, load it again or replace it, and the rows in which sleeping rooms are kept.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::digest::Digest;
use crate::base::ids::Index;
use crate::base::payload_error::PayloadError;
use crate::base::pieces::{LargeRoom, PutState};
use crate::base::room::{ROOM_MARK, RoomName};

/// Starts an encoded [`Transition`], or an action with [parts](super::parts). It is the prefix of a room with an empty name,
/// which no other action has.
pub(super) const MARK: [u8; 2] = [ROOM_MARK, 0];

const SLEEP: u8 = 0;
const LOAD: u8 = 1;
const LOAD_CONVERTED: u8 = 2;
pub(super) const PARTS: u8 = 3;
const PUT: u8 = 4;

/// The clock by which a timer is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Clock {
    /// The time that the cluster has served.
    Elapsed,
    /// The time since 1970.
    Wall,
}

/// The time of a sleeping room's timer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Due {
    /// The clock.
    pub clock: Clock,
    /// The reading of that clock, in milliseconds, rounded up.
    pub at_ms: u64,
}

/// The events for which the leader loads a sleeping room without a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Alarms {
    /// The room's timer.
    pub timer: Option<Due>,
    /// Whether a user who opens a view must be recorded as present.
    pub tracks_presence: bool,
}

/// A sleeping room.
#[derive(Clone, PartialEq, Eq)]
pub struct Row {
    /// The room's state, as [`RoomAccess::save_room`](crate::RoomAccess::save_room) wrote it.
    pub bytes: Arc<[u8]>,
    /// The events that wake it.
    pub alarms: Alarms,
}

impl std::fmt::Debug for Row {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Row({} bytes, {:?})", self.bytes.len(), self.alarms)
    }
}

impl Row {
    /// The length of the encoded alarms.
    pub(crate) const HEAD_BYTES: usize = 10;

    fn head(&self) -> [u8; Row::HEAD_BYTES] {
        let Alarms { timer, tracks_presence } = self.alarms;
        let mut head = [0; Row::HEAD_BYTES];
        head[0] = u8::from(tracks_presence);
        head[1] = timer.map_or(0, |due| 1 + due.clock as u8);
        head[2..].copy_from_slice(&timer.map_or(0, |due| due.at_ms).to_le_bytes());
        head
    }

    /// Appends the alarms, and then the state without its length.
    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put(&self.head());
        bytes.put(&self.bytes);
    }

    /// Decodes the rest of `reader`.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Row, CodecError> {
        let tracks_presence = reader.flag("whether a room tracks presence")?;
        let clock = match reader.u8("the clock of a timer")? {
            0 => None,
            1 => Some(Clock::Elapsed),
            2 => Some(Clock::Wall),
            other => return Err(CodecError::invalid("the clock of a timer", other)),
        };
        let at_ms = reader.u64("the time of a timer")?;
        let alarms = Alarms { timer: clock.map(|clock| Due { clock, at_ms }), tracks_presence };
        Ok(Row { bytes: reader.take("a room's state", reader.left())?.into(), alarms })
    }

    pub(crate) fn digest(&self, room: &str) -> Digest {
        Digest::of_pieces([&[room.len() as u8][..], room.as_bytes(), &self.head(), &self.bytes])
    }
}

/// An action of the leader that moves a room out of the state or back into it, or replaces it. Each carries the room, so
/// applying it reads no disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transition {
    /// Removes the room from the state, and keeps it as this row.
    Sleep(Row),
    /// Deletes the room's row, and inserts the room into the state.
    Load {
        /// The row as it was kept.
        row: Row,
        /// If the row is older than an upgrade that converts rooms: the index of that upgrade, and the converted state.
        converted: Option<(Index, Arc<[u8]>)>,
    },
    /// Gives a room the state from an import. Unlike the others, this changes the room.
    Put {
        /// The new state, which is awake.
        state: PutState,
        /// The row that is deleted, if the room has slept.
        replaced: Option<Row>,
    },
}

impl Transition {
    /// Returns the state that is inserted, or `None` if the room leaves the state.
    #[must_use]
    pub fn loaded(&self) -> Option<&Arc<[u8]>> {
        match self {
            Transition::Sleep(_) => None,
            Transition::Load { row, converted } => Some(converted.as_ref().map_or(&row.bytes, |(_, bytes)| bytes)),
            Transition::Put { state, .. } => state.saved(),
        }
    }

    /// Returns the pieces of the state that is inserted, if it has travelled in pieces.
    #[must_use]
    pub fn large_room(&self) -> Option<&LargeRoom> {
        let Transition::Put { state: PutState::Gathered { room, .. }, .. } = self else { return None };
        room.get().map(|room| &**room)
    }

    /// Returns the row that is written or deleted.
    #[must_use]
    pub fn row(&self) -> Option<&Row> {
        match self {
            Transition::Sleep(row) | Transition::Load { row, .. } => Some(row),
            Transition::Put { replaced, .. } => replaced.as_ref(),
        }
    }

    /// Returns whether the room's own state changes.
    #[must_use]
    pub fn is_put(&self) -> bool {
        matches!(self, Transition::Put { .. })
    }

    /// Returns the key by which the action's JSON names it.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Transition::Sleep(_) => "asleep",
            Transition::Load { .. } => "loaded",
            Transition::Put { state: PutState::Removed, .. } => "removed",
            Transition::Put { .. } => "replaced",
        }
    }

    /// Returns the action's JSON, which omits the room's state.
    #[must_use]
    pub fn to_json(&self, room: Option<&RoomName>) -> Value {
        json!({"room": room.map(|room| &**room), self.name(): true})
    }

    /// Appends the whole action.
    pub fn encode(&self, room: &RoomName, bytes: &mut Vec<u8>) {
        bytes.put(&MARK);
        bytes.put_bytes(room.as_bytes());
        match self {
            Transition::Sleep(_) => bytes.put_u8(SLEEP),
            Transition::Load { converted: None, .. } => bytes.put_u8(LOAD),
            Transition::Load { converted: Some((index, state)), .. } => {
                bytes.put_u8(LOAD_CONVERTED);
                bytes.put_u64(index.0);
                bytes.put_bytes(state);
            }
            Transition::Put { state, replaced } => {
                bytes.put_u8(PUT);
                state.encode(bytes);
                bytes.put_u8(replaced.is_some().into());
            }
        }
        if let Some(row) = self.row() {
            row.encode(bytes);
        }
    }

    /// Decodes an action. Returns `None` if it is of another kind.
    ///
    /// # Errors
    /// Fails if the bytes start as a transition does, but are not one.
    #[inline]
    pub fn decode(bytes: &[u8]) -> Result<Option<(RoomName, Arc<Transition>)>, PayloadError> {
        let Some(bytes) = bytes.strip_prefix(&MARK) else { return Ok(None) };
        Transition::read(&mut Reader::new(bytes)).map(Some).map_err(PayloadError::new)
    }

    fn read(reader: &mut Reader<'_>) -> Result<(RoomName, Arc<Transition>), CodecError> {
        let room = RoomName::read(reader)?;
        let transition = match reader.u8("the kind of a transition")? {
            SLEEP => Transition::Sleep(Row::decode(reader)?),
            LOAD => Transition::Load { row: Row::decode(reader)?, converted: None },
            LOAD_CONVERTED => {
                let converted = (Index(reader.u64("the index of an upgrade")?), reader.bytes("a room's state")?.into());
                Transition::Load { row: Row::decode(reader)?, converted: Some(converted) }
            }
            PUT => {
                let state = PutState::decode(reader)?;
                let replaced = reader.flag("whether a room has slept")?.then(|| Row::decode(reader)).transpose()?;
                reader.clone().end()?;
                Transition::Put { state, replaced }
            }
            other => return Err(CodecError::invalid("the kind of a transition", other)),
        };
        Ok((room, Arc::new(transition)))
    }
}
