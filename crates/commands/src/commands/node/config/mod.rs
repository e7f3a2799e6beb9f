//! The configuration of a node, from flags and a file. Flags take precedence.

mod arguments;
mod file;
mod medium;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::{Path, PathBuf};

use conflux::text::trimmed;
use conflux_http::project::CONFIG_FILE;

pub(crate) use self::arguments::NodeArguments;
use self::arguments::missing;
use self::file::File;
pub(crate) use self::medium::ChannelSettings;
use self::medium::medium_of;
use crate::args::effects::EffectArguments;
use crate::args::history::HistoryOptions;
use crate::args::keep::KeepOptions;
use crate::args::settings::SettingFlags;
use crate::args::timing::Timing;
use crate::args::users::UserSettings;
use crate::args::values::{meet, socket};
use crate::local_cluster::http_server::check_web_options;
use crate::ui::exit::Refusal;

/// The settings of `node`, merged from the command line and the configuration file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NodeSettings {
    pub(crate) file: Option<PathBuf>,
    pub(crate) app: Option<PathBuf>,
    pub(crate) id: String,
    pub(crate) data: Option<PathBuf>,
    pub(crate) medium: ChannelSettings,
    pub(crate) founders: Founders,
    pub(crate) http: Option<String>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) open_http: bool,
    pub(crate) cors: Vec<String>,
    pub(crate) www: Option<PathBuf>,
    pub(crate) users: Option<UserSettings>,
    pub(crate) limits: SettingFlags,
    pub(crate) effects: EffectArguments,
    pub(crate) history: HistoryOptions,
    pub(crate) keep: KeepOptions,
    pub(crate) insecure: bool,
    pub(crate) moved: bool,
    pub(crate) check: bool,
    /// The name that ties the data directory to this machine, in place of `/etc/machine-id`.
    pub(crate) machine: Option<String>,
    pub(crate) timing: Timing,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Founders {
    Size(usize),
    Named(Vec<String>),
    /// This node is a learner.
    Others,
}

impl NodeSettings {
    /// Merges the flags with the configuration file. `app` is the container's file, if one was given.
    pub(crate) fn of(app: Option<PathBuf>, arguments: NodeArguments) -> Result<NodeSettings, Refusal> {
        let (path, file) = match &arguments.config {
            Some(path) => (Some(path.clone()), File::read(path).map_err(|error| error.of_option("--config"))?),
            None if Path::new(CONFIG_FILE).exists() => (Some(CONFIG_FILE.into()), File::read(Path::new(CONFIG_FILE))?),
            None => (None, File::default()),
        };
        merge(app, arguments, path, file)
    }

    /// Returns the folder of the project whose `conflux.toml` has configured the node.
    pub(crate) fn project_folder(&self) -> Option<PathBuf> {
        let file = self.file.as_ref().filter(|file| file.ends_with(CONFIG_FILE))?;
        std::path::absolute(file).ok()?.parent()?.canonicalize().ok()
    }

    /// Returns the data directory, and the files that may hold secrets.
    pub(crate) fn private_files(&self) -> Vec<PathBuf> {
        let of_channel = match &self.medium {
            ChannelSettings::Tcp { tls, key_file, .. } => [tls.as_ref().map(|tls| &tls.key), key_file.as_ref()],
            ChannelSettings::Redis { key_file, identity, .. } => {
                [key_file.as_ref(), identity.as_ref().map(|(_, key)| key)]
            }
            ChannelSettings::Relay { key_file, token_file, .. } => [key_file.as_ref(), token_file.as_ref()],
        };
        [&self.file, &self.data, &self.token_file, &self.effects.effect_secret_file]
            .into_iter()
            .flatten()
            .chain(of_channel.into_iter().flatten())
            .chain(self.users.iter().flat_map(UserSettings::key_files))
            .cloned()
            .chain(self.keep.private_files())
            .collect()
    }
}

/// The settings of the operators' port in a project's `conflux.toml`.
pub(crate) struct ConfiguredPort {
    pub(crate) http: Option<String>,
    pub(crate) token_file: Option<PathBuf>,
}

impl ConfiguredPort {
    pub(crate) fn read(folder: &Path) -> Result<ConfiguredPort, Refusal> {
        let File { http, token_file, .. } = File::read(&folder.join(CONFIG_FILE))?;
        let http = http.map(|address| socket(&format!("http in {CONFIG_FILE}"), &address, "http", true)).transpose()?;
        Ok(ConfiguredPort { http, token_file })
    }
}

/// Fuzzing hook: returns the settings from a file's text alone, formatted as a string.
pub(crate) fn of_text(text: &str) -> Result<String, String> {
    let file = File::parse(text).map_err(|error| error.to_string())?;
    let settings = merge(None, NodeArguments::default(), None, file).map_err(|refusal| refusal.to_string())?;
    Ok(format!("{settings:?}"))
}

fn merge(
    app: Option<PathBuf>,
    arguments: NodeArguments,
    path: Option<PathBuf>,
    file: File,
) -> Result<NodeSettings, Refusal> {
    let id = arguments.id.clone().or_else(|| file.id.clone());
    // A variable read from a Windows file may have invisible characters around it.
    let id = id.map(|id| trimmed(&id).to_owned()).filter(|id| !id.is_empty());
    let id = id.ok_or_else(|| missing("id", "name this node, as in --id a"))?;
    let size = arguments.cluster_size.or(file.cluster_size);
    let (medium, named) = medium_of(&id, &arguments, &file)?;
    let founders = match (size, named) {
        _ if arguments.learner || file.learner => Founders::Others,
        (Some(size), _) => Founders::Size(size),
        (None, Some(named)) if named.len() > 1 => Founders::Named(named),
        (None, Some(_)) => {
            let how = "list the other nodes with --peers, or pass --cluster-size 1 for a single node";
            return Err(Refusal::new(format!("cannot create a cluster because no other nodes were specified: {how}")));
        }
        (None, None) => {
            return Err(missing("cluster-size", "say how many nodes found the cluster, as in --cluster-size 3"));
        }
    };
    let users = arguments.for_users.or(file.for_users()).settings()?;
    let limits = SettingFlags(arguments.limits.0.or(file.settings()));
    let timing = file.timing(&arguments.timing);
    let effects = arguments.effects.or(file.effects());
    let history = arguments.history.or(file.history());
    let keep = arguments.keep.or(file.keep());
    if file.in_memory && file.data.is_some() {
        return Err(Refusal::new("the configuration file sets both data and in-memory: remove one of them"));
    }
    let data = if arguments.in_memory { None } else { arguments.data.or(file.data) };
    history.check(data.as_deref())?;
    let http = arguments.http.or(file.http);
    let http = http.map(|address| socket("--http", &address, "http", true)).transpose()?;
    let token_file = arguments.token_file.or(file.token_file);
    if token_file.is_some() && http.is_none() {
        let message = "--token-file controls HTTP access, but HTTP is not enabled: pass --http HOST:PORT";
        return Err(Refusal::new(message));
    }
    let open_http = arguments.open_http || file.open_http;
    if open_http && token_file.is_some() {
        return Err(Refusal::new("--open-http and --token-file cannot be combined: remove one of them"));
    }
    let www = arguments.www.or(file.www);
    let cors = if arguments.cors.is_empty() { file.cors } else { arguments.cors };
    check_web_options(http.is_some(), users.is_some(), &cors, www.is_some())?;
    if let Some(users) = &users {
        check_users_port(&users.address, http.as_deref(), &medium)?;
    }
    if arguments.moved && data.is_none() {
        return Err(Refusal::new("--moved requires a data directory: pass --data DIR"));
    }
    let machine = arguments.machine.or(file.machine);
    if machine.is_some() && data.is_none() {
        return Err(Refusal::new("--machine requires a data directory: pass --data DIR"));
    }
    // No acknowledged call depends on the disk of a learner.
    let needs_data = !(arguments.in_memory || file.in_memory || founders == Founders::Others);
    if needs_data && data.is_none() {
        let what = "name the directory for the node's data, as in --data ./data, or pass --in-memory if the state may \
                    be lost when all nodes stop";
        return Err(missing("data", what));
    }
    Ok(NodeSettings {
        file: path,
        app: app.or(file.app),
        id,
        data,
        medium,
        founders,
        http,
        token_file,
        open_http,
        cors,
        www,
        users,
        limits,
        effects,
        history,
        keep,
        insecure: arguments.insecure || file.insecure,
        moved: arguments.moved,
        check: arguments.check,
        machine,
        timing,
    })
}

/// Refuses an address for users at which the node listens for something else.
fn check_users_port(address: &str, http: Option<&str>, medium: &ChannelSettings) -> Result<(), Refusal> {
    let other = match medium {
        ChannelSettings::Tcp { listen, .. } if meet(listen, address) => "to listen for other nodes",
        _ if http.is_some_and(|http| meet(http, address)) => "for --http",
        _ => return Ok(()),
    };
    Err(Refusal::new(format!(
        "--users is {address:?}, which this node already uses {other}: give users a port of their own"
    )))
}

impl fmt::Display for Founders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Founders::Size(size) => write!(f, "the first {size} nodes to connect"),
            Founders::Others => f.write_str("other nodes: this one joins as a learner"),
            Founders::Named(names) => {
                let mut names = names.clone();
                names.sort();
                f.write_str(&names.join(", "))
            }
        }
    }
}
