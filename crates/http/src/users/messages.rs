//! The WebSocket messages from an end user's browser, and the errors that close the socket.
//! `docs/reference/users-socket.md` describes them.

use conflux::ClusterTime;
use conflux::ids::PageCall;
use serde::Deserialize;
use serde_json::Value;

use crate::protocol::json;

/// JavaScript's largest exact integer.
const NUMBER_MAX: u64 = (1 << 53) - 1;

/// The maximum length of the name of a method or view.
const NAME_BYTES_MAX: usize = 256;

#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "snake_case")]
pub(super) enum FromPage {
    Hello {
        page: String,
        token: Option<String>,
        guest: Option<String>,
        #[serde(default)]
        sent: u64,
    },
    Token {
        token: String,
    },
    View {
        id: u32,
        name: String,
        #[serde(default)]
        args: Vec<Value>,
    },
    Close {
        id: u32,
    },
    Call(Call),
    Pong,
}

#[derive(Debug, Deserialize)]
pub(super) struct Call {
    pub(super) number: u64,
    pub(super) oldest: u64,
    #[serde(deserialize_with = "cluster_time")]
    pub(super) since: ClusterTime,
    #[serde(default)]
    pub(super) again: bool,
    pub(super) method: String,
    #[serde(default)]
    pub(super) args: Vec<Value>,
}

fn cluster_time<'de, D: serde::Deserializer<'de>>(reader: D) -> Result<ClusterTime, D::Error> {
    String::deserialize(reader)?.parse().map_err(|_| serde::de::Error::custom("`since` is not a time from a node"))
}

/// The reason that a socket ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// The browser has disconnected, or has stopped reading.
    Gone,
    /// An error, whose code and message are sent to the browser before the socket closes.
    Error(&'static str, String),
}

impl End {
    pub(super) fn bad_message(message: impl Into<String>) -> End {
        End::Error("bad_message", message.into())
    }

    pub(super) fn unavailable(message: &str) -> End {
        End::Error("unavailable", message.into())
    }
}

/// Parses a message and checks its values. The parser limits the nesting to 128 levels.
pub(super) fn parse(text: &str) -> Result<FromPage, End> {
    // Values are refused as well as keys, because a method may turn one into the other.
    if json::reserved_strings(text).next().is_some() {
        return Err(End::bad_message("a string contains the reserved text `$serde_json::private::`"));
    }
    let message = serde_json::from_str(text)
        .map_err(|error| End::bad_message(error.to_string().chars().take(200).collect::<String>()))?;
    let wrong = match &message {
        FromPage::Hello { page, .. } if !(1..=64).contains(&page.len()) => "`page` must have 1 to 64 bytes",
        FromPage::Hello { token, guest, .. } if token.is_some() == guest.is_some() => {
            "`hello` must have either `token` or `guest`"
        }
        FromPage::Hello { guest: Some(secret), .. } if !(32..=256).contains(&secret.len()) => {
            "`guest` must have 32 to 256 bytes"
        }
        FromPage::View { name, .. } | FromPage::Call(Call { method: name, .. }) if name.len() > NAME_BYTES_MAX => {
            "a name may have at most 256 bytes"
        }
        FromPage::Call(Call { number, oldest, .. })
            if !(1..=NUMBER_MAX).contains(oldest) || !(*oldest..oldest + PageCall::WINDOW).contains(number) =>
        {
            "`oldest` must be at least 1, and `number` one of the 16 numbers from `oldest` on"
        }
        _ => return Ok(message),
    };
    Err(End::bad_message(wrong))
}

/// Fuzzing hook: parses a WebSocket message from a browser, and returns whether it is valid.
#[must_use]
pub fn fuzz_message(text: &str) -> bool {
    parse(text).is_ok()
}
