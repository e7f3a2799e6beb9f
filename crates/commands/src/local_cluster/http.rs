//! HTTP for the nodes of `conflux dev`: each node has one port for the operator API and one for end users' browsers.
//! The devtools have one more port for the whole cluster.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use conflux::JsonNode;
use conflux::private_files::HeldSecret;
use conflux_core::NodeName;
use conflux_http::project::{Runner, RunningNodes, project_folder, working_directory};
use conflux_http::users::{Certificate, Overlay, UserOptions};
use conflux_http::{Limits, Options};
use tokio::net::{TcpListener, lookup_host};
use tokio::time::{Instant, sleep};

use crate::args::users::{UserArguments, UserSettings};
use crate::container::factory::Factory;
use crate::local_cluster::container_files::unpublished;
use crate::local_cluster::devtools::Devtools;
use crate::local_cluster::http_server::{HttpServer, check_web_options, check_www, local_access};
use crate::local_cluster::names::name_of;
use crate::local_cluster::user_server::{UserServer, check_public, check_views};
use crate::process::server::{ServerProcess, ServerProgram};
use crate::ui::exit::Refusal;
use crate::ui::output::tell;

/// How long the server of a closed node may take to finish pending requests.
const GRACE: Duration = Duration::from_millis(200);

/// How long a restarted node tries to get its port back, and the pause between its attempts.
const REBIND_TIME: Duration = Duration::from_secs(3);
const REBIND_PAUSE: Duration = Duration::from_millis(20);

/// The ports that the devtools try by default, before they let the system choose. The system might choose the port of a
/// killed node of another `dev`, which could then not listen again.
const DEVTOOLS_PORTS: Range<u16> = 4680..4700;

/// The HTTP options of `dev`.
#[derive(Clone, Debug, Args)]
pub(crate) struct DevHttpOptions {
    /// Serve HTTP to this machine: node a at this address, b at the next port, and so on. The nodes keep running when
    /// piped input ends
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Let every program on this machine use --http and the devtools without a token, as CONFLUX_OPEN_HTTP=1 does
    #[arg(long)]
    open_http: bool,
    /// Origins whose pages may call the nodes, such as http://localhost:5173; `*` for all
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    cors: Vec<String>,
    #[command(flatten)]
    users: Box<UserArguments>,
    /// A directory of static files that each node serves, with `index.html` at `/`
    #[arg(long, value_name = "DIR")]
    www: Option<PathBuf>,
    /// Serve the devtools page to this machine at this address, or `off`. With an address, the nodes keep running when
    /// piped input ends [default: 127.0.0.1:4680, or another free port]
    #[arg(long, value_name = "HOST:PORT|off")]
    devtools: Option<String>,
}

/// The HTTP servers and server functions of the nodes of `dev`. A node that is down does not listen.
#[derive(Default)]
pub(crate) struct DevHttp {
    addresses: Addresses,
    servers: BTreeMap<NodeName, HttpServer>,
    options: Options,
    user_addresses: Addresses,
    /// The listeners for end users' browsers. Each is kept here until its node first opens.
    user_listeners: BTreeMap<NodeName, TcpListener>,
    user_servers: BTreeMap<NodeName, UserServer>,
    user_options: UserOptions,
    certificate: Option<Certificate>,
    pub(crate) users: Option<UserSettings>,
    www: Option<PathBuf>,
    /// The files and directories in `www` that are never served.
    private: Vec<PathBuf>,
    pub(crate) devtools: Option<Devtools>,
    has_explicit_devtools: bool,
    server: Option<ServerProgram>,
    server_processes: BTreeMap<NodeName, ServerProcess>,
    _announcement: Option<HeldSecret>,
}

type Addresses = Vec<(NodeName, SocketAddr)>;

impl DevHttp {
    /// Binds the ports of `size` nodes for `--http` and `--users`, if they are given, and starts the devtools server.
    pub(crate) async fn bind(
        given: DevHttpOptions,
        size: usize,
        factory: &impl Factory,
        mut private: Vec<PathBuf>,
        server: Option<ServerProgram>,
    ) -> Result<DevHttp, Refusal> {
        let DevHttpOptions { http, open_http, mut cors, mut users, www, devtools } = given;
        users.guests |= users.users.is_some() && users.issuer.is_empty();
        let users = users.settings()?;
        private.extend(users.iter().flat_map(UserSettings::key_files).cloned());
        check_web_options(http.is_some(), users.is_some(), &cors, www.is_some())?;
        check_www(www.as_deref())?;
        let (mut user_options, mut certificate) = Default::default();
        if let Some(users) = &users {
            check_views(factory)?;
            check_public(www.as_deref(), factory, &private)?;
            user_options = users.options()?.reveal_errors(true);
            certificate = users.certificate()?;
        }
        private.extend(unpublished(www.as_deref(), factory));
        let (addresses, listeners) = bind_each("--http", http.as_deref(), size, true).await?;
        let (user_addresses, user_listeners) =
            bind_each("--users", users.as_ref().map(|users| &*users.address), size, false).await?;
        let has_explicit_devtools = devtools.as_deref().is_some_and(|wanted| wanted != "off");
        let devtools = match devtools.as_deref() {
            Some("off") => None,
            Some(wanted) => Some(bind_devtools(wanted).await?),
            None => {
                let taken: Vec<u16> = addresses.iter().chain(&user_addresses).map(|(_, at)| at.port()).collect();
                let bound = bind_default_devtools(&taken).await;
                bound.map_err(|error| tell!("the devtools are off: cannot listen on 127.0.0.1: {error}")).ok()
            }
        };
        if www.is_some() {
            // A page served by one node also calls the other nodes.
            cors.extend(origins_of("http", &addresses));
            let own = origins_of(users.as_ref().map_or("http", UserSettings::scheme), &user_addresses);
            user_options = origins_of("http", &addresses).chain(own).fold(user_options, UserOptions::origin);
        }
        let limits = Limits { grace: GRACE, ..Limits::default() };
        let access = local_access(open_http);
        let options = Options { access: access.clone(), cors: cors.into(), limits, ..Options::default() };
        let mut servers = BTreeMap::new();
        for ((name, address), listener) in addresses.iter().zip(listeners) {
            let server = HttpServer::serve(listener, *address, options.clone(), www.as_deref(), private.clone())?;
            servers.insert(name.clone(), server);
        }
        let announcement = announce(&addresses, devtools.as_ref().map(|(_, address)| *address), size);
        let devtools =
            devtools.map(|(listener, address)| Devtools::serve(listener, address, access, factory.name(), size));
        Ok(DevHttp {
            servers,
            addresses,
            options,
            user_listeners: user_addresses.iter().map(|(name, _)| name.clone()).zip(user_listeners).collect(),
            user_addresses,
            user_servers: BTreeMap::new(),
            user_options,
            certificate,
            users,
            www,
            private,
            devtools: devtools.transpose()?,
            has_explicit_devtools,
            server,
            server_processes: BTreeMap::new(),
            _announcement: announcement,
        })
    }

    /// Makes the users' pages show the events of `overlay`. Call it before a node is served.
    pub(crate) fn show_in_pages(&mut self, overlay: Arc<Overlay>) {
        self.user_options = std::mem::take(&mut self.user_options).overlay(overlay);
    }

    /// Returns the address of each node. Empty without `--http`.
    pub(crate) fn addresses(&self) -> &[(NodeName, SocketAddr)] {
        &self.addresses
    }

    /// Returns the address at which each node serves end users' browsers. Empty without `--users`.
    pub(crate) fn user_addresses(&self) -> &[(NodeName, SocketAddr)] {
        &self.user_addresses
    }

    /// Returns the address at which a user opens the page of `--www`, if there is one.
    pub(crate) fn page_url(&self) -> Option<String> {
        let users = self.users.as_ref().filter(|_| self.www.is_some())?;
        let (_, address) = self.user_addresses.first()?;
        Some(format!("{}://{address}", users.scheme()))
    }

    /// Whether an option names a port. The devtools' default port does not count.
    pub(crate) fn has_explicit_ports(&self) -> bool {
        !self.addresses.is_empty() || !self.user_addresses.is_empty() || self.has_explicit_devtools
    }

    /// Routes a node's ports to the newly started `node`, binding them again after a restart.
    pub(crate) async fn serve(&mut self, node: &Arc<dyn JsonNode>) -> Result<(), Refusal> {
        let www = self.www.as_deref();
        let mut user_options = self.user_options.clone();
        if let Some(server) = &self.server {
            self.server_processes.insert(node.id().into(), server.start(node.clone(), self.users.is_some()));
            user_options = user_options.functions(server.functions_of(node.id()));
        }
        if let Some((name, address)) = self.addresses.iter().find(|(name, _)| **name == *node.id()) {
            if !self.servers.contains_key(name) {
                let listener = bind_again(name, *address).await?;
                let server = HttpServer::serve(listener, *address, self.options.clone(), www, self.private.clone())?;
                self.servers.insert(name.clone(), server);
            }
            self.servers[name].opening.opened(node.clone());
        }
        if let Some((name, address)) = self.user_addresses.iter().find(|(name, _)| **name == *node.id()) {
            let listener = match self.user_listeners.remove(name) {
                Some(listener) => listener,
                None => bind_again(name, *address).await?,
            };
            let server = UserServer::serve(
                listener,
                node.clone(),
                user_options,
                self.certificate.clone(),
                www,
                self.private.clone(),
            );
            self.user_servers.insert(name.clone(), server);
        }
        Ok(())
    }

    /// Stops serving a node that has closed.
    pub(crate) async fn stop(&mut self, name: &str) {
        if let Some(server) = self.servers.remove(name) {
            server.end().await;
        }
        if let Some(server) = self.user_servers.remove(name) {
            server.end(GRACE).await;
        }
        if let Some(process) = self.server_processes.remove(name) {
            process.finish_reports().await;
        }
    }

    /// Gives each node's `onFailure` a moment to deliver the remaining reports.
    pub(crate) async fn finish_reports(&self) {
        futures_util::future::join_all(self.server_processes.values().map(ServerProcess::finish_reports)).await;
    }
}

/// Lets the commands in this project's folder find the nodes: at `--http`, or else behind the devtools.
fn announce(addresses: &Addresses, devtools: Option<SocketAddr>, size: usize) -> Option<HeldSecret> {
    let here = working_directory()?;
    let project = project_folder(&here);
    let mut urls: Vec<String> = addresses.iter().map(|(_, address)| format!("http://{address}")).collect();
    if urls.is_empty() {
        // Outside a project, `dev` without `--http` must not take the commands away from a node at the default address.
        let (devtools, _) = devtools.zip(project)?;
        urls.extend((0..size).map(|nth| format!("http://{devtools}/nodes/{}", name_of(nth))));
    }
    RunningNodes::announce(project.unwrap_or(&here).to_owned(), Runner::Dev, urls)
}

/// Binds `size` consecutive ports, starting at `wanted`. With `is_local`, the host must be a loopback address.
async fn bind_each(
    option: &str,
    wanted: Option<&str>,
    size: usize,
    is_local: bool,
) -> Result<(Addresses, Vec<TcpListener>), Refusal> {
    let mut addresses = Vec::new();
    let mut listeners = Vec::new();
    let Some(wanted) = wanted else { return Ok((addresses, listeners)) };
    let refused = |why: String| cannot_serve(option, wanted, &why);
    let first = resolve(wanted, is_local).await.map_err(|error| refused(error.to_string()))?;
    for nth in 0..size {
        let port = if first.port() == 0 { 0 } else { usize::from(first.port()) + nth };
        let port = u16::try_from(port).map_err(|_| refused(format!("{size} nodes need ports beyond 65535")))?;
        let failed = |error| refused(format!("port {port} for node {}: {error}", name_of(nth)));
        let listener = TcpListener::bind((first.ip(), port)).await.map_err(failed)?;
        addresses.push((name_of(nth), listener.local_addr().map_err(failed)?));
        listeners.push(listener);
    }
    Ok((addresses, listeners))
}

/// The reason why `dev` cannot listen at the address of an option.
#[derive(Debug, thiserror::Error)]
enum ListenAddressError {
    #[error("{0}; write HOST:PORT")]
    Lookup(#[source] io::Error),
    #[error("the host has no address")]
    NotFound,
    #[error("`dev` has no token file, so it only listens on 127.0.0.1")]
    NotLoopback,
}

async fn resolve(wanted: &str, is_local: bool) -> Result<SocketAddr, ListenAddressError> {
    let found = lookup_host(wanted).await.map_err(ListenAddressError::Lookup)?;
    let first = found.min().ok_or(ListenAddressError::NotFound)?;
    if is_local && !first.ip().to_canonical().is_loopback() {
        return Err(ListenAddressError::NotLoopback);
    }
    Ok(first)
}

fn cannot_serve(option: &str, wanted: &str, why: &str) -> Refusal {
    Refusal::new(format!("{option} {wanted:?} cannot be served: {why}"))
}

async fn bind_devtools(wanted: &str) -> Result<(TcpListener, SocketAddr), Refusal> {
    let refused = |why: String| cannot_serve("--devtools", wanted, &why);
    let address = resolve(wanted, true).await.map_err(|error| refused(error.to_string()))?;
    listen(address).await.map_err(|error| refused(format!("{error}; choose another port, or 0 for any free one")))
}

/// Binds a free port that is not in `taken`. Some systems would let 127.0.0.1 shadow a port that is bound on 0.0.0.0.
async fn bind_default_devtools(taken: &[u16]) -> io::Result<(TcpListener, SocketAddr)> {
    for port in DEVTOOLS_PORTS.filter(|port| !taken.contains(port)) {
        if let Ok(bound) = listen(SocketAddr::from((Ipv4Addr::LOCALHOST, port))).await {
            return Ok(bound);
        }
    }
    listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).await
}

async fn listen(address: SocketAddr) -> io::Result<(TcpListener, SocketAddr)> {
    let listener = TcpListener::bind(address).await?;
    let address = listener.local_addr()?;
    Ok((listener, address))
}

/// Binds the port of a node that has restarted. A child process that is being started holds a copy of the old listener for a moment.
async fn bind_again(name: &str, address: SocketAddr) -> Result<TcpListener, Refusal> {
    let deadline = Instant::now() + REBIND_TIME;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => return Ok(listener),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && Instant::now() < deadline => {
                sleep(REBIND_PAUSE).await;
            }
            Err(error) => {
                return Err(Refusal::new(format!("node {name:?} is up, but cannot listen at {address}: {error}")));
            }
        }
    }
}

/// Returns the origins under which a browser on this machine loads pages from these addresses.
fn origins_of(scheme: &str, addresses: &[(NodeName, SocketAddr)]) -> impl Iterator<Item = String> {
    addresses.iter().flat_map(move |(_, address)| {
        let port = address.port();
        let host = if address.ip().is_unspecified() { format!("127.0.0.1:{port}") } else { address.to_string() };
        [format!("{scheme}://{host}"), format!("{scheme}://localhost:{port}")]
    })
}
