//! An invariant that all promises rely on: no batch with the right predecessor contradicts the session table. Such a
//! batch would force a node to stop.

use crate::model::Model;
use crate::world::World;

pub(super) fn holds(_: &Model, world: &World) -> bool {
    world.nodes.iter().all(|node| !node.stopped)
}
