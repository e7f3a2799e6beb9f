//! The WebSocket messages from a browser, and the errors that close the socket.
//! `docs/reference/users-socket.md` describes them.

use std::fmt;
use std::marker::PhantomData;
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;

use conflux::ids::PageSeries;
use conflux::pages::{Call, Signal, Watch};
use conflux::{ClusterTime, RoomName, SIGNAL_LIFE, SIGNAL_LIFE_MAX};
use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;

/// JavaScript's largest exact integer.
const NUMBER_MAX: u64 = (1 << 53) - 1;

/// The maximum length of the name of a method, view or signal.
pub(crate) const NAME_BYTES_MAX: usize = 256;
pub(crate) const LONG_NAME: &str = "a name may have at most 256 bytes";

pub(crate) const GUEST_SECRET_BYTES: RangeInclusive<usize> = 32..=256;

pub(crate) enum FromPage {
    Hello(Greeting),
    Token(String),
    /// Closes views, and then opens others.
    Views {
        close: Vec<u32>,
        open: Vec<View>,
    },
    Call {
        call: Call,
        series: PageSeries,
        /// The number of updates that the page had got when it sent the call.
        taken: Option<u64>,
    },
    Signal(Signal),
    Pong,
    /// A WebSocket Ping or Pong frame. The library answers the former.
    Control,
}

/// A view to open.
#[derive(Deserialize)]
pub(crate) struct View {
    pub(super) id: u32,
    pub(super) room: Option<Parsed<RoomName>>,
    pub(super) name: String,
    #[serde(default)]
    pub(super) args: Vec<Value>,
    presence: Option<bool>,
    #[serde(default)]
    once: bool,
    #[serde(default)]
    signals: bool,
    /// Whether the view must include everything that any node has shown before.
    #[serde(default)]
    pub(super) fresh: bool,
}

impl View {
    pub(super) fn watch(&self) -> Watch {
        match (self.once, self.presence) {
            _ if self.signals => Watch::Signals,
            (true, _) => Watch::Once,
            (false, Some(false)) => Watch::Absent,
            (false, _) => Watch::Present,
        }
    }
}

/// The fields of the message `hello`.
pub(crate) struct Greeting {
    pub(crate) page: String,
    pub(crate) outbox: Option<String>,
    pub(crate) token: Option<String>,
    pub(crate) guest: Option<String>,
    pub(crate) former_guest: Option<String>,
    pub(crate) sent: u64,
    pub(super) features: Vec<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Hello,
    Token,
    View,
    Close,
    Views,
    Call,
    Signal,
    Pong,
}

/// The fields of all messages. An enum with a tag would make serde buffer each message before parsing it.
#[derive(Deserialize)]
#[serde(expecting = "an object")]
struct Fields {
    #[serde(rename = "type")]
    kind: Kind,
    page: Option<String>,
    #[serde(rename = "outboxId")]
    outbox_id: Option<String>,
    #[serde(default)]
    outbox: bool,
    #[serde(default)]
    import: bool,
    token: Option<String>,
    guest: Option<String>,
    #[serde(rename = "formerGuest")]
    former_guest: Option<String>,
    #[serde(default)]
    features: Vec<String>,
    #[serde(default)]
    close: Vec<u32>,
    #[serde(default)]
    open: Vec<View>,
    #[serde(default)]
    sent: u64,
    id: Option<u32>,
    name: Option<String>,
    room: Option<Parsed<RoomName>>,
    #[serde(default)]
    args: Vec<Value>,
    presence: Option<bool>,
    #[serde(default)]
    once: bool,
    #[serde(default)]
    signals: bool,
    #[serde(default)]
    fresh: bool,
    ttl: Option<u64>,
    number: Option<u64>,
    oldest: Option<u64>,
    taken: Option<u64>,
    since: Option<Parsed<ClusterTime>>,
    #[serde(default)]
    again: bool,
    method: Option<String>,
}

/// A value that is parsed from a JSON string, without a copy of the string.
pub(super) struct Parsed<T>(pub(super) T);

impl<'de, T: FromStr<Err: fmt::Display>> Deserialize<'de> for Parsed<T> {
    fn deserialize<D: Deserializer<'de>>(reader: D) -> Result<Self, D::Error> {
        reader.deserialize_str(Parser(PhantomData))
    }
}

struct Parser<T>(PhantomData<T>);

impl<T: FromStr<Err: fmt::Display>> Visitor<'_> for Parser<T> {
    type Value = Parsed<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Parsed<T>, E> {
        text.parse::<T>().map(Parsed).map_err(E::custom)
    }
}

/// The reason that a socket ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SocketEnd {
    /// The browser has disconnected.
    Gone,
    /// The browser has sent a Close frame.
    Closed,
    /// The browser has stopped reading.
    Stalled,
    /// An error, whose code and message are sent to the browser before the socket closes.
    Error(&'static str, String),
}

impl SocketEnd {
    pub(crate) fn bad_message(message: impl Into<String>) -> SocketEnd {
        SocketEnd::Error("bad_message", message.into())
    }

    pub(crate) fn unavailable(message: &str) -> SocketEnd {
        SocketEnd::Error("unavailable", message.into())
    }
}

fn required<T>(value: Option<T>, name: &str) -> Result<T, SocketEnd> {
    value.ok_or_else(|| SocketEnd::bad_message(format!("missing field `{name}`")))
}

/// Parses a message and checks its values. The parser limits the nesting to 128 levels.
pub(crate) fn parse(text: &str) -> Result<FromPage, SocketEnd> {
    let Fields {
        kind,
        page,
        outbox_id,
        outbox,
        import,
        token,
        guest,
        former_guest,
        features,
        close,
        open,
        sent,
        id,
        name,
        room,
        args,
        presence,
        once,
        signals,
        fresh,
        ttl,
        number,
        oldest,
        taken,
        since,
        again,
        method,
    } = conflux::plain_json::from_str(text)
        .map_err(|error| SocketEnd::bad_message(error.to_string().chars().take(200).collect::<String>()))?;
    let message = match kind {
        Kind::Hello => {
            let page = required(page, "page")?;
            FromPage::Hello(Greeting { page, outbox: outbox_id, token, guest, former_guest, sent, features })
        }
        Kind::Token => FromPage::Token(required(token, "token")?),
        Kind::View => FromPage::Views {
            close: Vec::new(),
            open: vec![View {
                id: required(id, "id")?,
                room,
                name: required(name, "name")?,
                args,
                presence,
                once,
                signals,
                fresh,
            }],
        },
        Kind::Close => FromPage::Views { close: vec![required(id, "id")?], open: Vec::new() },
        Kind::Views => FromPage::Views { close, open },
        Kind::Call => FromPage::Call {
            call: Call {
                number: required(number, "number")?,
                oldest: required(oldest, "oldest")?,
                since: required(since, "since")?.0,
                again,
                room: room.map(|room| room.0),
                method: required(method, "method")?,
                args,
            },
            series: match (outbox, import) {
                (false, false) => PageSeries::Page,
                (true, false) => PageSeries::Outbox,
                (false, true) => PageSeries::Import,
                (true, true) => return Err(SocketEnd::bad_message("`outbox` and `import` cannot be combined")),
            },
            taken,
        },
        Kind::Signal => FromPage::Signal(Signal {
            room: room.map(|room| room.0),
            name: required(name, "name")?,
            args,
            ttl: ttl.map_or(SIGNAL_LIFE, Duration::from_millis),
        }),
        Kind::Pong => FromPage::Pong,
    };
    let wrong = match &message {
        FromPage::Hello(Greeting { page, .. }) if !(1..=64).contains(&page.len()) => "`page` must have 1 to 64 bytes",
        FromPage::Hello(Greeting { outbox: Some(id), .. }) if !(1..=64).contains(&id.len()) => {
            "`outboxId` must have 1 to 64 bytes"
        }
        FromPage::Hello(Greeting { guest: Some(secret), .. } | Greeting { former_guest: Some(secret), .. })
            if !GUEST_SECRET_BYTES.contains(&secret.len()) =>
        {
            "a guest's secret must have 32 to 256 bytes"
        }
        FromPage::Views { open, .. } if open.iter().any(|view| view.name.len() > NAME_BYTES_MAX) => LONG_NAME,
        FromPage::Call { call: Call { method: name, .. }, .. } | FromPage::Signal(Signal { name, .. })
            if name.len() > NAME_BYTES_MAX =>
        {
            LONG_NAME
        }
        FromPage::Signal(Signal { ttl, .. }) if ttl.is_zero() || *ttl > SIGNAL_LIFE_MAX => "`ttl` must be 1 to 60000",
        FromPage::Call { call: Call { number, oldest, .. }, series, .. }
            if !(1..=NUMBER_MAX).contains(oldest) || !(*oldest..oldest + series.window()).contains(number) =>
        {
            let window = series.window();
            &format!("`oldest` must be at least 1, and `number` one of the {window} numbers from `oldest` on")
        }
        _ => return Ok(message),
    };
    Err(SocketEnd::bad_message(wrong))
}

/// Fuzzing hook: parses a WebSocket message from a browser, and returns whether it is valid.
#[must_use]
pub fn fuzz_message(text: &str) -> bool {
    parse(text).is_ok()
}
