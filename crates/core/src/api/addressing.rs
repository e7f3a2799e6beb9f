//! Addresses the rooms and the kinds of any container by name.

use serde_json::Value;

use crate::api::container::Container;
use crate::api::reason::Reason;
use crate::api::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use crate::api::room_kind::{self, RoomKind};
use crate::base::room::{RoomName, UnknownKind};
use crate::reflect::call::CallError;

/// Returns a container's kinds of room. Empty unless it has rooms of several containers.
pub fn kinds<C: Container>(container: &C) -> &[RoomKind] {
    container.rooms().map_or(&[], |rooms| rooms.kinds())
}

/// The room of a call or a view does not fit the container.
#[derive(Debug, thiserror::Error)]
pub enum RoomAddressError {
    /// The container has rooms, and no room is named.
    #[error("{NEEDS_ROOM}")]
    RoomRequired,
    /// A room is named, and the container has none.
    #[error("{HAS_NO_ROOMS}")]
    NoRooms,
    /// The room's name selects none of the container's kinds.
    #[error(transparent)]
    UnknownKind(#[from] UnknownKind),
}

impl RoomAddressError {
    /// Returns the reason that a user learns.
    #[must_use]
    pub fn reason(&self) -> Reason {
        match self {
            RoomAddressError::RoomRequired => Reason::RoomRequired,
            RoomAddressError::NoRooms => Reason::NoRooms,
            RoomAddressError::UnknownKind(_) => Reason::UnknownKind,
        }
    }
}

/// Checks that a room is named if, and only if, the container has rooms, and that it has a kind if it needs one.
///
/// # Errors
/// The error's text is meant for the caller.
pub fn check_room<C: Container>(container: &C, room: Option<&RoomName>) -> Result<(), RoomAddressError> {
    match (container.rooms(), room) {
        (Some(_), None) => Err(RoomAddressError::RoomRequired),
        (None, Some(_)) => Err(RoomAddressError::NoRooms),
        (Some(rooms), Some(room)) if !rooms.kinds().is_empty() => {
            room_kind::locate(rooms.kinds(), room)?;
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Builds a call from its name and JSON arguments, in `room` if the container has rooms.
///
/// # Errors
/// The error says which room, name or argument is wrong.
pub fn method_in<C: Container>(
    container: &C,
    room: Option<&RoomName>,
    name: &str,
    arguments: Vec<Value>,
) -> Result<C::Method, CallError> {
    let rooms = container.rooms().zip(room);
    if let Some((rooms, room)) = rooms.filter(|(rooms, _)| !rooms.kinds().is_empty()) {
        return rooms.method_of_kind(room, name, arguments);
    }
    let method = container.method(name, arguments)?;
    check_room(container, room)
        .map_err(|error| CallError::Arguments { name: name.into(), message: error.to_string() })?;
    Ok(match rooms {
        Some((rooms, room)) => rooms.in_room(room, method),
        None => method,
    })
}

/// Returns whether an upgrade from `before` to `after` sorts rooms into kinds, and so may rename them.
pub fn sorts_rooms<C: Container>(before: &C, after: &C) -> bool {
    kinds(before).is_empty() && !kinds(after).is_empty()
}

/// Returns the methods that `container` has and `other` lacks. If both have kinds, a name has the form `kind.method`.
pub fn methods_beyond<C: Container>(container: &C, other: &C) -> Vec<String> {
    names_beyond([container, other], |kind| &kind.methods, C::methods)
}

/// Like [`methods_beyond`], for views.
pub fn views_beyond<C: Container>(container: &C, other: &C) -> Vec<String> {
    names_beyond(
        [container, other],
        |kind| &kind.views,
        |it| it.users().views_and_selects().map(str::to_owned).collect(),
    )
}

fn names_beyond<C: Container>(
    both: [&C; 2],
    of_kind: fn(&RoomKind) -> &Vec<String>,
    of_container: fn(&C) -> Vec<String>,
) -> Vec<String> {
    let qualified = |kind: &RoomKind| Vec::from_iter(of_kind(kind).iter().map(|name| format!("{}.{name}", kind.name)));
    let [own, others] = match both.iter().any(|it| kinds(*it).is_empty()) {
        true => both.map(of_container),
        false => both.map(|it| kinds(it).iter().flat_map(qualified).collect()),
    };
    own.into_iter().filter(|name| !others.contains(name)).collect()
}

/// Returns each kind of `after` with the version that its rooms have under `before`. A new kind has no rooms, and is left out.
pub fn kind_versions<'a, C: Container>(before: &'a C, after: &'a C) -> impl Iterator<Item = (&'a RoomKind, u32)> {
    kinds(after).iter().filter_map(|kind| match kinds(before) {
        [] => Some((kind, before.version())),
        earlier => Some((kind, earlier.iter().find(|earlier| earlier.name == kind.name)?.version)),
    })
}

/// Checks that each of `rooms` has one of `kinds`.
///
/// # Errors
/// Returns a message about an upgrade, which names the first room without one.
pub fn check_kinds<'a>(
    kinds: &[RoomKind],
    rooms: impl Iterator<Item = &'a str>,
    is_sorting: bool,
) -> Result<(), String> {
    let has_kind = |room: &str| kinds.is_empty() || kinds.iter().any(|kind| kind.name == room_kind::kind_name(room));
    let mut without_kind = rooms.filter(|room| !has_kind(room));
    let Some(first) = without_kind.next() else { return Ok(()) };
    let others = match without_kind.count() {
        0 => String::new(),
        count => format!(", nor for {count} more"),
    };
    let advice = match is_sorting {
        true => "give each room a name of the form KIND/ID in `sortRoom` (in Rust, `Kinds::after_rooms`)",
        false => "keep the kind until its rooms have ended",
    };
    Err(format!("the new code has no kind for the room {first:?}{others}: {advice}"))
}
