//! A set of rooms that an operator names.

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Bound;

use serde::{Deserialize, Serialize};

use crate::base::codec::{CodecError, Reader, Writer};
use crate::base::room::{NAME_BYTES_MAX, RoomName};

/// A scope must fit into the body of a request, which may have 1 MiB.
const SCOPE_BYTES_MAX: usize = (1 << 20) - 256;

/// The rooms whose names begin with one of some prefixes, or are in a list. It includes rooms that do not exist.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RoomScope {
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    prefixes: BTreeSet<String>,
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    rooms: BTreeSet<RoomName>,
}

impl RoomScope {
    /// Creates the scope of the rooms that have one of the `prefixes`, and of the listed `rooms`.
    pub fn new(prefixes: impl IntoIterator<Item = String>, rooms: impl IntoIterator<Item = RoomName>) -> RoomScope {
        RoomScope { prefixes: prefixes.into_iter().collect(), rooms: rooms.into_iter().collect() }
    }

    /// Returns whether the scope includes the room with this name.
    #[must_use]
    pub fn contains(&self, room: &str) -> bool {
        self.rooms.contains(room) || self.prefixes.iter().any(|prefix| room.starts_with(prefix))
    }

    /// Returns whether the scope includes some room of a kind.
    #[doc(hidden)]
    #[must_use]
    pub fn includes_kind(&self, kind: &str) -> bool {
        let start = format!("{kind}/");
        let next_room = self.rooms.range::<str, _>((Bound::Included(start.as_str()), Bound::Unbounded)).next();
        self.contains(kind)
            || next_room.is_some_and(|room| room.starts_with(start.as_str()))
            || self.prefixes().any(|prefix| prefix.starts_with(start.as_str()))
    }

    /// Returns whether the scope includes no room.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.prefixes.is_empty() && self.rooms.is_empty()
    }

    /// Returns why an operator cannot name this scope, if there is a reason.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        if let Some(prefix) = self.prefixes().find(|prefix| prefix.len() > NAME_BYTES_MAX) {
            let bytes = prefix.len();
            return Some(format!("a prefix has {bytes} bytes, and the name of a room has at most {NAME_BYTES_MAX}"));
        }
        let bytes = serde_json::to_string(self).expect("a scope has only texts").len();
        (bytes > SCOPE_BYTES_MAX).then(|| {
            format!(
                "the scope has {bytes} bytes as JSON, and may have {SCOPE_BYTES_MAX}: use prefixes, or divide the list"
            )
        })
    }

    /// Returns whether some room could be in both scopes.
    #[must_use]
    pub fn overlaps(&self, other: &RoomScope) -> bool {
        let reaches = |one: &RoomScope, other: &RoomScope| {
            let has_prefix = one.prefixes().any(|own| other.prefixes().any(|prefix| own.starts_with(prefix)));
            has_prefix || one.rooms().any(|room| other.contains(room))
        };
        reaches(self, other) || reaches(other, self)
    }

    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.put_varint(self.prefixes.len() as u64);
        self.prefixes.iter().for_each(|prefix| bytes.put_bytes(prefix.as_bytes()));
        bytes.put_varint(self.rooms.len() as u64);
        self.rooms.iter().for_each(|room| bytes.put_bytes(room.as_bytes()));
    }

    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<RoomScope, CodecError> {
        let mut scope = RoomScope::default();
        for _ in 0..reader.count("the prefixes of a scope", 1)? {
            scope.prefixes.insert(reader.text("a prefix", usize::MAX)?.to_owned());
        }
        for _ in 0..reader.count("the rooms of a scope", 2)? {
            scope.rooms.insert(RoomName::read(reader)?);
        }
        Ok(scope)
    }

    /// Iterates over the prefixes.
    pub fn prefixes(&self) -> impl Iterator<Item = &str> {
        self.prefixes.iter().map(String::as_str)
    }

    /// Iterates over the listed rooms.
    pub fn rooms(&self) -> impl Iterator<Item = &RoomName> {
        self.rooms.iter()
    }
}

impl fmt::Display for RoomScope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 3;
        let prefixes = self.prefixes.iter().map(|prefix| format!("{:?}", format!("{prefix}*")));
        let shown = Vec::from_iter(prefixes.chain(self.rooms.iter().map(|room| format!("{room:?}"))).take(SHOWN));
        match self.prefixes.len() + self.rooms.len() - shown.len() {
            0 => f.write_str(&shown.join(", ")),
            more => write!(f, "{} and {more} more", shown.join(", ")),
        }
    }
}
