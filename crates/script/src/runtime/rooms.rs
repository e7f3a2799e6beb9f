//! Finds the state that a script's function sees: that of one room, or the whole state of a script without rooms.

use std::sync::Arc;

use conflux_core::lookups::AwakeRooms;
use conflux_core::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use conflux_core::{Failure, PayloadError, RoomName, room_kind};

use crate::runtime::exports::{Script, ScriptKind};
use crate::tree::{self, Name, ObjectBuilder, RoomTrees, Tree};

impl Script {
    /// Checks that a call, action or view has a room if and only if the script has rooms, and that the room has a kind
    /// if it needs one.
    pub(crate) fn check_room(&self, room: Option<&RoomName>) -> Result<(), Failure> {
        match (self.has_rooms, room) {
            (true, None) => Err(Failure { message: NEEDS_ROOM.into(), at: None }),
            (false, Some(_)) => Err(Failure { message: HAS_NO_ROOMS.into(), at: None }),
            (true, Some(room)) if self.has_kinds() => {
                room_kind::position(&self.named_kinds, room).map(drop).map_err(|message| Failure { message, at: None })
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn has_kinds(&self) -> bool {
        !self.named_kinds.is_empty()
    }

    /// Returns the container of a room that [`check_room`](Self::check_room) accepts. Otherwise returns any.
    pub(crate) fn kind(&self, room: Option<&RoomName>) -> &ScriptKind {
        self.kind_named(room.map(|room| &**room))
    }

    /// Like [`kind`](Self::kind), for one of the [`parts`](Self::parts).
    pub(crate) fn kind_named(&self, room: Option<&str>) -> &ScriptKind {
        let is_it = |kind: &conflux_core::RoomKind| room.is_some_and(|room| kind.name == room_kind::kind_name(room));
        &self.kinds[self.named_kinds.iter().position(is_it).unwrap_or(0)]
    }

    /// Returns the state of `room`, or `None` if it does not exist. Without a room, returns the whole state.
    pub(crate) fn existing<'a>(&self, state: &'a Tree, room: Option<&RoomName>) -> Option<&'a Tree> {
        match room {
            Some(room) if self.has_rooms => state.get(key(room)),
            _ => Some(state),
        }
    }

    /// Like [`existing`](Self::existing), but returns the initial state for a room that does not exist.
    pub(crate) fn state_of<'a>(&'a self, state: &'a Tree, room: Option<&RoomName>) -> &'a Tree {
        self.existing(state, room).unwrap_or_else(|| &self.kind(room).initial)
    }

    /// Returns a room's state as the script's functions and tables see it.
    pub(crate) fn visible(&self, own: &Tree) -> Tree {
        if self.has_mutations { own.without_schedule() } else { own.clone() }
    }

    /// Returns the state of a script with rooms as lookups search it, in constant time.
    pub(crate) fn awake_rooms(&self, state: &Tree) -> Arc<dyn AwakeRooms> {
        Arc::new(RoomTrees { rooms: state.clone(), hides_schedule: self.has_mutations })
    }

    /// Returns the name and state of each room. For a script without rooms, returns the whole state without a name.
    pub(crate) fn parts<'a>(&self, state: &'a Tree) -> Vec<(Option<&'a str>, &'a Tree)> {
        if !self.has_rooms {
            return vec![(None, state)];
        }
        let mut parts = Vec::with_capacity(state.len());
        state.each_property(|name, own| parts.push((std::str::from_utf8(name.text()).ok(), own)));
        parts
    }

    /// Converts each of the [`parts`](Self::parts). A failure names its room.
    pub(crate) fn try_map(
        &self,
        state: &Tree,
        mut convert: impl FnMut(Option<&str>, &Tree) -> Result<Tree, Failure>,
    ) -> Result<Tree, Failure> {
        if !self.has_rooms {
            return convert(None, state);
        }
        let mut converted = ObjectBuilder::with_capacity(state.len());
        let mut is_same = true;
        for (room, earlier) in self.parts(state) {
            let own = convert(room, earlier).map_err(|failure| named(room, failure))?;
            is_same &= own.is_same(earlier);
            converted.add(room.unwrap_or_default().as_bytes(), own);
        }
        // The tables can then tell in constant time that an upgrade has changed no room.
        Ok(if is_same { state.clone() } else { converted.build() })
    }
}

/// Parses the state of a room that has slept.
pub(crate) fn read_room(bytes: &[u8]) -> Result<Tree, PayloadError> {
    let text = std::str::from_utf8(bytes).map_err(PayloadError::new)?;
    tree::read(text).map_err(PayloadError::new)
}

/// Returns a room's key in the object of all rooms.
pub(crate) fn key(room: &str) -> Name<'_> {
    Name::new(room.as_bytes())
}

/// Adds the name of the room, if there is one, to a failure's message.
pub(crate) fn named(room: Option<&str>, failure: Failure) -> Failure {
    match room {
        Some(room) => Failure { message: format!("room {room:?}: {}", failure.message), ..failure },
        None => failure,
    }
}
