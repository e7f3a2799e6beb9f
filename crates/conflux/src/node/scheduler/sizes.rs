//! Decides which rooms to measure, and finds those that are larger than their limit.

use std::time::Duration;

use conflux_core::RoomName;
use tokio::time::Instant;

use super::rooms::{Fill, Rest, Rooms};
use crate::replica::rooms::{WARNING_PERCENT, room_nearly_full, room_too_large};

/// Once `room` effects have brought this fraction of its limit into a room, it is measured before it gets more. Unlike
/// users' calls, they have no rate limit. A sleeping room is measured if its row exceeds this fraction.
const UNMEASURED_FRACTION: usize = 8;

/// A room of at least this size rests after its measurement, so that measuring takes a fixed share of the time. The rest ends
/// early once the room's actions could have filled half of its remaining space.
const LARGE_ROOM: usize = 128 << 10;
const REST_PER_MIB: Duration = Duration::from_secs(1);

/// A room of at least this size blocks the leader while it is measured, and rests even if it is full.
const HUGE_ROOM: usize = 4 << 20;

impl Rooms {
    pub(super) fn has_full(&self) -> bool {
        self.filled.first().is_some_and(|(fill, _)| *fill == Fill::Full)
    }

    pub(super) fn is_full(&self, room: &RoomName) -> bool {
        self.has_full() && self.records.get(room).is_some_and(|record| record.size.fill == Some(Fill::Full))
    }

    /// Like [`is_full`](Self::is_full), also for a sleeping room that has been read.
    pub(crate) fn is_too_large(&self, room: &RoomName) -> bool {
        self.is_full(room)
            || self.sleeper(room).and_then(|it| it.json_bytes).is_some_and(|bytes| bytes > self.bytes_max)
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns the status warning about the fullest room.
    pub(crate) fn size_problem(&self) -> Option<String> {
        let (fill, room) = self.filled.first()?;
        Some(if *fill == Fill::Full { room_too_large } else { room_nearly_full }(room, self.bytes_max))
    }

    /// Returns the size above which a sleeping room's row must be measured.
    pub(crate) fn unmeasured_max(&self) -> usize {
        self.bytes_max / UNMEASURED_FRACTION
    }

    /// Records that an action has changed a room that still exists. `bytes` returns the size of the action.
    pub(crate) fn change(&mut self, room: &RoomName, bytes: impl FnOnce() -> usize) {
        self.touch(room, true);
        if let Some(rest) = &mut self.record(room).size.rest {
            rest.changed += bytes();
        }
        self.enqueue(room, false);
    }

    /// Records that a `room` effect makes a call of this size.
    pub(super) fn receive(&mut self, room: &RoomName, bytes: usize) {
        self.record(room).size.received += bytes;
        self.enqueue(room, false);
    }

    fn enqueue(&mut self, room: &RoomName, is_first: bool) {
        let place = if is_first { -self.counter - 1 } else { self.counter + 1 };
        if *self.record(room).size.place.get_or_insert(place) == place {
            self.counter += 1;
            self.unmeasured.insert(place, room.clone());
        }
    }

    /// Returns whether a room must be measured before the next `room` effect, once it has received `more` bytes.
    pub(crate) fn must_measure(&self, room: &RoomName, more: usize) -> bool {
        let size = self.records.get(room).map(|record| &record.size);
        let huge = size.and_then(|size| size.rest.as_ref()).filter(|rest| rest.bytes >= HUGE_ROOM);
        let space = huge.map_or(0, |rest| self.bytes_max.saturating_sub(rest.bytes));
        size.map_or(0, |size| size.received) + more > space.max(self.unmeasured_max())
    }

    pub(crate) fn has_unmeasured(&self) -> bool {
        !self.unmeasured.is_empty()
    }

    /// Returns up to `most` rooms that changed longest ago and do not rest. Each needs an
    /// [`end_measuring`](Self::end_measuring).
    pub(crate) fn begin_measuring(&mut self, most: usize, now: Instant) -> Vec<RoomName> {
        let bytes_max = self.bytes_max;
        let is_resting = |rest: &Rest| {
            let allowed = match bytes_max.checked_sub(rest.bytes) {
                Some(space) => (space / 2).max(bytes_max / 100),
                None if rest.bytes >= HUGE_ROOM => usize::MAX,
                None => 0,
            };
            now < rest.until && rest.changed < allowed
        };
        let mut rooms = Vec::from_iter(std::iter::from_fn(|| self.unmeasured.pop_first()).take(most).map(|it| it.1));
        rooms.retain(|room| {
            let size = &mut self.record(room).size;
            let rests = size.rest.as_deref().is_some_and(is_resting);
            size.place = None;
            size.measuring = (!rests).then_some(size.received);
            if rests {
                self.enqueue(room, false);
            }
            !rests
        });
        rooms
    }

    /// Takes in a room's size. With `None`, the room was not reached, and is next. The size is ignored if the room has left
    /// the state or has been measured again meanwhile.
    pub(crate) fn end_measuring(&mut self, room: &RoomName, bytes: Option<usize>, now: Instant) {
        let Some(size) = self.records.get_mut(room).map(|record| &mut record.size) else { return };
        let Some(measured) = size.measuring.take() else { return };
        let Some(bytes) = bytes else { return self.enqueue(room, true) };
        let received = size.received - measured;
        self.set_size(room, bytes, now);
        if received > 0 {
            self.record(room).size.received = received;
        }
    }

    /// Records the present size of a room.
    pub(crate) fn set_size(&mut self, room: &RoomName, bytes: usize, now: Instant) {
        let warning = self.bytes_max / 100 * WARNING_PERCENT + self.bytes_max % 100 * WARNING_PERCENT / 100;
        let fill =
            if bytes > self.bytes_max { Some(Fill::Full) } else { (bytes > warning).then_some(Fill::NearlyFull) };
        let until = now + REST_PER_MIB * u32::try_from(bytes >> 10).unwrap_or(u32::MAX) / 1024;
        let size = &mut self.record(room).size;
        size.received = 0;
        size.measuring = None;
        size.rest = (bytes >= LARGE_ROOM).then(|| Box::new(Rest { until, bytes, changed: 0 }));
        if let Some(before) = std::mem::replace(&mut size.fill, fill) {
            self.filled.remove(&(before, room.clone()));
        }
        self.filled.extend(fill.map(|fill| (fill, room.clone())));
        self.tidy(room);
    }
}
