//! Navigates, searches and compares JSON texts without parsing them into values.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use conflux_core::difference::{entries, excerpts, items, texts_that_differ};
use serde_json::Value;

use crate::timeline::answer::{Match, Outline, PathChange};

/// The number of characters shown of a child, of a changed value, and of a requested value.
pub(super) const CHILD_CHARS: usize = 200;
const CHANGE_CHARS: usize = 2000;
pub(super) const VALUE_CHARS: usize = 64 << 10;

const MATCHES_MAX: usize = 100;

/// The children of a value of at least this size are cached, because finding them takes a pass over the value.
const CACHED_BYTES_MIN: usize = 256 << 10;

/// The children of an object or array, as ranges in the whole text.
#[derive(Default)]
pub(super) struct Children {
    /// Empty for an array.
    keys: Vec<Box<str>>,
    pub(super) values: Vec<Range<usize>>,
}

impl Children {
    fn of(whole: &str, value: Range<usize>) -> Children {
        let range = |part: &str| {
            let start = part.as_ptr().addr() - whole.as_ptr().addr();
            start..start + part.len()
        };
        let text = &whole[value];
        let (keys, values) = match text.as_bytes().first() {
            Some(b'{') => entries(text).into_iter().flatten().map(|(key, it)| (key.into(), range(it))).unzip(),
            Some(b'[') => (Vec::new(), items(text).into_iter().flatten().map(range).collect()),
            _ => Default::default(),
        };
        Children { keys, values }
    }

    pub(super) fn key(&self, nth: usize) -> String {
        self.keys.get(nth).map_or_else(|| nth.to_string(), ToString::to_string)
    }

    fn get(&self, key: &str) -> Option<Range<usize>> {
        let nth = if self.keys.is_empty() { key.parse().ok() } else { self.keys.iter().position(|it| **it == *key) };
        self.values.get(nth?).cloned()
    }
}

/// A JSON text without whitespace.
pub(super) struct Document {
    pub(super) text: Arc<String>,
    /// The children of large values, by the value's offset.
    children: BTreeMap<usize, Arc<Children>>,
}

impl Document {
    pub(super) fn new(text: String) -> Document {
        Document { text: Arc::new(text), children: BTreeMap::new() }
    }

    pub(super) fn children(&mut self, value: Range<usize>) -> Arc<Children> {
        let find = || Arc::new(Children::of(&self.text, value.clone()));
        if value.len() < CACHED_BYTES_MIN {
            find()
        } else {
            self.children.entry(value.start).or_insert_with(find).clone()
        }
    }

    pub(super) fn find(&mut self, path: &[String]) -> Option<Range<usize>> {
        path.iter().try_fold(0..self.text.len(), |value, key| self.children(value).get(key))
    }

    pub(super) fn outline(&self, key: String, value: Range<usize>, chars_max: usize) -> Outline {
        let text = &self.text[value];
        let kind = match text.as_bytes().first() {
            Some(b'{') => "object",
            Some(b'[') => "array",
            Some(b'"') => "string",
            Some(b't' | b'f') => "boolean",
            Some(b'n') => "null",
            _ => "number",
        };
        let start = start_of(text, chars_max);
        Outline { key, kind: kind.into(), bytes: text.len(), text: start.into(), whole: start.len() == text.len() }
    }

    /// Returns the first values whose key or scalar text contains `wanted`, in order, and whether there are more.
    pub(super) fn search(&mut self, wanted: &str) -> (Vec<Match>, bool) {
        let wanted = wanted.to_ascii_lowercase();
        let lower = self.text.to_ascii_lowercase();
        let in_json = escaped(&wanted);
        let is_scalar = |value: &Range<usize>| !lower[value.clone()].starts_with(['{', '[']);
        let has_text = |value: &Range<usize>| lower[value.clone()].contains(&in_json);
        let root = 0..lower.len();
        let mut matches = Vec::new();
        if is_scalar(&root) && has_text(&root) {
            matches.push(Match { path: Vec::new(), value: self.outline(String::new(), root.clone(), CHILD_CHARS) });
        }
        // Each level holds the children of a value, and how many of them were visited.
        let mut levels = vec![(self.children(root), 0)];
        while let Some((children, visited)) = levels.last_mut() {
            let Some(value) = children.values.get(*visited).cloned() else {
                levels.pop();
                continue;
            };
            let is_in_key = children.keys.get(*visited).is_some_and(|key| key.to_ascii_lowercase().contains(&wanted));
            *visited += 1;
            let is_inside = has_text(&value);
            if is_in_key || (is_inside && is_scalar(&value)) {
                if matches.len() == MATCHES_MAX {
                    return (matches, true);
                }
                let path: Vec<String> = levels.iter().map(|(children, visited)| children.key(visited - 1)).collect();
                let value = self.outline(path.last().cloned().unwrap_or_default(), value.clone(), CHILD_CHARS);
                matches.push(Match { path, value });
            }
            if is_inside {
                levels.push((self.children(value), 0));
            }
        }
        (matches, false)
    }
}

fn start_of(text: &str, chars_max: usize) -> &str {
    text.char_indices().nth(chars_max).map_or(text, |(end, _)| &text[..end])
}

/// Returns `text` as it appears inside a JSON string.
pub(super) fn escaped(text: &str) -> String {
    let quoted = Value::from(text).to_string();
    quoted[1..quoted.len() - 1].into()
}

/// Cuts the JSON texts of a changed value.
pub(super) fn shown(before: Option<&str>, after: Option<&str>) -> [Option<String>; 2] {
    excerpts([before, after], CHANGE_CHARS)
}

pub(super) fn differences(before: &str, after: &str) -> Vec<PathChange> {
    let found = texts_that_differ(before, after).into_iter();
    found
        .map(|(path, left, right)| {
            let [before, after] = shown(left.as_deref(), right.as_deref());
            PathChange { path, before, after }
        })
        .collect()
}
