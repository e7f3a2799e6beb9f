//! Orders the rooms that are awake by their last use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::RoomName;
use tokio::time::Instant;

#[derive(Clone, Copy)]
struct Use {
    order: i64,
    /// If the room could not sleep: when to try again.
    held_until: Option<Instant>,
}

#[derive(Default)]
pub(super) struct Awake {
    uses: BTreeMap<RoomName, Use>,
    /// The rooms that may be able to sleep, least recently used first.
    queue: BTreeMap<i64, RoomName>,
    held: BTreeSet<(Instant, RoomName)>,
    counter: i64,
}

impl Awake {
    pub(super) fn forget(&mut self, room: &RoomName) {
        let Some(Use { order, held_until }) = self.uses.remove(room) else { return };
        self.queue.remove(&order);
        held_until.map(|until| self.held.remove(&(until, room.clone())));
    }

    /// Records a use. Without `is_recent`, the room becomes the next to sleep.
    pub(super) fn touch(&mut self, room: &RoomName, is_recent: bool) {
        self.counter += 1;
        let order = if is_recent { self.counter } else { -self.counter };
        match self.uses.get_mut(room) {
            Some(last) => {
                self.queue.remove(&last.order);
                last.held_until.take().map(|until| self.held.remove(&(until, room.clone())));
                last.order = order;
            }
            None => drop(self.uses.insert(room.clone(), Use { order, held_until: None })),
        }
        self.queue.insert(order, room.clone());
    }

    /// Adds the rooms that are not known yet.
    pub(super) fn include(&mut self, rooms: &[RoomName]) {
        for room in rooms {
            if !self.uses.contains_key(room) {
                self.touch(room, false);
            }
        }
    }

    /// Takes a room out of the order until the given time, or its next use.
    pub(super) fn hold(&mut self, room: &RoomName, until: Instant) {
        let Some(last) = self.uses.get_mut(room).filter(|last| last.held_until.is_none()) else { return };
        self.queue.remove(&last.order);
        last.held_until = Some(until);
        self.held.insert((until, room.clone()));
    }

    /// Returns the `most` least recently used rooms that are not held.
    pub(super) fn oldest(&mut self, most: usize, now: Instant) -> Vec<RoomName> {
        while self.held.first().is_some_and(|(until, _)| *until <= now)
            && let Some((_, room)) = self.held.pop_first()
            && let Some(last) = self.uses.get_mut(&room)
        {
            last.held_until = None;
            self.queue.insert(last.order, room);
        }
        self.queue.values().take(most).cloned().collect()
    }

    /// Returns the number of rooms that could not sleep.
    pub(super) fn held(&self) -> usize {
        self.held.len()
    }

    /// Returns how long until [`oldest`](Self::oldest) has a room.
    pub(super) fn until_any(&self, now: Instant) -> Option<Duration> {
        let held = self.held.first().map(|(until, _)| until.saturating_duration_since(now));
        if self.queue.is_empty() { held } else { Some(Duration::ZERO) }
    }
}
