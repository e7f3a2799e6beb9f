//! Runs the trials and sweeps of [`scans`](super::scans) off the task, a few rooms at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::sleep::{AllRooms, RowChange, STEP, Sweep};
use conflux_core::{Container, Index, RoomError, RoomName, Store, on_copy};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::base::process;
use crate::fit::{Finding, Misfit, UniqueValues};
use crate::node::handle::Handle;
use crate::node::mailbox::marks::Mark;
use crate::node::mailbox::{ReadyUpgrade, UpgradeAnswer};
use crate::node::propose::scans::{
    AWAKE_AT_UPGRADE, AdmittedUpgrade, Covered, ScanCursor, ScanStep, TrialClosing, TrialKey, TriedRooms, UpgradeScan,
    outdated, try_rooms,
};
use crate::node::propose::sleep::{Sleep, is_disk_full};
use crate::node::propose::unique_trial::UniqueTrial;
use crate::node::scheduler::{Cause, Rooms, Unloaded};
use crate::tables::{common_tables, kept_tables};

/// A trial ends if its upgrade is not requested again within this time.
const TRIAL_PATIENCE: Duration = Duration::from_secs(30);

/// The number of rooms in one step.
const STEP_ROOMS: usize = STEP.0;

/// The index of an upgrade that is only being tried. Every row precedes it.
const TRIED_AT: Index = Index(u64::MAX);

/// The leader's decision about a request for an upgrade.
enum Admission {
    /// The upgrade needs no trial.
    Now,
    /// The leader keeps the request until the trial ends. See [`TrialClosing::steps_left`].
    AfterTrial { steps_left: usize },
    /// The upgrade is refused, or must be requested again.
    Answer(UpgradeAnswer),
}

fn spawn(step: impl FnOnce() -> Result<ScanStep, RoomError> + Send + 'static) -> BoxFuture<'static, ScanStep> {
    // The task starts now, although the sequencer may not poll for a while.
    let task = process::spawn(process::off_task(move || on_copy::run(step).unwrap_or_else(ScanStep::Unreadable)));
    task.map(|done| done.flatten().unwrap_or_else(|error| ScanStep::Unreadable(RoomError(error.to_string())))).boxed()
}

/// Returns whether the cluster has purged while sleeping rooms still had the state from before an upgrade. That purge has
/// missed whatever the upgrade removes.
fn has_purged_early<C: Container>(store: &Store<C>) -> bool {
    let Some((index, _)) = store.sweep().and_then(|sweep| sweep.earlier.as_ref()) else { return false };
    // After `--changed`, the first edition stands for the upgrade.
    let upgrade = store.editions().into_iter().rfind(|edition| edition.index <= *index);
    upgrade.is_some_and(|upgrade| store.purged_before() > upgrade.time_ms)
}

/// The trial before an upgrade.
impl<C: Container> Sleep<C> {
    /// Returns an upgrade that may be proposed now. Otherwise it answers the request, or keeps it for the trial's end.
    pub(super) fn admit_upgrade(&mut self, ready: ReadyUpgrade, store: &Store<C>) -> Option<AdmittedUpgrade> {
        match self.examine_upgrade(&ready, store) {
            Admission::Now => return Some(AdmittedUpgrade { ready, values: None }),
            Admission::AfterTrial { steps_left } => {
                let trial = self.scans.trial.as_mut().expect("the upgrade waits for a trial");
                trial.closing = Some(TrialClosing { ready, steps_left });
            }
            Admission::Answer(answer) => {
                // The requester may have timed out.
                let _ = ready.answer.send(answer);
            }
        }
        None
    }

    /// Begins the trial of an upgrade if it needs one, or reports on the trial that an earlier request has begun.
    fn examine_upgrade(&mut self, ready: &ReadyUpgrade, store: &Store<C>) -> Admission {
        let asleep = store.sleeping().count();
        let room_count = store.room_count().unwrap_or(0);
        let must_sleep_first = self.limit(store).is_some() && room_count > AWAKE_AT_UPGRADE;
        // The fork refuses code that does not load, and says why.
        let Ok(next) = ready.upgrade.container(&**store.container()) else { return Admission::Now };
        if asleep == 0 && !must_sleep_first && UniqueTrial::begin(store, &*next).is_none() {
            return Admission::Now;
        }

        let key = TrialKey { code: next.code(), since: ready.since, route: ready.route };
        if self.scans.trial.as_ref().is_none_or(|trial| trial.key != key)
            && let Some(admission) = self.begin_trial(key, next, store)
        {
            return admission;
        }
        let trial = self.scans.trial.as_mut().expect("a trial has begun");
        trial.asked_at = Instant::now();
        if let Some(why) = trial.refusal.take() {
            self.scans.trial = None;
            return Admission::Answer(UpgradeAnswer::Refused(why));
        }
        // While much is left, the requester gets the progress, and asks again.
        if !trial.cursor.is_over && asleep > (AWAKE_AT_UPGRADE + trial.cursor.done) as u64 {
            let done = format!("the new code was tried on {} of {asleep} sleeping rooms", trial.cursor.done);
            return Admission::Answer(UpgradeAnswer::Waiting(done));
        }
        // Each room that is awake may still go to sleep, and must then be tried. The margin allows for new rooms.
        let awake = room_count.saturating_sub(asleep as usize);
        let steps = awake / STEP_ROOMS + trial.again.len() / STEP_ROOMS;
        Admission::AfterTrial { steps_left: 2 * steps + 16 }
    }

    /// Begins a trial of the code `next` in place of any other. If it begins none, it returns what becomes of the request.
    fn begin_trial(&mut self, key: TrialKey, next: Arc<C>, store: &Store<C>) -> Option<Admission> {
        let running = store.container();
        let conversion = store.conversion_to(&next);
        let Ok(sweep) = store.sweep_after(conversion) else {
            return Some(Admission::Answer(self.answer_during_sweep(store)));
        };
        // This is the code that wrote the rows that `next` must convert.
        let is_converting = conversion.changes_rooms();
        let earlier = if is_converting && !conversion.is_rollback {
            Some((TRIED_AT, running.clone()))
        } else {
            sweep.and_then(|sweep| sweep.earlier).filter(|(since, _)| *since <= store.index())
        };
        let unique = UniqueTrial::begin(store, &*next);
        if conversion.sorts_rooms() || (earlier.is_none() && !is_converting && unique.is_none()) {
            return Some(Admission::Now);
        }

        // The result of a running step would be taken for this trial's.
        self.step = None;
        self.scans.trial = Some(UpgradeScan {
            key,
            kept_tables: common_tables(&**running, &*next),
            next,
            sweep: Some(Sweep { since: TRIED_AT, earlier }),
            cursor: ScanCursor::default(),
            again: BTreeSet::new(),
            taken: Vec::new(),
            unique,
            asked_at: Instant::now(),
            refusal: None,
            closing: None,
        });
        None
    }

    /// Returns the answer to an upgrade that must wait for the sweep of the last one.
    fn answer_during_sweep(&self, store: &Store<C>) -> UpgradeAnswer {
        // The sweep cannot end while the container fails on a room.
        if let Some(failure) = self.failure.as_ref().filter(|failure| !failure.unloaded.is_disk_error) {
            let error = &failure.unloaded.error;
            return UpgradeAnswer::Refused(Finding::StuckSweep(error.to_string()).into());
        }
        // Rooms go to sleep and are loaded during the pass, so it may read more than sleep now.
        let asleep = store.sleeping().count();
        let done = asleep.min(self.scans.sweep.done as u64);
        UpgradeAnswer::Waiting(format!("{done} of {asleep} sleeping rooms are adapted to the last one"))
    }

    /// Returns the upgrade whose trial has passed, or else starts the trial's next step. No step must be running.
    pub(super) fn continue_trial(&mut self, store: &Store<C>, rooms: &Rooms, now: Instant) -> Option<AdmittedUpgrade> {
        self.scans.trial.take_if(|trial| trial.asked_at.elapsed() > TRIAL_PATIENCE);
        if self.scans.trial.as_ref().is_none_or(|trial| trial.refusal.is_some()) {
            return None;
        }
        let can_more_sleep = !rooms.is_ordered() || rooms.until_any(now) == Some(Duration::ZERO);
        let is_settled = self.excess(store) == 0 || !can_more_sleep;
        let trial = self.scans.trial.as_mut()?;
        trial.closing.take_if(|closing| closing.ready.answer.is_closed());

        let has_tried_all = trial.cursor.is_over && trial.again.is_empty();
        if has_tried_all {
            if trial.unique.as_mut().is_some_and(UniqueTrial::take_awake_step) {
                self.step = Some(awake_step(trial, store));
                return None;
            }
            let ready = take_ready(trial, is_settled)?;
            let UpgradeScan { next, unique, .. } = self.scans.trial.take()?;
            if !UniqueTrial::are_alike(unique.as_ref(), UniqueTrial::begin(store, &*next).as_ref()) {
                // Dropping the request makes its requester ask again, which begins another trial.
                return None;
            }
            return Some(AdmittedUpgrade { ready, values: unique.map(|mut unique| unique.lend()) });
        }
        if trial.cursor.is_over
            && let Some(closing) = &mut trial.closing
        {
            closing.steps_left = closing.steps_left.saturating_sub(1);
        }
        self.step = Some(trial_step(trial, store));
        None
    }
}

/// Takes the upgrade of a trial that has passed, if its requester is waiting. Calls stand still while it converts the rooms that
/// are awake, so it first waits some steps until no more of them can sleep.
fn take_ready<C: Container>(trial: &mut UpgradeScan<C>, is_settled: bool) -> Option<ReadyUpgrade> {
    let mut ready = trial.closing.take_if(|closing| is_settled || closing.steps_left == 0)?.ready;
    ready.mark.kept_tables = trial.kept_tables.iter().map(|table| table.name.as_str().into()).collect();
    Some(ready)
}

/// Starts a step that tries the next rooms in order or, after the last one, some that have gone to sleep meanwhile.
fn trial_step<C: Container>(trial: &mut UpgradeScan<C>, store: &Store<C>) -> BoxFuture<'static, ScanStep> {
    let before = store.all_rooms();
    let sleeping = before.sleeping.clone();
    let after = AllRooms { container: trial.next.clone(), sweep: trial.sweep.clone(), ..before.clone() };
    let route = trial.key.route;
    let store = store.clone();
    let tables = trial.kept_tables.clone();
    trial.taken.clear();
    if trial.cursor.is_over {
        trial.taken.extend(std::iter::from_fn(|| trial.again.pop_first()).take(STEP_ROOMS));
    }
    let mut values = lend_values(trial);
    // The cursor may have read such a room already.
    for room in &trial.taken {
        values.withdraw_sleeping(room);
    }
    let try_rows = move |rows: Vec<(RoomName, RowChange)>, covered| {
        let tried = try_rooms(&store, &after.container, &rows, route, &mut values);
        ScanStep::Tried(tried.map(|()| TriedRooms {
            covered,
            kept_tables: kept_tables(&before, &after, &rows, tables),
            values,
        }))
    };
    if !trial.cursor.is_over {
        let from = trial.cursor.from.clone();
        return spawn(move || {
            let rows = sleeping.rows_from(&from, STEP)?;
            let covered = Covered::by(&rows);
            Ok(try_rows(rows, covered))
        });
    }
    let rooms = trial.taken.clone();
    spawn(move || {
        let mut rows = Vec::new();
        for room in rooms {
            // The room may have been loaded again.
            if let Some(stored) = sleeping.get(&room)? {
                rows.push((room, stored));
            }
        }
        Ok(try_rows(rows, Covered::default()))
    })
}

/// Starts a step that collects the unique values of the rooms that are awake.
fn awake_step<C: Container>(trial: &mut UpgradeScan<C>, store: &Store<C>) -> BoxFuture<'static, ScanStep> {
    let store = store.clone();
    let next = trial.next.clone();
    let kept_tables = trial.kept_tables.clone();
    let mut values = lend_values(trial);
    spawn(move || {
        let conversion = store.conversion_to(&next);
        let followed = Misfit::timed(|| {
            let converted = store.converted(conversion, true)?;
            Ok(values.follow_awake(conversion, &**store.state(), &*converted)?)
        });
        Ok(ScanStep::Tried(followed.map(|()| TriedRooms { covered: Covered::default(), kept_tables, values })))
    })
}

fn lend_values<C: Container>(trial: &mut UpgradeScan<C>) -> UniqueValues {
    trial.unique.as_mut().map(UniqueTrial::lend).unwrap_or_default()
}

/// The sweep after an upgrade, and the results of steps.
impl<C: Container> Sleep<C> {
    /// Returns the mark that ends a complete sweep, or else starts the sweep's next step. No step must be running.
    pub(super) fn continue_sweep(&mut self, node: &Arc<Handle>, store: &Store<C>, rooms: &Rooms) -> Option<Mark> {
        // Without a limit, the rooms that an earlier leader has put to sleep are all loaded.
        let wakes_all = store.sleeping().count() > 0 && self.limit(store).is_none();
        if store.sweep().is_none() && !wakes_all {
            return None;
        }
        // A room that the container cannot load must not hold up the others, so it delays only the next pass.
        let is_failing =
            self.failure.as_ref().is_some_and(|failure| failure.unloaded.is_disk_error || self.scans.sweep.is_over);
        if is_failing || rooms.is_wanted(Cause::Sweep) || is_disk_full(store) {
            return None;
        }

        let scans = &mut self.scans;
        if scans.sweep.is_over {
            let has_missed = std::mem::take(&mut scans.has_missed);
            scans.sweep = ScanCursor::default();
            if !has_missed && store.sweep().is_some() {
                return Some(Mark { ends_sweep: true, purges: has_purged_early(store), ..Mark::default() });
            }
        }

        // More work would make the leader pause. Still take one step after each flush, in case calls keep the disk busy.
        let has_waited = std::mem::take(&mut scans.has_waited);
        if !has_waited && node.engine.backlog() > 1.0 {
            let node = node.clone();
            let flushed = process::spawn(async move { node.engine.await_compaction().await });
            self.step = Some(flushed.map(|_| ScanStep::Waited).boxed());
        } else {
            self.step = Some(sweep_step(store, scans.sweep.from.clone(), wakes_all));
        }
        None
    }

    /// Applies the result of the running step.
    pub(super) fn end_step(&mut self, step: ScanStep, rooms: &mut Rooms, now: Instant) {
        self.step = None;
        match step {
            ScanStep::Waited => self.scans.has_waited = true,
            ScanStep::Swept { to_load, covered } => {
                self.scans.sweep.advance(covered);
                for room in &to_load {
                    rooms.want(room, Cause::Sweep);
                }
            }
            ScanStep::Tried(Ok(TriedRooms { covered, kept_tables, values })) => {
                let Some(trial) = &mut self.scans.trial else { return };
                trial.kept_tables = kept_tables;
                if let Some(unique) = &mut trial.unique {
                    unique.take_back(values);
                }
                if !trial.cursor.is_over {
                    trial.cursor.advance(covered);
                }
                trial.taken.clear();
            }
            ScanStep::Tried(Err(why)) => self.refuse_upgrade(why),
            ScanStep::Unreadable(error) => {
                self.fail(Unloaded::of_disk(error.clone()), now);
                self.refuse_upgrade(Finding::UnreadableRooms(error.to_string()).into());
            }
        }
    }

    /// Refuses the upgrade that is being tried. If its requester is not waiting now, the next request gets the refusal.
    fn refuse_upgrade(&mut self, why: Misfit) {
        let Some(trial) = &mut self.scans.trial else { return };
        match trial.closing.take() {
            Some(closing) => {
                let _ = closing.ready.answer.send(UpgradeAnswer::Refused(why));
                self.scans.trial = None;
            }
            None => trial.refusal = Some(why),
        }
    }
}

/// Starts a step that selects the rooms to load among the next ones, beginning at the name `from`.
fn sweep_step<C: Container>(store: &Store<C>, from: String, wakes_all: bool) -> BoxFuture<'static, ScanStep> {
    let all = store.all_rooms();
    let elapsed = store.stamps().elapsed;
    spawn(move || {
        let mut rows = all.sleeping.rows_from(&from, STEP)?;
        let covered = Covered::by(&rows);
        if !wakes_all {
            rows.retain(|(_, stored)| all.sweep.as_ref().is_some_and(|sweep| stored.index < sweep.since));
            // After a failure, all rooms are selected, because loading them one by one finds the cause.
            if let Ok(to_load) = outdated(&all, &rows, elapsed) {
                return Ok(ScanStep::Swept { to_load, covered });
            }
        }
        Ok(ScanStep::Swept { to_load: rows.into_iter().map(|(room, _)| room).collect(), covered })
    })
}
