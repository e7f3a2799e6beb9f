//! The states of all rooms.

use std::any::Any;
use std::fmt;
use std::io::{Read, Write};
use std::sync::{Arc, OnceLock};

use imbl::OrdMap;
use imbl::ordmap::DiffItem;
use serde_json::Value;
use xxhash_rust::xxh3::Xxh3;

use crate::api::room_access::{mark_saved, without_mark};
use crate::api::room_kind::{self, RoomKind};
use crate::base::codec::{Reader, Writer};
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::payload_error::PayloadError;
use crate::base::reach::ReachError;
use crate::base::room::{RoomName, UnknownKind};
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;
use crate::value::payload::Payload;

/// The states of all rooms that are awake, by name. Cloning takes constant time, and clones share their unchanged rooms.
pub struct RoomStates<S> {
    rooms: OrdMap<RoomName, Arc<RoomEntry<S>>>,
    /// `None` in a value that was decoded without its container.
    initial: Option<Arc<Initial<S>>>,
}

/// The states of the rooms that do not exist.
pub(super) struct Initial<S> {
    pub(super) kinds: Vec<RoomKind>,
    /// One for each kind, or one for all rooms.
    pub(super) states: Vec<S>,
}

impl<S> Initial<S> {
    /// Returns the position of a room's kind, which is 0 if there are no kinds.
    pub(super) fn position(&self, room: &str) -> Result<usize, UnknownKind> {
        if self.kinds.is_empty() { Ok(0) } else { room_kind::locate(&self.kinds, room) }
    }

    pub(super) fn of(&self, room: &str) -> Result<&S, UnknownKind> {
        Ok(&self.states[self.position(room)?])
    }
}

/// The state of one room that is awake.
struct RoomEntry<S> {
    state: S,
    /// The cached result of [`Payload::extent`], so that the leader's depth check only visits changed rooms.
    extent: OnceLock<Option<(usize, usize)>>,
}

impl<S> RoomEntry<S> {
    fn new(state: S) -> Arc<RoomEntry<S>> {
        Arc::new(RoomEntry { state, extent: OnceLock::new() })
    }
}

impl<S: Clone> Clone for RoomEntry<S> {
    fn clone(&self) -> Self {
        RoomEntry { state: self.state.clone(), extent: OnceLock::new() }
    }
}

/// An entry equals only itself. A change copies an entry that two states share, so equal entries have the same state.
impl<S> PartialEq for RoomEntry<S> {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl<S> Clone for RoomStates<S> {
    fn clone(&self) -> Self {
        RoomStates { rooms: self.rooms.clone(), initial: self.initial.clone() }
    }
}

impl<S> RoomStates<S> {
    pub(super) fn new(initial: Option<Arc<Initial<S>>>) -> RoomStates<S> {
        RoomStates { rooms: OrdMap::new(), initial }
    }

    /// Returns the state of a room, or `None` if the room does not exist or sleeps.
    #[must_use]
    pub fn get(&self, room: &str) -> Option<&S> {
        self.rooms.get(room).map(|room| &room.state)
    }

    /// Returns the number of rooms.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rooms.len()
    }

    /// Returns whether there are no rooms.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.rooms.is_empty()
    }

    /// Iterates over the rooms in the order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&RoomName, &S)> {
        self.rooms.iter().map(|(name, room)| (name, &room.state))
    }

    pub(super) fn get_or_initial(&self, room: &str) -> Option<&S> {
        self.get(room).or_else(|| self.initial.as_ref()?.of(room).ok())
    }

    /// Returns the rooms that the two states do not share, in a time that is proportional to their number.
    pub(super) fn changed_since(&self, earlier: &Self) -> Vec<RoomName> {
        let names = earlier.rooms.diff(&self.rooms).map(|change| match change {
            DiffItem::Add(name, _) | DiffItem::Update { new: (name, _), .. } => name.clone(),
            DiffItem::Remove(name, _) => name.clone(),
        });
        names.collect()
    }

    pub(super) fn merged(&self, more: &Self) -> Self {
        let mut merged = self.clone();
        merged.rooms.extend(more.rooms.iter().map(|(name, room)| (name.clone(), room.clone())));
        merged
    }

    pub(super) fn remove(&mut self, room: &RoomName) {
        self.rooms.remove(room);
    }

    pub(super) fn insert(&mut self, room: &RoomName, state: S) {
        self.rooms.insert(room.clone(), RoomEntry::new(state));
    }

    /// Converts each room's state. A failure names its room.
    pub(super) fn try_map(&self, mut convert: impl FnMut(&S) -> Result<S, Failure>) -> Result<Self, Failure> {
        self.try_sort(|name, state| Ok(Some((name.clone(), convert(state)?))))
    }

    /// Like [`try_map`](Self::try_map), but `convert` may also rename or drop a room.
    pub(super) fn try_sort(
        &self,
        mut convert: impl FnMut(&RoomName, &S) -> Result<Option<(RoomName, S)>, Failure>,
    ) -> Result<Self, Failure> {
        let mut converted = RoomStates::new(self.initial.clone());
        for (name, state) in self.iter() {
            let named =
                |failure: Failure| Failure { message: format!("room {name:?}: {}", failure.message), ..failure };
            let Some((name, state)) = convert(name, state).map_err(named)? else { continue };
            if converted.rooms.insert(name.clone(), RoomEntry::new(state)).is_some() {
                return Err(named(Failure { message: format!("another room gets the name {name:?}, too"), at: None }));
            }
        }
        Ok(converted)
    }

    pub(super) fn with_initial(self, initial: &Arc<Initial<S>>) -> Self {
        RoomStates { initial: Some(initial.clone()), ..self }
    }

    /// Writes the mark, then each room's name and bytes with their lengths. Returns the digest of all rooms.
    pub(super) fn write_by(
        &self,
        output: &mut dyn Write,
        write: impl Fn(&S, &mut Vec<u8>) -> Result<Digest, PayloadError>,
    ) -> Result<Digest, PayloadError> {
        mark_saved(output, true)?;
        let mut hasher = Xxh3::new();
        let mut head = Vec::new();
        let mut bytes = Vec::new();
        for (name, state) in self.iter() {
            head.clear();
            bytes.clear();
            head.put_bytes(name.as_bytes());
            hasher.update(&head);
            hasher.update(&write(state, &mut bytes)?.0.to_le_bytes());
            head.put_varint(bytes.len() as u64);
            output.write_all(&head).and_then(|()| output.write_all(&bytes)).map_err(PayloadError::new)?;
        }
        Ok(Digest(hasher.digest128()))
    }

    /// Reads what [`write_by`](Self::write_by) wrote.
    pub(super) fn read_by(
        input: &mut dyn Read,
        read: impl Fn(&RoomName, &[u8]) -> Result<S, PayloadError>,
    ) -> Result<Self, PayloadError> {
        let mut bytes = Vec::new();
        input.read_to_end(&mut bytes).map_err(PayloadError::new)?;
        let mut reader = Reader::new(without_mark(&bytes, true)?);
        let mut states = RoomStates::new(None);
        while reader.left() > 0 {
            let name = RoomName::read(&mut reader).map_err(PayloadError::new)?;
            let state = read(&name, reader.bytes("a room").map_err(PayloadError::new)?);
            let state = state.map_err(|error| PayloadError::new(format!("room {name:?}: {error}")))?;
            states.rooms.insert(name, RoomEntry::new(state));
        }
        Ok(states)
    }
}

impl<S: Payload> RoomStates<S> {
    /// Returns a room's state for a method or a view of another room.
    pub(super) fn find<'a>(&'a self, room: &str) -> Result<&'a dyn Any, ReachError> {
        let state = match self.get(room) {
            Some(state) => state,
            None => self.initial.as_ref().ok_or(ReachError::WithoutContainer)?.of(room)?,
        };
        Ok(S::readable(state))
    }
}

impl<S: Clone> RoomStates<S> {
    /// Returns a room's state for a change. A room that does not exist is created from `initial`.
    pub(super) fn get_mut(&mut self, room: &RoomName, initial: &S) -> &mut S {
        let room = Arc::make_mut(self.rooms.entry(room.clone()).or_insert_with(|| RoomEntry::new(initial.clone())));
        room.extent.take();
        &mut room.state
    }
}

impl<S: fmt::Debug> fmt::Debug for RoomStates<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<S: Payload> Payload for RoomStates<S> {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.write(bytes).map(drop)
    }

    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.write_by(output, |state, bytes| state.write(bytes))
    }

    fn decode(mut bytes: &[u8]) -> Result<Self, PayloadError> {
        RoomStates::read_by(&mut bytes, |_, bytes| S::decode(bytes))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        let rooms = self.iter().map(|(name, state)| Ok((name.to_string(), state.to_json()?)));
        rooms.collect::<Result<_, PayloadError>>().map(Value::Object)
    }

    fn write_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        text.push(b'{');
        for (nth, (name, state)) in self.iter().enumerate() {
            text.extend((nth > 0).then_some(b','));
            serde_json::to_writer(&mut *text, &**name).map_err(PayloadError::new)?;
            text.push(b':');
            state.write_json(text)?;
        }
        text.push(b'}');
        Ok(())
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        self.write_by(&mut std::io::sink(), |state, _| state.digest())
    }

    fn shape() -> Shape {
        S::shape()
    }

    fn extent(&self, levels_max: usize) -> Option<(usize, usize)> {
        self.rooms.values().try_fold((0, 0), |(levels, values), room| {
            let (own_levels, own_values) = (*room.extent.get_or_init(|| room.state.extent(levels_max)))?;
            Some((own_levels.max(levels), values + own_values))
        })
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
        Err(CallError::Arguments { name: name.into(), message: "a state is made by reducing, not by a call".into() })
    }
}
