//! Binds a node's ports. A port in use is an error at startup, but not for `--check`, because the node being checked
//! may already be running.

use std::io;
use std::net::SocketAddr;

use tokio::net::TcpListener;

use crate::ui::output::tell;

/// How to handle a port that is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ports {
    /// Fail.
    Needed,
    /// Warn, and continue on another port.
    MayBeTaken,
}

impl Ports {
    /// Binds `HOST:PORT`. If the port is in use and that is allowed, binds another port on the same host and also
    /// returns the original address.
    pub(super) async fn bind<T, E>(
        self,
        address: &str,
        bind: impl AsyncFn(String) -> Result<T, E>,
        in_use: impl Fn(&E) -> bool,
    ) -> Result<(T, Option<String>), E> {
        match (bind(address.to_owned()).await, address.rsplit_once(':')) {
            (Err(error), Some((host, _))) if self == Ports::MayBeTaken && in_use(&error) => {
                tell!("warning: {address} is in use, either by a running instance of this node or by another program");
                Ok((bind(format!("{host}:0")).await?, Some(address.to_owned())))
            }
            (bound, _) => Ok((bound?, None)),
        }
    }

    /// Like `bind`, for a plain listener. Also returns the address that the node would use outside `--check`.
    pub(super) async fn listen(self, address: &str) -> io::Result<(TcpListener, SocketAddr)> {
        let in_use = |error: &io::Error| error.kind() == io::ErrorKind::AddrInUse;
        let (listener, taken) = self.bind(address, TcpListener::bind, in_use).await?;
        let bound = listener.local_addr()?;
        let port = taken.and_then(|taken| taken.rsplit_once(':')?.1.parse().ok()).unwrap_or(bound.port());
        Ok((listener, SocketAddr::new(bound.ip(), port)))
    }
}
