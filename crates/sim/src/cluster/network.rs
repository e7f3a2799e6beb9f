//! The active network faults. Each is added and removed independently.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux::MemoryChannel;
use conflux::channel::Faults;

use crate::base::names::{NODES_MAX, name};

/// A network fault.
#[derive(Clone, Debug)]
pub(crate) enum Between {
    /// Only nodes in the same group can communicate. If several partitions are active, the latest applies.
    Partitioned(Vec<Vec<&'static str>>),
    /// Messages from the first node to the second are dropped.
    Cut(&'static str, &'static str),
    /// Messages from the first node to the second are delayed by this much.
    Slow(&'static str, &'static str, Duration),
    /// Random loss, duplication, corruption or delay on all links. If several are active, the worst of each rate
    /// applies.
    Rain(Faults),
}

impl Between {
    /// Returns the affected links as (sender, receiver) pairs, or none for a fault that affects all links.
    pub(crate) fn links(&self) -> Vec<(&'static str, &'static str)> {
        match self {
            Between::Cut(from, to) | Between::Slow(from, to, _) => vec![(*from, *to)],
            Between::Partitioned(groups) => {
                let all: BTreeSet<&'static str> = groups.iter().flatten().copied().collect();
                let together = |one: &'static str, other: &'static str| {
                    groups.iter().any(|group| group.contains(&one) && group.contains(&other))
                };
                let pairs = all.iter().flat_map(|one| all.iter().map(move |other| (*one, *other)));
                pairs.filter(|(one, other)| one != other && !together(one, other)).collect()
            }
            Between::Rain(_) => Vec::new(),
        }
    }
}

/// Returns the base one-way latency between nodes for a seed. It models nodes in one building, on one continent or on
/// two, and remains after the faults end.
#[must_use]
pub(crate) fn distance(seed: u64) -> Duration {
    Duration::from_millis(match seed % 16 {
        6 => 45,
        14 => 75,
        _ => 0,
    })
}

/// All active network faults. Each change reconfigures the channel.
#[derive(Debug)]
pub(crate) struct Weather {
    channel: MemoryChannel,
    distance: Duration,
    put: u64,
    present: BTreeMap<u64, Between>,
}

impl Weather {
    /// Creates a network without faults, with `distance` as the base latency between nodes.
    pub(crate) fn new(distance: Duration, channel: MemoryChannel) -> Weather {
        let weather = Weather { channel, distance, put: 0, present: BTreeMap::new() };
        weather.set();
        weather
    }

    /// Adds a fault and returns its number for `lift`.
    pub(crate) fn put(&mut self, between: Between) -> u64 {
        self.put += 1;
        self.present.insert(self.put, between);
        self.set();
        self.put
    }

    /// Removes a fault if it is still active.
    pub(crate) fn lift(&mut self, number: u64) {
        self.present.remove(&number);
        self.set();
    }

    pub(crate) fn clear(&mut self) {
        self.present.clear();
        self.set();
    }

    fn set(&self) {
        let channel = &self.channel;
        channel.heal();
        let mut all = Faults::default();
        if !self.distance.is_zero() {
            let names = || (0..=NODES_MAX).map(name);
            for (from, to) in names().flat_map(|from| names().map(move |to| (from, to))) {
                channel.slow(from, to, self.distance);
            }
        }
        for between in self.present.values() {
            match between {
                Between::Partitioned(groups) => {
                    let groups: Vec<&[&str]> = groups.iter().map(Vec::as_slice).collect();
                    channel.partition(&groups);
                }
                Between::Cut(from, to) => channel.cut(from, to),
                Between::Slow(from, to, by) => channel.slow(from, to, self.distance + *by),
                Between::Rain(Faults { loss, duplicate, corrupt, delay }) => {
                    all.loss = all.loss.max(*loss);
                    all.duplicate = all.duplicate.max(*duplicate);
                    all.corrupt = all.corrupt.max(*corrupt);
                    all.delay.end = all.delay.end.max(delay.end);
                }
            }
        }
        channel.set_faults(all);
    }
}

#[cfg(test)]
mod tests {
    use conflux::channel::Channel;

    use super::*;

    #[test]
    fn a_partition_cuts_the_links_between_its_sides() {
        let bridge = Between::Partitioned(vec![vec!["a", "b"], vec!["b", "c"]]);
        assert_eq!(bridge.links(), [("a", "c"), ("c", "a")]);
        assert_eq!(Between::Cut("a", "b").links(), [("a", "b")]);
    }

    #[tokio::test(start_paused = true)]
    async fn lifting_one_fault_keeps_the_others() {
        let channel = MemoryChannel::new();
        let a = channel.attach("a".into()).await.expect("the name is free");
        let mut b = channel.attach("b".into()).await.expect("the name is free");
        let mut received = |what: &'static str| {
            a.port.send(&"b".into(), what.into());
            b.inbox.try_recv().is_some()
        };
        let mut weather = Weather::new(Duration::ZERO, channel.clone());
        assert!(received("nothing is between them"));
        let partitioned = weather.put(Between::Partitioned(vec![vec!["a"], vec!["b"]]));
        let cut = weather.put(Between::Cut("a", "b"));
        let loss = weather.put(Between::Rain(Faults { loss: 1.0, ..Faults::default() }));
        let other = weather.put(Between::Rain(Faults { duplicate: 1.0, ..Faults::default() }));
        for number in [partitioned, other, cut] {
            weather.lift(number);
            assert!(!received("something is left"), "{weather:?}");
        }
        weather.lift(loss);
        assert!(received("all is lifted"));
        weather.put(Between::Cut("a", "b"));
        weather.clear();
        assert!(received("all is lifted at once"));
    }

    #[tokio::test(start_paused = true)]
    async fn latency_remains_after_all_faults_are_lifted() {
        let channel = MemoryChannel::new();
        let a = channel.attach("a".into()).await.expect("the name is free");
        let mut b = channel.attach("b".into()).await.expect("the name is free");
        let mut weather = Weather::new(Duration::from_millis(75), channel.clone());
        let begun = tokio::time::Instant::now();
        weather.put(Between::Slow("a", "b", Duration::from_millis(25)));
        for after in [100, 175] {
            a.port.send(&"b".into(), "hello".into());
            b.inbox.recv().await.expect("it comes");
            assert_eq!(begun.elapsed().as_millis(), after);
            weather.clear();
        }
    }
}
