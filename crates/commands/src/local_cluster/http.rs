//! HTTP for the nodes of `conflux dev`: one port for each node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use conflux::JsonNode;
use conflux_core::NodeName;
use conflux_http::{Limits, Options};
use tokio::net::{TcpListener, lookup_host};

use crate::local_cluster::http_server::{HttpServer, check_pages, check_www};
use crate::local_cluster::names::name_of;
use crate::ui::exit::Refusal;

/// How long the server of a closed node may take to finish pending requests.
const GRACE: Duration = Duration::from_millis(200);

/// The HTTP options of `dev`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DevHttpOptions {
    /// Serve HTTP to this machine: node a at this address, b at the next port, and so on. The nodes keep running when
    /// piped input ends
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Origins whose pages may call the nodes, such as http://localhost:5173; `*` for all
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    cors: Vec<String>,
    /// A directory of static files that each node serves, with `index.html` at `/`
    #[arg(long, value_name = "DIR")]
    www: Option<PathBuf>,
}

/// The HTTP servers of the nodes of `dev`. A node that is down does not listen.
#[derive(Default)]
pub(crate) struct DevHttp {
    addresses: Vec<(NodeName, SocketAddr)>,
    servers: BTreeMap<NodeName, HttpServer>,
    options: Options,
    www: Option<PathBuf>,
}

impl DevHttp {
    /// Binds the ports of `size` nodes, if `--http` is given.
    pub(crate) async fn bind(given: DevHttpOptions, size: usize) -> Result<DevHttp, Refusal> {
        let DevHttpOptions { http, mut cors, www } = given;
        check_pages(http.is_some(), &cors, www.is_some())?;
        let Some(wanted) = http else { return Ok(DevHttp::default()) };
        check_www(www.as_deref())?;
        let refused = |why: String| Refusal::new(format!("--http {wanted:?} cannot be served: {why}"));
        let found = lookup_host(&wanted).await.map_err(|error| refused(format!("{error}; write HOST:PORT")))?;
        let first = found.min().filter(|address| address.ip().to_canonical().is_loopback());
        let first = first.ok_or_else(|| refused("`dev` has no tokens, so it only listens on 127.0.0.1".into()))?;
        let (mut addresses, mut listeners) = (Vec::new(), Vec::new());
        for nth in 0..size {
            let port = if first.port() == 0 { 0 } else { usize::from(first.port()) + nth };
            let port = u16::try_from(port).map_err(|_| refused(format!("{size} nodes need ports beyond 65535")))?;
            let failed = |error| refused(format!("port {port} for node {}: {error}", name_of(nth)));
            let listener = TcpListener::bind((first.ip(), port)).await.map_err(failed)?;
            let address = listener.local_addr().map_err(failed)?;
            // A page served by one node also calls the other nodes.
            cors.extend(
                www.iter().flat_map(|_| [format!("http://{address}"), format!("http://localhost:{}", address.port())]),
            );
            addresses.push((name_of(nth), address));
            listeners.push(listener);
        }
        let limits = Limits { grace: GRACE, ..Limits::default() };
        let options = Options { cors: cors.into(), limits, ..Options::default() };
        let servers = addresses.iter().zip(listeners).map(|((name, address), listener)| {
            (name.clone(), HttpServer::serve((listener, *address, options.clone()), www.as_deref(), Vec::new()))
        });
        Ok(DevHttp { servers: servers.collect(), addresses, options, www })
    }

    /// Returns the address of each node. Empty without `--http`.
    pub(crate) fn addresses(&self) -> &[(NodeName, SocketAddr)] {
        &self.addresses
    }

    /// Routes a node's port to the newly started `node`, binding the port again after a restart.
    pub(crate) async fn serve(&mut self, node: &Arc<dyn JsonNode>) -> Result<(), Refusal> {
        let Some((name, address)) = self.addresses.iter().find(|(name, _)| **name == *node.id()) else { return Ok(()) };
        if !self.servers.contains_key(name) {
            let failed = |error| Refusal::new(format!("node {name:?} is up, but cannot listen at {address}: {error}"));
            let listener = TcpListener::bind(address).await.map_err(failed)?;
            let server = HttpServer::serve((listener, *address, self.options.clone()), self.www.as_deref(), Vec::new());
            self.servers.insert(name.clone(), server);
        }
        self.servers[name].opening.opened(node.clone());
        Ok(())
    }

    /// Stops serving a node that has closed.
    pub(crate) async fn stop(&mut self, name: &str) {
        if let Some(server) = self.servers.remove(name) {
            server.end().await;
        }
    }
}
