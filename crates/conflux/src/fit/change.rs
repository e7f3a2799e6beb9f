//! Some rooms before and after a conversion, which is what each check reads.

use conflux_core::addressing::kinds;
use conflux_core::conversion::Conversion;
use conflux_core::difference::{Difference, paths_in_texts};
use conflux_core::{Container, Payload, RoomName, room_kind};

use crate::replica::rooms::state_text;

/// A state, which may have only some of the rooms, and the state into which the new code has converted it.
pub(crate) struct Change<'a, C: Container> {
    pub(crate) state: &'a C::State,
    pub(crate) converted: &'a C::State,
    /// The version of the rooms in `state`, if the code that has written them is unknown.
    pub(crate) version: Option<u32>,
}

/// The JSON of one room, or of a state without rooms, in two states.
pub(super) struct RoomTexts {
    pub(super) room: Option<RoomName>,
    pub(super) before: String,
    pub(super) after: String,
}

impl<C: Container> Change<'_, C> {
    /// Returns the version that a room has before the conversion.
    pub(super) fn version_before(&self, conversion: Conversion<'_, C>, room: Option<&RoomName>) -> u32 {
        self.version.unwrap_or_else(|| version_of(conversion.before, room))
    }
}

pub(super) fn version_of<C: Container>(container: &C, room: Option<&RoomName>) -> u32 {
    room_kind::find(kinds(container), room).map_or(container.version(), |kind| kind.version)
}

/// Returns the name of a room's kind, if the container has kinds.
pub(super) fn kind_of<C: Container>(container: &C, room: Option<&RoomName>) -> Option<String> {
    room_kind::find(kinds(container), room).map(|kind| kind.name.to_string())
}

/// Returns the names of the rooms, or one `None` if the container has no rooms.
pub(super) fn rooms_in<C: Container>(container: &C, state: &C::State) -> Vec<Option<RoomName>> {
    container.rooms().map_or(vec![None], |rooms| rooms.names(state).into_iter().map(Some).collect())
}

pub(super) fn text_in<C: Container>(container: &C, state: &C::State, room: Option<&RoomName>) -> String {
    state_text(container, state, room).unwrap_or_else(|_| "null".into())
}

/// Returns whether two states are known to be equal without writing them.
pub(super) fn shares_all<S: Payload>(one: &S, other: &S) -> bool {
    other.patch_from(one).is_some_and(|patch| patch == b"[]")
}

/// Returns the rooms of the second state whose JSON differs from that in the first one. Each state comes with its container.
pub(super) fn changed_rooms<'a, C: Container>(
    (before, state): (&'a C, &'a C::State),
    (next, converted): (&'a C, &'a C::State),
) -> impl Iterator<Item = RoomTexts> {
    let rooms = if shares_all(state, converted) { Vec::new() } else { rooms_in(next, converted) };
    let texts = rooms.into_iter().map(move |room| RoomTexts {
        before: text_in(before, state, room.as_ref()),
        after: text_in(next, converted, room.as_ref()),
        room,
    });
    texts.filter(|texts| texts.before != texts.after)
}

pub(super) fn whole_text(state: &impl Payload) -> String {
    let mut text = Vec::new();
    state.write_json(&mut text).ok().and_then(|()| String::from_utf8(text).ok()).unwrap_or_else(|| "null".into())
}

/// Returns the first paths at which the conversion changes a state. If it sorts rooms into kinds, returns the number of rooms of
/// each kind instead, because a renamed room would look like a removed one.
pub(crate) fn differences<C: Container>(conversion: Conversion<'_, C>, change: &Change<'_, C>) -> Vec<Difference> {
    if conversion.sorts_rooms() {
        let names = rooms_in(conversion.next, change.converted);
        let count = |kind: &str| names.iter().flatten().filter(|room| room.kind() == kind).count();
        let counts = kinds(conversion.next).iter().map(|kind| format!("{} of {}", count(&kind.name), kind.name));
        let left = format!("{} without a kind", rooms_in(conversion.before, change.state).len());
        let right = Vec::from_iter(counts).join(", ");
        vec![Difference { path: " (rooms)".into(), left: Some(left.into()), right: Some(right.into()) }]
    } else if shares_all(change.state, change.converted) {
        Vec::new()
    } else {
        paths_in_texts(&whole_text(change.state), &whole_text(change.converted))
    }
}
