//! Network fault injection: partitions, cuts, loss, duplication and delay.
//!
//! [`Weather`] decides which faults the memory channel applies. The caller passes in the time, and all randomness comes
//! from a seed, so the same sends with the same seed produce the same faults.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::Random;
use tokio::time::Instant;

use super::Name;

/// Random faults applied to each message between two different nodes.
///
/// A link always preserves order: a duplicate directly follows its original, and a message with a short delay waits for
/// the previous message.
#[derive(Clone, Debug, PartialEq)]
pub struct Faults {
    /// The probability, 0 to 1, that a message is lost.
    pub loss: f64,
    /// The probability, 0 to 1, that a message that is not lost is delivered twice.
    pub duplicate: f64,
    /// The probability, 0 to 1, that one bit of a message is flipped. This violates the channel contract, and the
    /// receiver must detect it.
    pub corrupt: f64,
    /// The delay of a message, drawn uniformly from this range. If the range is empty, the delay is always `start`.
    pub delay: Range<Duration>,
}

impl Default for Faults {
    /// No faults.
    fn default() -> Self {
        Faults { loss: 0.0, duplicate: 0.0, corrupt: 0.0, delay: Duration::ZERO..Duration::ZERO }
    }
}

impl Faults {
    pub(super) fn assert_valid(&self) {
        for (name, probability) in [("loss", self.loss), ("duplicate", self.duplicate), ("corrupt", self.corrupt)] {
            assert!((0.0..=1.0).contains(&probability), "Faults::{name} must be 0 to 1, but got {probability}");
        }
    }

    pub(super) fn delays(&self) -> bool {
        !self.delay.start.is_zero() || self.delay.start < self.delay.end
    }

    fn delay(&self, random: &mut Random) -> Duration {
        let spread = self.delay.end.saturating_sub(self.delay.start);
        if spread.is_zero() {
            return self.delay.start;
        }
        // Microseconds are finer than any timer used here, and 64 bits of them outlast any test.
        let micros = u64::try_from(spread.as_micros()).unwrap_or(u64::MAX).max(1);
        self.delay.start + Duration::from_micros(random.below(micros))
    }
}

/// The number of messages affected by each fault so far. Shows whether a configured fault has actually occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts {
    /// Messages lost to a partition or a one-way cut.
    pub blocked: u64,
    /// Messages lost at random.
    pub lost: u64,
    /// Messages delivered twice.
    pub duplicated: u64,
    /// Messages delivered with a bit flipped.
    pub corrupted: u64,
    /// Messages scheduled for later delivery.
    pub delayed: u64,
    /// Messages delayed by `MemoryChannel::slow`.
    pub slowed: u64,
    /// Messages dropped in flight by `MemoryChannel::reset`.
    pub reset: u64,
}

impl FaultCounts {
    fn and(self, other: FaultCounts) -> FaultCounts {
        FaultCounts {
            blocked: self.blocked + other.blocked,
            lost: self.lost + other.lost,
            duplicated: self.duplicated + other.duplicated,
            corrupted: self.corrupted + other.corrupted,
            delayed: self.delayed + other.delayed,
            slowed: self.slowed + other.slowed,
            reset: self.reset + other.reset,
        }
    }
}

/// The simulated network: the faults configured on each link, and the delayed messages in flight.
pub(super) struct Weather {
    seed: u64,
    pub(super) faults: Faults,
    /// For each node, the sides of the partition that it is on. Unlisted nodes form one more side.
    groups: BTreeMap<Name, BTreeSet<usize>>,
    /// One-way cuts, as (from, to).
    pub(super) cuts: BTreeSet<(Name, Name)>,
    /// Extra delay, keyed by (from, to).
    pub(super) slow: BTreeMap<(Name, Name), Duration>,
    /// Bandwidth limits in bytes per second, keyed by (from, to).
    pub(super) narrow: BTreeMap<(Name, Name), u64>,
    /// The state of each link, keyed by (from, to). The link's first message through `send` creates the entry.
    links: BTreeMap<(Name, Name), SimulatedLink>,
    /// The delayed messages, ordered by due time, then by send order.
    flights: BTreeMap<(Instant, u64), DelayedMessage>,
    flights_begun: u64,
}

/// The state of one direction between two nodes.
struct SimulatedLink {
    random: Random,
    /// The due time of the latest message put in flight. No later message is due before it.
    last_due: Option<Instant>,
    /// On a bandwidth-limited link, the time at which the latest message finishes transmitting.
    free_at: Option<Instant>,
    /// How many of this link's messages are in `Weather::flights`.
    flying: usize,
    counts: FaultCounts,
}

/// A message on its way through the simulated network.
#[derive(Clone)]
pub(super) struct DelayedMessage {
    pub(super) from: Name,
    pub(super) to: Name,
    /// The id that the recipient got when it attached to the channel. If it has detached and attached again since, it
    /// does not receive this message.
    pub(super) attachment: u64,
    pub(super) frame: Bytes,
}

/// The outcome of a send. Both counts are zero if the message is lost.
pub(super) struct Sent {
    pub(super) frame: Bytes,
    /// The number of copies to deliver now.
    pub(super) at_once: usize,
    /// The number of copies that arrive later.
    pub(super) under_way: usize,
}

/// Decrements the in-flight count of a delayed message's link, and returns the link's fault counts.
fn landed<'a>(links: &'a mut BTreeMap<(Name, Name), SimulatedLink>, flight: &DelayedMessage) -> &'a mut FaultCounts {
    let link = links.get_mut(&(flight.from.clone(), flight.to.clone()));
    let link = link.expect("a flight's link was made when it was sent");
    link.flying -= 1;
    &mut link.counts
}

impl Weather {
    pub(super) fn new(seed: u64) -> Self {
        Weather {
            seed,
            faults: Faults::default(),
            groups: BTreeMap::new(),
            cuts: BTreeSet::new(),
            slow: BTreeMap::new(),
            narrow: BTreeMap::new(),
            links: BTreeMap::new(),
            flights: BTreeMap::new(),
            flights_begun: 0,
        }
    }

    /// Whether no fault is active and nothing is in flight, so that every message can be delivered immediately.
    pub(super) fn is_calm(&self) -> bool {
        self.faults == Faults::default()
            && self.groups.is_empty()
            && self.cuts.is_empty()
            && self.slow.is_empty()
            && self.narrow.is_empty()
            && self.flights.is_empty()
    }

    pub(super) fn counts(&self) -> FaultCounts {
        self.links.values().fold(FaultCounts::default(), |all, link| all.and(link.counts))
    }

    pub(super) fn counts_between(&self, from: &Name, to: &Name) -> FaultCounts {
        self.links.get(&(from.clone(), to.clone())).map(|link| link.counts).unwrap_or_default()
    }

    pub(super) fn partition<N: AsRef<str>>(&mut self, groups: &[&[N]]) {
        self.groups.clear();
        for (number, group) in groups.iter().enumerate() {
            for name in *group {
                self.groups.entry(name.as_ref().into()).or_default().insert(number);
            }
        }
    }

    pub(super) fn reset(&mut self, one: &Name, other: &Name) {
        let between = |flight: &DelayedMessage| {
            (&flight.from == one && &flight.to == other) || (&flight.from == other && &flight.to == one)
        };
        let links = &mut self.links;
        self.flights.retain(|_, flight| {
            let lost = between(flight);
            if lost {
                landed(links, flight).reset += 1;
            }
            !lost
        });
        // Lost messages must not delay later ones.
        for between in [(one.clone(), other.clone()), (other.clone(), one.clone())] {
            if let Some(link) = self.links.get_mut(&between) {
                link.free_at = None;
                link.last_due = link.last_due.filter(|_| link.flying > 0);
            }
        }
    }

    pub(super) fn heal(&mut self) {
        self.groups.clear();
        self.cuts.clear();
        self.slow.clear();
        self.narrow.clear();
    }

    /// Whether a partition or a cut separates two nodes. A node can always reach itself.
    pub(super) fn blocks(&self, from: &Name, to: &Name) -> bool {
        if from == to {
            return false;
        }
        let partitioned = match (self.groups.get(from), self.groups.get(to)) {
            (None, None) => false,
            (Some(from), Some(to)) => from.is_disjoint(to),
            _ => true,
        };
        partitioned || self.cuts.contains(&(from.clone(), to.clone()))
    }

    /// Applies the faults to a message as it is sent.
    pub(super) fn send(&mut self, mut flight: DelayedMessage, now: Instant) -> Sent {
        if flight.from == flight.to {
            return Sent { frame: flight.frame, at_once: 1, under_way: 0 };
        }
        let between = (flight.from.clone(), flight.to.clone());
        let slow = self.slow.get(&between).copied().unwrap_or_default();
        let narrow = self.narrow.get(&between).copied();
        let blocked = self.blocks(&flight.from, &flight.to);
        let seed = self.seed;
        let link = self.links.entry(between).or_insert_with(|| SimulatedLink {
            random: link_random(seed, &flight.from, &flight.to),
            last_due: None,
            free_at: None,
            flying: 0,
            counts: FaultCounts::default(),
        });
        let counts = &mut link.counts;
        if blocked {
            counts.blocked += 1;
            return Sent { frame: flight.frame, at_once: 0, under_way: 0 };
        }
        if happens(&mut link.random, self.faults.loss) {
            counts.lost += 1;
            return Sent { frame: flight.frame, at_once: 0, under_way: 0 };
        }
        if happens(&mut link.random, self.faults.corrupt) && !flight.frame.is_empty() {
            let mut bytes = flight.frame.to_vec();
            let bit = link.random.below(8 * bytes.len() as u64);
            bytes[(bit / 8) as usize] ^= 1 << (bit % 8);
            flight.frame = bytes.into();
            counts.corrupted += 1;
        }
        let copies = if happens(&mut link.random, self.faults.duplicate) { 2 } else { 1 };
        counts.duplicated += copies - 1;
        let mut at_once = 0;
        let mut under_way = 0;
        for _ in 0..copies {
            let left = narrow.map_or(now, |bytes_per_second| {
                let takes = Duration::from_secs_f64(flight.frame.len() as f64 / bytes_per_second as f64);
                let left = link.free_at.map_or(now, |free| free.max(now)) + takes;
                link.free_at = Some(left);
                left
            });
            let due = left + slow + self.faults.delay(&mut link.random);
            if due == now && link.flying == 0 {
                at_once += 1;
                continue;
            }
            counts.delayed += u64::from(due > now);
            counts.slowed += u64::from(!slow.is_zero());
            let due = link.last_due.map_or(due, |last| last.max(due));
            link.last_due = Some(due);
            link.flying += 1;
            self.flights.insert((due, self.flights_begun), flight.clone());
            self.flights_begun += 1;
            under_way += 1;
        }
        Sent { frame: flight.frame, at_once, under_way }
    }

    /// Takes the next message that is due, dropping those that a partition or a cut now blocks.
    pub(super) fn land(&mut self, now: Instant) -> Option<DelayedMessage> {
        loop {
            let next = self.flights.first_entry().filter(|next| next.key().0 <= now)?;
            let flight = next.remove();
            let blocked = self.blocks(&flight.from, &flight.to);
            let counts = landed(&mut self.links, &flight);
            if !blocked {
                return Some(flight);
            }
            counts.blocked += 1;
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.flights.first_key_value().map(|((due, _), _)| *due)
    }
}

/// Creates the random number generator of one link. Each link has its own, so that its faults do not depend on how its
/// traffic interleaves with that of other links.
fn link_random(seed: u64, from: &str, to: &str) -> Random {
    // FNV-1a over "from 0xff to". The byte 0xff never occurs in UTF-8, so different pairs give different inputs.
    let bytes = from.bytes().chain([0xff]).chain(to.bytes());
    let hash = bytes
        .fold(0xcbf2_9ce4_8422_2325, |hash: u64, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3));
    Random::new(Random::new(seed).next_u64() ^ hash)
}

/// Returns `true` with the given probability. Zero draws no random number, so a disabled fault does not affect the
/// other faults.
fn happens(random: &mut Random, probability: f64) -> bool {
    probability > 0.0 && random.unit() < probability
}
