//! Compares two versions of a script by what they declare, to find the edits that need `migrate`.

use conflux_core::addressing::kinds;
use conflux_core::room_kind::one_of_each;
use conflux_core::{Container, RoomName};
use serde_json::Value;

use crate::container::factory::check_version;
use crate::ui::exit::Refusal;

/// A warning names at most this many changes of one state.
const CHANGES_MAX: usize = 5;

/// The declarations of a script that decide whether it fits existing states.
pub(crate) struct Outline {
    has_rooms: bool,
    methods: Vec<String>,
    /// A `version` that has no effect, because the script has no `migrate`.
    ignored_version: Option<u32>,
    /// One for each kind of room, or one for the whole script.
    parts: Vec<Part>,
}

struct Part {
    kind: Option<String>,
    version: u32,
    initial: Value,
}

impl Outline {
    pub(crate) fn of<C: Container>(container: &C) -> Outline {
        let part = |kind: Option<&str>, version, room: Option<RoomName>| Part {
            kind: kind.map(str::to_owned),
            version,
            initial: initial_state(container, room.as_ref()).unwrap_or_default(),
        };
        let parts = match kinds(container) {
            [] => vec![part(None, container.version(), one_of_each(&[], "any").pop())],
            kinds => kinds.iter().map(|kind| part(Some(&kind.name), kind.version, Some(kind.room("any")))).collect(),
        };
        let ignored_version = container.runtime().ignored_version();
        Outline { has_rooms: container.rooms().is_some(), methods: container.methods(), ignored_version, parts }
    }

    /// Returns each part of `before` with the same part of this script.
    fn pairs<'a>(&'a self, before: &'a Outline) -> impl Iterator<Item = (&'a Part, &'a Part)> {
        self.parts.iter().filter_map(|part| Some((before.parts.iter().find(|it| it.kind == part.kind)?, part)))
    }

    /// Fails if this script, which is in the file `name`, has a lower version than `before`.
    pub(crate) fn check_versions(&self, before: &Outline, name: &str) -> Result<(), Refusal> {
        self.pairs(before).try_for_each(|(before, part)| {
            let subject = part.kind.as_ref().map_or_else(|| name.to_owned(), |kind| format!("the kind {kind}"));
            check_version(&subject, part.version, before.version)
        })
    }

    /// Returns whether a cluster would take this script and `before` for the same application.
    pub(crate) fn is_related_to(&self, before: &Outline) -> bool {
        let shares_method = before.methods.is_empty() || self.methods.iter().any(|it| before.methods.contains(it));
        shares_method && self.has_rooms == before.has_rooms
    }

    pub(crate) fn has_versions_of(&self, before: &Outline) -> bool {
        let has_kinds = |outline: &Outline| outline.parts.iter().any(|part| part.kind.is_some());
        has_kinds(self) == has_kinds(before) && self.pairs(before).all(|(before, part)| before.version == part.version)
    }

    /// Returns whether the initial state has a top-level key that the one of `before` lacks.
    pub(crate) fn adds_keys_to(&self, before: &Outline) -> bool {
        self.pairs(before).any(|(before, part)| keys_beyond(&part.initial, &before.initial).next().is_some())
    }

    /// Returns a warning for each state that this script expects in another shape than `before`, although its version is the same.
    pub(crate) fn missing_migrations(&self, before: &Outline) -> Vec<String> {
        let unconverted = self.pairs(before).filter(|(before, part)| before.version == part.version);
        let warnings = unconverted.filter_map(|(before, part)| {
            let changes = changes_of_shape(&before.initial, &part.initial);
            let listed = changes.get(..CHANGES_MAX).unwrap_or(&changes).join(", ");
            let place = part.kind.as_ref().map_or_else(String::new, |kind| format!(" in the kind {kind}"));
            let version = part.version.saturating_add(1);
            (!changes.is_empty()).then(|| {
                format!(
                    "this edit needs `migrate`{place}: {listed}. Existing states keep their shape until you export \
                     `version = {version}` and a `migrate` that converts them"
                )
            })
        });
        let mut warnings = Vec::from_iter(warnings);
        if let Some(version) = self.ignored_version
            && self.ignored_version != before.ignored_version
        {
            warnings.push(format!("this edit needs `migrate`: without it, `version` {version} has no effect"));
        }
        warnings
    }
}

/// Returns the initial state of `room`, or the whole initial state if the container has no rooms.
fn initial_state<C: Container>(container: &C, room: Option<&RoomName>) -> Option<Value> {
    let state = container.initial();
    let Some((rooms, room)) = container.rooms().zip(room) else { return conflux_core::Payload::to_json(&state).ok() };
    let mut text = Vec::new();
    rooms.write_room(&state, room, &mut text).ok()?;
    conflux::plain_json::from_slice(&text).ok()
}

/// Returns the keys of `value` that `other` lacks.
fn keys_beyond<'a>(value: &'a Value, other: &'a Value) -> impl Iterator<Item = &'a String> {
    value.as_object().into_iter().flat_map(|object| object.keys()).filter(|key| other.get(key).is_none())
}

/// Describes the differences between two initial states that an upgrade does not apply to existing states.
fn changes_of_shape(before: &Value, after: &Value) -> Vec<String> {
    let mut changes = Vec::new();
    // An upgrade adds a new top-level key by itself, but would leave the data under the old key of a renamed one.
    if let Some((gone, added)) = keys_beyond(before, after).next().zip(keys_beyond(after, before).next()) {
        changes.push(format!("state.{gone} is gone and state.{added} is new"));
    }
    compare("state", before, after, &mut changes);
    changes
}

fn compare(path: &str, before: &Value, after: &Value, changes: &mut Vec<String>) {
    if let (Some(was), Some(is)) = (type_of(before), type_of(after))
        && was != is
    {
        return changes.push(format!("{path} was {was} and is now {is}"));
    }
    for (key, value) in after.as_object().into_iter().flatten() {
        let inner = format!("{path}.{key}");
        match before.get(key) {
            Some(earlier) => compare(&inner, earlier, value, changes),
            None if path != "state" && before.is_object() => changes.push(format!("{inner} is new")),
            None => {}
        }
    }
}

/// Returns the JSON type of a value. `null` stands for any type.
fn type_of(value: &Value) -> Option<&'static str> {
    match value {
        Value::Null => None,
        Value::Bool(_) => Some("a boolean"),
        Value::Number(_) => Some("a number"),
        Value::String(_) => Some("a string"),
        Value::Array(_) => Some("a list"),
        Value::Object(_) => Some("an object"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_changes_that_an_upgrade_leaves_out_are_named() {
        let before = json!({"title": "a", "cards": {}, "owner": null, "options": {"size": 1}});
        let changes = |key: &str, value: Value| {
            let mut after = before.clone();
            after[key] = value;
            changes_of_shape(&before, &after)
        };
        for (key, value) in [("title", json!("b")), ("tags", json!([])), ("owner", json!({"id": 1}))] {
            assert!(changes(key, value).is_empty(), "{key}");
        }
        assert_eq!(changes("cards", json!([])), ["state.cards was an object and is now a list"]);
        assert_eq!(changes("options", json!({"size": 2, "color": "red"})), ["state.options.color is new"]);
        assert!(changes_of_shape(&before, &json!({"title": "a"})).is_empty());
        let renamed = changes_of_shape(&json!({"words": []}), &json!({"items": []}));
        assert_eq!(renamed, ["state.words is gone and state.items is new"]);
    }
}
