//! Tests a cluster on disks. Acknowledged calls must survive when all nodes stop.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::common::containers::LoudWords;
use crate::common::wrapped::{Interceptor, Wrapped};
use crate::common::{Words, append, close};
use conflux::disk::{DiskError, Done, Keep, SimulatedFiles};
use conflux::{Disk, FileDisk, MemoryChannel, MemoryDisk, Node, OpenError, PastOutcome, Role};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::timeout;

const NAMES: [&str; 3] = ["a", "b", "c"];

async fn open_on(channel: &MemoryChannel, name: &str, disk: impl Disk) -> Node<Words> {
    let builder = Node::builder(Words, name).cluster_size(3).channel(channel.clone()).disk(disk);
    builder.compaction(64, 1 << 20).open().await.unwrap_or_else(|error| panic!("{name}: {error}"))
}

async fn open_all<D: Disk>(channel: &MemoryChannel, disk: impl Fn(&str) -> D) -> Vec<Node<Words>> {
    let mut nodes = Vec::new();
    for name in NAMES {
        nodes.push(open_on(channel, name, disk(name)).await);
    }
    nodes
}

/// Waits until a node holds what is committed.
async fn caught_up(node: &Node<Words>) -> Vec<String> {
    node.linearizable_state().await.expect("the cluster serves").to_vec()
}

#[tokio::test]
async fn acknowledged_calls_survive_stopping_all_nodes() {
    let directory = tempfile::tempdir().expect("there is a place for temporary files");
    let disk = |name: &str| FileDisk::new(directory.path().join(name)).segment_bytes(16 * 1024);
    let mut expected: Vec<String> = Vec::new();
    let mut ids = Vec::new();
    for round in 0..4 {
        let channel = MemoryChannel::new();
        let nodes = open_all(&channel, disk).await;
        for n in 0..100 {
            // Its own round a call: the log is compacted several times.
            let word = format!("{round}.{n}");
            let started = nodes[n % 3].perform(append(&word)).request_id(word.clone()).start();
            ids.push((word.clone(), started.request_id().cloned()));
            started.await.expect("the cluster serves");
            expected.push(word);
        }
        for node in &nodes {
            assert_eq!(caught_up(node).await, expected);
        }
        // Whatever was performed before is known, by either id, and asked for again it is not done again.
        for (word, id) in ids.iter().step_by(37) {
            assert_eq!(id.as_ref().map(ToString::to_string).as_deref(), Some(word.as_str()));
            let again = nodes[1].perform(append(word)).request_id(word.clone()).await.expect("it was done");
            let place = expected.iter().position(|other| other == word).expect("it was performed") as u64 + 1;
            assert_eq!(again.index.0, place);
            if let Some(id) = id {
                let asked = nodes[2].outcome(id).await.expect("the cluster serves");
                assert!(matches!(asked, PastOutcome::Decided(Ok(done)) if done.index.0 == place), "{word}");
            }
        }
        let state = nodes[0].state();
        close(nodes).await;
        // It is there as soon as a node is open, before there is a leader.
        let alone = open_on(&MemoryChannel::new(), "a", disk("a")).await;
        assert_eq!(*alone.state(), *state);
        alone.close().await;
    }
}

#[tokio::test]
async fn a_wiped_node_joins_as_a_new_one() {
    let directory = tempfile::tempdir().expect("there is a place for temporary files");
    let disk = |name: &str| FileDisk::new(directory.path().join(name));
    let channel = MemoryChannel::new();
    let mut nodes = open_all(&channel, disk).await;
    for n in 0..200 {
        nodes[0].perform(append(&n.to_string())).await.expect("the cluster serves");
    }
    let before = nodes[2].status().incarnation;
    nodes[2].close().await;
    std::fs::remove_dir_all(directory.path().join("c")).expect("it was closed");
    nodes[2] = open_on(&channel, "c", disk("c")).await;
    assert_ne!(nodes[2].status().incarnation, before);
    assert_eq!(caught_up(&nodes[2]).await.len(), 200);
    // It has its seat again, and its data stay now.
    nodes[2].watch_status().find(|status| (status.role == Role::Follower).then_some(())).await.expect("it is open");
    let now = nodes[2].status().incarnation;
    nodes[2].close().await;
    nodes[2] = open_on(&channel, "c", disk("c")).await;
    assert_eq!(nodes[2].status().incarnation, now);
    assert_eq!(nodes[2].state().len(), 200);
    close(nodes).await;
}

#[tokio::test]
async fn a_copied_directory_is_refused_and_a_moved_one_is_a_new_node() {
    let directory = tempfile::tempdir().expect("there is a place for temporary files");
    let path = |name: &str| directory.path().join(name);
    let channel = MemoryChannel::new();
    let mut nodes = open_all(&channel, |name: &str| FileDisk::new(path(name))).await;
    nodes[0].perform(append("word")).await.expect("the cluster serves");
    caught_up(&nodes[2]).await;
    let before = nodes[2].status().incarnation;
    nodes[2].close().await;
    copy(&path("c"), &path("copy"));
    let builder = || Node::builder(Words, "c").cluster_size(3).channel(channel.clone());
    let refused = builder().disk(FileDisk::new(path("copy"))).open().await;
    assert!(matches!(refused, Err(OpenError::Disk(DiskError::Moved { .. }))));
    let other = Node::builder(Words, "d").cluster_size(3).channel(channel.clone()).disk(FileDisk::new(path("c")));
    assert!(matches!(other.open().await, Err(OpenError::Disk(DiskError::OtherNode { .. }))));
    // The copy gets older than what the node had.
    let original = open_on(&channel, "c", FileDisk::new(path("c"))).await;
    original.perform(append("more")).await.expect("the cluster serves");
    original.close().await;

    let moved = builder().disk(FileDisk::new(path("copy")).moved(true)).open().await.expect("it is said to be moved");
    assert_ne!(moved.status().incarnation, before);
    assert_eq!(*moved.state(), ["word"], "its data are there at once");
    assert_eq!(caught_up(&moved).await, ["word", "more"]);
    moved.watch_status().find(|status| (status.role == Role::Follower).then_some(())).await.expect("it is open");
    moved.close().await;
    nodes[2] = open_on(&channel, "c", FileDisk::new(path("copy"))).await;
    close(nodes).await;
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir(to).expect("nothing fails");
    for entry in std::fs::read_dir(from).expect("it is there") {
        let entry = entry.expect("it is there");
        std::fs::copy(entry.path(), to.join(entry.file_name())).expect("nothing fails");
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_survives_power_loss_on_all_nodes() {
    for seed in 0..20 {
        conflux::seed_thread(seed);
        let files: Vec<SimulatedFiles> = (0..3).map(|n| SimulatedFiles::new(seed * 3 + n)).collect();
        let disk = |name: &str| {
            let files = files[NAMES.iter().position(|other| *other == name).expect("it is one of them")].clone();
            FileDisk::simulated(files, "/data", Duration::from_millis(1 + seed % 7)).segment_bytes(4096)
        };
        let mut answered: Vec<String> = Vec::new();
        for round in 0..4 {
            let channel = MemoryChannel::seeded(seed * 10 + round);
            let nodes = open_all(&channel, disk).await;
            for node in &nodes {
                let state = caught_up(node).await;
                let kept: Vec<&String> = state.iter().filter(|word| answered.contains(word)).collect();
                assert_eq!(kept, answered.iter().collect::<Vec<_>>(), "seed {seed}, round {round}");
            }
            // Many at once, of which some are on their way when power fails.
            let perform = |n: usize| {
                let word = format!("{round}.{n}");
                let started = nodes[n % 3].perform(append(&word)).start();
                started.map(|done| (done.unwrap_or_else(|error| panic!("{word}: {error}")).index, word))
            };
            let mut started: FuturesUnordered<_> = (0..60).map(perform).collect();
            let mut done = Vec::new();
            let all = async {
                while let Some(performed) = started.next().await {
                    done.push(performed);
                }
            };
            let _cut = timeout(Duration::from_millis(3 + seed * 2 + round), all).await;
            done.sort();
            answered.extend(done.into_iter().map(|(_, word)| word));
            for files in &files {
                files.crash([Keep::Some, Keep::Nothing][seed as usize % 2]);
            }
            drop(started);
            close(nodes).await;
        }
        assert!(!answered.is_empty(), "seed {seed}: nothing was answered in time");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_disk_fails_stops_and_says_why() {
    let files: Vec<SimulatedFiles> = (0..3).map(SimulatedFiles::new).collect();
    let channel = MemoryChannel::new();
    let nodes = open_all(&channel, |name: &str| {
        let files = files[NAMES.iter().position(|other| *other == name).expect("it is one of them")].clone();
        FileDisk::simulated(files, "/data", Duration::from_millis(1))
    })
    .await;
    nodes[0].perform(append("before")).await.expect("the cluster serves");
    // Until b has heard that it is committed, and written that down: then the next thing is a write, and a sync behind it.
    tokio::time::sleep(Duration::from_millis(200)).await;
    files[1].fail(2, std::io::ErrorKind::Other);
    // The others go on.
    for n in 0..5 {
        nodes[0].perform(append(&n.to_string())).await.expect("two of three serve");
    }
    let why = nodes[1].watch_status().find(|status| status.stopped.clone()).await.expect("its disk has failed");
    assert!(why.starts_with("cannot sync /data/log-"), "{why}");
    nodes[1].close().await;
    // What the failed sync lost is not taken for granted: the node is opened again and goes on.
    let again = open_on(&channel, "b", FileDisk::simulated(files[1].clone(), "/data", Duration::from_millis(1))).await;
    assert_eq!(caught_up(&again).await.len(), 6);
}

/// Lets what is told of a change break, once that is asked for.
#[derive(Default)]
struct Breaks(AtomicBool);

impl Interceptor for Breaks {
    fn done(&self, done: Done) -> Done {
        match self.0.load(Ordering::Relaxed) {
            true => Box::new(|_| panic!("it cannot bear it")),
            false => done,
        }
    }
}

#[tokio::test]
async fn a_panicking_disk_callback_stops_the_node_with_a_reason() {
    let directory = tempfile::tempdir().expect("there is a place for temporary files");
    let breaks: Arc<Breaks> = Arc::default();
    let channel = MemoryChannel::new();
    let disk = Wrapped::new(FileDisk::new(directory.path().join("a")), &breaks);
    let node = Node::builder(Words, "a").cluster_size(1).channel(channel).disk(disk).open().await;
    let node = node.expect("the options are good");
    node.perform(append("before")).await.expect("it serves");
    breaks.0.store(true, Ordering::Relaxed);
    let unanswered = node.perform(append("unheard")).timeout(Duration::from_secs(30)).start();
    let why = node.watch_status().find(|status| status.stopped.clone()).await.expect("its disk has ended");
    assert!(why.contains("could not be delivered") && why.contains("it cannot bear it"), "{why}");
    unanswered.await.expect_err("nobody knows what became of it");
    node.close().await;
    let again = FileDisk::new(directory.path().join("a"));
    let again = Node::builder(Words, "a").cluster_size(1).channel(MemoryChannel::new()).disk(again).open().await;
    let again = again.expect("what was written is whole");
    assert_eq!(caught_up(&again).await[0], "before");
    again.close().await;
}

/// Nothing was performed yet, so nothing in the log says what made it: what such a node writes would stop all others.
#[tokio::test(start_paused = true)]
async fn another_version_is_refused_even_with_an_empty_log() {
    let channel = MemoryChannel::new();
    let disk = MemoryDisk::new();
    let open = async || {
        let builder = Node::builder(Words, "a").cluster_size(1).channel(channel.clone());
        builder.disk(disk.clone()).open().await.expect("it has the version that it joined with")
    };
    let node = open().await;
    node.watch_status().find(|status| (status.role == Role::Leader).then_some(())).await.expect("it founds alone");
    node.close().await;
    let another = Node::builder(LoudWords::default(), "a").cluster_size(1).channel(channel.clone());
    match another.disk(disk.clone()).open().await {
        Err(OpenError::Stop(stop)) => assert!(stop.is_other_code(), "{stop}"),
        other => panic!("it has another version: {:?}", other.map(|node| node.status())),
    }
    open().await.close().await;
}

/// The founder saves the id of its cluster on one thread, while it begins to lead on another.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sole_founder_serves_only_once_it_has_a_cluster() {
    for _ in 0..10 {
        let directory = tempfile::tempdir().unwrap();
        let builder = Node::builder(Words, "a").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.disk(FileDisk::new(directory.path())).open().await.unwrap();
        node.serves(Duration::from_secs(60)).await.unwrap();
        assert!(!node.time().to_string().starts_with("0-"));
        node.close().await;
    }
}
