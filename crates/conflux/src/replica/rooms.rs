//! Addresses the rooms of a container by name.

use conflux_core::addressing::RoomAddressError;
pub(crate) use conflux_core::addressing::{check_room, method_in};
use conflux_core::mutation::EDIT;
use conflux_core::reason::{ROOM_FULL, TOO_MANY_ROOMS};
use conflux_core::room_access::{changed_rooms, only_moves};
use conflux_core::sleep::has_mutations;
use conflux_core::{CallError, Container, Payload, PayloadError, RoomName};
use serde_json::Value;

/// Builds one of the [calls](conflux_core::mutation) that a container with mutations has besides its own methods.
pub(crate) fn leader_method<C: Container>(
    container: &C,
    room: Option<&RoomName>,
    name: &str,
    arguments: Vec<Value>,
) -> Result<C::Method, CallError> {
    let method = C::Method::from_call(name, arguments)?;
    Ok(match container.rooms().zip(room) {
        Some((rooms, room)) => rooms.in_room(room, method),
        None => method,
    })
}

/// The reason why a container gets no edit.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditCallError {
    #[error(
        "the container has no mutations, so only its reducer may change the state: call a method, or import the room"
    )]
    NoMutations,
    #[error(transparent)]
    Room(#[from] RoomAddressError),
    #[error(transparent)]
    Arguments(#[from] CallError),
}

/// Builds an operator's edit from its patch and its reason.
pub(crate) fn edit_method<C: Container>(
    container: &C,
    room: Option<&RoomName>,
    arguments: Vec<Value>,
) -> Result<C::Method, EditCallError> {
    if !has_mutations(container) {
        return Err(EditCallError::NoMutations);
    }
    check_room(container, room)?;
    Ok(leader_method(container, room, EDIT, arguments)?)
}

/// Builds a user's call that [`method_in`] has refused because its method is unknown or its room is missing. Returns
/// `None` unless the container's type of methods can express it, and the leader is certain to fail it.
///
/// It must not build an operator's call, because the leader would run a built-in one such as `(edit)`.
pub(crate) fn invalid_method<C: Container>(
    container: &C,
    room: Option<&RoomName>,
    name: &str,
    arguments: Vec<Value>,
) -> Option<C::Method> {
    let is_refused = |method: &C::Method| container.users().allows(method).is_err();
    if room.is_some() && !conflux_core::addressing::kinds(container).is_empty() {
        let method = container.rooms()?.in_room(room?, C::Method::from_call(name, arguments).ok()?);
        return Some(method).filter(is_refused);
    }
    let method = match container.method(name, arguments.clone()) {
        Err(CallError::UnknownMethod { .. }) => C::Method::from_call(name, arguments).ok().filter(is_refused)?,
        known => known.ok()?,
    };
    match room {
        Some(room) => Some(container.rooms()?.in_room(room, method)),
        None => Some(method),
    }
}

/// Returns whether an action only puts a room to sleep or loads it.
pub(crate) fn is_transition<C: Container>(container: &C, action: &C::Action) -> bool {
    container.rooms().is_some_and(|rooms| only_moves(rooms, action))
}

/// Returns whether an action changes the state of `room`, or removes it.
pub(crate) fn changes_room<C: Container>(container: &C, action: &C::Action, room: &str) -> bool {
    let changes = |rooms| changed_rooms(rooms, action).any(|changed| **changed == *room);
    container.rooms().is_some_and(changes) && !is_transition(container, action)
}

/// Returns the error for reading the state of all rooms at once.
pub(crate) fn rooms_sleep(count: u64) -> String {
    format!("{count} rooms sleep, and the state of all rooms would lack them: list the rooms, and read them one by one")
}

/// Returns the JSON text of one room's state, or of the whole state if no room is named.
pub(crate) fn state_text<C: Container>(
    container: &C,
    state: &C::State,
    room: Option<&RoomName>,
) -> Result<String, PayloadError> {
    let mut text = Vec::new();
    match container.rooms().zip(room) {
        Some((rooms, room)) => rooms.write_room(state, room, &mut text)?,
        None => state.write_json(&mut text)?,
    }
    Ok(String::from_utf8(text).expect("JSON is UTF-8"))
}

/// Returns the JSON text of one room's state, with a placeholder if that fails, or `None` if no room is named.
pub(crate) fn room_text<C: Container>(container: &C, state: &C::State, room: Option<&RoomName>) -> Option<String> {
    container.rooms().and(room)?;
    let placeholder = |error: PayloadError| serde_json::json!({ "unprintable": error.to_string() }).to_string();
    Some(state_text(container, state, room).unwrap_or_else(placeholder))
}

/// Returns the failure of a user's call that would create one room too many.
pub(crate) fn too_many_rooms(most: usize) -> String {
    format!("{TOO_MANY_ROOMS} {most} rooms: let rooms end, or raise `--rooms-max`")
}

/// Returns the failure of a user's call in a room that is too large.
pub(crate) fn room_too_large(room: &RoomName, most: usize) -> String {
    format!("room {room:?} has more than {most} {ROOM_FULL}")
}

/// The share of its limit above which the size of a room, or the number of rooms, is a trouble.
const WARNING_PERCENT: usize = 80;

pub(crate) fn is_near_limit(value: usize, most: usize) -> bool {
    value as u128 * 100 > most as u128 * WARNING_PERCENT as u128
}

/// Returns the warning for a cluster that will soon have too many rooms.
pub(crate) fn rooms_near_limit(most: usize) -> String {
    format!(
        "the cluster has more than {WARNING_PERCENT} % of the {most} rooms beyond which users can create none: let rooms end, or raise `--rooms-max`"
    )
}

/// Returns the warning for a room that will soon be too large.
pub(crate) fn room_nearly_full(room: &RoomName, most: usize) -> String {
    format!(
        "room {room:?} has more than {WARNING_PERCENT} % of the {most} bytes at which it refuses users: move old data to \
         another room, or raise `--room-bytes-max`"
    )
}
