//! An upgrade takes effect only on the code version that it was tested against. All upgrades were tested against the
//! initial version, so only one of two operators succeeds, and a repeated request does nothing.

use crate::model::Model;
use crate::world::World;

pub(super) fn holds(_: &Model, world: &World) -> bool {
    let mut decisions = world.nodes.iter().flat_map(|node| &node.store.decided);
    decisions.all(|decision| decision.call.edition().is_none() || decision.seen.edition() == 0)
}
