//! Finds the values that a conversion removes.
//!
//! A value is removed if its key or its item vanishes, or if it becomes blank, as `null`, `""` and `{}` are. It is not lost if its words
//! appear at other places of the same room, as when a field is renamed or split. Any other replacement counts as a conversion.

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
    /// The values that are new at their places.
    gained: Vec<&'a str>,
    gained_keys: Vec<String>,
}

/// Returns the parts of an object or a list, each with its key if it has one.
fn parts_of(text: &str) -> Option<Vec<(Option<String>, &str)>> {
    match entries(text) {
        Some(entries) => Some(entries.into_iter().map(|(key, text)| (Some(key.into_owned()), text)).collect()),
        None => Some(items(text)?.into_iter().map(|text| (None, text)).collect()),
    }
}

/// Visits the scalars of a value that say something, and with `with_keys` also its keys.
fn each_scalar(text: &str, with_keys: bool, level: usize, see: &mut impl FnMut(&str)) {
    let parts = if level < LEVELS_MAX { parts_of(text) } else { None };
    let Some(parts) = parts else {
        if !matches!(text, "null" | "\"\"") {
            see(text);
        }
        return;
    };
    for (key, part) in parts {
        if with_keys && let Some(key) = key {
            see(&Value::from(key).to_string());
        }
        each_scalar(part, with_keys, level + 1, see);
    }
}

/// Returns the runs of letters and digits in a scalar's JSON, or else all of it. The number 7 and the string "7" have the same word.
fn words_of(scalar: &str) -> Vec<&str> {
    let words = Vec::from_iter(scalar.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty()));
    if words.is_empty() { vec![scalar] } else { words }
}

/// Returns whether a scalar gives way to a value that says nothing. An empty list is a fair successor of 0 or `false`.
fn is_blanked(before: &str, after: &str) -> bool {
    let mut is_blank = true;
    each_scalar(after, false, 0, &mut |_| is_blank = false);
    let is_collection = after.starts_with(['[', '{']);
    is_blank && !(is_collection && matches!(before, "0" | "false"))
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
            for (key, added) in after {
                self.gained_keys.push(key.into_owned());
                self.gained.push(added);
            }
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
                self.gained.push(after);
            }
            (None, _) if is_blanked(before, after) => self.remove(before, shortened(before, SHOWN_CHARS)),
            (None, _) => self.gained.push(after),
        }
    }

    /// Compares the parts of two collections in their order.
    fn compare_parts(&mut self, earlier: &[(Option<String>, &'a str)], later: &[(Option<String>, &'a str)]) {
        for (nth, (key, after)) in later.iter().enumerate() {
            self.gained_keys.extend(key.clone());
            let Some((earlier_key, before)) = earlier.get(nth) else {
                self.gained.push(after);
                continue;
            };
            self.path.push(earlier_key.as_deref().map_or_else(|| format!("[{nth}]"), member));
            self.compare(before, after);
            self.path.pop();
        }
    }

    fn remove(&mut self, text: &'a str, description: String) {
        let last_step = self.path.last().cloned().unwrap_or_default();
        self.removals.push(Removal { path: self.path.concat(), last_step, text, description });
    }

    /// Returns the removed values whose words are not all new at other places. Each new word stands in for only one.
    fn into_losses(mut self) -> Vec<Removal<'a>> {
        if self.removals.is_empty() {
            return Vec::new();
        }
        let mut unclaimed = BTreeMap::<String, u64>::new();
        let mut count = |scalar: &str| {
            for word in words_of(scalar) {
                *unclaimed.entry(word.to_owned()).or_default() += 1;
            }
        };
        self.gained.iter().for_each(|text| each_scalar(text, true, 0, &mut count));
        self.gained_keys.iter().for_each(|key| count(&Value::from(key.as_str()).to_string()));

        self.removals.retain(|removal| {
            let mut is_lost = false;
            each_scalar(removal.text, false, 0, &mut |scalar| {
                for word in words_of(scalar) {
                    match unclaimed.get_mut(word) {
                        Some(count @ 1..) => *count -= 1,
                        _ => is_lost = true,
                    }
                }
            });
            is_lost
        });
        self.removals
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
    comparison.into_losses()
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
            (json!({"name": "Zoe Adams"}), json!({"first": "Zoe", "last": "Adams"})),
            (json!({"first": "Zoe", "last": "Adams"}), json!({"name": "Adams, Zoe"})),
            (json!({"likes": 0, "owner": "anna"}), json!({"likes": [], "owner": {"anna": true}})),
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
            (json!({"words": ["pear"]}), json!({"words": [{"text": null}]}), ".words[0]"),
            (json!({"name": "Zoe Adams"}), json!({"first": "Zoe"}), ".name"),
            (json!({"likes": ["a", "b"]}), json!({"likes": 2}), ".likes"),
        ] {
            assert_eq!(lost(before, after), [path]);
        }
    }
}
