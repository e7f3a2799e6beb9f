//! Transports between nodes: best-effort delivery of frames, addressed by name.
//!
//! A channel carries whole frames from one attached node to another, or to all others. Its guarantees are weak, so that
//! many transports can implement it (memory, TCP, Redis, a relay, a simulator):
//!
//! - **FIFO or lost.** Any frame from one node to another may be lost. The frames that arrive are unchanged and in the
//!   order in which they were sent.
//! - **Addressed.** A frame reaches only the node it names. A broadcast reaches every node except its sender.
//! - **Never blocking.** Sending returns immediately. A frame that does not fit in a queue is dropped.
//!
//! The [`wire`](crate::wire) layer adds requests and responses, large messages, checksums and limits on top of any
//! channel. Every channel must pass the checks in [`contract`].

use std::sync::Arc;

use bytes::Bytes;
use futures_core::future::BoxFuture;

pub mod contract;
mod error;
mod faults;
mod inbox;
#[cfg(any(feature = "tcp", feature = "websocket", feature = "redis"))]
mod key;
pub(crate) mod lock;
mod memory;
mod name;
#[cfg(any(feature = "tcp", feature = "websocket", feature = "redis"))]
mod outbox;
#[cfg(feature = "redis")]
pub mod redis;
#[cfg(any(feature = "websocket", feature = "redis"))]
#[cfg_attr(not(feature = "tls"), path = "server_tls_missing.rs")]
mod server_tls;
#[cfg(any(feature = "websocket", feature = "redis"))]
pub mod shared;
#[cfg(any(feature = "tcp", feature = "websocket", feature = "redis"))]
mod stream;
#[cfg(feature = "tcp")]
pub mod tcp;
#[cfg(all(test, any(feature = "tcp", feature = "websocket", feature = "redis")))]
mod testing;
#[cfg(feature = "websocket")]
pub mod websocket;

pub use error::{ChannelError, check_name};
pub use faults::{FaultCounts, Faults};
pub use inbox::{Deliver, Inbox, InboxLimits, Message};
pub use memory::{Fate, MemoryChannel};
pub use name::{FRAME_BYTES_MIN, NAME_BYTES_MAX, Name};
#[cfg(feature = "redis")]
pub use redis::RedisChannel;
#[cfg(feature = "tcp")]
pub use tcp::TcpChannel;
#[cfg(feature = "websocket")]
pub use websocket::WebsocketChannel;

/// Counters for the connections of one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChannelMetrics {
    /// The number of open connections.
    pub connected: usize,
    /// Connections established after the first one to the same node.
    pub reconnects: u64,
    /// Frames handed to the operating system. Some may have been lost when a connection broke.
    pub frames_sent: u64,
    /// Outgoing frames that are known to be lost.
    pub frames_lost: u64,
    /// Frames queued for sending.
    pub frames_waiting: usize,
    /// Incoming frames dropped because the node did not read them fast enough.
    pub inbox_lost: u64,
}

/// A transport between nodes. One value serves every node that is attached through it.
pub trait Channel: Send + Sync + 'static {
    /// Connects a node to the channel under `name`, and returns its handles for sending and receiving. A name can be
    /// reused as soon as its previous holder has detached. If the remote side needs time to notice the detachment, this
    /// method waits for it.
    fn attach(&self, name: Name) -> BoxFuture<'_, Result<Attachment, ChannelError>>;

    /// The nodes that the channel's options name. There are none by default, for channels that discover all nodes.
    fn configured_peers(&self) -> Vec<Name> {
        Vec::new()
    }
}

/// A node's connection to a channel.
///
/// The node detaches when every clone of `port` is dropped, or on [`Port::close`]. Dropping only the inbox does not
/// detach it: the node then receives nothing, and its name stays taken.
pub struct Attachment {
    /// The sending half.
    pub port: Arc<dyn Port>,
    /// The receiving half.
    pub inbox: Inbox,
}

/// The sending half of an [`Attachment`]. No method blocks or fails; a frame that cannot be delivered is dropped.
pub trait Port: Send + Sync + 'static {
    /// The name under which the node is attached.
    fn name(&self) -> &Name;

    /// Sends a frame to one node, which may be this one.
    fn send(&self, to: &Name, frame: Bytes);

    /// Sends a frame to every other attached node.
    fn broadcast(&self, frame: Bytes);

    /// Returns whether the given node is currently reachable, or `true` if the channel has no way to know.
    fn reaches(&self, _to: &Name) -> bool {
        true
    }

    /// The known reasons why frames cannot be sent or received.
    fn troubles(&self) -> Vec<Trouble> {
        Vec::new()
    }

    /// The counters of this node's connections. All are zero by default, for channels without connections.
    fn metrics(&self) -> ChannelMetrics {
        ChannelMetrics::default()
    }

    /// Detaches the node: its name is released, its inbox ends once drained, and later sends do nothing. Closing twice
    /// is harmless.
    fn close(&self);
}

/// A human-readable reason why frames do not get through.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Trouble {
    /// The unreachable node, or `None` if the whole channel is affected.
    pub peer: Option<Name>,
    /// The network address that was tried, and why frames do not get through.
    pub why: String,
}

impl Trouble {
    /// Creates a report about one node or, if `peer` is `None`, about the whole channel.
    pub fn new(peer: Option<Name>, why: impl Into<String>) -> Trouble {
        Trouble { peer, why: why.into() }
    }
}
