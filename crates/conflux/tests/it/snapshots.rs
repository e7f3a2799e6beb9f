//! Tests with slow disks and slow containers: a snapshot whose installation outlasts every message timeout, a snapshot
//! that cannot be started, and a new leader that still has entries to apply.

#![expect(clippy::disallowed_methods, reason = "the test waits on threads, and has tasks of no node")]

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use crate::common::containers::Numbers;
use crate::common::wrapped::{Interceptor, Wrapped};
use crate::common::{Words, append, close, open_each};
use conflux::disk::Done;
use conflux::{FileDisk, MemoryChannel, MemoryDisk, Node, Status};

/// Longer than the ten seconds that the answer to a piece may take.
const LONG: Duration = Duration::from_secs(12);

/// Holds up what comes to it until it is opened; for a minute at most, if a test fails.
#[derive(Default)]
struct Gate {
    /// Whether one waits, and whether it is open.
    stands: Mutex<(bool, bool)>,
    changed: Condvar,
}

impl Gate {
    fn set(&self, stands: (bool, bool)) {
        *self.stands.lock().expect("nothing panics") = stands;
        self.changed.notify_all();
    }

    fn open(&self) {
        self.set((false, true));
    }

    fn shut(&self) {
        self.set((false, false));
    }

    fn wait(&self, until: impl Fn(&(bool, bool)) -> bool) {
        let stands = self.stands.lock().expect("nothing panics");
        let minute = Duration::from_secs(60);
        drop(self.changed.wait_timeout_while(stands, minute, |stands| !until(stands)).expect("nothing panics"));
    }

    fn pass(&self) {
        self.stands.lock().expect("nothing panics").0 = true;
        self.changed.notify_all();
        self.wait(|stands| stands.1);
    }

    /// Waits until something is held up.
    async fn holds(self: &Arc<Self>) {
        let gate = self.clone();
        tokio::task::spawn_blocking(move || gate.wait(|stands| stands.0)).await.expect("nothing panics");
    }
}

/// Snapshots cannot be begun until it is opened.
impl Interceptor for Gate {
    fn draft(&self) {
        self.pass();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn messages_are_handled_while_the_disk_blocks_a_snapshot() {
    let directory = tempfile::tempdir().expect("there is a place for temporary files");
    let channel = MemoryChannel::new();
    let builder = |name: &str| Node::builder(Words, name).cluster_size(3).channel(channel.clone());
    let disk = |path: &str| FileDisk::new(directory.path().join(path));
    let nodes = open_each(&["a", "b", "c"], |name| builder(name).compaction(16, 1 << 20).disk(disk(name))).await;
    for n in 0..100 {
        nodes[0].perform(append(&n.to_string())).await.expect("the cluster serves");
    }
    nodes[2].close().await;
    // On an empty disk, so that it needs a snapshot.
    let gate: Arc<Gate> = Arc::default();
    let slow = builder("c").disk(Wrapped::new(disk("another"), &gate)).open().await.expect("the options are good");
    gate.holds().await;
    let leader = slow.watch_status().find(|status| status.leader.clone()).await.expect("it is open");
    // The answer to this comes in as a message.
    let asked = tokio::time::timeout(Duration::from_secs(8), slow.transfer_leadership(Some(&leader))).await;
    assert_eq!(asked.ok().and_then(Result::ok), Some(leader), "nothing is taken in");
    assert_eq!(slow.state().len(), 0);
    gate.open();
    let caught_up = |status: &Status| (status.index.0 >= 100).then_some(());
    slow.watch_status().find(caught_up).await.expect("it is open");
    close([&nodes[0], &nodes[1], &slow]).await;
}

/// A disk that, once it hangs, never reports that a change is durable.
#[derive(Default)]
struct Hanging(Mutex<Option<Vec<Done>>>);

impl Interceptor for Hanging {
    fn done(&self, done: Done) -> Done {
        let mut held = self.0.lock().expect("nothing panics");
        let Some(held) = held.as_mut() else { return done };
        held.push(done);
        Box::new(drop)
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_with_a_hanging_disk_falls_silent() {
    let channel = MemoryChannel::new();
    let hanging: Arc<Hanging> = Arc::default();
    let builder = |name: &str| {
        let interceptor = if name == "c" { hanging.clone() } else { Arc::default() };
        let disk = Wrapped::new(MemoryDisk::new(), &interceptor);
        Node::builder(Words, name).cluster_size(3).channel(channel.clone()).disk(disk)
    };
    let nodes = open_each(&["a", "b", "c"], builder).await;
    nodes[0].linearizable_state().await.expect("they serve");
    nodes[0].transfer_leadership(Some("a")).await.expect("it has caught up");
    let silence_of_c = || nodes[0].members().into_iter().find(|member| &*member.name == "c")?.silent;
    // A new leader measures a member's silence only from its first answer.
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert!(silence_of_c().is_some(), "the leader has not heard from c");

    *hanging.0.lock().expect("nothing panics") = Some(Vec::new());
    nodes[0].perform(append("word")).await.expect("two of three serve");
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(silence_of_c() > Some(Duration::from_secs(9)), "{:?}", silence_of_c());

    let held = hanging.0.lock().expect("nothing panics").take();
    for done in held.expect("the disk was hanging") {
        done(Ok(()));
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(silence_of_c().is_some_and(|silence| silence < Duration::from_secs(1)), "{:?}", silence_of_c());
    close(nodes).await;
}

/// Three that a leads; b waits for the gate, which is shut.
async fn three_of_which_one_is_slow(gate: &Arc<Gate>) -> Vec<Node<Numbers>> {
    let channel = MemoryChannel::new();
    gate.open();
    let builder = |name: &str| {
        let gate = (name == "b").then(|| gate.clone());
        let numbers = Numbers::new(move |number, _| {
            if let Some(gate) = &gate {
                gate.pass();
            }
            number
        });
        Node::builder(numbers, name).cluster_size(3).channel(channel.clone())
    };
    let nodes = open_each(&["a", "b", "c"], builder).await;
    nodes[0].linearizable_state().await.expect("they serve");
    nodes[0].transfer_leadership(Some("a")).await.expect("it has caught up");
    nodes[0].perform(0).await.expect("they serve");
    gate.shut();
    nodes
}

/// Nothing may stop it, for then the nodes would differ.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_hanging_reducer_is_reported() {
    let gate: Arc<Gate> = Arc::default();
    let nodes = three_of_which_one_is_slow(&gate).await;
    nodes[0].perform(1).await.expect("two of three serve");
    let mut watch = nodes[1].watch_status();
    let notice = watch.find(|status| status.notice.clone());
    let notice = tokio::time::timeout(Duration::from_secs(60), notice).await.expect("it is told").expect("it is open");
    assert!(notice.contains("has taken more than 5s"), "{notice}");
    nodes[0].perform(2).await.expect("two of three serve");
    gate.open();
    let progress = |status: &Status| (status.notice.is_none() && status.index.0 == 3).then_some(());
    watch.find(progress).await.expect("it is open");
    for node in &nodes {
        assert_eq!(*node.linearizable_state().await.expect("they serve"), [0, 1, 2]);
    }
    close(nodes).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_new_leader_applies_its_backlog_before_deciding() {
    let gate: Arc<Gate> = Arc::default();
    let nodes = three_of_which_one_is_slow(&gate).await;
    for n in 1..10 {
        nodes[0].perform(n).await.expect("they serve");
    }
    gate.holds().await;
    assert_eq!(&*nodes[0].transfer_leadership(Some("b")).await.expect("it holds all"), "b");
    // Of what it leads it has applied next to nothing; whoever asks waits for that.
    let performed = nodes[0].perform(10).start();
    let asking = nodes[2].clone();
    let demoted = tokio::spawn(async move { asking.demote_member("c").await });
    let received = nodes[2].watch_status().find(|status| status.leader.clone().filter(|leader| &**leader == "b")).await;
    assert!(received.is_some() && !demoted.is_finished());
    gate.open();
    assert_eq!(performed.await.expect("they serve").index.0, 11);
    demoted.await.expect("nothing panics").expect("two are left to vote");
    for node in &nodes {
        assert_eq!(*node.linearizable_state().await.expect("they serve"), (0..=10).collect::<Vec<_>>());
        assert_eq!(node.status().voters.join(" "), "a b");
    }
    close(nodes).await;
}

/// On one thread, with a disk that never blocks: it was stalled for as long as the state took to be written.
#[tokio::test]
async fn callers_are_answered_while_a_state_is_written_to_memory() {
    let gate: Arc<Gate> = Arc::default();
    gate.open();
    let passes = gate.clone();
    let numbers = Numbers { before_save: Box::new(move || passes.pass()), ..Numbers::new(|number, _| number) };
    let node = Node::builder(numbers, "a").cluster_size(1).channel(MemoryChannel::new()).open().await.expect("good");
    node.perform(1).await.expect("it serves");
    gate.shut();
    let writing = node.clone();
    let compacted = tokio::spawn(async move { writing.compact().await });
    gate.holds().await;
    node.perform(2).await.expect("it serves");
    assert!(!compacted.is_finished(), "nobody was answered meanwhile");
    gate.open();
    assert_eq!(compacted.await.expect("nothing panics").expect("it is open").index.0, 1);
    assert_eq!(*node.state(), [1, 2]);
    node.close().await;
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 3)]
    async fn a_state_that_takes_long_to_read_is_sent_once() {
        let directory = tempfile::tempdir().expect("there is a place for temporary files");
        let channel = MemoryChannel::new();
        let times = Arc::new(AtomicUsize::new(0));
        let builder = |name: &str, path: &str| {
            let times = times.clone();
            let is_slow = path == "another";
            let read_slowly = move || {
                if is_slow {
                    times.fetch_add(1, Ordering::Relaxed);
                    std::thread::sleep(LONG);
                }
            };
            // More than one piece.
            let initial = vec![u64::MAX; 60_000];
            let numbers =
                Numbers { initial, before_restore: Box::new(read_slowly), ..Numbers::new(|number, _| number) };
            let builder = Node::builder(numbers, name).cluster_size(3).channel(channel.clone()).compaction(16, 1 << 20);
            builder.disk(FileDisk::new(directory.path().join(path)))
        };
        let nodes = open_each(&["a", "b", "c"], |name| builder(name, name)).await;
        for n in 0..100 {
            nodes[0].perform(n).await.expect("the cluster serves");
        }
        nodes[2].close().await;
        // On an empty disk, so that it needs a snapshot.
        let wiped = builder("c", "another").open().await.expect("the options are good");
        let mut watch = wiped.watch_status();
        let caught_up = watch.find(|status| (status.index.0 >= 100).then_some(()));
        tokio::time::timeout(LONG * 4, caught_up).await.expect("it is not sent for ever").expect("it is open");
        assert_eq!(wiped.state().len(), 60_100);
        assert_eq!(times.load(Ordering::Relaxed), 1, "it was sent again while it was being read");
        close([&nodes[0], &nodes[1], &wiped]).await;
    }
}
