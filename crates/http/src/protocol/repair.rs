//! The requests that hold rooms and import them.

use conflux::repair::{ImportOptions, RoomHold};
use conflux::{Digest, RoomScope};
use serde::{Deserialize, Serialize};

/// The body of `POST /rooms/hold`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an object")]
pub(crate) struct HoldRequest {
    pub(crate) scope: RoomScope,
    #[serde(default)]
    pub(crate) release: bool,
    /// Whether a release is ignored if a room was put under the hold.
    #[serde(default)]
    pub(crate) unless_written: bool,
    /// The digest of the import whose hold it is.
    #[serde(default)]
    pub(crate) import: Option<String>,
}

/// The holds that a scope had before a request.
#[doc(hidden)]
#[derive(Clone, Debug, Deserialize)]
pub struct HoldReport {
    /// Whether it had any.
    pub was_held: bool,
    /// The digest of the import that had one.
    pub import: Option<String>,
}

/// An item of the answer to `GET /rooms/holds`.
#[doc(hidden)]
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ListedHold {
    /// The text by which errors and the status name the hold.
    pub id: String,
    /// All of its rooms.
    pub scope: RoomScope,
    /// The digest of its import, or `None` for the hold of an operator.
    pub import: Option<String>,
    /// When it began, in milliseconds since 1970.
    pub since_ms: u64,
}

impl From<RoomHold> for ListedHold {
    fn from(hold: RoomHold) -> ListedHold {
        let import = hold.import.map(|import| import.to_string());
        ListedHold { id: hold.id(), import, since_ms: hold.since.time_ms, scope: hold.scope }
    }
}

/// The first line of the body of `POST /rooms/import`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ImportHead {
    pub(crate) options: ImportOptions,
    /// The digest of the dry run. Without it, nothing is changed.
    #[serde(default)]
    pub(crate) tested_on: Option<String>,
}

/// Parses the digest that the dry run of an import prints.
///
/// # Errors
/// Fails unless the text has 32 hexadecimal digits.
#[doc(hidden)]
pub fn parse_digest(text: &str) -> Result<Digest, String> {
    let is_whole = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let digest = u128::from_str_radix(text, 16).ok().filter(|_| is_whole);
    digest.map(Digest).ok_or_else(|| "a digest has 32 hexadecimal digits: copy it from the dry run".into())
}
