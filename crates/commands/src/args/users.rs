//! The options of a node's server for end users' browsers (`--users`).

use std::fmt;
use std::path::PathBuf;

use clap::Args;
use conflux_http::is_origin;
use conflux_http::users::{AddressRange, Certificate, Jwt, UserLimits, UserOptions, WebKey};

use crate::args::values::socket;
use crate::ui::exit::Refusal;

/// The options of the server for end users, from the command line or from the configuration file.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct UserArguments {
    /// The address at which to serve users, who see the container's views and call its public methods. In `dev`, node a
    /// has this address, b the next port, and so on [default: no users]
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) users: Option<String>,
    /// A file with the chain of certificates, in PEM, with which --users speaks TLS. It is read again when it changes
    #[arg(long, value_name = "FILE")]
    pub(crate) users_cert: Option<PathBuf>,
    /// A file with the private key of --users-cert, in PEM
    #[arg(long, value_name = "FILE")]
    pub(crate) users_key: Option<PathBuf>,
    /// Admit users without a token. Each browser is one guest. `node` requires this or --issuer; `dev` admits guests
    /// unless it has --issuer
    #[arg(long)]
    pub(crate) guests: bool,
    /// Admit users with a JSON Web Token whose `iss` is ISS; may be repeated. Their ids are NAME:SUBJECT. Settings follow
    /// in the same argument: aud=A,B (or azp, client_id, cid, appid) replaces --audience, and aud=* waives it; jwks=URL
    /// locates the keys; tid=A,B lists the tenants for {tenantid} in ISS; iss=A adds a spelling; claim.NAME=A,B requires
    /// a claim [default NAME: the host in ISS]
    #[arg(long, value_name = "[NAME=]ISS")]
    pub(crate) issuer: Vec<String>,
    /// The audience (`aud`) that users' tokens must be issued for; may be repeated
    #[arg(long, value_name = "NAME")]
    pub(crate) audience: Vec<String>,
    /// A file with the key of the only --issuer, or of the one with jwks=file: JWK, JWKS, a public key in PEM, or a secret
    /// for HS256 [default: the keys that the issuer publishes]
    #[arg(long, value_name = "FILE")]
    pub(crate) issuer_key: Option<PathBuf>,
    /// Other origins whose pages may connect to --users, such as https://app.example or capacitor://localhost; `*` for all
    #[arg(long, value_name = "ORIGIN,...", value_delimiter = ',')]
    pub(crate) origin: Vec<String>,
    /// The proxies that are trusted to report a user's IP address in X-Forwarded-For: addresses, or ranges such as
    /// 10.0.0.0/8
    #[arg(long, value_name = "IP,...", value_delimiter = ',')]
    pub(crate) trusted_proxy: Vec<String>,
    /// A file with the secret by which your web server may state the address of the visitor for whom it asks. During a
    /// rotation, it has one secret on each line
    #[arg(long, value_name = "FILE")]
    pub(crate) web_key_file: Option<PathBuf>,
    /// The messages per second that one user may send to this node; a failed call counts as 100 [default: 100]
    #[arg(long, value_name = "N")]
    pub(crate) user_rate: Option<u32>,
    /// Like --user-rate, for all users at one IP address [default: 500]
    #[arg(long, value_name = "N")]
    pub(crate) address_rate: Option<u32>,
    /// The maximum number of WebSocket connections that one user may have open to this node [default: 16]
    #[arg(long, value_name = "N")]
    pub(crate) user_sockets: Option<u32>,
    /// Like --user-sockets, for all users at one IP address [default: 256]
    #[arg(long, value_name = "N")]
    pub(crate) address_sockets: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct UserSettings {
    pub(crate) address: String,
    guests: bool,
    tokens: Option<TokenSettings>,
    origins: Vec<String>,
    trusted_proxies: Vec<AddressRange>,
    web_key_file: Option<PathBuf>,
    /// The files of the certificate and its key.
    pub(crate) tls: Option<(PathBuf, PathBuf)>,
    limits: UserLimits,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct TokenSettings {
    issuers: Vec<String>,
    audiences: Vec<String>,
    key_file: Option<PathBuf>,
}

impl UserArguments {
    /// Takes each missing option from `file`. A list on the command line replaces the file's list.
    pub(crate) fn or(self, file: UserArguments) -> UserArguments {
        let list = |flags: Vec<String>, file: Vec<String>| if flags.is_empty() { file } else { flags };
        UserArguments {
            users: self.users.or(file.users),
            guests: self.guests || file.guests,
            issuer: list(self.issuer, file.issuer),
            audience: list(self.audience, file.audience),
            users_cert: self.users_cert.or(file.users_cert),
            users_key: self.users_key.or(file.users_key),
            issuer_key: self.issuer_key.or(file.issuer_key),
            origin: list(self.origin, file.origin),
            trusted_proxy: list(self.trusted_proxy, file.trusted_proxy),
            web_key_file: self.web_key_file.or(file.web_key_file),
            user_rate: self.user_rate.or(file.user_rate),
            address_rate: self.address_rate.or(file.address_rate),
            user_sockets: self.user_sockets.or(file.user_sockets),
            address_sockets: self.address_sockets.or(file.address_sockets),
        }
    }

    /// Validates the options without reading any file. Returns `None` if none is given.
    pub(crate) fn settings(self) -> Result<Option<UserSettings>, Refusal> {
        let Some(address) = &self.users else {
            return match self.first_given() {
                Some(name) => Err(Refusal::new(format!("--{name} requires the users' port: pass --users HOST:PORT"))),
                None => Ok(None),
            };
        };
        let address = socket("--users", address, "http", true)?;
        let tokens = self.tokens()?;
        if !self.guests && tokens.is_none() {
            let message = "--users requires a way to sign in: pass --guests, or --issuer URL with --audience NAME";
            return Err(Refusal::new(message));
        }
        check_origins("--origin", &self.origin)?;
        let trusted_proxies =
            self.trusted_proxy.iter().map(|text| text.parse::<AddressRange>()).collect::<Result<_, _>>();
        let trusted_proxies = trusted_proxies.map_err(|error| Refusal::new(format!("--trusted-proxy {error}")))?;
        let limits = self.limits()?;
        if self.users_cert.is_some() != self.users_key.is_some() {
            return Err(Refusal::new("TLS for users requires both --users-cert FILE and --users-key FILE"));
        }
        let tls = self.users_cert.zip(self.users_key);
        Ok(Some(UserSettings {
            address,
            tls,
            guests: self.guests,
            tokens,
            origins: self.origin,
            trusted_proxies,
            web_key_file: self.web_key_file,
            limits,
        }))
    }

    fn first_given(&self) -> Option<&'static str> {
        let options = [
            ("guests", self.guests),
            ("issuer", !self.issuer.is_empty()),
            ("audience", !self.audience.is_empty()),
            ("users-cert", self.users_cert.is_some()),
            ("users-key", self.users_key.is_some()),
            ("issuer-key", self.issuer_key.is_some()),
            ("origin", !self.origin.is_empty()),
            ("trusted-proxy", !self.trusted_proxy.is_empty()),
            ("web-key-file", self.web_key_file.is_some()),
            ("user-rate", self.user_rate.is_some()),
            ("address-rate", self.address_rate.is_some()),
            ("user-sockets", self.user_sockets.is_some()),
            ("address-sockets", self.address_sockets.is_some()),
        ];
        options.into_iter().find_map(|(name, is_given)| is_given.then_some(name))
    }

    fn tokens(&self) -> Result<Option<TokenSettings>, Refusal> {
        let issuers = self.issuer.clone();
        let audiences = self.audience.clone();
        let key_file = self.issuer_key.clone();
        let option = match (audiences.is_empty(), &key_file) {
            _ if !issuers.is_empty() => return Ok(Some(TokenSettings { issuers, audiences, key_file })),
            (true, None) => return Ok(None),
            (_, Some(_)) => "--issuer-key",
            (false, None) => "--audience",
        };
        Err(Refusal::new(format!("{option} requires an issuer of tokens: pass --issuer URL")))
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

pub(crate) fn check_origins(option: &str, origins: &[String]) -> Result<(), Refusal> {
    match origins.iter().find(|origin| !is_origin(origin)) {
        Some(wrong) => Err(Refusal::new(format!(
            "{option} {wrong:?} is not an origin: write the scheme, the host and the port, as in http://127.0.0.1:3000"
        ))),
        None => Ok(()),
    }
}

impl UserSettings {
    /// Returns the files that may hold secrets.
    pub(crate) fn key_files(&self) -> impl Iterator<Item = &PathBuf> {
        let of_tokens = self.tokens.iter().flat_map(|tokens| &tokens.key_file);
        of_tokens.chain(self.tls.as_ref().map(|(_, key)| key)).chain(&self.web_key_file)
    }

    pub(crate) fn scheme(&self) -> &'static str {
        if self.tls.is_some() { "https" } else { "http" }
    }

    /// Reads the port's certificate, if it has one.
    pub(crate) fn certificate(&self) -> Result<Option<Certificate>, Refusal> {
        let read = self.tls.as_ref().map(|(chain, key)| Certificate::from_files(chain, key));
        read.transpose().map_err(|error| Refusal::new(format!("--users-cert and --users-key: {error}")))
    }

    /// Builds the options of the server for end users. Reads the key file, but does not contact a token issuer.
    pub(crate) fn options(&self) -> Result<UserOptions, Refusal> {
        let options = UserOptions::default().guests(self.guests).limits(self.limits.clone());
        let options = self.origins.iter().cloned().fold(options, UserOptions::origin);
        let mut options = self.trusted_proxies.iter().copied().fold(options, UserOptions::trusted_proxies);
        if let Some(file) = &self.web_key_file {
            let key = WebKey::from_file(file).map_err(|error| Refusal::new(format!("--web-key-file: {error}")))?;
            options = options.web_key(key);
        }
        let Some(TokenSettings { issuers, audiences, key_file }) = &self.tokens else { return Ok(options) };
        let jwt = Jwt::from_options(issuers, audiences, key_file.as_deref());
        Ok(options.authenticate(jwt.map_err(|error| Refusal::new(format!("--issuer: {error}")))?))
    }
}

/// Says how users sign in.
impl fmt::Display for UserSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(TokenSettings { issuers, audiences, .. }) = &self.tokens else { return f.write_str("as guests") };
        let guests = if self.guests { "as guests, or " } else { "" };
        let audiences = Vec::from_iter(audiences.iter().map(|it| format!(" for {it:?}"))).join(" or");
        write!(f, "{guests}with tokens{audiences} from {}", issuers.join(" or "))
    }
}
