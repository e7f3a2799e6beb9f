//! Chooses the next attempt among the effects of one kind: rooms take turns by the time that their attempts take.
//!
//! An attempt can last long, so a fair order is not enough. Some places are kept free for rooms that have no attempt in
//! progress, and whose last one did not fail.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::RoomName;
use tokio::time::Instant;

use crate::base::fair::FairQueue;

/// Identifies an effect in the queue. A later effect has a higher ticket.
pub(crate) type Ticket = u64;

type Room = Option<RoomName>;

/// A room is charged this much when an attempt begins, so that it cannot take all places before the first one ends.
const ADVANCE: Duration = Duration::from_millis(1);

/// The place that an attempt occupies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AttemptSlot {
    /// Any room may take it.
    Shared,
    /// Only a room without attempts in progress and without a recent failure may take it.
    Reserved,
}

/// A number of attempts, and how many of them are in shared places.
#[derive(Clone, Copy, Default)]
pub(super) struct Occupancy {
    pub(super) all: usize,
    pub(super) shared: usize,
}

impl Occupancy {
    /// Returns the number of places of each sort. One room gets at most three quarters of `all`.
    pub(super) fn limit(all: usize, has_rooms: bool) -> Occupancy {
        Occupancy { all, shared: if has_rooms { all.saturating_sub(1 + all.div_ceil(4)).max(1) } else { all } }
    }

    pub(super) fn add(&mut self, place: AttemptSlot) {
        self.all += 1;
        self.shared += usize::from(place == AttemptSlot::Shared);
    }

    pub(super) fn remove(&mut self, place: AttemptSlot) {
        self.all -= 1;
        self.shared -= usize::from(place == AttemptSlot::Shared);
    }

    pub(super) fn max(self, other: Occupancy) -> Occupancy {
        Occupancy { all: self.all.max(other.all), shared: self.shared.max(other.shared) }
    }
}

/// The effects of one room that are due.
#[derive(Default)]
struct DueEffects {
    first_attempts: BTreeSet<Ticket>,
    retries: BTreeSet<(Instant, Ticket)>,
    /// First attempts and retries alternate.
    was_retry_last: bool,
    /// The number of open effects, including those that are not due.
    open: usize,
    running: usize,
    has_failed: bool,
}

/// The order in which the rooms start their due effects.
#[derive(Default)]
pub(super) struct EffectTurns {
    rooms: BTreeMap<Room, DueEffects>,
    /// The rooms with a due effect, by the [`AttemptSlot`] that they may take.
    queues: [FairQueue<Room>; 2],
    /// The two queues alternate.
    was_reserved_last: bool,
}

impl EffectTurns {
    fn change<R>(&mut self, room: &Room, change: impl FnOnce(&mut DueEffects) -> R) -> R {
        let due = self.rooms.entry(room.clone()).or_default();
        let result = change(due);
        let is_waiting = !due.first_attempts.is_empty() || !due.retries.is_empty();
        let is_quiet = due.running == 0 && !due.has_failed;
        self.queues[AttemptSlot::Reserved as usize].set_waiting(room, is_waiting && is_quiet);
        self.queues[AttemptSlot::Shared as usize].set_waiting(room, is_waiting && !is_quiet);
        if due.open == 0 && due.running == 0 {
            self.rooms.remove(room);
        }
        result
    }

    /// Adds an effect whose first attempt is due.
    pub(super) fn open(&mut self, room: &Room, ticket: Ticket) {
        self.change(room, |due| {
            due.open += 1;
            due.first_attempts.insert(ticket);
        });
    }

    /// Records that the retry of an open effect has been due `since` that time.
    pub(super) fn retry(&mut self, room: &Room, ticket: Ticket, since: Instant) {
        self.change(room, |due| due.retries.insert((since, ticket)));
    }

    /// Removes an effect. `retry_at` is the time of its latest retry.
    pub(super) fn close(&mut self, room: &Room, ticket: Ticket, retry_at: Instant) {
        self.change(room, |due| {
            due.open -= 1;
            due.first_attempts.remove(&ticket);
            due.retries.remove(&(retry_at, ticket));
        });
    }

    pub(super) fn has_due(&self) -> bool {
        self.queues.iter().any(|queue| queue.first().is_some())
    }

    /// Takes the effect whose turn it is, if a place is free for it.
    pub(super) fn begin(&mut self, taken: Occupancy, running_max: usize) -> Option<(Ticket, AttemptSlot)> {
        let mut places = [AttemptSlot::Reserved, AttemptSlot::Shared];
        places.rotate_left(usize::from(self.was_reserved_last));
        let (place, room) = places.into_iter().find_map(|place| {
            let room = self.queues[place as usize].first()?;
            let limit = Occupancy::limit(running_max, room.is_some());
            let is_free = taken.all < limit.all && (place == AttemptSlot::Reserved || taken.shared < limit.shared);
            is_free.then(|| (place, room.clone()))
        })?;
        self.was_reserved_last = place == AttemptSlot::Reserved;
        self.queues[place as usize].charge_in_advance(&room, ADVANCE);
        let ticket = self.change(&room, |due| {
            due.running += 1;
            due.was_retry_last = !due.retries.is_empty() && (due.first_attempts.is_empty() || !due.was_retry_last);
            match due.was_retry_last {
                true => due.retries.pop_first().map(|(_, ticket)| ticket),
                false => due.first_attempts.pop_first(),
            }
        });
        Some((ticket.expect("a waiting room has a due effect"), place))
    }

    /// Records the end of an attempt. `has_failed` is set if it will be retried.
    pub(super) fn end(&mut self, room: &Room, place: AttemptSlot, took: Duration, has_failed: bool) {
        self.queues[place as usize].charge(room, took);
        self.change(room, |due| (due.running, due.has_failed) = (due.running - 1, has_failed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn room(ticket: Ticket) -> Room {
        Some(RoomName::new(&ticket.to_string()).unwrap())
    }

    #[test]
    fn a_series_of_new_rooms_does_not_starve_a_room_whose_attempt_was_slow() {
        let slow = Some(RoomName::new("slow").unwrap());
        let mut turns = EffectTurns::default();
        let begin = |turns: &mut EffectTurns| turns.begin(Occupancy::default(), 8).unwrap();
        turns.open(&slow, 0);
        turns.open(&slow, 1);
        let (_, slot) = begin(&mut turns);
        turns.end(&slow, slot, Duration::from_secs(1), false);

        // Each new room has one effect that takes a tenth of that time, and three of those rooms always wait.
        for ticket in 2..5 {
            turns.open(&room(ticket), ticket);
        }
        let mut attempts = 0;
        while let (ticket @ 2.., slot) = begin(&mut turns) {
            turns.end(&room(ticket), slot, Duration::from_millis(100), false);
            turns.close(&room(ticket), ticket, Instant::now());
            turns.open(&room(ticket + 3), ticket + 3);
            attempts += 1;
            assert!(attempts <= 50, "the slow room still waits");
        }
        assert!(attempts >= 30, "the slow room went first after {attempts} attempts");
    }
}
