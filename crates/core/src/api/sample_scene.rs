//! The circumstances in which a simulation asks a container for a call.

use crate::base::caller::Caller;
use crate::base::context::Random;
use crate::base::room::RoomName;

/// The input of a generated call, beside its random numbers.
#[doc(hidden)]
pub struct SampleScene<'a, S> {
    /// The state with all rooms, including those that sleep. Other calls may change it before this call runs.
    pub state: &'a S,
    /// The user who makes the call if its method is public, or `None` for an operator.
    pub caller: Option<&'a Caller>,
    /// Returns the call's room for a room that the container has drawn. Both have the same kind.
    pub choose_room: &'a mut dyn FnMut(&RoomName, &mut Random) -> RoomName,
}
