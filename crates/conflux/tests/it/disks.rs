//! Tests full disks and disks that were rolled back to an older image.

use std::time::Duration;

use conflux::disk::SimulatedFiles;
use conflux::{FileDisk, MemoryChannel, Node, Recovery, Role};

use crate::common::{Program, close};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Numbers, beside a text that pads the state.
type Numbers = Program<(String, Vec<u64>), u64>;

/// Stands for the time.
const TIME: u64 = u64::MAX;

fn padded(bytes: usize) -> Numbers {
    Program::deciding(
        ("x".repeat(bytes), vec![]),
        |number, context| if number == TIME { context.time_ms() } else { number },
        |(_, numbers), number| numbers.push(*number),
    )
}

/// Three nodes, each with a file system of its own.
struct Cluster {
    channel: MemoryChannel,
    files: [SimulatedFiles; 3],
    bytes: usize,
    seed: u64,
}

impl Cluster {
    fn new(seed: u64, bytes: usize) -> Cluster {
        conflux::seed_thread(seed);
        let files = [1, 2, 3].map(|disk| SimulatedFiles::new(seed << 8 | disk));
        Cluster { channel: MemoryChannel::seeded(seed), files, bytes, seed: seed << 16 }
    }

    async fn open(&mut self, nth: usize) -> Node<Numbers> {
        let disk = FileDisk::simulated(self.files[nth].clone(), "/data", Duration::from_millis(1));
        let disk = disk.segment_bytes(1 << 20);
        let builder = Node::builder(padded(self.bytes), NAMES[nth]).cluster_size(3).channel(self.channel.clone());
        self.seed += 1;
        let builder = builder.disk(disk).seed(self.seed).compaction(20, 1 << 20);
        builder.open().await.unwrap_or_else(|error| panic!("{}: {error}", NAMES[nth]))
    }

    async fn open_all(&mut self) -> Vec<Node<Numbers>> {
        let mut nodes = Vec::new();
        for nth in 0..3 {
            nodes.push(self.open(nth).await);
        }
        nodes
    }
}

async fn perform(node: &Node<Numbers>, numbers: std::ops::Range<u64>) {
    for number in numbers {
        node.perform(number).await.unwrap_or_else(|error| panic!("{number}: {error}"));
    }
}

async fn numbers(node: &Node<Numbers>) -> Vec<u64> {
    let state = node.linearizable_state().await;
    state.unwrap_or_else(|error| panic!("{}: {error}; {:?}", node.id(), node.status())).1.clone()
}

/// Waits until a node follows, and votes.
async fn follows(node: &Node<Numbers>) {
    let mut watch = node.watch_status();
    watch.find(|status| (status.role == Role::Follower).then_some(())).await.expect("it is open");
}

/// Puts the whole disk of `c` back as it was, which nothing on it says, while `a` leads. Gives `a` and `b`, which hold ten numbers.
async fn put_back_an_image(cluster: &mut Cluster) -> Vec<Node<Numbers>> {
    let mut nodes = cluster.open_all().await;
    nodes[0].linearizable_state().await.expect("they found a cluster");
    nodes[0].transfer_leadership(Some("a")).await.expect("it can lead");
    perform(&nodes[0], 0..5).await;
    numbers(&nodes[2]).await;
    let image = cluster.files[2].image();
    perform(&nodes[2], 5..10).await;
    nodes.remove(2).close().await;
    cluster.files[2] = image;
    nodes
}

/// Waits until `c` stops because its data are older, and opens it again.
async fn is_found_out(cluster: &mut Cluster, mut nodes: Vec<Node<Numbers>>, old: Node<Numbers>) {
    let before = old.status().incarnation;
    let mut watch = old.watch_status();
    let stopped = tokio::time::timeout(Duration::from_secs(10), watch.find(|status| status.stopped.clone())).await;
    let stopped = stopped.unwrap_or_else(|_| panic!("{:?}", old.status())).expect("it says why");
    assert!(stopped.contains("the data are an older copy of this node's data"), "{stopped}");
    assert!(stopped.contains("a reports: it had acknowledged entry"), "{stopped}");
    old.close().await;
    perform(&nodes[0], 10..15).await;
    let new = cluster.open(2).await;
    assert_eq!(numbers(&new).await, Vec::from_iter(0..15));
    follows(&new).await;
    assert_ne!(new.status().incarnation, before, "it gave its vote up");
    nodes.push(new);
    close(nodes).await;
}

#[tokio::test(start_paused = true)]
async fn peers_detect_a_stale_disk_image() {
    let mut cluster = Cluster::new(1, 0);
    let nodes = put_back_an_image(&mut cluster).await;
    let old = cluster.open(2).await;
    is_found_out(&mut cluster, nodes, old).await;
}

/// `b` lets it in, and does not know what it had. `a` does, and cannot answer in time.
#[tokio::test(start_paused = true)]
async fn a_returning_leader_detects_a_stale_disk_image() {
    let mut cluster = Cluster::new(1, 0);
    let nodes = put_back_an_image(&mut cluster).await;
    cluster.channel.partition(&[&["a", "b"], &["b", "c"]]);
    let old = cluster.open(2).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(old.status().stopped, None);
    cluster.channel.heal();
    is_found_out(&mut cluster, nodes, old).await;
}

/// `b` was cut off, so what was answered last is on `a` and `c` alone; then all end, and `c` forgets it. `a` and `b` do not hear each
/// other. If `c` voted for `b`, that would be lost.
#[tokio::test(start_paused = true)]
async fn a_stale_image_elects_no_leader_missing_acknowledged_calls() {
    for seed in 1..=5 {
        let mut cluster = Cluster::new(seed, 0);
        let nodes = cluster.open_all().await;
        perform(&nodes[0], 0..5).await;
        for node in &nodes {
            numbers(node).await;
        }
        let image = cluster.files[2].image();
        cluster.channel.partition(&[&["a", "c"]]);
        perform(&nodes[0], 5..10).await;
        numbers(&nodes[0]).await;
        // Every node is to know that it is committed.
        tokio::time::sleep(Duration::from_secs(1)).await;
        close(nodes).await;

        cluster.files[2] = image;
        cluster.channel.partition(&[&["a", "c"], &["b", "c"]]);
        let nodes = cluster.open_all().await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        cluster.channel.heal();
        assert_eq!(numbers(&nodes[0]).await, Vec::from_iter(0..10), "seed {seed}");
        close(nodes).await;
    }
}

#[tokio::test(start_paused = true)]
async fn nodes_keep_serving_without_space_for_a_snapshot() {
    let mut cluster = Cluster::new(1, 1 << 20);
    let nodes = cluster.open_all().await;
    perform(&nodes[0], 0..15).await;
    for node in &nodes {
        node.compact().await.expect("there is room");
    }
    // For a log, and for no second snapshot.
    for files in &cluster.files {
        files.set_room(900_000);
    }
    perform(&nodes[0], 15..200).await;
    for node in &nodes {
        let notice = node.watch_status().find(|status| status.notice.clone()).await.expect("it goes on");
        assert!(notice.contains("no snapshot can be written, so the log grows"), "{notice}");
        assert!(notice.contains("No space left") || notice.contains("bytes are free"), "{notice}");
    }
    close(nodes).await;

    // Started again as it is, and again.
    for start in 1..3 {
        let nodes = cluster.open_all().await;
        perform(&nodes[0], 100 * start + 100..100 * start + 200).await;
        close(nodes).await;
    }
    cluster.files.iter().for_each(SimulatedFiles::heal);
    let nodes = cluster.open_all().await;
    assert_eq!(numbers(&nodes[1]).await, Vec::from_iter(0..400));
    let compacted = nodes[1].compact().await.expect("there is room");
    assert!(compacted.log_entries < 50, "{compacted:?}");
    assert_eq!(nodes[1].status().notice, None);
    close(nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_snapshot_write_succeeds_on_retry() {
    let mut cluster = Cluster::new(1, 0);
    let nodes = cluster.open_all().await;
    perform(&nodes[0], 0..5).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    // The first makes the file.
    cluster.files[0].fail(2, std::io::ErrorKind::StorageFull);
    let failed = nodes[0].compact().await.expect_err("it fails").to_string();
    assert!(failed.contains("snapshot-"), "{failed}");
    assert_eq!(cluster.files[0].failures(), 1);
    perform(&nodes[0], 5..40).await;
    nodes[0].compact().await.expect("it is tried again");
    assert_eq!(nodes[0].status().notice, None);
    close(nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_full_disk_stops_a_node_that_can_restart() {
    let mut cluster = Cluster::new(1, 0);
    let mut nodes = cluster.open_all().await;
    perform(&nodes[0], 0..5).await;
    follows(&nodes[2]).await;
    cluster.files[2].set_room(0);
    // A log has zeros written ahead.
    let mut number = 5;
    while nodes[2].status().stopped.is_none() {
        assert!(number < 100_000, "it never ends");
        perform(&nodes[0], number..number + 100).await;
        number += 100;
    }
    let stopped = nodes[2].status().stopped.expect("it was seen");
    assert!(stopped.contains("make room, and open the node again"), "{stopped}");
    nodes.remove(2).close().await;

    // Without any more space it says the same once more; it does not refuse to open.
    let full = cluster.open(2).await;
    assert!(!full.state().1.is_empty());
    full.close().await;
    cluster.files[2].heal();
    let node = cluster.open(2).await;
    assert_eq!(numbers(&node).await, Vec::from_iter(0..number));
    nodes.push(node);
    close(nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_clock_jump_is_reported_and_reset_by_recovery() {
    let disk = FileDisk::simulated(SimulatedFiles::new(1), "/data", Duration::from_millis(1));
    let builder = || {
        let builder = Node::builder(padded(0), "a").cluster_size(1).channel(MemoryChannel::new());
        builder.disk(disk.clone())
    };
    const IN_2099: u64 = 4_070_908_800_000;
    let node = builder().wall_clock(|| IN_2099).open().await.expect("the options are good");
    assert_eq!(node.perform(TIME).await.expect("it serves").action.as_deref(), Some(&IN_2099));
    node.close().await;

    let node = builder().wall_clock(|| IN_2099 - 86_400_000 * 3).open().await.expect("the options are good");
    let notice = node.watch_status().find(|status| status.notice.clone()).await.expect("it is open");
    assert!(notice.contains("the cluster's time is 3 days ahead of this leader's clock"), "{notice}");
    node.close().await;

    Recovery::new(padded(0), "a").recover(&disk).expect("it holds everything");
    let node = builder().open().await.expect("the options are good");
    let time = node.perform(TIME).await.expect("it serves").action.expect("there is one");
    assert!(*time < IN_2099, "{}", *time);
    assert_eq!(node.status().notice, None);
    node.close().await;
}
