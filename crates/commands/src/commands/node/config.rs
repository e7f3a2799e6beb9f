//! The configuration of a node, from flags and a file. Flags take precedence.

use std::collections::BTreeMap;
use std::fmt;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::Args;
use conflux::text::trimmed;
use serde::Deserialize;
use toml::Spanned;

use super::users::{UserArguments, UserSettings};
use crate::args::paths::path_from;
use crate::args::timing::Timing;
use crate::args::values::{Peers, advertised, duration, meet, peers, socket};
use crate::input::parser::{TYPOGRAPHIC_QUOTES, code, invisible};
use crate::input::reader;
use crate::local_cluster::http_server::check_pages;
use crate::ui::exit::Refusal;

const FILE: &str = "conflux.toml";

const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// The command-line options of `node`, before they are merged with the configuration file.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct NodeArguments {
    /// The node's id: any name that no other node of the cluster has
    #[arg(long, value_name = "ID")]
    pub(crate) id: Option<String>,
    /// The directory for the log, the snapshots and the node's identity. Without it, the node keeps no data and joins
    /// as a new node after each restart
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// The address to listen on for other nodes: HOST:PORT, or tcp://HOST:PORT
    #[arg(long, value_name = "URL")]
    pub(crate) listen: Option<String>,
    /// The address that other nodes should dial, if it differs from the listen address
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// The ids and addresses of the cluster's nodes; the list may include this node
    #[arg(long, value_name = "ID=HOST:PORT,...", value_parser = peers)]
    pub(crate) peers: Vec<Peers>,
    /// Communicate through a shared server: redis://HOST/?channel=NAME, or ws://HOST:PORT/ROOM of `conflux relay`
    #[arg(long, value_name = "URL", conflicts_with_all = ["listen", "advertise", "peers"])]
    pub(crate) channel: Option<String>,
    /// A file with the secret that authenticates nodes on --channel: `openssl rand -hex 32` generates one
    #[arg(long, value_name = "FILE")]
    pub(crate) cluster_key_file: Option<PathBuf>,
    /// A file with the token that the relay requires for the ROOM in --channel
    #[arg(long, value_name = "FILE")]
    pub(crate) room_token_file: Option<PathBuf>,
    /// How many nodes form the initial cluster [default: this node plus the nodes in --peers]
    #[arg(long, value_name = "N")]
    pub(crate) cluster_size: Option<usize>,
    /// The address at which to serve HTTP, for commands and browsers [default: no HTTP]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) http: Option<String>,
    /// HTTP access tokens: a file of ROLE TOKEN lines
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Origins whose pages may call this node over HTTP, such as https://app.example; `*` for all
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    pub(crate) cors: Vec<String>,
    /// A directory of static files to serve at --http and at --users, with `index.html` at `/`
    #[arg(long, value_name = "DIR")]
    pub(crate) www: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) for_users: UserArguments,
    /// This node's TLS certificate, issued for its id
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The private key for --tls-cert
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key: Option<PathBuf>,
    /// The certificate of the authority that signs all nodes' certificates. With wss:// or rediss://, the authority
    /// that signed the server's certificate [default for a server: public web roots]
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Allow non-loopback addresses without certificates or a cluster key: anyone who can connect then controls the
    /// cluster
    #[arg(long)]
    pub(crate) insecure: bool,
    /// The data directory was moved or copied here on purpose: join as a new node with its data
    #[arg(long)]
    pub(crate) moved: bool,
    /// A name that ties the data directory to this machine, in place of /etc/machine-id, which may change with each
    /// Docker container
    #[arg(long, value_name = "NAME")]
    pub(crate) machine: Option<String>,
    #[command(flatten)]
    pub(crate) timing: Timing,
    /// A TOML file with the same options, as in: id = "a" [default: conflux.toml, if it exists]
    #[arg(long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// Check and print the configuration without starting the node
    #[arg(long)]
    pub(crate) check: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
struct File {
    app: Option<PathBuf>,
    id: Option<String>,
    data: Option<PathBuf>,
    machine: Option<String>,
    listen: Option<String>,
    advertise: Option<String>,
    #[serde(default)]
    peers: BTreeMap<Spanned<String>, toml::Value>,
    channel: Option<String>,
    cluster_key_file: Option<PathBuf>,
    room_token_file: Option<PathBuf>,
    cluster_size: Option<usize>,
    http: Option<String>,
    token_file: Option<PathBuf>,
    #[serde(default)]
    cors: Vec<String>,
    www: Option<PathBuf>,
    users: Option<String>,
    #[serde(default)]
    guests: bool,
    issuer: Option<Repeated>,
    audience: Option<String>,
    issuer_key: Option<PathBuf>,
    origin: Option<Repeated>,
    trusted_proxy: Option<Repeated>,
    user_rate: Option<u32>,
    address_rate: Option<u32>,
    user_sockets: Option<u32>,
    address_sockets: Option<u32>,
    tls_cert: Option<PathBuf>,
    tls_key: Option<PathBuf>,
    tls_ca: Option<PathBuf>,
    #[serde(default)]
    insecure: bool,
    election_timeout_min: Option<Span>,
    election_timeout_max: Option<Span>,
    heartbeat_interval: Option<Span>,
    deadline: Option<Span>,
    request_id_time: Option<Span>,
    request_ids_max: Option<NonZeroUsize>,
}

/// The value of an option that may be repeated on the command line.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a quoted string or a list of quoted strings is expected")]
enum Repeated {
    One(String),
    Many(Vec<String>),
}

/// A duration, in the same syntax as on the command line.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Span(Duration);

impl TryFrom<String> for Span {
    type Error = String;

    fn try_from(text: String) -> Result<Span, String> {
        duration(&text).map(Span).map_err(|allowed| format!("{text:?} is not a duration: {allowed}"))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    pub(crate) file: Option<PathBuf>,
    pub(crate) app: Option<PathBuf>,
    pub(crate) id: String,
    pub(crate) data: Option<PathBuf>,
    pub(crate) medium: Medium,
    pub(crate) founders: Founders,
    pub(crate) http: Option<String>,
    pub(crate) token_file: Option<PathBuf>,
    pub(crate) cors: Vec<String>,
    pub(crate) www: Option<PathBuf>,
    pub(crate) users: Option<UserSettings>,
    pub(crate) insecure: bool,
    pub(crate) moved: bool,
    pub(crate) check: bool,
    /// The name that ties the data directory to this machine, in place of `/etc/machine-id`.
    pub(crate) machine: Option<String>,
    pub(crate) timing: Timing,
}

impl Settings {
    /// Returns the data directory, and the files that may hold secrets.
    pub(crate) fn private_files(&self) -> Vec<PathBuf> {
        let of_channel = match &self.medium {
            Medium::Tcp { tls, .. } => [tls.as_ref().map(|tls| &tls.key), None],
            Medium::Redis { key_file, identity, .. } => [key_file.as_ref(), identity.as_ref().map(|(_, key)| key)],
            Medium::Relay { key_file, token_file, .. } => [key_file.as_ref(), token_file.as_ref()],
        };
        [&self.file, &self.data, &self.token_file]
            .into_iter()
            .flatten()
            .chain(of_channel.into_iter().flatten())
            .chain(self.users.as_ref().and_then(UserSettings::key_file))
            .cloned()
            .collect()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Medium {
    Tcp {
        listen: String,
        advertise: Option<String>,
        /// The other nodes' addresses, by name.
        peers: BTreeMap<String, String>,
        tls: Option<Tls>,
    },
    Redis {
        url: String,
        key_file: Option<PathBuf>,
        ca: Option<PathBuf>,
        /// A client certificate and its key.
        identity: Option<(PathBuf, PathBuf)>,
    },
    Relay {
        url: String,
        key_file: Option<PathBuf>,
        token_file: Option<PathBuf>,
        ca: Option<PathBuf>,
    },
}

impl Medium {
    pub(crate) fn peers(&self) -> impl Iterator<Item = (&String, &String)> {
        let peers = match self {
            Medium::Tcp { peers, .. } => Some(peers),
            Medium::Redis { .. } | Medium::Relay { .. } => None,
        };
        peers.into_iter().flatten()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Founders {
    Size(usize),
    Named(Vec<String>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tls {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) ca: PathBuf,
}

impl Settings {
    /// Merges the flags with the configuration file. `app` is the container's file, if one was given.
    pub(crate) fn of(app: Option<PathBuf>, arguments: NodeArguments) -> Result<Settings, Refusal> {
        let (path, file) = match &arguments.config {
            Some(path) => (Some(path.clone()), File::read(path).map_err(|error| error.of_option("--config"))?),
            None if Path::new(FILE).exists() => (Some(FILE.into()), File::read(Path::new(FILE))?),
            None => (None, File::default()),
        };
        merge(app, arguments, path, file)
    }
}

/// Fuzzing hook: returns the settings from a file's text alone, formatted as a string.
pub(crate) fn of_text(text: &str) -> Result<String, String> {
    let file = File::parse(text)?;
    let settings = merge(None, NodeArguments::default(), None, file).map_err(|refusal| refusal.to_string())?;
    Ok(format!("{settings:?}"))
}

impl File {
    fn read(path: &Path) -> Result<File, Refusal> {
        let text = reader::text_of(path, FILE_BYTES_MAX)?;
        let mut file = File::parse(&text).map_err(|why| Refusal::new(format!("{}: {why}", path.display())))?;
        // Paths in the file are relative to its directory.
        let base = path.parent().unwrap_or_else(|| Path::new(""));
        let paths = [
            ("app", &mut file.app),
            ("data", &mut file.data),
            ("token-file", &mut file.token_file),
            ("www", &mut file.www),
            ("issuer-key", &mut file.issuer_key),
            ("cluster-key-file", &mut file.cluster_key_file),
            ("room-token-file", &mut file.room_token_file),
            ("tls-cert", &mut file.tls_cert),
            ("tls-key", &mut file.tls_key),
            ("tls-ca", &mut file.tls_ca),
        ];
        for (option, given) in paths {
            if let Some(given) = given {
                let read = path_from(base, given, option);
                *given = read.map_err(|why| Refusal::new(format!("{}: {option}: {why}", path.display())))?;
            }
        }
        Ok(file)
    }

    fn parse(text: &str) -> Result<File, String> {
        let line_of = |at: usize| text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
        let file: File = toml::from_str(text).map_err(|error| {
            let what = plain(error.message());
            let Some(line) = error.span().map(|span| line_of(span.start)) else { return what };
            let written = text.lines().nth(line - 1).unwrap_or_default();
            // Ignore characters inside strings, unless a string is unterminated: its closing quote may be the mistake.
            let is_closed = written.matches('"').count().is_multiple_of(2);
            let bare: String = written.split('"').step_by(if is_closed { 2 } else { 1 }).collect();
            match (bare.matches(TYPOGRAPHIC_QUOTES).next(), invisible(&bare)) {
                (Some(quote), _) => {
                    format!("line {line}: {quote} is a typographic quote: write plain ones, as in id = \"a\"")
                }
                (None, Some((_, character))) => {
                    format!("line {line}: there is an invisible character ({}): write a plain space", code(character))
                }
                (None, None) => format!("line {line}: {}", unquoted(written, &what).unwrap_or(what)),
            }
        })?;
        for (name, address) in &file.peers {
            let at = name.span().start;
            // A name in quotes or after `peers.` always means a node.
            let begins_line = text[..at].rsplit('\n').next().is_some_and(|before| before.trim().is_empty());
            let name = name.as_ref();
            let is_meant = || is_option(name) && (takes_address(name) || !is_address(address));
            if begins_line && text[at..].starts_with(name) && is_meant() {
                return Err(format!(
                    "line {}: {name} is below [peers], so it would be read as a node's name: move the line above \
                     [peers] (a node with that name is written \"{name}\" = ...)",
                    line_of(at)
                ));
            }
            if !address.is_str() {
                let came = address.type_str();
                return Err(format!(
                    "line {}: the address of {name:?} must be a quoted string, got {came}",
                    line_of(at)
                ));
            }
        }
        Ok(file)
    }

    fn for_users(&self) -> UserArguments {
        let list = |given: &Option<Repeated>| match given {
            None => Vec::new(),
            Some(Repeated::One(text)) => vec![text.clone()],
            Some(Repeated::Many(texts)) => texts.clone(),
        };
        UserArguments {
            users: self.users.clone(),
            guests: self.guests,
            issuer: list(&self.issuer),
            audience: self.audience.clone(),
            issuer_key: self.issuer_key.clone(),
            origin: list(&self.origin),
            trusted_proxy: list(&self.trusted_proxy),
            user_rate: self.user_rate,
            address_rate: self.address_rate,
            user_sockets: self.user_sockets,
            address_sockets: self.address_sockets,
        }
    }

    fn peers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.peers.iter().filter_map(|(name, address)| Some((name.as_ref().as_str(), address.as_str()?)))
    }
}

/// Whether `name`, in any spelling, is an option of the file. Some options, such as `check`, exist only as flags.
fn is_option(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let alone = toml::from_str::<File>(&format!("{name} = 0"));
    !alone.is_err_and(|error| error.message().starts_with("unknown field"))
}

/// Whether the option `name` takes a network address, so that it could be mistaken for a peer's entry. `users` is
/// omitted, because existing clusters may have a node of that name.
fn takes_address(name: &str) -> bool {
    ["http", "listen", "advertise", "channel"].iter().any(|option| name.eq_ignore_ascii_case(option))
}

/// Whether the value is a dialable address. If so, `app = "10.0.0.2:7001"` names a peer and not a script.
fn is_address(value: &toml::Value) -> bool {
    value.as_str().is_some_and(|text| conflux::address::Address::socket(text, "tcp", false).is_ok())
}

/// Suggests a fix for an unquoted string or a Windows path in double quotes. Never shows the value.
fn unquoted(line: &str, what: &str) -> Option<String> {
    let (name, value) = line.split_once('=')?;
    let (name, value) = (name.trim(), value.trim());
    if what.contains(" is expected") || what.starts_with("unknown field") {
        return None;
    }
    if value.starts_with('"') {
        let is_escape = value.contains('\\');
        return is_escape.then(|| {
            format!("in double quotes \\ begins an escape sequence: write single quotes, as in {name} = 'C:\\data'")
        });
    }
    let is_other = value.starts_with(['\'', '[', '{']) || value.is_empty();
    let is_text = value.contains(|c: char| c.is_alphabetic() || "/\\:~$".contains(c));
    (is_text && !is_other).then(|| format!("a string must be quoted: write {name} = \"...\""))
}

/// Rewrites a deserialization error without Rust type names.
fn plain(message: &str) -> String {
    let rest = message.strip_prefix("invalid type: ").or_else(|| message.strip_prefix("invalid value: "));
    let Some((came, expected)) = rest.and_then(|rest| rest.rsplit_once(", expected ")) else {
        return message.to_owned();
    };
    let wanted = match expected {
        "usize" | "u32" => "a whole number",
        "a string" | "path string" => "a quoted string",
        "a boolean" => "true or false",
        // `peers` is the only map.
        "a map" => "a table, as in [peers] with a line b = \"10.0.0.2:7001\",",
        expected => expected,
    };
    format!("{wanted} is expected, got {}", came.replace('`', ""))
}

fn merge(
    app: Option<PathBuf>,
    arguments: NodeArguments,
    path: Option<PathBuf>,
    file: File,
) -> Result<Settings, Refusal> {
    let id = arguments.id.clone().or_else(|| file.id.clone());
    // A variable read from a Windows file may have invisible characters around it.
    let id = id.map(|id| trimmed(&id).to_owned()).filter(|id| !id.is_empty());
    let id = id.ok_or_else(|| missing("id", "name this node, as in --id a"))?;
    let size = arguments.cluster_size.or(file.cluster_size);
    let (medium, named) = medium(&id, &arguments, &file)?;
    let founders = match (size, named) {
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
    let data = arguments.data.or(file.data);
    let http = arguments.http.or(file.http);
    let http = http.map(|address| socket("--http", &address, "http", true)).transpose()?;
    let token_file = arguments.token_file.or(file.token_file);
    if token_file.is_some() && http.is_none() {
        let told = "--token-file controls HTTP access, but HTTP is not enabled: pass --http HOST:PORT";
        return Err(Refusal::new(told));
    }
    let www = arguments.www.or(file.www);
    let cors = if arguments.cors.is_empty() { file.cors } else { arguments.cors };
    check_pages(http.is_some(), users.is_some(), &cors, www.is_some())?;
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
    let flags = arguments.timing;
    Ok(Settings {
        file: path,
        app: app.or(file.app),
        id,
        data,
        medium,
        founders,
        http,
        token_file,
        cors,
        www,
        users,
        insecure: arguments.insecure || file.insecure,
        moved: arguments.moved,
        check: arguments.check,
        machine,
        timing: Timing {
            election_timeout_min: flags.election_timeout_min.or(file.election_timeout_min.map(|span| span.0)),
            election_timeout_max: flags.election_timeout_max.or(file.election_timeout_max.map(|span| span.0)),
            heartbeat_interval: flags.heartbeat_interval.or(file.heartbeat_interval.map(|span| span.0)),
            deadline: flags.deadline.or(file.deadline.map(|span| span.0)),
            request_id_time: flags.request_id_time.or(file.request_id_time.map(|span| span.0)),
            request_ids_max: flags.request_ids_max.or(file.request_ids_max),
        },
    })
}

/// Refuses an address for users at which the node listens for something else.
fn check_users_port(address: &str, http: Option<&str>, medium: &Medium) -> Result<(), Refusal> {
    let other = match medium {
        Medium::Tcp { listen, .. } if meet(listen, address) => "to listen for other nodes",
        _ if http.is_some_and(|http| meet(http, address)) => "for --http",
        _ => return Ok(()),
    };
    Err(Refusal::new(format!(
        "--users is {address:?}, which this node already uses {other}: give users a port of their own"
    )))
}

/// Returns the channel settings and, for TCP, the names of all nodes including this one.
fn medium(id: &str, arguments: &NodeArguments, file: &File) -> Result<(Medium, Option<Vec<String>>), Refusal> {
    let dials = arguments.listen.is_some() || arguments.advertise.is_some() || !arguments.peers.is_empty();
    let of_file = if dials { None } else { file.channel.as_ref() };
    if of_file.is_some() && arguments.channel.is_none() {
        let both = [
            ("listen", file.listen.is_some()),
            ("advertise", file.advertise.is_some()),
            ("peers", !file.peers.is_empty()),
        ];
        if let Some((name, _)) = both.iter().find(|(_, given)| *given) {
            let told = "either all nodes dial the channel, or they dial each other";
            return Err(Refusal::new(format!(
                "the configuration file sets both channel and {name}, which cannot be combined: {told}"
            )));
        }
    }
    match arguments.channel.as_ref().or(of_file) {
        Some(url) => Ok((shared(url, arguments, file)?, None)),
        None => tcp(id, arguments, file).map(|(medium, named)| (medium, Some(named))),
    }
}

fn shared(url: &str, arguments: &NodeArguments, file: &File) -> Result<Medium, Refusal> {
    let or = |flag: &Option<PathBuf>, file: &Option<PathBuf>| flag.clone().or_else(|| file.clone());
    let key_file = or(&arguments.cluster_key_file, &file.cluster_key_file);
    let token_file = or(&arguments.room_token_file, &file.room_token_file);
    let ca = or(&arguments.tls_ca, &file.tls_ca);
    let (scheme, rest) = url.trim().split_once("://").unwrap_or_default();
    let scheme = scheme.to_ascii_lowercase();
    let url = format!("{scheme}://{rest}");
    let identity = match (or(&arguments.tls_cert, &file.tls_cert), or(&arguments.tls_key, &file.tls_key)) {
        (None, None) => None,
        (Some(cert), Some(key)) if scheme == "rediss" => Some((cert, key)),
        _ => {
            let told = "--tls-cert and --tls-key must both be given, with --listen or rediss://; on a shared channel, nodes \
                        authenticate with --cluster-key-file";
            return Err(Refusal::new(told));
        }
    };
    match Some(&*scheme) {
        Some("redis" | "rediss") if token_file.is_some() => {
            Err(Refusal::new("--room-token-file is for a relay; Redis takes redis://USER:PASSWORD@HOST/?channel=NAME"))
        }
        Some("redis") if ca.is_some() => Err(Refusal::new("--tls-ca is for rediss://; redis:// does not use TLS")),
        Some("redis" | "rediss") => Ok(Medium::Redis { url, key_file, ca, identity }),
        Some("ws") if ca.is_some() => Err(Refusal::new("--tls-ca is for wss://; ws:// does not use TLS")),
        Some("ws" | "wss") => Ok(Medium::Relay { url, key_file, token_file, ca }),
        Some("tcp") => Err(Refusal::new(
            "--channel does not accept tcp://; to connect nodes directly, use --listen tcp://HOST:PORT and --peers",
        )),
        // Do not echo the URL, which may contain a password.
        _ => Err(Refusal::new("--channel must be redis://HOST/?channel=NAME, ws://HOST:PORT/ROOM or wss://HOST/ROOM")),
    }
}

fn tcp(id: &str, arguments: &NodeArguments, file: &File) -> Result<(Medium, Vec<String>), Refusal> {
    let of_channel = [
        ("cluster-key-file", arguments.cluster_key_file.as_ref().or(file.cluster_key_file.as_ref())),
        ("room-token-file", arguments.room_token_file.as_ref().or(file.room_token_file.as_ref())),
    ];
    if let Some((name, _)) = of_channel.iter().find(|(_, given)| given.is_some()) {
        let told =
            "requires --channel; nodes that dial each other authenticate with --tls-cert, --tls-key and --tls-ca";
        return Err(Refusal::new(format!("--{name} {told}")));
    }
    let mut peers: BTreeMap<String, String> = BTreeMap::new();
    // Peers on the command line replace those in the file.
    let of_flags = arguments.peers.iter().flat_map(|peers| &peers.0).map(|(name, address)| (&**name, &**address));
    let named: Vec<(&str, &str)> = if arguments.peers.is_empty() { file.peers().collect() } else { of_flags.collect() };
    for (name, address) in named {
        // This node's own entry is a listen address, so its port may be left open.
        let address = socket(&format!("the address of {name:?} in --peers"), address, "tcp", name == id)?;
        if peers.insert(name.to_owned(), address).is_some() {
            return Err(Refusal::new(format!("--peers names {name:?} twice")));
        }
    }
    let own = peers.remove(id);
    let listen = match arguments.listen.as_ref().or(file.listen.as_ref()) {
        Some(address) => socket("--listen", address, "tcp", true)?,
        // Fall back to this node's own entry, so that all nodes can share one list of peers.
        None => own.ok_or_else(|| {
            let what =
                "give the address where other nodes reach this node, as in tcp://127.0.0.1:7001, or give --channel URL";
            let peers: Vec<&str> = peers.keys().map(String::as_str).collect();
            match peers.as_slice() {
                [] => missing("listen", what),
                peers => missing(
                    "listen",
                    &format!("{what}; {id:?} is not one of the peers, which are {}", peers.join(", ")),
                ),
            }
        })?,
    };
    let or = |flag: &Option<PathBuf>, file: &Option<PathBuf>| flag.clone().or_else(|| file.clone());
    let parts = (
        or(&arguments.tls_cert, &file.tls_cert),
        or(&arguments.tls_key, &file.tls_key),
        or(&arguments.tls_ca, &file.tls_ca),
    );
    let tls = match parts {
        (Some(cert), Some(key), Some(ca)) => Some(Tls { cert, key, ca }),
        (None, None, None) => None,
        (cert, key, ca) => {
            let parts = [("tls-cert", cert), ("tls-key", key), ("tls-ca", ca)];
            let lacking: Vec<_> = parts.iter().filter(|(_, part)| part.is_none()).map(|(name, _)| *name).collect();
            let are = if lacking.len() == 1 { "is" } else { "are" };
            let lacking = lacking.join(" and --");
            return Err(Refusal::new(format!(
                "a certificate requires its key and its authority: --{lacking} {are} missing"
            )));
        }
    };
    let named = peers.keys().map(String::as_str).chain([id]).map(str::to_owned).collect();
    let advertise = arguments.advertise.as_ref().or(file.advertise.as_ref());
    let advertise = advertise.map(|address| advertised("--advertise", address)).transpose()?;
    Ok((Medium::Tcp { listen, advertise, peers, tls }, named))
}

fn missing(option: &str, what: &str) -> Refusal {
    Refusal::new(format!("--{option} is missing: {what}"))
}

impl fmt::Display for Founders {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Founders::Size(size) => write!(f, "the first {size} nodes to connect"),
            Founders::Named(names) => {
                let mut names = names.clone();
                names.sort();
                f.write_str(&names.join(", "))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flags(list: &[&str]) -> NodeArguments {
        #[derive(clap::Parser)]
        struct Line {
            #[command(flatten)]
            arguments: NodeArguments,
        }
        let line = ["node"].iter().chain(list);
        <Line as clap::Parser>::try_parse_from(line).unwrap_or_else(|error| panic!("{error}")).arguments
    }

    fn merged(list: &[&str], file: &str) -> Result<Settings, String> {
        let file = File::parse(file)?;
        merge(None, flags(list), None, file).map_err(|refusal| refusal.to_string())
    }

    #[test]
    fn flags_win_over_the_file_and_one_list_of_peers_serves_all() {
        let file = "id = \"a\"\ndata = \"./a\"\nheartbeat-interval = \"20ms\"\n\
                    [peers]\na = \"127.0.0.1:7001\"\nb = \"127.0.0.1:7002\"\nc = \"127.0.0.1:7003\"\n";
        let settings = merged(&["--id", "b", "--deadline", "3s"], file).expect("it is complete");
        assert_eq!(settings.id, "b");
        let Medium::Tcp { listen, peers, .. } = &settings.medium else { panic!("nobody named a channel") };
        assert_eq!(listen, "127.0.0.1:7002");
        assert_eq!(peers.keys().map(String::as_str).collect::<Vec<_>>(), ["a", "c"]);
        assert_eq!(settings.founders.to_string(), "a, b, c");
        assert_eq!(settings.timing.heartbeat_interval, Some(Duration::from_millis(20)));
        assert_eq!(settings.timing.deadline, Some(Duration::from_secs(3)));
        let named = merged(&["--peers", "x=10.0.0.1:1,y=10.0.0.2:1", "--listen", "tcp://0.0.0.0:9"], file);
        let named = named.expect("it is complete");
        assert_eq!(named.founders.to_string(), "a, x, y");
        assert!(matches!(&named.medium, Medium::Tcp { listen, .. } if listen == "0.0.0.0:9"));
        let sized = merged(&["--cluster-size", "1"], file).expect("it is complete");
        assert_eq!(sized.founders, Founders::Size(1));
    }

    #[test]
    fn a_channel_stands_in_place_of_addresses() {
        let file = "id = \"a\"\nchannel = \"redis://h/?channel=words\"\ncluster-key-file = \"k\"\ncluster-size = 3\n";
        let settings = merged(&[], file).expect("it is complete");
        let redis = Medium::Redis {
            url: "redis://h/?channel=words".into(),
            key_file: Some("k".into()),
            ca: None,
            identity: None,
        };
        assert_eq!((settings.medium, settings.founders), (redis, Founders::Size(3)));
        let list =
            ["--id", "a", "--channel", "wss://h/r", "--cluster-size", "3", "--room-token-file", "t", "--tls-ca", "c"];
        let settings = merged(&list, "[peers]\nb = \"h:1\"\n").expect("flags win");
        let (token_file, ca) = (Some("t".into()), Some("c".into()));
        assert_eq!(settings.medium, Medium::Relay { url: "wss://h/r".into(), key_file: None, token_file, ca });
        let settings = merged(&["--listen", "h:1", "--peers", "b=h:2"], &file.replace("cluster-key-file", "data"));
        assert!(matches!(settings.expect("flags win").medium, Medium::Tcp { .. }));
    }

    #[test]
    fn what_is_wrong_with_a_channel_is_named() {
        let error =
            |list: &[&str], file: &str| merged(&[&["--id", "a"], list].concat(), file).expect_err("it is wrong");
        assert!(error(&["--channel", "ws://h:1/r"], "").starts_with("--cluster-size is missing"));
        let both = error(&["--cluster-size", "3"], "channel = \"ws://h:1/r\"\n[peers]\nb = \"h:1\"\n");
        assert!(both.starts_with("the configuration file sets both channel and peers"), "{both}");
        assert!(error(&["--channel", "tcp://h:1"], "").contains("--listen"));
        let bare = error(&["--channel", "redis:secret"], "");
        assert!(bare.contains("redis://HOST/?channel=NAME") && !bare.contains("secret"), "{bare}");
        assert!(error(&["--channel", "redis://h/?channel=w", "--room-token-file", "t"], "").contains("for a relay"));
        assert!(error(&["--channel", "ws://h:1/r", "--tls-ca", "c"], "").contains("for wss://"));
        let cert = ["--channel", "ws://h:1/r", "--tls-cert", "c", "--tls-key", "k", "--tls-ca", "a"];
        assert!(error(&cert, "").contains("--cluster-key-file"));
        let key = error(&["--listen", "h:1", "--cluster-size", "1", "--cluster-key-file", "k"], "");
        assert!(key.starts_with("--cluster-key-file requires --channel"), "{key}");
    }

    #[test]
    fn what_is_wrong_is_named() {
        let error = |list: &[&str], file: &str| merged(list, file).expect_err("it is wrong");
        assert_eq!(error(&[], ""), "--id is missing: name this node, as in --id a");
        assert!(error(&["--id", "a"], "").starts_with("--listen is missing"));
        let unnamed = error(&["--id", "d"], "[peers]\na = \"h:1\"\nb = \"h:2\"\n");
        assert!(unnamed.ends_with("\"d\" is not one of the peers, which are a, b"), "{unnamed}");
        assert!(error(&["--id", "a", "--listen", "udp://x:1"], "").contains("udp://"));
        assert!(error(&["--id", "a", "--listen", "x:1"], "").contains("--cluster-size 1"));
        assert_eq!(error(&["--id", "a", "--peers", "b=x:1,b=y:1"], ""), "--peers names \"b\" twice");
        let half = error(&["--id", "a", "--listen", "x:1", "--cluster-size", "1", "--tls-key", "k"], "");
        assert_eq!(half, "a certificate requires its key and its authority: --tls-cert and --tls-ca are missing");
        assert!(error(&[], "id = \"a\"\nidd = \"b\"\n").starts_with("line 2: unknown field `idd`"));
        let quotes = error(&[], "id = “a”\n");
        assert_eq!(quotes, "line 1: “ is a typographic quote: write plain ones, as in id = \"a\"");
        for text in ["./a", "/a", "a", "C:\\a", "10.0.0.1:7001"] {
            let bare = error(&[], &format!("id = \"a\"\ndata = {text}\n"));
            assert_eq!(bare, "line 2: a string must be quoted: write data = \"...\"");
        }
        let windows = error(&[], "data = \"C:\\data\"\n");
        assert!(windows.ends_with("write single quotes, as in data = 'C:\\data'"), "{windows}");
        let space = error(&[], "id\u{a0}= \"a\"\n");
        assert_eq!(space, "line 1: there is an invisible character (U+00A0): write a plain space");
        assert!(error(&[], "id = \"a”\n").contains("” is a typographic quote"));
        assert!(error(&[], "idd = \"“a\u{a0}b”\"\n").starts_with("line 1: unknown field `idd`"));
        assert!(error(&[], "peers = \"b=h:1\"").contains("a table, as in [peers] with a line b ="));
        assert!(error(&[], "deadline = \"5d\"").contains("\"5d\" is not a duration"));
        assert_eq!(error(&[], "id = 7"), "line 1: a quoted string is expected, got integer 7");
        let size = error(&[], "id = \"a\"\ncluster-size = \"x\"");
        assert_eq!(size, "line 2: a whole number is expected, got string \"x\"");
        let whole = ["--id", "a", "--listen", "x:1", "--cluster-size", "1"];
        assert!(error(&[&whole[..], &["--token-file", "t"]].concat(), "").contains("pass --http HOST:PORT"));
        assert!(error(&whole, "token-file = \"t\"").contains("pass --http HOST:PORT"));
        assert!(error(&[&whole[..], &["--www", "w"]].concat(), "").contains("pass --http HOST:PORT"));
        assert!(error(&whole, "cors = [\"*\"]").contains("pass --http HOST:PORT"));
        for wrong in ["app.example", "https://app.example/page", "https://*.example", "HTTPS://app.example", "https://"]
        {
            let served = [&whole[..], &["--http", "127.0.0.1:1", "--cors", wrong]].concat();
            assert!(error(&served, "").contains("is not an origin: write the scheme"), "{wrong}");
        }
        assert!(error(&[&whole[..], &["--moved"]].concat(), "").contains("pass --data DIR"));
        assert!(merged(&[&whole[..], &["--moved"]].concat(), "data = \"d\"").is_ok());
        assert!(error(&whole, "machine = \"m\"").contains("pass --data DIR"));
        let named = merged(&[&whole[..], &["--machine", "n", "--data", "d"]].concat(), "machine = \"m\"");
        assert_eq!(named.map(|settings| settings.machine), Ok(Some("n".into())));
    }

    #[test]
    fn addresses_are_read_in_every_spelling_and_refused_by_their_option() {
        let file = "id = \"a\"\nlisten = \"TCP://10.0.0.1:1/\"\n[peers]\nb = \"tcp://10.0.0.2:1\"\n";
        let settings = merged(&["--http", "http://127.0.0.1:8001/"], file).expect("it is complete");
        let Medium::Tcp { listen, peers, .. } = &settings.medium else { panic!("nobody named a channel") };
        assert_eq!(
            (&**listen, &*peers["b"], settings.http.as_deref()),
            ("10.0.0.1:1", "10.0.0.2:1", Some("127.0.0.1:8001"))
        );
        for (option, told) in [
            (["--http", "8001"], "--http is \"8001\": it is a port without a host"),
            (["--http", "https://h:1"], "--http is \"https://h:1\": https:// is not supported here"),
            (["--advertise", "0.0.0.0:1"], "--advertise is \"0.0.0.0:1\": 0.0.0.0 stands for all addresses"),
            (["--advertise", "http://h:1"], "--advertise is \"http://h:1\": http:// is not"),
            (
                ["--listen", "::1:7001"],
                "--listen is \"::1:7001\": an IPv6 address must be in brackets: write [::1]:7001",
            ),
            (["--peers", "b=h"], "the address of \"b\" in --peers is \"h\": it has no port"),
        ] {
            let error = merged(&option, file).expect_err(told);
            assert!(error.starts_with(told), "{error}");
        }
    }

    #[test]
    fn options_for_users_are_equal_as_flags_and_keys() {
        let alone = "id = 'a'\nlisten = 'h:1'\ncluster-size = 1\n";
        let line = "--users h:2 --guests --issuer https://h --audience shop --issuer-key k --origin https://a --origin \
                    https://b --trusted-proxy ::1 --user-rate 1 --address-rate 2 --user-sockets 3 --address-sockets 4";
        let keys = "users = 'h:2'\nguests = true\nissuer = 'https://h'\naudience = 'shop'\nissuer-key = 'k'\n\
                    origin = ['https://a', 'https://b']\ntrusted-proxy = ['::1']\nuser-rate = 1\naddress-rate = 2\n\
                    user-sockets = 3\naddress-sockets = 4\n";
        let file = format!("{alone}{keys}");
        let settings = merged(&line.split(' ').collect::<Vec<_>>(), alone).expect("it is complete");
        assert_eq!(settings.private_files(), [PathBuf::from("k")]);
        assert_eq!(merged(&[], &file), Ok(settings));
        let replaced = merged(&["--issuer", "https://other"], &file).expect("flags win").users.expect("it has users");
        assert_eq!(replaced.to_string(), "as guests, or with tokens for \"shop\" from https://other");
        let error = merged(&[], "issuer = 1").expect_err("it is wrong");
        assert!(error.ends_with("a quoted string or a list of quoted strings is expected"), "{error}");
    }

    #[test]
    fn an_option_below_the_peers_is_no_node() {
        let file = |line: &str| format!("id = \"a\"\nlisten = \"h:1\"\n[peers]\nb = \"h:2\"\n{line}\n");
        let error = |line: &str| merged(&[], &file(line)).expect_err("it is wrong");
        assert!(
            error("http = \"127.0.0.1:8001\"").starts_with("line 5: http is below [peers]"),
            "{}",
            error("http = \"h:1\"")
        );
        assert!(error("  cluster-size = 3").starts_with("line 5: cluster-size is below [peers]"));
        assert!(error("HTTP = \"h:1\"").starts_with("line 5: HTTP is below [peers]"));
        assert!(error("app = \"words.js\"").starts_with("line 5: app is below [peers]"));
        assert!(error("token_file = \"tokens\"").starts_with("line 5: token_file is below [peers]"));
        assert_eq!(error("c = 3"), "line 5: the address of \"c\" must be a quoted string, got integer");
        assert_eq!(error("check = true"), "line 5: the address of \"check\" must be a quoted string, got boolean");
        let named = merged(&[], &file("\"http\" = \"h:3\"")).expect("a node may be called so");
        assert_eq!(named.founders.to_string(), "a, b, http");
        // These values are addresses and not paths, so the lines name nodes.
        let named = merged(&[], &file("app = \"h:3\"\ncheck = \"h:4\"\nconfig = \"h:5\"\ndata = \"10.0.0.2:7001\""))
            .expect("nodes may be called so");
        assert_eq!(named.founders.to_string(), "a, app, b, check, config, data");
        let dotted = "id = \"a\"\nlisten = \"h:1\"\npeers.data = \"h:3\"\n";
        assert_eq!(merged(&[], dotted).expect("a node may be called so").founders.to_string(), "a, data");
    }
}
