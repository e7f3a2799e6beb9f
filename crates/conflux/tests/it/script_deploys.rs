//! Nodes are restarted with other files, or with another release of conflux.

use std::time::Duration;

use conflux::{MemoryChannel, MemoryDisk, Node, Role};
use tokio::time::{advance, sleep};

use crate::common::adding::{Adding, FEWER_METHODS, LOSES, RELEASED, STRICT, to};
use crate::common::{runs, says, serving};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// A cluster that upgrades by itself has done so by then. The clock is simulated.
const LONG: Duration = Duration::from_secs(10);

struct Machines {
    channel: MemoryChannel,
    disks: [MemoryDisk; 3],
    nodes: Vec<Node<Adding>>,
}

impl Machines {
    /// A cluster without any call.
    async fn founded_by(files: u8) -> Machines {
        let disks = NAMES.map(|_| MemoryDisk::new());
        let mut machines = Machines { channel: MemoryChannel::new(), disks, nodes: Vec::new() };
        for (name, disk) in NAMES.into_iter().zip(machines.disks.clone()) {
            let node = machines.start(name, disk, files).await;
            machines.nodes.push(node);
        }
        serving(&machines.nodes).await;
        sleep(LONG).await;
        machines
    }

    async fn start(&self, name: &str, disk: MemoryDisk, files: u8) -> Node<Adding> {
        let builder = Node::builder(Adding(files), name).founders(NAMES).channel(self.channel.clone());
        builder.disk(disk).open().await.expect("it opens")
    }

    async fn restart(&mut self, nodes: impl IntoIterator<Item = usize>, files: u8) {
        for at in nodes {
            self.nodes[at].close().await;
            self.nodes[at] = self.start(NAMES[at], self.disks[at].clone(), files).await;
            serving(&self.nodes).await;
        }
    }

    async fn all_say(&self, what: &str) {
        for node in &self.nodes {
            says(node, what).await;
        }
    }

    async fn stay_with(&self, edition: u8) {
        sleep(LONG).await;
        assert_eq!(self.nodes.iter().map(|node| node.container().0).collect::<Vec<_>>(), [edition; 3]);
    }
}

#[tokio::test(start_paused = true)]
async fn old_files_do_not_undo_a_command() {
    let mut machines = Machines::founded_by(1).await;
    machines.nodes[0].upgrade(to(2)).await.expect("it loads");
    machines.stay_with(2).await;
    machines.restart(0..3, 1).await;
    machines.all_say("the cluster ran before").await;
    machines.stay_with(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_late_deploy_does_not_undo_a_command() {
    let mut machines = Machines::founded_by(1).await;
    machines.restart(0..2, 2).await;
    machines.all_say("missing: c").await;
    machines.nodes[0].upgrade(to(3)).await.expect("it loads");
    machines.restart([2], 2).await;
    machines.all_say("missing: a, b").await;
    machines.stay_with(3).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_last_start_of_a_node_counts() {
    let mut machines = Machines::founded_by(1).await;
    machines.restart([0, 2], 2).await;
    machines.all_say("missing: b)").await;
    machines.restart([2], 1).await;
    machines.restart([1], 2).await;
    machines.all_say("missing: c").await;
    machines.stay_with(1).await;
    machines.restart([2], 2).await;
    machines.stay_with(2).await;
    assert!(machines.nodes.iter().all(|node| node.status().notice.is_none()));
}

#[tokio::test(start_paused = true)]
async fn status_tells_of_different_new_files() {
    let mut machines = Machines::founded_by(1).await;
    machines.restart(0..2, 2).await;
    machines.all_say("(missing: c). The cluster").await;
    machines.restart([2], 3).await;
    says(&machines.nodes[0], "a and c were started with different code").await;
    says(&machines.nodes[2], "c and a were started with different code").await;
    machines.stay_with(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_loss_waits_for_a_command() {
    for (files, why) in [
        (LOSES, "`migrate` changes what is in the state"),
        (FEWER_METHODS, "these methods would go: plus"),
        (STRICT, "the invariant would not hold"),
    ] {
        let mut machines = Machines::founded_by(1).await;
        machines.nodes[0].perform(1).await.expect("it serves");
        machines.restart(0..3, files).await;
        machines.all_say(why).await;
        machines.stay_with(1).await;
        machines.nodes[0].perform(1).await.expect("it serves");
        assert_eq!(machines.nodes[0].state().0, 2);
        machines.nodes[0].upgrade(to(files)).await.expect("it is meant");
        runs(&machines.nodes[1], files.into()).await;
        assert_eq!(machines.nodes[1].state().0, if files == LOSES { 0 } else { 2 });
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_batch_ever_suits_the_last_release() {
    let mut machines = Machines::founded_by(RELEASED).await;
    machines.restart([0], 1).await;
    machines.nodes[0].transfer_leadership(Some("a")).await.expect("it has caught up");
    machines.nodes[1].perform(1).await.expect("the last release reads the batch");
    says(&machines.nodes[0], "not on this release: b, c").await;
}

#[tokio::test(start_paused = true)]
async fn the_way_back_is_open_for_a_day() {
    let mut machines = Machines::founded_by(RELEASED).await;
    machines.nodes[0].perform(1).await.expect("it serves");
    machines.restart(0..3, 1).await;
    machines.all_say("ends in about 24 h").await;
    advance(Duration::from_secs(600)).await;
    machines.restart(0..3, RELEASED).await;
    machines.restart(0..3, 1).await;
    machines.all_say("ends in about 24 h").await;

    // New files have to wait: no node could give this one the script that runs.
    let early = machines.start("d", MemoryDisk::new(), 2).await;
    says(&early, "do not hold its script").await;
    assert_eq!(early.status().role, Role::Waiting);

    advance(Duration::from_secs(24 * 3600)).await;
    runs(&early, 1).await;
    assert_eq!((early.editions().len(), &*early.state()), (2, &(1, vec![])));
}

/// The state is empty, so `migrate` finds nothing to change.
#[tokio::test(start_paused = true)]
async fn what_cannot_be_taken_back_waits_for_a_command() {
    let mut machines = Machines::founded_by(1).await;
    machines.nodes[0].perform(0).await.expect("it serves");
    machines.restart(0..3, LOSES).await;
    machines.all_say("there is no way back").await;
    machines.stay_with(1).await;
}
