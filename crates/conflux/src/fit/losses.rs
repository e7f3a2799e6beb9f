//! Finds the values that a conversion removes.
//!
//! A value is removed if its key or its item vanishes, or if it becomes `null` or the empty string. It is not lost if it appears at
//! another place of the same room, as when a field is renamed. Any other replacement counts as a conversion.

use std::collections::BTreeMap;

use conflux_core::Container;
use conflux_core::conversion::Conversion;
use conflux_core::difference::member;
use conflux_core::mutation::SCHEDULE;
use conflux_core::plain_json::{entries, items};
use conflux_core::text::shortened;
use serde_json::Value;

use crate::fit::change::{Change, changed_rooms, rooms_in};
use crate::fit::finding::{Finding, Place};

/// Deeper values are compared as a whole.
const LEVELS_MAX: usize = 64;

const EXAMPLES_MAX: usize = 3;
const SHOWN_CHARS: usize = 60;

#[derive(Default)]
pub(super) struct Losses {
    count: u64,
    /// An example for each last step of a path, so that one field does not hide the others.
    examples: BTreeMap<String, String>,
    dropped_rooms: Option<Finding>,
}

impl Losses {
    pub(super) fn add<C: Container>(&mut self, conversion: Conversion<'_, C>, change: &Change<'_, C>) {
        let Conversion { before, next, .. } = conversion;
        if conversion.sorts_rooms() {
            let count = rooms_in(before, change.state).len();
            let dropped = count.saturating_sub(rooms_in(next, change.converted).len());
            self.dropped_rooms = (dropped > 0).then_some(Finding::DroppedRooms { dropped, count });
            return;
        }
        for texts in changed_rooms((before, change.state), (next, change.converted)) {
            for Removal { path, last_step, description, .. } in lost_values(&texts.before, &texts.after) {
                self.count += 1;
                if self.examples.len() < EXAMPLES_MAX {
                    let place = Place { room: texts.room.clone(), path };
                    self.examples.entry(last_step).or_insert(format!("{place} ({description})"));
                }
            }
        }
    }

    pub(super) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.dropped_rooms.clone());
        if self.count > 0 {
            findings
                .push(Finding::LostValues { count: self.count, examples: self.examples.values().cloned().collect() });
        }
        findings
    }
}

/// A value that is no longer at its place.
struct Removal<'a> {
    path: String,
    last_step: String,
    text: &'a str,
    description: String,
}

/// The differences between two JSON texts.
#[derive(Default)]
struct Comparison<'a> {
    /// The steps to the present place.
    path: Vec<String>,
    removals: Vec<Removal<'a>>,
    /// The number of times that each scalar or key is new at some place.
    gained: BTreeMap<String, u64>,
}

/// Returns the parts of an object or a list, each with its key if it has one.
fn parts_of(text: &str) -> Option<Vec<(Option<String>, &str)>> {
    match entries(text) {
        Some(entries) => Some(entries.into_iter().map(|(key, text)| (Some(key.into_owned()), text)).collect()),
        None => Some(items(text)?.into_iter().map(|text| (None, text)).collect()),
    }
}

/// Returns a form of a scalar's JSON that is the same for the number 7, the string "7" and the key 7.
fn unquoted(text: &str) -> &str {
    text.trim_matches('"')
}

fn is_blank(text: &str) -> bool {
    matches!(text, "null" | "\"\"")
}

/// Visits the scalars of a value that say something.
fn each_scalar(text: &str, level: usize, see: &mut impl FnMut(&str)) {
    match parts_of(text) {
        Some(parts) if level < LEVELS_MAX => parts.iter().for_each(|(_, part)| each_scalar(part, level + 1, see)),
        _ if is_blank(text) => {}
        _ => see(unquoted(text)),
    }
}

impl<'a> Comparison<'a> {
    fn compare(&mut self, before: &'a str, after: &'a str) {
        if before == after || self.path.len() >= LEVELS_MAX {
            return;
        }
        if let (Some(before), Some(after)) = (entries(before), entries(after)) {
            let mut after = BTreeMap::from_iter(after);
            for (key, before) in before {
                // Another check counts the timers and effects that vanish.
                if self.path.is_empty() && key == SCHEDULE {
                    continue;
                }
                self.path.push(member(&key));
                match after.remove(&key) {
                    Some(after) => self.compare(before, after),
                    None => self.remove(before, shortened(before, SHOWN_CHARS)),
                }
                self.path.pop();
            }
            after.iter().for_each(|(key, added)| self.gain(Some(key), added, 0));
            return;
        }
        match (parts_of(before), parts_of(after)) {
            (Some(earlier), Some(later)) if is_extension(before, &earlier, after, &later) => {
                self.compare_parts(&earlier, &later)
            }
            (Some(earlier), later) => {
                let description = match later {
                    Some(later) if later.len() < earlier.len() => {
                        format!("{} of its {} items", earlier.len() - later.len(), earlier.len())
                    }
                    _ => shortened(before, SHOWN_CHARS),
                };
                self.remove(before, description);
                self.gain(None, after, 0);
            }
            (None, _) if is_blank(after) => self.remove(before, shortened(before, SHOWN_CHARS)),
            (None, _) => self.gain(None, after, 0),
        }
    }

    /// Compares the parts of two collections in their order.
    fn compare_parts(&mut self, earlier: &[(Option<String>, &'a str)], later: &[(Option<String>, &'a str)]) {
        for (nth, (key, after)) in later.iter().enumerate() {
            let Some((earlier_key, before)) = earlier.get(nth) else {
                self.gain(key.as_deref(), after, 0);
                continue;
            };
            self.gain(key.as_deref(), "null", 0);
            self.path.push(earlier_key.as_deref().map_or_else(|| format!("[{nth}]"), member));
            self.compare(before, after);
            self.path.pop();
        }
    }

    fn remove(&mut self, text: &'a str, description: String) {
        let last_step = self.path.last().cloned().unwrap_or_default();
        self.removals.push(Removal { path: self.path.concat(), last_step, text, description });
    }

    fn gain(&mut self, key: Option<&str>, text: &str, level: usize) {
        if let Some(key) = key {
            *self.gained.entry(unquoted(&Value::from(key).to_string()).to_owned()).or_default() += 1;
        }
        match parts_of(text) {
            Some(parts) if level < LEVELS_MAX => {
                parts.iter().for_each(|(key, part)| self.gain(key.as_deref(), part, level + 1))
            }
            _ => *self.gained.entry(unquoted(text).to_owned()).or_default() += 1,
        }
    }

    /// Returns whether all scalars of a value are new at other places. Each of those stands in for only one.
    fn has_moved(&mut self, text: &str) -> bool {
        let mut has_all = true;
        each_scalar(text, 0, &mut |scalar| match self.gained.get_mut(scalar) {
            Some(count @ 1..) => *count -= 1,
            _ => has_all = false,
        });
        has_all
    }
}

/// Returns whether each part of a collection has a successor at its position: a list has grown, or has become an object of its
/// size, or the reverse.
fn is_extension<T>(before: &str, earlier: &[T], after: &str, later: &[T]) -> bool {
    let are_lists = before.starts_with('[') && after.starts_with('[');
    later.len() == earlier.len() || (are_lists && later.len() > earlier.len())
}

fn lost_values<'a>(before: &'a str, after: &'a str) -> Vec<Removal<'a>> {
    let mut comparison = Comparison::default();
    comparison.compare(before, after);
    let mut removals = std::mem::take(&mut comparison.removals);
    removals.retain(|removal| !comparison.has_moved(removal.text));
    removals
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn lost(before: Value, after: Value) -> Vec<String> {
        lost_values(&before.to_string(), &after.to_string()).into_iter().map(|removal| removal.path).collect()
    }

    #[test]
    fn values_that_are_converted_or_moved_are_not_lost() {
        for (before, after) in [
            (json!({"price": 12}), json!({"price": 1200, "tags": []})),
            (json!({"a": {"price": 12}}), json!({"a": {"cents": 12}})),
            (json!({"words": ["a", "b"]}), json!({"words": [{"text": "a"}, {"text": "b"}]})),
            (json!({"jobs": [{"id": 2, "n": 5}, {"id": 1, "n": 6}]}), json!({"jobs": {"1": {"n": 6}, "2": {"n": 5}}})),
            (json!({"members": {"anna": true, "ben": true}}), json!({"members": ["anna", "ben"]})),
            (json!([1, 2, 3]), json!({"items": [1, 2, 3]})),
            (json!({"list": [{"a": 1}, {"b": 2}]}), json!({"list": [{"b": 2}, {"a": 1}, {"c": 3}]})),
            (json!({"old": null, "none": [], "blank": ""}), json!({})),
            (json!({"n": 1, "$conflux": {"order": ["x"]}}), json!({"n": 1})),
        ] {
            assert_eq!(lost(before.clone(), after), Vec::<String>::new(), "{before}");
        }
    }

    #[test]
    fn values_that_vanish_are_lost() {
        for (before, after, path) in [
            (json!({"notes": ["a", "b"]}), json!({"notes": ["b"]}), ".notes"),
            (json!({"notes": ["a", "a"]}), json!({"notes": ["a"]}), ".notes"),
            (json!({"users": {"u1": {"n": 1}}}), json!({"users": {}}), ".users.u1"),
            (json!({"users": [{"mail": "a@b"}]}), json!({"users": [{"tags": []}]}), ".users[0].mail"),
            (json!({"mail": "a@b"}), json!({"mail": null}), ".mail"),
            (json!({"mail": "a@b"}), json!({"mail": ""}), ".mail"),
            (json!({"likes": ["a", "b"]}), json!({"likes": 2}), ".likes"),
        ] {
            assert_eq!(lost(before, after), [path]);
        }
    }
}
