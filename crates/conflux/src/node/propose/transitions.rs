//! Puts the least recently used rooms to sleep, and loads those that are called, visited or due.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{AllRooms, Due, ROW_BYTES_MAX, Row, Transition, save_room, unreadable};
use conflux_core::{CallNumber, Container, Failure, Refusal, Request, RoomError, RoomName, SessionKey, Store};
use futures_util::future::join_all;

use crate::base::process;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::plan::Now;
use crate::node::propose::sleep::{BUSY_PAUSE, Unloaded, awake_count, first_timers, flush_pause, until_load};
use crate::raft::UNFLUSHED_BYTES_MAX;
use crate::stop::Stop;

/// A batch has at most this many transitions. It ends after this many bytes, and so do the sleeps before a batch of calls.
const BATCH_ROOMS: usize = 1024;
const BATCH_BYTES: usize = 2 << 20;

/// At most this many rooms are loaded for timers, and as many for visitors, before a batch of calls.
const UNCALLED_MAX: usize = 256;

/// Lookups run on up to this many threads, with at least this many rooms each.
const THREADS: usize = 8;
const THREAD_ROOMS: usize = 16;

/// A room that is too large, or cannot be written, is examined again after this long.
const LARGE_PAUSE: Duration = Duration::from_secs(600);

/// The leader is not overloaded with fewer rooms that cannot sleep, however low the limit is.
const OVERLOAD_MIN: usize = 64;

/// Why a room is looked up.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    Visit,
    /// A timer, an upgrade, or the end of sleeping.
    Upkeep,
    Call,
}

/// Returns the action that loads each of `rooms` that sleeps. Blocks.
fn look_up<C: Container>(
    all: &AllRooms<C>,
    rooms: Vec<(RoomName, Reason)>,
) -> Vec<(RoomName, Result<Transition, Unloaded>)> {
    let load = |(room, reason): (RoomName, Reason)| {
        let stored = all.row(&room).transpose()?;
        let row = stored.as_ref().ok().and_then(|stored| stored.row.as_ref());
        let is_flushed = stored.as_ref().is_ok_and(|stored| stored.index <= all.sleeping.since());
        if (reason == Reason::Visit && row.is_some_and(|row| !row.alarms.tracks_presence))
            || (is_flushed && bugs::is(Bug::ColdMeansMissing))
        {
            return None;
        }
        let load = stored.map_err(Unloaded::of_disk).and_then(|it| all.load(&room, it).map_err(Unloaded::of_container));
        Some((room, load))
    };
    rooms.into_iter().filter_map(load).collect()
}

/// Looks up rooms in parallel, off the task.
async fn look_up_all<C: Container>(
    store: &Store<C>,
    needed: &BTreeMap<RoomName, Reason>,
) -> Vec<(RoomName, Result<Transition, Unloaded>)> {
    if store.sleeping().count() == 0 || needed.is_empty() {
        return Vec::new();
    }
    let needed = Vec::from_iter(needed.iter().map(|(room, reason)| (room.clone(), *reason)));
    let parts = needed.chunks(needed.len().div_ceil(THREADS).max(THREAD_ROOMS)).map(|part| {
        let (all, rooms) = (store.all_rooms(), part.to_vec());
        async move {
            let failed = |error| {
                part.iter().map(|(room, _)| (room.clone(), Err(Unloaded::of_disk(unreadable(room, &error))))).collect()
            };
            process::off_task(move || look_up(&all, rooms)).await.unwrap_or_else(failed)
        }
    });
    join_all(parts).await.into_iter().flatten().collect()
}

/// The rooms whose calls must not run.
#[derive(Default)]
pub(super) struct Unavailable {
    unreadable: BTreeMap<RoomName, Unloaded>,
    is_overloaded: bool,
}

impl<C: Container> Leadership<'_, C> {
    /// Lets the working copy drop the changes that the replica has flushed.
    pub(super) fn follow_flushes(&mut self) {
        let flushes = self.local.flushes.load(Ordering::Acquire);
        if std::mem::replace(&mut self.flushes, flushes) != flushes {
            let flushed = self.local.store().sleeping().cold_rows();
            self.fork.rebase(flushed);
            self.sleep.paused_until = None;
        }
    }

    /// Proposes the sleeps that are due, and the loads for `requests` and for the leader's own work.
    pub(super) async fn move_rooms(&mut self, requests: &[Request<C>]) -> Result<Unavailable, Stop> {
        let (store, mut unavailable) = (self.fork.store(), Unavailable::default());
        let (container, limit) = (store.container().clone(), self.sleep.limit(store));
        let now = Now { instant: self.proposer.node.now(), stamps: self.stamps() };
        if self.sleep.failure.take_if(|(_, at)| *at <= now.instant).is_some() {
            self.sleep.timers = first_timers();
            self.planner.visited = self.proposer.attendance.visited();
        }
        let Some(rooms) = container.rooms().filter(|_| limit.is_some() || store.sleeping().count() > 0) else {
            return Ok(unavailable);
        };
        if !std::mem::replace(&mut self.sleep.is_listed, true) {
            self.sleep.awake.include(&rooms.names(store.state()));
        }
        self.look_ahead();
        let (store, mut needed, mut called) = (self.fork.store(), BTreeMap::new(), BTreeSet::new());
        unavailable.is_overloaded = self.sleep.is_overloaded(now.instant);
        for request in requests {
            let Request::Call { session, number, method, .. } = request else { continue };
            let Some(room) = rooms.room_of_method(method) else { continue };
            if rooms.contains(store.state(), room) {
                if called.insert(room) {
                    self.sleep.awake.touch(room, true);
                }
            } else if !unavailable.is_overloaded || !self.is_users(&(*session, *number)) {
                needed.insert(room.clone(), Reason::Call);
            }
        }
        if !self.sleep.is_halted(now.instant) && self.sleep.pause(now.instant).is_none() {
            for (room, reason) in self.uncalled_rooms(now).await {
                needed.entry(room).and_modify(|known| *known = reason.max(*known)).or_insert(reason);
            }
        }
        let mut loads = Vec::new();
        for (room, load) in look_up_all(self.fork.store(), &needed).await {
            match load {
                Ok(load) => loads.push((room, load)),
                Err(error) => drop(unavailable.unreadable.insert(room, error)),
            }
        }
        let mut transitions = self.sleeps(loads.len(), &called, now);
        if !transitions.is_empty() {
            let pause = flush_pause(self.proposer.node.engine.backlog(), transitions.len());
            let until = (!pause.is_zero()).then(|| self.proposer.node.now() + pause);
            self.sleep.paused_until = self.sleep.paused_until.max(until);
        }
        transitions.append(&mut loads);
        self.propose_transitions(transitions, &needed, &mut unavailable).await?;
        if let Some((_, unloaded)) = unavailable.unreadable.first_key_value() {
            self.sleep.fail(unloaded.clone(), now.instant);
            self.sleep.scans.has_missed = true;
        }
        let is_full = self.fork.store().sleeping().changed_bytes() > UNFLUSHED_BYTES_MAX;
        let overload = limit.map_or(usize::MAX, |limit| limit.saturating_mul(2).max(OVERLOAD_MIN));
        // Held rooms are not counted while they are examined again, so both states last longer than that pause.
        let (held, until) = (self.sleep.awake.held(), Some(now.instant + 2 * BUSY_PAUSE));
        if is_full || held >= overload {
            self.sleep.overloaded_until = until;
        }
        // Timers may open further effects, so they cannot continue without a bound either.
        if is_full || held >= overload.saturating_mul(2) {
            self.sleep.halted_until = until;
        }
        Ok(unavailable)
    }

    fn is_users(&self, call: &(SessionKey, CallNumber)) -> bool {
        self.user_calls.get(call).is_some_and(|user| user.requester.caller().is_some() && !user.is_room_effect())
    }

    /// Returns the next rooms that may have to be loaded without a call.
    async fn uncalled_rooms(&mut self, now: Now) -> Vec<(RoomName, Reason)> {
        let visits = if self.sleep.is_overloaded(now.instant) { 0 } else { UNCALLED_MAX };
        let visited = std::iter::from_fn(|| self.planner.visited.pop_first()).take(visits);
        let has_users = |room: &RoomName| !self.proposer.attendance.differences(&Some(room.clone()), &[]).0.is_empty();
        let mut rooms = Vec::from_iter(visited.filter(has_users).map(|room| (room, Reason::Visit)));
        rooms.extend(std::mem::take(&mut self.sleep.wanted).into_iter().map(|room| (room, Reason::Upkeep)));
        for clock in 0..self.sleep.timers.len() {
            let Some((due, room)) = self.sleep.timers[clock].take_if(|(due, _)| until_load(*due, now.stamps) == 0)
            else {
                continue;
            };
            let sleeping = self.fork.store().sleeping().clone();
            match process::off_task(move || sleeping.timers_from((due, &room), UNCALLED_MAX + 1)).await {
                Ok(Ok(timers)) => {
                    let mut timers = timers.into_iter().enumerate().peekable();
                    let is_due =
                        |(nth, (due, _)): &(usize, (Due, _))| *nth < UNCALLED_MAX && until_load(*due, now.stamps) == 0;
                    rooms.extend(
                        std::iter::from_fn(|| timers.next_if(is_due)).map(|(_, (_, room))| (room, Reason::Upkeep)),
                    );
                    self.sleep.timers[clock] = timers.next().map(|(_, (due, room))| (due, room.to_string()));
                }
                Ok(Err(error)) => self.sleep.fail(Unloaded::of_disk(error), now.instant),
                Err(error) => self.sleep.fail(Unloaded::of_disk(RoomError(error.to_string())), now.instant),
            }
        }
        rooms
    }

    /// Returns the sleeps that make space for `loads` more rooms. The `called` rooms stay awake.
    fn sleeps(&mut self, loads: usize, called: &BTreeSet<&RoomName>, now: Now) -> Vec<(RoomName, Transition)> {
        let store = self.fork.store();
        let limit = self.sleep.limit(store).and_then(|limit| self.sleep.scans.limit(limit)).unwrap_or(usize::MAX);
        let excess = (awake_count(store) + loads).saturating_sub(limit).min(BATCH_ROOMS);
        let (container, sleep, planner) = (&**store.container(), &mut *self.sleep, &mut *self.planner);
        let Some(rooms) = container.rooms().filter(|_| excess > 0) else { return Vec::new() };
        let (mut sleeps, mut bytes, mut seen) = (Vec::new(), 0, BTreeSet::new());
        let timer_near = self.proposer.node.options.timer_near;
        self.proposer.planning.run_of(container, || {
            // Rooms that must stay awake leave the order, so the next round reaches further.
            while sleeps.len() < excess && bytes < BATCH_BYTES && seen.len() < 2 * BATCH_ROOMS {
                let most = sleeps.len() + (excess - sleeps.len()).max(THREAD_ROOMS);
                let oldest =
                    Vec::from_iter(sleep.awake.oldest(most, now.instant).into_iter().filter(|it| !seen.contains(it)));
                if oldest.is_empty() {
                    break;
                }
                for room in oldest {
                    if sleeps.len() == excess || bytes >= BATCH_BYTES {
                        break;
                    }
                    seen.insert(room.clone());
                    sleep.unsaved.take_if(|(unsaved, _)| *unsaved == room);
                    if !rooms.contains(store.state(), &room) {
                        sleep.awake.forget(&room);
                        continue;
                    }
                    let Some(alarms) = planner.alarms(&room, now, timer_near).filter(|_| !called.contains(&room))
                    else {
                        continue;
                    };
                    match alarms
                        .map(|alarms| save_room(container, store.state(), &room).map(|bytes| Row { bytes, alarms }))
                    {
                        None => sleep.awake.hold(&room, now.instant + BUSY_PAUSE),
                        Some(Ok(row)) if row.bytes.len() <= ROW_BYTES_MAX => {
                            bytes += row.bytes.len();
                            sleeps.push((room, Transition::Sleep(row)));
                        }
                        Some(other) => {
                            sleep.awake.hold(&room, now.instant + LARGE_PAUSE);
                            sleep.unsaved = other.err().map(|why| (room, why.to_string())).or(sleep.unsaved.take());
                        }
                    }
                }
            }
        });
        sleeps
    }

    async fn propose_transitions(
        &mut self,
        transitions: Vec<(RoomName, Transition)>,
        needed: &BTreeMap<RoomName, Reason>,
        unavailable: &mut Unavailable,
    ) -> Result<(), Stop> {
        let (mut rest, mut most) = (&transitions[..], BATCH_ROOMS);
        while !rest.is_empty() {
            let mut bytes = 0;
            let length = rest.iter().take(most).take_while(|(_, transition)| {
                let (Transition::Sleep(row) | Transition::Load { row, .. }) = transition;
                bytes += row.bytes.len();
                bytes - row.bytes.len() < 2 * BATCH_BYTES
            });
            let (part, later) = rest.split_at(length.count());
            let container = self.fork.store().container().clone();
            let made = match self.own_session(self.stamps()).await? {
                Some((_, session)) => {
                    let ((counter, seed), stamps) = (self.proposer.node.next_batch(), self.stamps());
                    self.attach(Default::default());
                    let make = || self.fork.transitions((counter, stamps, seed), session, part);
                    self.proposer.deciding.run_of(&*container, make).map_err(|halt| halt.to_string())
                }
                None => Err("the leader has no session".into()),
            };
            match made {
                Ok(batch) => {
                    part.iter().for_each(|(room, transition)| self.follow(room, transition, needed.get(room)));
                    self.hand_in(batch, 0, drop).await?;
                }
                // Find the room that the container cannot read.
                Err(_) if part.len() > 1 => {
                    most = part.len() / 2;
                    continue;
                }
                Err(why) => match &part[0] {
                    (room, Transition::Sleep(_)) => self.sleep.awake.hold(room, self.proposer.node.now() + BUSY_PAUSE),
                    (room, _) => {
                        drop(unavailable.unreadable.insert(room.clone(), Unloaded::of_container(unreadable(room, why))))
                    }
                },
            }
            rest = later;
        }
        Ok(())
    }

    fn follow(&mut self, room: &RoomName, transition: &Transition, reason: Option<&Reason>) {
        self.planner.touch(Some(room.clone()));
        let row = match transition {
            Transition::Sleep(row) => row,
            Transition::Load { row, .. } => {
                self.screen.sizes.load(self.fork.store(), room, row.bytes.len());
                return self.sleep.awake.touch(room, reason != Some(&Reason::Upkeep));
            }
        };
        self.sleep.awake.forget(room);
        self.sleep.scans.note_sleep(room);
        if let Some(due) = row.alarms.timer {
            let first = &mut self.sleep.timers[due.clock as usize];
            *first = first.take().into_iter().chain([(due, room.to_string())]).min();
        }
    }

    /// Refuses the calls in rooms that may sleep and were not loaded. Running them would create the rooms again.
    pub(super) fn refuse_unavailable(&mut self, requests: &[Request<C>], unavailable: &Unavailable) {
        let store = self.fork.store();
        let is_any = unavailable.is_overloaded || !unavailable.unreadable.is_empty();
        let Some(rooms) = store.container().rooms().filter(|_| is_any) else { return };
        for request in requests {
            let Request::Call { session, number, method, .. } = request else { continue };
            let Some(room) = rooms.room_of_method(method).filter(|room| !rooms.contains(store.state(), room)) else {
                continue;
            };
            let refusal = match unavailable.unreadable.get(room) {
                Some(Unloaded { is_disk_error: true, .. }) if !self.proposer.node.has_lost_rooms() => Refusal::Later,
                Some(Unloaded { error, .. }) => Refusal::Failed(Failure { message: error.to_string(), at: None }),
                None if unavailable.is_overloaded && self.is_users(&(*session, *number)) => Refusal::Later,
                None => continue,
            };
            // An earlier check may have taken the room for a new one.
            self.user_calls.entry((*session, *number)).or_default().refusal = Some(refusal);
        }
    }
}
