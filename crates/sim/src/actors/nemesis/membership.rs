//! Membership faults: nodes are demoted, lose their disks, join and are removed. A "seat" is the right to vote.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux::disk::Keep;
use conflux::{Batch, Record, Role};
use tokio::time::sleep;

use crate::actors::nemesis::node_lock::{announce, dies, excuse, guest, kill, seize, seize_when_free, take_guest};
use crate::base::names::name;
use crate::cluster::World;
use crate::cluster::slot::{Excuse, SlotDisk};
use crate::plan::fault::Fault;
use crate::subject::observed::Observed;
use crate::subject::program::NodeProgram;
use crate::trace::lane::TraceLane;

/// Runs the membership fault `change` unless another is in progress, and returns whether it had an effect. A fault that
/// destroys a disk only runs if a majority of the nodes keep theirs.
pub(super) async fn change_members(world: &Arc<World>, fault: &Fault, change: impl Future<Output = bool>) -> bool {
    let nodes = world.schedule.settings.nodes;
    let takes_memory = fault.kind.takes_memory();
    if nodes < 2 || (takes_memory && world.schedule.settings.minority() == 0) {
        return false;
    }
    if std::mem::replace(&mut world.known().members_change, true) {
        return false;
    }
    announce(world, fault);
    let happened = change.await;
    if !takes_memory {
        // An unanswered request may still take effect. No disk may be lost before then.
        sleep(LATE_CHANGE).await;
    }
    reseat(world, fault.node).await;
    world.known().members_change = false;
    happened
}

/// After this time, a requested membership change has either taken effect or never will.
const LATE_CHANGE: Duration = Duration::from_secs(6);

pub(super) async fn seat(world: Arc<World>, fault: Fault) -> bool {
    let Some((node, _)) = world.node(fault.other) else { return false };
    world.known().slots[fault.node].unseated = true;
    let done = node.demote_member(name(fault.node)).await.is_ok();
    drop(node);
    sleep(fault.lasts).await;
    done
}

pub(super) async fn interrupt(world: Arc<World>, fault: Fault) -> bool {
    let Some((node, _)) = world.node(fault.other) else { return false };
    world.known().slots[fault.node].unseated = true;
    let changing = tokio::spawn(async move { node.demote_member(name(fault.node)).await.is_ok() });
    let Some(leader) = world.leader() else { return false };
    let Some(life) = seize(&world, leader) else { return false };
    *life.death.keep.lock().unwrap_or_else(PoisonError::into_inner) = fault.keep;
    life.process.kill_after(fault.nth);
    if dies(&world, leader, &life).await {
        let interrupted = !changing.is_finished() && is_changing(&world, leader);
        sleep(fault.lasts).await;
        world.open(leader).await;
        let _ = changing.await;
        return interrupted;
    }
    life.process.spare();
    world.known().slots[leader].busy = false;
    let _ = changing.await;
    false
}

/// Returns whether a node's log contains an uncommitted membership change.
fn is_changing(world: &World, node: usize) -> bool {
    let known = world.known();
    let log = &known.logs.shelves[known.slots[node].disk.number].present;
    let open = log.lines.iter().filter(|line| known.logs.committed_at(line.id.index).is_none());
    let changes = |bytes: &Bytes| {
        let batch = Batch::<Observed>::decode(bytes);
        batch.is_ok_and(|batch| {
            batch.records.iter().any(|record| matches!(record, Record::Roster(it) if it.addendum().is_none()))
        })
    };
    open.into_iter().any(|line| line.voters.is_some() || line.batch.as_ref().is_some_and(changes))
}

pub(super) async fn replace(world: Arc<World>, fault: Fault) -> bool {
    let Some((node, _)) = world.node(fault.other) else { return false };
    excuse(&world, fault.node, Excuse::Removed);
    world.known().slots[fault.node].unseated = true;
    let removed = node.remove_member(name(fault.node)).await;
    drop(node);
    if let Err(error) = &removed {
        // The removal may still take effect.
        world.log_line(
            TraceLane::World,
            format_args!("{} is not removed, as far as is known: {error}", name(fault.node)),
        );
        sleep(LATE_CHANGE).await;
    }
    sleep(fault.lasts).await;
    fresh(&world, fault.node, Keep::Everything).await;
    removed.is_ok()
}

/// Adds a new node as a voter, then removes it again.
pub(super) async fn join(world: Arc<World>, fault: Fault) -> bool {
    // Before the cluster exists, the node would become a founder.
    if world.known().logs.committed.is_empty() {
        return false;
    }
    let guest = guest(&world);
    if !take_guest(&world) {
        return false;
    }
    put_in(&world, guest, world.new_disk());
    world.open(guest).await;
    let seated = match world.node(fault.other) {
        Some((node, _)) => node.add_member(name(guest)).await.is_ok(),
        None => false,
    };
    if seated {
        world.log_line(TraceLane::World, format_args!("{} votes", name(guest)));
    }
    sleep(fault.lasts).await;
    excuse(&world, guest, Excuse::Removed);
    loop {
        let open = world.open_nodes().into_iter().find(|node| *node != guest);
        if let Some((node, _)) = open.and_then(|node| world.node(node))
            && node.remove_member(name(guest)).await.is_ok()
        {
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    let life = seize_when_free(&world, guest).await;
    kill(&world, guest, &life, Keep::Everything);
    let mut known = world.known();
    known.guest = false;
    known.slots[guest].busy = false;
    seated
}

/// Restarts a node on an empty disk.
pub(super) async fn fresh(world: &Arc<World>, node: usize, keep: Keep) {
    let life = seize_when_free(world, node).await;
    kill(world, node, &life, keep);
    put_in(world, node, world.new_disk());
    sleep(Duration::from_millis(100)).await;
    world.open(node).await;
}

/// Replaces the disk of a stopped node. Also clears the node's list of expected failures, which applied to the old
/// disk.
pub(super) fn put_in(world: &World, node: usize, disk: SlotDisk) {
    world.count_losses(node);
    let mut known = world.known();
    known.slots[node].disk = disk;
    known.slots[node].excuses.clear();
}

pub(super) async fn wipe(world: Arc<World>, fault: Fault, comes_back: bool) -> bool {
    let old = world.known().slots[fault.node].disk.clone();
    fresh(&world, fault.node, fault.keep).await;
    if !comes_back {
        return true;
    }
    reseat(&world, fault.node).await;
    // The new incarnation now has the seat. Put the old incarnation's disk back for a while.
    let life = seize_when_free(&world, fault.node).await;
    excuse(&world, fault.node, Excuse::Removed);
    if matches!(world.founded_by(), NodeProgram::Rust { .. }) {
        excuse(&world, fault.node, Excuse::Edition);
    }
    kill(&world, fault.node, &life, Keep::Everything);
    let new = std::mem::replace(&mut world.known().slots[fault.node].disk, old);
    world.known().has_disk_aside = true;
    let opened = world.open(fault.node).await;
    sleep(fault.lasts).await;
    // If the node did not open, it is still seized.
    if opened {
        let life = seize_when_free(&world, fault.node).await;
        kill(&world, fault.node, &life, Keep::Everything);
    }
    put_in(&world, fault.node, new);
    world.known().has_disk_aside = false;
    world.open(fault.node).await;
    // The leader has just heard from the old incarnation and may still give it the seat.
    sleep(LATE_CHANGE).await;
    true
}

/// Makes a node a voter again, and waits until the committed membership lists it with its current disk rather than a
/// lost one.
pub(crate) async fn reseat(world: &Arc<World>, node: usize) {
    loop {
        if let Some((opened, _)) = world.node(node) {
            let status = opened.status();
            let has_it = || all_vote(world, node) && is_meant(world, node);
            if has_it() {
                // A successful read within the same term proves that the node's membership is committed.
                let read = opened.linearizable_index().await;
                if read.is_ok() && has_it() && opened.status().term == status.term {
                    world.known().slots[node].unseated = false;
                    return world.log_line(TraceLane::Node(node), format_args!("has its seat"));
                }
            } else if (status.role == Role::Learner || !is_meant(world, node)) && world.known().slots[node].unseated {
                // A node that only lost its disk regains its seat automatically.
                let _ = opened.add_member(name(node)).await;
            }
        }
        sleep(Duration::from_millis(100)).await;
    }
}

/// Returns whether, according to a node's log, all nodes vote (this one under the identity on its current disk) and no
/// membership change is in progress.
fn all_vote(world: &World, node: usize) -> bool {
    let known = world.known();
    let shelf = &known.logs.shelves[known.slots[node].disk.number];
    let Some([group]) = shelf.present.voters().map(Vec::as_slice) else { return false };
    let names: std::collections::BTreeSet<_> = group.iter().map(|(name, _)| name).collect();
    names.len() == world.schedule.settings.nodes && shelf.member.as_ref().is_some_and(|member| group.contains(member))
}

/// Returns whether the committed list of intended voters includes a node. If not, a leader will demote it.
fn is_meant(world: &World, node: usize) -> bool {
    let known = world.known();
    known.history.store().roster().seats().is_none_or(|seats| seats.iter().any(|seat| **seat == *name(node)))
}
