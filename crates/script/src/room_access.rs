//! Gives a node access to the rooms of a script, whose state is an object of all rooms by name.

use std::sync::Arc;
use std::time::Duration;

use conflux_core::json_patch::Diff;
use conflux_core::laps::Lap;
use conflux_core::sleep::{LargeRoom, Saved, Transition};
use conflux_core::{
    Agenda, Agendas, Bookmark, CallError, Failure, Payload, PayloadError, RoomAccess, RoomKind, RoomName, laps, panics,
    room_kind,
};
use serde_json::Value;

use crate::base::call::{Action, Method};
use crate::migration;
use crate::runtime::rooms::read_room;
use crate::runtime::shared_heap::SharedHeap;
use crate::state::ScriptState;
use crate::tree::{Name, ObjectBuilder};

/// No larger room is written into memory. An earlier release could commit one whose shared parts have gigabytes of JSON.
const SAVED_BYTES_MAX: usize = 256 << 20;

impl RoomAccess<ScriptState, Method, Action> for SharedHeap {
    fn kinds(&self) -> &[RoomKind] {
        &self.script.named_kinds
    }

    fn method_of_kind(&self, room: &RoomName, name: &str, arguments: Vec<Value>) -> Result<Method, CallError> {
        room_kind::position_of_call(self.kinds(), room, name)?;
        Ok(Method::from_call(name, arguments)?.in_room(room))
    }

    fn room_of_method<'a>(&self, method: &'a Method) -> Option<&'a RoomName> {
        method.room()
    }

    fn room_of_action<'a>(&self, action: &'a Action) -> Option<&'a RoomName> {
        action.room()
    }

    fn rooms_of_parts<'a>(&self, action: &'a Action) -> Vec<&'a RoomName> {
        action.rooms_of_parts()
    }

    fn is_only_result(&self, action: &Action) -> bool {
        action.is_only_result()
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
        self.script.existing(state.tree(), Some(room)).is_some()
    }

    fn names(&self, state: &ScriptState) -> Vec<RoomName> {
        self.script.parts(state.tree()).into_iter().filter_map(|(room, _)| RoomName::new(room?).ok()).collect()
    }

    fn invariant_in(&self, _: &ScriptState, _: &RoomName) -> Option<Result<(), String>> {
        None
    }

    fn invariant_of_all(&self, state: &ScriptState) -> Result<(), String> {
        self.holds_for_all(state.tree())
    }

    fn levels_in(&self, _: &ScriptState, _: &RoomName, _: usize) -> Option<usize> {
        None
    }

    fn write_room(&self, state: &ScriptState, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.script.check_room(Some(room)).map_err(PayloadError::new)?;
        self.script.state_of(state.tree(), Some(room)).append_json(text);
        Ok(())
    }

    fn save_room(&self, state: &ScriptState, room: &RoomName) -> Result<Vec<u8>, PayloadError> {
        self.script.check_room(Some(room)).map_err(PayloadError::new)?;
        let mut text = Vec::new();
        match self.script.state_of(state.tree(), Some(room)).append_text_within(&mut text, SAVED_BYTES_MAX) {
            Ok(()) => Ok(text),
            Err(_) => {
                Err(PayloadError::new(format!("its JSON has more than {SAVED_BYTES_MAX} bytes: shrink the room")))
            }
        }
    }

    fn json_length(&self, state: &ScriptState, room: &RoomName) -> usize {
        self.script.state_of(state.tree(), Some(room)).text_length()
    }

    fn state_of(&self, _: &ScriptState, rooms: &Saved) -> Result<ScriptState, PayloadError> {
        let mut state = ObjectBuilder::with_capacity(rooms.len());
        for (room, bytes) in rooms {
            state.add(room.as_bytes(), read_room(bytes)?);
        }
        Ok(ScriptState::new(state.build()))
    }

    fn convert_export(
        &self,
        state: &ScriptState,
        room: &RoomName,
        version: u32,
    ) -> Option<Result<ScriptState, Failure>> {
        Some(migration::convert_room(self, state.tree(), room, version).map(ScriptState::new))
    }

    fn prepare_put(&self, room: &LargeRoom) {
        drop(room.parsed(read_room));
    }

    fn merged(&self, state: &ScriptState, more: &ScriptState) -> ScriptState {
        let mut merged = state.tree().clone();
        more.tree().each_property(|room, own| merged.put(Name::new(room.text()), own.clone()));
        ScriptState::new(merged)
    }

    fn transition(&self, room: &RoomName, transition: Transition) -> Action {
        Action::of_transition(room, transition)
    }

    fn transition_of<'a>(&self, action: &'a Action) -> Option<&'a Transition> {
        action.transition()
    }
}

impl Agendas<ScriptState, Method> for SharedHeap {
    fn agendas(
        &self,
        state: &ScriptState,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<Method>> {
        let script = &self.script;
        let agenda = |nth: usize, room: &Option<RoomName>| {
            let room = room.as_ref();
            let has_hooks = script.kind(room).has_hooks.contains(&true);
            if !(has_hooks || script.has_mutations) || script.has_rooms != room.is_some() {
                return None;
            }
            let own = script.existing(state.tree(), room).filter(|own| has_hooks || own.schedule().is_some())?;
            Some(self.agenda(own, room, is_whole, since.get(nth)))
        };
        let mut agendas = Vec::with_capacity(rooms.len());
        let stops_before = self.hook_stop_count();
        for (nth, room) in rooms.iter().enumerate() {
            let agenda = agenda(nth, room).unwrap_or_else(|| {
                // The leader assigns the laps to the rooms by their order, so each room needs one.
                laps::record(Lap::Wake, Duration::ZERO);
                Agenda::default()
            });
            agendas.push(agenda);
            // A hook that has exceeded a limit may be just as slow in each of the remaining rooms.
            let was_stopped = self.hook_stop_count() != stops_before;
            if was_stopped || laps::is_over() {
                break;
            }
        }
        agendas
    }

    /// # Panics
    /// Panics if the script's `effects` fails.
    fn is_effect_open(&self, state: &ScriptState, method: &Method, id: &Arc<str>) -> bool {
        let Some(own) = self.script.existing(state.tree(), method.room()) else { return false };
        panics::resumed(self.lists_effect(self.script.kind(method.room()), own, id))
    }
}
