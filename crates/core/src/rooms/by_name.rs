//! The operations of a container with kinds that depend on the name of a room.

use serde_json::Value;

use crate::api::container::Container;
use crate::api::room_kind::RoomKind;
use crate::api::users::Users;
use crate::base::context::Random;
use crate::base::failure::Failure;
use crate::base::payload_error::PayloadError;
use crate::base::room::RoomName;
use crate::reflect::call::CallError;

/// The kinds of a container of type `C` inside [`Rooms`](crate::Rooms). `nth` is a position in [`kinds`](Self::kinds), or 0
/// if there are none.
pub(super) trait ByName<C: Container> {
    fn kinds(&self) -> &[RoomKind];
    fn initial_of(&self, nth: usize) -> C::State;
    fn users_of(&self, nth: usize) -> Users<C::State, C::Method>;
    fn method_of(&self, nth: usize, name: &str, arguments: Vec<Value>) -> Result<C::Method, CallError>;
    fn sample_of(&self, nth: usize, random: &mut Random) -> Result<Option<C::Method>, String>;
    fn restore_of(&self, nth: usize, bytes: &[u8]) -> Result<C::State, PayloadError>;

    /// Converts a room of `before`. Returns its new name and state, or `None` to drop it.
    fn take_room(&self, before: &C, room: &RoomName, state: &C::State)
    -> Result<Option<(RoomName, C::State)>, Failure>;
}
