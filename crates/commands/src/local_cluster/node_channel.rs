//! Channels between nodes in separate processes.

use conflux::NodeBuilder;
#[cfg(feature = "redis")]
use conflux::channel::redis::RedisChannel;
use conflux::channel::tcp::TcpChannel;
use conflux::channel::websocket::WebsocketChannel;
use conflux_core::Container;

/// The error for a Redis address in a build without Redis.
#[cfg(not(feature = "redis"))]
pub(crate) const NO_REDIS: &str =
    "this program was built without Redis: enable the feature `redis` of conflux-commands, or use another channel";

pub(crate) enum NodeChannel {
    Tcp(TcpChannel),
    #[cfg(feature = "redis")]
    Redis(RedisChannel),
    Relay(WebsocketChannel),
}

impl NodeChannel {
    pub(crate) fn give<C: Container>(&self, builder: NodeBuilder<C>) -> NodeBuilder<C> {
        match self {
            NodeChannel::Tcp(channel) => builder.channel(channel.clone()),
            #[cfg(feature = "redis")]
            NodeChannel::Redis(channel) => builder.channel(channel.clone()),
            NodeChannel::Relay(channel) => builder.channel(channel.clone()),
        }
    }

    /// Returns the address that this process listens on, or that of the server it dials.
    pub(crate) fn address(&self) -> String {
        match self {
            NodeChannel::Tcp(channel) => channel.local_address().to_string(),
            #[cfg(feature = "redis")]
            NodeChannel::Redis(channel) => channel.address(),
            NodeChannel::Relay(channel) => channel.address(),
        }
    }

    /// Closes all connections. Returns once queued messages are sent, or after a short timeout.
    pub(crate) async fn close(&self) {
        match self {
            NodeChannel::Tcp(channel) => channel.close().await,
            #[cfg(feature = "redis")]
            NodeChannel::Redis(channel) => channel.close().await,
            NodeChannel::Relay(channel) => channel.close().await,
        }
    }
}
