//! A `migrate` runs only on a state of the edition that it was tested on. All were tested on the first one, so of two operators
//! one succeeds, and a request that comes again does nothing.

use crate::model::Model;
use crate::world::World;

pub(super) fn holds(_: &Model, world: &World) -> bool {
    let mut decisions = world.nodes.iter().flat_map(|node| &node.store.decided);
    decisions.all(|decision| decision.call.edition().is_none() || decision.seen.edition() == 0)
}
