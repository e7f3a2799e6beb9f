//! Flow control for one socket.
//!
//! The buffers between a node and a page can hold minutes of updates, so a completed write proves nothing. A page answers
//! each `ping` after it has handled the messages before it. The node puts pings between its updates, and stops while too
//! many are unanswered. A page that keeps up confirms only every 16th update, because a `pong` costs as much as an update.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The most updates between two pings.
const STRIDE_MAX: usize = 16;
/// An update counts as one more for each this many bytes.
const BYTES_PER_UPDATE: usize = 512;
/// A `pong` is late if it takes this much longer than the fastest one.
const LATE: Duration = Duration::from_millis(50);
/// A late page counts as slow once this many updates have queued up.
const QUEUED_MAX: u64 = 4;

/// The bounds of the number of unconfirmed parts of a large message. It grows while they wait less than `PART_DELAY`.
const PARTS: (usize, usize) = (3, 64);
const PART_DELAY: Duration = Duration::from_millis(500);

pub(super) struct FlowControl {
    /// The unanswered pings, each with its time and the number of updates before it.
    pings: VecDeque<(Instant, u64)>,
    updates: u64,
    /// The number of updates that the page has handled.
    confirmed: u64,
    /// The weight of the updates since the last ping.
    unmarked: usize,
    /// The weight after which a ping follows. It is 1 for a slow page, which confirms each update before the next.
    stride: usize,
    parts_max: usize,
    fastest: Duration,
}

impl FlowControl {
    pub(super) fn new() -> FlowControl {
        FlowControl {
            pings: VecDeque::new(),
            updates: 0,
            confirmed: 0,
            unmarked: 0,
            stride: 1,
            parts_max: PARTS.0,
            fastest: Duration::MAX,
        }
    }

    pub(super) fn admits_update(&self) -> bool {
        // A ping without updates before it is only a sign of life, and delays nothing.
        self.pings.iter().filter(|(_, updates)| *updates > self.confirmed).count() < self.stride.min(2)
    }

    pub(super) fn admits_part(&self) -> bool {
        self.pings.len() < self.parts_max
    }

    pub(super) fn awaits_pong(&self) -> bool {
        !self.pings.is_empty()
    }

    /// Returns whether the page has stopped answering, although it may still send other messages.
    pub(super) fn is_abandoned(&self) -> bool {
        self.pings.len() > 4 * PARTS.1
    }

    /// Counts an update, and returns whether a ping must follow it.
    pub(super) fn add_update(&mut self, bytes: usize) -> bool {
        self.updates += 1;
        self.unmarked += 1 + bytes / BYTES_PER_UPDATE;
        self.unmarked >= self.stride
    }

    /// Takes in the number of updates that a page had got when it made a call. A page that has all needs no ping for them.
    pub(super) fn add_taken(&mut self, taken: u64) {
        if taken == self.updates {
            self.unmarked = 0;
        }
    }

    pub(super) fn add_ping(&mut self, now: Instant) {
        self.pings.reserve_exact(1);
        self.pings.push_back((now, self.updates));
        self.unmarked = 0;
    }

    /// Counts a `pong`, and returns whether it was expected. `is_behind` says that a newer state waits for it.
    pub(super) fn add_pong(&mut self, now: Instant, is_behind: bool) -> bool {
        let Some((sent, updates)) = self.pings.pop_front() else { return false };
        if self.pings.is_empty() {
            self.pings = VecDeque::new();
        }
        self.fastest = self.fastest.min(now - sent);
        let delay = now - sent - self.fastest;
        if std::mem::replace(&mut self.confirmed, updates) < updates {
            let is_slow = delay > LATE && (is_behind || self.updates - updates >= QUEUED_MAX);
            self.stride = if is_slow { 1 } else { (self.stride * 2).min(STRIDE_MAX) };
        }
        let parts = if delay > PART_DELAY { self.parts_max - 1 } else { self.parts_max + 1 };
        self.parts_max = parts.clamp(PARTS.0, PARTS.1);
        true
    }

    /// Starts a large message. Small ones have said nothing about the link's capacity.
    pub(super) fn begin_parts(&mut self) {
        self.parts_max = PARTS.0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a page for a minute, in steps of 1 ms. Returns the numbers of updates and pings, and the greatest age of a
    /// state that the page began to handle in the second half.
    fn run(change_ms: u64, one_way_ms: u64, handling_ms: impl Fn(u64) -> u64) -> (u64, u64, u64) {
        let mut pace = FlowControl::new();
        let start = Instant::now();
        let mut pongs = VecDeque::from([2 * one_way_ms]);
        let mut free_at = 0;
        let mut is_behind = false;
        let mut pings = 0;
        let mut age_max = 0;
        pace.add_ping(start);
        for ms in 0..60_000 {
            let now = start + Duration::from_millis(ms);
            while pongs.pop_front_if(|at| *at <= ms).is_some() {
                assert!(pace.add_pong(now, is_behind));
            }
            is_behind |= ms % change_ms == 0;
            if pace.admits_update() && std::mem::take(&mut is_behind) {
                let begun = free_at.max(ms + one_way_ms);
                free_at = begun + handling_ms(ms);
                age_max = if ms > 30_000 { age_max.max(begun - ms) } else { 0 };
                if pace.add_update(100) {
                    pace.add_ping(now);
                    pongs.push_back(free_at + one_way_ms);
                    pings += 1;
                }
            }
        }
        (pace.updates, pings, age_max)
    }

    #[test]
    fn only_a_call_that_has_all_updates_spares_the_ping() {
        for (lag, needs_ping) in [(0, false), (1, true)] {
            let mut pace = FlowControl { stride: 4, ..FlowControl::new() };
            let is_pinged = (1..100).any(|updates| {
                let is_due = pace.add_update(100);
                pace.add_taken(updates - lag);
                is_due
            });
            assert_eq!(is_pinged, needs_ping);
        }
    }

    #[test]
    fn a_fast_page_gets_every_state_at_any_distance() {
        for one_way_ms in [1, 40, 150] {
            let (updates, pings, _) = run(50, one_way_ms, |_| 2);
            assert!(updates > 1180 && pings < 85, "{updates} updates and {pings} pings at {one_way_ms} ms");
        }
    }

    #[test]
    fn no_update_queues_up_for_a_slow_page() {
        for (change_ms, handling_ms, slow_from) in [(50, 200, 0), (50, 200, 10_000), (5, 80, 10_000), (300, 1000, 0)] {
            for one_way_ms in [1, 150] {
                let (_, _, age) = run(change_ms, one_way_ms, |ms| if ms < slow_from { 1 } else { handling_ms });
                assert_eq!(age, one_way_ms, "a change every {change_ms} ms, handled in {handling_ms} ms");
            }
        }
    }
}
