//! Purges at random moments, in one run of five, and checks that the disks keep no earlier batch.

use std::sync::Arc;
use std::time::Duration;

use conflux::BatchId;
use conflux::codec::Writer;
use tokio::time::{Instant, sleep};

use crate::base::names::name;
use crate::base::random::pick;
use crate::base::violation::{Checked, hold};
use crate::cluster::World;
use crate::cluster::slot::{DiskMedium, files_of};
use crate::trace::lane::TraceLane;

/// The id of this task's random number stream.
const DRAWN_AS: u64 = 5_000_000;

/// After the faults, a member that was away must have purged within this time.
const RETURN_MAX: Duration = Duration::from_secs(20);

/// Returns whether the run with this seed purges.
pub(crate) fn purges(seed: u64) -> bool {
    seed % 5 == 3
}

/// Purges until the faults end. Returns a batch that precedes the last successful purge.
pub(crate) async fn purge_all(world: Arc<World>, has_purges: bool) -> Option<BatchId> {
    let mut random = world.random(DRAWN_AS);
    let mut erased = None;
    while has_purges && purges(world.schedule.seed) && world.is_going() {
        sleep(Duration::from_millis(random.below(6_000))).await;
        let open = world.open_nodes();
        let Some(at) = (!open.is_empty() && world.is_going()).then(|| pick(&mut random, &open)) else { continue };
        let Some((node, _)) = world.node(at) else { continue };
        let head = world.known().history.store().head();
        let begun = Instant::now();
        world.log_line(TraceLane::Node(at), format_args!("purges"));
        let Ok(Ok(purge)) = world.process(at).spawn(async move { node.purge().await }).await else { continue };
        world.count("purged");
        erased = Some(head).filter(|head| *head != BatchId::ROOT);
        if let Some(bucket) = &world.bucket
            && purge.members.iter().any(|it| it.name == bucket.backup().location() && it.pending.is_none())
        {
            // An upload that arrives after the purge has begun stays until the next pruning.
            let is_kept = |(bytes, at): &(Vec<u8>, Instant)| !bytes.is_empty() && *at < begun;
            let kept = bucket.contents().objects.iter().find(|(_, it)| is_kept(it)).map(|(name, _)| name.clone());
            world.check(hold!(Erasure, kept.is_none(), "the bucket still has {kept:?} after a purge"));
            world.count("bucket purged");
        }
        let slots = world.known().slots.len();
        for slot in
            (0..slots).filter(|slot| purge.members.iter().any(|it| it.name == *name(*slot) && it.pending.is_none()))
        {
            world.check(erased.map_or(Ok(()), |batch| is_erased(&world, slot, batch)));
        }
    }
    erased
}

/// Checks that all running nodes erase `batch`, including those that missed the purge.
pub(crate) async fn check_all(world: &World, batch: BatchId) -> Checked {
    let until = Instant::now() + RETURN_MAX;
    loop {
        let checked = world.open_nodes().into_iter().try_for_each(|slot| is_erased(world, slot, batch));
        if checked.is_ok() || Instant::now() > until {
            return checked;
        }
        sleep(Duration::from_millis(200)).await;
    }
}

fn is_erased(world: &World, slot: usize, batch: BatchId) -> Checked {
    let DiskMedium::Files(files, _) = world.known().slots[slot].disk.medium.clone() else { return Ok(()) };
    let mut id = Vec::new();
    id.put_batch_id(batch);
    // A purge leaves incidents, and says so.
    let kept = files_of(&files).into_iter().filter(|(path, _)| !path.to_string_lossy().contains("incident"));
    kept.into_iter().try_for_each(|(path, bytes)| {
        let has_batch = bytes.windows(id.len()).any(|window| window == id);
        hold!(Erasure, !has_batch, "{} of {} still has the batch {batch} after a purge", path.display(), name(slot))
    })
}
