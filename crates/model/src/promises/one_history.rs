//! Promise 1: all nodes go through the same states in the same order. A model state is its whole history, so of any
//! two states, one must be a prefix of the other.

use crate::model::Model;
use crate::world::World;

pub(super) fn holds(_: &Model, world: &World) -> bool {
    let states = || world.nodes.iter().map(|node| node.store.state);
    states().all(|one| states().all(|other| one.is_prefix_of(other) || other.is_prefix_of(one)))
}
