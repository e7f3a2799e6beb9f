//! Decides whether a signal is passed on at once, or waits to share its round, its message and its update with others.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::signals::values::Room;

/// The signals of a crowded room are checked at this interval. Their values go to the other nodes when a round of checks ends.
pub(crate) const SIGNAL_CHECK_PAUSE: Duration = Duration::from_millis(4);

/// The pages in a crowded room get its signals at this interval. An update for each signal would cost four times as much.
pub(crate) const SIGNAL_PAUSE: Duration = Duration::from_millis(20);

/// A room is crowded if its signals come more often than this. Waiting saves nothing unless another one follows soon.
const ROOM_INTERVAL: Duration = Duration::from_millis(25);

/// All rooms are crowded if the node's signals come more often than this.
const NODE_INTERVAL: Duration = Duration::from_micros(250);

/// Signals may be ahead of their intervals by this much. A crowd also ends within this time.
const BURST: Duration = Duration::from_millis(100);

/// The recent signals, as the times at which their intervals end.
#[derive(Default)]
pub(super) struct SignalRate {
    node: Option<Instant>,
    rooms: BTreeMap<Room, Instant>,
    /// When the rooms without recent signals were last removed.
    swept_at: Option<Instant>,
}

impl SignalRate {
    /// Counts a signal that has arrived from a page, from the application or from another node.
    pub(super) fn count(&mut self, room: &Room, now: Instant) {
        let later = |end: Instant, interval| (end.max(now) + interval).min(now + 2 * BURST);
        if self.swept_at.is_none_or(|at| now > at + 2 * BURST) {
            self.swept_at = Some(now);
            self.rooms.retain(|_, end| *end > now);
        }
        let node = *self.node.insert(later(self.node.unwrap_or(now), NODE_INTERVAL));
        match self.rooms.get_mut(room) {
            Some(end) => *end = later(*end, ROOM_INTERVAL),
            // A crowded node remembers no further rooms, which bounds their number.
            None if node > now + BURST => {}
            None => drop(self.rooms.insert(room.clone(), now + ROOM_INTERVAL)),
        }
    }

    pub(super) fn is_crowded(&self, room: &Room, now: Instant) -> bool {
        self.node.iter().chain(self.rooms.get(room)).any(|end| *end > now + BURST)
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::{Random, RoomName};

    use super::*;

    fn room(nth: u64) -> Room {
        RoomName::new(&format!("r{nth}")).ok()
    }

    /// Sends signals to random rooms for ten seconds. Returns the percentage that has waited, and the time afterwards.
    fn send(pace: &mut SignalRate, rooms: u64, per_second: u64, mut now: Instant) -> (u64, Instant) {
        let mut random = Random::new(rooms);
        let mut waited = 0;
        for _ in 0..10 * per_second {
            now += Duration::from_nanos(random.below(2_000_000_000 / per_second));
            let room = room(random.below(rooms));
            pace.count(&room, now);
            waited += u64::from(pace.is_crowded(&room, now));
        }
        (10 * waited / per_second, now)
    }

    #[test]
    fn only_dense_signals_wait() {
        let waiting = |rooms, per_second| send(&mut SignalRate::default(), rooms, per_second, Instant::now()).0;
        assert_eq!(waiting(100, 1000), 0);
        assert!(waiting(100, 2000) < 5);
        assert!(waiting(10, 2000) > 95);
        assert!(waiting(10_000, 20_000) > 95);
    }

    #[test]
    fn a_crowd_stays_in_its_room_and_ends() {
        let mut pace = SignalRate::default();
        let (_, now) = send(&mut pace, 1, 1000, Instant::now());
        assert!(pace.is_crowded(&room(0), now) && !pace.is_crowded(&room(1), now));
        assert!(!pace.is_crowded(&room(0), now + BURST));
    }

    #[test]
    fn signals_to_new_rooms_take_bounded_memory() {
        let mut pace = SignalRate::default();
        send(&mut pace, u64::MAX, 20_000, Instant::now());
        assert!(pace.rooms.len() < 2000, "{}", pace.rooms.len());
    }
}
