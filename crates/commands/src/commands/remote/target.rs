//! The options that select which nodes to contact, and with which token.

use std::path::PathBuf;

use clap::Args;
use conflux::address;
use conflux_core::RoomName;
use conflux_http::Tokens;
use conflux_http::client::Client;

use crate::args::values::path;
use crate::ui::exit::Refusal;

/// The default node address.
const ADDRESS: &str = "http://127.0.0.1:8001";

/// The environment variable that overrides the default address.
pub(super) const VARIABLE: &str = "CONFLUX_AT";

/// Which nodes to ask, and the token for them.
#[derive(Clone, Debug, Args)]
pub(crate) struct At {
    /// A node's HTTP address; repeat the option or use commas for several
    #[arg(long = "at", value_name = "URL")]
    pub(crate) addresses: Vec<String>,
    /// A file with a token, or with ROLE TOKEN lines, from which the token of the strongest role is used
    #[arg(long, value_name = "FILE", value_parser = path())]
    pub(crate) token_file: Option<PathBuf>,
}

impl At {
    /// Like [`client`](Self::client), restricted to `room` if one is given.
    pub(crate) fn client_in(&self, room: Option<&RoomName>) -> Result<Client, Refusal> {
        let client = self.client()?;
        Ok(match room {
            Some(room) => client.in_room(room),
            None => client,
        })
    }

    /// Returns a client for the addresses from `--at`, the environment or the default.
    pub(crate) fn client(&self) -> Result<Client, Refusal> {
        let listed = |text: &str| match text.contains('@') {
            // Do not split: a password may contain a comma, and errors must not show any part of it. The client rejects
            // the whole string.
            true => vec![text.to_owned()],
            false => address::list(text).map(str::to_owned).collect(),
        };
        let addresses = match (self.addresses.as_slice(), std::env::var(VARIABLE)) {
            ([], Ok(text)) if !text.trim().is_empty() => listed(&text),
            ([], Err(std::env::VarError::NotUnicode(_))) => {
                return Err(Refusal::new(format!("{VARIABLE} is not valid UTF-8")));
            }
            ([], _) => vec![ADDRESS.to_owned()],
            (given, _) => match listed(&given.join(" ")) {
                // Probably an unset shell variable, so do not fall back to the local default.
                none if none.is_empty() => {
                    return Err(Refusal::new("--at is empty: pass the address where a node serves HTTP"));
                }
                addresses => addresses,
            },
        };
        let client = Client::new(addresses).map_err(Refusal::new)?;
        Ok(self.token()?.iter().fold(client, |client, token| client.token(token)))
    }

    /// Returns the strongest token of `--token-file`.
    pub(crate) fn token(&self) -> Result<Option<String>, Refusal> {
        let Some(path) = &self.token_file else { return Ok(None) };
        let tokens =
            Tokens::load_for_client(path).map_err(|error| Refusal::naming(path, &error).of_option("--token-file"))?;
        Ok(Some(tokens.strongest().to_owned()))
    }
}
