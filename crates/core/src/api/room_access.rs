//! The interface through which a node works with the rooms of a container.

use std::io::Write;
use std::sync::Arc;

use serde_json::Value;

use crate::api::agenda::Agendas;
use crate::api::room_kind::RoomKind;
use crate::api::table_reader::AwakeRooms;
use crate::api::unique::UniqueRule;
use crate::base::failure::Failure;
use crate::base::json_size::{JsonSize, SCRIPT_DEPTH_MAX};
use crate::base::payload_error::PayloadError;
use crate::base::pieces::LargeRoom;
use crate::base::room::{ROOM_MARK, RoomName};
use crate::base::transition::Transition;
use crate::reflect::call::CallError;

/// The error message for a call or view without a room, in a container with rooms.
pub const NEEDS_ROOM: &str = "the container has rooms, so name one";

/// The error message for a call or view with a room, in a container without rooms.
pub const HAS_NO_ROOMS: &str = "the container has no rooms, so leave the room out";

/// The error message for an upgrade between a container with rooms and one without.
pub const ROOMS_CHANGED: &str =
    "new code cannot add or remove rooms: start a new cluster with the new code, and import the data by calls";

/// The name under which the log lists the call that removes a room.
pub const REMOVAL: &str = "(remove room)";

/// Starts a saved state. A state with rooms gets a mark, so that no container mistakes top-level keys for rooms, or the
/// other way round.
///
/// # Errors
/// Fails if writing fails.
pub fn mark_saved(output: &mut dyn Write, has_rooms: bool) -> Result<(), PayloadError> {
    output.write_all(if has_rooms { &[ROOM_MARK] } else { &[] }).map_err(PayloadError::new)
}

/// Returns a saved state without what [`mark_saved`] wrote.
///
/// # Errors
/// Fails unless the state and the container both have rooms, or both have none.
pub fn without_mark(saved: &[u8], has_rooms: bool) -> Result<&[u8], PayloadError> {
    match (saved.strip_prefix(&[ROOM_MARK]), has_rooms) {
        (Some(rest), true) => Ok(rest),
        (None, false) => Ok(saved),
        _ => Err(PayloadError::new(ROOMS_CHANGED)),
    }
}

/// Access to the rooms of a container with state `S`, methods `M` and actions `A`. Applications only pass it on from
/// [`Container::rooms`](crate::Container::rooms). Its methods are internal, and may change in any release.
///
/// Only an action creates a room, from the initial state. The JSON of the state is an object of all rooms by name. The
/// JSON of an action is `{"room", "action"}`, or has `"removed"`, `"replaced"`, `"asleep"` or `"loaded"` in place of `"action"`. An action that
/// changes several rooms has `"parts"` there, a list of ordinary actions. The state holds only the rooms that are awake.
pub trait RoomAccess<S, M, A>: Agendas<S, M> + Send + Sync {
    /// Returns the kinds of room. Empty if all rooms have the same container.
    #[doc(hidden)]
    fn kinds(&self) -> &[RoomKind];

    /// Builds a call in `room` from a name and JSON arguments. Only a container with kinds is asked.
    ///
    /// # Errors
    /// The error says which kind, name or argument is wrong.
    #[doc(hidden)]
    fn method_of_kind(&self, room: &RoomName, name: &str, arguments: Vec<Value>) -> Result<M, CallError>;

    /// Returns the room of a call. A call without one fails.
    #[doc(hidden)]
    fn room_of_method<'a>(&self, method: &'a M) -> Option<&'a RoomName>;

    /// Returns the room of the call that has made an action. See [`changed_rooms`] for the rooms that it changes.
    #[doc(hidden)]
    fn room_of_action<'a>(&self, action: &'a A) -> Option<&'a RoomName>;

    /// Returns the rooms of an action's parts. It has none if it changes only the room of its call.
    #[doc(hidden)]
    fn rooms_of_parts<'a>(&self, action: &'a A) -> Vec<&'a RoomName>;

    /// Returns whether an action only carries the result of a mutation. It changes no room, and creates none.
    #[doc(hidden)]
    fn is_only_result(&self, action: &A) -> bool {
        let _ = action;
        false
    }

    /// Assigns a call to a room.
    #[doc(hidden)]
    fn in_room(&self, room: &RoomName, method: M) -> M;

    /// Returns the call that removes a room. It has nothing to do if the room does not exist, and users cannot make it.
    #[doc(hidden)]
    fn removal(&self, room: &RoomName) -> M;

    /// Returns the number of rooms, in constant time.
    #[doc(hidden)]
    fn count(&self, state: &S) -> usize;

    /// Returns whether a room exists, without running the container's code.
    #[doc(hidden)]
    fn contains(&self, state: &S, room: &RoomName) -> bool;

    /// Returns the names of all rooms, in any order.
    #[doc(hidden)]
    fn names(&self, state: &S) -> Vec<RoomName>;

    /// Checks the invariant of one room. Returns `None` if it can only be checked for all rooms together.
    #[doc(hidden)]
    fn invariant_in(&self, state: &S, room: &RoomName) -> Option<Result<(), String>>;

    /// Checks the application's invariant over all rooms. `state` must also have the rooms that sleep.
    #[doc(hidden)]
    fn invariant_of_all(&self, state: &S) -> Result<(), String>;

    /// Returns the nesting depth of one room, capped at `levels_max + 1`, or 0 if it does not exist. Returns `None` if only
    /// all rooms together can be measured.
    #[doc(hidden)]
    fn levels_in(&self, state: &S, room: &RoomName, levels_max: usize) -> Option<usize>;

    /// Appends the JSON of a room's state, which is the initial state if the room does not exist.
    ///
    /// # Errors
    /// Fails if JSON cannot represent the state, or the room has no kind.
    #[doc(hidden)]
    fn write_room(&self, state: &S, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError>;

    /// Returns the length of a room's JSON. A state that is not JSON counts up to the place where writing fails.
    #[doc(hidden)]
    fn json_length(&self, state: &S, room: &RoomName) -> usize {
        let mut text = Vec::new();
        let _ = self.write_room(state, room, &mut text);
        text.len()
    }

    /// Serializes a room's state for sleeping. A room that does not exist has the initial state.
    ///
    /// # Errors
    /// Fails if [`state_of`](Self::state_of) could not read the result.
    #[doc(hidden)]
    fn save_room(&self, state: &S, room: &RoomName) -> Result<Vec<u8>, PayloadError>;

    /// Builds a state that has only the given rooms. A wrapper takes its own part of the state from `like`.
    ///
    /// # Errors
    /// Fails if bytes are not a room's state.
    #[doc(hidden)]
    fn state_of(&self, like: &S, rooms: &[(RoomName, Arc<[u8]>)]) -> Result<S, PayloadError>;

    /// Like [`write_room`](Self::write_room), always in the shape of the running code.
    ///
    /// # Errors
    /// As `write_room`.
    #[doc(hidden)]
    fn export_room(&self, state: &S, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.write_room(state, room, text)
    }

    /// Builds a state that has only `room`, from the text of [`export_room`](Self::export_room). By default, a saved room is JSON, and
    /// follows the rules of JavaScript.
    ///
    /// # Errors
    /// Fails if the text is not a state of that room.
    #[doc(hidden)]
    fn state_of_json(&self, like: &S, room: &RoomName, json: &str) -> Result<S, PayloadError> {
        let JsonSize { depth, inexact, .. } = JsonSize::of(json);
        if depth > SCRIPT_DEPTH_MAX {
            return Err(PayloadError::new(format!("it nests {depth} levels deep, and may have {SCRIPT_DEPTH_MAX}")));
        }
        if let Some(number) = inexact {
            return Err(PayloadError::new(format!(
                "JavaScript would change the number {number}: write it as a string"
            )));
        }
        self.state_of(like, &[(room.clone(), json.as_bytes().into())])
    }

    /// Converts the only room of `state`, which other code with this `version` has written. Returns `None` if that needs the
    /// other code.
    #[doc(hidden)]
    fn convert_export(&self, state: &S, room: &RoomName, version: u32) -> Option<Result<S, Failure>> {
        let _ = (state, room, version);
        None
    }

    /// Does the slow part of putting a large room ahead of time. Blocks.
    #[doc(hidden)]
    fn prepare_put(&self, room: &LargeRoom) {
        room.bytes();
    }

    /// Returns a copy of `state` that also has the rooms of `more`.
    #[doc(hidden)]
    fn merged(&self, state: &S, more: &S) -> S;

    /// Returns the action that puts a room to sleep, loads it or replaces it.
    #[doc(hidden)]
    fn transition(&self, room: &RoomName, transition: Transition) -> A;

    /// Returns the argument of [`transition`](Self::transition), if that function made the action.
    #[doc(hidden)]
    fn transition_of<'a>(&self, action: &'a A) -> Option<&'a Transition>;

    /// Returns the unique columns of Rust rooms. They pass through this trait, so that an application's wrapper checks them,
    /// too. A runtime that decides whole batches checks its own.
    #[doc(hidden)]
    fn unique_rules(&self) -> &[UniqueRule] {
        &[]
    }

    /// Like `Runtime::awake_rooms`, for Rust rooms inside an application's wrapper.
    #[doc(hidden)]
    fn rooms_for_lookups(&self, state: &S) -> Option<Arc<dyn AwakeRooms>> {
        let _ = state;
        None
    }
}

/// Returns whether an action only puts a room to sleep or loads it, and so leaves the room's own state unchanged.
#[doc(hidden)]
pub fn only_moves<S, M, A>(rooms: &dyn RoomAccess<S, M, A>, action: &A) -> bool {
    rooms.transition_of(action).is_some_and(|transition| !transition.is_put())
}

/// Returns the rooms that an action changes, puts to sleep or loads.
pub fn changed_rooms<'a, S, M, A>(
    rooms: &dyn RoomAccess<S, M, A>,
    action: &'a A,
) -> impl Iterator<Item = &'a RoomName> + use<'a, S, M, A> {
    let parts = rooms.rooms_of_parts(action);
    let changes_own = parts.is_empty() && !rooms.is_only_result(action);
    rooms.room_of_action(action).filter(|_| changes_own).into_iter().chain(parts)
}
