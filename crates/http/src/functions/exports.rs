//! The exports of a file with server functions.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The parts of an application's server functions, as JavaScript describes them.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Exports {
    /// The kinds of effects.
    pub effects: Vec<String>,
    /// Whether JavaScript also takes the attempts of all other kinds, as a test does.
    pub(super) takes_all_effects: bool,
    /// The time limits of the kinds, in milliseconds.
    pub(super) effect_timeouts: BTreeMap<String, u64>,
    /// The maximum size of a request's body, by the prefixes of the paths that `fetch` serves.
    pub routes: BTreeMap<String, u64>,
    /// Whether the file exports `onFailure`.
    pub has_failure_hook: bool,
    /// Whether the file could not be loaded, and the process only waits for a fix.
    pub is_broken: bool,
}

impl Exports {
    /// Returns the longest prefix of `path` and its limit, or `None` if `fetch` does not serve the path.
    pub(super) fn route_of(&self, path: &str) -> Option<(&str, u64)> {
        self.routes.iter().rfind(|(prefix, _)| path.starts_with(*prefix)).map(|(prefix, bytes)| (&**prefix, *bytes))
    }
}
