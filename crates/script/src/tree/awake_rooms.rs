//! Shows the rooms of a state to the reader of lookups.

use std::any::Any;

use conflux_core::lookups::AwakeRooms;
use conflux_core::tables::{Replacement, replacements};
use conflux_core::{Failure, RoomName, Table};

use super::{Name, Tree};

/// The rooms of one state. They share their unchanged parts with those of other states.
pub(crate) struct RoomTrees {
    /// An object with the state of each room.
    pub(crate) rooms: Tree,
    /// Whether the states reserve a key for timers and effects, which has no rows.
    pub(crate) hides_schedule: bool,
}

impl RoomTrees {
    fn of(rooms: &dyn AwakeRooms) -> Option<&RoomTrees> {
        let rooms: &dyn Any = rooms;
        rooms.downcast_ref()
    }

    fn visible(&self, room: &RoomName) -> Option<Tree> {
        let own = self.rooms.field(room)?;
        Some(if self.hides_schedule { own.without_schedule() } else { own.clone() })
    }
}

fn room_name(name: Name<'_>) -> Option<RoomName> {
    RoomName::new(std::str::from_utf8(name.text()).ok()?).ok()
}

impl AwakeRooms for RoomTrees {
    fn contains(&self, room: &RoomName) -> bool {
        self.rooms.field(room).is_some()
    }

    fn changed_since(&self, earlier: Option<&dyn AwakeRooms>) -> Vec<RoomName> {
        let mut changed = Vec::new();
        if let Some(earlier) = earlier.and_then(RoomTrees::of) {
            self.rooms.each_change(&earlier.rooms, |name| changed.extend(room_name(name)));
            return changed;
        }
        // The state of another kind of container shares nothing with this one.
        if let Some(earlier) = earlier {
            changed.extend(earlier.changed_since(None).into_iter().filter(|room| !self.contains(room)));
        }
        self.rooms.each_property(|name, _| changed.extend(room_name(name)));
        changed
    }

    fn rows(
        &self,
        earlier: Option<&dyn AwakeRooms>,
        room: &RoomName,
        table: &Table,
    ) -> Result<Vec<Replacement>, Failure> {
        let earlier = earlier.and_then(RoomTrees::of).and_then(|earlier| earlier.visible(room));
        Ok(replacements(table, earlier.as_ref(), &self.visible(room).unwrap_or_default()))
    }
}
