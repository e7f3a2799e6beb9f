//! The command line.

use std::path::PathBuf;

use clap::Parser;

/// Finds npm packages and shows their statistics.
#[derive(Debug, Parser)]
#[command(version, after_help = EXAMPLES)]
pub(crate) struct Options {
    /// The address on which to serve the site
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:3000")]
    pub(crate) listen: String,
    /// The data directory
    #[arg(long, value_name = "DIR", default_value = "./pkg-stats-data")]
    pub(crate) data: PathBuf,
    /// The registry [default: the one in npm's configuration]
    #[arg(long, value_name = "URL")]
    pub(crate) registry: Option<String>,
    /// The server that counts downloads [default: the registry's host, with "registry" replaced by "api"]
    #[arg(long, value_name = "URL")]
    pub(crate) downloads: Option<String>,
    /// The name of this node in a cluster
    #[arg(long, value_name = "ID", default_value = "a")]
    pub(crate) id: String,
    /// All nodes, including this one, with their cluster addresses
    #[arg(long, value_name = "ID=HOST:PORT,...", value_delimiter = ',', value_parser = peer)]
    pub(crate) peers: Vec<(String, String)>,
    /// The address that other nodes connect to, if it differs from the one in --peers
    #[arg(long, value_name = "HOST:PORT", requires = "peers")]
    pub(crate) advertise: Option<String>,
    /// This node's certificate, issued for its id; create it with `conflux tls init`
    #[arg(long, value_name = "FILE", requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<String>,
    /// The key of that certificate
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key: Option<String>,
    /// The authority that signs the certificates of all nodes
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_ca: Option<String>,
    /// The data directory was moved or copied here on purpose: join as a new node with its data
    #[arg(long)]
    pub(crate) moved: bool,
    /// The name of the machine that the data directory belongs to, if /etc/machine-id changes with each container
    #[arg(long, value_name = "NAME")]
    pub(crate) machine: Option<String>,
    /// Connect nodes on several machines without certificates: anyone who can reach them can then control them
    #[arg(long)]
    pub(crate) insecure: bool,
}

const EXAMPLES: &str = "Examples:
  pkg-stats                                   http://127.0.0.1:3000, one node
  pkg-stats --listen 0.0.0.0:80 --data /var/lib/pkg-stats
  pkg-stats --id a --peers a=10.0.0.1:7001,b=10.0.0.2:7001,c=10.0.0.3:7001 --tls-cert a.pem --tls-key a-key.pem --tls-ca ca.pem
                                              the first of three machines";

fn peer(text: &str) -> Result<(String, String), String> {
    let (name, address) = text.split_once('=').ok_or("expected ID=HOST:PORT")?;
    Ok((name.trim().to_owned(), address.trim().to_owned()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn options_are_consistent_and_parse_peers() {
        Options::command().debug_assert();
        let options = Options::parse_from(["pkg-stats", "--id", "b", "--peers", "a=h:1,b=h:2"]);
        assert_eq!(options.peers[1], ("b".to_owned(), "h:2".to_owned()));
        assert!(Options::try_parse_from(["pkg-stats", "--peers", "h:1"]).is_err());
    }
}
