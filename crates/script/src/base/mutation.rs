//! The action of a mutation, and the names under which a state keeps the timers and effects of mutations.
//!
//! The action's JSON is `{"type":NAME,"result":RESULT,"patch":[...]}`, without white space. It lacks `result` if the mutation has
//! returned nothing, and `patch` in the copy that a request id remembers.

pub(crate) use conflux_core::mutation::{ATTEMPT, EDIT, OUTCOME, REPEAT, RESCHEDULE, TIMER};
use conflux_core::plain_json;
use serde::de::IgnoredAny;
use serde_json::Value;

/// Precedes the JSON of a mutation's action in the log. A method cannot forge it, because no JSON begins with this byte. Earlier
/// releases cannot decode it, so none passes a patch to its reducer.
pub(crate) const MARK: u8 = 0xC2;

/// The parts of the JSON of a mutation's action.
pub(crate) struct MutationJson<'a> {
    /// The JSON of the mutation's name.
    pub(crate) name: &'a str,
    /// The JSON of the result, or an empty text.
    pub(crate) result: &'a str,
    /// The JSON of the operations, or an empty text.
    pub(crate) patch: &'a str,
}

impl<'a> MutationJson<'a> {
    /// Splits an action's JSON without reading its patch. Returns `None` if it has another form.
    pub(crate) fn split(json: &'a str) -> Option<MutationJson<'a>> {
        let (name, rest) = next_value(json.strip_prefix(r#"{"type":"#)?.strip_suffix('}')?)?;
        let (result, rest) = rest.strip_prefix(r#","result":"#).map_or(Some(("", rest)), next_value)?;
        let patch = if rest.is_empty() { rest } else { rest.strip_prefix(r#","patch":"#)? };
        Some(MutationJson { name, result, patch })
    }

    /// Returns the start of an action's JSON, up to its patch.
    pub(crate) fn head(name: &str, result: &str) -> String {
        let mut head = String::with_capacity(256);
        head.extend([r#"{"type":"#, name]);
        if !result.is_empty() {
            head.extend([r#","result":"#, result]);
        }
        head
    }

    /// Returns the JSON of the action without its patch.
    pub(crate) fn without_patch(&self) -> String {
        MutationJson::head(self.name, self.result) + "}"
    }
}

/// Returns the first JSON value of a text, and the rest.
fn next_value(text: &str) -> Option<(&str, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<IgnoredAny>();
    values.next()?.ok()?;
    text.split_at_checked(values.byte_offset())
}

/// Returns the longest path below which more than half of a patch's bytes lie. The last operation lacks `omitted` bytes.
pub(crate) fn largest_path(patch: &str, omitted: usize) -> String {
    let path_of = |operation: &str| {
        let fields = plain_json::entries(operation)?;
        let (_, path) = fields.iter().find(|(name, _)| name == "path")?;
        Some((plain_json::from_str::<Value>(path).ok()?.as_str()?.to_owned(), operation.len()))
    };
    let mut sizes = std::collections::BTreeMap::<String, usize>::new();
    let mut operations = Vec::from_iter(plain_json::items(patch).into_iter().flatten().filter_map(path_of));
    if let Some((_, bytes)) = operations.last_mut() {
        *bytes += omitted;
    }
    for (path, bytes) in operations {
        for (end, _) in path.match_indices('/').chain([(path.len(), "")]) {
            *sizes.entry(path[..end].into()).or_default() += bytes;
        }
    }
    let total = sizes.get("").copied().unwrap_or(0);
    // Such paths are prefixes of each other, so the last one is the longest.
    sizes.into_iter().rfind(|(_, bytes)| 2 * bytes > total).map(|(path, _)| path).unwrap_or_default()
}
