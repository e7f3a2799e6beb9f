//! List operations on trees. A short list is a slice, and a long one is a [`Rope`].

use std::ops::Range;

use triomphe::{Arc, ThinArc};

use super::Tree;
use super::rope::{RopeItems, SharedRun};
use super::{Rope, Weight};

/// Maximum number of items in a `Row`.
const ROW_MAX: usize = 32;

/// The items of two versions of a list that lie between the storage that both share.
pub(super) struct UnsharedRun {
    pub(super) old: Range<usize>,
    pub(super) new: Range<usize>,
}

impl Tree {
    pub(crate) fn list(items: impl IntoIterator<Item = Tree>) -> Tree {
        let items = Vec::from_iter(items);
        if items.len() > ROW_MAX {
            return Tree::Vector(Arc::new(Rope::new(items)));
        }
        let weight = Weight::of_parts(items.iter().map(Tree::weight));
        Tree::Row(ThinArc::from_header_and_iter((), items.into_iter()), weight)
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self, Tree::Row(..) | Tree::Vector(_))
    }

    /// Iterates over the items of a list. Empty for other values.
    pub(crate) fn items(&self) -> RopeItems<'_> {
        self.items_from(0)
    }

    /// Iterates over some items of a list. Panics if the range begins behind its end.
    pub(super) fn items_in(&self, range: Range<usize>) -> impl Iterator<Item = &Tree> {
        self.items_from(range.start).take(range.len())
    }

    fn items_from(&self, start: usize) -> RopeItems<'_> {
        match self {
            Tree::Row(row, _) => RopeItems::of_slice(&row.slice[start..]),
            Tree::Vector(rope) => rope.items_from(start),
            _ => RopeItems::of_slice(&[]),
        }
    }

    pub(crate) fn item(&self, nth: usize) -> Option<&Tree> {
        match self {
            Tree::Row(row, _) => row.slice.get(nth),
            Tree::Vector(rope) => rope.get(nth),
            _ => None,
        }
    }

    /// Changes an item in place. Returns `None` if the item does not exist.
    pub(crate) fn change_item<R>(&mut self, nth: usize, change: impl FnOnce(&mut Tree) -> R) -> Option<R> {
        match self {
            Tree::Row(row, weight) if nth < row.slice.len() => {
                if ThinArc::strong_count(row) != 1 {
                    *row = ThinArc::from_header_and_iter((), row.slice.iter().cloned());
                }
                row.with_arc_mut(|row| {
                    let row = Arc::get_mut(row).expect("it was copied if it was shared");
                    Some(weight.follow(&mut row.slice_mut()[nth], change))
                })
            }
            Tree::Vector(rope) if nth < rope.len() => Some(Arc::make_mut(rope).change(nth, change)),
            _ => None,
        }
    }

    pub(crate) fn push(&mut self, item: Tree) {
        self.replace_items(self.len()..self.len(), vec![item]);
    }

    /// Replaces `removed` items from the index `at` on by those of the list `items`.
    pub(crate) fn splice(&mut self, at: usize, removed: usize, items: Tree) {
        if items.len() <= ROW_MAX {
            return self.replace_items(at..at + removed, items.items().cloned().collect());
        }
        let [head, middle, tail] = [&self.part(0, at), &items, &self.part(at + removed, self.len())].map(Tree::to_rope);
        *self = Tree::Vector(Arc::new(head.followed_by(middle).followed_by(tail)));
    }

    fn to_rope(&self) -> Rope {
        match self {
            Tree::Vector(rope) => Rope::clone(rope),
            _ => Rope::new(self.items().cloned().collect()),
        }
    }

    pub(super) fn replace_items(&mut self, range: Range<usize>, added: Vec<Tree>) {
        match self {
            Tree::Vector(rope) => Arc::make_mut(rope).splice(range, added),
            _ => {
                let head = self.items_in(0..range.start).cloned();
                let tail = self.items_from(range.end).cloned();
                *self = Tree::list(head.chain(added).chain(tail));
            }
        }
    }

    /// Returns the items `from..to` as a new list.
    pub(crate) fn part(&self, from: usize, to: usize) -> Tree {
        let to = to.min(self.len());
        let from = from.min(to);
        if to - from <= ROW_MAX {
            return Tree::list(self.items_in(from..to).cloned());
        }
        let mut part = self.clone();
        part.replace_items(to..self.len(), Vec::new());
        part.replace_items(0..from, Vec::new());
        part
    }

    /// Returns the parts of this list and of `after` that may differ, in order. The items between them are the same in both.
    pub(super) fn unshared_runs(&self, after: &Tree) -> Vec<UnsharedRun> {
        let shared = match (self, after) {
            (Tree::Vector(old), Tree::Vector(new)) => old.shared_runs(new),
            _ => Vec::new(),
        };
        let end = SharedRun { starts: [self.len(), after.len()], length: 0 };
        let mut runs = Vec::new();
        let mut passed = [0, 0];
        for SharedRun { starts, length } in shared.into_iter().chain([end]) {
            if starts != passed {
                runs.push(UnsharedRun { old: passed[0]..starts[0], new: passed[1]..starts[1] });
            }
            passed = starts.map(|start| start + length);
        }
        runs
    }

    /// Like [`unshared_runs`](Self::unshared_runs), but each run except the last has equally many items in both lists.
    pub(super) fn aligned_runs(&self, after: &Tree) -> Vec<UnsharedRun> {
        let mut runs = Vec::<UnsharedRun>::new();
        for run in self.unshared_runs(after) {
            match runs.last_mut() {
                Some(last) if last.old.len() != last.new.len() => {
                    last.old.end = run.old.end;
                    last.new.end = run.new.end;
                }
                _ => runs.push(run),
            }
        }
        runs
    }
}
