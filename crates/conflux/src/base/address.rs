//! Parses addresses as users write them: `HOST:PORT`, with an optional scheme, and with IPv6 addresses in brackets.
//!
//! Errors say what to write instead. Host names are resolved later, when listening or dialling.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use conflux_core::text::trimmed;

/// The maximum length of a host: twice the DNS limit, to allow for other names that a system may resolve.
const HOST_BYTES_MAX: usize = 512;

/// A parsed address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The part before `://`, in lower case.
    pub scheme: Option<String>,
    /// A name, or an IP address without brackets.
    pub host: String,
    /// The port, if one was written.
    pub port: Option<u16>,
    /// The part from the first `/` on, without a trailing `/`. Empty if there is none.
    pub path: String,
}

/// An error from parsing an address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AddressError {
    /// The address is empty.
    #[error("it is empty: write HOST:PORT, as in 127.0.0.1:7001")]
    Empty,
    /// The scheme is not the expected one.
    #[error("{came}:// is not supported here: write {wanted}://{rest}, or the same without {wanted}://")]
    Scheme {
        /// The given scheme.
        came: String,
        /// The expected scheme.
        wanted: &'static str,
        /// The address after the scheme.
        rest: String,
    },
    /// An IPv6 address has no brackets, so its last group cannot be distinguished from a port.
    #[error("an IPv6 address must be in brackets: write {0}")]
    Brackets(String),
    /// There is a port but no host.
    #[error(
        "it is a port without a host: write 127.0.0.1:{0} for this machine alone, 0.0.0.0:{0} for all its addresses"
    )]
    OnlyPort(u16),
    /// There is a host but no port.
    #[error("it has no port: write {0}:PORT")]
    NoPort(String),
    /// The port is invalid.
    #[error("{0:?} is not a port: it must be a number from 1 to 65535")]
    BadPort(String),
    /// The host is invalid.
    #[error("the host is invalid: write HOST:PORT, as in 10.0.0.2:7001, node-b.example:7001 or [::1]:7001")]
    BadHost,
    /// The text contains more than one address.
    #[error("it is more than one address, but only one is allowed")]
    Several,
    /// The address contains a user name or a password.
    #[error("it has a user name or a password before @, which is not supported")]
    Password,
    /// The host is an unspecified address, such as `0.0.0.0`, which cannot be dialled.
    #[error(
        "{0} stands for all addresses of a machine, and nodes cannot connect to it: write the address at which others reach this node"
    )]
    AllAddresses(String),
    /// The port is followed by a path or other text.
    #[error("it has unexpected text after the port: write {0}")]
    Path(String),
}

/// Splits a list of addresses at commas, semicolons and whitespace.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    trimmed(text).split(is_separator).filter(|part| !part.is_empty())
}

fn is_separator(c: char) -> bool {
    matches!(c, ',' | ';') || c.is_whitespace()
}

/// Formats an address for error messages. If it may contain a password before `@` or a token in a query, only the
/// scheme is shown.
#[must_use]
pub fn shown(text: &str) -> String {
    if !text.contains(['@', '?', '#']) {
        return text.to_owned();
    }
    let scheme = text.trim().split_once("://").map(|(scheme, _)| scheme);
    match scheme.filter(|scheme| scheme.bytes().all(|byte| byte.is_ascii_alphanumeric())) {
        Some(scheme) => format!("{scheme}://..."),
        None => "...".to_owned(),
    }
}

impl Address {
    /// Parses an address. `scheme` is the only scheme allowed, and is optional in `text`.
    ///
    /// # Errors
    /// Fails if the address is invalid or has another scheme.
    pub fn parse(text: &str, scheme: &'static str) -> Result<Address, AddressError> {
        let text = trimmed(text);
        let (got, rest) = match text.split_once("://") {
            Some((got, rest)) => (Some(got.to_ascii_lowercase()), rest),
            None => (None, text),
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        // Check this first, so that no other error shows the password.
        if rest.contains('@') {
            return Err(AddressError::Password);
        }
        if list(text).nth(1).is_some() {
            return Err(AddressError::Several);
        }
        if let Some(got) = got.as_ref().filter(|got| *got != scheme) {
            // Some address formats have a token in the query.
            let rest = rest.split(['?', '#']).next().unwrap_or_default().to_owned();
            return Err(AddressError::Scheme { came: got.clone(), wanted: scheme, rest });
        }
        if authority.is_empty() {
            return Err(AddressError::Empty);
        }
        let (host, port) = host_and_port(authority)?;
        // Other programs use `*` for all local addresses. Treat it as a missing host: that error suggests `0.0.0.0`.
        let host = if host == "*" { "" } else { host };
        if let Some(port) = port.filter(|_| host.is_empty()) {
            return Err(AddressError::OnlyPort(port));
        }
        let is_host = |c: char| !c.is_control() && !is_separator(c) && !"\"'<>[]\\^`{}|*“”‘’=\u{feff}".contains(c);
        if host.is_empty() || host.len() > HOST_BYTES_MAX || !host.chars().all(is_host) {
            return Err(AddressError::BadHost);
        }
        let path = path.trim_end_matches(['/', '\u{feff}']).to_owned();
        Ok(Address { scheme: got, host: host.to_owned(), port, path })
    }

    /// Parses a socket address and returns it as `HOST:PORT`. Port 0, meaning any free port, is allowed only if
    /// `listens` is set.
    ///
    /// # Errors
    /// Fails if the address is invalid or has another scheme.
    pub fn socket(text: &str, scheme: &'static str, listens: bool) -> Result<String, AddressError> {
        let address = Address::parse(text, scheme)?;
        if !address.path.is_empty() {
            return Err(AddressError::Path(Address { path: String::new(), ..address }.to_string()));
        }
        match address.port {
            None => Err(AddressError::NoPort(address.to_string())),
            Some(0) if !listens => Err(AddressError::BadPort("0".into())),
            Some(_) => Ok(Address { scheme: None, ..address }.to_string()),
        }
    }
}

/// Parses the address at which others should dial this machine, and returns it as `HOST:PORT`.
///
/// # Errors
/// Fails if the address is invalid or unspecified, such as `0.0.0.0`.
pub fn advertised(text: &str, scheme: &'static str) -> Result<String, AddressError> {
    let socket = Address::socket(text, scheme, false)?;
    let host = Address::parse(&socket, scheme)?.host;
    match host.parse::<IpAddr>() {
        Ok(ip) if ip.to_canonical().is_unspecified() => Err(AddressError::AllAddresses(host)),
        _ => Ok(socket),
    }
}

/// Formats the address, with an IPv6 host in brackets.
impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(scheme) = &self.scheme {
            write!(f, "{scheme}://")?;
        }
        if self.host.contains(':') { write!(f, "[{}]", self.host) } else { f.write_str(&self.host) }?;
        if let Some(port) = self.port {
            write!(f, ":{port}")?;
        }
        f.write_str(&self.path)
    }
}

/// Splits an authority into the host, without brackets, and the port. The host is empty if only a port was given.
fn host_and_port(authority: &str) -> Result<(&str, Option<u16>), AddressError> {
    let port_of = |text: &str| text.parse().map_err(|_| AddressError::BadPort(text.to_owned()));
    if let Some(rest) = authority.strip_prefix('[') {
        let (host, port) = rest.split_once(']').ok_or(AddressError::BadHost)?;
        // A zone, as in `fe80::1%eth0`, is left for the operating system to validate.
        host.split('%').next().unwrap_or_default().parse::<Ipv6Addr>().map_err(|_| AddressError::BadHost)?;
        return match port.strip_prefix(':') {
            Some(port) => Ok((host, Some(port_of(port)?))),
            None if port.is_empty() => Ok((host, None)),
            None => Err(AddressError::BadHost),
        };
    }
    match authority.split_once(':') {
        // Treat a bare number as a port. The operating system would read it as an IPv4 address.
        None if is_number(authority) => Ok(("", Some(port_of(authority)?))),
        None => Ok((authority, None)),
        Some((_, rest)) if rest.contains(':') => Err(in_brackets(authority)),
        Some((host, _)) if is_number(host) && !host.is_empty() => Err(AddressError::BadHost),
        Some((host, port)) => Ok((host, Some(port_of(port)?))),
    }
}

fn is_number(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Builds the error for an address with several colons and no brackets. If the text before the last colon is an IPv6
/// address, the error suggests treating the rest as the port.
fn in_brackets(text: &str) -> AddressError {
    let is_address = |host: &str| host.parse::<Ipv6Addr>().is_ok();
    match text.rsplit_once(':') {
        Some((host, port)) if is_address(host) && port.parse::<u16>().is_ok() => {
            AddressError::Brackets(format!("[{host}]:{port}"))
        }
        _ if is_address(text) => AddressError::Brackets(format!("[{text}]:PORT")),
        _ => AddressError::BadHost,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_spellings_parse_to_one_address() {
        let socket = |text| Address::socket(text, "tcp", false);
        for (text, address) in [
            ("10.0.0.2:7001", "10.0.0.2:7001"),
            (" tcp://10.0.0.2:7001/ ", "10.0.0.2:7001"),
            ("\u{feff}10.0.0.2:7001\r\n", "10.0.0.2:7001"),
            ("10.0.0.2:7001/\u{feff}/", "10.0.0.2:7001"),
            ("TCP://node-b.example:7001", "node-b.example:7001"),
            ("[::1]:7001", "[::1]:7001"),
            ("[fe80::1%eth0]:7001", "[fe80::1%eth0]:7001"),
            ("node_b:1", "node_b:1"),
        ] {
            assert_eq!(socket(text), Ok(address.to_owned()));
        }
        assert_eq!(Address::socket("localhost:0", "tcp", true), Ok("localhost:0".to_owned()));
        let url = Address::parse("HTTP://flags.example/conflux/", "http").expect("it is one");
        assert_eq!(url.to_string(), "http://flags.example/conflux");
        assert_eq!((url.port, url.path), (None, "/conflux".to_owned()));
    }

    #[test]
    fn a_wildcard_address_cannot_be_advertised() {
        for all in ["0.0.0.0:1", "tcp://[::]:1", "[::ffff:0.0.0.0]:1"] {
            assert!(matches!(advertised(all, "tcp"), Err(AddressError::AllAddresses(_))), "{all}");
        }
        assert_eq!(advertised("10.0.0.2:1", "tcp"), Ok("10.0.0.2:1".to_owned()));
        assert_eq!(advertised("node-b:1", "tcp"), Ok("node-b:1".to_owned()));
    }

    #[test]
    fn an_invalid_address_is_refused_with_advice() {
        for (text, expected) in [
            ("", "it is empty"),
            ("tcp://", "it is empty"),
            ("7001", "write 127.0.0.1:7001 for this machine alone, 0.0.0.0:7001 for all"),
            (":7001", "write 127.0.0.1:7001 for this machine alone"),
            ("*:7001", "0.0.0.0:7001 for all"),
            ("10.0.0.2", "it has no port: write 10.0.0.2:PORT"),
            ("99999", "\"99999\" is not a port"),
            ("1:7001", "the host is invalid"),
            ("[::1]", "it has no port: write [::1]:PORT"),
            ("10.0.0.2:0", "\"0\" is not a port"),
            ("10.0.0.2:70001", "\"70001\" is not a port"),
            ("10.0.0.2:", "\"\" is not a port"),
            ("::1:8001", "write [::1]:8001"),
            ("2001:db8::5:8001", "write [2001:db8::5]:8001"),
            ("fe80::1", "write [fe80::1]:PORT"),
            ("a:b:c", "the host is invalid"),
            ("[::1:7001", "the host is invalid"),
            ("[node-b]:7001", "the host is invalid"),
            ("“node”:7001", "the host is invalid"),
            (", node-b:7001", "the host is invalid"),
            (", /", "the host is invalid"),
            ("tcp://\u{feff}node-b:7001", "the host is invalid"),
            ("http://node-b:7001", "http:// is not supported here: write tcp://node-b:7001, or"),
            ("node-b:7001 node-c:7001", "more than one address"),
            ("node-b:7001;node-c:7001", "more than one address"),
            ("tcp://node-b:7001/words", "it has unexpected text after the port: write tcp://node-b:7001"),
            ("tcp://me:hunter2@node-b:7001", "a user name or a password"),
            ("ws://node-b:7001/words?token=hunter2", "write tcp://node-b:7001/words, or"),
        ] {
            let error = Address::socket(text, "tcp", false).expect_err(text).to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{text}: {error}");
        }
    }

    #[test]
    fn address_with_a_secret_is_not_shown() {
        for (text, expected) in [
            ("tcp://node-b:7001/words", "tcp://node-b:7001/words"),
            ("redis://:hunter2@node-b/?channel=words", "redis://..."),
            ("ws://node-b/words?token=hunter2", "ws://..."),
            ("me:hunter2@node-b", "..."),
            ("hunter2@ws://node-b", "..."),
        ] {
            assert_eq!(shown(text), expected);
        }
    }

    #[test]
    fn lists_accept_common_separators() {
        for text in ["a:1,b:2", "a:1, b:2", " a:1; b:2 ;", "\u{feff}a:1\nb:2", "a:1 b:2,"] {
            assert_eq!(list(text).collect::<Vec<_>>(), ["a:1", "b:2"]);
        }
        assert_eq!(list(" , ").count(), 0);
    }

    proptest::proptest! {
        #[test]
        fn address_normalization_is_idempotent(text in "(tcp://|HTTP://)?[a-c0-9:.%@\\[\\]/, ;-]{0,24}") {
            if let Ok(address) = Address::socket(&text, "tcp", true) {
                proptest::prop_assert_eq!(Address::socket(&address, "tcp", true), Ok(address));
            }
        }
    }
}
