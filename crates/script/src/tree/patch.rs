//! Applies the patch of a mutation to a tree. [`conflux_core::json_patch`] describes the format.

use std::borrow::Cow;
use std::collections::BTreeMap;

use conflux_core::bugs::{self, Bug};
use serde::de::DeserializeSeed;
use serde::{Deserialize, Deserializer};

use super::json::Trees;
use super::{Name, ObjectBuilder, Tree};
use crate::base::json::{DEPTH_MAX, JsonWalk};

/// The reason that a patch cannot be applied. The tree may then have some of its changes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PatchError {
    #[error("its patch cannot be read: {0}")]
    Unreadable(#[from] serde_json::Error),
    #[error("there is no place for the operation at {path:?}")]
    Unfit { path: String },
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Verb {
    Add,
    Remove,
    Replace,
    Keep,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Operation<'a> {
    op: Verb,
    #[serde(borrow)]
    path: Cow<'a, str>,
    #[serde(default, deserialize_with = "read_value")]
    value: Tree,
    before: Option<String>,
    #[serde(default)]
    runs: Vec<usize>,
}

fn read_value<'de, D: Deserializer<'de>>(input: D) -> Result<Tree, D::Error> {
    JsonWalk { maker: &mut Trees, levels: DEPTH_MAX }.deserialize(input)
}

/// The keys that were added in front of others in one object, each under the key that it precedes.
pub(super) type Insertions = BTreeMap<Vec<u8>, Vec<u8>>;

impl Tree {
    /// Applies a patch, which is a JSON array of operations.
    pub(crate) fn apply_patch(&mut self, patch: &str) -> Result<(), PatchError> {
        let mut input = serde_json::Deserializer::from_str(patch);
        input.disable_recursion_limit();
        let operations = Vec::<Operation<'_>>::deserialize(&mut input)?;
        input.end()?;

        // An insertion rebuilds its object, so each object gets all of its insertions at the end.
        let mut insertions: BTreeMap<String, Insertions> = BTreeMap::new();
        for Operation { op, path, value, before, runs } in operations {
            let unfit = || PatchError::Unfit { path: path.to_string() };
            match op {
                Verb::Replace => self.at_pointer(&path, |old| *old = value).ok_or_else(unfit)?,
                Verb::Keep => self.at_pointer(&path, |list| list.keep(&runs)).flatten().ok_or_else(unfit)?,
                Verb::Add | Verb::Remove => {
                    let (parent, key) = path.rsplit_once('/').ok_or_else(unfit)?;
                    let key = unescaped(key);
                    let added = matches!(op, Verb::Add).then_some(value);
                    self.at_pointer(parent, |parent| parent.add_or_remove(&key, added)).flatten().ok_or_else(unfit)?;
                    if let Some(before) = before.filter(|_| !bugs::is(Bug::PatchLosesKeyOrder)) {
                        insertions.entry(parent.into()).or_default().insert(before.into(), key.as_bytes().into());
                    }
                }
            }
        }
        for (path, insertions) in insertions {
            self.at_pointer(&path, |object| object.move_keys(&insertions))
                .flatten()
                .ok_or(PatchError::Unfit { path })?;
        }
        Ok(())
    }

    /// Changes the value at a JSON pointer in place. Returns `None` if there is none.
    pub(super) fn at_pointer<R>(&mut self, pointer: &str, change: impl FnOnce(&mut Tree) -> R) -> Option<R> {
        if pointer.is_empty() {
            return Some(change(self));
        }
        let steps = pointer.strip_prefix('/')?;
        let (key, rest) = steps.split_at(steps.find('/').unwrap_or(steps.len()));
        let inside = |inner: &mut Tree| inner.at_pointer(rest, change);
        match self.is_list() {
            true => self.change_item(key.parse().ok()?, inside)?,
            false => self.change(Name::new(unescaped(key).as_bytes()), inside)?,
        }
    }

    /// Adds a key or an item that does not exist, or without a value removes one that does.
    pub(super) fn add_or_remove(&mut self, key: &str, added: Option<Tree>) -> Option<()> {
        if self.is_list() {
            let at: usize = key.parse().ok()?;
            match added {
                Some(item) if at <= self.len() => self.replace_items(at..at, vec![item]),
                None if at < self.len() => self.replace_items(at..at + 1, Vec::new()),
                _ => return None,
            }
            return Some(());
        }
        let name = Name::new(key.as_bytes());
        match (added, self.get(name).is_some()) {
            (Some(value), false) if self.is_object() => self.put(name, value),
            (None, true) => self.remove(name),
            _ => return None,
        }
        Some(())
    }

    /// Replaces a list by runs of its items. It never grows.
    fn keep(&mut self, runs: &[usize]) -> Option<()> {
        let (runs, []) = runs.as_chunks::<2>() else { return None };
        let length = self.is_list().then(|| self.len())?;
        let mut kept_length = 0;
        for &[from, count] in runs {
            if from.checked_add(count)? > length || kept_length + count > length {
                return None;
            }
            kept_length += count;
        }

        // The runs at both ends keep their storage, so that a change in one part of a long list costs only that part.
        let (head, runs) = match runs {
            [[0, count], rest @ ..] => (*count, rest),
            _ => (0, runs),
        };
        let (tail, runs) = match runs {
            [rest @ .., [from, count]] if from + count == length && *from >= head => (*from, rest),
            _ => (length, runs),
        };
        let kept = runs.iter().flat_map(|&[from, count]| self.items_in(from..from + count)).cloned().collect();
        self.replace_items(head..tail, kept);
        Some(())
    }

    /// Moves keys of an object in front of others.
    pub(super) fn move_keys(&mut self, insertions: &Insertions) -> Option<()> {
        let moved = std::collections::BTreeSet::from_iter(insertions.values().map(Vec::as_slice));
        let mut keys = Vec::with_capacity(self.len());
        self.each_property(|name, _| {
            if moved.contains(name.text()) {
                return;
            }
            // The limit ends a cycle, which only a damaged patch can have.
            let in_front = std::iter::successors(Some(name.text()), |key| insertions.get(*key).map(Vec::as_slice));
            let start = keys.len();
            keys.extend(in_front.take((self.len() + 1).saturating_sub(start)));
            keys[start..].reverse();
        });
        let mut object = ObjectBuilder::with_capacity(keys.len());
        for key in &keys {
            object.add(key, self.get(Name::new(key))?.clone());
        }
        let object = object.build();
        (self.is_object() && object.len() == self.len()).then(|| *self = object)
    }
}

/// Returns the key that one step of a JSON pointer names.
pub(super) fn unescaped(step: &str) -> Cow<'_, str> {
    if step.contains('~') { step.replace("~1", "/").replace("~0", "~").into() } else { step.into() }
}
