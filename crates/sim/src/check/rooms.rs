//! An action changes only the rooms that it names. A room is removed once it has ended and has no open effects, and no earlier.

use std::collections::BTreeMap;

use conflux::{Container, RoomName};

use crate::base::display::in_room;
use crate::base::violation::{Checked, hold};
use crate::subject::erased::{AnyState, Erased};
use crate::subject::tagged::fnv;

/// A hash of each room's JSON. Only comparable within one copy of a state, because hash maps differ in order.
pub(crate) struct RoomDigests(BTreeMap<RoomName, u64>);

impl RoomDigests {
    pub(crate) fn of(container: &Erased, state: &AnyState) -> RoomDigests {
        let Some(rooms) = container.rooms() else { return RoomDigests(BTreeMap::new()) };
        let digest = |room: RoomName| {
            let mut text = Vec::new();
            // A state that is not JSON counts up to the place where writing fails.
            let _ = rooms.write_room(state, &room, &mut text);
            (room, fnv(&text))
        };
        RoomDigests(rooms.names(state).into_iter().map(digest).collect())
    }

    /// Advances to `state`, and checks that the action at `index` changed only `rooms`.
    pub(crate) fn changed_only(
        &mut self,
        container: &Erased,
        state: &AnyState,
        rooms: &[Option<RoomName>],
        index: u64,
    ) -> Checked {
        let before = std::mem::replace(self, RoomDigests::of(container, state)).0;
        let mut others = before.keys().chain(self.0.keys()).filter(|name| !rooms.contains(&Some((*name).clone())));
        let changed = others.find(|name| before.get(*name) != self.0.get(*name));
        let own = in_room(rooms.first().and_then(Option::as_ref));
        hold!(Rooms, changed.is_none(), "the action at {index}{own} also changed the state{}", in_room(changed))
    }
}

/// Checks the state of a room that the leader removes.
pub(crate) fn may_be_removed(room: Option<&RoomName>, is_ended: bool, open_effects: usize) -> Checked {
    let place = in_room(room);
    hold!(Rooms, is_ended, "the leader removes the state{place}, which has not ended")?;
    hold!(Rooms, open_effects == 0, "the leader removes the state{place} with {open_effects} open effects")
}

/// Checks that a room which has ended only remains because of its effects.
pub(crate) fn was_removed(room: Option<&RoomName>, open_effects: usize) -> Checked {
    hold!(Rooms, open_effects > 0, "the state{} has ended, but is not removed", in_room(room))
}
