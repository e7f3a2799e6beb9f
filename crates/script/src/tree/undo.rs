//! Computes the patch that undoes an edit. Its tests come first, and fail if it could erase later work.
//!
//! A key names the same entry at any time, so in objects it is enough to test the values that the edit has left. A position does
//! not, because items shift. In a list, the test therefore covers a whole item that differs from all others, or else the whole list.

use std::collections::{BTreeMap, BTreeSet};

use conflux_core::json_patch::patch_between;

use super::json::read;
use super::{Name, ObjectBuilder, Tree};
use crate::base::json::long_number_in;

/// The size limit of an undo. The rest of a result is for the edit's reason.
pub(crate) const UNDO_BYTES_MAX: usize = 56 << 10;

/// A test names a longer value by its digest.
const TESTED_BYTES_MAX: usize = 256;

/// If more items of a list have changed, the whole list is tested, because each item must be compared with all others.
const TESTED_ITEMS_MAX: usize = 16;

/// A deeper value is written as text, because the levels of the undo around it could exceed the limit of a call.
const VALUE_DEPTH_MAX: usize = 64;

/// Returns the patch that turns the state `after` an edit into that `before` it, or `None` if that patch is too large.
/// `version` is that of the room's kind.
pub(crate) fn undo_patch(before: &Tree, after: &Tree, version: u32) -> Option<Tree> {
    let inverse = patch_between(after, before).filter(|json| json.len() <= UNDO_BYTES_MAX)?;
    let inverse = read(std::str::from_utf8(&inverse).ok()?).ok()?;
    let tests = tested_paths(&inverse, after)?.into_iter().map(|path| test_of(path, after));
    let operations = [test_of_version(version)].into_iter().chain(tests).chain(inverse.items().cloned());
    let undo = Tree::list(operations.map(fit_for_call));
    (undo.text_length() <= UNDO_BYTES_MAX).then_some(undo)
}

/// Returns the operation that fails after a migration, which has not converted the old values.
fn test_of_version(version: u32) -> Tree {
    let mut test = new_test("");
    test.add(b"version", Tree::number(f64::from(version)));
    test.build()
}

/// Replaces the `value` of an operation by its `json`, if the arguments of a call could not have that value.
fn fit_for_call(mut operation: Tree) -> Tree {
    let Some(value) = operation.field("value") else { return operation };
    let json = value.to_json();
    let has_long_number = long_number_in(&String::from_utf8_lossy(&json)).is_some();
    if has_long_number || value.is_deeper_than(VALUE_DEPTH_MAX, &mut |_| false) {
        operation.remove(Name::new(b"value"));
        operation.put(Name::new(b"json"), Tree::text(&json));
    }
    operation
}

/// The changes that a patch makes inside one list.
#[derive(Default)]
struct ListChanges<'a> {
    /// The pointers of the items that change.
    items: BTreeSet<&'a str>,
    /// Whether items are added or removed.
    has_shifts: bool,
}

/// Returns the pointers of the values that `inverse` relies on in the state `after`.
fn tested_paths<'a>(inverse: &'a Tree, after: &Tree) -> Option<BTreeSet<&'a str>> {
    let mut paths = BTreeSet::new();
    let mut lists: BTreeMap<&str, ListChanges<'_>> = BTreeMap::new();
    for operation in inverse.items() {
        let path = operation.field("path")?.as_str()?;
        let Some((list, item)) = outermost_list(after, path) else {
            paths.insert(path);
            continue;
        };
        let changes = lists.entry(list).or_default();
        changes.has_shifts |= item == path && operation.field("op")?.as_str()? != "replace";
        changes.items.insert(item);
    }
    for (path, ListChanges { items, has_shifts }) in lists {
        let list = after.pointed(path)?;
        let is_known = |item: &&str| after.pointed(item).is_some_and(|item| is_distinct(item, list));
        if !has_shifts && items.len() <= TESTED_ITEMS_MAX && items.iter().all(is_known) {
            paths.extend(items);
        } else {
            paths.insert(path);
        }
    }
    Some(paths)
}

/// Returns the pointers of the first list that `path` enters, and of its item.
fn outermost_list<'a>(state: &Tree, path: &'a str) -> Option<(&'a str, &'a str)> {
    let mut value = state;
    let mut start = 0;
    for step in path.split('/').skip(1) {
        let end = start + 1 + step.len();
        if value.is_list() {
            return Some((&path[..start], &path[..end]));
        }
        value = value.child(step)?;
        start = end;
    }
    None
}

/// Returns whether an item can be recognized by its content. A number or a text cannot, because later calls may well add an
/// equal one.
fn is_distinct(item: &Tree, list: &Tree) -> bool {
    item.is_object() && list.items().filter(|other| other.passes_for(item)).nth(1).is_none()
}

/// Returns the operation that tests whether `path` is still as in the state `after`.
fn test_of(path: &str, after: &Tree) -> Tree {
    let mut test = new_test(path);
    match after.pointed(path) {
        None => test.add(b"absent", Tree::Bool(true)),
        Some(value) if value.append_text_within(&mut Vec::new(), TESTED_BYTES_MAX).is_ok() => {
            test.add(b"value", value.clone());
        }
        Some(value) => test.add(b"digest", Tree::text(value.test_digest().as_bytes())),
    }
    test.build()
}

fn new_test(path: &str) -> ObjectBuilder {
    let mut test = ObjectBuilder::with_capacity(3);
    test.add(b"op", Tree::text(b"test"));
    test.add(b"path", Tree::text(path.as_bytes()));
    test
}
