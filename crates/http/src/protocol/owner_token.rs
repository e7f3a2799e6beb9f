//! The token of a server without a token file, and the file in which the programs of the same user find it.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;
use std::sync::{LazyLock, OnceLock};

use conflux::address::Address;
use conflux::private_files::{
    HeldSecret, LastingSecret, NoPrivateDirectory, loopback_id, random_secret, shares_loopback,
};
use subtle::ConstantTimeEq;

/// The file of the token that admits only `/metrics`. It lasts, because a monitor often runs as another user.
const METRICS_FILE: &str = "metrics.token";

/// The token ends with the process, so a program that takes a port afterwards learns nothing of use.
static TEXT: LazyLock<String> = LazyLock::new(|| match loopback_id() {
    Some(network) => format!("{}-{network}", random_secret()),
    None => random_secret(),
});

static METRICS_TOKEN: OnceLock<String> = OnceLock::new();

/// The file with the token of [`Access::Owner`](crate::Access::Owner) for one address. Dropping this removes the file.
///
/// [`serve`](crate::serve) keeps such a file by itself. With another server, call [`OwnerToken::publish`].
#[derive(Debug)]
pub struct OwnerToken(HeldSecret);

/// The token of a server that a running process of this user has published.
#[derive(Clone, PartialEq, Eq)]
pub struct FoundToken {
    /// The only URL to which the token may be sent. It has the server's IP address in place of `localhost`, because another
    /// user may listen at the same port of the other IP version.
    pub url: String,
    /// The token.
    pub token: String,
}

impl OwnerToken {
    /// Returns the token of this process, which has the role `admin` at all its servers with `Access::Owner`.
    #[must_use]
    pub fn text() -> &'static str {
        &TEXT
    }

    /// Writes the token into a file that only this user can read, and that is named after the server's address. Drop the
    /// result before the listener.
    ///
    /// # Errors
    /// Fails if the user has no private directory.
    pub fn publish(address: SocketAddr) -> Result<OwnerToken, NoPrivateDirectory> {
        let metrics = LastingSecret::open(METRICS_FILE)?;
        METRICS_TOKEN.get_or_init(|| metrics.text);
        let [usual, of_network] = file_names(address);
        let name = if HeldSecret::find(&usual).is_some() { of_network } else { usual };
        HeldSecret::create(&name, &TEXT).map(OwnerToken)
    }

    /// Returns the path of the file.
    #[must_use]
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Finds the token for a URL such as `http://127.0.0.1:8001`. Returns `None` unless the URL names this machine, and a
    /// running process of this user serves it.
    #[must_use]
    pub fn find(url: &str) -> Option<FoundToken> {
        let Address { host, port, path, .. } = Address::parse(url, "http").ok()?;
        let ips: Vec<IpAddr> = if host.eq_ignore_ascii_case("localhost") {
            vec![Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()]
        } else {
            vec![host.parse().ok()?]
        };
        ips.into_iter().filter(|ip| ip.to_canonical().is_loopback()).find_map(|ip| {
            let address = SocketAddr::new(ip, port.unwrap_or(80));
            Some(FoundToken { url: format!("http://{address}{path}"), token: token_at(address)? })
        })
    }

    /// Whether this process has published its token for the address.
    pub(crate) fn is_published(address: SocketAddr) -> bool {
        token_at(address).is_some_and(|token| token == *TEXT)
    }

    /// Whether a client's token is that of this process.
    pub(crate) fn matches(token: &str) -> bool {
        TEXT.as_bytes().ct_eq(token.as_bytes()).into()
    }

    /// Whether a client's token is the user's token for `/metrics`.
    pub(crate) fn matches_metrics(token: &str) -> bool {
        METRICS_TOKEN.get().is_some_and(|known| known.as_bytes().ct_eq(token.as_bytes()).into())
    }
}

fn token_at(address: SocketAddr) -> Option<String> {
    let is_of_this_network = |token: &String| shares_loopback(token.split_once('-').map(|(_, network)| network));
    file_names(address).iter().filter_map(|name| HeldSecret::find(name)).find(is_of_this_network)
}

/// Returns the usual name of the file, and the name for when a server in another network holds that one.
fn file_names(address: SocketAddr) -> [String; 2] {
    // Windows allows no colon in a name.
    let stem = format!("{}-{}", address.ip().to_canonical(), address.port()).replace(':', "_");
    [format!("{stem}.token"), format!("{stem}.{}.token", loopback_id().unwrap_or("other"))]
}
