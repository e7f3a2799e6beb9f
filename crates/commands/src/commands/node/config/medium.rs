//! The settings of the channel to the other nodes: TCP, Redis or a relay.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::arguments::{NodeArguments, missing};
use super::file::File;
use crate::args::values::{advertised, socket};
use crate::ui::exit::Refusal;

/// The channel through which a node reaches the others, with its options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ChannelSettings {
    Tcp {
        listen: String,
        advertise: Option<String>,
        /// The other nodes' addresses, by name.
        peers: BTreeMap<String, String>,
        tls: Option<TlsPaths>,
        key_file: Option<PathBuf>,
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

impl ChannelSettings {
    pub(crate) fn peers(&self) -> impl Iterator<Item = (&String, &String)> {
        let peers = match self {
            ChannelSettings::Tcp { peers, .. } => Some(peers),
            ChannelSettings::Redis { .. } | ChannelSettings::Relay { .. } => None,
        };
        peers.into_iter().flatten()
    }
}

/// The files for TLS between nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsPaths {
    pub(crate) cert: PathBuf,
    pub(crate) key: PathBuf,
    pub(crate) ca: PathBuf,
}

/// Returns the channel settings and, for TCP, the names of all nodes including this one.
pub(super) fn medium_of(
    id: &str,
    arguments: &NodeArguments,
    file: &File,
) -> Result<(ChannelSettings, Option<Vec<String>>), Refusal> {
    let dials = arguments.listen.is_some() || arguments.advertise.is_some() || !arguments.peers.is_empty();
    let of_file = if dials { None } else { file.channel.as_ref() };
    if of_file.is_some() && arguments.channel.is_none() {
        let both = [
            ("listen", file.listen.is_some()),
            ("advertise", file.advertise.is_some()),
            ("peers", !file.peers.is_empty()),
        ];
        if let Some((name, _)) = both.iter().find(|(_, given)| *given) {
            let message = "either all nodes dial the channel, or they dial each other";
            return Err(Refusal::new(format!(
                "the configuration file sets both channel and {name}, which cannot be combined: {message}"
            )));
        }
    }
    match arguments.channel.as_ref().or(of_file) {
        Some(url) => Ok((shared(url, arguments, file)?, None)),
        None => tcp(id, arguments, file).map(|(medium, named)| (medium, Some(named))),
    }
}

fn shared(url: &str, arguments: &NodeArguments, file: &File) -> Result<ChannelSettings, Refusal> {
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
            let message = "--tls-cert and --tls-key must both be given, with --listen or rediss://; on a shared channel, nodes \
                        authenticate with --cluster-key-file";
            return Err(Refusal::new(message));
        }
    };
    match Some(&*scheme) {
        Some("redis" | "rediss") if token_file.is_some() => {
            Err(Refusal::new("--room-token-file is for a relay; Redis takes redis://USER:PASSWORD@HOST/?channel=NAME"))
        }
        Some("redis") if ca.is_some() => Err(Refusal::new("--tls-ca is for rediss://; redis:// does not use TLS")),
        Some("redis" | "rediss") => Ok(ChannelSettings::Redis { url, key_file, ca, identity }),
        Some("ws") if ca.is_some() => Err(Refusal::new("--tls-ca is for wss://; ws:// does not use TLS")),
        Some("ws" | "wss") => Ok(ChannelSettings::Relay { url, key_file, token_file, ca }),
        Some("tcp") => Err(Refusal::new(
            "--channel does not accept tcp://; to connect nodes directly, use --listen tcp://HOST:PORT and --peers",
        )),
        // Do not echo the URL, which may contain a password.
        _ => Err(Refusal::new("--channel must be redis://HOST/?channel=NAME, ws://HOST:PORT/ROOM or wss://HOST/ROOM")),
    }
}

fn tcp(id: &str, arguments: &NodeArguments, file: &File) -> Result<(ChannelSettings, Vec<String>), Refusal> {
    if arguments.room_token_file.is_some() || file.room_token_file.is_some() {
        return Err(Refusal::new(
            "--room-token-file requires --channel; nodes that dial each other authenticate with certificates or \
             --cluster-key-file",
        ));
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
    if arguments.learner || file.learner {
        if own.is_some() {
            let why = "the voters would wait for it to found the cluster";
            return Err(Refusal::new(format!(
                "the learner {id:?} must not be in --peers, because {why}: give its address with --listen"
            )));
        }
        if peers.is_empty() {
            return Err(missing("peers", "a learner needs the address of a voter, as in --peers a=10.0.0.1:7001"));
        }
    }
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
        (Some(cert), Some(key), Some(ca)) => Some(TlsPaths { cert, key, ca }),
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
    let key_file = or(&arguments.cluster_key_file, &file.cluster_key_file);
    Ok((ChannelSettings::Tcp { listen, advertise, peers, tls, key_file }, named))
}
