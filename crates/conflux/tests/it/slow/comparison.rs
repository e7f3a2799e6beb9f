//! Tests divergence detection and repair, with a reducer that behaves differently on one replica.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux::{Container, Event, Index, MemoryChannel, Node, NodeBuilder, Status};
use serde::{Deserialize, Serialize, Serializer};
use tokio::time::{Instant, timeout};

use crate::common::containers::{Numbers, Program};
use crate::common::log::Log;
use crate::scenarios::cluster::{Cluster, pass_ms, until};

const NAMES: [&str; 3] = ["a", "b", "c"];

fn compared_often<C: Container>(_: &str, builder: NodeBuilder<C>) -> NodeBuilder<C> {
    builder.digest_every(10)
}

/// A cluster that `a` leads. The reducer of the node `odd` adds one to the numbers at those indexes.
async fn open(
    names: &[&str],
    odd: &'static str,
    is_wrong: impl Fn(u64) -> bool + Clone + Send + Sync + 'static,
) -> Cluster<Numbers> {
    let numbers = move |name: &str| {
        let is_odd = name == odd;
        let is_wrong = is_wrong.clone();
        Numbers::new(move |number, index| number + u64::from(is_odd && is_wrong(index)))
    };
    Cluster::founded(names, numbers, compared_often).await
}

/// Performs the numbers, slowly enough that states are compared along the way.
async fn perform(node: &Node<Numbers>, numbers: RangeInclusive<u64>) {
    for number in numbers {
        let performed = node.perform(number).await;
        performed.unwrap_or_else(|error| panic!("{error}: {:?}", node.status()));
        pass_ms(20).await;
    }
}

/// Waits until all hold the numbers from 1 on, and have compared them not long ago.
async fn agree(cluster: &Cluster<Numbers>, last: u64) {
    for node in cluster.nodes() {
        let agrees = |status: &Status| status.agreed >= Some(Index(last - 20)) && status.index == Index(last);
        until(node, |status| agrees(status).then_some(())).await;
        assert_eq!(*node.state(), Vec::from_iter(1..=last), "{}", node.id());
        assert_eq!(node.status().notice, None);
    }
}

fn divergences(cluster: &Cluster<Numbers>) -> Vec<u64> {
    cluster.nodes().map(|node| node.status().parted).collect()
}

#[tokio::test(start_paused = true)]
async fn a_diverged_follower_names_the_action_and_recovers() {
    let (log, _guard) = Log::begin();
    let mut cluster = open(&NAMES, "b", |index| index == 25).await;
    let mut changes = cluster.node("b").subscribe();
    perform(cluster.node("a"), 1..=100).await;
    agree(&cluster, 100).await;
    assert_eq!(divergences(&cluster), [0, 1, 0]);
    let text = log.text();
    assert!(text.contains("b diverged from the others at action 25: 25"), "{text}");
    assert!(text.contains("that differs from the majority's"), "{text}");
    // What it had published is taken back in the open.
    let mut last = 0;
    let mut resets = 0;
    while last < 100 {
        match changes.next().await.expect("the node is open") {
            Event::Change(change) => last = change.index.0,
            Event::Reset { state, index } => {
                resets += 1;
                last = index.0;
                assert_eq!(*state, Vec::from_iter(1..=last));
            }
        }
    }
    assert_eq!(resets, 1);
    // The disk holds it, too: the wrong state does not come back.
    cluster.kill("b").await;
    cluster.open("b").await;
    perform(cluster.node("b"), 101..=120).await;
    agree(&cluster, 120).await;
    assert_eq!(cluster.node("b").status().parted, 0);
}

#[tokio::test(start_paused = true)]
async fn an_idle_cluster_compares_its_last_actions_even_without_a_member() {
    let mut cluster = open(&NAMES, "b", |index| index == 2).await;
    perform(cluster.node("a"), 1..=2).await;
    pass_ms(10_000).await;
    assert_eq!(divergences(&cluster), [0, 1, 0]);
    assert_eq!(*cluster.node("b").state(), [1, 2]);
    cluster.kill("c").await;
    perform(cluster.node("a"), 3..=3).await;
    pass_ms(70_000).await;
    assert_eq!(cluster.node("a").status().agreed, Some(Index(3)));
}

#[tokio::test(start_paused = true)]
async fn a_remote_subscriber_sees_a_reset_at_its_own_index() {
    let cluster = open(&NAMES, "b", |index| index == 25).await;
    let node = cluster.node("b");
    // What it asks for takes its time, so it is seen to wait.
    cluster.channel.slow("b", "a", Duration::from_millis(100));
    let mut watch = node.watch_status();
    let mut last = 0;
    let repairing = loop {
        last += 1;
        cluster.node("a").perform(last).await.expect("it serves");
        let repairing = watch.find(|status| status.is_mending.then_some(status.index));
        match timeout(Duration::from_millis(20), repairing).await {
            Ok(repairing) => break repairing.expect("it is open"),
            Err(_) => assert!(last < 100, "it is noticed"),
        }
    };
    // Nothing comes behind, so the other state stands at the same place.
    assert_eq!(repairing, Index(last));
    assert!(node.status().is_mending);
    let mut changes = node.subscribe_from(repairing);
    let reset = timeout(Duration::from_secs(30), changes.next()).await;
    match reset.expect("it is mended").expect("the node is open") {
        Event::Reset { state, index } => assert_eq!((index, &*state), (Index(last), &Vec::from_iter(1..=last))),
        Event::Change(change) => panic!("{change:?}"),
    }
    // Nodes compare their states again as more is performed.
    perform(cluster.node("a"), last + 1..=last + 30).await;
    agree(&cluster, last + 30).await;
    assert!(!node.status().is_mending);
}

#[tokio::test(start_paused = true)]
async fn a_diverged_leader_hands_over_and_follows() {
    let (log, _guard) = Log::begin();
    // Its fork is right: only when the action is committed is it reduced to something else, once.
    let times = Arc::new(AtomicU64::new(0));
    let cluster = open(&NAMES, "a", move |index| index == 25 && times.fetch_add(1, Ordering::Relaxed) == 1).await;
    perform(cluster.node("b"), 1..=100).await;
    agree(&cluster, 100).await;
    assert_eq!(divergences(&cluster), [1, 0, 0]);
    assert_ne!(cluster.node("b").status().leader.as_deref(), Some("a"));
    let text = log.text();
    assert!(text.contains("it does not depend on its actions alone"), "{text}");
}

#[tokio::test(start_paused = true)]
async fn a_repeatedly_diverging_replica_stops_with_a_reason() {
    let cluster = open(&NAMES, "b", |index| index >= 25).await;
    perform(cluster.node("a"), 1..=200).await;
    let stopped = cluster.node("b").status().stopped.expect("it stopped");
    assert!(stopped.contains("it should be"), "{stopped}");
    assert_eq!(["a", "c"].map(|name| cluster.node(name).status().stopped), [None, None]);
    assert_eq!(*cluster.node("a").state(), Vec::from_iter(1..=200));
}

#[tokio::test(start_paused = true)]
async fn a_replica_exposes_nothing_of_a_failed_batch() {
    let breaks = |index| {
        assert_ne!(index, 13, "it breaks");
        false
    };
    let cluster = open(&NAMES, "b", breaks).await;
    perform(cluster.node("a"), 1..=10).await;
    let b = cluster.node("b");
    until(b, |status| (status.index == Index(10)).then_some(())).await;
    // Asked for at once, they make one batch.
    let performs: Vec<_> = (11..=15).map(|number| cluster.node("a").perform(number).start()).collect();
    for perform in performs {
        perform.await.expect("the others serve");
    }
    let stopped = until(b, |status| status.stopped.clone()).await;
    assert!(stopped.contains("it breaks"), "{stopped}");
    assert_eq!((&*b.state(), b.state().index()), (&Vec::from_iter(1..=10), Index(10)));
}

/// A state that cannot be written once it is not zero.
#[derive(Clone)]
struct Count(u64);

impl serde::Serialize for Count {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        assert_eq!(self.0, 0, "it was never meant to be written");
        serializer.serialize_u64(self.0)
    }
}

impl<'de> serde::Deserialize<'de> for Count {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Count, D::Error> {
        <u64 as serde::Deserialize>::deserialize(deserializer).map(Count)
    }
}

#[tokio::test(start_paused = true)]
async fn an_unserializable_state_skips_comparison_and_keeps_serving() {
    let (log, _guard) = Log::begin();
    let unwritable = |_: &str| Program::new(Count(0), |count, number: &u64| count.0 += number);
    let cluster = Cluster::founded(&NAMES, unwritable, compared_often).await;
    for _ in 0..50 {
        cluster.node("a").perform(1).await.expect("the cluster serves");
        pass_ms(20).await;
    }
    for node in cluster.nodes() {
        assert_eq!(node.linearizable_state().await.expect("the cluster serves").0, 50);
        assert_eq!((node.status().stopped, node.status().agreed), (None, None));
    }
    assert!(log.text().contains("other nodes' states: writing it panicked"), "{}", log.text());
}

#[tokio::test(start_paused = true)]
async fn all_nodes_stop_without_a_majority_digest() {
    let cluster = open(&["a", "b"], "b", |index| index == 25).await;
    for number in 1.. {
        assert!(number < 1000, "they go on with different states");
        if cluster.node("a").perform(number).await.is_err() {
            break;
        }
        pass_ms(20).await;
    }
    for node in cluster.nodes() {
        let stopped = until(node, |status| status.stopped.clone()).await;
        assert!(stopped.contains("no digest has a majority"), "{stopped}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stateful_reducer_is_detected_though_leaders_reduce_once() {
    let numbers = |_: &str| {
        let times = AtomicU64::new(0);
        let numbers = Numbers::new(move |number, _| number + times.fetch_add(1, Ordering::Relaxed));
        Numbers { copies_at_once: true, ..numbers }
    };
    let cluster = Cluster::founded(&NAMES, numbers, compared_often).await;
    for performed in 0.. {
        assert!(performed < 1000, "it is noticed");
        // A diverged node cannot answer for a while.
        let _ = cluster.node("a").perform(1).timeout(Duration::from_secs(1)).await;
        pass_ms(20).await;
        if divergences(&cluster).iter().any(|count| *count > 0) {
            break;
        }
    }
}

const SLOW_WRITE: Duration = Duration::from_millis(500);

/// The counts that have been serialized. One digest serializes its state more than once.
static DIGESTED: Mutex<BTreeSet<u64>> = Mutex::new(BTreeSet::new());

/// A state that is slow to serialize once it is not zero.
#[derive(Clone, Deserialize)]
struct SlowCount(u64);

impl Serialize for SlowCount {
    #[expect(clippy::disallowed_methods, reason = "serializing is synchronous, and the node must run meanwhile")]
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.0 > 0 {
            tokio::task::block_in_place(|| std::thread::sleep(SLOW_WRITE));
            DIGESTED.lock().unwrap().insert(self.0);
        }
        serializer.serialize_newtype_struct("SlowCount", &self.0)
    }
}

/// The pause after this comparison lasts minutes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_comparison_delays_the_next_one_from_its_start() {
    let counter = Program::new(SlowCount(0), |count, number: &u64| count.0 += number);
    let node = Node::builder(counter, "a")
        .cluster_size(1)
        .channel(MemoryChannel::new())
        .digest_every(10)
        .open()
        .await
        .unwrap();
    while DIGESTED.lock().unwrap().is_empty() {
        node.perform(1).await.unwrap();
        pass_ms(5).await;
    }
    let end = Instant::now() + SLOW_WRITE * 4;
    while Instant::now() < end {
        node.perform(1).await.unwrap();
        pass_ms(5).await;
    }
    assert_eq!(DIGESTED.lock().unwrap().len(), 1);
    node.close().await;
}
