//! The exports of a file with server functions.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The parts of an application's server functions, as JavaScript describes them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Exports {
    /// The kinds of effects.
    pub effects: Vec<String>,
    /// Their time limits, in milliseconds.
    pub(super) effect_timeouts: BTreeMap<String, u64>,
    /// The maximum size of a request's body, by the prefixes of the paths that `fetch` serves.
    pub routes: BTreeMap<String, u64>,
    /// Whether the file could not be loaded, and the process only waits for an edit.
    pub is_broken: bool,
}

impl Exports {
    /// Returns the limit of the longest prefix of `path`, or `None` if `fetch` does not serve it.
    pub(super) fn body_bytes_max(&self, path: &str) -> Option<u64> {
        self.routes.iter().rfind(|(prefix, _)| path.starts_with(*prefix)).map(|(_, bytes)| *bytes)
    }
}
