//! Decides which rooms to measure, and finds those that are larger than their limit.
//!
//! Measuring writes a room whole, so it cannot follow each action. A room that changes joins a queue instead, and the leader
//! measures the rooms of that queue in the background. A room can therefore exceed its limit for a moment.

use std::time::Duration;

use conflux_core::RoomName;
use tokio::time::Instant;

use super::rooms::{Rest, Rooms};
use crate::replica::rooms::{is_near_limit, room_nearly_full, room_too_large};

/// Once `room` effects have brought this fraction of its limit into a room, it is measured before it gets more. Unlike
/// users' calls, they have no rate limit. A sleeping room is measured if its row exceeds this fraction.
const UNMEASURED_FRACTION: usize = 8;

/// A room of at least this size rests after its measurement, so that measuring takes a fixed share of the time. The rest ends
/// early once the room's actions could have filled half of its remaining space.
const LARGE_ROOM: usize = 128 << 10;
const REST_PER_MIB: Duration = Duration::from_secs(1);

/// A room of at least this size blocks the leader while it is measured, and rests even if it is full.
const HUGE_ROOM: usize = 4 << 20;

/// A full room rests this many times as long as the measurement of a user's call has blocked the leader.
const TRIAL_REST_FACTOR: u32 = 10;

impl Rest {
    /// Returns whether the room need not be measured yet. `bytes_max` is the limit of its size.
    fn lasts(&self, bytes_max: usize, now: Instant) -> bool {
        let changes_max = match bytes_max.checked_sub(self.bytes) {
            Some(space) => (space / 2).max(bytes_max / 100),
            None if self.bytes >= HUGE_ROOM => usize::MAX,
            // A full room refuses its users, so an operator's repair must show at once.
            None => 0,
        };
        now < self.until && self.changed < changes_max
    }
}

impl Rooms {
    pub(super) fn has_full(&self) -> bool {
        self.largest_bytes() > self.bytes_max
    }

    pub(super) fn is_full(&self, room: &RoomName) -> bool {
        self.has_full() && self.records.get(room).is_some_and(|record| record.size.bytes > Some(self.bytes_max))
    }

    /// Like [`is_full`](Self::is_full), also for a sleeping room that has been read.
    pub(crate) fn is_too_large(&self, room: &RoomName) -> bool {
        self.is_full(room)
            || self.sleeper(room).and_then(|sleeper| sleeper.json_bytes).is_some_and(|bytes| bytes > self.bytes_max)
    }

    pub(crate) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Returns the status warning about the fullest room.
    pub(crate) fn size_problem(&self) -> Option<String> {
        let (bytes, room) = self.large.last()?;
        if *bytes > self.bytes_max {
            return Some(room_too_large(room, self.bytes_max));
        }
        is_near_limit(*bytes, self.bytes_max).then(|| room_nearly_full(room, self.bytes_max))
    }

    /// Returns the size of the largest room that this leader has measured, or 0 if none has an eighth of the limit.
    pub(crate) fn largest_bytes(&self) -> usize {
        self.large.last().map_or(0, |(bytes, _)| *bytes)
    }

    /// Returns how long until a user's call may be measured in a full room.
    pub(super) fn until_trial(&self, room: &RoomName, now: Instant) -> Duration {
        let trial_at = self.records.get(room).and_then(|record| record.size.trial_at);
        trial_at.map_or(Duration::ZERO, |at| at.saturating_duration_since(now))
    }

    /// Records the size that a room has after a user's call was measured in it, which `took` this long.
    pub(crate) fn end_trial(&mut self, room: &RoomName, bytes: usize, took: Duration, now: Instant) {
        self.set_size(room, bytes, now);
        if bytes > self.bytes_max {
            self.record(room).size.trial_at = Some(now + took * TRIAL_REST_FACTOR);
        }
    }

    /// Returns the size above which a sleeping room's row must be measured.
    pub(crate) fn unmeasured_max(&self) -> usize {
        self.bytes_max / UNMEASURED_FRACTION
    }

    /// Records that an action has changed a room that still exists. `bytes` returns the size of the action.
    pub(crate) fn change(&mut self, room: &RoomName, bytes: impl FnOnce() -> usize) {
        self.sleep_last(room);
        if let Some(rest) = &mut self.record(room).size.rest {
            rest.changed += bytes();
        }
        self.measure_last(room);
    }

    /// Records that a `room` effect makes a call of this size.
    pub(super) fn receive(&mut self, room: &RoomName, bytes: usize) {
        self.record(room).size.received += bytes;
        self.measure_last(room);
    }

    fn measure_first(&mut self, room: &RoomName) {
        self.enqueue(room, -(self.counter + 1));
    }

    fn measure_last(&mut self, room: &RoomName) {
        self.enqueue(room, self.counter + 1);
    }

    /// Adds a room to the unmeasured ones. A room that is among them keeps its position, so frequent changes cannot put off
    /// its measurement.
    fn enqueue(&mut self, room: &RoomName, position: i64) {
        let size = &mut self.record(room).size;
        if size.position.is_some() {
            return;
        }
        size.position = Some(position);
        self.counter += 1;
        let displaced = self.unmeasured.insert(position, room.clone());
        debug_assert!(displaced.is_none(), "each room has its own position");
    }

    /// Returns whether a room must be measured before the next `room` effect, once it has received `more` bytes.
    pub(crate) fn must_measure(&self, room: &RoomName, more: usize) -> bool {
        let size = self.records.get(room).map(|record| &record.size);
        let received = size.map_or(0, |size| size.received) + more;
        // A huge room is measured only once it may be full, because measuring it blocks the leader.
        let huge = size.and_then(|size| size.rest.as_ref()).filter(|rest| rest.bytes >= HUGE_ROOM);
        let known_space = huge.map_or(0, |rest| self.bytes_max.saturating_sub(rest.bytes));
        received > known_space.max(self.unmeasured_max())
    }

    pub(crate) fn has_unmeasured(&self) -> bool {
        !self.unmeasured.is_empty()
    }

    /// Returns up to `most` rooms that changed longest ago and do not rest. Each needs an
    /// [`end_measuring`](Self::end_measuring).
    pub(crate) fn begin_measuring(&mut self, most: usize, now: Instant) -> Vec<RoomName> {
        let bytes_max = self.bytes_max;
        // All candidates are taken first, because the rooms that rest return to the same queue.
        let candidates = Vec::from_iter(std::iter::from_fn(|| self.unmeasured.pop_first()).take(most));
        let mut rooms = Vec::new();
        for (position, room) in candidates {
            let size = &mut self.record(&room).size;
            debug_assert_eq!(size.position, Some(position), "an unmeasured room is indexed under its position");
            size.position = None;
            if size.rest.as_ref().is_some_and(|rest| rest.lasts(bytes_max, now)) {
                size.measuring = None;
                self.measure_last(&room);
            } else {
                size.measuring = Some(size.received);
                rooms.push(room);
            }
        }
        rooms
    }

    /// Takes in a room's size. With `None`, the room was not reached, and is next. The size is ignored if the room has left
    /// the state or has been measured again meanwhile.
    pub(crate) fn end_measuring(&mut self, room: &RoomName, bytes: Option<usize>, now: Instant) {
        let Some(size) = self.records.get_mut(room).map(|record| &mut record.size) else { return };
        let Some(received_before) = size.measuring.take() else { return };
        let Some(bytes) = bytes else {
            self.measure_first(room);
            return;
        };
        // The measurement was of a copy, which lacks the calls that have arrived since.
        let received_since = size.received - received_before;
        self.set_size(room, bytes, now);
        if received_since > 0 {
            self.record(room).size.received = received_since;
        }
    }

    /// Records the present size of a room.
    pub(crate) fn set_size(&mut self, room: &RoomName, bytes: usize, now: Instant) {
        let notable = (bytes > self.unmeasured_max()).then_some(bytes);
        let kibibytes = u32::try_from(bytes >> 10).unwrap_or(u32::MAX);
        let rest = Rest { until: now + REST_PER_MIB * kibibytes / 1024, bytes, changed: 0 };

        let size = &mut self.record(room).size;
        size.received = 0;
        size.measuring = None;
        size.rest = (bytes >= LARGE_ROOM).then(|| Box::new(rest));
        if notable.is_none() {
            size.trial_at = None;
        }
        if let Some(before) = std::mem::replace(&mut size.bytes, notable) {
            let was_indexed = self.large.remove(&(before, room.clone()));
            debug_assert!(was_indexed, "a large room is indexed under its size");
        }
        self.large.extend(notable.map(|bytes| (bytes, room.clone())));
        self.tidy(room);
    }
}
