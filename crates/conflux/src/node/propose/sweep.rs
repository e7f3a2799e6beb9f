//! Runs the trials and sweeps of [`scans`](super::scans) off the task, a few rooms at a time.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::sorts_rooms;
use conflux_core::sleep::{AllRooms, STEP, Sweep, converts};
use conflux_core::{Container, Index, RoomError, Store, on_copy};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::base::process;
use crate::node::handle::Handle;
use crate::node::mailbox::marks::Mark;
use crate::node::mailbox::{AFTER_REPAIR, ReadyUpgrade, UpgradeAnswer};
use crate::node::propose::scans::{AWAKE_AT_UPGRADE, Cursor, Step, Trial, outdated, try_rooms};
use crate::node::propose::sleep::{Sleep, is_disk_full};
use crate::node::scheduler::{Cause, Rooms, Unloaded};

/// A trial ends if its upgrade is not requested again within this time.
const TRIAL_PATIENCE: Duration = Duration::from_secs(30);

fn spawn(step: impl FnOnce() -> Result<Step, RoomError> + Send + 'static) -> BoxFuture<'static, Step> {
    // The task starts now, although the sequencer may not poll for a while.
    let task = process::spawn(process::off_task(move || on_copy::run(step).unwrap_or_else(Step::Unreadable)));
    task.map(|done| done.and_then(|step| step).unwrap_or_else(|error| Step::Unreadable(RoomError(error.to_string()))))
        .boxed()
}

/// The batch that a pass asks for at its end.
pub(super) enum Scanned {
    /// The trial of this upgrade has passed.
    Upgrade(ReadyUpgrade),
    /// All sleeping rooms fit the code of the last upgrade.
    Swept(Mark),
}

/// Returns whether the cluster has purged while sleeping rooms still had the state from before an upgrade. That purge has
/// missed whatever the upgrade removes.
fn has_purged_early<C: Container>(store: &Store<C>) -> bool {
    let Some((index, _)) = store.sweep().and_then(|sweep| sweep.earlier.as_ref()) else { return false };
    let upgrade = store.editions().iter().find(|edition| edition.index == *index).map(|edition| edition.time_ms);
    store.purged_before() > upgrade.unwrap_or(0)
}

impl<C: Container> Sleep<C> {
    /// Returns an upgrade that may be proposed now. Otherwise it answers the request, or keeps it for the trial's end.
    pub(super) fn admit_upgrade(&mut self, ready: ReadyUpgrade, store: &Store<C>) -> Option<ReadyUpgrade> {
        let running = store.container();
        let asleep = store.sleeping().count();
        let is_many = self.limit(store).and(store.room_count()).is_some_and(|count| count > AWAKE_AT_UPGRADE);
        let Some(next) = (asleep > 0 || is_many).then(|| ready.upgrade.container(&**running).ok()).flatten() else {
            return Some(ready);
        };
        let answer = |ready: ReadyUpgrade, answer| ready.answer.send(answer).ok().and(None);
        let key = (next.code(), ready.since, ready.is_careful);
        if self.scans.trial.as_ref().is_none_or(|trial| trial.key != key) {
            let Ok(sweep) = store.sweep_after(&next) else {
                if let Some((Unloaded { error, is_disk_error: false }, _)) = &self.failure {
                    let why = format!(
                        "the last upgrade is unfinished: {error}. Correct `migrate` without a new `version` first"
                    );
                    return answer(ready, UpgradeAnswer::Refused(why));
                }
                // Rooms go to sleep and are loaded during the pass, so it may read more than sleep now.
                let done = asleep.min(self.scans.sweep.done as u64);
                let done = format!("{done} of {asleep} sleeping rooms are adapted to the last one");
                return answer(ready, UpgradeAnswer::Waiting(done));
            };
            let is_converting = converts(&**running, &*next);
            let mut earlier = sweep.and_then(|sweep| sweep.earlier).filter(|(since, _)| *since <= store.index());
            if is_converting && !store.goes_back_to(&next) {
                earlier = Some((Index(u64::MAX), running.clone()));
            }
            if sorts_rooms(&**running, &*next) || (earlier.is_none() && !is_converting) {
                return Some(ready);
            }
            self.step = None;
            self.scans.trial = Some(Trial {
                key,
                next,
                sweep: Some(Sweep { since: Index(u64::MAX), earlier }),
                cursor: Cursor::default(),
                again: BTreeSet::new(),
                taken: Vec::new(),
                asked_at: Instant::now(),
                refusal: None,
                closing: None,
            });
        }
        let steps = store.room_count().unwrap_or(0).saturating_sub(asleep as usize) / STEP.0;
        let trial = self.scans.trial.as_mut()?;
        trial.asked_at = Instant::now();
        if let Some(why) = trial.refusal.take() {
            self.scans.trial = None;
            return answer(ready, UpgradeAnswer::Refused(why));
        }
        if !trial.cursor.is_over && asleep > (AWAKE_AT_UPGRADE + trial.cursor.done) as u64 {
            let done = format!("the new code was tried on {} of {asleep} sleeping rooms", trial.cursor.done);
            return answer(ready, UpgradeAnswer::Waiting(done));
        }
        trial.closing = Some((ready, 2 * (steps + trial.again.len() / STEP.0) + 16));
        None
    }

    /// Starts the next step, if none is running.
    pub(super) fn scan(&mut self, node: &Arc<Handle>, store: &Store<C>, rooms: &Rooms) -> Option<Scanned> {
        if self.step.is_some() {
            return None;
        }
        let may_sleep = || !rooms.is_ordered || rooms.until_any(node.now()) == Some(Duration::ZERO);
        let is_settled = self.excess(store) == 0 || !may_sleep();
        // A room that the container cannot load must not hold up the others.
        let is_failing = self.failure.as_ref().is_some_and(|(it, _)| it.is_disk_error || self.scans.sweep.is_over);
        self.scans.trial.take_if(|trial| trial.asked_at.elapsed() > TRIAL_PATIENCE);
        if let Some(trial) = self.scans.trial.as_mut().filter(|trial| trial.refusal.is_none()) {
            trial.closing.take_if(|(ready, _)| ready.answer.is_closed());
            let is_tried = trial.cursor.is_over && trial.again.is_empty();
            if let Some((_, steps)) = trial.closing.as_mut().filter(|_| trial.cursor.is_over) {
                if is_tried && (is_settled || *steps == 0) {
                    return self
                        .scans
                        .trial
                        .take()
                        .and_then(|trial| trial.closing)
                        .map(|(ready, _)| Scanned::Upgrade(ready));
                }
                *steps = steps.saturating_sub(usize::from(!is_tried));
            }
            if !is_tried {
                let all = AllRooms { container: trial.next.clone(), sweep: trial.sweep.clone(), ..store.all_rooms() };
                let from = (!trial.cursor.is_over).then(|| trial.cursor.from.clone());
                trial.taken = std::iter::from_fn(|| trial.again.pop_first())
                    .take(if from.is_none() { STEP.0 } else { 0 })
                    .collect();
                let again = trial.taken.clone();
                let is_careful = trial.key.2;
                self.step = Some(spawn(move || {
                    let mut rows = from.as_ref().map_or(Ok(Vec::new()), |from| all.sleeping.rows_from(from, STEP))?;
                    let last = rows.last().map(|(room, _)| room.clone());
                    let count = rows.len();
                    for room in again {
                        rows.extend(all.sleeping.get(&room)?.map(|stored| (room, stored)));
                    }
                    Ok(Step::Tried(try_rooms(&all, &rows, is_careful).map(|()| last), count))
                }));
                return None;
            }
        }
        let wakes_all = store.sleeping().count() > 0 && self.limit(store).is_none();
        let is_waiting = is_failing || rooms.is_wanted(Cause::Sweep) || is_disk_full(store);
        if is_waiting || (store.sweep().is_none() && !wakes_all) {
            return None;
        }
        let scans = &mut self.scans;
        if scans.sweep.is_over {
            let is_complete = !std::mem::take(&mut scans.has_missed) && store.sweep().is_some();
            scans.sweep = Cursor::default();
            if is_complete {
                return Some(Scanned::Swept(Mark {
                    ends_sweep: true,
                    purges: has_purged_early(store),
                    ..Mark::default()
                }));
            }
        }
        // More work would make the leader pause. Still take one step after each flush, in case calls keep the disk busy.
        if !std::mem::take(&mut scans.has_waited) && node.engine.backlog() > 1.0 {
            let node = node.clone();
            let flushed = process::spawn(async move { node.engine.await_compaction().await });
            self.step = Some(flushed.map(|_| Step::Waited).boxed());
            return None;
        }
        let all = store.all_rooms();
        let from = scans.sweep.from.clone();
        let elapsed = store.stamps().elapsed;
        self.step = Some(spawn(move || {
            let mut rows = all.sleeping.rows_from(&from, STEP)?;
            let last = rows.last().map(|(room, _)| room.clone());
            let count = rows.len();
            rows.retain(|(_, stored)| wakes_all || all.sweep.as_ref().is_some_and(|sweep| stored.index < sweep.since));
            // After a failure, loading the rooms one by one finds the cause.
            let selected = if wakes_all { None } else { outdated(&all, &rows, elapsed).ok() };
            Ok(Step::Swept(selected.unwrap_or_else(|| rows.into_iter().map(|(room, _)| room).collect()), last, count))
        }));
        None
    }

    /// Applies the result of the running step.
    pub(super) fn end_step(&mut self, step: Step, rooms: &mut Rooms, now: Instant) {
        self.step = None;
        let scans = &mut self.scans;
        let refusal = match step {
            Step::Waited => {
                scans.has_waited = true;
                return;
            }
            Step::Swept(selected, last, count) => {
                scans.sweep.advance(last.as_ref(), count);
                return selected.iter().for_each(|room| rooms.want(room, Cause::Sweep));
            }
            Step::Tried(Ok(last), count) => {
                let trial = scans.trial.as_mut().filter(|trial| !trial.cursor.is_over);
                for trial in trial {
                    trial.cursor.advance(last.as_ref(), count);
                }
                return scans.trial.iter_mut().for_each(|trial| trial.taken.clear());
            }
            Step::Tried(Err(why), _) => why,
            Step::Unreadable(error) => {
                self.fail(Unloaded::of_disk(error.clone()), now);
                format!("{error}. {AFTER_REPAIR}")
            }
        };
        let Some(trial) = &mut self.scans.trial else { return };
        match trial.closing.take() {
            Some((ready, _)) => {
                let _ = ready.answer.send(UpgradeAnswer::Refused(refusal));
                self.scans.trial = None;
            }
            None => trial.refusal = Some(refusal),
        }
    }
}
