//! The errors of a connection to a Redis server.

use std::io;

use ::redis::{ErrorKind, RedisError};

use crate::channel::shared::SILENCE_MAX;
use crate::channel::stream::ServerConnectError;

/// The reason why a node cannot connect to Redis, or has lost its connection. `address` is the server's `HOST:PORT`.
#[derive(Debug, thiserror::Error)]
pub(super) enum RedisLinkError {
    /// The server accepted no connection.
    #[error(transparent)]
    Connect(#[from] ServerConnectError),
    /// The TLS handshake failed.
    #[error("{address}: {source}")]
    Tls { address: String, source: io::Error },
    /// The server did not answer the TLS handshake.
    #[error("{address} accepted the connection, but does not speak TLS")]
    TlsTimeout { address: String },
    /// Logging in or subscribing failed.
    #[error("{address}: {}", error_message(.source))]
    Setup { address: String, source: RedisError },
    /// The server did not answer the login or the subscription.
    #[error("{address} accepted the connection, but sent nothing")]
    SetupTimeout { address: String },
    /// A message could not be published.
    #[error("{}", error_message(.source))]
    Publish { source: RedisError },
    /// The server was a primary when the node connected.
    #[error("{address} became a replica")]
    BecameReplica { address: String },
    /// The server was a replica when the node connected.
    #[error("{address} became a primary")]
    BecamePrimary { address: String },
    /// The subscription delivers nothing, not even the node's own beats.
    #[error("{address} was silent for {SILENCE_MAX:?}")]
    Silent { address: String },
    /// The subscription has ended.
    #[error("{address} closed the connection")]
    Closed { address: String },
}

/// Formats a Redis error on one line. A parse error gets a fixed text, because the library's text would include the
/// bytes that it could not parse.
fn error_message(error: &RedisError) -> String {
    match error.kind() {
        ErrorKind::Parse => "the server at that address is not a Redis server".to_owned(),
        _ => error.to_string().split_whitespace().collect::<Vec<_>>().join(" "),
    }
}
