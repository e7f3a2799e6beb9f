//! A queue in which keys, such as rooms, take turns by the time that they use (start-time fair queueing).

use std::collections::BTreeMap;
use std::hash::Hash;
use std::time::Duration;

use crate::base::lookup::{Lookup, trim};

/// Orders the waiting keys by the time that they were charged. Keys with equal times keep their order of arrival.
///
/// A clock follows the times of the keys that are served. A key that begins to wait counts as having used at least that much,
/// so idle time earns no credit.
pub(crate) struct FairQueue<K> {
    waiting: BTreeMap<(Duration, u64), K>,
    /// The waiting keys, and those that may be ahead of `clock`.
    shares: Lookup<K, KeyUsage>,
    clock: Duration,
    arrivals: u64,
    /// The size of `shares` at which the entries that no longer matter are removed.
    sweep_at: usize,
}

/// The time that one key has used, and its place in the queue.
#[derive(Default)]
struct KeyUsage {
    used: Duration,
    /// Set while the key waits.
    arrival: Option<u64>,
    /// Whether the key began to wait at the time of the clock, and has not finished a turn since.
    is_newcomer: bool,
}

impl<K> Default for FairQueue<K> {
    fn default() -> Self {
        FairQueue { waiting: BTreeMap::new(), shares: Lookup::new(), clock: Duration::ZERO, arrivals: 0, sweep_at: 0 }
    }
}

impl<K: Hash + Eq + Clone> FairQueue<K> {
    /// Iterates over the waiting keys in the order of their turns.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &K> {
        self.waiting.values()
    }

    pub(crate) fn first(&self) -> Option<&K> {
        self.iter().next()
    }

    /// Makes a key wait, or stop waiting. A key that already waits keeps its place.
    pub(crate) fn set_waiting(&mut self, key: &K, is_waiting: bool) {
        if !is_waiting {
            let place = self.shares.get_mut(key).and_then(|share| Some((share.used, share.arrival.take()?)));
            if let Some(place) = place {
                self.waiting.remove(&place);
            }
            return;
        }
        self.sweep();
        let share = self.shares.entry(key.clone()).or_default();
        if share.arrival.is_none() {
            self.arrivals += 1;
            let is_newcomer = share.used <= self.clock;
            *share = KeyUsage { used: share.used.max(self.clock), arrival: Some(self.arrivals), is_newcomer };
            self.waiting.insert((share.used, self.arrivals), key.clone());
        }
    }

    /// Adds to the time that a key has used. If it waits, it moves behind the keys that have used less or as much.
    pub(crate) fn charge(&mut self, key: &K, time: Duration) {
        self.charge_in_advance(key, time);

        // Newcomers go before the keys that are ahead of the clock. An endless series of them would starve those keys,
        // unless their turns moved the clock.
        let share = self.shares.get_mut(key).expect("a key has a share after a charge");
        let mut ahead = self.waiting.range((self.clock, u64::MAX)..);
        if std::mem::take(&mut share.is_newcomer)
            && let Some(((next_ahead, _), _)) = ahead.find(|(_, other)| *other != key)
        {
            let keys = self.waiting.len() as u32 + u32::from(share.arrival.is_none());
            self.clock = (self.clock + time / keys).min(*next_ahead);
        }
    }

    /// Like [`charge`](Self::charge), at the start of a turn whose time is not yet known. A `charge` must follow at its end.
    pub(crate) fn charge_in_advance(&mut self, key: &K, time: Duration) {
        if let Some(((least, _), _)) = self.waiting.first_key_value() {
            self.clock = self.clock.max(*least);
        }
        self.sweep();
        let share = self.shares.entry(key.clone()).or_default();
        let waiting = share.arrival.and_then(|arrival| self.waiting.remove(&(share.used, arrival)));
        // The clock may have passed a key while it waited, which must not count as use.
        let before = if waiting.is_some() { share.used } else { share.used.max(self.clock) };
        share.used = before + time;
        if let Some(key) = waiting {
            self.arrivals += 1;
            self.waiting.insert((share.used, *share.arrival.insert(self.arrivals)), key);
        }
    }

    fn sweep(&mut self) {
        if self.shares.len() < self.sweep_at {
            return;
        }
        // The clock may stand still while each turn goes to a new key, so the idle half that used least is forgotten, too.
        let mut idle: Vec<_> = self.shares.values().filter(|it| it.arrival.is_none()).map(|it| it.used).collect();
        let middle = idle.len() / 2;
        let forgotten = if idle.is_empty() { self.clock } else { self.clock.max(*idle.select_nth_unstable(middle).1) };
        self.shares.retain(|_, share| share.arrival.is_some() || share.used > forgotten);
        self.sweep_at = self.shares.len() * 3 / 2 + 256;
        trim(&mut self.shares);
    }
}

#[cfg(test)]
mod tests {
    use conflux_core::Random;

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn waiting_keys_get_equal_time() {
        for seed in 0..50 {
            let random = &mut Random::new(seed);
            let costs: Vec<_> = (0..2 + random.below(6)).map(|_| MS * (1 + random.below(50) as u32)).collect();
            let mut queue = FairQueue::default();
            let mut used = vec![Duration::ZERO; costs.len()];
            for key in 0..costs.len() {
                queue.set_waiting(&key, true);
            }
            for _ in 0..2000 {
                let key = *queue.first().unwrap();
                used[key] += costs[key];
                queue.charge(&key, costs[key]);
                let spread = *used.iter().max().unwrap() - *used.iter().min().unwrap();
                assert!(spread <= *costs.iter().max().unwrap(), "seed {seed}: {used:?}");
            }
        }
    }

    #[test]
    fn a_new_key_goes_first_but_earns_no_credit() {
        let mut queue = FairQueue::default();
        queue.set_waiting(&"busy", true);
        for _ in 0..100 {
            queue.charge(&"busy", MS);
        }
        queue.set_waiting(&"new", true);
        let turns = [(); 4].map(|()| {
            let key = *queue.first().unwrap();
            queue.charge(&key, MS);
            key
        });
        assert_eq!(turns, ["new", "busy", "new", "busy"]);
    }

    #[test]
    fn a_series_of_new_keys_starves_no_key() {
        for others in [1, 5, 40] {
            let mut queue = FairQueue::default();
            queue.set_waiting(&0, true);
            queue.charge(&0, 10 * MS);
            for key in 1..=others {
                queue.set_waiting(&key, true);
            }

            // Each key leaves after its turn, and a new one arrives.
            let mut turns = 0;
            while let Some(key) = queue.first().copied().filter(|key| *key != 0) {
                queue.charge(&key, MS);
                queue.set_waiting(&key, false);
                queue.set_waiting(&(key + others), true);
                turns += 1;
                assert!(turns <= 12 * (others + 1), "the key still waits beside {others} others");
            }
            assert!(turns >= 10 * others, "the key went first after {turns} turns of {others} others");
        }
    }

    #[test]
    fn leaving_does_not_clear_the_used_time() {
        let mut queue = FairQueue::default();
        queue.set_waiting(&"slow", true);
        queue.charge(&"slow", 100 * MS);
        queue.set_waiting(&"slow", false);
        queue.set_waiting(&"slow", true);
        queue.set_waiting(&"other", true);
        assert_eq!(Vec::from_iter(queue.iter().copied()), ["other", "slow"]);
    }

    #[test]
    fn turns_do_not_depend_on_hash_order() {
        // Each queue has its own hash keys. There are enough keys for many sweeps, and many have equal times.
        let turns = || {
            let random = &mut Random::new(1);
            let mut queue = FairQueue::default();
            Vec::from_iter((0..20_000).map(|_| {
                for _ in 0..2 {
                    queue.set_waiting(&random.below(3000), true);
                }
                let key = *queue.first().unwrap();
                queue.charge(&key, MS * (1 + random.below(5) as u32));
                queue.set_waiting(&key, false);
                key
            }))
        };
        assert!(turns() == turns());
    }

    #[test]
    fn idle_keys_take_bounded_memory() {
        let mut queue = FairQueue::default();
        for key in 0..100_000 {
            queue.set_waiting(&key, true);
            queue.charge(&key, MS * (1 + key % 7));
            queue.set_waiting(&key, false);
        }
        assert!(queue.shares.len() < 2000, "{} keys are kept", queue.shares.len());
    }
}
