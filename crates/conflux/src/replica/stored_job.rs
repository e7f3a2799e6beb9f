//! Reads a job from the state of its starting room. `schedule.js` describes its form.

use std::collections::BTreeMap;

use conflux_core::RoomName;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

/// The fields of a job that must be right for it to run.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct StoredJob {
    pub(crate) table: String,
    #[serde(rename = "where")]
    pub(crate) conditions: Map<String, Value>,
    pub(crate) mutation: String,
    pub(crate) args: Vec<Value>,
    pub(crate) done: Option<String>,
    pub(crate) cursor: Option<String>,
    pub(crate) rooms: u64,
    pub(crate) rejected: u64,
    pub(crate) aside: BTreeMap<RoomName, StoredRetry>,
    #[serde(default)]
    pub(crate) is_scanned: bool,
    pub(crate) repeat: Option<IgnoredAny>,
}

/// The last failure of a job's mutation in one room.
#[derive(Deserialize)]
pub(crate) struct StoredRetry {
    /// The time of the next attempt, in milliseconds since 1970.
    pub(crate) time: u64,
    pub(crate) failure: String,
}
