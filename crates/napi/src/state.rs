//! Numbered handles to states that live on the JavaScript thread.

use std::collections::BTreeMap;
use std::io::Write;
use std::sync::Arc;

use conflux::json_patch::PATCH_BYTES_MAX;
use conflux::room_access::{mark_saved, without_mark};
use conflux::{CallError, Digest, Payload, PayloadError, RoomName};
use conflux_script::Action;
use imbl::OrdSet;
use serde::de::IgnoredAny;
use serde_json::Value;

use crate::job_queue::JobQueue;

/// A handle that keeps a state alive in JavaScript. States are immutable, so clones share the same one.
#[derive(Clone)]
pub(crate) struct JsState {
    handle: Arc<StateHandle>,
    /// The names of the rooms, so that reading them does not wait for JavaScript. `None` if the container has no rooms.
    rooms: Option<OrdSet<RoomName>>,
}

/// Encodes a room as a JSON string or `null`.
pub(crate) fn room_json(room: Option<&RoomName>) -> String {
    serde_json::to_string(&room.map(|room| &**room)).expect("a string can be written to memory")
}

struct StateHandle {
    queue: Arc<JobQueue>,
    number: u64,
}

impl Drop for StateHandle {
    fn drop(&mut self) {
        self.queue.release(self.number);
    }
}

impl JsState {
    /// Allocates a handle for the state that a job is about to produce.
    pub(crate) fn to_come(queue: &Arc<JobQueue>, rooms: Option<OrdSet<RoomName>>) -> JsState {
        JsState { handle: Arc::new(StateHandle { queue: queue.clone(), number: queue.next_state() }), rooms }
    }

    /// Allocates a handle for the state that a job is about to derive from this one.
    pub(crate) fn successor(&self) -> JsState {
        JsState::to_come(&self.handle.queue, self.rooms.clone())
    }

    /// Allocates a handle for the saved state `bytes`, and returns it with the JSON from which a job must produce it.
    pub(crate) fn to_restore<'a>(
        queue: &Arc<JobQueue>,
        bytes: &'a [u8],
        has_rooms: bool,
    ) -> Result<(JsState, &'a str), PayloadError> {
        let json = std::str::from_utf8(without_mark(bytes, has_rooms)?).map_err(PayloadError::new)?;
        let names = || -> Result<OrdSet<RoomName>, PayloadError> {
            let rooms: BTreeMap<String, IgnoredAny> = serde_json::from_str(json).map_err(PayloadError::new)?;
            rooms.keys().map(|name| RoomName::new(name).map_err(PayloadError::new)).collect()
        };
        Ok((JsState::to_come(queue, has_rooms.then(names).transpose()?), json))
    }

    /// Reads the names of the rooms from JavaScript, after a job has changed them.
    pub(crate) fn read_rooms(&mut self) -> Result<(), PayloadError> {
        let queue = &self.handle.queue;
        let number = self.number();
        let reply = queue.ask(|jobs, ticket| jobs.push_str(&format!("[\"rooms\",{ticket},{number}]")));
        let reply = reply.map_err(|_| PayloadError::new("the JavaScript thread has ended"))?;
        let names: Vec<String> = serde_json::from_str(&reply).map_err(PayloadError::new)?;
        self.rooms =
            Some(names.iter().map(|name| RoomName::new(name).map_err(PayloadError::new)).collect::<Result<_, _>>()?);
        Ok(())
    }

    pub(crate) fn number(&self) -> u64 {
        self.handle.number
    }

    pub(crate) fn rooms(&self) -> Option<&OrdSet<RoomName>> {
        self.rooms.as_ref()
    }

    /// Records the rooms that an action on the way to this state creates, removes, puts to sleep or loads.
    pub(crate) fn note(&mut self, action: &Action) {
        let Some(rooms) = &mut self.rooms else { return };
        let changes = action.in_each_room().iter().filter(|part| !part.is_only_result());
        for (action, room) in changes.filter_map(|part| Some((part, part.room()?))) {
            if action.is_removal() || action.transition().is_some_and(|it| it.loaded().is_none()) {
                rooms.remove(room);
            } else if !rooms.contains(room) {
                // Inserting copies shared nodes even if the name is there.
                rooms.insert(room.clone());
            }
        }
    }

    /// Returns a copy of this state that also has the rooms of `more`.
    pub(crate) fn merged(&self, more: &JsState) -> JsState {
        let mut merged = self.successor();
        if let Some(rooms) = &mut merged.rooms {
            rooms.extend(more.rooms.iter().flatten().cloned());
        }
        let job = format!("[\"merge\",{},{},{}]", self.number(), more.number(), merged.number());
        self.handle.queue.post(|jobs| jobs.push_str(&job));
        merged
    }

    /// Returns the JSON text of the state, or of one room. With `is_shown`, a state of an earlier code version is
    /// converted to the current version's form, which readers see.
    pub(crate) fn text(&self, is_shown: bool, room: Option<&RoomName>) -> Result<String, PayloadError> {
        let StateHandle { queue, number } = &*self.handle;
        let room = room_json(room);
        let reply =
            queue.ask(|jobs, ticket| jobs.push_str(&format!("[\"write\",{ticket},{number},{is_shown},{room}]")));
        let reply = reply.map_err(|_| PayloadError::new("the JavaScript thread has ended"))?;
        // A past state could not be rebuilt. JSON never starts with this mark.
        if let Some(why) = reply.strip_prefix('!') {
            return Err(PayloadError::new(why));
        }
        // An empty answer means that the state does not exist because its reducer failed.
        if reply.is_empty() { Err(PayloadError::new("the reducer failed here")) } else { Ok(reply) }
    }
}

/// A state is encoded as its JSON text.
impl Payload for JsState {
    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.write(bytes).map(drop)
    }

    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        let text = self.text(false, None)?;
        mark_saved(output, self.rooms.is_some())?;
        output.write_all(text.as_bytes()).map_err(PayloadError::new)?;
        Ok(Digest::of_bytes(text.as_bytes()))
    }

    fn decode(_: &[u8]) -> Result<Self, PayloadError> {
        Err(PayloadError::new("a state is read by its container: call Container::restore"))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        serde_json::from_str(&self.text(true, None)?).map_err(PayloadError::new)
    }

    fn write_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        text.extend_from_slice(self.text(true, None)?.as_bytes());
        Ok(())
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        Ok(Digest::of_bytes(self.text(false, None)?.as_bytes()))
    }

    fn shares_parts() -> bool {
        true
    }

    fn patch_from(&self, earlier: &JsState) -> Option<Vec<u8>> {
        let from = earlier.number();
        let to = self.number();
        let patch = self.handle.queue.ask(|jobs, ticket| jobs.push_str(&format!("[\"patch\",{ticket},{from},{to}]")));
        patch.ok().filter(|patch| (1..=PATCH_BYTES_MAX).contains(&patch.len())).map(String::into_bytes)
    }

    fn from_call(name: &str, _: Vec<Value>) -> Result<Self, CallError> {
        Err(CallError::Arguments { name: name.into(), message: "a state is made by reducing, not by a call".into() })
    }
}
