//! A `migrate` runs only on a state of the edition that it was tested on. All upgrades were tested on the initial
//! edition, so only one of two operators succeeds, and a repeated request does nothing.

use crate::model::Model;
use crate::world::World;

pub(super) fn holds(_: &Model, world: &World) -> bool {
    let mut decisions = world.nodes.iter().flat_map(|node| &node.store.decided);
    decisions.all(|decision| decision.call.edition().is_none() || decision.seen.edition() == 0)
}
