//! Reads sleeping rooms off the leader's task, and selects the rooms that go to sleep.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{AllRooms, Clock, ROW_BYTES_MAX, Row, Transition, save_room, state_of, unreadable};
use conflux_core::{Container, RoomError, RoomName, Store, on_copy};
use futures_util::FutureExt;

use crate::base::process;
use crate::node::propose::Proposer;
use crate::node::propose::plan::Now;
use crate::node::propose::planner::Planner;
use crate::node::propose::room_sizes::json_length;
use crate::node::propose::sleep::{BUSY_PAUSE, Read, Sleep, awake_count, is_disk_full, until_load};
use crate::node::scheduler::{Cause, Found, Rooms, Scheduler, Sleeper, Unloaded};

/// A batch has at most this many transitions. It ends after this many bytes, and so do the sleeps before a batch of calls.
pub(super) const BATCH_ROOMS: usize = 1024;
pub(super) const BATCH_BYTES: usize = 2 << 20;

/// The number of timers that are read at a time.
const TIMERS_MAX: usize = 256;

/// The numbers of threads that read rooms for calls, and other rooms. Each reads at most `THREAD_ROOMS` at a time.
const THREADS: usize = 8;
const UNCALLED_THREADS: usize = 4;
const THREAD_ROOMS: usize = 16;

/// A room that is too large, or cannot be written, is examined again after this long.
const LARGE_PAUSE: Duration = Duration::from_secs(600);

/// Reads a room that is not in the state, and measures it if it is larger than `unmeasured_max`. Blocks.
fn look_up<C: Container>(all: &AllRooms<C>, room: &RoomName, unmeasured_max: usize) -> Result<Found, Unloaded> {
    let Some(stored) = all.row(room).map_err(Unloaded::of_disk)? else { return Ok(Found::Missing) };
    if stored.index <= all.sleeping.since() && bugs::is(Bug::ColdMeansMissing) {
        return Ok(Found::Missing);
    }
    let is_unswept = all.sweep.as_ref().is_some_and(|sweep| stored.index < sweep.since);
    let load = all.load(room, stored).map_err(Unloaded::of_container)?;
    let large = load.loaded().filter(|state| state.len() > unmeasured_max).map(|state| [(room.clone(), state.clone())]);
    let state = large.and_then(|saved| on_copy::run(|| state_of(&*all.container, &all.state, &saved)).ok());
    let json_bytes = state.map(|state| json_length(&*all.container, &state, room));
    Ok(Found::Sleeper(Sleeper { load, json_bytes, is_unswept }))
}

impl<C: Container> Sleep<C> {
    /// Starts `work` at once, although the sequencer may not poll it for a while.
    fn spawn(
        &mut self,
        work: impl FnOnce() -> Read + Send + 'static,
        failed: impl FnOnce(RoomError) -> Read + Send + 'static,
    ) {
        let task = process::spawn(process::off_task(work));
        self.reads
            .push(task.map(|done| done.flatten().unwrap_or_else(|error| failed(RoomError(error.to_string())))).boxed());
    }

    /// Starts to read as many of `names` as the free threads take, and returns their number. They must not be in the state.
    fn read(&mut self, is_called: bool, names: &[RoomName], store: &Store<C>, rooms: &mut Rooms, now: Now) -> usize {
        let threads = if is_called { THREADS } else { UNCALLED_THREADS };
        let share = names.len().div_ceil(threads).clamp(1, THREAD_ROOMS);
        let mut names = names.iter();
        let mut begun = 0;
        while self.room_reads[usize::from(is_called)] < threads {
            let begin = |room: &RoomName| Some((rooms.begin_read(room, now.instant)?, room.clone()));
            let part = Vec::from_iter(names.by_ref().filter_map(begin).take(share));
            if part.is_empty() {
                break;
            }
            begun += part.len();
            let all = store.all_rooms();
            let copy = part.clone();
            let unmeasured_max = rooms.unmeasured_max();
            let read =
                move |(ticket, room)| (ticket, look_up(&all, &room, unmeasured_max).unwrap_or_else(Found::Unreadable));
            let failed = move |error: RoomError| {
                let failed = |(ticket, room)| (ticket, Found::Unreadable(Unloaded::of_disk(unreadable(&room, &error))));
                Read::Rooms(is_called, copy.into_iter().map(failed).collect())
            };
            self.room_reads[usize::from(is_called)] += 1;
            self.spawn(move || Read::Rooms(is_called, part.into_iter().map(read).collect()), failed);
        }
        begun
    }

    /// Starts to read the rooms that calls wait for. The scheduler names the others again.
    pub(super) fn read_called(&mut self, names: &[RoomName], store: &Store<C>, rooms: &mut Rooms, now: Now) {
        self.read(true, names, store, rooms, now);
    }

    /// Starts to read the due timers, and the rooms that are to be loaded without a call.
    pub(super) fn read_uncalled(&mut self, store: &Store<C>, scheduler: &mut Scheduler, now: Now) {
        scheduler.pace.resume_at = None;
        if scheduler.is_paused(now.instant) || is_disk_full(store) {
            return;
        }
        let Scheduler { rooms, pace, .. } = scheduler;
        let has_sleepers = store.sleeping().count() > 0;
        for cause in pace.causes() {
            let awake_max = if cause == Cause::Visit || !has_sleepers { usize::MAX } else { self.uncalled_max(store) };
            while self.room_reads[0] < UNCALLED_THREADS {
                let may_sleep = |room: &RoomName| {
                    has_sleepers && store.container().rooms().is_some_and(|it| !it.contains(store.state(), room))
                };
                let is_paced = cause != Cause::Visit && has_sleepers;
                let most = match if is_paced { pace.allowance(now.instant) } else { Ok(usize::MAX) } {
                    Ok(most) => most,
                    Err(until) => {
                        pace.resume_at = rooms.unread(cause, awake_max).next().map(|_| until).or(pace.resume_at);
                        break;
                    }
                };
                let unread = rooms.unread(cause, awake_max).take(most.min(UNCALLED_THREADS * THREAD_ROOMS)).cloned();
                let (names, others): (Vec<_>, Vec<_>) = unread.partition(may_sleep);
                for room in others.iter() {
                    rooms.dismiss(room);
                }
                let begun = self.read(false, &names, store, rooms, now);
                if is_paced {
                    pace.charge_reads(cause, begun, now.instant);
                }
                if others.is_empty() {
                    break;
                }
            }
        }
        if !has_sleepers || self.timer_reads > 0 || rooms.is_wanted(Cause::Timer) {
            return;
        }
        for clock in [Clock::Elapsed, Clock::Wall] {
            let first = self.timers[clock as usize].take_if(|(due, _)| until_load(*due, now.stamps) == 0);
            let Some((due, room)) = first else { continue };
            let sleeping = store.sleeping().clone();
            let read = move || Read::Timers(clock, sleeping.timers_from((due, &room), TIMERS_MAX + 1));
            self.timer_reads += 1;
            self.spawn(read, move |error| Read::Timers(clock, Err(error)));
        }
    }

    /// Takes in the result of a read.
    pub(super) fn end_read(&mut self, read: Read, rooms: &mut Rooms, now: Now) {
        match read {
            Read::Rooms(is_called, results) => {
                self.room_reads[usize::from(is_called)] -= 1;
                for (ticket, found) in results {
                    if let Found::Unreadable(unloaded) = &found {
                        self.miss(unloaded.clone(), now);
                    }
                    rooms.end_read(ticket, found, now.instant);
                }
            }
            Read::Timers(clock, timers) => {
                self.timer_reads -= 1;
                let timers =
                    timers.map_err(|error| self.fail(Unloaded::of_disk(error), now.instant)).unwrap_or_default();
                let due =
                    timers.iter().take(TIMERS_MAX).take_while(|(due, _)| until_load(*due, now.stamps) == 0).count();
                for (_, room) in timers[..due].iter() {
                    rooms.want(room, Cause::Timer);
                }
                // Rooms that have gone to sleep during the read may have earlier timers.
                let first = &mut self.timers[clock as usize];
                let next = timers.get(due);
                *first = first.take().into_iter().chain(next.map(|(due, room)| (*due, room.to_string()))).min();
            }
        }
    }

    /// Records that a room was not loaded, so that the timers and the sweep try again later.
    pub(super) fn miss(&mut self, unloaded: Unloaded, now: Now) {
        self.fail(unloaded, now.instant);
        self.scans.has_missed = true;
    }

    /// Records that a room has gone to sleep as `row`.
    pub(super) fn note_sleep(&mut self, room: &RoomName, row: &Row) {
        self.scans.note_sleep(room);
        if let Some(due) = row.alarms.timer {
            let first = &mut self.timers[due.clock as usize];
            *first = first.take().into_iter().chain([(due, room.to_string())]).min();
        }
    }

    /// Returns the sleeps that make space for `loads` more rooms. The `called` rooms stay awake.
    pub(super) fn sleeps(
        &mut self,
        (loads, called): (usize, &BTreeSet<RoomName>),
        (proposer, store): (&Proposer, &Store<C>),
        (order, planner): (&mut Rooms, &mut Planner<C::Method>),
        now: Now,
    ) -> Vec<(RoomName, Transition)> {
        let limit = self.limit(store).and_then(|limit| self.scans.limit(limit)).unwrap_or(usize::MAX);
        let container = &**store.container();
        let excess = (awake_count(store) + loads).saturating_sub(limit).min(BATCH_ROOMS);
        let Some(rooms) = container.rooms().filter(|_| excess > 0) else { return Vec::new() };
        let mut sleeps = Vec::new();
        let mut bytes = 0;
        let mut seen = BTreeSet::new();
        let timer_near = proposer.node.options.timer_near;
        proposer.planning.run_of(container, || {
            // Rooms that must stay awake leave the order, so the next round reaches further.
            while sleeps.len() < excess && bytes < BATCH_BYTES && seen.len() < 2 * BATCH_ROOMS {
                let most = sleeps.len() + (excess - sleeps.len()).max(THREAD_ROOMS);
                let oldest =
                    Vec::from_iter(order.oldest(most, now.instant).into_iter().filter(|it| !seen.contains(it)));
                if oldest.is_empty() {
                    break;
                }
                for room in oldest {
                    if sleeps.len() == excess || bytes >= BATCH_BYTES {
                        break;
                    }
                    seen.insert(room.clone());
                    self.unsaved.take_if(|(unsaved, _)| *unsaved == room);
                    if !rooms.contains(store.state(), &room) {
                        order.forget_awake(&room);
                        continue;
                    }
                    let Some(alarms) = planner.alarms(&room, now, timer_near).filter(|_| !called.contains(&room))
                    else {
                        continue;
                    };
                    match alarms
                        .map(|alarms| save_room(container, store.state(), &room).map(|bytes| Row { bytes, alarms }))
                    {
                        None => order.hold(&room, now.instant + BUSY_PAUSE),
                        Some(Ok(row)) if row.bytes.len() <= ROW_BYTES_MAX => {
                            bytes += row.bytes.len();
                            sleeps.push((room, Transition::Sleep(row)));
                        }
                        Some(other) => {
                            order.hold(&room, now.instant + LARGE_PAUSE);
                            self.unsaved = other.err().map(|why| (room, why.to_string())).or(self.unsaved.take());
                        }
                    }
                }
            }
        });
        sleeps
    }
}
