//! Reads sleeping rooms and their timers off the leader's task.

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{AllRooms, Clock, Due, Row, json_length, state_of, unreadable};
use conflux_core::{Container, RoomError, RoomName, Store, on_copy};
use futures_util::FutureExt;

use crate::base::process;
use crate::node::propose::plan::Now;
use crate::node::propose::sleep::{EndedRead, ReadFor, Sleep, is_disk_full, until_load};
use crate::node::propose::trials::is_awake;
use crate::node::scheduler::{Cause, ReadResult, Rooms, Scheduler, Sleeper, Unloaded};

/// The number of timers that are read at a time.
const TIMERS_MAX: usize = 256;

/// The numbers of threads that read rooms for calls, and other rooms. Each reads at most `THREAD_ROOMS` at a time.
const CALLED_THREADS: usize = 8;
const UNCALLED_THREADS: usize = 4;
const THREAD_ROOMS: usize = 16;

/// Reads a room that is not in the state, and measures it if it is larger than `unmeasured_max`. Blocks.
fn look_up<C: Container>(all: &AllRooms<C>, room: &RoomName, unmeasured_max: usize) -> Result<ReadResult, Unloaded> {
    let Some(stored) = all.row(room).map_err(Unloaded::of_disk)? else { return Ok(ReadResult::Missing) };
    if stored.index <= all.sleeping.since() && bugs::is(Bug::ColdMeansMissing) {
        return Ok(ReadResult::Missing);
    }
    let is_unswept = all.sweep.as_ref().is_some_and(|sweep| stored.index < sweep.since);
    let load = all.load(room, stored).map_err(Unloaded::of_container)?;

    // The limit applies to a room's JSON, which may be several times as large as its row.
    let mut json_bytes = None;
    if let Some(saved) = load.loaded().filter(|saved| saved.len() > unmeasured_max)
        && let Ok(state) = on_copy::run(|| state_of(&*all.container, &all.state, &[(room.clone(), saved.clone())]))
    {
        json_bytes = Some(json_length(&*all.container, &state, room));
    }
    Ok(ReadResult::Sleeper(Sleeper { load, json_bytes, is_unswept }))
}

impl<C: Container> Sleep<C> {
    /// Starts to read the rooms that calls wait for. If no thread is free for some, the scheduler names those again.
    pub(super) fn read_called(&mut self, names: &[RoomName], store: &Store<C>, rooms: &mut Rooms, now: Now) {
        self.read_rooms(ReadFor::Calls, names, store, rooms, now);
    }

    /// Starts to read the rooms of the next steps of jobs. The caller must have kept to the allowance of the pace.
    pub(super) fn read_for_jobs(&mut self, names: &[RoomName], store: &Store<C>, scheduler: &mut Scheduler, now: Now) {
        let begun = self.read_rooms(ReadFor::Leader, names, store, scheduler.rooms_mut(), now);
        // The sweep goes next, as after timers.
        scheduler.pace_mut().charge_reads(Cause::Timer, begun, now.instant);
    }

    /// Starts to read the rooms that are to be loaded without a call, and then the next due timers.
    pub(super) fn read_uncalled(&mut self, store: &Store<C>, scheduler: &mut Scheduler, now: Now) {
        scheduler.pace_mut().set_resume_at(None);
        if scheduler.is_paused(now.instant) || is_disk_full(store) {
            return;
        }
        for cause in scheduler.pace().causes() {
            self.read_wanted(cause, store, scheduler, now);
        }
        // Further timers are read only once the rooms of the last ones are loaded. This bounds the memory for a backlog.
        if store.sleeping().count() > 0 && self.timer_reads == 0 && !scheduler.rooms().is_wanted(Cause::Timer) {
            self.read_due_timers(Clock::Elapsed, store, now);
            self.read_due_timers(Clock::Wall, store, now);
        }
    }

    /// Starts to read as many of the rooms that are wanted for `cause` as the threads and the pace allow.
    fn read_wanted(&mut self, cause: Cause, store: &Store<C>, scheduler: &mut Scheduler, now: Now) {
        let has_sleepers = store.sleeping().count() > 0;
        // A visitor is waiting, so visits have neither a pace nor a limit.
        let is_paced = cause != Cause::Visit && has_sleepers;
        let awake_max = if is_paced { self.uncalled_max(store) } else { usize::MAX };
        while self.uncalled_reads < UNCALLED_THREADS {
            let allowance = if is_paced { scheduler.pace().allowance(now.instant) } else { Ok(usize::MAX) };
            let most = match allowance {
                Ok(most) => most.min(UNCALLED_THREADS * THREAD_ROOMS),
                Err(until) => {
                    if scheduler.rooms().unread(cause, awake_max).next().is_some() {
                        scheduler.pace_mut().set_resume_at(Some(until));
                    }
                    return;
                }
            };

            let may_sleep =
                |room: &RoomName| has_sleepers && store.container().rooms().is_some() && !is_awake(store, room);
            let wanted = scheduler.rooms().unread(cause, awake_max).take(most).cloned();
            let (to_read, needless): (Vec<_>, Vec<_>) = wanted.partition(may_sleep);
            for room in &needless {
                scheduler.rooms_mut().dismiss(room);
            }
            let begun = self.read_rooms(ReadFor::Leader, &to_read, store, scheduler.rooms_mut(), now);
            if is_paced {
                scheduler.pace_mut().charge_reads(cause, begun, now.instant);
            }
            // Only dismissed rooms leave space for another round.
            if needless.is_empty() {
                return;
            }
        }
    }

    /// Starts to read as many of `names` as the free threads take, and returns their number. They must not be in the state.
    fn read_rooms(
        &mut self,
        purpose: ReadFor,
        names: &[RoomName],
        store: &Store<C>,
        rooms: &mut Rooms,
        now: Now,
    ) -> usize {
        let threads = match purpose {
            ReadFor::Calls => CALLED_THREADS,
            ReadFor::Leader => UNCALLED_THREADS,
        };
        let rooms_per_thread = names.len().div_ceil(threads).clamp(1, THREAD_ROOMS);
        let mut names = names.iter();
        let mut begun = 0;
        while *self.room_reads(purpose) < threads {
            let begin = |room: &RoomName| Some((rooms.begin_read(room, now.instant)?, room.clone()));
            let tickets = Vec::from_iter(names.by_ref().filter_map(begin).take(rooms_per_thread));
            if tickets.is_empty() {
                break;
            }
            begun += tickets.len();
            self.spawn_room_reads(purpose, tickets, store.all_rooms(), rooms.unmeasured_max());
        }
        begun
    }

    /// Reads the rooms of `tickets` on one thread.
    fn spawn_room_reads(
        &mut self,
        purpose: ReadFor,
        tickets: Vec<(u64, RoomName)>,
        all: AllRooms<C>,
        unmeasured_max: usize,
    ) {
        // Each ticket must get a result even if the thread fails. Otherwise this fork would never read its room again.
        let unanswered = tickets.clone();
        let failed = move |error: RoomError| {
            let result = |room: &RoomName| ReadResult::Unreadable(Unloaded::of_disk(unreadable(room, &error)));
            let results = unanswered.iter().map(|(ticket, room)| (*ticket, result(room))).collect();
            EndedRead::Rooms { purpose, results }
        };
        let read = move || {
            let result = |room: &RoomName| look_up(&all, room, unmeasured_max).unwrap_or_else(ReadResult::Unreadable);
            let results = tickets.iter().map(|(ticket, room)| (*ticket, result(room))).collect();
            EndedRead::Rooms { purpose, results }
        };
        *self.room_reads(purpose) += 1;
        self.spawn(read, failed);
    }

    /// Starts to read the timers of sleeping rooms on one clock, if the first of them may be due.
    fn read_due_timers(&mut self, clock: Clock, store: &Store<C>, now: Now) {
        let first = self.timers[clock as usize].take_if(|(due, _)| until_load(*due, now.stamps) == 0);
        let Some((due, room)) = first else { return };
        let sleeping = store.sleeping().clone();
        // The additional timer shows where the next read begins.
        let read = move || EndedRead::Timers(sleeping.timers_from((due, &room), TIMERS_MAX + 1));
        self.timer_reads += 1;
        self.spawn(read, move |error| EndedRead::Timers(Err(error)));
    }

    /// Starts `work` at once, although the sequencer may not poll it for a while. If its thread fails, the result is that of
    /// `failed`.
    fn spawn(
        &mut self,
        work: impl FnOnce() -> EndedRead + Send + 'static,
        failed: impl FnOnce(RoomError) -> EndedRead + Send + 'static,
    ) {
        let task = process::spawn(process::read_off_task(work));
        let ended = task.map(|done| done.flatten().unwrap_or_else(|error| failed(RoomError(error.to_string()))));
        self.reads.push(ended.boxed());
    }

    /// Takes in the result of a read.
    pub(super) fn end_read(&mut self, read: EndedRead, store: &Store<C>, rooms: &mut Rooms, now: Now) {
        match read {
            EndedRead::Rooms { purpose, results } => {
                *self.room_reads(purpose) -= 1;
                for (ticket, result) in results {
                    if let ReadResult::Unreadable(unloaded) = &result {
                        self.miss(unloaded.clone(), now);
                    }
                    rooms.end_read(ticket, result, now.instant);
                }
            }
            EndedRead::Timers(Err(error)) => {
                self.timer_reads -= 1;
                self.fail(Unloaded::of_disk(error), now.instant);
            }
            EndedRead::Timers(Ok(timers)) => {
                self.timer_reads -= 1;
                let is_due = |(due, _): &&(Due, RoomName)| until_load(*due, now.stamps) == 0;
                let due = timers.iter().take(TIMERS_MAX).take_while(is_due).count();
                // A release reads all timers again.
                for (_, room) in timers[..due].iter().filter(|(_, room)| !store.holds().contains(room)) {
                    rooms.want(room, Cause::Timer);
                }
                if let Some((next, room)) = timers.get(due) {
                    self.note_timer(*next, room);
                }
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
            self.note_timer(due, room);
        }
    }

    /// Records a timer of a sleeping room, unless an earlier one is known. A room that has gone to sleep during a read may
    /// have an earlier timer than that read returns.
    fn note_timer(&mut self, due: Due, room: &RoomName) {
        let first = &mut self.timers[due.clock as usize];
        let timer = (due, room.to_string());
        if first.as_ref().is_none_or(|first| timer < *first) {
            *first = Some(timer);
        }
    }
}
