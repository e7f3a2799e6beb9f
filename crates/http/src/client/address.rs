//! Parsing of node addresses.

use conflux::address::{self, AddressError};
use ureq::http::Uri;

use super::ClientError;

/// The base URL of a node, without a trailing slash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Address(String);

impl Address {
    /// Parses `http://127.0.0.1:8001`; the scheme and a path are optional. A bare port means `127.0.0.1`.
    pub(super) fn parse(text: &str) -> Result<Address, ClientError> {
        let bad = |problem: &str| ClientError::Address { address: address::shown(text), problem: problem.to_owned() };
        let parsed = match address::Address::parse(text, "http") {
            Err(AddressError::OnlyPort(port)) => address::Address::parse(&format!("127.0.0.1:{port}"), "http"),
            parsed => parsed,
        };
        let parsed = parsed.map_err(|error| match error {
            AddressError::Password => {
                bad("it has a user name or password before @; pass a token with --token-file instead")
            }
            AddressError::Scheme { came: got, .. } if got == "https" => {
                bad("https is not supported; connect to the node over http, through a tunnel if necessary")
            }
            error => bad(&error.to_string()),
        })?;
        if parsed.path.contains(['?', '#']) {
            return Err(bad("it has a query"));
        }
        let address = address::Address { scheme: Some("http".into()), ..parsed }.to_string();
        address.parse::<Uri>().map_err(|error| bad(&error.to_string()))?;
        Ok(Address(address))
    }

    pub(super) fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns the URL of `path` on this node.
    pub(super) fn join(&self, path: &str) -> String {
        format!("{}{path}", self.0)
    }
}

impl std::fmt::Display for Address {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

/// Percent-encodes `text` as a path segment.
pub(super) fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            escaped.push(char::from(byte));
        } else {
            escaped.push_str(&format!("%{byte:02X}"));
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn schemes_and_slashes_may_be_left_out() {
        for (text, address) in [
            ("127.0.0.1:8001", "http://127.0.0.1:8001"),
            ("http://127.0.0.1:8001/", "http://127.0.0.1:8001"),
            ("http://[::1]:8001", "http://[::1]:8001"),
            ("http://flags.example/conflux/", "http://flags.example/conflux"),
            ("HTTP://127.0.0.1:8001", "http://127.0.0.1:8001"),
            (" 127.0.0.1:8001\n", "http://127.0.0.1:8001"),
            ("15831", "http://127.0.0.1:15831"),
            (":15831", "http://127.0.0.1:15831"),
        ] {
            assert_eq!(Address::parse(text).map(|address| address.0), Ok(address.to_owned()));
        }
    }

    #[test]
    fn an_invalid_address_is_refused_with_a_reason() {
        for (text, problem) in [
            ("", "it is empty"),
            ("ftp://x", "ftp:// is not supported here: write http://x"),
            ("https://x", "https is not supported"),
            ("http://me:secret@x", "a user name or password"),
            ("http://x?token=secret", "it has a query"),
            ("ws://x/words?token=secret", "ws:// is not supported here: write http://x/words"),
            ("http://x y", "more than one address"),
            ("::1:8001", "write [::1]:8001"),
        ] {
            let error = Address::parse(text).expect_err(text).to_string();
            assert!(error.contains(problem) && !error.contains("secret"), "{text}: {error}");
        }
    }

    #[test]
    fn ids_are_escaped_into_one_path_segment() {
        assert_eq!(escaped("a/fe/3/12"), "a%2Ffe%2F3%2F12");
        assert_eq!(escaped("order-17_~.ä?"), "order-17_~.%C3%A4%3F");
    }
}
