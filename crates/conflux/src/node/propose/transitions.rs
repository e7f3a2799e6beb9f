//! Proposes the batches that put rooms to sleep and load others.

use std::collections::BTreeSet;
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::sleep::{Alarms, Clock, Due, ROW_BYTES_MAX, Row, Transition, save_room, unreadable};
use conflux_core::{Agenda, Container, RoomName, Store, agendas_since};

use crate::node::propose::Proposer;
use crate::node::propose::leadership::Leadership;
use crate::node::propose::plan::{Now, alarms};
use crate::node::propose::planner::Readiness;
use crate::node::propose::sleep::{BUSY_PAUSE, awake_count, flush_pause, may_precede_call};
use crate::node::propose::term::Term;
use crate::node::propose::trials::{Called, is_awake};
use crate::node::scheduler::{Receipt, Unloaded};
use crate::stop::Stop;

/// A batch has at most this many transitions, and takes no further one after this many bytes.
const BATCH_ROOMS: usize = 1024;
const BATCH_BYTES: usize = 4 << 20;

/// No further room goes to sleep before a batch of calls after this many bytes.
const SLEEP_BYTES: usize = 2 << 20;

/// The search for rooms that can sleep takes at least this many at a time, and ends after `CANDIDATES_MAX`.
const CANDIDATES_MIN: usize = 16;
const CANDIDATES_MAX: usize = 2 * BATCH_ROOMS;

/// A room that is too large, or cannot be written, is examined again after this long.
const LARGE_PAUSE: Duration = Duration::from_secs(600);

impl<C: Container> Term<C> {
    /// Proposes the sleeps that are due, and the loads of the `needed` rooms and of those that the leader's own work needs. The
    /// `called` rooms stay awake. Returns `false` if one of them could not be loaded.
    pub(super) async fn move_rooms(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        called: &Called,
        needed: &BTreeSet<RoomName>,
    ) -> Result<bool, Stop> {
        let proposer = leadership.proposer;
        let store = leadership.store();
        let may_move = self.sleep.limit(store).is_some() || store.sleeping().count() > 0;
        let Some(access) = store.container().rooms().filter(|_| may_move) else { return Ok(true) };
        let now = leadership.now();
        if !self.scheduler.rooms().is_ordered() {
            self.scheduler.rooms_mut().order(&access.names(store.state()));
        }

        // The loads are selected first, because the sleeps must make space for them.
        let Some(loads) = self.select_loads(store, called, needed, now) else { return Ok(false) };
        let mut transitions = self.select_sleeps(proposer, store, loads.len(), called, now);
        let pause = flush_pause(proposer.node.engine.backlog(), transitions.len());
        if !pause.is_zero() {
            self.scheduler.pause_for_flush(now.instant + pause);
        }
        for room in loads {
            if let Some(sleeper) = self.scheduler.rooms().sleeper(&room) {
                transitions.push((room, sleeper.load.clone()));
            }
        }
        self.propose_transitions(leadership, &transitions, called, now).await
    }

    /// Returns the rooms to load, and records the use of the `called` rooms that are awake. Returns `None` if a called room
    /// has not been read.
    fn select_loads(
        &mut self,
        store: &Store<C>,
        called: &Called,
        needed: &BTreeSet<RoomName>,
        now: Now,
    ) -> Option<BTreeSet<RoomName>> {
        let rooms = self.scheduler.rooms_mut();
        let mut loads = BTreeSet::from_iter(rooms.loadable().cloned());
        for room in called.keys() {
            if let Some(sleeper) = rooms.sleeper(room) {
                // A due timer runs before the room's calls. After an upgrade, only the loaded room shows whether it has one.
                let timer = row_of(&sleeper.load).alarms.timer;
                let may_have_timer = sleeper.is_unswept || timer.is_some_and(|due| may_precede_call(due, now.stamps));
                if may_have_timer || needed.contains(room) {
                    loads.insert(room.clone());
                }
            } else if is_awake(store, room) {
                rooms.called(room);
            } else if store.sleeping().count() > 0 && rooms.found(room).is_none() && !bugs::is(Bug::UnreadMeansMissing)
            {
                // Without a read, the call could create a sleeping room again.
                return None;
            }
        }
        Some(loads)
    }

    /// Returns the sleeps that make space for `loads` more rooms, least recently used first. The `called` rooms stay awake.
    fn select_sleeps(
        &mut self,
        proposer: &Proposer,
        store: &Store<C>,
        loads: usize,
        called: &Called,
        now: Now,
    ) -> Vec<(RoomName, Transition)> {
        let awake_max = self.sleep.awake_max(store).unwrap_or(usize::MAX);
        let excess = (awake_count(store) + loads).saturating_sub(awake_max).min(BATCH_ROOMS);
        let mut sleeps = Vec::new();
        if excess == 0 {
            return sleeps;
        }
        let timer_near = proposer.node.options.timer_near;
        let mut bytes = 0;
        let mut seen = BTreeSet::new();
        let saving = proposer.planning.run(&**store.container(), || {
            // Rooms that must stay awake leave the order, so each round reaches further than the last.
            while sleeps.len() < excess && bytes < SLEEP_BYTES && seen.len() < CANDIDATES_MAX {
                // The rooms that were selected already are still the oldest.
                let most = sleeps.len() + (excess - sleeps.len()).max(CANDIDATES_MIN);
                let mut candidates = self.scheduler.rooms_mut().oldest(most, now.instant);
                candidates.retain(|room| !seen.contains(room));
                if candidates.is_empty() {
                    break;
                }
                for room in candidates {
                    if sleeps.len() == excess || bytes >= SLEEP_BYTES {
                        break;
                    }
                    seen.insert(room.clone());
                    if let Some(row) = self.try_to_save(store, &room, called, timer_near, now) {
                        bytes += row.bytes.len();
                        sleeps.push((room, Transition::Sleep(row)));
                    }
                }
            }
        });
        // A room sleeps to make space for another, whose load is charged for both.
        saving.pay(|(), _| Receipt::of_included_run());
        sleeps
    }

    /// Returns the row with which a room can sleep now. A room that must stay awake for a while is taken out of the order.
    fn try_to_save(
        &mut self,
        store: &Store<C>,
        room: &RoomName,
        called: &Called,
        timer_near: Duration,
        now: Now,
    ) -> Option<Row> {
        let order = self.scheduler.rooms_mut();
        self.sleep.unsaved.take_if(|(unsaved, _)| unsaved == room);
        if !is_awake(store, room) {
            order.forget_awake(room);
            return None;
        }
        let readiness = match store.holds().contains(room) {
            true => Readiness::Ready(alarms_of_held(store, room, now)),
            false => self.planner.readiness_to_sleep(room, now, timer_near),
        };
        let alarms = match readiness {
            _ if called.contains_key(room) => return None,
            Readiness::Unknown => return None,
            Readiness::Busy => {
                order.hold(room, now.instant + BUSY_PAUSE);
                return None;
            }
            Readiness::Ready(alarms) => alarms,
        };
        match save_room(&**store.container(), store.state(), room) {
            Ok(bytes) if bytes.len() <= ROW_BYTES_MAX => return Some(Row { bytes, alarms }),
            Ok(_) => {}
            Err(failure) => self.sleep.unsaved = Some((room.clone(), failure)),
        }
        order.hold(room, now.instant + LARGE_PAUSE);
        None
    }

    /// Proposes `transitions` in as few batches as possible, and leaves out those that the container fails on. Returns `false`
    /// if one of those is the load of a `called` room.
    async fn propose_transitions(
        &mut self,
        leadership: &mut Leadership<'_, C>,
        transitions: &[(RoomName, Transition)],
        called: &Called,
        now: Now,
    ) -> Result<bool, Stop> {
        let mut rest = transitions;
        let mut rooms_max = BATCH_ROOMS;
        let mut are_called_loaded = true;
        while !rest.is_empty() {
            let (batch, later) = rest.split_at(batch_length(rest, rooms_max));
            // A load is charged by its bytes, once it has succeeded.
            let charge = Receipt::of_included_run;
            match (leadership.propose_transitions(batch, charge, None).await?, batch) {
                (Ok(()), _) => {
                    for (room, transition) in batch {
                        self.follow_transition(room, transition, called, now);
                    }
                }
                (Err(_), [(room, Transition::Sleep(_))]) => {
                    self.scheduler.rooms_mut().hold(room, now.instant + BUSY_PAUSE);
                }
                (Err(why), [(room, Transition::Load { .. })]) => {
                    let error = unreadable(room, why);
                    self.sleep.miss(Unloaded::of_container(error.clone()), now);
                    self.scheduler.rooms_mut().fail_load(room, error, now.instant);
                    are_called_loaded &= !called.contains_key(room);
                }
                // The failure does not name its room, so the batch is halved until it has only that one.
                (Err(_), _) => {
                    rooms_max = batch.len() / 2;
                    continue;
                }
            }
            rest = later;
        }
        Ok(are_called_loaded)
    }

    /// Updates the leader's records after the fork has applied a transition.
    fn follow_transition(&mut self, room: &RoomName, transition: &Transition, called: &Called, now: Now) {
        self.planner.touch(Some(room.clone()));
        match transition {
            Transition::Sleep(row) => {
                self.scheduler.rooms_mut().leave(room);
                self.sleep.note_sleep(room, row);
            }
            Transition::Load { row, .. } => {
                if let Some(Some(payer)) = called.get(room) {
                    self.scheduler.charge_load(*payer, row.bytes.len(), now.instant);
                }
                self.sleep.scans.note_wake(room);
                self.scheduler.enter(room, called.contains_key(room), now.instant);
            }
            Transition::Put { .. } => unreachable!("only an import puts rooms"),
        }
    }
}

/// Returns the alarms with which a held room sleeps. It has no plan, but must wake for its work once it is released.
fn alarms_of_held<C: Container>(store: &Store<C>, room: &RoomName, now: Now) -> Alarms {
    let asked = (&[Some(room.clone())][..], true);
    match agendas_since(&**store.container(), store.state(), asked, &[], now.stamps.elapsed).pop() {
        Some(Agenda {
            wake: Ok(wake),
            effects: Ok(effects),
            presence: Ok(None),
            is_ended: Ok(false),
            listing,
            jobs,
        }) if effects.is_empty() && jobs.is_empty() && listing.invalid.is_empty() => alarms(wake.as_ref(), None),
        // This alarm is overdue, so the room is loaded right after its release.
        _ => Alarms { timer: Some(Due { clock: Clock::Elapsed, at_ms: 0 }), ..Alarms::default() },
    }
}

fn row_of(transition: &Transition) -> &Row {
    transition.row().expect("a sleep or a load has a row")
}

/// Returns how many of the first `transitions` go into one batch. The first always does, however large it is.
fn batch_length(transitions: &[(RoomName, Transition)], rooms_max: usize) -> usize {
    let mut length = 0;
    let mut bytes = 0;
    for (_, transition) in transitions.iter().take(rooms_max) {
        if bytes >= BATCH_BYTES {
            break;
        }
        length += 1;
        bytes += row_of(transition).bytes.len();
    }
    length
}
