//! Restores from the simulated bucket after a run, and compares each restorable time with the reference history.

use std::sync::Arc;
use std::time::Duration;

use conflux::disk::SimulatedFiles;
use conflux::keep::{KeepError, PastState};
use conflux::process::Process;
use conflux::sleep::Totals;
use conflux::{FileDisk, MemoryChannel, MemoryDisk, Node, Recovery};
use tokio::time::{Instant, sleep};

use crate::actors::purger::purges;
use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::check::clocks::START_MS;
use crate::cluster::World;
use crate::cluster::bucket::SimulatedBucket;
use crate::subject::observed::Observed;
use crate::subject::program::NodeProgram;

/// After the faults, the backup catches up within this time.
const CAUGHT_UP_WITHIN: Duration = Duration::from_secs(90);

/// The approximate number of times that are restored.
const TIMES: usize = 12;

fn broken(what: impl ToString) -> Wrong {
    Wrong::new(Promise::Backup, what.to_string())
}

/// Returns a container that can replay the whole history, and that the checkers do not observe.
fn container(world: &World) -> Observed {
    let inner = world.subject.make().expect("the container could be made once");
    let program = world.known().history.store().container().program;
    Observed::plain(inner, Arc::default(), program)
}

fn scratch() -> FileDisk {
    FileDisk::simulated(SimulatedFiles::new(0), "scratch", Duration::ZERO)
}

/// Reads a state. The latest one must be readable by the newest program, and an earlier one by a program that ran before.
fn read(world: &World, bucket: &SimulatedBucket, time_ms: Option<u64>) -> Result<PastState<Observed>, KeepError> {
    let now_ms = START_MS + world.trace.now() / 1000;
    let backup = bucket.backup().reader_clock(move || now_ms);
    let mut program = container(world).program;
    loop {
        let container = Arc::new(Observed { program, ..container(world) });
        match (backup.rebuild(container, time_ms, &scratch(), &mut |_, _| {}), &mut program) {
            (Err(KeepError::Rebuild(_)), NodeProgram::Rust { runs: runs @ 1.., .. }) if time_ms.is_some() => *runs -= 1,
            (result, _) => return result,
        }
    }
}

/// Waits for the continuous backup to catch up, and checks that it restores the committed states. A base is a whole state.
pub(crate) async fn check_all(world: &World) -> Checked {
    let Some(bucket) = &world.bucket else { return Ok(()) };
    let early_base = bucket.contents().early_base.clone();
    hold!(Backup, early_base.is_none(), "a base was marked as complete before its parts: {early_base:?}")?;
    if !purges(world.schedule.seed) && !bucket.expires_soon() {
        let deleted_base = bucket.contents().deleted_base.clone();
        world.known().clocks.kept(deleted_base.as_deref())?;
    }
    let committed = world.known().history.moments.len();
    let by = Instant::now() + CAUGHT_UP_WITHIN;
    loop {
        // The lag does not include a batch that the leader has committed, but not yet applied.
        sleep(Duration::from_millis(70)).await;
        let leader = world.leader().and_then(|at| world.node(at)).map(|(node, _)| node.metrics());
        if leader
            .as_ref()
            .is_some_and(|it| it.backup.as_ref().is_some_and(|it| it.lag_ms == Some(0) && it.base_ms.is_some()))
        {
            break;
        }
        hold!(
            Backup,
            Instant::now() < by,
            "the backup does not catch up: {:?}",
            leader.map(|it| (it.backup, it.troubles))
        )?;
    }
    let copy = bucket.copy();
    let latest = read(world, &copy, None).map_err(broken)?;
    let reached = compare(world, &latest)?;
    hold!(Backup, reached + 1 >= committed, "the latest state has {} of {committed} batches", reached + 1)?;
    check_times(world, &copy, reached)?;
    let verified =
        copy.backup().verify(&Arc::new(container(world)), true, &scratch(), &mut |_, _| {}).map_err(broken)?;
    // A late base was completed after a newer one. Its parts may have been pruned by then, which `verify` reports.
    hold!(Backup, verified.problems.is_empty() || bucket.contents().has_late_base, "{:?}", verified.problems)?;
    world.known().tally.add_times("base compared", verified.compared.len() as u64);
    world.known().tally.add_times(
        "gap in the backup",
        verified.notes.iter().filter(|note| note.starts_with("nothing was kept")).count() as u64,
    );
    check_lost_object(world, &copy.copy(), reached)?;
    check_strangers(world, &copy, &latest).await
}

/// Checks that the reference history has the same state after the same batch, and returns that batch's position.
fn compare(world: &World, past: &PastState<Observed>) -> Result<usize, Wrong> {
    let store = past.store();
    let mut totals = Totals::default();
    for rows in store.sleeping().chunks((64, 1 << 20)) {
        for (room, it) in rows.map_err(broken)?.iter() {
            if let Some(row) = &it.row {
                totals.add(room, row);
            }
        }
    }
    let history = &world.known().history;
    let head = store.head();
    let at = history.moments.iter().position(|moment| moment.batch == head);
    let at = at.ok_or_else(|| broken(format!("the restored batch {head} was never committed")))?;
    let is_equal = (history.moments[at].digest, history.moments[at].asleep) == (store.digest().ok(), totals);
    hold!(Backup, is_equal, "the restored state at {} differs from the committed one", store.index()).map(|()| at)
}

/// Restores times up to that of the batch at `reached`.
fn check_times(world: &World, bucket: &SimulatedBucket, reached: usize) -> Checked {
    let times = Vec::from_iter(world.known().history.moments[..=reached].iter().map(|moment| moment.time_ms));
    let earliest = bucket.backup().earliest_ms().map_err(broken)?.unwrap_or_default();
    let first = times.partition_point(|time_ms| *time_ms < earliest);
    for (nth, time_ms) in times[first..].iter().step_by((times.len() - first).div_ceil(TIMES).max(1)).enumerate() {
        // Every other time lies between two batches.
        let wanted = time_ms + nth as u64 % 2;
        let (past, wanted) = match read(world, bucket, Some(wanted)) {
            Err(KeepError::Gap { last_ms, .. }) => (read(world, bucket, Some(last_ms)), last_ms),
            past => (past, wanted),
        };
        let at = match past {
            Err(KeepError::Clock { .. }) if !world.known().clocks.were_all_correct() => continue,
            Err(KeepError::Object { .. }) if world.bucket.iter().any(|it| it.contents().has_late_base) => continue,
            past => compare(world, &past.map_err(broken)?)?,
        };
        let time_ms = times.get(at).copied().unwrap_or(u64::MAX);
        // The cluster's time may stand still across a gap.
        let is_last = time_ms == wanted || times.get(at + 1).is_none_or(|next| *next > wanted);
        hold!(Backup, time_ms <= wanted && is_last, "the time {wanted} gives the state of {time_ms}")?;
        world.count("time restored");
    }
    Ok(())
}

/// Removes the last but one object with batches. A restore must then fail, unless it does not need that object.
fn check_lost_object(world: &World, bucket: &SimulatedBucket, reached: usize) -> Checked {
    let lost = bucket.contents().objects.keys().rev().filter(|name| name.starts_with("batches/")).nth(1).cloned();
    lost.and_then(|name| bucket.contents().objects.remove(&name));
    match read(world, bucket, None) {
        Ok(past) => {
            hold!(Backup, compare(world, &past)? == reached, "a restore ends at {} without an error", past.index())
        }
        Err(KeepError::Gap { .. }) => Ok(()),
        Err(error) => Err(broken(error)),
    }
}

/// Checks that neither a restored copy nor an empty node touches the bucket.
async fn check_strangers(world: &World, bucket: &SimulatedBucket, past: &PastState<Observed>) -> Checked {
    let restored = MemoryDisk::new();
    let process = Process::new(|| {});
    Recovery::new(container(world), "copy").restore_past(&restored, past).map_err(broken)?;
    let mut nodes = Vec::new();
    for disk in [restored, MemoryDisk::new()] {
        let builder = Node::builder(container(world), "copy").cluster_size(1).channel(MemoryChannel::new()).seed(0);
        nodes.push(
            process.spawn(builder.disk(disk).keep(bucket.backup()).open()).await.map_err(broken)?.map_err(broken)?,
        );
    }
    // A copy that ignored its missing release would first watch the backup for up to 13 s.
    sleep(Duration::from_secs(20)).await;
    let has_founded = nodes[1].status().cluster.is_some();
    process.kill();
    hold!(Backup, !has_founded, "an empty node has founded a cluster over the backup")?;
    hold!(Backup, bucket.contents().writes == 0, "a restored copy has written to the bucket")
}
