//! Injects the faults of the schedule.

mod membership;
mod node_lock;

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conflux::channel::{FaultCounts, Faults};
use conflux::disk::Keep;
use conflux::{Random, Role};
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::names::name;
use crate::base::random::{chance, pick};
use crate::check::{Stand, is_one, not_admitted, of_another_version};
use crate::cluster::World;
use crate::cluster::network::Between;
use crate::cluster::slot::{DiskMedium, Excuse, NextDeath, Strikes, files_of};
use crate::plan::fault::{Fault, FaultKind};
use crate::plan::schedule::HUGE;
use crate::trace::lane::TraceLane;

pub(crate) use self::membership::reseat;
use self::membership::{change_members, fresh, interrupt, join, put_in, replace, seat, wipe};
use self::node_lock::{announce, dies, excuse, guest, kill, seize, take_guest};

/// Extends some isolations of the leader, so that it must end its pages. No fault of a schedule lasts that long.
const LONG_ISOLATION: Duration = Duration::from_secs(8);

/// A node notices a stall within a second, and then suspects its requests for three more. The rest is a margin.
const STALL_SUSPICION: Duration = Duration::from_secs(5);

/// The task that starts each fault at its scheduled time.
pub(crate) async fn break_all(world: Arc<World>) {
    let begun = Instant::now();
    let faults = world.schedule.faults.clone();
    for fault in faults {
        sleep_until(begun + fault.at).await;
        if !world.is_going() {
            return;
        }
        tokio::spawn(run_fault(world.clone(), fault.what));
    }
}

/// Runs one fault from start to end, and counts it if it had an effect.
async fn run_fault(world: Arc<World>, mut fault: Fault) {
    if world.has_views && fault.kind == FaultKind::LeaderAlone && fault.seed.is_multiple_of(2) {
        fault.lasts += LONG_ISOLATION;
    }
    let happened = match fault.kind {
        FaultKind::Partition | FaultKind::LeaderAlone | FaultKind::Bridge | FaultKind::OneWay | FaultKind::SlowLink => {
            part(&world, &fault).await
        }
        FaultKind::Reset => reset(&world, &fault).await,
        FaultKind::Loss | FaultKind::Duplication | FaultKind::Delay | FaultKind::Corruption => {
            rain(&world, &fault).await
        }
        FaultKind::HugeCall => make_huge(&world, &fault),
        FaultKind::Kill => kill_for(&world, &fault, Keep::Everything).await,
        FaultKind::PowerLoss => kill_for(&world, &fault, fault.keep).await && !world.schedule.settings.in_memory,
        FaultKind::PowerLossOfAll => kill_all(&world, &fault).await,
        FaultKind::KillAtAwait | FaultKind::KillAtDisk => kill_later(&world, &fault).await,
        FaultKind::RollingRestart => roll(&world).await,
        FaultKind::Close => close_for(&world, fault.node, fault.lasts).await,
        FaultKind::Pause => pause(&world, &fault).await,
        FaultKind::DiskError | FaultKind::DiskFull => fail_disk(&world, &fault).await,
        FaultKind::SlowDisk => slow_disk(&world, &fault).await,
        FaultKind::BitFlip if world.subject.rooms_awake.is_some() && fault.seed.is_multiple_of(2) => {
            damage_rooms(&world, &fault).await
        }
        FaultKind::BitFlip => flip(&world, &fault).await,
        FaultKind::ClockJump => jump(&world, &fault),
        FaultKind::Seat => change_members(&world, &fault, seat(world.clone(), fault.clone())).await,
        FaultKind::ChangeInterrupted => change_members(&world, &fault, interrupt(world.clone(), fault.clone())).await,
        FaultKind::Replace => change_members(&world, &fault, replace(world.clone(), fault.clone())).await,
        FaultKind::Wipe => change_members(&world, &fault, wipe(world.clone(), fault.clone(), false)).await,
        FaultKind::OldDisk => change_members(&world, &fault, wipe(world.clone(), fault.clone(), true)).await,
        FaultKind::Transfer => transfer(&world, &fault).await,
        FaultKind::OtherVersion => other_version(&world, &fault).await,
        FaultKind::Join => change_members(&world, &fault, join(world.clone(), fault.clone())).await,
    };
    world.trace.end_span(fault.seed);
    if happened {
        world.count(fault.kind.name());
    }
}

/// Partitions the network, or cuts or slows a link, for a while. Returns whether a message was affected.
async fn part(world: &Arc<World>, fault: &Fault) -> bool {
    if world.schedule.settings.nodes < 2 {
        return false;
    }
    // The guest node is assigned to a side too.
    let nodes = 0..=guest(world);
    let random = &mut Random::new(fault.seed);
    let mut sides: [Vec<&'static str>; 2] = Default::default();
    match fault.kind {
        FaultKind::OneWay | FaultKind::SlowLink => {}
        FaultKind::LeaderAlone => {
            let Some(leader) = world.leader() else { return false };
            for node in nodes {
                sides[usize::from(node == leader)].push(name(node));
            }
        }
        FaultKind::Bridge => {
            for node in nodes {
                let side = random.below(2) as usize;
                sides[side].push(name(node));
                if node == fault.node {
                    sides[1 - side].push(name(node));
                }
            }
        }
        _ => {
            for node in nodes {
                sides[random.below(2) as usize].push(name(node));
            }
        }
    }
    announce(world, fault);
    let is_slow = fault.kind == FaultKind::SlowLink;
    let between = match fault.kind {
        FaultKind::OneWay => Between::Cut(name(fault.node), name(fault.other)),
        FaultKind::SlowLink => {
            let by = Duration::from_millis((fault.strength * 400.0) as u64);
            Between::Slow(name(fault.node), name(fault.other), by)
        }
        _ => {
            let [one, other] = sides.each_ref().map(|side| side.join(", "));
            world.log_line(TraceLane::World, format_args!("parted: {one} | {other}"));
            Between::Partitioned(sides.into())
        }
    };
    let links = between.links();
    let met = || -> u64 {
        let counts = links.iter().map(|(from, to)| world.channel.fault_counts_between(from, to));
        counts.map(|FaultCounts { blocked, slowed, .. }| if is_slow { slowed } else { blocked }).sum()
    };
    let before = met();
    let number = world.known().weather.put(between);
    sleep(fault.lasts).await;
    world.log_line(TraceLane::World, format_args!("{} is over", fault.kind));
    world.known().weather.lift(number);
    met() > before
}

/// Resets a connection while messages are in flight.
async fn reset(world: &Arc<World>, fault: &Fault) -> bool {
    announce(world, fault);
    let one = name(fault.node);
    let other = name(fault.other);
    // Slow the link first, so that messages are in flight.
    let by = Duration::from_millis(20);
    let slow =
        [Between::Slow(one, other, by), Between::Slow(other, one, by)].map(|slow| world.known().weather.put(slow));
    sleep(fault.lasts.min(Duration::from_millis(200))).await;
    let before = world.channel.fault_counts();
    world.channel.reset(one, other);
    for number in slow {
        world.known().weather.lift(number);
    }
    world.channel.fault_counts().reset > before.reset
}

/// Has the next method call padded to a very large size. Returns `false` (no effect yet), because the fault is counted
/// when the leader runs that call.
fn make_huge(world: &World, fault: &Fault) -> bool {
    announce(world, fault);
    world.known().huge = Some(HUGE << (1 + Random::new(fault.seed).below(6)));
    false
}

/// Loses, duplicates, corrupts or delays messages for a while. Returns whether a message was affected.
async fn rain(world: &Arc<World>, fault: &Fault) -> bool {
    announce(world, fault);
    let strength = fault.strength;
    let mut faults = Faults::default();
    match fault.kind {
        FaultKind::Loss => faults.loss = 0.3 * strength,
        FaultKind::Duplication => faults.duplicate = 0.5 * strength,
        FaultKind::Corruption => faults.corrupt = 0.2 * strength,
        _ => faults.delay.end = Duration::from_millis((300.0 * strength * strength) as u64),
    }
    let met = |counts: FaultCounts| match fault.kind {
        FaultKind::Loss => counts.lost,
        FaultKind::Duplication => counts.duplicated,
        FaultKind::Corruption => counts.corrupted,
        _ => counts.delayed,
    };
    let before = met(world.channel.fault_counts());
    let number = world.known().weather.put(Between::Rain(faults));
    sleep(fault.lasts).await;
    world.known().weather.lift(number);
    met(world.channel.fault_counts()) > before
}

async fn kill_for(world: &Arc<World>, fault: &Fault, keep: Keep) -> bool {
    let Some(life) = seize(world, fault.node) else { return false };
    announce(world, fault);
    kill(world, fault.node, &life, keep);
    may_die_as_it_opens(world, fault, keep);
    sleep(fault.lasts).await;
    world.open(fault.node).await;
    true
}

/// Kills a node outside the schedule, and restarts it after `lasts`. Returns `false` if another fault has reserved it.
pub(crate) fn kill_now(world: &Arc<World>, node: usize, lasts: Duration) -> bool {
    let Some(life) = seize(world, node) else { return false };
    kill(world, node, &life, Keep::Everything);
    let world = world.clone();
    tokio::spawn(async move {
        sleep(lasts).await;
        world.open(node).await;
    });
    true
}

/// Sometimes makes a killed node crash again during startup, because recovery must be safe to repeat.
fn may_die_as_it_opens(world: &World, fault: &Fault, keep: Keep) {
    let random = &mut Random::new(fault.seed);
    if chance(random, 40) {
        let at = if chance(random, 50) { Strikes::AtAwait } else { Strikes::AtDisk };
        let death = NextDeath { at, nth: random.below(24), keep };
        world.known().slots[fault.node].next_death = Some(death);
    }
}

async fn kill_all(world: &Arc<World>, fault: &Fault) -> bool {
    announce(world, fault);
    let seized: Vec<_> = world.open_nodes().into_iter().filter_map(|node| Some((node, seize(world, node)?))).collect();
    let all = world.known().slots.iter().enumerate().all(|(node, slot)| {
        // A node that is down and not about to start counts as powered off.
        seized.iter().any(|(seized, _)| *seized == node) || (slot.node.is_none() && !slot.busy)
    });
    for (node, life) in &seized {
        kill(world, *node, life, fault.keep);
    }
    sleep(fault.lasts).await;
    for (node, _) in &seized {
        world.open(*node).await;
    }
    // In-memory disks lose nothing.
    all && !seized.is_empty() && !world.schedule.settings.in_memory
}

/// About this many disk operations write a snapshot and flush its sleeping rooms.
const FLUSH_OPERATIONS: u64 = 48;

/// Crashes a node at one of the next polls of its tasks, or during one of its next disk operations.
async fn kill_later(world: &Arc<World>, fault: &Fault) -> bool {
    let at_disk = fault.kind == FaultKind::KillAtDisk;
    let medium = world.known().slots[fault.node].disk.medium.clone();
    if at_disk && matches!(medium, DiskMedium::Memory(_)) {
        return false;
    }
    let Some(life) = seize(world, fault.node) else { return false };
    announce(world, fault);
    match medium {
        // A crash would rarely fall into the few steps between a snapshot and its flush.
        DiskMedium::Files(files, _) if at_disk && world.subject.rooms_awake.is_some() => {
            files.crash_at(1 + Random::new(!fault.seed).below(FLUSH_OPERATIONS), fault.keep);
            if let Some((node, _)) = world.node(fault.node) {
                life.process.spawn(async move { node.compact().await });
            }
        }
        DiskMedium::Files(files, _) if at_disk => files.crash_at(1 + fault.nth, fault.keep),
        _ => {
            *life.death.keep.lock().unwrap_or_else(PoisonError::into_inner) = fault.keep;
            life.process.kill_after(fault.nth);
        }
    }
    if !dies(world, fault.node, &life).await {
        world.spare(fault.node, &life);
        world.known().slots[fault.node].busy = false;
        return false;
    }
    may_die_as_it_opens(world, fault, fault.keep);
    sleep(fault.lasts).await;
    world.open(fault.node).await;
    true
}

/// Closes a node gracefully and reopens it after `lasts`.
pub(crate) async fn close_for(world: &Arc<World>, node: usize, lasts: Duration) -> bool {
    if seize(world, node).is_none() {
        return false;
    }
    world.log_line(TraceLane::Node(node), format_args!("is closed"));
    close(world, node).await;
    sleep(lasts).await;
    world.open(node).await;
    true
}

async fn roll(world: &Arc<World>) -> bool {
    let mut rolled = 0;
    for node in 0..world.schedule.settings.nodes {
        rolled += usize::from(close_for(world, node, Duration::from_millis(50)).await);
        sleep(Duration::from_millis(300)).await;
    }
    rolled == world.schedule.settings.nodes
}

async fn pause(world: &Arc<World>, fault: &Fault) -> bool {
    let Some(life) = seize(world, fault.node) else { return false };
    announce(world, fault);
    world.known().slots[fault.node].stands_still = true;
    world.known().slots[fault.node].suspects_stall_until = Instant::now() + fault.lasts + STALL_SUSPICION;
    life.process.pause();
    sleep(fault.lasts).await;
    world.log_line(TraceLane::Node(fault.node), format_args!("goes on"));
    life.process.resume();
    // Give the node time to deliver overdue answers.
    sleep(Duration::from_millis(20)).await;
    let mut known = world.known();
    known.slots[fault.node].stands_still = false;
    known.slots[fault.node].last_contact = Instant::now();
    known.slots[fault.node].busy = false;
    true
}

/// Makes a disk fail. The node stops, and is reopened once the disk works again.
async fn fail_disk(world: &Arc<World>, fault: &Fault) -> bool {
    let medium = world.known().slots[fault.node].disk.medium.clone();
    let DiskMedium::Files(files, _) = medium else { return false };
    let Some(life) = seize(world, fault.node) else { return false };
    announce(world, fault);
    excuse(world, fault.node, Excuse::Disk);
    let before = files.failures();
    match fault.kind {
        FaultKind::DiskFull => files.set_room(Random::new(fault.seed).below(2000)),
        _ => {
            let kinds = [io::ErrorKind::Other, io::ErrorKind::StorageFull, io::ErrorKind::PermissionDenied];
            files.fail(1 + fault.nth, pick(&mut Random::new(fault.seed), &kinds));
        }
    }
    let Some((node, _)) = world.node(fault.node) else { return false };
    let until = Instant::now() + Duration::from_secs(3);
    while node.status().role != Role::Stopped && Instant::now() < until {
        sleep(Duration::from_millis(5)).await;
    }
    files.heal();
    // If nothing waits for a write, its failure only surfaces with the next write, which may come much later. So kill
    // the node in case it has not noticed yet.
    let failed = files.failures() > before;
    drop(node);
    if failed {
        kill(world, fault.node, &life, Keep::Everything);
        sleep(fault.lasts).await;
        world.known().slots[fault.node].excuses.remove(&Excuse::Disk);
        world.open(fault.node).await;
    } else {
        let mut known = world.known();
        known.slots[fault.node].excuses.remove(&Excuse::Disk);
        known.slots[fault.node].busy = false;
    }
    failed
}

async fn slow_disk(world: &Arc<World>, fault: &Fault) -> bool {
    let medium = world.known().slots[fault.node].disk.medium.clone();
    let DiskMedium::Files(_, disk) = medium else { return false };
    announce(world, fault);
    let written = || {
        let known = world.known();
        let number = known.slots[fault.node].disk.number;
        (number, known.logs.shelves[number].handed)
    };
    let (number, before) = written();
    let usual = world.schedule.settings.disk_latency;
    disk.set_latency(usual + Duration::from_millis(1 + (fault.strength * 200.0) as u64));
    sleep(fault.lasts).await;
    disk.set_latency(usual);
    let (same, after) = written();
    number == same && after > before
}

fn jump(world: &Arc<World>, fault: &Fault) -> bool {
    announce(world, fault);
    let year_ms = 365 * 24 * 3_600_000;
    let by = Random::new(fault.seed).below(2 * year_ms) as i64 - year_ms as i64;
    let mut known = world.known();
    // A wrong time server moves all clocks alike.
    let nodes = if fault.seed.is_multiple_of(4) { 0..known.slots.len() } else { fault.node..fault.node + 1 };
    for node in nodes {
        known.slots[node].clock_ms.store(by, std::sync::atomic::Ordering::Relaxed);
        known.slots[node].suspects_stall_until = Instant::now() + STALL_SUSPICION;
        known.clocks.note_wrong(node);
    }
    known.slots[fault.node].node.is_some()
}

async fn transfer(world: &Arc<World>, fault: &Fault) -> bool {
    let Some((node, _)) = world.node(fault.node) else { return false };
    announce(world, fault);
    node.transfer_leadership(None).await.is_ok()
}

/// Starts a node with a different container version, either on an existing node's data, which it must refuse, or as a
/// new node, which the cluster must not admit.
async fn other_version(world: &Arc<World>, fault: &Fault) -> bool {
    // Before the cluster exists, the node could found one with its own version.
    if world.known().logs.committed.is_empty() {
        return false;
    }
    let comes = Random::new(fault.seed).below(2) == 0;
    let node = if comes { guest(world) } else { fault.node };
    if comes {
        if !take_guest(world) {
            return false;
        }
        put_in(world, node, world.new_disk());
    } else if seize(world, node).is_none() {
        return false;
    }
    announce(world, fault);
    close(world, node).await;
    excuse(world, node, Excuse::Version);
    world.known().slots[node].version_ahead = 1;
    let has_batches = || {
        let known = world.known();
        known.logs.shelves[known.slots[node].disk.number].present.has_batches()
    };
    let had_batches = has_batches();
    let opened = world.open(node).await;
    world.known().slots[node].busy = true;
    sleep(fault.lasts).await;
    let shown = world.node(node).map_or(0, |(node, _)| node.state().index().0);
    if comes {
        world.check(not_admitted(name(node), has_batches()));
    } else if had_batches {
        world.count("another version on data of this one");
        world.check(of_another_version(name(node), shown));
    }
    close(world, node).await;
    {
        let mut known = world.known();
        let slot = &mut known.slots[node];
        slot.excuses.remove(&Excuse::Version);
        slot.version_ahead = 0;
        slot.busy = !comes;
        known.guest &= !comes;
    }
    if comes {
        if opened {
            world.count("another version at the door");
        }
        return opened;
    }
    world.open(node).await;
    true
}

/// Closes a node, if it is open.
async fn close(world: &World, node: usize) {
    let closed = world.known().slots[node].node.take();
    if let Some(closed) = closed {
        closed.close().await;
    }
}

/// Damages the files of sleeping rooms of all voters but one, and waits until they have repaired them. Returns whether any
/// file was damaged.
async fn damage_rooms(world: &Arc<World>, fault: &Fault) -> bool {
    const PAGE: usize = 4096;
    if std::mem::replace(&mut world.known().members_change, true) {
        return false;
    }
    let is_voter =
        |node: &usize| world.known().history.voters.iter().flatten().any(|(voter, _)| **voter == *name(*node));
    let slots = world.known().slots.len();
    let mut voters = Vec::from_iter((0..slots).filter(is_voter));
    let random = &mut Random::new(fault.seed);
    let spared = (!voters.is_empty()).then(|| voters.remove(random.below(voters.len() as u64) as usize));
    let log_of = |node: usize| world.node(node).map(|(node, _)| node.metrics().log);
    let mut damaged = Vec::new();
    for node in voters {
        let DiskMedium::Files(files, _) = world.known().slots[node].disk.medium.clone() else { continue };
        let rooms = || files_of(&files).into_iter().find(|(file, _)| file.ends_with("rooms"));
        // A room that has gone to sleep after the spared node's last entry might have no other copy.
        let has_copy =
            spared.and_then(log_of).zip(log_of(node)).is_some_and(|(spared, own)| spared.applied >= own.snapshot);
        let Some(life) = rooms().filter(|_| has_copy || damaged.is_empty()).and_then(|_| seize(world, node)) else {
            continue;
        };
        kill(world, node, &life, Keep::Everything);
        if let Some((file, mut content)) = rooms() {
            // Most pages are unused, so a single bit would rarely matter.
            for page in content.chunks_mut(PAGE).skip(1 + random.below(2) as usize) {
                page[random.below(page.len() as u64) as usize] ^= u8::from(random.below(4) > 0);
            }
            world.log_line(TraceLane::Node(node), format_args!("bits of {} flip", file.display()));
            files.set_content(&file, content);
        }
        excuse(world, node, Excuse::Damage);
        world.known().history.had_damage = true;
        world.known().damaged_until = u64::MAX;
        damaged.push((node, life));
    }
    let nodes = Vec::from_iter(damaged.iter().map(|(node, _)| *node));
    if !nodes.is_empty() {
        announce(world, fault);
        sleep(fault.lasts).await;
    }
    for (node, _life) in damaged {
        world.open(node).await;
    }
    let is_repaired = |node: &usize| {
        let opened = world.known().slots[*node].node.clone();
        opened.is_some_and(|it| !it.metrics().are_rooms_damaged && it.all_rooms().list("", "", usize::MAX).is_ok())
    };
    for _ in 0..300 {
        if nodes.iter().all(is_repaired) {
            // Until now, the only whole copy must not be wiped.
            world.known().members_change = false;
            if !nodes.is_empty() {
                world.known().damaged_until = world.trace.now();
            }
            break;
        }
        sleep(Duration::from_millis(100)).await;
    }
    !nodes.is_empty()
}

/// Flips a bit in a file on a node's disk, and later replaces the disk. The node must detect the damage unless it is
/// harmless. Returns whether a bit was flipped.
async fn flip(world: &Arc<World>, fault: &Fault) -> bool {
    let medium = world.known().slots[fault.node].disk.medium.clone();
    let DiskMedium::Files(files, _) = medium else { return false };
    if world.schedule.settings.minority() == 0 || std::mem::replace(&mut world.known().members_change, true) {
        return false;
    }
    let Some(life) = seize(world, fault.node) else {
        world.known().members_change = false;
        return false;
    };
    announce(world, fault);
    kill(world, fault.node, &life, Keep::Everything);
    let random = &mut Random::new(fault.seed);
    // Damage at the end of a log is indistinguishable from a torn write, so only damage the part before it.
    let reach = |(file, content): (PathBuf, Vec<u8>)| {
        let is_log = file.file_name().is_some_and(|name| name.to_string_lossy().starts_with("log-"));
        let reach = if is_log { conflux::observe::proven(&content) } else { content.len() };
        (reach > 64).then_some((file, content, reach))
    };
    let some: Vec<_> = files_of(&files).into_iter().filter_map(reach).collect();
    let flipped = !some.is_empty();
    if flipped {
        let (file, mut content, reach) = pick(random, &some);
        let bit = random.below(8 * reach as u64);
        content[(bit / 8) as usize] ^= 1 << (bit % 8);
        world.log_line(TraceLane::Node(fault.node), format_args!("bit {bit} of {} flips", file.display()));
        files.set_content(&file, content);
    }
    excuse(world, fault.node, Excuse::Damage);
    world.known().damaged_until = u64::MAX;
    sleep(fault.lasts).await;
    if world.open(fault.node).await {
        // A snapshot is only verified when it is read, which may be later. Until then the usual checks apply.
        world.log_line(TraceLane::Node(fault.node), format_args!("does not notice, so far"));
        sleep(fault.lasts).await;
        if flipped {
            is_whole(world, fault.node).await;
        }
        fresh(world, fault.node, Keep::Everything).await;
    } else {
        world.count("damage found");
        put_in(world, fault.node, world.new_disk());
        world.open(fault.node).await;
    }
    world.known().damaged_until = world.trace.now();
    reseat(world, fault.node).await;
    world.known().members_change = false;
    flipped
}

/// Checks that a node shows the committed state once it has caught up with the history.
async fn is_whole(world: &World, node: usize) {
    let until = Instant::now() + Duration::from_secs(1);
    while Instant::now() < until {
        let Some((opened, _)) = world.node(node) else { return };
        let state = opened.state();
        let here = Stand { index: state.index().0, trail: state.trail, digest: opened.digest_at(state.index()) };
        let committed = world.known().stand();
        if here.index == committed.index && here.digest.is_some() {
            world.count("damage of no importance");
            return world.check(is_one(name(node), here, committed));
        }
        sleep(Duration::from_millis(2)).await;
    }
}
