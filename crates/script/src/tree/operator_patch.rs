//! Applies the JSON patch (RFC 6902) of an operator's edit.
//!
//! A person writes such a patch, so it has all operations of the standard, and each error says how to correct it. An undo needs
//! more fields: `version`, `digest` and `absent` in a `test`, `before` in an `add`, and `json` in place of `value`.

use std::collections::BTreeMap;

use conflux_core::Digest;
use conflux_core::json_patch::Diff;
use conflux_core::mutation::SCHEDULE;
use conflux_core::text::shortened;

use super::json::read;
use super::keys::array_index;
use super::patch::{Insertions, unescaped};
use super::{Name, Tree};
use crate::base::rules::{DEPTH_MAX, Growth};

/// The limit of a patch's operations. It is above the number that an undo can have.
const OPERATIONS_MAX: usize = 4096;

/// An error shows this many characters of a path or a value.
const SHOWN_CHARS: usize = 200;

const UNDO_ADVICE: &str = "Unless the edit is already undone, correct the value with a new edit";

/// The reason why a patch is not applied.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PatchRefusal {
    #[error(r#"the patch must be a list of operations, as in [{{"op": "replace", "path": "/name", "value": "Anna"}}]"#)]
    NotAList,
    #[error("the patch has {0} operations, and may have {OPERATIONS_MAX}: divide it into several edits")]
    TooLong(usize),
    #[error("operation {number} of the patch {problem}")]
    Operation { number: usize, problem: OperationError },
    #[error(
        "the undo would erase later work: the value at {path:?} has changed since the edit, and is now {found}. {UNDO_ADVICE}"
    )]
    UndoOfChanged { path: String, found: String },
    #[error("the undo would erase later work: the value at {0:?} has been removed since the edit. {UNDO_ADVICE}")]
    UndoOfRemoved(String),
    #[error(
        "the undo no longer fits: an upgrade has brought the state to version {0} since the edit. Correct the value with a new edit"
    )]
    UndoOfMigrated(u32),
    #[error("the state must stay an object")]
    NotAnObject,
    #[error("the new state has the key {SCHEDULE:?}: leave it out, and the timers, effects and jobs stay as they are")]
    HasSchedule,
}

impl PatchRefusal {
    /// Describes a failed operation. Nobody has written the operations of an undo, so their numbers would mean nothing.
    fn of_operation(patch: &Tree, number: usize, problem: OperationError) -> PatchRefusal {
        let is_undo = patch.item(0).is_some_and(|first| first.field("version").is_some());
        match problem {
            OperationError::Differs { path, found } if is_undo => PatchRefusal::UndoOfChanged { path, found },
            OperationError::Missing(path) if is_undo => PatchRefusal::UndoOfRemoved(path),
            OperationError::OtherVersion(version) if is_undo => PatchRefusal::UndoOfMigrated(version),
            problem => PatchRefusal::Operation { number, problem },
        }
    }
}

/// The reason why one operation fails. Its text follows the operation's name.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OperationError {
    #[error("needs an `op`: one of add, remove, replace, move, copy and test")]
    NoVerb,
    #[error("needs a `value`")]
    NoValue,
    #[error("needs the text of a JSON value as `json`")]
    NoJson,
    #[error(
        "expects another version of the state, which an upgrade has brought to version {0}: look at the present state, and write \
         a new patch"
    )]
    OtherVersion(u32),
    #[error(r#"needs a JSON pointer as `{0}`, such as "/items/0/name". In a key, write ~0 for ~, and ~1 for /"#)]
    NoPointer(&'static str),
    #[error("names /{SCHEDULE}, which has the timers, effects and jobs: change those with `conflux pending`")]
    Schedule,
    #[error("finds no value at {0:?}: look at the present state, and write a new patch")]
    Missing(String),
    #[error(
        "cannot add a value at {0:?}: name a key of an existing object, or in a list a position up to its length, or -"
    )]
    NoPlace(String),
    #[error(
        "expects another value at {path:?}, which now has {found}: look at the present state, and write a new patch"
    )]
    Differs { path: String, found: String },
    #[error("cannot remove the whole state: remove its keys")]
    RemovesState,
    #[error("moves a value into itself: copy it instead")]
    IntoItself,
    #[error("would nest the state more than {DEPTH_MAX} levels deep: store a flatter value")]
    TooDeep,
    #[error("copies, moves or tests too much of the state: divide the patch into several edits")]
    TooMuchWork,
}

impl Tree {
    /// Returns a room's state, which must lack its schedule, after an operator's patch. `version` is that of its kind.
    pub(crate) fn edited(&self, patch: &Tree, version: u32) -> Result<Tree, PatchRefusal> {
        if !patch.is_list() {
            return Err(PatchRefusal::NotAList);
        }
        if patch.len() > OPERATIONS_MAX {
            return Err(PatchRefusal::TooLong(patch.len()));
        }
        let work_left = self.weight().saturating_mul(2).saturating_add(Growth::Call.max(0));
        let mut patcher = Patcher { state: self.clone(), version, work_left, insertions: BTreeMap::new() };
        for (number, operation) in (1..).zip(patch.items()) {
            patcher.apply(operation).map_err(|problem| PatchRefusal::of_operation(patch, number, problem))?;
        }
        let state = patcher.finish();
        if !state.is_object() {
            return Err(PatchRefusal::NotAnObject);
        }
        if state.schedule().is_some() {
            return Err(PatchRefusal::HasSchedule);
        }
        Ok(state)
    }

    /// Returns the value at a JSON pointer.
    pub(super) fn pointed(&self, pointer: &str) -> Option<&Tree> {
        pointer.split('/').skip(1).try_fold(self, Tree::child)
    }

    /// Returns the value that one step of a JSON pointer names.
    pub(super) fn child(&self, step: &str) -> Option<&Tree> {
        if self.is_list() { self.item(position(step)?) } else { self.field(&unescaped(step)) }
    }

    /// Returns whether two values are equal for a `test`, which ignores the order of keys.
    pub(super) fn passes_for(&self, expected: &Tree) -> bool {
        if self.weight() != expected.weight() || self.len() != expected.len() {
            return false;
        }
        if self.is_list() && expected.is_list() {
            return self.items().zip(expected.items()).all(|(own, other)| own.passes_for(other));
        }
        if self.is_object() && expected.is_object() {
            let mut is_equal = true;
            expected.each_property(|name, other| {
                is_equal = is_equal && self.get(name).is_some_and(|own| own.passes_for(other));
            });
            return is_equal;
        }
        self.has_same_json(expected)
    }

    /// Returns the `digest` by which a `test` names this value.
    pub(super) fn test_digest(&self) -> String {
        Digest::of_bytes(&self.to_json()).to_string()
    }
}

/// A state to which the operations of a patch are being applied.
struct Patcher {
    state: Tree,
    version: u32,
    /// The weight that the remaining operations may place or hash. A few copies of the state into itself would otherwise make
    /// a value that no machine can visit.
    work_left: u64,
    /// The keys that belong in front of others, by the pointer of their object.
    insertions: BTreeMap<String, Insertions>,
}

impl Patcher {
    fn apply(&mut self, operation: &Tree) -> Result<(), OperationError> {
        let path = || pointer(operation, "path");
        let value = || value_of(operation);
        match operation.field("op").and_then(Tree::as_str) {
            Some("add") => self.add(path()?, value()?, operation.field("before").and_then(Tree::as_text)),
            Some("remove") => self.remove(path()?),
            Some("replace") => self.replace(path()?, value()?),
            Some("move") => self.move_value(pointer(operation, "from")?, path()?),
            Some("copy") => {
                let copied = self.existing(pointer(operation, "from")?)?;
                self.add(path()?, copied, None)
            }
            Some("test") => self.test(path()?, operation),
            _ => Err(OperationError::NoVerb),
        }
    }

    fn finish(mut self) -> Tree {
        for (path, insertions) in &self.insertions {
            // If the following key no longer exists, the added keys stay at the end.
            let _ = self.state.at_pointer(path, |object| object.move_keys(insertions));
        }
        self.state
    }

    fn add(&mut self, path: &str, value: Tree, before: Option<&[u8]>) -> Result<(), OperationError> {
        let Some((parent_path, step)) = path.rsplit_once('/') else { return self.replace(path, value) };
        self.admit(path, &value)?;
        let no_place = || OperationError::NoPlace(shown(path));
        let parent = self.state.pointed(parent_path).ok_or_else(no_place)?;
        if parent.is_list() {
            let at = if step == "-" { Some(parent.len()) } else { position(step) };
            let at = at.filter(|at| *at <= parent.len()).ok_or_else(no_place)?;
            let insert = |list: &mut Tree| list.replace_items(at..at, vec![value]);
            return self.state.at_pointer(parent_path, insert).ok_or_else(no_place);
        }
        if !parent.is_object() {
            return Err(no_place());
        }
        let key = unescaped(step);
        if let Some(before) = before {
            self.insertions.entry(parent_path.into()).or_default().insert(before.to_vec(), key.as_bytes().to_vec());
        }
        let put = |object: &mut Tree| object.put(Name::new(key.as_bytes()), value);
        self.state.at_pointer(parent_path, put).ok_or_else(no_place)
    }

    fn remove(&mut self, path: &str) -> Result<(), OperationError> {
        let (parent_path, step) = path.rsplit_once('/').ok_or(OperationError::RemovesState)?;
        self.existing(path)?;
        let removed = self.state.at_pointer(parent_path, |parent| parent.add_or_remove(&unescaped(step), None));
        removed.flatten().ok_or_else(|| missing(path))
    }

    fn replace(&mut self, path: &str, value: Tree) -> Result<(), OperationError> {
        self.existing(path)?;
        self.admit(path, &value)?;
        self.state.at_pointer(path, |old| *old = value).ok_or_else(|| missing(path))
    }

    fn move_value(&mut self, from: &str, path: &str) -> Result<(), OperationError> {
        let moved = self.existing(from)?;
        if path == from {
            return Ok(());
        }
        if path.strip_prefix(from).is_some_and(|rest| rest.starts_with('/')) {
            return Err(OperationError::IntoItself);
        }
        self.remove(from)?;
        self.add(path, moved, None)
    }

    fn test(&mut self, path: &str, operation: &Tree) -> Result<(), OperationError> {
        if let Some(version) = operation.field("version") {
            if !version.has_same_json(&Tree::number(f64::from(self.version))) {
                return Err(OperationError::OtherVersion(self.version));
            }
            // The version may be all that is tested.
            if ["value", "json", "digest", "absent"].iter().all(|name| operation.field(name).is_none()) {
                return Ok(());
            }
        }
        if matches!(operation.field("absent"), Some(Tree::Bool(true))) {
            return self.test_absence(path);
        }
        let found = self.existing(path)?;
        let is_equal = match (value_of(operation), operation.field("digest").and_then(Tree::as_str)) {
            (Err(OperationError::NoValue), Some(digest)) => {
                self.spend(&found)?;
                found.test_digest() == digest
            }
            (expected, _) => found.passes_for(&expected?),
        };
        if is_equal { Ok(()) } else { Err(differs(path, &found)) }
    }

    /// Tests that an existing object lacks a key.
    fn test_absence(&self, path: &str) -> Result<(), OperationError> {
        if let Some(found) = self.state.pointed(path) {
            return Err(differs(path, found));
        }
        let parent_path = path.rsplit_once('/').map_or("", |(parent_path, _)| parent_path);
        let parent = self.existing(parent_path)?;
        if parent.is_object() { Ok(()) } else { Err(differs(parent_path, &parent)) }
    }

    fn existing(&self, path: &str) -> Result<Tree, OperationError> {
        self.state.pointed(path).cloned().ok_or_else(|| missing(path))
    }

    /// Checks the limits for a value that is about to be placed at `path`.
    fn admit(&mut self, path: &str, value: &Tree) -> Result<(), OperationError> {
        self.spend(value)?;
        let levels = DEPTH_MAX.saturating_sub(path.matches('/').count());
        if value.is_deeper_than(levels, &mut |_| false) { Err(OperationError::TooDeep) } else { Ok(()) }
    }

    fn spend(&mut self, value: &Tree) -> Result<(), OperationError> {
        self.work_left = self.work_left.checked_sub(value.weight()).ok_or(OperationError::TooMuchWork)?;
        Ok(())
    }
}

/// Returns the value of an operation, which has it either as `value` or as the text `json`.
fn value_of(operation: &Tree) -> Result<Tree, OperationError> {
    if let Some(value) = operation.field("value") {
        return Ok(value.clone());
    }
    let json = operation.field("json").ok_or(OperationError::NoValue)?;
    json.as_str().and_then(|json| read(json).ok()).ok_or(OperationError::NoJson)
}

/// Returns the JSON pointer in one field of an operation.
fn pointer<'a>(operation: &'a Tree, field: &'static str) -> Result<&'a str, OperationError> {
    let pointer = operation.field(field).and_then(Tree::as_str).ok_or(OperationError::NoPointer(field))?;
    let has_valid_escapes = pointer.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']));
    if !has_valid_escapes || !(pointer.is_empty() || pointer.starts_with('/')) {
        return Err(OperationError::NoPointer(field));
    }
    // That key has no character with an escape, so it has only one spelling.
    if pointer.split('/').nth(1) == Some(SCHEDULE) {
        return Err(OperationError::Schedule);
    }
    Ok(pointer)
}

/// Parses a position in a list, which has no sign and no leading zero.
fn position(step: &str) -> Option<usize> {
    usize::try_from(array_index(step.as_bytes())?).ok()
}

fn shown(text: &str) -> String {
    shortened(text, SHOWN_CHARS)
}

fn missing(path: &str) -> OperationError {
    OperationError::Missing(shown(path))
}

fn differs(path: &str, found: &Tree) -> OperationError {
    let mut json = Vec::new();
    let found = match found.append_text_within(&mut json, SHOWN_CHARS) {
        Ok(()) => String::from_utf8_lossy(&json).into_owned(),
        Err(_) => "a long value".to_owned(),
    };
    OperationError::Differs { path: shown(path), found }
}
