//! Containers and cluster helpers shared by the tests.

pub(crate) mod adding;
pub(crate) mod containers;
pub(crate) mod log;
pub(crate) mod pages;
pub(crate) mod table;
pub(crate) mod wrapped;

use std::borrow::Borrow;
use std::time::Duration;

use conflux::{Container, Disk, MemoryChannel, Node, NodeBuilder};

pub(crate) use containers::{Action, Method, Program, Words};

pub(crate) fn append(word: &str) -> Method {
    Method::Append(word.into())
}

pub(crate) async fn open_one(channel: &MemoryChannel, name: &str, disk: impl Disk) -> Node<Words> {
    let node = Node::builder(Words, name).cluster_size(3).channel(channel.clone()).disk(disk).open().await;
    node.expect("the options are good")
}

pub(crate) async fn open(channel: &MemoryChannel, names: &[&str]) -> Vec<Node<Words>> {
    open_each(names, |name| Node::builder(Words, name).cluster_size(3).channel(channel.clone())).await
}

pub(crate) async fn open_each<C: Container>(
    names: &[&str],
    builder_for: impl Fn(&str) -> NodeBuilder<C>,
) -> Vec<Node<C>> {
    let mut nodes = Vec::new();
    for name in names {
        nodes.push(builder_for(name).open().await.expect("the options are good"));
    }
    nodes
}

/// Waits until every node can serve a read.
pub(crate) async fn serving<C: Container>(nodes: &[Node<C>]) {
    for node in nodes {
        node.linearizable_state().await.expect("a majority is there");
    }
}

/// The position of the node that leads.
pub(crate) fn leading<C: Container>(nodes: &[Node<C>]) -> usize {
    let leader = nodes[0].status().leader.expect("it serves");
    nodes.iter().position(|node| *node.id() == leader).expect("it is one of them")
}

pub(crate) async fn close<C: Container>(nodes: impl IntoIterator<Item: Borrow<Node<C>>>) {
    for node in nodes {
        node.borrow().close().await;
    }
}

/// Waits until the status of a node says something.
pub(crate) async fn wait_for_notice<C: Container>(node: &Node<C>, what: &str) {
    let mut watch = node.watch_status();
    let found = watch.find(|status| status.notice.as_ref().is_some_and(|notice| notice.contains(what)).then_some(()));
    let found = tokio::time::timeout(Duration::from_secs(60), found).await;
    found.unwrap_or_else(|_| panic!("{}: {what}, {:?}", node.id(), node.status())).expect("it is open");
}

/// Waits until a node runs a version of the container.
pub(crate) async fn runs<C: Container>(node: &Node<C>, version: u32) {
    let mut states = node.watch_state();
    let reached = async {
        while node.container().version() != version {
            states.next().await.expect("it is open");
        }
    };
    let reached = tokio::time::timeout(Duration::from_secs(60), reached).await;
    reached.unwrap_or_else(|_| panic!("{}: {version}, {:?}", node.id(), node.status()));
}
