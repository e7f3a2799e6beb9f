//! The settings of one issuer of tokens.

use std::net::IpAddr;
use std::path::Path;

use conflux::{address, secret, text};
use ureq::http::Uri;

use super::key::Key;
use super::key_file;

/// The maximum length of an issuer's name, which is that of a DNS name. It leaves room in a user's id for the 255 bytes
/// of an OpenID Connect `sub`.
const NAME_BYTES_MAX: usize = 253;

/// An invalid issuer, key file or audience. The text never includes a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JwtError(pub(super) String);

/// A service whose tokens [`Jwt`](super::Jwt) accepts.
#[derive(Clone, Debug)]
pub struct Issuer {
    pub(super) name: String,
    pub(super) url: String,
    /// The keys of the key file, if there is one.
    pub(super) keys: Option<Vec<Key>>,
}

impl Issuer {
    /// Parses `URL` or `NAME=URL`. The URL must equal the `iss` of tokens exactly, including a final slash.
    ///
    /// Callers' ids are `NAME:sub`, so changing the name changes all ids. The default name is the URL's host name.
    ///
    /// # Errors
    /// Fails if the URL is not an `http` or `https` URL without a query, or if the name is `guest` or has a colon.
    pub fn parse(text: &str) -> Result<Issuer, JwtError> {
        let text = text::trimmed(text);
        let bad = |why: &str| JwtError(format!("the issuer {:?} is invalid: {why}", address::shown(text)));
        let (name, url) = match text.split_once('=') {
            Some((name, url)) if !name.contains("://") => (Some(name), url),
            _ => (None, text),
        };
        if url.contains(['?', '#']) {
            return Err(bad("it has a query or a fragment; write the URL that tokens have in `iss`"));
        }
        if url.ends_with(DISCOVERY_PATH) {
            return Err(bad(&format!("write the URL that tokens have in `iss`, without {DISCOVERY_PATH}")));
        }
        let host = Endpoint::parse(url).map_err(bad)?.host;
        let name = name.map_or(host, str::to_owned);
        if name == "guest" {
            return Err(bad("the name \"guest\" is reserved for guests; choose another with NAME=URL"));
        }
        let is_forbidden = |c: char| c == ':' || c.is_whitespace() || c.is_control();
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(is_forbidden) {
            return Err(bad(&format!(
                "its name must have 1 to {NAME_BYTES_MAX} bytes, without colons or spaces; choose one with NAME=URL"
            )));
        }
        Ok(Issuer { name, url: url.to_owned(), keys: None })
    }

    /// Reads the issuer's keys from a file, once. The issuer is then never contacted.
    ///
    /// The file holds a JWK, a JWK set, PEM public keys, or one line with a shared secret for HS256. A secret has at
    /// least 32 bytes, and is used as written, without the white space around it.
    ///
    /// # Errors
    /// Fails if the file cannot be read, holds a private key, or holds no usable key.
    pub fn key_file(self, path: &Path) -> Result<Issuer, JwtError> {
        let bad = |why| JwtError(format!("cannot use the issuer's key file ({}): {why}", secret::shown(path)));
        Ok(Issuer { keys: Some(key_file::read(path).map_err(bad)?), ..self })
    }
}

/// The path of the discovery document, below the issuer's URL.
pub(super) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// The scheme and host of a URL, as the HTTP client reads them.
pub(super) struct Endpoint {
    /// In lower case. An IPv6 address has brackets.
    host: String,
    pub(super) is_https: bool,
}

impl Endpoint {
    pub(super) fn parse(url: &str) -> Result<Endpoint, &'static str> {
        const NOT_A_URL: &str = "it is not a URL such as https://login.example";
        let uri = url.parse::<Uri>().map_err(|_| NOT_A_URL)?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(NOT_A_URL);
        };
        if authority.as_str().contains('@') {
            return Err("it has a user name or a password before @, which is not supported");
        }
        let host = authority.host();
        if host.is_empty() || (authority.as_str() != host && authority.port_u16().is_none()) {
            return Err(NOT_A_URL);
        }
        Ok(Endpoint { host: host.to_ascii_lowercase(), is_https: scheme == "https" })
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.host == "localhost"
            || self.host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}
