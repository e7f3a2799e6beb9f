//! Assigns calls to rooms.

use conflux_core::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use conflux_core::{CallError, Container, RoomName};
use serde_json::Value;

/// Checks that a room is named if, and only if, the container has rooms.
pub(super) fn check_room<C: Container>(container: &C, room: Option<&RoomName>) -> Result<(), &'static str> {
    match (container.rooms(), room) {
        (Some(_), None) => Err(NEEDS_ROOM),
        (None, Some(_)) => Err(HAS_NO_ROOMS),
        _ => Ok(()),
    }
}

/// Builds a call from its name and JSON arguments, in `room` if the container has rooms.
pub(super) fn method_in<C: Container>(
    container: &C,
    room: Option<&RoomName>,
    name: &str,
    arguments: Vec<Value>,
) -> Result<C::Method, CallError> {
    let method = container.method(name, arguments)?;
    check_room(container, room).map_err(|why| CallError::Arguments { name: name.into(), message: why.into() })?;
    Ok(match container.rooms().zip(room) {
        Some((rooms, room)) => rooms.in_room(room, method),
        None => method,
    })
}
