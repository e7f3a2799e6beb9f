//! Nodes of one process.

use std::future::Future;
use std::time::Duration;

use conflux::{Container, MemoryChannel, Node};
use futures::future;

use crate::launcher::lead;
use crate::load::{Length, Row, load};

/// A cluster with a leader.
pub(super) struct Bed<C: Container> {
    pub(super) channel: MemoryChannel,
    pub(super) nodes: Vec<Node<C>>,
}

impl<C: Container> Bed<C> {
    /// Opens `size` nodes, named a, b, ..., of which a leads.
    pub(super) async fn open(size: u8, container: impl Fn() -> C) -> Result<Bed<C>, String> {
        let channel = MemoryChannel::new();
        let opened = (b'a'..b'a' + size).map(|name| {
            let builder = Node::builder(container(), char::from(name).to_string());
            builder.cluster_size(size.into()).channel(channel.clone()).in_flight_max(1 << 17).open()
        });
        let nodes = future::try_join_all(opened).await.map_err(|error| error.to_string())?;
        lead(&nodes[0]).await?;
        Ok(Bed { channel, nodes })
    }

    pub(super) fn leader(&self) -> &Node<C> {
        &self.nodes[0]
    }

    /// Lets callers perform at the leader.
    pub(super) async fn perform(
        &self,
        callers: usize,
        seconds: Duration,
        method: impl Fn(usize) -> C::Method + Clone + Send + Sync + 'static,
    ) -> Row {
        let node = self.leader().clone();
        asking(callers, seconds, move |caller| {
            let node = node.clone();
            let method = method.clone();
            move || {
                let performed = node.perform(method(caller));
                async move { performed.await.is_ok() }
            }
        })
        .await
    }

    pub(super) async fn close(self) {
        future::join_all(self.nodes.iter().map(Node::close)).await;
    }
}

/// Lets callers ask, after a warm-up of a quarter of the time.
pub(super) async fn asking<F, A>(callers: usize, seconds: Duration, ask: impl Fn(usize) -> F) -> Row
where
    F: FnMut() -> A + Send + 'static,
    A: Future<Output = bool> + Send,
{
    load(callers, Length { warm_up: seconds / 4, measured: seconds }, &[], ask).await
}
