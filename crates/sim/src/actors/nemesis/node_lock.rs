//! Reserves ("seizes") a node for one fault, so that no other fault interferes, and kills it.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conflux::disk::Keep;
use tokio::time::{Instant, sleep};

use crate::cluster::World;
use crate::cluster::slot::{Excuse, NodeLife};
use crate::plan::fault::{Fault, kept};
use crate::trace::lane::TraceLane;

pub(crate) fn announce(world: &World, fault: &Fault) {
    world.log_line(TraceLane::World, format_args!("{fault}"));
    world.trace.begin_span(fault.seed, fault.kind.name(), format_args!("{fault}"));
}

/// Returns the node number of the extra node that temporarily joins the cluster.
pub(crate) fn guest(world: &World) -> usize {
    world.schedule.settings.nodes
}

/// Reserves a running node, so that other tasks neither kill nor start it, and returns its process. Returns `None` if
/// the node is down or already reserved.
pub(crate) fn seize(world: &World, node: usize) -> Option<NodeLife> {
    let mut known = world.known();
    let slot = known.slots.get_mut(node)?;
    if slot.busy || slot.node.is_none() {
        return None;
    }
    slot.busy = true;
    slot.life.clone()
}

/// Like `seize`, but waits until the node is available.
pub(crate) async fn seize_when_free(world: &World, node: usize) -> NodeLife {
    loop {
        if let Some(life) = seize(world, node) {
            return life;
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Allows a node to stop, or fail to start, for the given reason without failing the run.
pub(crate) fn excuse(world: &World, node: usize, why: Excuse) {
    world.known().slots[node].excuses.insert(why);
}

/// Kills a node immediately.
pub(crate) fn kill(world: &World, node: usize, life: &NodeLife, keep: Keep) {
    world.log_line(TraceLane::Node(node), format_args!("dies, and its disk keeps {}", kept(keep)));
    *life.death.keep.lock().unwrap_or_else(PoisonError::into_inner) = keep;
    life.process.kill();
    // Dropping the last clone closes the node, which must not happen while the world is locked.
    let dead = world.known().slots[node].node.take();
    drop(dead);
}

/// Waits for a process to crash. Returns `false` on timeout.
pub(crate) async fn dies(world: &Arc<World>, node: usize, life: &NodeLife) -> bool {
    let until = Instant::now() + Duration::from_secs(2);
    while !life.process.is_dead() {
        if Instant::now() > until {
            return false;
        }
        sleep(Duration::from_millis(2)).await;
    }
    world.log_line(TraceLane::Node(node), format_args!("is dead"));
    let dead = world.known().slots[node].node.take();
    drop(dead);
    true
}

/// Reserves the extra node that temporarily joins the cluster. Returns `false` if another fault is using it.
pub(crate) fn take_guest(world: &World) -> bool {
    let mut known = world.known();
    let free = !std::mem::replace(&mut known.guest, true);
    known.slots[guest(world)].busy |= free;
    free
}
