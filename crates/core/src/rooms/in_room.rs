//! Calls and actions that belong to a room.

use std::fmt;
use std::sync::Arc;

use serde_json::{Value, json};

use crate::api::room_access::REMOVAL;
use crate::base::digest::Digest;
use crate::base::parts;
use crate::base::payload_error::PayloadError;
use crate::base::room::RoomName;
use crate::base::transition::Transition;
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;
use crate::value::payload::{CallName, Payload};

/// A method or action of one room. See [`Rooms`](crate::Rooms).
#[derive(Clone, PartialEq, Eq)]
pub struct InRoom<T> {
    /// `None` only for a method that was built from its name, and is not assigned to a room yet.
    pub(super) room: Option<RoomName>,
    /// `None` for the removal of the room, for a transition, and for an action with parts.
    pub(super) value: Option<T>,
    pub(super) transition: Option<Arc<Transition>>,
    pub(super) parts: Box<[InRoom<T>]>,
}

impl<T> InRoom<T> {
    /// Assigns a method to a room.
    pub fn new(room: &RoomName, method: T) -> InRoom<T> {
        InRoom::of(Some(room.clone()), Some(method))
    }

    pub(super) fn of(room: Option<RoomName>, value: Option<T>) -> InRoom<T> {
        InRoom { room, value, transition: None, parts: Box::default() }
    }

    /// Returns the action of a call in `room` that has changed other rooms.
    pub(super) fn of_parts(room: Option<RoomName>, parts: Vec<InRoom<T>>) -> InRoom<T> {
        InRoom { parts: parts.into(), ..InRoom::of(room, None) }
    }

    /// Returns the call that removes a room, even if it has not ended or has open effects.
    #[must_use]
    pub fn removal(room: &RoomName) -> InRoom<T> {
        InRoom::of(Some(room.clone()), None)
    }

    /// Returns the room of the call. Every action has one.
    pub fn room(&self) -> Option<&RoomName> {
        self.room.as_ref()
    }

    /// Returns the method or action, or `None` if this removes the room, [replaces](Self::is_replacement) it, puts it to sleep
    /// or loads it. For an action
    /// with [parts](Self::parts), returns the one in the room of the call, if there is one.
    pub fn value(&self) -> Option<&T> {
        self.value.as_ref().or_else(|| self.parts.iter().find(|part| part.room == self.room)?.value.as_ref())
    }

    /// Returns an action for each room that a call has changed, if it has changed another one by
    /// [`also`](crate::Context::also). Otherwise there are none.
    pub fn parts(&self) -> &[InRoom<T>] {
        &self.parts
    }

    /// Returns whether this action only puts the room to sleep or loads it, which leaves the room's own state unchanged.
    pub fn is_transition(&self) -> bool {
        self.transition.as_ref().is_some_and(|transition| !transition.is_put())
    }

    /// Returns whether an import has given the room another state. The action then has no value.
    pub fn is_replacement(&self) -> bool {
        self.transition.as_ref().is_some_and(|transition| transition.is_put() && transition.loaded().is_some())
    }

    /// Appends everything but the value.
    fn encode_head(&self, bytes: &mut Vec<u8>) {
        match (&self.room, &self.transition) {
            (Some(room), Some(transition)) => transition.encode(room, bytes),
            (Some(room), None) => room.encode_prefix(bytes),
            (None, _) => {}
        }
    }

    /// Combines the room with the digest of the value.
    pub(super) fn digest_by(
        &self,
        digest: impl Fn(&T) -> Result<Digest, PayloadError>,
    ) -> Result<Digest, PayloadError> {
        let mut bytes = Vec::with_capacity(64);
        self.encode_head(&mut bytes);
        bytes.extend(self.value.as_ref().map(&digest).transpose()?.into_iter().flat_map(|it| it.0.to_le_bytes()));
        for part in &self.parts {
            part.encode_head(&mut bytes);
            bytes.extend(part.value.as_ref().map(&digest).transpose()?.into_iter().flat_map(|it| it.0.to_le_bytes()));
        }
        Ok(Digest::of_bytes(&bytes))
    }
}

impl<T: fmt::Debug> fmt::Debug for InRoom<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.value {
            Some(value) => value.fmt(f)?,
            None if !self.parts.is_empty() => self.parts.fmt(f)?,
            None => f.write_str(self.transition.as_ref().map_or("removal", |it| it.name()))?,
        }
        self.room.iter().try_for_each(|room| write!(f, " in {room:?}"))
    }
}

impl<T: Payload> Payload for InRoom<T> {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        if let (Some(room), [_, ..]) = (&self.room, &*self.parts) {
            return parts::encode((room, &self.parts), Self::encode, bytes);
        }
        self.encode_head(bytes);
        self.value.iter().try_for_each(|value| value.encode(bytes))
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        if let Some((room, parts)) = parts::decode(bytes, Self::decode)? {
            return Ok(InRoom::of_parts(Some(room), parts));
        }
        if let Some((room, transition)) = Transition::decode(bytes)? {
            return Ok(InRoom { transition: Some(transition), ..InRoom::removal(&room) });
        }
        let (room, rest) = RoomName::decode_prefix(bytes)?;
        let value = if room.is_some() && rest.is_empty() { None } else { Some(T::decode(rest)?) };
        Ok(InRoom::of(room, value))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        let room = self.room.as_deref();
        Ok(match (&self.value, &self.transition) {
            (Some(value), _) => json!({"room": room, "action": value.to_json()?}),
            (None, Some(transition)) => transition.to_json(self.room()),
            (None, None) if self.parts.is_empty() => json!({"room": room, "removed": true}),
            (None, None) => {
                parts::to_json(self.room(), self.parts.iter().map(Self::to_json).collect::<Result<_, _>>()?)
            }
        })
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        self.digest_by(T::digest)
    }

    fn variants() -> Vec<String> {
        T::variants()
    }

    fn shape() -> Shape {
        T::shape()
    }

    fn extent(&self, levels_max: usize) -> Option<(usize, usize)> {
        let of_parts = || self.parts.iter().filter_map(|part| part.extent(levels_max)).max();
        self.value.as_ref().map_or_else(of_parts, |value| value.extent(levels_max))
    }

    fn with_json(&self, json: Value) -> Result<Self, PayloadError> {
        if !self.parts.is_empty() {
            let edits = parts::edits(&self.parts, Self::room, &json)?.into_iter();
            let parts = edits.map(|(part, json)| part.with_json(json)).collect::<Result<_, _>>()?;
            return Ok(InRoom::of_parts(self.room.clone(), parts));
        }
        let value =
            self.value.as_ref().ok_or_else(|| PayloadError::new("the removal of a room can only be left out"))?;
        Ok(InRoom::of(self.room.clone(), Some(value.with_json(json)?)))
    }

    fn patch_length(&self) -> Option<usize> {
        self.value.as_ref()?.patch_length()
    }

    fn mutation_result(&self) -> Option<&str> {
        self.value.as_ref()?.mutation_result()
    }

    fn without_patches(&self) -> Option<Self> {
        let value = self.value.as_ref()?.without_patches()?;
        Some(InRoom::of(self.room.clone(), Some(value)))
    }

    fn call_name(&self) -> Option<CallName> {
        self.value.as_ref()?.call_name()
    }

    fn to_call(&self) -> Result<(String, Vec<Value>), PayloadError> {
        self.value.as_ref().map_or_else(|| Ok((REMOVAL.into(), Vec::new())), T::to_call)
    }

    fn from_call(name: &str, arguments: Vec<Value>) -> Result<Self, CallError> {
        Ok(InRoom::of(None, Some(T::from_call(name, arguments)?)))
    }
}
