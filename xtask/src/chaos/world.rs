//! State shared by all threads of a run: the nodes, which of them are up, and the highest reported indexes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::client::Client;
use super::random::Random;
use super::record::Life;
use super::weather::Weather;

/// The polling interval.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(super) struct World {
    pub(super) seed: u64,
    pub(super) weather: Weather,
    pub(super) begun: Instant,
    pub(super) slots: Vec<Slot>,
    /// The highest index reported to any client.
    reported: AtomicU64,
    /// Set when clients must stop starting calls and reads.
    over: AtomicBool,
    /// The final index, or 0 until it is known.
    end: AtomicU64,
    /// Set by a signal to end the run immediately.
    interrupted: Arc<AtomicBool>,
}

/// The state of one node across restarts.
pub(super) struct Slot {
    pub(super) name: String,
    pub(super) client: Client,
    /// Counts starts and ends: odd while a process runs.
    life: AtomicU64,
    /// A value of `life`, and the highest index that its process reported.
    floor: Mutex<(u64, u64)>,
    /// Whether the node is a member. Clients only use members.
    member: AtomicBool,
}

impl World {
    pub(super) fn new(seed: u64, weather: Weather, slots: Vec<Slot>, interrupted: Arc<AtomicBool>) -> World {
        let reported = AtomicU64::new(0);
        let end = AtomicU64::new(0);
        let over = AtomicBool::new(false);
        World { seed, weather, begun: Instant::now(), slots, reported, over, end, interrupted }
    }

    pub(super) fn reported(&self) -> u64 {
        self.reported.load(Ordering::SeqCst)
    }

    /// Records that an index was reported to a client.
    pub(super) fn record_reported(&self, index: u64) {
        self.reported.fetch_max(index, Ordering::SeqCst);
    }

    pub(super) fn is_over(&self) -> bool {
        self.over.load(Ordering::SeqCst) || self.is_interrupted()
    }

    pub(super) fn finish(&self) {
        self.over.store(true, Ordering::SeqCst);
    }

    pub(super) fn is_interrupted(&self) -> bool {
        self.interrupted.load(Ordering::SeqCst)
    }

    pub(super) fn end(&self) -> Option<u64> {
        Some(self.end.load(Ordering::SeqCst)).filter(|end| *end > 0)
    }

    pub(super) fn set_end(&self, index: u64) {
        self.end.store(index, Ordering::SeqCst);
    }

    /// The members, up or down.
    pub(super) fn members(&self) -> Vec<usize> {
        (0..self.slots.len()).filter(|at| self.slots[*at].is_member()).collect()
    }

    /// Picks a random member.
    pub(super) fn any(&self, random: &mut Random) -> &Slot {
        &self.slots[*random.pick(&self.members())]
    }

    /// Sleeps. Returns `false` if the run is interrupted first.
    pub(super) fn sleep(&self, duration: Duration) -> bool {
        let until = Instant::now() + duration;
        while !self.is_interrupted() {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return true;
            }
            std::thread::sleep(left.min(POLL_INTERVAL));
        }
        false
    }
}

impl Slot {
    pub(super) fn new(name: &str, client: Client) -> Slot {
        let life = AtomicU64::new(0);
        let member = AtomicBool::new(false);
        Slot { name: name.to_owned(), client, life, floor: Mutex::new((0, 0)), member }
    }

    pub(super) fn is_member(&self) -> bool {
        self.member.load(Ordering::SeqCst)
    }

    pub(super) fn set_member(&self, is: bool) {
        self.member.store(is, Ordering::SeqCst);
    }

    /// Records that a process has started.
    pub(super) fn begin(&self) {
        self.life.fetch_add(1, Ordering::SeqCst);
    }

    /// Records that the process is about to end. From now on, its successor may answer requests.
    pub(super) fn finish(&self) {
        self.life.fetch_add(1, Ordering::SeqCst);
    }

    /// Identifies the running process. Call this before a request and after its response.
    pub(super) fn life(&self) -> u64 {
        self.life.load(Ordering::SeqCst)
    }

    /// Returns the process that answered, if it is the one that was running before the request.
    pub(super) fn same(&self, before: u64) -> Option<Life> {
        (before % 2 == 1 && self.life() == before).then(|| Life { node: self.name.clone(), number: before / 2 + 1 })
    }

    /// Returns the highest index that the process `life` has reported.
    pub(super) fn floor(&self, life: u64) -> u64 {
        let floor = self.floor.lock().unwrap_or_else(PoisonError::into_inner);
        if floor.0 == life { floor.1 } else { 0 }
    }

    /// Records that the process `life` reported an index.
    pub(super) fn raise(&self, life: u64, index: u64) {
        let mut floor = self.floor.lock().unwrap_or_else(PoisonError::into_inner);
        match floor.0.cmp(&life) {
            std::cmp::Ordering::Less => *floor = (life, index),
            std::cmp::Ordering::Equal => floor.1 = floor.1.max(index),
            std::cmp::Ordering::Greater => {}
        }
    }
}
