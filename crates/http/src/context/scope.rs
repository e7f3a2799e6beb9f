//! The part of a node that a request addresses.

use std::sync::Arc;

use conflux::room_access::HAS_NO_ROOMS;
use conflux::{JsonNode, RoomName};

use crate::protocol::response::Refused;

/// A whole node, or one of its rooms.
#[derive(Clone)]
pub(crate) struct Scope {
    pub(crate) node: Arc<dyn JsonNode>,
    pub(crate) is_room: bool,
}

impl Scope {
    /// Restricts `node` to the room that a request names, if it names one.
    pub(crate) fn new(node: &Arc<dyn JsonNode>, room: Option<&str>) -> Result<Scope, Refused> {
        let Some(room) = room else { return Ok(Scope { node: node.clone(), is_room: false }) };
        let room = RoomName::new(room).map_err(|error| Refused::bad("bad_room", error.to_string()))?;
        let node = in_room(&**node, &room).map_err(|error| Refused::bad("bad_room", error.to_string()))?;
        Ok(Scope { node, is_room: true })
    }
}

/// The reason why a container cannot have a room.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RoomScopeError {
    /// The room has none of the container's kinds. The text comes from [`conflux::room_kind::position`].
    #[error("{0}")]
    UnknownKind(String),
    /// The container has no rooms.
    #[error("{}", HAS_NO_ROOMS)]
    NoRooms,
}

/// Restricts `node` to a room, or returns why its container cannot have that room.
pub(crate) fn in_room(node: &dyn JsonNode, room: &RoomName) -> Result<Arc<dyn JsonNode>, RoomScopeError> {
    let kinds = node.kinds();
    if !kinds.is_empty() {
        conflux::room_kind::position(&kinds, room).map_err(RoomScopeError::UnknownKind)?;
    }
    node.in_room(room).ok_or(RoomScopeError::NoRooms)
}
