//! The HTTP server of one node, and the checks of its options.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use conflux_http::{Access, Opening, Options, ServeError, with_pages_except};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::args::users::check_origins;
use crate::ui::exit::Refusal;

pub(crate) struct HttpServer {
    pub(crate) address: SocketAddr,
    pub(crate) access: &'static str,
    pub(crate) opening: Opening,
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), ServeError>>,
}

impl HttpServer {
    /// Starts the server. It also serves the static files in `www`, except those in `private`.
    pub(crate) fn serve(
        listener: TcpListener,
        address: SocketAddr,
        options: Options,
        www: Option<&Path>,
        private: Vec<PathBuf>,
    ) -> HttpServer {
        conflux_http::resources::raise_file_limit();
        let opening = Opening::new(&options);
        let access = access(&options.access);
        let routes = opening.router();
        let router = match www {
            Some(directory) => with_pages_except(routes, directory, private),
            None => routes,
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let shutdown = async { drop(stopped.await) };
        let server = tokio::spawn(async move { conflux_http::serve(listener, router, &options, shutdown).await });
        HttpServer { address, access, opening, stop, server }
    }

    /// Stops the server, letting requests in progress finish.
    pub(crate) async fn end(self) {
        // The server may have stopped already.
        let _ = self.stop.send(());
        let _ = self.server.await;
    }
}

pub(crate) fn access(access: &Access) -> &'static str {
    match access {
        Access::Tokens(_) => "to clients with a token",
        Access::Loopback | Access::Application => "to programs on this machine",
    }
}

/// Validates `--cors`, and fails if `--cors` or `--www` is given without an HTTP server that would use it.
pub(crate) fn check_web_options(
    has_http: bool,
    has_users: bool,
    cors: &[String],
    has_www: bool,
) -> Result<(), Refusal> {
    if has_www && !has_http && !has_users {
        let message = "--www requires HTTP, which is not enabled: pass --http HOST:PORT or --users HOST:PORT";
        return Err(Refusal::new(message));
    }
    if !cors.is_empty() && !has_http {
        let instead = if has_users { "; for the users' port, use --origin" } else { "" };
        let message = "--cors requires HTTP, which is not enabled: pass --http HOST:PORT";
        return Err(Refusal::new(format!("{message}{instead}")));
    }
    check_origins("--cors", cors)
}

pub(crate) fn check_www(www: Option<&Path>) -> Result<(), Refusal> {
    match www.filter(|www| !www.is_dir()) {
        Some(www) => Err(Refusal::new(format!("--www {} is not a directory", www.display()))),
        None => Ok(()),
    }
}
