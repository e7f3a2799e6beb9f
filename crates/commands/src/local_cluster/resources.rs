//! The resources of an in-process cluster: the channel and one disk per node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux::channel::Faults;
use conflux::json::JsonNode;
use conflux::{FileDisk, MemoryChannel, MemoryDisk, Node, NodeBuilder};
use conflux_core::{Container, NodeName, Random};
use futures_core::future::BoxFuture;
use tempfile::TempDir;
use tokio::time::timeout;

use crate::args::effects::EffectOptions;
use crate::args::history::HistoryOptions;
use crate::args::settings::SettingFlags;
use crate::args::timing::Timing;
use crate::container::factory::Factory;
use crate::local_cluster::data_migration::{self, Allowed, MigratedData};
use crate::process::git;
use crate::ui::exit::Refusal;

/// The timeout for opening a node, which includes replaying its disk.
const OPEN_WAIT: Duration = Duration::from_secs(30);

#[derive(Clone, Default)]
pub(crate) struct NodeOptions {
    pub(crate) timing: Timing,
    pub(crate) limits: SettingFlags,
    pub(crate) effects: EffectOptions,
    pub(crate) history: HistoryOptions,
    /// The parent of the nodes' histories, if they are not in `data`.
    pub(crate) temporary_history: Option<Arc<TempDir>>,
    pub(crate) seed: Option<u64>,
    /// The parent of the nodes' data directories; `None` for in-memory disks.
    pub(crate) data: Option<PathBuf>,
    /// Whether edits of the script upgrade the cluster.
    pub(crate) is_watched: bool,
}

pub(crate) struct Ground {
    cluster_size: usize,
    channel: MemoryChannel,
    disks: Mutex<BTreeMap<NodeName, Standing>>,
    options: NodeOptions,
}

/// A node's in-memory disk, and how often the node was started. The count gives each restart a different random seed.
#[derive(Default)]
struct Standing {
    disk: MemoryDisk,
    opened: u64,
}

impl Ground {
    pub(crate) fn new(cluster_size: usize, options: NodeOptions) -> Self {
        if let Some(data) = &options.data {
            git::ignore_new_directory(data);
        }
        let channel = options.seed.map_or_else(MemoryChannel::new, MemoryChannel::seeded);
        Ground { cluster_size, channel, disks: Mutex::default(), options }
    }

    pub(crate) fn effects(&self) -> &EffectOptions {
        &self.options.effects
    }

    /// Returns the generation whose effects the nodes may send.
    pub(crate) fn released_generation(&self) -> Option<u64> {
        self.options.limits.0.release_effects()
    }

    /// Lets nodes that open from now on send the effects of this generation.
    pub(crate) fn release_effects(&mut self, generation: u64) {
        self.options.limits.0.set("release_effects", generation);
    }

    /// Returns whether the nodes' data outlives the process.
    pub(crate) fn keeps_data(&self) -> bool {
        self.options.data.is_some()
    }

    fn directory(&self, name: &NodeName) -> Option<PathBuf> {
        self.options.data.as_ref().map(|data| data.join(&**name))
    }

    fn temporary_directory(&self, name: &NodeName) -> Option<PathBuf> {
        self.options.temporary_history.as_ref().map(|parent| parent.path().join(&**name))
    }

    /// Returns a builder for the node `name`, set up with its disk, the shared channel and the cluster's options.
    pub(crate) fn describe<C: Container>(&self, name: &NodeName, container: C) -> NodeBuilder<C> {
        let (disk, opened) = {
            let mut disks = self.disks.lock().unwrap_or_else(PoisonError::into_inner);
            let standing = disks.entry(name.clone()).or_default();
            standing.opened += 1;
            (standing.disk.clone(), standing.opened)
        };
        let builder = Node::builder(container, &**name).cluster_size(self.cluster_size).channel(self.channel.clone());
        let builder = match self.directory(name) {
            Some(directory) => builder.disk(FileDisk::new(directory)),
            None => builder.disk(disk),
        };
        let builder = if self.options.is_watched { builder.upgrades_itself() } else { builder };
        let history_parent = self.temporary_directory(name).or_else(|| self.directory(name));
        let builder = self.options.history.give(builder, history_parent.as_deref());
        let builder =
            self.options.effects.give(self.options.timing.give(builder.settings(self.options.limits.0.clone())), name);
        match self.options.seed {
            Some(seed) => builder.seed(seed_of(seed, name, opened)),
            None => builder,
        }
    }

    /// Replaces the node's disk with an empty one. The node must be closed.
    pub(crate) fn wipe(&self, name: &NodeName) -> Result<(), Refusal> {
        let mut disks = self.disks.lock().unwrap_or_else(PoisonError::into_inner);
        disks.entry(name.clone()).or_default().disk = MemoryDisk::new();
        let directories = [self.directory(name), self.temporary_directory(name)];
        for directory in directories.into_iter().flatten().filter(|directory| directory.exists()) {
            std::fs::remove_dir_all(&directory)
                .map_err(|error| Refusal::new(format!("cannot remove {}: {error}", directory.display())))?;
        }
        Ok(())
    }

    /// Migrates the disks to other code; see [`AnyFactory::migrate_data`].
    fn migrate_data<F: Factory>(&self, factory: &F) -> Result<Option<MigratedData>, Refusal> {
        if let Some(data) = &self.options.data {
            return data_migration::settle(factory, data, self.cluster_size, Allowed::OtherCode);
        }
        let mut disks = self.disks.lock().unwrap_or_else(PoisonError::into_inner);
        let held: Vec<_> = disks.iter().map(|(name, standing)| (name.clone(), standing.disk.clone())).collect();
        let Some((first, fresh, taken)) = data_migration::begin_in_memory(factory, &held)? else { return Ok(None) };
        for (name, standing) in disks.iter_mut() {
            standing.disk = if *name == first { fresh.clone() } else { MemoryDisk::new() };
        }
        Ok(Some(taken))
    }

    /// Splits the nodes into groups that cannot reach each other.
    pub(crate) fn partition(&self, groups: &[Vec<String>]) {
        let groups: Vec<&[String]> = groups.iter().map(Vec::as_slice).collect();
        self.channel.partition(&groups);
    }

    pub(crate) fn heal(&self) {
        self.channel.heal();
    }

    /// Sets the one-way latency of all messages between nodes. `heal` does not reset it.
    pub(crate) fn delay(&self, by: Duration) {
        self.channel.set_faults(Faults { delay: by..by, ..Faults::default() });
    }
}

/// Opens a node, with a timeout.
pub(crate) async fn open<C: Container>(name: &str, node: NodeBuilder<C>) -> Result<Node<C>, Refusal> {
    match timeout(OPEN_WAIT, node.open()).await {
        Ok(opened) => opened.map_err(Refusal::in_flags),
        Err(_) => {
            let seconds = OPEN_WAIT.as_secs();
            Err(Refusal::new(format!("node {name:?} did not start within {seconds} s; is a partition blocking it?")))
        }
    }
}

/// A type-erased `Factory`, so that the code that drives an in-process cluster is compiled once for all containers.
pub(crate) trait AnyFactory: Send + Sync {
    fn open<'a>(&'a self, name: &'a NodeName, ground: &'a Ground) -> BoxFuture<'a, Result<Arc<dyn JsonNode>, Refusal>>;

    /// Converts the data that other code wrote into a one-node cluster, which the other nodes then join. All nodes must
    /// be closed. On error, the disks are unchanged.
    fn migrate_data(&self, ground: &Ground) -> Result<Option<MigratedData>, Refusal>;

    fn views(&self) -> Vec<String>;

    fn has_rooms(&self) -> bool;

    fn has_mutations(&self) -> bool;

    fn call_noun(&self) -> &'static str;

    fn findings(&self) -> Vec<String>;

    fn advice(&self) -> Vec<String>;
}

impl<F: Factory> AnyFactory for F {
    fn open<'a>(&'a self, name: &'a NodeName, ground: &'a Ground) -> BoxFuture<'a, Result<Arc<dyn JsonNode>, Refusal>> {
        Box::pin(async move {
            let node = Arc::new(open(name, ground.describe(name, self.make()?)).await?);
            self.follow(Arc::downgrade(&node));
            Ok(node as Arc<dyn JsonNode>)
        })
    }

    fn migrate_data(&self, ground: &Ground) -> Result<Option<MigratedData>, Refusal> {
        ground.migrate_data(self)
    }

    fn views(&self) -> Vec<String> {
        Factory::views(self)
    }

    fn has_rooms(&self) -> bool {
        Factory::has_rooms(self)
    }

    fn has_mutations(&self) -> bool {
        self.make().is_ok_and(|container| conflux_core::sleep::has_mutations(&container))
    }

    fn call_noun(&self) -> &'static str {
        Factory::call_noun(self)
    }

    fn findings(&self) -> Vec<String> {
        Factory::findings(self)
    }

    fn advice(&self) -> Vec<String> {
        Factory::advice(self)
    }
}

/// Derives a different random seed for each node and each restart. With equal seeds, nodes would split every vote by
/// picking the same election timeouts, and a restarted node would reuse its random internal id.
fn seed_of(seed: u64, name: &str, opened: u64) -> u64 {
    name.bytes().fold(Random::new(seed ^ opened.rotate_left(32)).next_u64(), |seed, byte| {
        Random::new(seed ^ u64::from(byte)).next_u64()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_start_gets_a_distinct_seed() {
        let mut seeds: Vec<u64> =
            ["a", "b", "aa"].iter().flat_map(|name| (1..4).map(|opened| seed_of(0, name, opened))).collect();
        seeds.sort_unstable();
        seeds.dedup();
        assert_eq!(seeds.len(), 9);
    }
}
