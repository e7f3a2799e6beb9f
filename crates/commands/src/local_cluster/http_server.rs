//! The HTTP server of one node, and the checks of its options.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use conflux_http::{Access, Opening, Options, OwnerToken, ServeError, with_pages_except};
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

use crate::args::users::check_origins;
use crate::process::log_access::is_log_shared;
use crate::ui::exit::Refusal;

pub(crate) struct HttpServer {
    pub(crate) address: SocketAddr,
    /// Describes who may use the server.
    pub(crate) access: String,
    pub(crate) devtools_link: String,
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
    ) -> Result<HttpServer, Refusal> {
        conflux_http::resources::raise_file_limit();
        let opening = Opening::new(&options);
        let token_file = publish_token(&options.access, address)?;
        let access = match &token_file {
            Some(file) => format!("to programs with the token in {}", file.path().display()),
            None => access(&options.access).to_owned(),
        };
        let devtools_link = devtools_link(&options.access, address);
        let routes = opening.router();
        let router = match www {
            Some(directory) => with_pages_except(routes, directory, private),
            None => routes,
        };
        let (stop, stopped) = oneshot::channel::<()>();
        let shutdown = async {
            // A dropped sender also ends the server.
            let _ = stopped.await;
            drop(token_file);
        };
        let server = tokio::spawn(async move { conflux_http::serve(listener, router, &options, shutdown).await });
        Ok(HttpServer { address, access, devtools_link, opening, stop, server })
    }

    /// Stops the server, letting requests in progress finish.
    pub(crate) async fn end(self) {
        // The server may have stopped already.
        let _ = self.stop.send(());
        let _ = self.server.await;
    }
}

/// Returns the access of a server without a token file. `is_open` is whether `--open-http` was given.
pub(crate) fn local_access(is_open: bool) -> Access {
    if is_open { Access::Loopback } else { Access::default() }
}

/// Writes the file of the token, if the server has to create one. It then exists before the address is printed.
pub(crate) fn publish_token(access: &Access, address: SocketAddr) -> Result<Option<OwnerToken>, Refusal> {
    let published = matches!(access, Access::Owner).then(|| OwnerToken::publish(address)).transpose();
    published.map_err(|error| Refusal::new(ServeError::Token(error)))
}

/// Returns the link to the devtools. A token is in the fragment, which a browser sends to no server.
pub(crate) fn devtools_link(access: &Access, address: SocketAddr) -> String {
    match access {
        Access::Owner if is_log_shared() => format!("http://{address}/devtools/ (`conflux token` prints its token)"),
        Access::Owner => format!("http://{address}/devtools/#token={}", OwnerToken::text()),
        _ => format!("http://{address}/devtools/"),
    }
}

pub(crate) fn access(access: &Access) -> &'static str {
    match access {
        Access::Owner => "to programs with the token that it creates",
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
