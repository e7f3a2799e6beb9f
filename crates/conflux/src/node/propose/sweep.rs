//! The leader's passes over all sleeping rooms. They run off the task, a few rooms at a time.
//!
//! A *trial* converts each room before an upgrade, so that a failure can still refuse it. A *sweep* follows the upgrade, and
//! selects the rooms whose state or agenda the new code changes. It selects all rooms if none is to sleep any more.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::addressing::{check_room, sorts_rooms};
use conflux_core::container::holds;
use conflux_core::sleep::{AllRooms, RowChange, Sweep, after, converted, converts, save_room, state_of};
use conflux_core::{
    Agenda, Container, Digest, Failure, Index, RoomError, RoomName, Store, agendas_since, hints, on_copy,
};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use crate::base::process;
use crate::node::mailbox::marks::Mark;
use crate::node::mailbox::{ReadyUpgrade, UpgradeAnswer};
use crate::node::propose::leadership::Leadership;
use crate::node::propose::plan::alarms;
use crate::node::propose::sleep::Unloaded;
use crate::stop::Stop;

/// A step takes this many rooms, or this many bytes. A container inside Node runs no call meanwhile.
const STEP: (usize, usize) = (64, 128 << 10);

/// Before an upgrade that converts rooms, all but this many sleep, because calls wait for those that are awake.
const AWAKE_AT_UPGRADE: usize = 256;

/// A trial ends if its upgrade is not requested again within this time.
const TRIAL_PATIENCE: Duration = Duration::from_secs(30);

type Rows = Vec<(RoomName, RowChange)>;

/// The result of one step.
pub(super) enum Step {
    /// The rooms to load, and the last room that was read. `None` after the last one.
    Swept(Vec<RoomName>, Option<RoomName>, usize),
    /// Why the upgrade is refused, or else the last room of a step that reads them in order.
    Tried(Result<Option<RoomName>, String>, usize),
    Unreadable(RoomError),
}

/// Where a pass continues, and how many rooms it has read.
#[derive(Default)]
struct Cursor {
    from: String,
    done: usize,
    is_over: bool,
}

impl Cursor {
    fn advance(&mut self, last: Option<&RoomName>, rooms: usize) {
        self.is_over = last.is_none();
        self.from = last.map(|room| after(room)).unwrap_or_default();
        self.done += rooms;
    }
}

struct Trial<C: Container> {
    /// The digest of the new code, the index of the last upgrade, and whether the upgrade must lose nothing.
    key: (Digest, Index, bool),
    next: Arc<C>,
    /// The sweep that the upgrade would leave.
    sweep: Option<Sweep<C>>,
    cursor: Cursor,
    /// The rooms that went to sleep behind the cursor, and those of them that the running step has taken.
    again: BTreeSet<RoomName>,
    taken: Vec<RoomName>,
    asked_at: Instant,
    refusal: Option<String>,
    /// After the pass: the request, and the number of steps until no more rooms sleep.
    closing: Option<(ReadyUpgrade, usize)>,
}

pub(super) struct Scans<C: Container> {
    sweep: Cursor,
    /// Whether the present sweep could not load a room, and must be repeated.
    pub(super) has_missed: bool,
    trial: Option<Trial<C>>,
}

impl<C: Container> Default for Scans<C> {
    fn default() -> Self {
        Scans { sweep: Cursor::default(), has_missed: false, trial: None }
    }
}

impl<C: Container> Scans<C> {
    pub(super) fn restart(&mut self, is_continued: bool) {
        if !is_continued {
            *self = Scans::default();
        }
        if let Some(trial) = &mut self.trial {
            trial.again.extend(std::mem::take(&mut trial.taken));
        }
    }

    /// Adjusts the number of rooms that may be awake. `None` stops all sleeps.
    pub(super) fn limit(&self, limit: usize) -> Option<usize> {
        match self.trial.as_ref().and_then(|trial| trial.closing.as_ref()) {
            Some((_, 0)) => None,
            Some(_) => Some(limit.min(AWAKE_AT_UPGRADE)),
            None => Some(limit),
        }
    }

    pub(super) fn note_sleep(&mut self, room: &RoomName) {
        self.trial.iter_mut().for_each(|trial| trial.again.extend([room.clone()]));
    }

    /// Returns the status text about a long sweep.
    pub(super) fn progress(&self, store: &Store<C>) -> Option<String> {
        store.sweep().filter(|_| self.sweep.done >= 1000)?;
        let percent = (self.sweep.done as u64 * 10 / store.sleeping().count().max(1)).min(9) * 10;
        Some(format!("the sleeping rooms are being adapted to the last upgrade: {percent} % done"))
    }
}

/// Builds the states of `rows` under the code of `all`: one for the rooms that must be converted, and one for the others.
fn states<C: Container>(all: &AllRooms<C>, rows: &Rows, is_trial: bool) -> Result<Vec<Part<C>>, Failure> {
    let (old, current): (Vec<_>, Vec<_>) = rows.iter().partition(|(_, stored)| all.earlier(stored).is_some());
    let part = |rows: Vec<&(RoomName, RowChange)>| {
        let saved =
            Vec::from_iter(rows.iter().filter_map(|(room, it)| Some((room.clone(), it.row.as_ref()?.bytes.clone()))));
        let before = all.earlier(&rows[0].1).map(|(_, before)| before.clone());
        let state = match &before {
            Some(before) => converted((before, &all.container), &all.state, &saved, is_trial)?,
            None => state_of(&*all.container, &all.state, &saved)?,
        };
        Ok(Part { before, saved, state })
    };
    [old, current].into_iter().filter(|rows| !rows.is_empty()).map(part).collect()
}

struct Part<C: Container> {
    /// The code that wrote the rooms, if they were converted.
    before: Option<Arc<C>>,
    saved: Vec<(RoomName, Arc<[u8]>)>,
    state: C::State,
}

/// Returns the rooms of `rows` that the running code would not have put to sleep as they are.
fn outdated<C: Container>(all: &AllRooms<C>, rows: &Rows, elapsed: Duration) -> Result<Vec<RoomName>, Failure> {
    let mut outdated = Vec::new();
    for Part { before, saved, state } in states(all, rows, false)? {
        let names = Vec::from_iter(saved.iter().map(|(room, _)| Some(room.clone())));
        let mut agendas =
            agendas_since(&*all.container, &state, (&names, true), &vec![None; names.len()], elapsed).into_iter();
        for (room, bytes) in saved {
            let stored = rows.iter().find(|(name, _)| *name == room).and_then(|(_, stored)| stored.row.as_ref());
            let is_idle = agendas.next().is_some_and(|mut agenda: Agenda<_>| {
                let (wake, presence) =
                    (std::mem::replace(&mut agenda.wake, Ok(None)), std::mem::replace(&mut agenda.presence, Ok(None)));
                let (Ok(wake), Ok(presence)) = (wake, presence) else { return false };
                let has_users = presence.as_ref().is_some_and(|presence| !presence.users.is_empty());
                agenda.is_empty()
                    && !has_users
                    && stored.map(|row| row.alarms) == Some(alarms(wake.as_ref(), presence.as_ref()))
            });
            if !is_idle || (before.is_some() && save_room(&*all.container, &state, &room)? != bytes) {
                outdated.push(room);
            }
        }
    }
    Ok(outdated)
}

/// Checks that the code of `all` can continue with `rows`. With `is_careful`, it must also lose nothing.
fn try_rooms<C: Container>(all: &AllRooms<C>, rows: &Rows, is_careful: bool) -> Result<(), String> {
    let next = &*all.container;
    for (room, _) in rows {
        check_room(next, Some(room)).map_err(|why| format!("the sleeping room {room:?} would be lost: {why}"))?;
    }
    for Part { before, saved, state } in states(all, rows, true).map_err(|failure| failure.to_string())? {
        saved.iter().try_for_each(|(room, _)| save_room(next, &state, room).map(drop)).map_err(|it| it.to_string())?;
        let Some(before) = before.filter(|_| is_careful) else { continue };
        let old = state_of(&*before, &all.state, &saved).map_err(|failure| failure.to_string())?;
        let lost = match hints::extends(next, &old, &state) {
            true => holds(next, &state).map_err(|broken| format!("the invariant would not hold: {broken}")),
            false => Err("`migrate` changes what is in the state".into()),
        };
        lost.map_err(|lost| format!("{lost}. If that is intended, upgrade with `conflux upgrade APP.js`"))?;
    }
    Ok(())
}

fn spawn(step: impl FnOnce() -> Result<Step, RoomError> + Send + 'static) -> BoxFuture<'static, Step> {
    // The task starts now, although the sequencer may not poll for a while.
    let task = process::spawn(process::off_task(move || on_copy::run(step).unwrap_or_else(Step::Unreadable)));
    task.map(|done| done.and_then(|step| step).unwrap_or_else(|error| Step::Unreadable(RoomError(error.to_string()))))
        .boxed()
}

impl<C: Container> Leadership<'_, C> {
    /// Returns an upgrade that may be proposed now. Otherwise it answers the request, or keeps it for the trial's end.
    pub(super) fn admit_upgrade(&mut self, ready: ReadyUpgrade) -> Option<ReadyUpgrade> {
        let store = self.fork.store();
        let (running, asleep) = (store.container(), store.sleeping().count());
        let is_many = self.sleep.limit(store).and(store.room_count()).is_some_and(|count| count > AWAKE_AT_UPGRADE);
        let Some(next) = (asleep > 0 || is_many).then(|| ready.upgrade.container(&**running).ok()).flatten() else {
            return Some(ready);
        };
        let answer = |ready: ReadyUpgrade, answer| ready.answer.send(answer).ok().and(None);
        let key = (next.code(), ready.since, ready.is_careful);
        if self.sleep.scans.trial.as_ref().is_none_or(|trial| trial.key != key) {
            let Ok(sweep) = store.sweep_after(&next) else {
                if let Some((Unloaded { error, is_disk_error: false }, _)) = &self.sleep.failure {
                    let why = format!(
                        "the last upgrade is unfinished: {error}. Correct `migrate` without a new `version` first"
                    );
                    return answer(ready, UpgradeAnswer::Refused(why));
                }
                let done =
                    format!("{} of {asleep} sleeping rooms are adapted to the last one", self.sleep.scans.sweep.done);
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
            self.sleep.scans.trial = Some(Trial {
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
        let trial = self.sleep.scans.trial.as_mut()?;
        trial.asked_at = Instant::now();
        if let Some(why) = trial.refusal.take() {
            self.sleep.scans.trial = None;
            return answer(ready, UpgradeAnswer::Refused(why));
        }
        if !trial.cursor.is_over && asleep > (AWAKE_AT_UPGRADE + trial.cursor.done) as u64 {
            let done = format!("the new code was tried on {} of {asleep} sleeping rooms", trial.cursor.done);
            return answer(ready, UpgradeAnswer::Waiting(done));
        }
        trial.closing = Some((ready, 2 * (steps + trial.again.len() / STEP.0) + 16));
        None
    }

    /// Starts the next step, if none is running. Returns an upgrade whose trial has ended.
    pub(super) async fn scan(&mut self) -> Result<Option<ReadyUpgrade>, Stop> {
        let (store, now) = (self.fork.store(), self.proposer.node.now());
        if self.step.is_some() {
            return Ok(None);
        }
        let is_settled = self.sleep.excess(store) == 0 || !self.sleep.has_candidates(now);
        // A room that the container cannot load must not hold up the others.
        let is_failing =
            self.sleep.failure.as_ref().is_some_and(|(it, _)| it.is_disk_error || self.sleep.scans.sweep.is_over);
        self.sleep.scans.trial.take_if(|trial| trial.asked_at.elapsed() > TRIAL_PATIENCE);
        if let Some(trial) = self.sleep.scans.trial.as_mut().filter(|trial| trial.refusal.is_none()) {
            trial.closing.take_if(|(ready, _)| ready.answer.is_closed());
            let is_tried = trial.cursor.is_over && trial.again.is_empty();
            if let Some((_, steps)) = trial.closing.as_mut().filter(|_| trial.cursor.is_over) {
                if is_tried && (is_settled || *steps == 0) {
                    return Ok(self.sleep.scans.trial.take().and_then(|trial| trial.closing).map(|(ready, _)| ready));
                }
                *steps = steps.saturating_sub(usize::from(!is_tried));
            }
            if !is_tried {
                let all = AllRooms { container: trial.next.clone(), sweep: trial.sweep.clone(), ..store.all_rooms() };
                let from = (!trial.cursor.is_over).then(|| trial.cursor.from.clone());
                trial.taken = std::iter::from_fn(|| trial.again.pop_first())
                    .take(if from.is_none() { STEP.0 } else { 0 })
                    .collect();
                let (again, is_careful) = (trial.taken.clone(), trial.key.2);
                self.step = Some(spawn(move || {
                    let mut rows = from.as_ref().map_or(Ok(Vec::new()), |from| all.sleeping.rows_from(from, STEP))?;
                    let (last, count) = (rows.last().map(|(room, _)| room.clone()), rows.len());
                    for room in again {
                        rows.extend(all.sleeping.get(&room)?.map(|stored| (room, stored)));
                    }
                    Ok(Step::Tried(try_rooms(&all, &rows, is_careful).map(|()| last), count))
                }));
                return Ok(None);
            }
        }
        let wakes_all = store.sleeping().count() > 0 && self.sleep.limit(store).is_none();
        if store.sleeping().count() == 0 {
            self.sleep.wanted.clear();
        }
        let is_waiting = is_failing || !self.sleep.wanted.is_empty() || self.sleep.is_halted(now);
        if is_waiting || (store.sweep().is_none() && !wakes_all) {
            return Ok(None);
        }
        let scans = &mut self.sleep.scans;
        if scans.sweep.is_over {
            let is_complete = !std::mem::take(&mut scans.has_missed) && store.sweep().is_some();
            scans.sweep = Cursor::default();
            if is_complete {
                return self.mark(Mark { ends_sweep: true, ..Mark::default() }, None).await.map(|()| None);
            }
        }
        let (all, from, elapsed) = (store.all_rooms(), scans.sweep.from.clone(), store.stamps().elapsed);
        self.step = Some(spawn(move || {
            let mut rows = all.sleeping.rows_from(&from, STEP)?;
            let (last, count) = (rows.last().map(|(room, _)| room.clone()), rows.len());
            rows.retain(|(_, stored)| wakes_all || all.sweep.as_ref().is_some_and(|sweep| stored.index < sweep.since));
            // After a failure, loading the rooms one by one finds the cause.
            let selected = if wakes_all { None } else { outdated(&all, &rows, elapsed).ok() };
            Ok(Step::Swept(selected.unwrap_or_else(|| rows.into_iter().map(|(room, _)| room).collect()), last, count))
        }));
        Ok(None)
    }

    /// Applies the result of the running step.
    pub(super) fn end_step(&mut self, step: Step) {
        self.step = None;
        let scans = &mut self.sleep.scans;
        let refusal = match step {
            Step::Swept(rooms, last, count) => {
                scans.sweep.advance(last.as_ref(), count);
                return self.sleep.wanted.extend(rooms);
            }
            Step::Tried(Ok(last), count) => {
                let trial = scans.trial.as_mut().filter(|trial| !trial.cursor.is_over);
                trial.into_iter().for_each(|trial| trial.cursor.advance(last.as_ref(), count));
                return scans.trial.iter_mut().for_each(|trial| trial.taken.clear());
            }
            Step::Tried(Err(why), _) => why,
            Step::Unreadable(error) => {
                self.sleep.fail(Unloaded::of_disk(error.clone()), self.proposer.node.now());
                error.to_string()
            }
        };
        let Some(trial) = &mut self.sleep.scans.trial else { return };
        match trial.closing.take() {
            Some((ready, _)) => {
                let _ = ready.answer.send(UpgradeAnswer::Refused(refusal));
                self.sleep.scans.trial = None;
            }
            None => trial.refusal = Some(refusal),
        }
    }
}
