//! The names of rooms, and their encoding in calls and actions.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Deref;
use std::str::FromStr;

use smol_str::SmolStr;

use crate::base::codec::{CodecError, Reader};
use crate::base::payload_error::PayloadError;
use crate::base::random::Random;

pub(crate) const NAME_BYTES_MAX: usize = 128;

/// The first byte of a payload that belongs to a room. Neither JSON nor MessagePack starts with it.
pub(crate) const ROOM_MARK: u8 = 0xC1;

/// Ends the name of a stand-in. No valid name has this control character.
const STAND_IN_MARK: char = '\u{1f}';

/// Begins the error message for a room whose name has no kind.
pub const NO_KIND: &str = "there is no kind of room";

/// The name of a room: 1 to 128 bytes of text without control characters. Cloning is cheap.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoomName(SmolStr);

/// The error for a text that is not a valid name for a room.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RoomNameError(String);

/// The error for a room whose name selects none of the container's kinds.
#[derive(Debug, thiserror::Error)]
#[error(
    "{NO_KIND} {name:?}; the kinds are {}, and a room has a name such as \"{}/1\"",
    kinds.join(", "),
    kinds.first().map_or("KIND", String::as_str)
)]
pub struct UnknownKind {
    /// The part of the room's name that selects a kind.
    pub(crate) name: String,
    /// The names of the container's kinds.
    pub(crate) kinds: Vec<String>,
}

impl RoomName {
    /// Checks a name.
    ///
    /// # Errors
    /// Fails if the name is empty, is longer than 128 bytes, or has a control character.
    pub fn new(name: &str) -> Result<RoomName, RoomNameError> {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
            let bytes = name.len();
            return Err(RoomNameError(format!("a room's name must have 1 to {NAME_BYTES_MAX} bytes, got {bytes}")));
        }
        // A node of an earlier release cannot decode an action whose room has this prefix, and would stop.
        if name.contains(char::is_control) || name.starts_with("$serde_json::") {
            return Err(RoomNameError(format!(
                "the room's name {name:?} has a control character or a reserved prefix"
            )));
        }
        Ok(RoomName(name.into()))
    }

    /// Returns the part of the name before the first `/`, or the whole name. In a container with kinds of room, it selects
    /// the kind.
    #[must_use]
    pub fn kind(&self) -> &str {
        kind_name(self)
    }

    /// Draws one of the three rooms that simulations use.
    #[doc(hidden)]
    pub fn sample(random: &mut Random) -> RoomName {
        RoomName(format!("r{}", 1 + random.below(3)).into())
    }

    /// Returns the *stand-in* of a kind: the room in which a select runs if its request names none. The name is invalid, so no
    /// call can create that room.
    pub(crate) fn stand_in(kind: &str) -> RoomName {
        RoomName(format!("{kind}/{STAND_IN_MARK}").into())
    }

    /// Returns whether this name stands in for the room that a request has left out.
    #[doc(hidden)]
    #[must_use]
    pub fn is_stand_in(&self) -> bool {
        self.ends_with(STAND_IN_MARK)
    }

    /// Returns the name that precedes all others.
    pub(crate) fn first() -> RoomName {
        RoomName(SmolStr::new_static(" "))
    }

    /// Reads a name that follows its length.
    ///
    /// # Errors
    /// Fails if the name is truncated or invalid.
    #[doc(hidden)]
    pub fn read(reader: &mut Reader<'_>) -> Result<RoomName, CodecError> {
        let name = reader.text("a room's name", NAME_BYTES_MAX)?;
        RoomName::new(name).map_err(|error| CodecError::invalid("a room's name", error))
    }

    /// Appends the prefix that assigns the following payload to this room.
    #[doc(hidden)]
    pub fn encode_prefix(&self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(&[ROOM_MARK, self.len() as u8]);
        bytes.extend_from_slice(self.as_bytes());
    }

    /// Splits a payload into its room, if it has one, and the rest. An empty rest means the removal of the room.
    ///
    /// # Errors
    /// Fails if the prefix is truncated or its name is invalid.
    #[doc(hidden)]
    pub fn decode_prefix(bytes: &[u8]) -> Result<(Option<RoomName>, &[u8]), PayloadError> {
        let Some(bytes) = bytes.strip_prefix(&[ROOM_MARK]) else { return Ok((None, bytes)) };
        let parts = bytes.split_first().and_then(|(length, rest)| rest.split_at_checked(usize::from(*length)));
        let (name, rest) = parts.ok_or_else(|| PayloadError::new("the name of a room is truncated"))?;
        let name = RoomName::new(std::str::from_utf8(name).map_err(PayloadError::new)?).map_err(PayloadError::new)?;
        Ok((Some(name), rest))
    }

    /// Returns the room of an encoded method or action, which may be a transition or have parts.
    #[doc(hidden)]
    #[must_use]
    pub fn of_encoded(bytes: &[u8]) -> Option<RoomName> {
        match bytes {
            [ROOM_MARK, 0, rest @ ..] => RoomName::read(&mut Reader::new(rest)).ok(),
            _ => RoomName::decode_prefix(bytes).ok()?.0,
        }
    }
}

/// Like [`RoomName::kind`], for any text.
#[must_use]
pub fn kind_name(room: &str) -> &str {
    room.split_once('/').map_or(room, |(kind, _)| kind)
}

impl FromStr for RoomName {
    type Err = RoomNameError;

    fn from_str(name: &str) -> Result<RoomName, RoomNameError> {
        RoomName::new(name)
    }
}

impl serde::Serialize for RoomName {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self)
    }
}

impl<'de> serde::Deserialize<'de> for RoomName {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<RoomName, D::Error> {
        RoomName::new(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

impl Deref for RoomName {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for RoomName {
    fn borrow(&self) -> &str {
        self
    }
}

impl fmt::Display for RoomName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&*self.0, f)
    }
}

impl fmt::Debug for RoomName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}
