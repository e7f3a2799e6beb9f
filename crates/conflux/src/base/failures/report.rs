//! The report of one failure, and its parts.

use std::fmt;
use std::str::FromStr;

use conflux_core::Digest;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

const ID_DIGITS: usize = 16;

/// Identifies a failure in pages, reports and logs. Its text and its JSON are 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FailureId(pub u64);

impl FailureId {
    /// Returns the id that every node derives from `bytes`.
    #[must_use]
    pub fn of_bytes(bytes: &[u8]) -> FailureId {
        FailureId(Digest::of_bytes(bytes).0 as u64)
    }
}

impl fmt::Display for FailureId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A text is not a [`FailureId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the id of a failure has 16 hexadecimal digits, such as 7f3a9c01d2e4b856")]
pub struct InvalidFailureId;

impl FromStr for FailureId {
    type Err = InvalidFailureId;

    fn from_str(text: &str) -> Result<FailureId, InvalidFailureId> {
        // `from_str_radix` would also accept a sign.
        if text.len() != ID_DIGITS || !text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(InvalidFailureId);
        }
        u64::from_str_radix(text, 16).map(FailureId).map_err(|_| InvalidFailureId)
    }
}

impl Serialize for FailureId {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for FailureId {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<FailureId, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

/// The type of the code that has run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FunctionType {
    /// A mutation or a method.
    Mutation,
    /// A view.
    View,
    /// A select.
    Select,
    /// The function of a signal, or the audience.
    Signal,
    /// A call that the leader has made by itself, such as a timer.
    Timer,
    /// The handler of an effect.
    Effect,
    /// A route of the server functions.
    Route,
    /// A condition in which the node needs a person. Its function is the kind of the trouble.
    Trouble,
}

impl FunctionType {
    /// Returns the name that reports and metrics use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            FunctionType::Mutation => "mutation",
            FunctionType::View => "view",
            FunctionType::Select => "select",
            FunctionType::Signal => "signal",
            FunctionType::Timer => "timer",
            FunctionType::Effect => "effect",
            FunctionType::Route => "route",
            FunctionType::Trouble => "trouble",
        }
    }
}

impl fmt::Display for FunctionType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A failure that has just happened on this node. It must not contain arguments or claims.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewFailure {
    /// The id, or `None` for a random one.
    pub id: Option<FailureId>,
    /// The type of the function.
    pub function_type: FunctionType,
    /// The name that the application has declared. It must not be a name that a page can invent.
    pub function: String,
    /// The room in which the function has run.
    pub room: Option<String>,
    /// The id of the user for whom the function has run.
    pub caller: Option<String>,
    /// The error's message.
    pub message: String,
    /// The error's stack, with one frame on each line and the innermost frame first.
    pub stack: Option<String>,
}

/// A failure, as the node that ran the code remembers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailureReport {
    /// The id that the page or the HTTP client has received.
    pub id: FailureId,
    /// The time, in milliseconds since 1970.
    pub time_ms: u64,
    /// The name of the node that ran the code.
    pub node: String,
    /// The type of the function.
    #[serde(rename = "type")]
    pub function_type: FunctionType,
    /// The name of the function.
    pub function: String,
    /// The room in which the function has run.
    pub room: Option<String>,
    /// The id of the user for whom the function has run.
    pub caller: Option<String>,
    /// The error's message.
    pub message: String,
    /// The error's stack, with one frame on each line and the innermost frame first.
    pub stack: Option<String>,
}

/// The number of a function's failures that have made no report, because they came too fast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OmittedFailures {
    /// The type of the function.
    #[serde(rename = "type")]
    pub function_type: FunctionType,
    /// The name of the function.
    pub function: String,
    /// The number since the node's start or the last purge.
    pub count: u64,
}
