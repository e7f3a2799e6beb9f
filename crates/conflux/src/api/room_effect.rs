//! The built-in effect that performs a method in another room.

use std::fmt::Display;
use std::sync::Arc;

use conflux_core::mutation::REPEAT;
use conflux_core::reason::Reason;
use conflux_core::{CallSource, Container, Failure, RoomName, UserCall};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Deserialize;
use serde_json::Value;

use crate::api::json::JsonUsers;
use crate::api::node::Node;
use crate::calls::call_queue::Sender;
use crate::calls::held::Group;
use crate::calls::outcome::PerformError;
use crate::node::effect_call::{EffectCall, ROOM_EFFECT};
use crate::node::effect_error::EffectError;
use crate::replica::rooms::{leader_method, method_in, too_many_rooms};

/// An effect has at most this many request ids at once. Its attempts repeat the last failure until one of them has expired.
const IDS_MAX: usize = 16;

/// Lets a node run the effect, if its container has rooms.
pub(super) fn register<C: Container>(node: &Node<C>) {
    if node.container().rooms().is_some() {
        let upgrade = node.downgrade();
        node.core().effects.register(ROOM_EFFECT, Arc::new(move |call| run(upgrade(), &call)));
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RoomCall {
    room: String,
    method: String,
    #[serde(default)]
    args: Vec<Value>,
    /// The mark of a call that an import has put back.
    repeat: Option<Value>,
}

/// Performs the call that the effect `room` describes, as an operator. `node` is `None` once the node was dropped.
fn run<C: Container>(node: Option<Node<C>>, call: &EffectCall) -> BoxFuture<'static, Result<Value, EffectError>> {
    let start = || {
        let node = node.ok_or_else(|| EffectError::retry("the node is closed"))?;
        let RoomCall { room, method, args, repeat } = call.arguments().map_err(EffectError::permanent)?;
        let room = RoomName::new(&room).map_err(EffectError::permanent)?;
        // The leader checks this, too, but that costs a batch.
        let rooms_max = node.core().node.options.settings.rooms_max();
        if node.core().node.published.news_now().rooms >= Some(rooms_max)
            && node.is_new_room(&room).now_or_never() == Some(true)
        {
            return Err(EffectError::permanent(too_many_rooms(rooms_max)));
        }
        let container = node.container();
        let repeat = repeat.map(|mark| vec![mark, method.as_str().into(), args.clone().into()]);
        let mut method = method_in(&*container, Some(&room), &method, args).map_err(|error| {
            // A user may have chosen a room of the wrong kind, but only the code can name a method that no kind has.
            let names = container.methods();
            if names.is_empty() || names.contains(&method) {
                EffectError::permanent(error)
            } else {
                stuck(&node, call.room(), error)
            }
        })?;
        if let Some(arguments) = repeat {
            method = leader_method(&*container, Some(&room), REPEAT, arguments).map_err(EffectError::permanent)?;
        }
        let user = UserCall { source: CallSource::RoomEffect, ..UserCall::default() };
        let perform = node.perform(method).sender(Sender { user, turn: Some((Group::Room(room), None)) });
        Ok((perform.request_id(request_id(&node, call)).start(), node.downgrade()))
    };
    let started = start();
    let room = call.room().cloned();
    async move {
        let (started, upgrade) = started?;
        match started.await {
            // A conflict means that the same effect was performed before, with other arguments or by other code.
            Ok(_) | Err(PerformError::Conflict { .. }) => Ok(Value::Null),
            Err(PerformError::Rejected { rejection, .. }) => Err(EffectError::permanent(rejection)),
            Err(PerformError::Failed { failure, .. }) if is_of_code(&failure) => {
                let node = upgrade().ok_or_else(|| EffectError::retry(&failure))?;
                Err(stuck(&node, room.as_ref(), &failure))
            }
            Err(PerformError::Failed { failure, .. }) => Err(EffectError::permanent(failure)),
            Err(error) => Err(EffectError::retry(error)),
        }
    }
    .boxed()
}

/// Returns the error that keeps an effect of `room` open until its call succeeds, and lets a test hear of it.
fn stuck<C: Container>(node: &Node<C>, room: Option<&RoomName>, why: impl Display) -> EffectError {
    node.core().record_stuck_effect(room, &format!("the effect \"room\" is stuck, because its call fails: {why}"));
    EffectError::retry(why)
}

/// Returns whether the container's code has caused a failure, so that a later attempt or corrected code may succeed.
fn is_of_code(failure: &Failure) -> bool {
    matches!(Reason::of_logged(&failure.message), None | Some(Reason::Limit))
}

/// Returns the request id of an attempt, which drops repeats for as long as the cluster remembers it.
fn request_id<C: Container>(node: &Node<C>, call: &EffectCall) -> String {
    let first = format!("{}{}", UserCall::ROOM_EFFECT_ID, call.key());
    let id = |number: usize| if number == 0 { first.clone() } else { format!("{first}/{number}") };
    id(id_number(|number| node.remembers_failure(&id(number))))
}

/// Chooses among the ids of an effect. `remembers_failure` returns whether the call with an id has failed, or `None` if the
/// cluster remembers no such call.
///
/// The cluster would repeat a failure, so the next attempt needs an unused id. An id whose call may have taken effect goes first,
/// even if an earlier id has expired, because the call must not take effect again.
fn id_number(remembers_failure: impl Fn(usize) -> Option<bool>) -> usize {
    let known: [Option<bool>; IDS_MAX] = std::array::from_fn(remembers_failure);
    let decided = known.iter().position(|has_failed| *has_failed == Some(false));
    let unused = known.iter().position(Option::is_none);
    decided.or(unused).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::id_number;

    #[test]
    fn an_attempt_skips_failures_and_repeats_a_success() {
        let chosen = |known: &[Option<bool>]| id_number(|number| known.get(number).copied().flatten());
        assert_eq!(chosen(&[]), 0);
        assert_eq!(chosen(&[Some(true), Some(true)]), 2);
        assert_eq!(chosen(&[None, Some(true), Some(false)]), 2, "the first id has expired");
        assert_eq!(id_number(|_| Some(true)), 0);
    }
}
