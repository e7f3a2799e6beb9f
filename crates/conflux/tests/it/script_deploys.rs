//! Tests restarting nodes with different script files or with another release of conflux.

use std::time::Duration;

use conflux::{Backup, MemoryChannel, MemoryDisk, Node, Random, Recovery, Role};
use tokio::time::sleep;

use crate::common::adding::{Adding, FEWER_METHODS, LOSES, RELEASED, STRICT, to};
use crate::common::{close, runs, serving, wait_for_notice};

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

    /// Replaces the cluster by a backup of `edition`. The machines keep their files.
    async fn restore(&mut self, backup: &Backup, edition: u8, files: [u8; 3]) {
        close(self.nodes.drain(..)).await;
        self.disks = NAMES.map(|_| MemoryDisk::new());
        Recovery::new(Adding(edition), NAMES[0]).restore(&self.disks[0], backup).expect("the disk is empty");
        for (at, name) in NAMES.into_iter().enumerate() {
            let node = self.start(name, self.disks[at].clone(), files[at]).await;
            self.nodes.push(node);
            sleep(LONG).await;
            if at > 0 {
                self.nodes[0].add_member(name).await.expect("it has joined");
            }
        }
    }

    async fn all_report(&self, what: &str) {
        for node in &self.nodes {
            wait_for_notice(node, what).await;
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
    machines.all_report("not the earlier ones").await;
    machines.stay_with(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_late_deploy_does_not_undo_a_command() {
    let mut machines = Machines::founded_by(1).await;
    machines.restart(0..2, 2).await;
    machines.all_report("missing: c").await;
    machines.nodes[0].upgrade(to(3)).await.expect("it loads");
    machines.restart([2], 2).await;
    wait_for_notice(&machines.nodes[0], "the cluster was upgraded to files other than").await;
    wait_for_notice(&machines.nodes[2], "no restart deploys them").await;
    machines.restart(0..3, 2).await;
    machines.stay_with(3).await;
}

#[tokio::test(start_paused = true)]
async fn only_the_last_start_of_a_node_counts() {
    let mut machines = Machines::founded_by(1).await;
    machines.restart([0, 2], 2).await;
    machines.all_report("missing: b)").await;
    machines.restart([2], 1).await;
    machines.restart([1], 2).await;
    machines.all_report("missing: c").await;
    machines.stay_with(1).await;
    machines.restart([2], 2).await;
    machines.stay_with(2).await;
    assert!(machines.nodes.iter().all(|node| node.status().notice.is_none()));
}

#[tokio::test(start_paused = true)]
async fn status_reports_nodes_with_differing_new_files() {
    let mut machines = Machines::founded_by(1).await;
    machines.restart(0..2, 2).await;
    machines.all_report("(missing: c). The cluster").await;
    machines.restart([2], 3).await;
    wait_for_notice(&machines.nodes[0], "a and c were started with different code").await;
    wait_for_notice(&machines.nodes[2], "c and a were started with different code").await;
    machines.stay_with(1).await;
}

#[tokio::test(start_paused = true)]
async fn a_lossy_deploy_waits_for_a_command() {
    for (files, why) in [
        (LOSES, "the upgrade converts the state"),
        (FEWER_METHODS, "these methods would be removed: plus"),
        (STRICT, "the invariant would not hold"),
    ] {
        let mut machines = Machines::founded_by(1).await;
        machines.nodes[0].perform(1).await.expect("it serves");
        machines.restart(0..3, files).await;
        machines.all_report(why).await;
        machines.stay_with(1).await;
        machines.nodes[0].perform(1).await.expect("it serves");
        assert_eq!(machines.nodes[0].state().0, 2);
        machines.nodes[0].upgrade(to(files)).await.expect("it is meant");
        runs(&machines.nodes[1], files.into()).await;
        assert_eq!(machines.nodes[1].state().0, if files == LOSES { 0 } else { 2 });
    }
}

#[tokio::test(start_paused = true)]
async fn a_history_without_its_script_gets_it_once_all_members_answer() {
    let mut machines = Machines::founded_by(RELEASED).await;
    machines.nodes[0].perform(1).await.expect("it serves");
    close(machines.nodes.drain(..)).await;
    for at in [0, 1] {
        let node = machines.start(NAMES[at], machines.disks[at].clone(), 1).await;
        machines.nodes.push(node);
    }
    machines.all_report("c: no answer").await;

    // New files have to wait: no node could give this one the script that runs.
    let early = machines.start("d", MemoryDisk::new(), 2).await;
    wait_for_notice(&early, "do not contain its script").await;
    assert_eq!(early.status().role, Role::Waiting);

    let _last = machines.start("c", machines.disks[2].clone(), 1).await;
    runs(&early, 1).await;
    assert_eq!((early.editions().len(), &*early.state()), (2, &(1, vec![])));
}

/// The state is empty, so `migrate` finds nothing to change.
#[tokio::test(start_paused = true)]
async fn an_irreversible_deploy_waits_for_a_command() {
    let mut machines = Machines::founded_by(1).await;
    machines.nodes[0].perform(0).await.expect("it serves");
    machines.restart(0..3, LOSES).await;
    machines.all_report("there is no way back").await;
    machines.stay_with(1).await;
}

mod full {
    use super::*;

    /// Only a command, a restore, or new files on all nodes may change the code. `DEPLOY_SEEDS=1000` runs more seeds.
    #[tokio::test(start_paused = true)]
    async fn reboots_deploys_commands_and_restores_work_in_any_order() {
        let seeds = std::env::var("DEPLOY_SEEDS").map_or(6, |seeds| seeds.parse().expect("DEPLOY_SEEDS is a number"));
        for seed in 0..seeds {
            let mut random = Random::new(seed);
            let mut machines = Machines::founded_by(1).await;
            let mut files = [1; 3];
            let mut edition = 1;
            let mut sum = 0;
            let mut is_deploy_open = false;
            let mut backups = Vec::new();
            let mut steps = Vec::new();
            for next in 2..14 {
                let at = random.below(3) as usize;
                backups.push((machines.nodes[at].backup().await.expect("it serves"), edition, sum));
                match random.below(6) {
                    0 => {
                        steps.push(format!("reboot from node {at} on"));
                        for (at, files) in files.into_iter().enumerate().skip(at) {
                            machines.restart([at], files).await;
                        }
                    }
                    1 | 2 => {
                        steps.push(format!("files {next} up to node {at}"));
                        machines.restart(0..=at, next).await;
                        files[..=at].fill(next);
                        is_deploy_open = true;
                    }
                    3 => {
                        steps.push(format!("files {} on all nodes", files[0]));
                        files = [files[0]; 3];
                        machines.restart(0..3, files[0]).await;
                    }
                    4 => {
                        steps.push(format!("command for {next} at node {at}"));
                        machines.nodes[at].upgrade(to(next)).await.expect("it loads");
                        edition = next;
                        is_deploy_open = false;
                    }
                    _ => {
                        let nth = random.below(backups.len() as u64) as usize;
                        steps.push(format!("restore of backup {nth}"));
                        edition = backups[nth].1;
                        sum = backups[nth].2;
                        is_deploy_open = false;
                        machines.restore(&backups[nth].0, edition, files).await;
                    }
                }
                if is_deploy_open && files == [files[0]; 3] {
                    edition = files[0];
                    is_deploy_open = false;
                }
                sleep(LONG).await;
                machines.nodes[at].perform(1).await.expect("it serves");
                sum += u64::from(edition);
                for node in &machines.nodes {
                    let state = node.linearizable_state().await.expect("it serves");
                    assert_eq!((node.container().0, state.0), (edition, sum), "seed {seed}: {steps:?}");
                }
            }
            close(&machines.nodes).await;
        }
    }
}
