//! The configuration file, `conflux.toml`, and the explanations of its errors.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use conflux::settings::Settings;
use conflux::timeline::HistoryLimit;
use serde::Deserialize;
use toml::Spanned;

use crate::args::effects::EffectArguments;
use crate::args::history::HistoryOptions;
use crate::args::keep::KeepOptions;
use crate::args::paths::path_from;
use crate::args::timing::Timing;
use crate::args::users::UserArguments;
use crate::args::values::duration;
use crate::input::parser::{TYPOGRAPHIC_QUOTES, code, invisible};
use crate::input::reader;
use crate::ui::exit::Refusal;

const FILE_BYTES_MAX: u64 = 1024 * 1024;

/// Declares the keys of the file: those below, and one for each of the node's settings.
macro_rules! declare_file {
    ($($(#[doc = $help:literal])+ $name:ident: $type:ty $(= $default:literal)?, flag $flag:literal $value:literal, min $min:literal, needs $needs:ident;)+) => {
        #[derive(Debug, Default, Deserialize)]
        #[serde(rename_all = "kebab-case", deny_unknown_fields)]
        pub(super) struct File {
            pub(super) app: Option<PathBuf>,
            pub(super) id: Option<String>,
            pub(super) data: Option<PathBuf>,
            #[serde(default)]
            pub(super) in_memory: bool,
            pub(super) machine: Option<String>,
            pub(super) listen: Option<String>,
            pub(super) advertise: Option<String>,
            #[serde(default)]
            pub(super) peers: BTreeMap<Spanned<String>, toml::Value>,
            pub(super) channel: Option<String>,
            pub(super) cluster_key_file: Option<PathBuf>,
            pub(super) room_token_file: Option<PathBuf>,
            pub(super) cluster_size: Option<usize>,
            #[serde(default)]
            pub(super) learner: bool,
            pub(super) http: Option<String>,
            pub(super) token_file: Option<PathBuf>,
            #[serde(default)]
            pub(super) open_http: bool,
            #[serde(default)]
            pub(super) cors: Vec<String>,
            pub(super) www: Option<PathBuf>,
            users: Option<String>,
            #[serde(default)]
            guests: bool,
            issuer: Option<Repeated>,
            audience: Option<Repeated>,
            users_cert: Option<PathBuf>,
            users_key: Option<PathBuf>,
            issuer_key: Option<PathBuf>,
            origin: Option<Repeated>,
            trusted_proxy: Option<Repeated>,
            web_key_file: Option<PathBuf>,
            user_rate: Option<u32>,
            address_rate: Option<u32>,
            user_sockets: Option<u32>,
            address_sockets: Option<u32>,
            effect: Option<Repeated>,
            effect_secret_file: Option<PathBuf>,
            effect_timeout: Option<Repeated>,
            server: Option<PathBuf>,
            server_memory: Option<u32>,
            audit: Option<bool>,
            history: Option<Limit>,
            forget_after: Option<Age>,
            keep: Option<String>,
            keep_key_file: Option<PathBuf>,
            keep_every: Option<Span>,
            keep_for: Option<Age>,
            pub(super) tls_cert: Option<PathBuf>,
            pub(super) tls_key: Option<PathBuf>,
            pub(super) tls_ca: Option<PathBuf>,
            #[serde(default)]
            pub(super) insecure: bool,
            election_timeout_min: Option<Span>,
            election_timeout_max: Option<Span>,
            heartbeat_interval: Option<Span>,
            deadline: Option<Span>,
            request_id_time: Option<Span>,
            request_ids_max: Option<NonZeroUsize>,
            $(#[serde(rename = $flag)] $name: Option<AtLeast<$min>>,)+
        }

        impl File {
            pub(super) fn settings(&self) -> Settings {
                Settings::from_iter([$((stringify!($name), self.$name.as_ref().map(|value| value.0))),+])
            }
        }
    };
}

conflux::node_settings!(declare_file);

/// A whole number of at least `MIN`.
#[derive(Debug, Deserialize)]
#[serde(try_from = "u64")]
struct AtLeast<const MIN: u64>(u64);

impl<const MIN: u64> TryFrom<u64> for AtLeast<MIN> {
    type Error = String;

    fn try_from(value: u64) -> Result<Self, String> {
        if value < MIN {
            Err(format!("a whole number of at least {MIN} is expected, got {value}"))
        } else {
            Ok(AtLeast(value))
        }
    }
}

/// The value of an option that may be repeated on the command line.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "a quoted string or a list of quoted strings is expected")]
enum Repeated {
    One(String),
    Many(Vec<String>),
}

fn list(given: &Option<Repeated>) -> Vec<String> {
    match given {
        None => Vec::new(),
        Some(Repeated::One(text)) => vec![text.clone()],
        Some(Repeated::Many(texts)) => texts.clone(),
    }
}

/// A duration, in the same syntax as on the command line.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Span(Duration);

impl TryFrom<String> for Span {
    type Error = String;

    fn try_from(text: String) -> Result<Span, String> {
        duration(&text).map(Span).map_err(|allowed| format!("{text:?} is not a duration: {allowed}"))
    }
}

/// The value of `forget-after` or `keep-for`, in the same syntax as on the command line.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Age(std::time::Duration);

impl TryFrom<String> for Age {
    type Error = String;

    fn try_from(text: String) -> Result<Age, String> {
        crate::args::history::age(&text).map(Age)
    }
}

/// The limit of the history, in the same syntax as on the command line.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "String")]
struct Limit(HistoryLimit);

impl TryFrom<String> for Limit {
    type Error = String;

    fn try_from(text: String) -> Result<Limit, String> {
        text.parse().map(Limit)
    }
}

/// A mistake in the text of a configuration file. `what` is the TOML parser's message, reworded for users.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConfigTextError {
    #[error("{what}")]
    InvalidFile { what: String },
    #[error("line {line}: {what}")]
    InvalidLine { line: usize, what: String },
    #[error("line {line}: {quote} is a typographic quote: write plain ones, as in id = \"a\"")]
    TypographicQuote { line: usize, quote: String },
    #[error("line {line}: there is an invisible character ({}): write a plain space", code(*character))]
    InvisibleCharacter { line: usize, character: char },
    #[error(
        "line {line}: {name} is below [peers], so it would be read as a node's name: move the line above [peers] (a node \
         with that name is written \"{name}\" = ...)"
    )]
    OptionBelowPeers { line: usize, name: String },
    #[error("line {line}: the address of {name:?} must be a quoted string, got {got}")]
    AddressNotAString { line: usize, name: String, got: &'static str },
}

impl File {
    pub(super) fn read(path: &Path) -> Result<File, Refusal> {
        let text = reader::text_of(path, FILE_BYTES_MAX)?;
        let mut file = File::parse(&text).map_err(|why| Refusal::new(format!("{}: {why}", path.display())))?;
        // Paths in the file are relative to its directory.
        let base = path.parent().unwrap_or_else(|| Path::new(""));
        let mut keep = file.keep.take_if(|keep| !keep.contains(":/") && !keep.trim().is_empty()).map(PathBuf::from);
        let paths = [
            ("keep", &mut keep),
            ("keep-key-file", &mut file.keep_key_file),
            ("app", &mut file.app),
            ("data", &mut file.data),
            ("token-file", &mut file.token_file),
            ("www", &mut file.www),
            ("users-cert", &mut file.users_cert),
            ("users-key", &mut file.users_key),
            ("issuer-key", &mut file.issuer_key),
            ("web-key-file", &mut file.web_key_file),
            ("effect-secret-file", &mut file.effect_secret_file),
            ("server", &mut file.server),
            ("cluster-key-file", &mut file.cluster_key_file),
            ("room-token-file", &mut file.room_token_file),
            ("tls-cert", &mut file.tls_cert),
            ("tls-key", &mut file.tls_key),
            ("tls-ca", &mut file.tls_ca),
        ];
        for (option, given) in paths {
            if let Some(given) = given {
                let read = path_from(base, given, option);
                *given = read.map_err(|why| Refusal::new(format!("{}: {option}: {why}", path.display())))?;
            }
        }
        file.keep = file.keep.or(keep.map(|directory| directory.display().to_string()));
        Ok(file)
    }

    pub(super) fn parse(text: &str) -> Result<File, ConfigTextError> {
        let line_of = |at: usize| text.bytes().take(at).filter(|byte| *byte == b'\n').count() + 1;
        let file: File = toml::from_str(text).map_err(|error| {
            let what = plain(error.message());
            let Some(line) = error.span().map(|span| line_of(span.start)) else {
                return ConfigTextError::InvalidFile { what };
            };
            let written = text.lines().nth(line - 1).unwrap_or_default();
            // Ignore characters inside strings, unless a string is unterminated: its closing quote may be the mistake.
            let is_closed = written.matches('"').count().is_multiple_of(2);
            let bare: String = written.split('"').step_by(if is_closed { 2 } else { 1 }).collect();
            match (bare.matches(TYPOGRAPHIC_QUOTES).next(), invisible(&bare)) {
                (Some(quote), _) => ConfigTextError::TypographicQuote { line, quote: quote.to_owned() },
                (None, Some((_, character))) => ConfigTextError::InvisibleCharacter { line, character },
                (None, None) => ConfigTextError::InvalidLine { line, what: unquoted(written, &what).unwrap_or(what) },
            }
        })?;
        for (name, address) in &file.peers {
            let at = name.span().start;
            // A name in quotes or after `peers.` always means a node.
            let begins_line = text[..at].rsplit('\n').next().is_some_and(|before| before.trim().is_empty());
            let name = name.as_ref();
            let is_meant = || is_option(name) && (takes_address(name) || !is_address(address));
            if begins_line && text[at..].starts_with(name) && is_meant() {
                return Err(ConfigTextError::OptionBelowPeers { line: line_of(at), name: name.to_owned() });
            }
            if !address.is_str() {
                let got = address.type_str();
                return Err(ConfigTextError::AddressNotAString { line: line_of(at), name: name.to_owned(), got });
            }
        }
        Ok(file)
    }

    pub(super) fn for_users(&self) -> UserArguments {
        UserArguments {
            users: self.users.clone(),
            guests: self.guests,
            issuer: list(&self.issuer),
            audience: list(&self.audience),
            users_cert: self.users_cert.clone(),
            users_key: self.users_key.clone(),
            issuer_key: self.issuer_key.clone(),
            origin: list(&self.origin),
            trusted_proxy: list(&self.trusted_proxy),
            web_key_file: self.web_key_file.clone(),
            user_rate: self.user_rate,
            address_rate: self.address_rate,
            user_sockets: self.user_sockets,
            address_sockets: self.address_sockets,
        }
    }

    pub(super) fn effects(&self) -> EffectArguments {
        EffectArguments {
            effect: list(&self.effect),
            effect_secret_file: self.effect_secret_file.clone(),
            effect_timeout: list(&self.effect_timeout),
            server: self.server.clone(),
            server_memory: self.server_memory,
        }
    }

    pub(super) fn history(&self) -> HistoryOptions {
        HistoryOptions {
            audit: self.audit,
            history: self.history.map(|limit| limit.0),
            forget_after: self.forget_after.map(|age| age.0),
        }
    }

    pub(super) fn keep(&self) -> KeepOptions {
        KeepOptions {
            keep: self.keep.clone(),
            keep_key_file: self.keep_key_file.clone(),
            keep_every: self.keep_every.map(|span| span.0),
            keep_for: self.keep_for.map(|age| age.0),
        }
    }

    /// Returns the timing options, with those of `flags` in place of the file's.
    pub(super) fn timing(&self, flags: &Timing) -> Timing {
        Timing {
            election_timeout_min: flags.election_timeout_min.or(self.election_timeout_min.map(|span| span.0)),
            election_timeout_max: flags.election_timeout_max.or(self.election_timeout_max.map(|span| span.0)),
            heartbeat_interval: flags.heartbeat_interval.or(self.heartbeat_interval.map(|span| span.0)),
            deadline: flags.deadline.or(self.deadline.map(|span| span.0)),
            request_id_time: flags.request_id_time.or(self.request_id_time.map(|span| span.0)),
            request_ids_max: flags.request_ids_max.or(self.request_ids_max),
        }
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = (&str, &str)> {
        self.peers.iter().filter_map(|(name, address)| Some((name.as_ref().as_str(), address.as_str()?)))
    }
}

/// Whether `name`, in any spelling, is an option of the file. Some options, such as `check`, exist only as flags.
fn is_option(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let alone = toml::from_str::<File>(&format!("{name} = 0"));
    !alone.is_err_and(|error| error.message().starts_with("unknown field"))
}

/// Whether the option `name` takes a network address, so that it could be mistaken for a peer's entry. `users` is
/// omitted, because existing clusters may have a node of that name.
fn takes_address(name: &str) -> bool {
    ["http", "listen", "advertise", "channel"].iter().any(|option| name.eq_ignore_ascii_case(option))
}

/// Whether the value is a dialable address. If so, `app = "10.0.0.2:7001"` names a peer and not a script.
fn is_address(value: &toml::Value) -> bool {
    value.as_str().is_some_and(|text| conflux::address::Address::socket(text, "tcp", false).is_ok())
}

/// Suggests a fix for an unquoted string or a Windows path in double quotes. Never shows the value.
fn unquoted(line: &str, what: &str) -> Option<String> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim();
    let value = value.trim();
    if what.contains(" is expected") || what.starts_with("unknown field") {
        return None;
    }
    if value.starts_with('"') {
        let is_escape = value.contains('\\');
        return is_escape.then(|| {
            format!("in double quotes \\ begins an escape sequence: write single quotes, as in {name} = 'C:\\data'")
        });
    }
    let is_other = value.starts_with(['\'', '[', '{']) || value.is_empty();
    let is_text = value.contains(|c: char| c.is_alphabetic() || "/\\:~$".contains(c));
    (is_text && !is_other).then(|| format!("a string must be quoted: write {name} = \"...\""))
}

/// Rewrites a deserialization error without Rust type names.
fn plain(message: &str) -> String {
    let rest = message.strip_prefix("invalid type: ").or_else(|| message.strip_prefix("invalid value: "));
    let Some((got, expected)) = rest.and_then(|rest| rest.rsplit_once(", expected ")) else {
        return message.to_owned();
    };
    let wanted = match expected {
        "usize" | "u32" | "u64" => "a whole number",
        "a nonzero usize" => "a whole number above 0",
        "a string" | "path string" => "a quoted string",
        "a boolean" => "true or false",
        // `peers` is the only map.
        "a map" => "a table, as in [peers] with a line b = \"10.0.0.2:7001\",",
        expected => expected,
    };
    format!("{wanted} is expected, got {}", got.replace('`', ""))
}
