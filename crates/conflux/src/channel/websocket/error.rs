//! The errors of a connection between a node and a relay, as each side sees them.

use std::io;

use tokio_tungstenite::tungstenite;
use tokio_tungstenite::tungstenite::http::StatusCode;

use crate::channel::shared::SILENCE_MAX;
use crate::channel::stream::ServerConnectError;

/// The reason why a node cannot connect to a relay, or has lost its connection. `address` is the relay's `HOST:PORT`.
#[derive(Debug, thiserror::Error)]
pub(super) enum RelayLinkError {
    /// The relay accepted no connection.
    #[error(transparent)]
    Connect(#[from] ServerConnectError),
    /// The TLS handshake failed.
    #[error("{address}: {source}")]
    Tls { address: String, source: io::Error },
    /// The server answered the upgrade with an HTTP error. `reason` is its body.
    #[error("{address} refuses this node: {status}: {reason}")]
    Refused { address: String, status: StatusCode, reason: String },
    /// The websocket handshake failed in any other way.
    #[error("{address} is not a relay: {source}")]
    Handshake { address: String, source: tungstenite::Error },
    /// Reading from the open websocket failed.
    #[error(transparent)]
    Socket(tungstenite::Error),
    /// The relay does not even answer pings.
    #[error("the relay was silent for {SILENCE_MAX:?}")]
    Silent,
    /// The connection ended without a reason.
    #[error("the relay closed the connection")]
    Closed,
    /// The relay sent a close frame.
    #[error("the relay closed the connection: {reason}")]
    ClosedWithReason { reason: String },
}

/// The reason why a relay ends the connection of a node.
#[derive(Debug, thiserror::Error)]
pub(super) enum GuestError {
    /// Reading from the websocket, or writing to it, failed.
    #[error(transparent)]
    Socket(tungstenite::Error),
    /// The node does not even answer pings.
    #[error("it was silent for {SILENCE_MAX:?}")]
    Silent,
    /// The recipient of a message cannot be parsed.
    #[error("it sent a message that is not a conflux envelope")]
    NotEnvelope,
    /// Writing to the node has timed out.
    #[error("the other side is not reading")]
    NotReading,
}
