//! Promise 8: the provisional state is the committed state plus every uncommitted action in the node's log,
//! including those inherited from an earlier leader. It must therefore equal the result of replaying the whole log.
//!
//! Methods see the leader's working copy of the state (its fork), which is ahead of its log by the batches that Raft
//! has not appended yet. The fork must equal the log plus those batches, unless one was refused, skipped or lost. After
//! that, only the predecessor check keeps the fork's later batches from taking effect, which promise 2 checks.

use crate::model::Model;
use crate::mutant::Mutant;
use crate::store::Store;
use crate::world::{Entry, Node, Stage, World, by_the_rules};

pub(super) fn holds(model: &Model, world: &World) -> bool {
    let mut last: Option<(&[Entry], Store)> = None;
    for (at, node) in world.nodes.iter().enumerate().filter(|(_, node)| !node.stopped) {
        // Most nodes have the same log as the previous node, so reuse its result.
        let known = last.take().filter(|(log, _)| *log == node.log).map(|(_, whole)| whole);
        let whole = known.unwrap_or_else(|| by_the_rules(&node.log));
        if world.provisional(at, model.mutant) != whole || !fork_is(node, &whole) {
            return false;
        }
        last = Some((&node.log, whole));
    }
    true
}

fn fork_is(node: &Node, log: &Store) -> bool {
    let Some(leading) = &node.leading else { return true };
    let Some(fork) = &leading.fork else { return true };
    if leading.lost || leading.draining || !leading.in_flight.iter().all(|ticket| ticket.stage.is_well()) {
        return true;
    }
    let queued = leading.in_flight.iter().filter(|ticket| ticket.stage == Stage::Queued).map(|ticket| &ticket.made);
    log.clone().behind(queued, Mutant::None) == **fork
}
