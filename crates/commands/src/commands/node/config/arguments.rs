//! The command-line options of `node`.

use std::path::PathBuf;

use clap::Args;

use crate::args::effects::EffectArguments;
use crate::args::history::HistoryOptions;
use crate::args::keep::KeepOptions;
use crate::args::settings::SettingFlags;
use crate::args::timing::Timing;
use crate::args::users::UserArguments;
use crate::args::values::{PeerAddresses, peers};
use crate::ui::exit::Refusal;

/// The command-line options of `node`, before they are merged with the configuration file.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct NodeArguments {
    /// The node's id: any name that no other node of the cluster has
    #[arg(long, value_name = "ID")]
    pub(crate) id: Option<String>,
    /// The directory for the log, the snapshots and the node's identity
    #[arg(long, value_name = "DIR")]
    pub(crate) data: Option<PathBuf>,
    /// Run without --data. The node joins as a new node after each restart, and the state is lost when all nodes stop
    #[arg(long, conflicts_with = "data")]
    pub(crate) in_memory: bool,
    /// The address to listen on for other nodes: HOST:PORT, or tcp://HOST:PORT
    #[arg(long, value_name = "URL")]
    pub(crate) listen: Option<String>,
    /// The address that other nodes should dial, if it differs from the listen address
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) advertise: Option<String>,
    /// The ids and addresses of the cluster's nodes; the list may include this node
    #[arg(long, value_name = "ID=HOST:PORT,...", value_parser = peers)]
    pub(crate) peers: Vec<PeerAddresses>,
    /// Communicate through a shared server: redis://HOST/?channel=NAME, or ws://HOST:PORT/ROOM of `conflux relay`
    #[arg(long, value_name = "URL", conflicts_with_all = ["listen", "advertise", "peers"])]
    pub(crate) channel: Option<String>,
    /// A file with the secret by which the nodes recognize each other: `openssl rand -hex 32` generates one. The nodes of one
    /// user on one machine need none
    #[arg(long, value_name = "FILE")]
    pub(crate) cluster_key_file: Option<PathBuf>,
    /// A file with the token that the relay requires for the ROOM in --channel
    #[arg(long, value_name = "FILE")]
    pub(crate) room_token_file: Option<PathBuf>,
    /// How many nodes form the initial cluster: a majority of --peers at least [default: this node plus the nodes in --peers]
    #[arg(long, value_name = "N")]
    pub(crate) cluster_size: Option<usize>,
    /// Join without a vote, to serve more users. The node never founds a cluster, and --peers names only the voters
    #[arg(long)]
    pub(crate) learner: bool,
    /// The address at which to serve HTTP, for commands, browsers and the devtools [default: no HTTP]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) http: Option<String>,
    /// HTTP access tokens: a file of ROLE TOKEN lines [default: a new token at each start, which this user's commands find]
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Let every program on this machine use --http without a token, as CONFLUX_OPEN_HTTP=1 does
    #[arg(long)]
    pub(crate) open_http: bool,
    /// Origins whose pages may call this node over HTTP, such as https://app.example; `*` for all
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    pub(crate) cors: Vec<String>,
    /// A directory of static files to serve at --http and at --users, with `index.html` at `/`
    #[arg(long, value_name = "DIR")]
    pub(crate) www: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) for_users: UserArguments,
    #[command(flatten)]
    pub(crate) limits: SettingFlags,
    #[command(flatten)]
    pub(crate) effects: EffectArguments,
    #[command(flatten)]
    pub(crate) history: HistoryOptions,
    #[command(flatten)]
    pub(crate) keep: KeepOptions,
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
    /// Need no certificates and no cluster key, even on addresses that other machines reach. Without --cluster-key-file,
    /// anyone who can connect then controls the cluster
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

pub(super) fn missing(option: &str, what: &str) -> Refusal {
    Refusal::new(format!("--{option} is missing: {what}"))
}
