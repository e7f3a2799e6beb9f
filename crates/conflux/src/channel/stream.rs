//! Plain and encrypted byte streams, and connecting to a server.

#[cfg(any(feature = "websocket", feature = "redis"))]
use std::time::Duration;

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

/// Connects to the first address of `HOST:PORT` that accepts. The error is a human-readable message.
#[cfg(any(feature = "websocket", feature = "redis"))]
pub(super) async fn connect(address: &str) -> Result<TcpStream, String> {
    let found = lookup_host(address).await.map_err(|error| format!("{address} cannot be resolved: {error}"))?;
    let mut failed = format!("{address}: it resolves to no address");
    for socket in found {
        failed = match timeout(ADDRESS_TIME, TcpStream::connect(socket)).await {
            Ok(Ok(stream)) => {
                stream.set_nodelay(true).map_err(|error| error.to_string())?;
                return Ok(stream);
            }
            Ok(Err(error)) => format!("{address}: {error}"),
            Err(_) => format!("{address}: {socket} did not answer in {ADDRESS_TIME:?}"),
        };
    }
    Err(failed)
}
