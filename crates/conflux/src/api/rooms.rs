//! Calls in a room by name, and the built-in effect that performs a method in another room.

use conflux_core::room_access::{HAS_NO_ROOMS, NEEDS_ROOM};
use conflux_core::{CallError, Container, RoomName};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde_json::Value;

use crate::api::json::JsonUsers;
use crate::api::node::Node;
use crate::calls::outcome::PerformError;
use crate::node::effects::runner::{EffectCall, EffectError};

/// Checks that a room is named if, and only if, the container has rooms.
pub(super) fn check_room<C: Container>(container: &C, room: Option<&RoomName>) -> Result<(), &'static str> {
    match (container.rooms(), room) {
        (Some(_), None) => Err(NEEDS_ROOM),
        (None, Some(_)) => Err(HAS_NO_ROOMS),
        _ => Ok(()),
    }
}

/// Builds a call from its name and JSON arguments, in `room` if the container has rooms.
pub(super) fn method_in<C: Container>(
    container: &C,
    room: Option<&RoomName>,
    name: &str,
    arguments: Vec<Value>,
) -> Result<C::Method, CallError> {
    let method = container.method(name, arguments)?;
    check_room(container, room).map_err(|why| CallError::Arguments { name: name.into(), message: why.into() })?;
    Ok(match container.rooms().zip(room) {
        Some((rooms, room)) => rooms.in_room(room, method),
        None => method,
    })
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RoomCall {
    room: String,
    method: String,
    #[serde(default)]
    args: Vec<Value>,
}

/// Performs the call that the effect `room` describes, as an operator. `node` is `None` once the node was dropped.
pub(super) fn run_room_effect<C: Container>(
    node: Option<Node<C>>,
    call: &EffectCall,
) -> BoxFuture<'static, Result<Value, EffectError>> {
    let start = || {
        let node = node.ok_or_else(|| EffectError::retry("the node is closed"))?;
        let RoomCall { room, method, args } = call.arguments().map_err(EffectError::permanent)?;
        let room = RoomName::new(&room).map_err(EffectError::permanent)?;
        // Users can cause this effect, so their limit applies.
        let rooms_max = node.core().node.options.rooms_max;
        if node.is_new_room(&room) && node.core().node.published.news_now().rooms >= Some(rooms_max) {
            return Err(EffectError::permanent(format!(
                "there are {rooms_max} rooms, which is the limit (`--rooms-max`)"
            )));
        }
        let method = method_in(&*node.container(), Some(&room), &method, args).map_err(EffectError::permanent)?;
        // The id drops repeats for as long as the cluster remembers it.
        Ok(node.perform(method).request_id(format!("effect:{}", call.key())).start())
    };
    let started = start();
    async move {
        match started?.await {
            // A conflict means that the same effect was performed before, with other arguments or by other code.
            Ok(_) | Err(PerformError::Conflict { .. }) => Ok(Value::Null),
            Err(PerformError::Rejected { rejection, .. }) => Err(EffectError::permanent(rejection)),
            Err(PerformError::Failed { failure, .. }) => Err(EffectError::permanent(failure)),
            Err(error) => Err(EffectError::retry(error)),
        }
    }
    .boxed()
}
