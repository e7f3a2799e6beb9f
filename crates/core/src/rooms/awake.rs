//! The states of Rust rooms, as the reader of a lookup sees them.

use std::any::Any;
use std::sync::Arc;

use crate::api::container::Container;
use crate::api::table_reader::AwakeRooms;
use crate::api::table_rows::Replacement;
use crate::api::tables::Table;
use crate::base::failure::Failure;
use crate::base::room::RoomName;
use crate::rooms::states::RoomStates;

/// The rooms of one state, with the container of one room, which finds their rows.
pub(super) struct AwakeStates<C: Container> {
    pub(super) container: Arc<C>,
    pub(super) states: RoomStates<C::State>,
}

impl<C: Container> AwakeStates<C> {
    /// Returns `None` for the rooms of a container of another type.
    fn states_of(rooms: &dyn AwakeRooms) -> Option<&RoomStates<C::State>> {
        let rooms: &dyn Any = rooms;
        Some(&rooms.downcast_ref::<Self>()?.states)
    }
}

impl<C: Container> AwakeRooms for AwakeStates<C> {
    fn contains(&self, room: &RoomName) -> bool {
        self.states.get(room).is_some()
    }

    fn changed_since(&self, earlier: Option<&dyn AwakeRooms>) -> Vec<RoomName> {
        if let Some(earlier) = earlier.and_then(Self::states_of) {
            return self.states.changed_since(earlier);
        }
        let mut rooms = earlier.map(|earlier| earlier.changed_since(None)).unwrap_or_default();
        rooms.retain(|room| !self.contains(room));
        rooms.extend(self.states.iter().map(|(room, _)| room.clone()));
        rooms
    }

    fn rows(
        &self,
        earlier: Option<&dyn AwakeRooms>,
        room: &RoomName,
        table: &Table,
    ) -> Result<Vec<Replacement>, Failure> {
        let Some(state) = self.states.get(room) else { return Ok(vec![Replacement::default()]) };
        let earlier = earlier.and_then(Self::states_of).and_then(|states| states.get(room));
        let mut of_tables = C::runtime(&self.container).rows(earlier, state, &[None], &[table])?;
        Ok(of_tables.pop().unwrap_or_default())
    }
}
