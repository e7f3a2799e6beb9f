//! Tests high latency, slow disks, low bandwidth and one-way links, mostly with default options.

use std::time::Duration;

use conflux::disk::SimulatedFiles;
use conflux::{FileDisk, Index, NodeBuilder, Role};
use tokio::time::{Instant, timeout};

use crate::scenarios::board::{Board, say};
use crate::scenarios::cluster::{Cluster, pass_ms};

const THREE: [&str; 3] = ["a", "b", "c"];

type Set = fn(NodeBuilder<Board>) -> NodeBuilder<Board>;

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Nodes that are `way_ms` from each other, and whose disks take `sync_ms` for a sync.
async fn open(seed: u64, names: &[&str], way_ms: u64, sync_ms: u64, set: Set) -> Cluster {
    let size = names.len();
    let mut cluster = Cluster::empty(seed, move |_, builder| {
        set(builder.cluster_size(size).disk(FileDisk::simulated(SimulatedFiles::new(seed), "/data", ms(sync_ms))))
    });
    for from in names {
        for to in names.iter().filter(|to| *to != from && way_ms > 0) {
            cluster.channel.slow(from, to, ms(way_ms));
        }
    }
    for name in names {
        cluster.open(name).await;
    }
    cluster
}

/// How long a perform takes.
async fn perform(cluster: &Cluster, name: &str, word: &str) -> Duration {
    let begun = Instant::now();
    let node = cluster.node(name);
    let done = node.perform(say(word)).timeout(ms(60_000)).await;
    done.unwrap_or_else(|error| panic!("at {name}: {error}; {:?}", node.status()));
    begun.elapsed()
}

async fn leader(cluster: &Cluster) -> String {
    loop {
        if let Some(leader) = cluster.nodes().find(|node| node.status().role == Role::Leader) {
            return leader.id().to_string();
        }
        pass_ms(10).await;
    }
}

/// Has `a` lead.
async fn lead(cluster: &Cluster) {
    leader(cluster).await;
    cluster.lead("a").await;
    perform(cluster, "a", "begin").await;
}

async fn until(cluster: &Cluster, name: &str, index: u64, within: Duration) -> Duration {
    let begun = Instant::now();
    let node = cluster.node(name);
    let mut statuses = node.watch_status();
    let there = timeout(within, statuses.find(|status| (status.index >= Index(index)).then_some(()))).await;
    there.unwrap_or_else(|_| panic!("{:?}", node.status())).expect("it is open");
    begun.elapsed()
}

/// The longest of: the first perform, one after a quiet second, one after the leader died.
async fn longest(way_ms: u64, sync_ms: u64, set: Set) -> [Duration; 3] {
    let mut longest = [Duration::ZERO; 3];
    for seed in 0..12 {
        let mut cluster = open(seed, &THREE, way_ms, sync_ms, set).await;
        longest[0] = longest[0].max(perform(&cluster, "a", "first").await);
        let term = cluster.node("a").status().term;
        for name in THREE {
            pass_ms(1_000).await;
            longest[1] = longest[1].max(perform(&cluster, name, "quiet").await);
        }
        assert_eq!(cluster.node("a").status().term, term, "seed {seed}: a leader that is heard was deposed");
        let leader = leader(&cluster).await;
        cluster.kill(&leader).await;
        let next = THREE[(THREE.iter().position(|name| *name == leader).expect("it is one of them") + 1) % 3];
        longest[2] = longest[2].max(perform(&cluster, next, "after it died").await);
    }
    println!("{way_ms} ms one way, {sync_ms} ms a sync: first, quiet, leader lost at most {longest:?}");
    longest
}

fn are_within(took: [Duration; 3], within: [u64; 3]) {
    assert!(took.iter().zip(within).all(|(took, within)| *took <= ms(within)), "{took:?}, and {within:?} are allowed");
}

#[tokio::test(start_paused = true)]
async fn distant_nodes_and_slow_disks_serve_with_default_options() {
    for (way, sync, within) in [
        (0, 0, [500, 10, 600]),
        (45, 0, [2_000, 400, 3_000]),
        (75, 0, [3_000, 600, 3_000]),
        (0, 100, [3_000, 600, 3_000]),
        (75, 100, [5_000, 1_000, 5_000]),
    ] {
        are_within(longest(way, sync, |builder| builder).await, within);
    }
}

/// The settings for longer ways in `docs/reference/node-options.md`.
#[tokio::test(start_paused = true)]
async fn nodes_further_apart_serve_with_longer_timeouts() {
    are_within(longest(150, 0, |builder| builder).await, [6_000, 1_200, 6_000]);
    let longer: Set = |builder| builder.election_timeout(ms(1_000), ms(2_000));
    are_within(longest(300, 0, longer).await, [12_000, 2_400, 8_000]);
    are_within(longest(0, 500, longer).await, [12_000, 2_400, 8_000]);
}

/// A leader that hears no answer: judged while it is so.
async fn replaces_a_deaf_leader(names: &[&str], has_entry: bool, way_ms: u64) {
    for seed in 0..6 {
        let cluster = open(seed, names, way_ms, 0, |builder| builder).await;
        lead(&cluster).await;
        if names.len() == 5 {
            // a hears and is heard by b only; b, c and d are a majority (openraft issue 2080).
            cluster.channel.partition(&[&["a", "b"], &["b", "c", "d"], &["e"]]);
        } else {
            cluster.channel.cut("b", "a");
            cluster.channel.cut("c", "a");
        }
        let under_way = has_entry.then(|| cluster.node("a").perform(say("lost?")).start());
        for name in ["b", "c"] {
            let took = perform(&cluster, name, "while it is cut").await;
            assert!(took < ms(5_000), "seed {seed}, {name}: {took:?}");
        }
        cluster.channel.heal();
        let took = perform(&cluster, "a", "healed").await;
        assert!(took < ms(2_000), "seed {seed}: {took:?}");
        drop(under_way);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_a_reachable_majority_is_replaced() {
    for names in [&THREE[..], &["a", "b", "c", "d", "e"]] {
        for (has_entry, way_ms) in [(false, 0), (false, 75), (true, 0), (true, 75)] {
            replaces_a_deaf_leader(names, has_entry, way_ms).await;
        }
    }
}

const LARGE: usize = 900_000;
const LINK: u64 = 1_000_000;

/// c is behind by nine large actions, on a link of a megabyte a second.
async fn catches_up(seed: u64, bytes_per_second: u64, set: Set, takes_over: bool) {
    let cluster = open(seed, &THREE, 1, 1, set).await;
    lead(&cluster).await;
    let begun = cluster.node("a").status().index.0;
    cluster.channel.partition(&[&["a", "b"], &["c"]]);
    for _ in 0..9 {
        perform(&cluster, "a", &"x".repeat(LARGE)).await;
    }
    cluster.channel.heal();
    for other in ["a", "b"] {
        cluster.channel.narrow(other, "c", bytes_per_second);
        cluster.channel.narrow("c", other, bytes_per_second);
    }
    let fair = Duration::from_secs_f64(9.0 * LARGE as f64 / bytes_per_second as f64);
    if takes_over {
        tokio::time::sleep(fair / 3).await;
        cluster.node("a").transfer_leadership(Some("b")).await.expect("b has caught up");
    }
    let took = until(&cluster, "c", begun + 9, fair * 6).await;
    println!("{bytes_per_second} bytes/s, another leader {takes_over}: {took:?}; {fair:?} at best");
    assert!(perform(&cluster, "c", "it serves").await < ms(5_000));
}

#[tokio::test(start_paused = true)]
async fn a_narrow_link_carries_a_log() {
    catches_up(1, LINK, |builder| builder, false).await;
    catches_up(2, LINK, |builder| builder, true).await;
    catches_up(3, LINK / 10, |builder| builder, false).await;
}

#[tokio::test(start_paused = true)]
async fn a_narrow_link_carries_a_snapshot() {
    catches_up(1, LINK, |builder| builder.compaction(2, 1 << 20), false).await;
    catches_up(2, LINK, |builder| builder.compaction(2, 1 << 20), true).await;
    catches_up(3, LINK / 50, |builder| builder.compaction(2, 1 << 20), false).await;
}

/// All nodes have narrow links. What takes long to arrive must not pass for a leader that is gone.
#[tokio::test(start_paused = true)]
async fn a_leader_keeps_leading_during_a_large_transfer() {
    for (seed, bytes_per_second, length) in [(1, LINK, LARGE), (2, LINK, 4 * LARGE), (3, LINK / 10, LARGE)] {
        let cluster = open(seed, &THREE, 1, 1, |builder| builder).await;
        lead(&cluster).await;
        let term = cluster.node("a").status().term;
        for from in THREE {
            for to in THREE.iter().filter(|to| **to != from) {
                cluster.channel.narrow(from, to, bytes_per_second);
            }
        }
        let fair = Duration::from_secs_f64(length as f64 / bytes_per_second as f64);
        for (name, ways) in [("a", 1), ("b", 2), ("a", 1)] {
            let took = perform(&cluster, name, &"x".repeat(length)).await;
            println!("{length} bytes, {bytes_per_second} a second, at {name}: {took:?}; {fair:?} a way");
            assert!(took < fair * ways + ms(1_000), "{took:?}");
        }
        assert_eq!(cluster.node("a").status().term, term, "a leader was deposed while it sent {length} bytes");
    }
}

/// What is not answered gets more time at each try: that must not be waited out once there is somebody to answer.
#[tokio::test(start_paused = true)]
async fn a_long_absent_node_catches_up_promptly() {
    let cluster = open(1, &THREE, 1, 1, |builder| builder).await;
    lead(&cluster).await;
    let begun = cluster.node("a").status().index.0;
    cluster.channel.partition(&[&["a", "b"], &["c"]]);
    for _ in 0..2 {
        perform(&cluster, "a", &"x".repeat(LARGE)).await;
    }
    pass_ms(300_000).await;
    cluster.channel.heal();
    until(&cluster, "c", begun + 2, ms(5_000)).await;
}
