//! Which project a folder belongs to, and which nodes this user runs for each project.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use conflux::private_files::{HeldSecret, loopback_id, random_secret, shares_loopback};
use serde::{Deserialize, Serialize};

/// The configuration file, which marks the folder of a project.
pub const CONFIG_FILE: &str = "conflux.toml";

/// The extension of the files that describe running nodes.
const EXTENSION: &str = "project";

/// Returns the nearest folder with a configuration file, from `start` upwards.
///
/// The search ends at another user's folder. Anybody can put a file into `/tmp`, and it must not redirect a command.
pub fn project_folder(start: &Path) -> Option<&Path> {
    let owner = owner_of(start);
    let mut folders = start.ancestors().take_while(|folder| owner_of(folder) == owner);
    let folder = folders.find(|folder| folder.join(CONFIG_FILE).exists())?;
    (folder == start || owner_of(&folder.join(CONFIG_FILE)) == owner).then_some(folder)
}

/// Returns the canonical path of the working directory.
pub fn working_directory() -> Option<PathBuf> {
    fs::canonicalize(".").ok()
}

/// Returns the address at which this machine reaches a listener.
pub fn reachable(listener: SocketAddr) -> SocketAddr {
    match listener.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, listener.port()).into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, listener.port()).into(),
        _ => listener,
    }
}

/// Returns the URL at which this machine reaches a listener.
pub fn url_of(listener: SocketAddr) -> String {
    format!("http://{}", reachable(listener))
}

#[cfg(unix)]
fn owner_of(path: &Path) -> Option<u32> {
    Some(std::os::unix::fs::MetadataExt::uid(&path.metadata().ok()?))
}

#[cfg(not(unix))]
fn owner_of(_: &Path) -> Option<u32> {
    None
}

/// How the nodes were started.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Runner {
    /// `conflux node` with the project's `conflux.toml`.
    Node,
    /// `conflux dev`.
    Dev,
    /// Any other way. Commands do not choose such a node by themselves, and only learn whose address it holds.
    Other,
}

/// The nodes of one running program.
#[derive(Debug, Serialize, Deserialize)]
pub struct RunningNodes {
    /// The canonical path of the project's folder.
    pub folder: PathBuf,
    /// How the nodes were started.
    pub runner: Runner,
    /// The URLs at which the nodes serve operators.
    pub urls: Vec<String>,
    network: Option<String>,
}

impl RunningNodes {
    /// Lets this user's commands find the nodes, as long as the result lives. Without a private directory, the commands use
    /// only the configuration file.
    pub fn announce(folder: PathBuf, runner: Runner, urls: Vec<String>) -> Option<HeldSecret> {
        // This removes the files of killed processes.
        RunningNodes::all();
        let nodes = RunningNodes { folder, runner, urls, network: loopback_id().map(str::to_owned) };
        HeldSecret::create(&format!("{}.{EXTENSION}", &random_secret()[..16]), &serde_json::to_string(&nodes).ok()?)
            .ok()
    }

    /// Announces a node that no `conflux.toml` has configured. It belongs to the project around `folder`, or else to `folder`.
    pub fn announce_other(folder: &Path, listener: SocketAddr) -> Option<HeldSecret> {
        let folder = fs::canonicalize(folder).ok()?;
        let folder = project_folder(&folder).unwrap_or(&folder).to_owned();
        RunningNodes::announce(folder, Runner::Other, vec![url_of(listener)])
    }

    /// Returns the nodes that this user runs on this machine.
    pub fn all() -> Vec<RunningNodes> {
        let texts = HeldSecret::find_all(EXTENSION);
        let all = texts.iter().filter_map(|text| conflux::plain_json::from_str::<RunningNodes>(text).ok());
        all.filter(|nodes| shares_loopback(nodes.network.as_deref())).collect()
    }
}
