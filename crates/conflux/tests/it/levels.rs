//! Tests how a cluster's format level rises.

use std::time::Duration;

use conflux::level::LEADER_LEVEL_MIN;
use conflux::{FORMAT_LEVEL, MemoryChannel, MemoryDisk, Node, NodeBuilder};
use tokio::time::{advance, sleep};

use crate::common::adding::Adding;
use crate::common::{close, leading, serving, wait_for_notice};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three nodes' disks, and their channel.
struct Place {
    channel: MemoryChannel,
    disks: [MemoryDisk; 3],
}

impl Place {
    fn new() -> Place {
        Place { channel: MemoryChannel::new(), disks: NAMES.map(|_| MemoryDisk::new()) }
    }

    fn builder(&self, at: usize) -> NodeBuilder<Adding> {
        let builder = Node::builder(Adding(1), NAMES[at]).founders(NAMES);
        builder.channel(self.channel.clone()).disk(self.disks[at].clone())
    }

    /// Founds a cluster whose leaders write `level`, and performs one call.
    async fn founded_at(&self, level: u8) -> Vec<Node<Adding>> {
        let mut nodes = Vec::new();
        for at in 0..NAMES.len() {
            nodes.push(self.builder(at).first_format_level(level).open().await.expect("it opens"));
        }
        nodes[0].perform(1).await.expect("it serves");
        serving(&nodes).await;
        nodes
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_follows_an_older_level_and_raises_it_as_leader() {
    let place = Place::new();
    let mut nodes = place.founded_at(6).await;
    let at = (leading(&nodes) + 1) % NAMES.len();
    nodes[at].close().await;
    nodes[at] = place.builder(at).open().await.expect("it opens");
    serving(&nodes).await;
    nodes[at].perform(1).await.expect("it serves");
    assert_eq!(nodes[at].format_level(), Some(6));

    nodes[at].transfer_leadership(Some(NAMES[at])).await.expect("it has caught up");
    nodes[at].perform(1).await.expect("it serves");
    assert_eq!((nodes[at].format_level(), nodes[at].state().0), (Some(LEADER_LEVEL_MIN), 3));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn the_level_rises_only_when_all_members_answer() {
    let nodes = Place::new().founded_at(LEADER_LEVEL_MIN).await;
    nodes[2].close().await;
    let refused = nodes[0].raise_format_level().await.expect_err("c is down").to_string();
    assert!(refused.contains("earlier release of conflux: c."), "{refused}");
    nodes[0].remove_member("c").await.expect("two are left");
    sleep(Duration::from_secs(2)).await;
    nodes[1].raise_format_level().await.expect("all are there");
    assert_eq!(nodes[1].format_level(), Some(FORMAT_LEVEL));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn the_previous_level_stays_for_a_day() {
    let nodes = Place::new().founded_at(LEADER_LEVEL_MIN).await;
    for node in &nodes {
        wait_for_notice(node, "The level rises in about 24 h").await;
    }
    assert_eq!(nodes[0].format_level(), Some(LEADER_LEVEL_MIN));
    advance(Duration::from_secs(24 * 3600)).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(nodes[0].format_level(), Some(FORMAT_LEVEL));
    close(&nodes).await;
}
