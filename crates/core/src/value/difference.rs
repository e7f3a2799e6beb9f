//! Lists the differences between two JSON values.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde_json::Value;

#[doc(hidden)]
pub use crate::base::plain_json::{entries, items};
use crate::base::text::shortened;
use crate::value::alignment::unequal_pairs;
use crate::value::stack::deep;

/// The maximum number of differences listed. Completely diverged states would otherwise flood the output.
#[doc(hidden)]
pub const LISTED_MAX: usize = 100;

/// The number of characters shown of a value.
const SHOWN_CHARS: usize = 120;

/// The number of equal characters shown on each side of the part in which two long texts differ.
const CONTEXT_CHARS: usize = 40;

/// The size of the largest differing JSON value that [`paths_in_texts`] parses. Larger ones are reported as truncated
/// text.
const PARSED_BYTES_MAX: usize = 16 << 10;

/// One path at which two values differ.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference {
    /// The path in JavaScript notation without the root, such as `.jobs[3].owner` for `state.jobs[3].owner`. Empty for
    /// the root itself. An item of a list has its index on the right, or on the left if the right lacks it.
    pub path: String,
    /// The left value at this path, or `None` if it is absent.
    pub left: Option<Value>,
    /// The right value at this path, or `None` if it is absent.
    pub right: Option<Value>,
}

impl Difference {
    /// Returns both values, formatted and truncated for display.
    #[must_use]
    pub fn shown(&self) -> [String; 2] {
        self.shown_within(SHOWN_CHARS)
    }

    /// Like [`shown`](Self::shown), with about `chars_max` characters of each value.
    #[doc(hidden)]
    #[must_use]
    pub fn shown_within(&self, chars_max: usize) -> [String; 2] {
        let [left, right] = [&self.left, &self.right].map(|value| value.as_ref().map(Value::to_string));
        excerpts([left.as_deref(), right.as_deref()], chars_max)
            .map(|text| text.unwrap_or_else(|| "nothing".to_owned()))
    }
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = if self.path.is_empty() { "the whole value" } else { &self.path };
        let [left, right] = self.shown();
        write!(f, "{path}: {left} | {right}")
    }
}

/// Cuts two texts to about `chars_max` characters each, around the first place at which they differ. `…` marks each cut.
#[doc(hidden)]
#[must_use]
pub fn excerpts(texts: [Option<&str>; 2], chars_max: usize) -> [Option<String>; 2] {
    let is_long = |text: &str| text.chars().nth(chars_max).is_some();
    let (start, end) = match texts {
        [Some(a), Some(b)] if a != b && (is_long(a) || is_long(b)) => {
            let start = skipped_bytes(a.chars(), b.chars(), CONTEXT_CHARS);
            // The end must not overlap the equal start.
            let equal = skipped_bytes(a.chars(), b.chars(), 0);
            (start, skipped_bytes(a[equal..].chars().rev(), b[equal..].chars().rev(), CONTEXT_CHARS))
        }
        _ => (0, 0),
    };
    texts.map(|text| {
        let part = shortened(&text?[start..text?.len() - end], chars_max);
        let mark = |is_cut: bool| if is_cut { "…" } else { "" };
        Some(format!("{}{part}{}", mark(start > 0), mark(end > 0 && !part.ends_with('…'))))
    })
}

/// Returns the size of the characters that two texts begin with, except for the last `kept` of them.
fn skipped_bytes<I: Iterator<Item = char> + Clone>(a: I, b: I, kept: usize) -> usize {
    let equal = a.clone().zip(b).take_while(|(a, b)| a == b).count();
    a.take(equal.saturating_sub(kept)).map(char::len_utf8).sum()
}

/// Returns up to 100 paths at which two values differ, outermost first. Key order is part of a state, so objects with
/// the same entries in a different order also differ; the result then contains both key lists. An item that is
/// inserted into a list, or removed from it, is one difference.
#[must_use]
pub fn paths_that_differ(a: &Value, b: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    compare(&mut String::new(), a, b, &mut found);
    found
}

/// Like [`paths_that_differ`] for two JSON texts, using little additional memory. Large values are represented by the
/// part of their text that differs.
#[must_use]
pub fn paths_in_texts(a: &str, b: &str) -> Vec<Difference> {
    let parse = |(path, left, right): TextDifference<'_>| {
        let texts = [left.as_deref(), right.as_deref()];
        let is_large = texts.iter().flatten().any(|text| text.len() > PARSED_BYTES_MAX);
        let parts = excerpts(texts, SHOWN_CHARS);
        let [left, right] = [0, 1].map(|side| {
            let text = texts[side]?;
            let part = parts[side].as_deref()?;
            let parsed = (!is_large || part == text).then(|| crate::base::plain_json::from_str(text).ok()).flatten();
            Some(parsed.unwrap_or_else(|| part.into()))
        });
        Difference { path, left, right }
    };
    texts_that_differ(a, b).into_iter().map(parse).collect()
}

/// A path as in [`Difference`], and the JSON texts of both values.
#[doc(hidden)]
pub type TextDifference<'a> = (String, Option<Cow<'a, str>>, Option<Cow<'a, str>>);

/// Like [`paths_in_texts`], without parsing the values.
#[doc(hidden)]
#[must_use]
pub fn texts_that_differ<'a>(a: &'a str, b: &'a str) -> Vec<TextDifference<'a>> {
    let mut found = Vec::new();
    deep(|| compare_texts("", Some(a), Some(b), &mut found));
    found.truncate(LISTED_MAX);
    found
}

fn compare_texts<'a>(path: &str, a: Option<&'a str>, b: Option<&'a str>, found: &mut Vec<TextDifference<'a>>) {
    if a == b || found.len() >= LISTED_MAX {
        return;
    }
    if let (Some(left), Some(right)) = (a.and_then(entries), b.and_then(entries)) {
        let common = left.iter().zip(&right).take_while(|(left, right)| left.0 == right.0).count();
        let mut others: BTreeMap<&str, &str> = right[common..].iter().map(|(key, text)| (&**key, *text)).collect();
        for (nth, (key, text)) in left.iter().enumerate() {
            let other = if nth < common { Some(right[nth].1) } else { others.remove(&**key) };
            if other != Some(text) && found.len() < LISTED_MAX {
                compare_texts(&format!("{path}{}", member(key)), Some(text), other, found);
            }
        }
        for (key, text) in right[common..].iter().filter(|(key, _)| others.contains_key(&**key)).take(LISTED_MAX) {
            compare_texts(&format!("{path}{}", member(key)), None, Some(text), found);
        }
        if others.is_empty() && left.len() == right.len() && common < left.len() {
            let keys = |all: &[(Cow<'_, str>, &str)]| {
                Some(Value::from_iter(all.iter().take(LISTED_MAX).map(|(key, _)| &**key)).to_string().into())
            };
            found.push((format!("{path} (order of keys)"), keys(&left), keys(&right)));
        }
    } else if let (Some(left), Some(right)) = (a.and_then(items), b.and_then(items)) {
        for (i, j) in unequal_pairs(&left, &right, LISTED_MAX) {
            let path = format!("{path}[{}]", j.or(i).unwrap_or_default());
            compare_texts(&path, i.map(|i| left[i]), j.map(|j| right[j]), found);
        }
    } else {
        found.push((path.to_owned(), a.map(Cow::from), b.map(Cow::from)));
    }
}

/// Returns the paths of keys that new code adds to the initial state, but that the current `state` (JSON text) lacks.
/// `earlier` and `initial` are the initial states of the old and the new code.
#[must_use]
pub fn missing_paths(earlier: &Value, initial: &Value, state: &str) -> Vec<String> {
    let mut found = Vec::new();
    find_missing("", earlier, initial, state, &mut found);
    found
}

fn find_missing(path: &str, earlier: &Value, initial: &Value, state: &str, found: &mut Vec<String>) {
    let Some(wanted) = initial.as_object().filter(|_| earlier != initial) else { return };
    let present: BTreeMap<_, _> = match entries(state) {
        Some(entries) => entries.into_iter().filter(|(key, _)| wanted.contains_key(&**key)).collect(),
        None => return,
    };
    for (key, value) in wanted {
        let path = format!("{path}{}", member(key));
        match (present.get(&**key), earlier.get(key)) {
            (Some(text), earlier) => find_missing(&path, earlier.unwrap_or(&Value::Null), value, text, found),
            (None, None) if found.len() < LISTED_MAX => found.push(path),
            // An action deleted the key.
            (None, _) => {}
        }
    }
}

fn compare(path: &mut String, a: &Value, b: &Value, found: &mut Vec<Difference>) {
    if found.len() >= LISTED_MAX {
        return;
    }
    match (a, b) {
        (Value::Object(left), Value::Object(right)) => {
            for (key, value) in left {
                inside(path, &member(key), Some(value), right.get(key), found);
            }
            for (key, value) in right.iter().filter(|(key, _)| !left.contains_key(*key)) {
                inside(path, &member(key), None, Some(value), found);
            }
            let same = left.len() == right.len() && left.keys().all(|key| right.contains_key(key));
            if same && !left.keys().eq(right.keys()) {
                let keys = |object: &serde_json::Map<String, Value>| Some(object.keys().cloned().collect());
                add(format!("{path} (order of keys)"), keys(left), keys(right), found);
            }
        }
        (Value::Array(left), Value::Array(right)) => {
            // `Value`'s own comparison ignores the order of keys.
            let texts = [left, right].map(|items| items.iter().map(Value::to_string).collect::<Vec<_>>());
            let [a, b] = texts.each_ref().map(|texts| texts.iter().map(String::as_str).collect::<Vec<_>>());
            for (i, j) in unequal_pairs(&a, &b, LISTED_MAX) {
                let step = format!("[{}]", j.or(i).unwrap_or_default());
                inside(path, &step, i.map(|i| &left[i]), j.map(|j| &right[j]), found);
            }
        }
        (a, b) if a == b => {}
        (a, b) => add(path.clone(), Some(a.clone()), Some(b.clone()), found),
    }
}

fn inside(path: &mut String, step: &str, a: Option<&Value>, b: Option<&Value>, found: &mut Vec<Difference>) {
    let outer = path.len();
    path.push_str(step);
    match (a, b) {
        (Some(a), Some(b)) => compare(path, a, b, found),
        (a, b) => add(path.clone(), a.cloned(), b.cloned(), found),
    }
    path.truncate(outer);
}

fn add(path: String, left: Option<Value>, right: Option<Value>, found: &mut Vec<Difference>) {
    if found.len() < LISTED_MAX {
        found.push(Difference { path, left, right });
    }
}

#[doc(hidden)]
#[must_use]
pub fn member(key: &str) -> String {
    let first = key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_' || c == '$');
    if first && key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '$') {
        format!(".{key}")
    } else {
        format!("[{}]", Value::from(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn lines(a: &Value, b: &Value) -> Vec<String> {
        let shown = |found: Vec<Difference>| found.iter().map(ToString::to_string).collect::<Vec<_>>();
        let lines = shown(paths_that_differ(a, b));
        assert_eq!(shown(paths_in_texts(&a.to_string(), &b.to_string())), lines);
        lines
    }

    #[test]
    fn only_new_keys_that_the_state_lacks_are_missing() {
        let earlier = json!({"shop": {"visits": 0, "deleted": 1}, "user": {}});
        let initial = json!({"shop": {"visits": 0, "deleted": 1, "wishes": [], "set": 0}, "user": {"name": ""}});
        let state = json!({"shop": {"visits": 3, "set": 1}, "user": null});
        assert_eq!(missing_paths(&earlier, &initial, &state.to_string()), [".shop.wishes"]);
    }

    #[test]
    fn every_kind_of_difference_has_its_path() {
        let a = json!({"jobs": [{"owner": "a"}, 2], "n": 1, "old": true, "a b": {"x": null}});
        let b = json!({"jobs": [{"owner": "b"}], "n": 1.5, "new": [], "a b": {"x": 0}});
        assert_eq!(
            lines(&a, &b),
            [
                ".jobs[0].owner: \"a\" | \"b\"",
                ".jobs[1]: 2 | nothing",
                ".n: 1 | 1.5",
                ".old: true | nothing",
                "[\"a b\"].x: null | 0",
                ".new: nothing | []",
            ]
        );
        assert!(lines(&a, &a).is_empty());
        assert_eq!(lines(&json!(1), &json!([1])), ["the whole value: 1 | [1]"]);
    }

    #[test]
    fn key_order_counts_as_a_difference() {
        let parsed = |text: &str| serde_json::from_str::<Value>(text).unwrap();
        let a = parsed(r#"{"x":{"a":1,"b":2}}"#);
        let b = parsed(r#"{"x":{"b":2,"a":1}}"#);
        assert_eq!(lines(&a, &b), [r#".x (order of keys): ["a","b"] | ["b","a"]"#]);
    }

    #[test]
    fn a_non_identifier_key_is_shown_in_brackets() {
        for name in ["a", "_a", "$a", "a1", "a_", "a$", "_", "$", "Ab9"] {
            assert_eq!(lines(&json!({name: 1}), &json!({name: 2})), [format!(".{name}: 1 | 2")]);
        }
        for text in ["", "1", "1a", "a-b", "a b", "ä", "aä", "a.b"] {
            assert_eq!(lines(&json!({text: 1}), &json!({text: 2})), [format!("[{text:?}]: 1 | 2")]);
        }
    }

    #[test]
    fn a_long_value_is_shortened() {
        let differ = |text: String| lines(&Value::from(text), &json!(0)).remove(0);
        // With its two quotes, the value has 120 characters.
        let fits = "ä".repeat(118);
        assert_eq!(differ(fits.clone()), format!("the whole value: \"{fits}\" | 0"));
        assert_eq!(differ(fits.clone() + "ä"), format!("the whole value: \"{fits}ä… | 0"));
    }

    #[test]
    fn an_insert_or_removal_is_one_difference() {
        let feed = |posts: std::ops::Range<u32>| posts.rev().collect::<Vec<_>>();
        let state = |posts, unread: u32| json!({"feed": feed(posts), "unread": unread});
        assert_eq!(lines(&state(0..500, 0), &state(0..501, 1)), [".feed[0]: nothing | 500", ".unread: 0 | 1"]);
        assert_eq!(lines(&state(0..500, 0), &state(1..501, 0)), [".feed[0]: nothing | 500", ".feed[499]: 0 | nothing"]);
        assert_eq!(lines(&json!([1, 0, 0, 2]), &json!([0, 0, 0, 0])), ["[0]: 1 | 0", "[3]: 2 | 0"]);
        let post = |text: &str, is_new: bool| json!({"text": text, "new": is_new});
        let before = json!([post("first post", true)]);
        let after = json!([post("second", true), post("first post", false)]);
        assert_eq!(lines(&before, &after), [r#"[0]: nothing | {"text":"second","new":true}"#, "[1].new: true | false"]);
    }

    #[test]
    fn long_texts_show_the_part_that_differs() {
        let around = "ä".repeat(3000);
        let shown = "ä".repeat(CONTEXT_CHARS);
        let a = json!(format!("{around}1{around}"));
        let b = json!(format!("{around}22{around}"));
        assert_eq!(lines(&a, &b), [format!("the whole value: …{shown}1{shown}… | …{shown}22{shown}…")]);
        let a = json!(around);
        let b = json!(format!("{around}ä"));
        assert_eq!(lines(&a, &b), [format!("the whole value: …{shown}\" | …{shown}ä\"")]);
        let huge = |end: &str| json!("x".repeat(PARSED_BYTES_MAX - 2) + end).to_string();
        let found = paths_in_texts(&huge(""), &huge("END"))[0].to_string();
        assert!(found.contains("xEND") && found.len() < 200, "{found}");
    }

    #[test]
    fn the_list_is_bounded() {
        let numbers = |from: u32| Value::from((from..from + 10_000).collect::<Vec<_>>());
        assert_eq!(paths_that_differ(&numbers(0), &numbers(10_000)).len(), LISTED_MAX);
        let members = |from: u32| (from..from + 80).map(|n| (format!("n{n}"), json!(n))).collect::<Value>();
        assert_eq!(paths_that_differ(&members(0), &members(80)).len(), LISTED_MAX);
    }
}
