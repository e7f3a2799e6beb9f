//! Promise 3: an action that was reported as done survives a simultaneous crash of all nodes, once a quorum of disks
//! returns. In every state, each node that some quorum could elect must recover, from its own disk, a history with that
//! action at the reported position.

use crate::model::Model;
use crate::world::{Answer, World};

pub(super) fn holds(model: &Model, world: &World) -> bool {
    let mut answered = world.told.iter().filter_map(|answered| match answered.answer {
        Answer::Done { place } => Some((answered.call, place)),
        _ => None,
    });
    let Some(first) = answered.next() else { return true };
    let answered: Vec<_> = [first].into_iter().chain(answered).collect();
    let log = |node: usize| (world.nodes[node].log.last().map(|entry| entry.term), world.nodes[node].log.len());
    let holds: Vec<bool> = (0..world.nodes.len())
        .map(|node| {
            let state = world.recovered(node, model.mutant).state;
            answered.iter().all(|(call, place)| state.call(*place) == Some(*call))
        })
        .collect();
    // With three nodes, any two are a quorum. It elects the node with the newer log, or either if they are equal.
    (0..world.nodes.len())
        .all(|one| (0..world.nodes.len()).all(|other| one == other || log(one) < log(other) || holds[one]))
}
