//! Starts and stops the cluster for one benchmark measurement.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use conflux::{FileDisk, Node, Status};
use conflux_core::{Container, NodeName};
use futures_util::future;
use tokio::time::{sleep, timeout};

use crate::commands::bench::args::{BenchAt, BenchChannel, BenchOptions};
use crate::commands::bench::child_nodes::{ChildNode, dial, open};
use crate::container::factory::Factory;
use crate::local_cluster::names::name_of;
use crate::local_cluster::node_channel::NodeChannel;
use crate::local_cluster::resources::{self, Ground, NodeOptions};
use crate::ui::exit::Refusal;

const LEADER_WAIT: Duration = Duration::from_secs(30);

/// The delay before retrying a failed leadership transfer.
const TRANSFER_PAUSE: Duration = Duration::from_millis(50);

/// The lowest limit on unanswered calls that a benchmark node is given. Matches the library's default.
const IN_FLIGHT_MIN: usize = 65_536;

/// A cluster with an elected leader. Some nodes may run in child processes.
pub(super) struct Bed<C: Container> {
    /// The nodes in this process.
    nodes: Vec<Node<C>>,
    /// The node that callers use; `None` for all nodes in this process.
    at: Option<Node<C>>,
    /// The nodes in child processes, and the channel to them.
    members: Vec<ChildNode>,
    channel: Option<NodeChannel>,
}

impl<C: Container> Bed<C> {
    /// Starts the nodes with their disks under `data`, and waits until a node in this process has the role that `--at`
    /// asks for.
    pub(super) async fn make<F>(
        factory: Arc<F>,
        callers: usize,
        options: &BenchOptions,
        data: Option<&Path>,
    ) -> Result<Bed<C>, Refusal>
    where
        F: Factory<Container = C>,
    {
        // All callers may use the same node.
        let in_flight_max = callers.max(IN_FLIGHT_MIN);
        let names: Vec<NodeName> = (0..options.nodes).map(name_of).collect();
        let mut bed = match (&options.channel, data) {
            (BenchChannel::Memory, data) => {
                let node_options = NodeOptions { data: data.map(Path::to_owned), ..NodeOptions::default() };
                let ground = Ground::new(options.nodes, node_options);
                let open = async |name: &NodeName| {
                    let node = ground.describe(name, factory.make()?);
                    resources::open(name, node.in_flight_max(in_flight_max)).await
                };
                let nodes = future::try_join_all(names.iter().map(open)).await?;
                Bed { nodes, at: None, members: Vec::new(), channel: None }
            }
            (channel, data) => {
                let data = data.expect("multi-process nodes have a data directory");
                Bed::processes(&*factory, &names, in_flight_max, channel, data).await?
            }
        };
        let late = |_| Refusal::new(format!("no leader was elected within {} s", LEADER_WAIT.as_secs()));
        bed.at = timeout(LEADER_WAIT, bed.place(options.at)).await.map_err(late)?;
        Ok(bed)
    }

    /// Starts one node in this process and the others in child processes.
    async fn processes<F: Factory<Container = C>>(
        factory: &F,
        names: &[NodeName],
        in_flight_max: usize,
        channel: &BenchChannel,
        data: &Path,
    ) -> Result<Bed<C>, Refusal> {
        let channel = open(channel).await?;
        let mut members = Vec::new();
        for name in &names[1..] {
            let directory = data.join(&**name);
            let name = name.clone();
            let started = tokio::task::spawn_blocking(move || ChildNode::start(name, &directory)).await;
            members.push(started.expect("the task does not panic")?);
        }
        let mut addresses = vec![(names[0].clone(), channel.address())];
        addresses.extend(members.iter().map(|member| (member.name.clone(), member.address.clone())));
        for (name, address) in &addresses[1..] {
            dial(&channel, name, address)?;
        }
        for member in &mut members {
            for (name, address) in &addresses {
                if *name != member.name {
                    member.dial(name, address)?;
                }
            }
        }
        let founders = names.iter().map(|name| name.to_string());
        let builder = Node::builder(factory.make()?, &*names[0]).founders(founders).in_flight_max(in_flight_max);
        let builder = channel.give(builder.disk(FileDisk::new(data.join(&*names[0]))));
        let node = builder.open().await.map_err(Refusal::in_flags)?;
        Ok(Bed { nodes: vec![node], at: None, members, channel: Some(channel) })
    }

    /// Waits until a local node has the role that `at` asks for, transferring leadership if necessary. Returns that
    /// node, or `None` if calls go to all nodes.
    async fn place(&self, at: BenchAt) -> Option<Node<C>> {
        let first = &self.nodes[0];
        loop {
            let led = |status: &Status| status.leader.clone();
            let leader = first.watch_status().find(led).await.expect("the node is open");
            let (found, wanted) = match at {
                BenchAt::All => return None,
                BenchAt::Leader => (self.nodes.iter().find(|node| *node.id() == leader), first.id()),
                BenchAt::Follower => {
                    let member = self.members.first().map_or(first.id(), |member| &member.name);
                    (self.nodes.iter().find(|node| *node.id() != leader), member)
                }
            };
            match found {
                Some(node) => return Some(node.clone()),
                None => {
                    // The target may have to catch up first.
                    if first.transfer_leadership(Some(wanted)).await.is_err() {
                        sleep(TRANSFER_PAUSE).await;
                    }
                }
            }
        }
    }

    pub(super) fn at(&self) -> &[Node<C>] {
        self.at.as_ref().map_or(&self.nodes, std::slice::from_ref)
    }

    pub(super) fn processes_of_members(&self) -> Vec<u32> {
        self.members.iter().map(ChildNode::process_id).collect()
    }

    pub(super) async fn end(self) {
        future::join_all(self.nodes.iter().map(Node::close)).await;
        if let Some(channel) = &self.channel {
            channel.close().await;
        }
        let members = self.members;
        let ended = tokio::task::spawn_blocking(move || members.into_iter().for_each(ChildNode::end)).await;
        ended.expect("the task does not panic");
    }
}
