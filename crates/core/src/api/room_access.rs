//! The interface through which a node works with the rooms of a container.

use crate::base::payload_error::PayloadError;
use crate::base::room::RoomName;

/// The error message for a call or view without a room, in a container with rooms.
pub const NEEDS_ROOM: &str = "the container has rooms, so name one";

/// The error message for a call or view with a room, in a container without rooms.
pub const HAS_NO_ROOMS: &str = "the container has no rooms, so leave the room out";

/// The error message for an upgrade between a container with rooms and one without.
pub const ROOMS_CHANGED: &str =
    "an upgrade cannot add or remove rooms: start a new cluster with the new code, and import the data by calls";

/// Access to the rooms of a container with state `S`, methods `M` and actions `A`.
///
/// Only an action creates a room, from the initial state. The JSON of the state is an object of all rooms by name. The
/// JSON of an action is `{"room", "action"}`, or `{"room", "removed": true}`.
pub trait RoomAccess<S, M, A>: Send + Sync {
    /// Returns the room of a call. A call without one fails.
    fn room_of_method<'a>(&self, method: &'a M) -> Option<&'a RoomName>;

    /// Returns the room that an action changes.
    fn room_of_action<'a>(&self, action: &'a A) -> Option<&'a RoomName>;

    /// Assigns a call to a room.
    fn in_room(&self, room: &RoomName, method: M) -> M;

    /// Returns the call that removes a room. It has nothing to do if the room does not exist, and users cannot make it.
    fn removal(&self, room: &RoomName) -> M;

    /// Returns the number of rooms, in constant time.
    fn count(&self, state: &S) -> usize;

    /// Returns whether a room exists, without running the container's code.
    fn contains(&self, state: &S, room: &RoomName) -> bool;

    /// Returns the names of all rooms, in any order.
    fn names(&self, state: &S) -> Vec<RoomName>;

    /// Appends the JSON of a room's state, which is the initial state if the room does not exist.
    ///
    /// # Errors
    /// Fails if JSON cannot represent the state.
    fn write_room(&self, state: &S, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError>;
}
