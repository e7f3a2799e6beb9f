//! A node's access to the rooms of a container that runs inside Node.

use conflux::room_access::RoomAccess;
use conflux::{PayloadError, RoomName};
use conflux_script::{Action, Method};

use crate::state::JsState;

/// Only `write_room` waits for the JavaScript thread.
pub(crate) struct JsRooms;

impl RoomAccess<JsState, Method, Action> for JsRooms {
    fn room_of_method<'a>(&self, method: &'a Method) -> Option<&'a RoomName> {
        method.room()
    }

    fn room_of_action<'a>(&self, action: &'a Action) -> Option<&'a RoomName> {
        action.room()
    }

    fn in_room(&self, room: &RoomName, method: Method) -> Method {
        method.in_room(room)
    }

    fn removal(&self, room: &RoomName) -> Method {
        Method::removal(room)
    }

    fn count(&self, state: &JsState) -> usize {
        state.rooms().map_or(0, |rooms| rooms.len())
    }

    fn contains(&self, state: &JsState, room: &RoomName) -> bool {
        state.rooms().is_some_and(|rooms| rooms.contains(room))
    }

    fn names(&self, state: &JsState) -> Vec<RoomName> {
        state.rooms().into_iter().flatten().cloned().collect()
    }

    fn write_room(&self, state: &JsState, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        text.extend_from_slice(state.text(true, Some(room))?.as_bytes());
        Ok(())
    }
}
