//! The copies that a node writes before an upgrade converts the state.

use std::path::Path;
use std::time::Duration;

use conflux::disk::{Files, SimulatedFiles};
use conflux::{Digest, FileDisk, MemoryChannel, NewEdition, Node, RestoreSource, UpgradeError};

use crate::common::adding::{Adding, LOSES, to};
use crate::common::{close, open_each, serving};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// Three nodes, of which only `a` has a data directory.
struct Site {
    channel: MemoryChannel,
    files: SimulatedFiles,
}

impl Site {
    async fn start() -> (Site, Vec<Node<Adding>>) {
        let site = Site { channel: MemoryChannel::new(), files: SimulatedFiles::new(0) };
        let nodes = site.open(&NAMES).await;
        serving(&nodes).await;
        nodes[0].perform(5).await.unwrap();
        (site, nodes)
    }

    async fn open(&self, names: &[&str]) -> Vec<Node<Adding>> {
        open_each(names, |name| {
            let builder = Node::builder(Adding(1), name).cluster_size(3).channel(self.channel.clone());
            match name {
                "a" => builder.disk(FileDisk::simulated(self.files.clone(), "/data", Duration::ZERO)),
                _ => builder,
            }
        })
        .await
    }

    fn copies(&self) -> Vec<String> {
        let mut names = self.files.list(Path::new("/data")).unwrap();
        names.retain(|name| name.starts_with("before-upgrade-"));
        names
    }

    async fn await_no_copy(&self) {
        let gone = async {
            while !self.copies().is_empty() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(180), gone).await.expect("the copy is erased");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_conversion_leaves_a_copy() {
    let (site, nodes) = Site::start().await;
    let node = &nodes[0];
    let harmless = node.upgrade(to(2)).await.unwrap();
    assert_eq!(node.restore_point(&harmless), None);
    node.upgrade(NewEdition::former()).await.unwrap();
    assert!(matches!(node.upgrade(to(LOSES).tested_on(Digest(7))).await, Err(UpgradeError::Refused(_))));
    assert!(site.copies().is_empty());

    let edition = node.upgrade(to(LOSES)).await.unwrap();
    let point = node.restore_point(&edition).unwrap();
    assert_eq!(point.index.next(), edition.index);
    assert!(matches!(point.source, RestoreSource::Copy { .. }));
    node.upgrade(to(LOSES)).await.unwrap();
    assert_eq!((site.copies().len(), node.restore_point(&edition)), (1, Some(point)));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_nearly_full_disk_refuses_a_conversion() {
    let (site, nodes) = Site::start().await;
    site.files.set_room(32 << 20);
    let why = nodes[0].upgrade(to(LOSES)).await.unwrap_err().to_string();
    assert!(why.contains("the node's reserve"), "{why}");
    assert!(site.copies().is_empty());
    nodes[0].perform(1).await.unwrap();

    let edition = nodes[1].upgrade(to(LOSES)).await.unwrap();
    assert_eq!(nodes[1].restore_point(&edition).unwrap().source, RestoreSource::Nowhere);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_missed_a_purge_erases_its_copy() {
    let (site, mut nodes) = Site::start().await;
    nodes[0].upgrade(to(LOSES)).await.unwrap();
    nodes[0].close().await;
    nodes[1].purge().await.unwrap();
    assert_eq!(site.copies().len(), 1);
    nodes[0] = site.open(&["a"]).await.remove(0);
    site.await_no_copy().await;
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn only_an_old_copy_expires() {
    let (site, nodes) = Site::start().await;
    nodes[0].upgrade(to(LOSES)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(70)).await;
    let name = site.copies().pop().expect("a new copy stays");
    let time_ms: u64 = name.split('-').nth(2).unwrap().parse().unwrap();
    let older = format!("before-upgrade-{:016}-1.backup", time_ms - 8 * 24 * 3_600_000);
    let directory = Path::new("/data");
    site.files.rename(&directory.join(name), &directory.join(older)).unwrap();
    site.await_no_copy().await;
    close(&nodes).await;
}
