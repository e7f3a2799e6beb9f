//! A room that sleeps is the same, when it is loaded or read, as in a state where none sleeps.

use conflux::sleep::AllRooms;
use conflux::{Container, RoomName};
use serde_json::Value;

use crate::base::display::in_room;
use crate::base::violation::{Checked, hold};
use crate::subject::all_rooms;
use crate::subject::erased::{AnyState, Erased};
use crate::subject::observed::Observed;

/// Returns a room's JSON, or `None` if the state lacks the room.
pub(crate) fn room_json(container: &Erased, state: &AnyState, room: &RoomName) -> Option<Value> {
    let rooms = container.rooms().filter(|rooms| rooms.contains(state, room))?;
    let mut text = Vec::new();
    // A state that is not JSON only counts as existing.
    let _ = rooms.write_room(state, room, &mut text);
    Some(conflux::plain_json::from_str(&String::from_utf8_lossy(&text)).unwrap_or_default())
}

/// Checks that `state` has a room as `whole` does. `what` says where `state` is from.
pub(crate) fn is_same_room(
    container: &Erased,
    room: &RoomName,
    state: &AnyState,
    whole: &AnyState,
    what: &str,
) -> Checked {
    let found = room_json(container, state, room);
    let expected = room_json(container, whole, room);
    let text = |value: &Option<Value>| value.as_ref().map_or("missing".into(), Value::to_string);
    hold!(
        Sleep,
        found == expected,
        "room {room:?} is {} {what}, but {} without sleeping",
        text(&found),
        text(&expected)
    )
}

/// Checks the list of rooms in `all`, and the rooms whose position in it `is_selected`. A read may fail, unless `must_read`.
pub(crate) fn has_same_rooms(
    all: &AllRooms<Observed>,
    whole: &AnyState,
    is_selected: impl Fn(usize) -> bool,
    what: &str,
    must_read: bool,
) -> Checked {
    let container = &*all.container.inner;
    let expected = Vec::from_iter(all_rooms(container, whole).into_iter().flatten());
    match all.list("", "", usize::MAX) {
        Ok(page) => {
            let (count, names) = page.map(|page| (page.count, page.rooms)).unwrap_or_default();
            hold!(
                Sleep,
                names == expected && count == names.len(),
                "the {count} rooms {what} are {names:?}, not {expected:?}"
            )?;
        }
        Err(error) => hold!(Sleep, !must_read, "{what}: {error}")?,
    }
    expected.iter().enumerate().filter(|(nth, _)| is_selected(*nth)).try_for_each(|(_, room)| {
        match all.state_with(Some(room)) {
            Ok(found) => is_same_room(container, room, &found.state, whole, what),
            Err(error) => hold!(Sleep, !must_read, "{what}: {error}"),
        }
    })
}

/// Checks the state of a room that the leader puts to sleep.
pub(crate) fn may_sleep(room: Option<&RoomName>, is_ended: bool, open_effects: usize) -> Checked {
    let place = in_room(room);
    hold!(Sleep, !is_ended, "the state{place} goes to sleep, although it has ended")?;
    hold!(Sleep, open_effects == 0, "the state{place} goes to sleep with {open_effects} open effects")
}
