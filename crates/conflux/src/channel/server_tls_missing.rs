//! A stub that replaces `server_tls` in builds without the `tls` feature.

use std::io;
use std::path::PathBuf;

use tokio::net::TcpStream;

use super::shared::SharedError;
use super::stream::Stream;

/// Uninhabited: `new` always fails.
pub(super) enum ServerTls {}

impl ServerTls {
    pub(super) fn new(
        _: Option<&PathBuf>,
        _: Option<&(PathBuf, PathBuf)>,
        _: String,
        _: impl FnOnce() -> SharedError,
    ) -> Result<ServerTls, SharedError> {
        Err(SharedError::WithoutTls)
    }

    #[expect(clippy::unused_async, reason = "as where there is TLS")]
    pub(super) async fn connect(&self, _: TcpStream) -> io::Result<Box<dyn Stream>> {
        match *self {}
    }
}
