//! Tests how a cluster's format level rises.

use conflux::level::LEADER_LEVEL_MIN;
use conflux::{MemoryChannel, MemoryDisk, Node, NodeBuilder};

use crate::common::adding::Adding;
use crate::common::{close, leading, serving};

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
