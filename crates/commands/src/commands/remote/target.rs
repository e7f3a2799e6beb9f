//! The options that select which nodes to contact, and with which token.

use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::sync::Once;

use clap::Args;
use conflux::address;
use conflux::private_files::refused_directory;
use conflux_core::RoomName;
use conflux_http::client::Client;
use conflux_http::project::{CONFIG_FILE, Runner, RunningNodes, project_folder, reachable, url_of, working_directory};
use conflux_http::{OwnerToken, Tokens};

use crate::args::values::path;
use crate::commands::node::ConfiguredPort;
use crate::ui::exit::Refusal;
use crate::ui::output::tell;

/// The address of the node outside a project.
const ADDRESS: &str = "http://127.0.0.1:8001";

/// The environment variable that overrides the default address.
pub(super) const VARIABLE: &str = "CONFLUX_AT";

/// Which nodes to ask, and the token for them.
#[derive(Clone, Debug, Args)]
pub(crate) struct At {
    /// A node's HTTP address; repeat the option or use commas for several [default: the node of this folder's project]
    #[arg(long = "at", value_name = "URL")]
    pub(crate) addresses: Vec<String>,
    /// A file with a token, or with ROLE TOKEN lines, from which the token of the strongest role is used
    #[arg(long, value_name = "FILE", value_parser = path())]
    pub(crate) token_file: Option<PathBuf>,
}

/// The nodes that a command asks.
struct Target {
    addresses: Vec<String>,
    /// The token file of the project, if the addresses are the project's.
    token_file: Option<PathBuf>,
}

impl At {
    /// Like [`client`](Self::client), restricted to `room` if one is given.
    pub(crate) fn client_in(&self, room: Option<&RoomName>) -> Result<Client, Refusal> {
        let client = self.client()?;
        Ok(match room {
            Some(room) => client.in_room(room),
            None => client,
        })
    }

    /// Returns a client for the addresses from `--at`, the environment or the project.
    pub(crate) fn client(&self) -> Result<Client, Refusal> {
        let Target { addresses, token_file } = self.target()?;
        let client = Client::new(addresses).map_err(Refusal::new)?;
        Ok(self.token_of(token_file)?.iter().fold(client, |client, token| client.token(token)))
    }

    /// Returns the words with which another command reaches the same nodes.
    pub(super) fn words(&self) -> Vec<String> {
        let mut words = Vec::from_iter(self.addresses.iter().flat_map(|address| ["--at".to_owned(), address.clone()]));
        if let Some(path) = &self.token_file {
            words.extend(["--token-file".to_owned(), path.display().to_string()]);
        }
        words
    }

    /// Returns the strongest token of `--token-file`, or else of the project's token file.
    pub(crate) fn token(&self) -> Result<Option<String>, Refusal> {
        self.token_of(self.target()?.token_file)
    }

    /// Returns the token that the other commands would send, for `conflux token`.
    pub(crate) fn effective_token(&self) -> Result<String, Refusal> {
        let client = self.client()?;
        let found = || client.addresses().find_map(OwnerToken::find).map(|found| found.token);
        self.token()?.or_else(found).ok_or_else(|| {
            if let Some(why) = refused_directory() {
                return Refusal::new(why);
            }
            Refusal::new(format!(
                "no node of this user has created a token for {}: start the node, or run this command as the node's user. A \
                 node with --token-file or --open-http creates no token",
                client.addresses().collect::<Vec<_>>().join(", ")
            ))
        })
    }

    fn token_of(&self, of_project: Option<PathBuf>) -> Result<Option<String>, Refusal> {
        let Some(path) = self.token_file.as_ref().or(of_project.as_ref()) else { return Ok(None) };
        let tokens =
            Tokens::load_for_client(path).map_err(|error| Refusal::naming(path, &error).of_option("--token-file"))?;
        Ok(Some(tokens.strongest().to_owned()))
    }

    fn target(&self) -> Result<Target, Refusal> {
        let listed = |text: &str| match text.contains('@') {
            // Do not split: a password may contain a comma, and errors must not show any part of it. The client rejects
            // the whole string.
            true => vec![text.to_owned()],
            false => address::list(text).map(str::to_owned).collect(),
        };
        let addresses = match (self.addresses.as_slice(), std::env::var(VARIABLE)) {
            ([], Ok(text)) if !text.trim().is_empty() => listed(&text),
            ([], Err(std::env::VarError::NotUnicode(_))) => {
                return Err(Refusal::new(format!("{VARIABLE} is not valid UTF-8")));
            }
            ([], _) => return default_target(),
            (given, _) => match listed(&given.join(" ")) {
                // Probably an unset shell variable, so do not fall back to the local default.
                none if none.is_empty() => {
                    return Err(Refusal::new("--at is empty: pass the address where a node serves HTTP"));
                }
                addresses => addresses,
            },
        };
        Ok(Target { addresses, token_file: None })
    }
}

/// Returns the nodes of the project that the working directory belongs to.
fn default_target() -> Result<Target, Refusal> {
    let running = RunningNodes::all();
    let here = working_directory().unwrap_or_default();
    if let Some(folder) = project_folder(&here) {
        return project_target(folder, &running);
    }
    let of_dev = urls_of(&running, &here, Runner::Dev);
    if !of_dev.is_empty() {
        return Ok(Target { addresses: of_dev, token_file: None });
    }
    let addresses = vec![ADDRESS.to_owned()];
    refuse_foreign(&running, &addresses, |nodes| are_nested(&nodes.folder, &here))?;
    Ok(Target { addresses, token_file: None })
}

/// Fails if the nodes at one of the URLs do not belong to the command's folder.
fn refuse_foreign(
    running: &[RunningNodes],
    urls: &[String],
    is_own: impl Fn(&RunningNodes) -> bool,
) -> Result<(), Refusal> {
    for nodes in running.iter().filter(|nodes| !is_own(nodes)) {
        if let Some(url) = nodes.urls.iter().find(|url| urls.contains(url)) {
            return Err(Refusal::new(format!(
                "the node at {url} belongs to the project in {}: pass --at with the address of the node that you mean, and \
                 give each project a port of its own",
                nodes.folder.display()
            )));
        }
    }
    Ok(())
}

/// Whether one folder is the other, or is inside it.
fn are_nested(one: &Path, other: &Path) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

/// Returns a project's running nodes, or else those of its `conflux dev`, or else the address in its configuration.
fn project_target(folder: &Path, running: &[RunningNodes]) -> Result<Target, Refusal> {
    let ConfiguredPort { http, token_file } = ConfiguredPort::read(folder)?;
    let configured: Vec<String> = http.iter().flat_map(|http| urls_at(http)).collect();
    let mut own = urls_of(running, folder, Runner::Node);
    if own.iter().any(|url| configured.contains(url)) {
        own.retain(|url| configured.contains(url));
    }
    if !own.is_empty() {
        return Ok(Target { addresses: own, token_file });
    }
    let of_dev = urls_of(running, folder, Runner::Dev);
    if !of_dev.is_empty() {
        static NOTE: Once = Once::new();
        NOTE.call_once(|| tell!("asking the nodes of `conflux dev` in {}", folder.display()));
        return Ok(Target { addresses: of_dev, token_file: None });
    }
    let file = folder.join(CONFIG_FILE);
    let Some(http) = http else {
        return Err(Refusal::new(format!(
            "{} has no `http`, and this user runs no node of the project: pass --at HOST:PORT",
            file.display()
        )));
    };
    // A folder with a configuration of its own is another project, even inside this one.
    let is_own = |nodes: &RunningNodes| {
        nodes.folder == folder || are_nested(&nodes.folder, folder) && !nodes.folder.join(CONFIG_FILE).exists()
    };
    refuse_foreign(running, &configured, is_own)?;
    let address = http.parse().map_or(http, |listener| reachable(listener).to_string());
    Ok(Target { addresses: vec![address], token_file })
}

fn urls_of(running: &[RunningNodes], folder: &Path, runner: Runner) -> Vec<String> {
    let matching = running.iter().filter(|nodes| nodes.folder == folder && nodes.runner == runner);
    let mut urls: Vec<String> = matching.flat_map(|nodes| nodes.urls.clone()).collect();
    urls.sort();
    urls
}

/// Returns the URLs that a node with this `http` may have announced.
fn urls_at(http: &str) -> Vec<String> {
    let listeners = http.to_socket_addrs().into_iter().flatten();
    listeners.map(url_of).collect()
}
