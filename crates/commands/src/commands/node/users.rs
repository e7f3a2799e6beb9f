//! The options of a node's server for end users' browsers (`--users`).

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use clap::Args;
use conflux_http::users::{Issuer, Jwt, UserLimits, UserOptions};

use crate::args::values::socket;
use crate::local_cluster::http_server::check_origins;
use crate::ui::exit::Refusal;

/// The options of the server for end users, from the command line or from the configuration file.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct UserArguments {
    /// The address at which to serve users, who see the container's views and call its public methods. Requires
    /// --guests or --issuer [default: no users]
    #[arg(long, value_name = "HOST:PORT")]
    pub(super) users: Option<String>,
    /// Admit users without a token. Each browser is one guest
    #[arg(long)]
    pub(super) guests: bool,
    /// Admit users with a JSON Web Token from this OpenID Connect issuer; may be repeated. Their ids are NAME:SUBJECT
    /// [default NAME: the URL's host]
    #[arg(long, value_name = "[NAME=]URL")]
    pub(super) issuer: Vec<String>,
    /// The audience (`aud`) that users' tokens must be issued for
    #[arg(long, value_name = "NAME")]
    pub(super) audience: Option<String>,
    /// A file with the key of the only --issuer: JWK, JWKS, a public key in PEM, or a secret for HS256 [default: the
    /// keys that the issuer publishes]
    #[arg(long, value_name = "FILE")]
    pub(super) issuer_key: Option<PathBuf>,
    /// Other origins whose pages may connect to --users, such as https://app.example; `*` for all
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    pub(super) origin: Vec<String>,
    /// The addresses of proxies that are trusted to report a user's IP address in X-Forwarded-For
    #[arg(long, value_name = "IP,...", value_delimiter = ',')]
    pub(super) trusted_proxy: Vec<String>,
    /// The messages per second that one user may send to this node; a failed call counts as 100 [default: 100]
    #[arg(long, value_name = "N")]
    pub(super) user_rate: Option<u32>,
    /// Like --user-rate, for all users at one IP address [default: 500]
    #[arg(long, value_name = "N")]
    pub(super) address_rate: Option<u32>,
    /// The maximum number of WebSocket connections that one user may have open to this node [default: 16]
    #[arg(long, value_name = "N")]
    pub(super) user_sockets: Option<u32>,
    /// Like --user-sockets, for all users at one IP address [default: 256]
    #[arg(long, value_name = "N")]
    pub(super) address_sockets: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserSettings {
    pub(super) address: String,
    guests: bool,
    tokens: Option<TokenSettings>,
    origins: Vec<String>,
    trusted_proxies: Vec<IpAddr>,
    limits: UserLimits,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct TokenSettings {
    issuers: Vec<String>,
    audience: String,
    /// The file with the token issuer's key (`--issuer-key`). Set only if there is exactly one issuer.
    key_file: Option<PathBuf>,
}

impl UserArguments {
    /// Takes each missing option from `file`. A list on the command line replaces the file's list.
    pub(super) fn or(self, file: UserArguments) -> UserArguments {
        let list = |flags: Vec<String>, file: Vec<String>| if flags.is_empty() { file } else { flags };
        UserArguments {
            users: self.users.or(file.users),
            guests: self.guests || file.guests,
            issuer: list(self.issuer, file.issuer),
            audience: self.audience.or(file.audience),
            issuer_key: self.issuer_key.or(file.issuer_key),
            origin: list(self.origin, file.origin),
            trusted_proxy: list(self.trusted_proxy, file.trusted_proxy),
            user_rate: self.user_rate.or(file.user_rate),
            address_rate: self.address_rate.or(file.address_rate),
            user_sockets: self.user_sockets.or(file.user_sockets),
            address_sockets: self.address_sockets.or(file.address_sockets),
        }
    }

    /// Validates the options without reading any file. Returns `None` if none is given.
    pub(super) fn settings(self) -> Result<Option<UserSettings>, Refusal> {
        let Some(address) = &self.users else {
            return match self.first_given() {
                Some(name) => Err(Refusal::new(format!("--{name} requires the users' port: pass --users HOST:PORT"))),
                None => Ok(None),
            };
        };
        let address = socket("--users", address, "http", true)?;
        let tokens = self.tokens()?;
        if !self.guests && tokens.is_none() {
            let told = "--users requires a way to sign in: pass --guests, or --issuer URL with --audience NAME";
            return Err(Refusal::new(told));
        }
        check_origins("--origin", &self.origin)?;
        let trusted_proxies = self.trusted_proxy.iter().map(|text| proxy(text)).collect::<Result<_, _>>()?;
        let limits = self.limits()?;
        Ok(Some(UserSettings { address, guests: self.guests, tokens, origins: self.origin, trusted_proxies, limits }))
    }

    fn first_given(&self) -> Option<&'static str> {
        let options = [
            ("guests", self.guests),
            ("issuer", !self.issuer.is_empty()),
            ("audience", self.audience.is_some()),
            ("issuer-key", self.issuer_key.is_some()),
            ("origin", !self.origin.is_empty()),
            ("trusted-proxy", !self.trusted_proxy.is_empty()),
            ("user-rate", self.user_rate.is_some()),
            ("address-rate", self.address_rate.is_some()),
            ("user-sockets", self.user_sockets.is_some()),
            ("address-sockets", self.address_sockets.is_some()),
        ];
        options.into_iter().find_map(|(name, is_given)| is_given.then_some(name))
    }

    fn tokens(&self) -> Result<Option<TokenSettings>, Refusal> {
        let count = self.issuer.len();
        if self.issuer_key.is_some() && count != 1 {
            return Err(Refusal::new(format!(
                "--issuer-key requires exactly one --issuer, got {count}: pass the `iss` of the tokens that it signs"
            )));
        }
        match (count, self.audience.clone()) {
            (0, None) => Ok(None),
            (0, Some(_)) => Err(Refusal::new("--audience requires an issuer of tokens: pass --issuer URL")),
            (_, None) => Err(Refusal::new(
                "--issuer requires --audience NAME: pass the `aud` of this application's tokens, so that tokens for \
                 other applications are refused",
            )),
            (_, Some(audience)) => {
                Ok(Some(TokenSettings { issuers: self.issuer.clone(), audience, key_file: self.issuer_key.clone() }))
            }
        }
    }

    fn limits(&self) -> Result<UserLimits, Refusal> {
        let positive = |name: &str, given: Option<u32>| match given {
            Some(0) => Err(Refusal::new(format!("--{name} is 0, which would shut out all users: pass 1 or more"))),
            given => Ok(given),
        };
        let mut limits = UserLimits::default();
        limits.user_rate = positive("user-rate", self.user_rate)?.unwrap_or(limits.user_rate);
        limits.address_rate = positive("address-rate", self.address_rate)?.unwrap_or(limits.address_rate);
        if let Some(count) = positive("user-sockets", self.user_sockets)? {
            limits.user_sockets_max = count as usize;
        }
        if let Some(count) = positive("address-sockets", self.address_sockets)? {
            limits.address_sockets_max = count as usize;
        }
        Ok(limits)
    }
}

fn proxy(text: &str) -> Result<IpAddr, Refusal> {
    text.trim().parse().map_err(|_| {
        Refusal::new(format!(
            "--trusted-proxy {text:?} is not an IP address: list each proxy without a port or a prefix length, as in \
             10.0.0.1"
        ))
    })
}

impl UserSettings {
    pub(super) fn key_file(&self) -> Option<&PathBuf> {
        self.tokens.as_ref()?.key_file.as_ref()
    }

    /// Builds the options of the server for end users. Reads the key file, but does not contact a token issuer.
    pub(super) fn options(&self) -> Result<UserOptions, Refusal> {
        let options = UserOptions::default().guests(self.guests).limits(self.limits.clone());
        let options = self.origins.iter().cloned().fold(options, UserOptions::origin);
        let options = self.trusted_proxies.iter().copied().fold(options, UserOptions::trusted_proxy);
        let Some(TokenSettings { issuers, audience, key_file }) = &self.tokens else { return Ok(options) };
        let mut parsed = Vec::new();
        for text in issuers {
            let issuer = Issuer::parse(text).map_err(|error| Refusal::new(format!("--issuer: {error}")))?;
            parsed.push(match key_file {
                Some(file) => issuer.key_file(file).map_err(|error| Refusal::new(format!("--issuer-key: {error}")))?,
                None => issuer,
            });
        }
        Ok(options.authenticate(Jwt::new(parsed, audience).map_err(Refusal::new)?))
    }
}

/// Says how users sign in.
impl fmt::Display for UserSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(TokenSettings { issuers, audience, .. }) = &self.tokens else { return f.write_str("as guests") };
        let guests = if self.guests { "as guests, or " } else { "" };
        write!(f, "{guests}with tokens for {audience:?} from {}", issuers.join(" or "))
    }
}
