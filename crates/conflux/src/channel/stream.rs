//! Plain and encrypted byte streams, and connecting to a server.

#[cfg(any(feature = "websocket", feature = "redis"))]
use std::{io, net::SocketAddr, time::Duration};

use tokio::io::{AsyncRead, AsyncWrite};
#[cfg(any(feature = "websocket", feature = "redis"))]
use tokio::{
    net::{TcpStream, lookup_host},
    time::timeout,
};

/// A bidirectional byte stream, plain or encrypted.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// The connect timeout for each address of a server, so that one unresponsive address cannot use up all the time.
#[cfg(any(feature = "websocket", feature = "redis"))]
const ADDRESS_TIME: Duration = Duration::from_secs(3);

/// The reason why a server accepted no connection. `address` is its `HOST:PORT`.
#[cfg(any(feature = "websocket", feature = "redis"))]
#[derive(Debug, thiserror::Error)]
pub(super) enum ServerConnectError {
    /// The lookup of the host failed.
    #[error("{address} cannot be resolved: {source}")]
    Resolve { address: String, source: io::Error },
    /// The lookup of the host found nothing.
    #[error("{address}: it resolves to no address")]
    NoAddress { address: String },
    /// The host's last address refused the connection, or is unreachable.
    #[error("{address}: {source}")]
    Connect { address: String, source: io::Error },
    /// The host's last address did not answer.
    #[error("{address}: {socket} did not answer in {ADDRESS_TIME:?}")]
    Timeout { address: String, socket: SocketAddr },
    /// The connected socket could not be configured.
    #[error(transparent)]
    Configure(io::Error),
}

/// Connects to the first address of `HOST:PORT` that accepts.
#[cfg(any(feature = "websocket", feature = "redis"))]
pub(super) async fn connect(address: &str) -> Result<TcpStream, ServerConnectError> {
    let unresolved = |source| ServerConnectError::Resolve { address: address.into(), source };
    let found = lookup_host(address).await.map_err(unresolved)?;
    let mut failed = ServerConnectError::NoAddress { address: address.into() };
    for socket in found {
        failed = match timeout(ADDRESS_TIME, TcpStream::connect(socket)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay(true).map_err(ServerConnectError::Configure)?;
                return Ok(stream);
            }
            Ok(Err(source)) => ServerConnectError::Connect { address: address.into(), source },
            Err(_) => ServerConnectError::Timeout { address: address.into(), socket },
        };
    }
    Err(failed)
}
