//! Gives a node access to the rooms of a script, whose state is an object of all rooms by name.

use conflux_core::json_patch::Diff;
use conflux_core::room_access::RoomAccess;
use conflux_core::{PayloadError, RoomName};

use crate::base::call::{Action, Method};
use crate::runtime::exports::Script;
use crate::state::ScriptState;

impl RoomAccess<ScriptState, Method, Action> for Script {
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

    fn count(&self, state: &ScriptState) -> usize {
        state.tree().len()
    }

    fn contains(&self, state: &ScriptState, room: &RoomName) -> bool {
        self.existing(state.tree(), Some(room)).is_some()
    }

    fn names(&self, state: &ScriptState) -> Vec<RoomName> {
        self.parts(state.tree()).into_iter().filter_map(|(room, _)| RoomName::new(room?).ok()).collect()
    }

    fn write_room(&self, state: &ScriptState, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.state_of(state.tree(), Some(room)).append_json(text);
        Ok(())
    }
}
