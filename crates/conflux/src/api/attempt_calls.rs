//! Performs the calls with which the attempts of an effect commit their numbers and their progress.

use conflux_core::{CallSource, Container, RoomName, UserCall};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use crate::api::node::Node;
use crate::calls::call_queue::Sender;
use crate::calls::held::Group;
use crate::calls::outcome::PerformError;
use crate::node::counted_attempts::AnyMethod;
use crate::node::effect_error::EffectError;

pub(super) fn register<C: Container>(node: &Node<C>) {
    let upgrade = node.downgrade();
    let performer = &node.core().effects.performer;
    let is_first = performer.set(Box::new(move |method, room| perform(upgrade(), method, room))).is_ok();
    assert!(is_first, "a node is opened once");
}

/// `node` is `None` once the node was dropped.
fn perform<C: Container>(
    node: Option<Node<C>>,
    method: AnyMethod,
    room: Option<RoomName>,
) -> BoxFuture<'static, Result<(), EffectError>> {
    let method = *method.downcast::<C::Method>().expect("the node's own container has listed the effect");
    let started = node.map(|node| match room {
        // As for the effect `room`, the call takes turns with those of other rooms, and counts towards the size of its room.
        Some(room) => {
            let user = UserCall { source: CallSource::RoomEffect, ..UserCall::default() };
            node.perform(method).sender(Sender { user, turn: Some((Group::Room(room), None)) }).start()
        }
        None => node.perform(method).start(),
    });
    async move {
        match started.ok_or_else(|| EffectError::retry("the node is closed"))?.await {
            Ok(done) if done.action.is_some() => Ok(()),
            Ok(_) => Err(EffectError::retry("the effect was closed, or another attempt has begun")),
            Err(PerformError::Rejected { rejection, .. }) => Err(EffectError::permanent(rejection)),
            Err(error) => Err(EffectError::retry(format!("its progress was not recorded: {error}"))),
        }
    }
    .boxed()
}
