//! Finds the parts of a converted state that lack the shape which the new code expects.
//!
//! The expectation has two sources: `initialState`, and the type of the state in a contract. Only what has changed in them counts,
//! because a state need not look like its initial state, and types are not always true.

use std::collections::{BTreeMap, BTreeSet};

use conflux_core::conversion::Conversion;
use conflux_core::difference::{member, missing_paths};
use conflux_core::mutation::SCHEDULE;
use conflux_core::{Container, RoomName, hints, plain_json};
use serde_json::Value;

use crate::fit::change::{Change, kind_of, rooms_in, text_in, version_of};
use crate::fit::contract::{Mismatch, StateTypes, type_name};
use crate::fit::finding::Finding;

/// A finding names at most this many paths, and a kind has at most this many findings about types.
const NAMED_MAX: usize = 10;

type Kind = Option<String>;

#[derive(Default)]
pub(super) struct Shapes {
    /// The types that have changed, by kind.
    types: BTreeMap<Kind, StateTypes>,
    /// The earlier and the new initial state, by kind.
    initials: BTreeMap<Kind, [Value; 2]>,
    mismatches: BTreeMap<Kind, BTreeSet<Mismatch>>,
    /// The first key that is gone and the first that is new, by kind.
    renamed: BTreeMap<Kind, (String, String)>,
    /// Whether `migrate` has changed any value.
    has_migrated: bool,
}

fn parsed(text: &str) -> Value {
    let mut value: Value = plain_json::from_str(text).unwrap_or_default();
    if let Some(fields) = value.as_object_mut() {
        fields.shift_remove(SCHEDULE);
    }
    value
}

impl Shapes {
    pub(super) fn set_types(&mut self, types: BTreeMap<Kind, StateTypes>) {
        self.types = types;
    }

    pub(super) fn add<C: Container>(
        &mut self,
        conversion: Conversion<'_, C>,
        knows_earlier: bool,
        change: &Change<'_, C>,
    ) {
        let Conversion { before, next, is_rollback, .. } = conversion;
        if !self.types.is_empty() {
            self.has_migrated |= !hints::extends(next, change.state, change.converted);
        }
        for room in rooms_in(next, change.converted) {
            let room = room.as_ref();
            let kind = kind_of(next, room);
            // A room that does not exist has the initial state.
            let initial_of = |container: &C| parsed(&text_in(container, &container.initial(), room));
            let [earlier_initial, initial] =
                &*self.initials.entry(kind.clone()).or_insert_with(|| [before, next].map(initial_of));
            let types = self.types.get(&kind);
            if knows_earlier && earlier_initial == initial && types.is_none() {
                continue;
            }

            let stored = parsed(&text_in(before, change.state, room));
            let text = text_in(next, change.converted, room);
            let converted = parsed(&text);
            // Without the earlier code, the room itself shows what that code has expected.
            let earlier = if knows_earlier { earlier_initial } else { &stored };
            let mismatches = self.mismatches.entry(kind.clone()).or_default();
            mismatches.extend(missing_paths(earlier, initial, &text).into_iter().map(Mismatch::Missing));
            mismatches.extend(types.into_iter().flat_map(|types| types.new_mismatches(&stored, &converted)));
            if is_rollback {
                continue;
            }
            find_retyped("", [earlier, initial, &converted], mismatches);
            if let Some(keys) = renamed_key(earlier, initial, &converted) {
                self.renamed.entry(kind).or_insert(keys);
            }
        }
    }

    pub(super) fn findings<C: Container>(&mut self, conversion: Conversion<'_, C>) -> Vec<Finding> {
        // A list may be empty now, and have an item by the time of the upgrade, or in another cluster.
        for (kind, types) in &self.types {
            let room = kind.as_ref().and_then(|kind| RoomName::new(kind).ok());
            let keeps_version =
                version_of(conversion.before, room.as_ref()) == version_of(conversion.next, room.as_ref());
            if keeps_version && !self.has_migrated && !conversion.is_rollback {
                self.mismatches.entry(kind.clone()).or_default().extend(types.new_required_fields());
            }
        }

        let mut findings = Vec::new();
        for (kind, (gone, added)) in std::mem::take(&mut self.renamed) {
            findings.push(Finding::RenamedKey { kind, gone, added });
        }
        for (kind, mismatches) in std::mem::take(&mut self.mismatches) {
            let mut paths = Vec::new();
            let mut retyped = BTreeMap::new();
            for mismatch in mismatches {
                match mismatch {
                    Mismatch::Missing(path) => paths.push(path),
                    Mismatch::Type { path, found, expected } => {
                        retyped
                            .insert(path.clone(), Finding::ChangedType { kind: kind.clone(), path, found, expected });
                    }
                }
            }
            findings.extend(retyped.into_values().take(NAMED_MAX));
            paths.truncate(NAMED_MAX);
            if !paths.is_empty() {
                findings.push(Finding::MissingFields { kind, paths });
            }
        }
        findings
    }
}

/// Returns the keys of `value` that `other` lacks.
fn keys_beyond<'a>(value: &'a Value, other: &'a Value) -> impl Iterator<Item = &'a String> {
    value.as_object().into_iter().flat_map(|object| object.keys()).filter(|key| other.get(key).is_none())
}

/// An upgrade adds a new top-level key by itself, but leaves the data under the old key of a renamed one.
fn renamed_key(earlier: &Value, initial: &Value, state: &Value) -> Option<(String, String)> {
    let gone = keys_beyond(earlier, initial).find(|key| state.get(key).is_some())?;
    let added = keys_beyond(initial, earlier).find(|key| state.get(key) == initial.get(key))?;
    Some((gone.clone(), added.clone()))
}

/// Finds the places that have another type in the new initial state, and still have the earlier one in `state`.
fn find_retyped(path: &str, [earlier, initial, state]: [&Value; 3], found: &mut BTreeSet<Mismatch>) {
    // `null` stands for any type.
    if earlier.is_null() || initial.is_null() {
        return;
    }
    if type_name(earlier) != type_name(initial) && type_name(state) == type_name(earlier) {
        found.insert(Mismatch::Type {
            path: path.into(),
            found: type_name(state),
            expected: type_name(initial).into(),
        });
    }
    for (key, initial) in initial.as_object().into_iter().flatten() {
        if let (Some(earlier), Some(state)) = (earlier.get(key), state.get(key)) {
            find_retyped(&format!("{path}{}", member(key)), [earlier, initial, state], found);
        }
    }
}
