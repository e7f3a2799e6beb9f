//! The settings of one issuer of tokens.

use std::net::IpAddr;
use std::path::Path;

use conflux::{address, secret, text};
use ureq::http::Uri;

use super::key::VerificationKey;
use super::key_file;
use super::token::{Rule, TENANT};

/// The maximum length of an issuer's name, which is that of a DNS name. It leaves space in a user's id for the 255
/// bytes of an OpenID Connect `sub`.
const NAME_BYTES_MAX: usize = 253;

/// An invalid issuer, key file or audience. The text never includes a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct JwtError(pub(super) String);

/// The reason why one of the settings after an issuer's `iss` is invalid.
#[derive(Debug, thiserror::Error)]
enum IssuerSettingError {
    #[error("{name:?} is not a setting; they are {}, tid, iss, jwks and claim.NAME", BINDINGS.join(", "))]
    Unknown { name: String },
    #[error("{name:?} lacks a value; write each setting as NAME=A or NAME=A,B, without spaces")]
    NoValue { name: String },
    #[error("{name} takes no pattern; list the exact values")]
    Pattern { name: String },
    #[error("it has {name} twice; write {name}=A,B")]
    ClaimTwice { name: String },
    #[error("it has jwks twice; remove one")]
    JwksTwice,
    #[error("either all spellings of its `iss` must have {TENANT}, or none")]
    MixedSpellings,
}

/// The reason why a text cannot be the `iss` of tokens.
#[derive(Debug, thiserror::Error)]
enum IssuerIdError {
    #[error("it is empty; write the value that tokens have in `iss`")]
    Empty,
    #[error("it has a query or a fragment; write the URL that tokens have in `iss`")]
    QueryOrFragment,
    #[error("write the URL that tokens have in `iss`, without {DISCOVERY_PATH}")]
    DiscoveryPath,
    #[error(transparent)]
    Url(#[from] IssuerUrlError),
}

/// The reason why the URL of an issuer or of its keys cannot be requested.
#[derive(Debug, thiserror::Error)]
pub(super) enum IssuerUrlError {
    #[error("it is not a URL such as https://login.example")]
    Malformed,
    #[error("it has a user name or a password before @, which is not supported")]
    Credentials,
    #[error("it must use https, unless both it and the issuer are on this machine")]
    NotHttps,
}

/// The claims that name the application for which a token was issued.
const BINDINGS: [&str; 5] = ["aud", "azp", "client_id", "cid", "appid"];

/// A service whose tokens [`Jwt`](super::Jwt) accepts.
#[derive(Clone, Debug)]
pub struct Issuer {
    pub(super) name: String,
    /// The `iss` of its tokens.
    pub(super) id: String,
    /// Other spellings of `id`.
    pub(super) aliases: Vec<String>,
    pub(super) rules: Vec<Rule>,
    /// The value of the setting `jwks`.
    pub(super) jwks: Option<String>,
    /// The keys of the key file, if there is one.
    pub(super) keys: Option<Vec<VerificationKey>>,
}

impl Issuer {
    /// Parses `[NAME=]ISS`, followed by settings that are separated by spaces. `ISS` must equal the `iss` of tokens
    /// exactly, including a final slash.
    ///
    /// Callers' ids are `NAME:sub`, so changing the name changes all ids. The default name is the host name in `ISS`.
    ///
    /// | setting | meaning |
    /// |-|-|
    /// | `aud=A,B`, or the same with `azp`, `client_id`, `cid` or `appid` | The claim must have one of these values. It replaces the common audience. |
    /// | `aud=*` | Tokens for any application of this issuer are accepted. |
    /// | `claim.NAME=A,B` | A further claim must have one of these values. |
    /// | `tid=A,B` or `tid=*` | The tenants that may replace `{tenantid}` in `ISS`. Ids are then `NAME:tid:sub`. |
    /// | `iss=A,B` | Other spellings of `ISS`. |
    /// | `jwks=URL` | The address of the keys, in place of discovery. |
    /// | `jwks=file` | The keys are in a [key file](Self::key_file). |
    ///
    /// # Errors
    /// Fails if a setting is invalid, if `ISS` is not a URL and has no name, or if the name is `guest` or has a colon.
    pub fn parse(text: &str) -> Result<Issuer, JwtError> {
        let (head, settings) = split_settings(text::trimmed(text));
        let bad = |why: &str| JwtError(format!("the issuer {:?} is invalid: {why}", address::shown(head)));
        let (name, id) = match head.split_once('=') {
            Some((name, id)) if !name.contains("://") => (Some(name), id),
            _ => (None, head),
        };
        let host = host_of(id).map_err(|error| bad(&error.to_string()))?;
        let name = name.map(str::to_owned).or(host).ok_or_else(|| {
            bad("it is not a URL such as https://login.example; if tokens have this `iss`, name it: NAME=ISS")
        })?;
        if name == "guest" {
            return Err(bad("the name \"guest\" is reserved for guests; choose another with NAME=URL"));
        }
        let is_forbidden = |c: char| c == ':' || c.is_whitespace() || c.is_control();
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.contains(is_forbidden) {
            return Err(bad(&format!(
                "its name must have 1 to {NAME_BYTES_MAX} bytes, without colons or spaces; choose one with NAME=URL"
            )));
        }
        let mut issuer =
            Issuer { name, id: id.to_owned(), aliases: Vec::new(), rules: Vec::new(), jwks: None, keys: None };
        settings
            .split_whitespace()
            .try_for_each(|setting| issuer.set(setting))
            .map_err(|error| bad(&error.to_string()))?;
        if issuer.has_tenants() && !issuer.has_rule("tid") {
            return Err(bad("it has many tenants; list yours with tid=A,B, or admit every organization with tid=*"));
        }
        Ok(issuer)
    }

    fn set(&mut self, setting: &str) -> Result<(), IssuerSettingError> {
        let (name, value) = setting.split_once('=').unwrap_or((setting, ""));
        let values: Vec<String> = value.split(',').map(str::to_owned).collect();
        if values.iter().any(String::is_empty) {
            return Err(IssuerSettingError::NoValue { name: name.to_owned() });
        }
        let claim = name.strip_prefix("claim.").or((BINDINGS.contains(&name) || name == "tid").then_some(name));
        match (name, claim) {
            ("jwks", _) if self.jwks.is_some() => return Err(IssuerSettingError::JwksTwice),
            ("jwks", _) => self.jwks = Some(value.to_owned()),
            ("iss", _) if values.iter().any(|alias| alias.contains(TENANT) != self.has_tenants()) => {
                return Err(IssuerSettingError::MixedSpellings);
            }
            ("iss", _) => self.aliases.extend(values),
            (_, Some(claim)) if self.has_rule(claim) => {
                return Err(IssuerSettingError::ClaimTwice { name: name.to_owned() });
            }
            ("aud" | "tid", _) if value == "*" => self.rules.push((name.to_owned(), None)),
            (_, Some(_)) if value.contains('*') => {
                return Err(IssuerSettingError::Pattern { name: name.to_owned() });
            }
            (_, Some(claim)) => self.rules.push((claim.to_owned(), Some(values))),
            (_, None) => return Err(IssuerSettingError::Unknown { name: name.to_owned() }),
        }
        Ok(())
    }

    fn has_rule(&self, claim: &str) -> bool {
        self.rules.iter().any(|(known, _)| known == claim)
    }

    /// Returns whether a setting says which applications' tokens are accepted.
    pub(super) fn is_bound(&self) -> bool {
        BINDINGS.iter().any(|claim| self.has_rule(claim))
    }

    pub(super) fn has_tenants(&self) -> bool {
        self.id.contains(TENANT)
    }

    pub(super) fn wants_key_file(&self) -> bool {
        self.jwks.as_deref() == Some("file")
    }

    /// Returns the accepted values of `iss`.
    pub(super) fn spellings(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.id).chain(&self.aliases)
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

/// Splits an issuer's text before the first later word with `=`. An `iss` that is not a URL may contain spaces.
fn split_settings(text: &str) -> (&str, &str) {
    let first_end = text.find(char::is_whitespace).unwrap_or(text.len());
    let equals = text[first_end..].find('=').map(|offset| first_end + offset);
    let (head, settings) =
        text.split_at(equals.and_then(|at| text[..at].rfind(char::is_whitespace)).unwrap_or(text.len()));
    (head.trim_end(), settings)
}

/// Checks an `iss`, and returns its host name if it is a URL.
fn host_of(id: &str) -> Result<Option<String>, IssuerIdError> {
    if id.is_empty() {
        return Err(IssuerIdError::Empty);
    }
    if !id.starts_with("http://") && !id.starts_with("https://") {
        return Ok(None);
    }
    if id.contains(['?', '#']) {
        return Err(IssuerIdError::QueryOrFragment);
    }
    if id.ends_with(DISCOVERY_PATH) {
        return Err(IssuerIdError::DiscoveryPath);
    }
    Ok(Some(IssuerHost::parse(&id.replace(TENANT, "common"))?.host))
}

/// The path of the discovery document, below the issuer's URL.
pub(super) const DISCOVERY_PATH: &str = "/.well-known/openid-configuration";

/// The scheme and host of a URL, as the HTTP client reads them.
pub(super) struct IssuerHost {
    /// In lower case. An IPv6 address has brackets.
    host: String,
    pub(super) is_https: bool,
}

impl IssuerHost {
    pub(super) fn parse(url: &str) -> Result<IssuerHost, IssuerUrlError> {
        let uri = url.parse::<Uri>().map_err(|_| IssuerUrlError::Malformed)?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
            return Err(IssuerUrlError::Malformed);
        };
        if authority.as_str().contains('@') {
            return Err(IssuerUrlError::Credentials);
        }
        let host = authority.host();
        if host.is_empty() || (authority.as_str() != host && authority.port_u16().is_none()) {
            return Err(IssuerUrlError::Malformed);
        }
        Ok(IssuerHost { host: host.to_ascii_lowercase(), is_https: scheme == "https" })
    }

    pub(super) fn is_loopback(&self) -> bool {
        self.host == "localhost"
            || self.host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
    }
}
