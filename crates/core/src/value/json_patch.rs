//! Differences between JSON values, as JSON patches (RFC 6902).
//!
//! General libraries compare arrays index by index, so removing the first item changes all others. They also ignore the
//! order of keys, which JavaScript can observe.
//!
//! An `add` in front of existing keys has the extra field `"before"`, the name of the next key. A client that ignores
//! it adds the key at the end.
//!
//! The patch of a mutation may also have the operation `keep`. Its `runs` are pairs of a position and a count, in one flat list.
//! It replaces the array at its path by those runs of its items, which describes a sort or a filter in few bytes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_json::Value;

use crate::base::bugs::{self, Bug};
use crate::value::difference::{entries, items};
use crate::value::stack::deep;

/// Beyond this many operations, a client parses the whole value faster than it applies the patch.
const OPERATIONS_MAX: usize = 1_000;

/// The size limit of a patch.
pub const PATCH_BYTES_MAX: usize = 1 << 20;

/// The longest run of inserted or removed items that is recognized between two other changes of an array.
const RUN_MAX: usize = 64;

/// The number of searches for such a run that may fail in a row. After that, the distance between two searches doubles, because
/// each search compares many items in depth.
const MISSES_MAX: u32 = 8;

/// A value that needs more operations than this may be cheaper to describe by `keep`, or to replace.
pub const FEW_OPERATIONS: usize = 64;

/// A representation of JSON, such as text or a parsed value, for which a JSON patch can be computed.
pub trait Diff {
    /// Adds the operations that turn `self` into `after` to `patch`.
    ///
    /// # Errors
    /// Fails if the patch gets too many operations or bytes.
    fn diff(&self, after: &Self, patch: &mut Patch) -> Result<(), TooLarge>;

    /// Returns whether both have the same JSON text, including the order of keys.
    fn has_same_json(&self, other: &Self) -> bool;

    /// Appends the JSON text.
    fn append_json(&self, json: &mut Vec<u8>);

    /// Like [`append_json`](Self::append_json), but may stop once `json` has more than `bytes_max` bytes. A representation that
    /// shares parts must stop, because its text can be far larger than its memory.
    ///
    /// # Errors
    /// Fails if `json` would be longer than that. It then ends with a part of the text.
    fn append_json_within(&self, json: &mut Vec<u8>, bytes_max: usize) -> Result<(), TooLarge> {
        self.append_json(json);
        if json.len() <= bytes_max { Ok(()) } else { Err(TooLarge) }
    }
}

/// Returns the JSON patch that turns `before` into `after`, or `None` if sending the whole value is cheaper.
pub fn patch_between<V: Diff>(before: &V, after: &V) -> Option<Vec<u8>> {
    let mut patch = Patch { json: vec![b'['], operations: 0, path: String::new(), bytes_max: None, omitted: 0 };
    before.diff(after, &mut patch).ok()?;
    Some(patch.into_json())
}

/// Like [`patch_between`] for two JSON texts without white space.
#[must_use]
pub fn patch_between_texts(before: &str, after: &str) -> Option<Vec<u8>> {
    deep(|| patch_between(&before, &after))
}

/// A patch under construction.
#[derive(Debug)]
pub struct Patch {
    json: Vec<u8>,
    operations: usize,
    /// The JSON pointer of the value that is being compared.
    path: String,
    /// The only limit of a mutation's patch. `None` in a patch for clients.
    bytes_max: Option<usize>,
    /// The least size of the last operation's value, if that has exceeded the limit. The operation has `null` in its place.
    omitted: usize,
}

/// The error for a patch with too many operations or bytes. The whole value should be sent instead.
#[derive(Debug)]
pub struct TooLarge;

impl Patch {
    /// Begins the patch of a mutation after the text `head`. It may have any number of operations, and may use `keep`.
    #[must_use]
    pub fn of_mutation(mut head: Vec<u8>, bytes_max: usize) -> Patch {
        head.push(b'[');
        Patch { json: head, operations: 0, path: String::new(), bytes_max: Some(bytes_max), omitted: 0 }
    }

    /// Returns whether the patch has no operations.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.operations == 0
    }

    /// Ends the patch, and returns its JSON. That is valid even after an error, but then lacks operations.
    #[must_use]
    pub fn into_json(mut self) -> Vec<u8> {
        self.json.push(b']');
        self.json
    }

    /// Returns the least size of the value that an error has left out of the last operation, or 0.
    #[must_use]
    pub fn omitted_bytes(&self) -> usize {
        self.omitted
    }

    /// Like [`items`](Self::items), for slices that `behind` further items follow. If that takes many operations, the patch
    /// of a mutation uses `keep` instead, provided that this is shorter.
    pub fn array<V: Diff>(&mut self, start: usize, before: &[&V], after: &[&V], behind: usize) -> Result<(), TooLarge> {
        self.shorter_of(|patch| patch.items(start, before, after), |patch| patch.keep(start, before, after, behind))
    }

    /// Returns whether a changed object or array at the current path may be replaced to save bytes. That holds in the patch of a
    /// mutation, except for the state itself, which its caller compares in several steps.
    #[must_use]
    pub fn may_replace(&self) -> bool {
        self.bytes_max.is_some() && !self.path.is_empty()
    }

    /// Adds the operations of `usual`. If these are many or too large, the patch of a mutation gets those of `other` instead,
    /// provided that they are shorter.
    pub fn shorter_of(
        &mut self,
        usual: impl FnOnce(&mut Patch) -> Result<(), TooLarge>,
        other: impl FnOnce(&mut Patch) -> Result<(), TooLarge>,
    ) -> Result<(), TooLarge> {
        let length = self.json.len();
        let operations = self.operations;
        let result = usual(self);
        let Some(bytes_max) = self.bytes_max else { return result };
        if result.is_ok() && self.operations - operations <= FEW_OPERATIONS {
            return result;
        }

        // A lower limit stops `other` as soon as it has lost.
        if result.is_ok() {
            self.bytes_max = Some(self.json.len() - 1);
        }
        let usual_json = self.json.split_off(length);
        let usual_operations = std::mem::replace(&mut self.operations, operations);
        let usual_omitted = std::mem::take(&mut self.omitted);
        let is_shorter = other(self).is_ok();
        self.bytes_max = Some(bytes_max);
        if is_shorter {
            return Ok(());
        }
        self.json.truncate(length);
        self.json.extend(usual_json);
        self.operations = usual_operations;
        self.omitted = usual_omitted;
        result
    }

    /// Adds a `keep` with the items that `after` has from `before`, and then an `add` for each other item.
    fn keep<V: Diff>(&mut self, start: usize, before: &[&V], after: &[&V], behind: usize) -> Result<(), TooLarge> {
        let text_of = |item: &V| {
            let mut text = Vec::new();
            item.append_json(&mut text);
            text
        };
        let mut positions: BTreeMap<Vec<u8>, VecDeque<usize>> = BTreeMap::new();
        for (position, item) in (start..).zip(before) {
            positions.entry(text_of(item)).or_default().push_back(position);
        }

        let mut runs = Vec::new();
        let mut added = Vec::new();
        extend_runs(&mut runs, 0, start);
        for (index, item) in (start..).zip(after) {
            match positions.get_mut(&text_of(item)).and_then(VecDeque::pop_front) {
                Some(position) => extend_runs(&mut runs, position + usize::from(bugs::is(Bug::KeepIsOffByOne)), 1),
                None => added.push((index, *item)),
            }
        }
        extend_runs(&mut runs, start + before.len(), behind);

        self.begin("keep");
        self.json.extend_from_slice(b",\"runs\":");
        serde_json::to_writer(&mut self.json, &runs).expect("it writes to memory");
        self.end()?;
        added.into_iter().try_for_each(|(index, item)| self.add(&index.to_string(), item))
    }

    /// Runs `work` with the path extended by `name`.
    pub fn at(&mut self, name: &str, work: impl FnOnce(&mut Patch) -> Result<(), TooLarge>) -> Result<(), TooLarge> {
        let length = self.path.len();
        self.path.push('/');
        if name.contains(['~', '/']) {
            self.path.push_str(&name.replace('~', "~0").replace('/', "~1"));
        } else {
            self.path.push_str(name);
        }
        let done = work(self);
        self.path.truncate(length);
        done
    }

    /// Replaces the value at the current path, unless it is unchanged.
    pub fn replace<V: Diff>(&mut self, before: &V, after: &V) -> Result<(), TooLarge> {
        if before.has_same_json(after) { Ok(()) } else { self.replace_by(after) }
    }

    /// Replaces the value at the current path.
    pub fn replace_by<V: Diff>(&mut self, value: &V) -> Result<(), TooLarge> {
        self.push("replace", Some(value), None)
    }

    /// Adds a key at the end of an object, or inserts an item.
    pub fn add<V: Diff>(&mut self, name: &str, value: &V) -> Result<(), TooLarge> {
        self.at(name, |patch| patch.push("add", Some(value), None))
    }

    /// Removes a key or an item.
    pub fn remove(&mut self, name: &str) -> Result<(), TooLarge> {
        self.at(name, |patch| patch.push("remove", None::<&Value>, None))
    }

    /// Adds the operations that turn the array slice `before` into `after`. Both slices start at array index `start`.
    pub fn items<V: Diff>(&mut self, start: usize, before: &[&V], after: &[&V]) -> Result<(), TooLarge> {
        let is_same = |(one, other): &(&&V, &&V)| one.has_same_json(other);
        let head = before.iter().zip(after).take_while(is_same).count();
        let before = &before[head..];
        let after = &after[head..];
        let tail = before.iter().rev().zip(after.iter().rev()).take_while(is_same).count();
        let mut before = &before[..before.len() - tail];
        let mut after = &after[..after.len() - tail];
        let mut index = start + head;
        let mut changed_in_place: u32 = 0;
        while !before.is_empty() || !after.is_empty() {
            let (removed, added) = match (before.first(), after.first()) {
                (Some(old), Some(new)) if old.has_same_json(new) => (1, 1),
                (Some(old), Some(new)) => {
                    let searches = changed_in_place < MISSES_MAX || changed_in_place.is_power_of_two();
                    if searches && let Some(shift) = shift(before, after) {
                        changed_in_place = 0;
                        shift
                    } else {
                        changed_in_place += 1;
                        self.at(&index.to_string(), |patch| old.diff(new, patch))?;
                        (1, 1)
                    }
                }
                _ => (before.len(), after.len()),
            };
            if added == 0 {
                (0..removed).try_for_each(|_| self.remove(&index.to_string()))?;
            } else if removed == 0 {
                (index..).zip(&after[..added]).try_for_each(|(index, item)| self.add(&index.to_string(), *item))?;
            }
            before = &before[removed..];
            after = &after[added..];
            index += added;
        }
        Ok(())
    }

    /// Adds the operations that turn the object entries `before` into `after`. If their common keys differ in order,
    /// replaces the object with `whole`, the complete new object. The patch of a mutation must stay small, so it removes and
    /// adds only the keys that have moved.
    pub fn entries<V: Diff>(&mut self, before: &[(&str, &V)], after: &[(&str, &V)], whole: &V) -> Result<(), TooLarge> {
        if before.iter().map(|(name, _)| name).eq(after.iter().map(|(name, _)| name)) {
            let mut pairs = before.iter().zip(after);
            return pairs.try_for_each(|((name, old), (_, new))| self.at(name, |patch| old.diff(new, patch)));
        }
        let [mut old, new]: [BTreeMap<&str, &V>; 2] = [before, after].map(|entries| entries.iter().copied().collect());
        let kept = before.iter().map(|(name, _)| name).filter(|name| new.contains_key(*name));
        if !kept.eq(after.iter().map(|(name, _)| name).filter(|name| old.contains_key(*name))) {
            if self.bytes_max.is_none() {
                return self.replace_by(whole);
            }
            let mut unpassed = before.iter().map(|(name, _)| *name);
            let mut passed: BTreeSet<&str> = BTreeSet::new();
            for (name, _) in after {
                if passed.contains(name) {
                    old.remove(name);
                } else if old.contains_key(name) {
                    passed.extend(unpassed.by_ref().take_while(|known| known != name));
                }
            }
        }
        let is_kept = |name: &str| old.contains_key(name) && new.contains_key(name);
        before.iter().filter(|(name, _)| !is_kept(name)).try_for_each(|(name, _)| self.remove(name))?;
        // In reverse, so that the key named by `before` already exists.
        let mut next = None;
        for (name, value) in after.iter().rev() {
            // JavaScript sorts these in front of all other keys.
            let is_index = is_array_index(name);
            self.at(name, |patch| match old.get(name) {
                Some(old) => old.diff(value, patch),
                None => patch.push("add", Some(*value), next.filter(|_| !is_index)),
            })?;
            if !is_index {
                next = Some(*name);
            }
        }
        Ok(())
    }

    fn push<V: Diff>(&mut self, op: &str, value: Option<&V>, before: Option<&str>) -> Result<(), TooLarge> {
        self.begin(op);
        if let Some(value) = value {
            self.json.extend_from_slice(b",\"value\":");
            let start = self.json.len();
            let bytes_max = self.bytes_max.unwrap_or(PATCH_BYTES_MAX);
            if value.append_json_within(&mut self.json, bytes_max).is_err() {
                self.omitted = bytes_max.saturating_sub(start);
                self.json.truncate(start);
                self.json.extend_from_slice(b"null");
                return self.end().and(Err(TooLarge));
            }
        }
        if let Some(before) = before {
            self.json.extend_from_slice(b",\"before\":");
            quote(&mut self.json, before);
        }
        self.end()
    }

    /// Writes the start of an operation at the current path.
    fn begin(&mut self, op: &str) {
        self.json.extend_from_slice(if self.is_empty() { b"{\"op\":" } else { b",{\"op\":" });
        quote(&mut self.json, op);
        self.json.extend_from_slice(b",\"path\":");
        quote(&mut self.json, &self.path);
    }

    /// Writes the end of an operation, and checks the limits.
    fn end(&mut self) -> Result<(), TooLarge> {
        self.json.push(b'}');
        self.operations += 1;
        let fits = match self.bytes_max {
            Some(bytes_max) => self.json.len() <= bytes_max,
            None => self.operations <= OPERATIONS_MAX && self.json.len() <= PATCH_BYTES_MAX,
        };
        if fits { Ok(()) } else { Err(TooLarge) }
    }
}

/// Appends `count` positions from `from` on to the runs of a `keep`.
fn extend_runs(runs: &mut Vec<usize>, from: usize, count: usize) {
    match runs.as_mut_slice() {
        _ if count == 0 => {}
        [.., last, length] if *last + *length == from => *length += count,
        _ => runs.extend([from, count]),
    }
}

fn quote(json: &mut Vec<u8>, text: &str) {
    serde_json::to_writer(json, text).expect("it writes to memory");
}

/// Detects a few items removed from or inserted at the start of `before`, and returns `(removed, added)`. Only one of
/// the counts is nonzero.
fn shift<V: Diff>(before: &[&V], after: &[&V]) -> Option<(usize, usize)> {
    // Two items must match: in an array of flags, one would match by chance.
    let matches =
        |&(removed, added): &(usize, usize)| match (before.get(removed..removed + 2), after.get(added..added + 2)) {
            (Some(old), Some(new)) => old.iter().zip(new).all(|(old, new)| old.has_same_json(new)),
            _ => false,
        };
    if matches(&(1, 1)) {
        return None;
    }
    (1..=RUN_MAX).flat_map(|run| [(run, 0), (0, run)]).find(matches)
}

/// Returns whether JavaScript treats a key as an array index.
fn is_array_index(name: &str) -> bool {
    name.parse::<u32>().is_ok_and(|index| index < u32::MAX && index.to_string() == name)
}

impl Diff for &str {
    fn diff(&self, after: &Self, patch: &mut Patch) -> Result<(), TooLarge> {
        if self == after {
            Ok(())
        } else if let (Some(old), Some(new)) = (items(self), items(after)) {
            patch.items(0, &Vec::from_iter(&old), &Vec::from_iter(&new))
        } else if let (Some(old), Some(new)) = (entries(self), entries(after)) {
            let [old, new] = [&old, &new].map(|all| Vec::from_iter(all.iter().map(|(name, text)| (&**name, text))));
            patch.entries(&old, &new, after)
        } else {
            patch.replace(self, after)
        }
    }

    fn has_same_json(&self, other: &Self) -> bool {
        self == other
    }

    fn append_json(&self, json: &mut Vec<u8>) {
        json.extend_from_slice(self.as_bytes());
    }
}

impl Diff for Value {
    fn diff(&self, after: &Value, patch: &mut Patch) -> Result<(), TooLarge> {
        match (self, after) {
            (Value::Array(old), Value::Array(new)) => patch.items(0, &Vec::from_iter(old), &Vec::from_iter(new)),
            (Value::Object(old), Value::Object(new)) => {
                let [old, new] = [old, new].map(|map| Vec::from_iter(map.iter().map(|(name, value)| (&**name, value))));
                patch.entries(&old, &new, after)
            }
            _ => patch.replace(self, after),
        }
    }

    fn has_same_json(&self, other: &Value) -> bool {
        match (self, other) {
            (Value::Array(one), Value::Array(other)) => {
                one.len() == other.len() && one.iter().zip(other).all(|(one, other)| one.has_same_json(other))
            }
            (Value::Object(one), Value::Object(other)) => {
                let mut entries = one.iter().zip(other);
                one.len() == other.len()
                    && entries.all(|((name, one), (named, other))| name == named && one.has_same_json(other))
            }
            _ => self == other,
        }
    }

    fn append_json(&self, json: &mut Vec<u8>) {
        serde_json::to_writer(json, self).expect("it writes to memory");
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn between(before: &Value, after: &Value) -> Value {
        let patch = patch_between(before, after).expect("it is small");
        serde_json::from_slice(&patch).expect("it is JSON")
    }

    #[test]
    fn a_patch_contains_only_the_changes() {
        let long: Vec<u32> = (0..1000).collect();
        let changed = |change: fn(&mut Vec<u32>)| {
            let mut other = long.clone();
            change(&mut other);
            json!(other)
        };
        for (before, after, patch) in [
            (json!(1), json!(1), json!([])),
            (json!({"a": [1, {"b": null}]}), json!({"a": [1, {"b": null}]}), json!([])),
            (json!(1), json!("1"), json!([{"op": "replace", "path": "", "value": "1"}])),
            (json!({"a": 1}), json!([1]), json!([{"op": "replace", "path": "", "value": [1]}])),
            (
                json!({"a/b~c": {"": 1}}),
                json!({"a/b~c": {"": null}}),
                json!([{"op": "replace", "path": "/a~1b~0c/", "value": null}]),
            ),
            (
                json!(long),
                changed(|list| {
                    list.remove(0);
                }),
                json!([{"op": "remove", "path": "/0"}]),
            ),
            (json!(long), changed(|list| list[500] = 7), json!([{"op": "replace", "path": "/500", "value": 7}])),
            (json!(long), changed(|list| list.insert(3, 7)), json!([{"op": "add", "path": "/3", "value": 7}])),
            (json!(long), changed(|list| list.push(7)), json!([{"op": "add", "path": "/1000", "value": 7}])),
            (
                json!(long),
                changed(|list| {
                    list.remove(0);
                    list.push(7);
                }),
                json!([{"op": "remove", "path": "/0"}, {"op": "add", "path": "/999", "value": 7}]),
            ),
            (
                json!(long),
                changed(|list| list.truncate(998)),
                json!([{"op": "remove", "path": "/998"}, {"op": "remove", "path": "/998"}]),
            ),
            (
                json!({"a": 1, "c": 3, "d": 4}),
                json!({"a": 1, "b": 2, "d": 5, "e": 6}),
                json!([
                    {"op": "remove", "path": "/c"},
                    {"op": "add", "path": "/e", "value": 6},
                    {"op": "replace", "path": "/d", "value": 5},
                    {"op": "add", "path": "/b", "value": 2, "before": "d"},
                ]),
            ),
            (
                json!({"a": 1}),
                json!({"a": 1, "b": 2, "10": 3, "07": 4}),
                json!([
                    {"op": "add", "path": "/07", "value": 4},
                    {"op": "add", "path": "/10", "value": 3},
                    {"op": "add", "path": "/b", "value": 2, "before": "07"},
                ]),
            ),
            // Key order is part of a state, because JavaScript can observe it.
            (
                json!({"a": 1, "b": 2}),
                json!({"b": 2, "a": 1}),
                json!([{"op": "replace", "path": "", "value": {"b": 2, "a": 1}}]),
            ),
            (
                json!([{"a": 1, "b": 2}]),
                json!([{"b": 2, "a": 1}]),
                json!([{"op": "replace", "path": "/0", "value": {"b": 2, "a": 1}}]),
            ),
        ] {
            assert_eq!(between(&before, &after).to_string(), patch.to_string(), "{before} {after}");
        }
    }

    #[test]
    fn changed_rows_are_compared_a_bounded_number_of_times() {
        struct Row<'a>(u32, &'a std::cell::Cell<usize>);
        impl Diff for Row<'_> {
            fn diff(&self, after: &Self, patch: &mut Patch) -> Result<(), TooLarge> {
                patch.replace_by(after)
            }
            fn has_same_json(&self, other: &Self) -> bool {
                self.1.set(self.1.get() + 1);
                self.0 == other.0
            }
            fn append_json(&self, json: &mut Vec<u8>) {
                json.extend_from_slice(self.0.to_string().as_bytes());
            }
        }
        let comparisons = std::cell::Cell::new(0);
        let [before, after] = [0, 1].map(|value| Vec::from_iter((0..5_000).map(|_| Row(value, &comparisons))));
        let mut patch = Patch::of_mutation(Vec::new(), usize::MAX);
        patch.items(0, &Vec::from_iter(&before), &Vec::from_iter(&after)).unwrap();
        assert!(comparisons.get() < 2 * before.len(), "{comparisons:?}");
    }

    #[test]
    fn a_large_change_produces_no_patch() {
        let list = |add: usize| json!((0..OPERATIONS_MAX + 1).map(|n| n + add).collect::<Vec<_>>());
        assert!(patch_between(&list(0), &list(5_000)).is_none());
        assert!(patch_between(&json!([]), &json!(["x".repeat(PATCH_BYTES_MAX)])).is_none());
    }
}
