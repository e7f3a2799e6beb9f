//! Purges of a cluster that is idle afterwards. The simulation purges busy ones.

use std::time::Duration;

use conflux::{MemoryChannel, MemoryDisk, Node};

use crate::common::{Words, append, close, leading, open_each};

#[tokio::test(start_paused = true)]
async fn a_follower_catches_up_with_a_leader_whose_log_is_empty() {
    let (channel, disks) = (MemoryChannel::new(), [(); 3].map(|()| MemoryDisk::new()));
    let names = ["a", "b", "c"];
    let builder = |name: &str| {
        let disk = disks[names.iter().position(|known| *known == name).unwrap()].clone();
        Node::builder(Words, name).cluster_size(3).channel(channel.clone()).disk(disk)
    };
    let mut nodes = open_each(&names, builder).await;
    nodes[0].perform(append("one")).await.unwrap();
    let (leader, away) = (leading(&nodes), (leading(&nodes) + 1) % 3);
    nodes[away].linearizable_state().await.unwrap();
    nodes[away].close().await;
    nodes[leader].perform(append("two")).await.unwrap();

    let purge = nodes[leader].purge().await.unwrap();
    let pending = purge.members.iter().filter(|member| member.pending.is_some()).map(|member| &*member.name);
    assert_eq!(Vec::from_iter(pending), [names[away]]);
    nodes[away] = builder(names[away]).open().await.unwrap();
    // The snapshot that was sent while the node was down must time out first.
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert_eq!(nodes[away].status().index, nodes[leader].status().index);
    assert!(nodes[away].purge().await.unwrap().members.iter().all(|member| member.pending.is_none()));
    close(&nodes).await;
}
