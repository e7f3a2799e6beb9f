//! List operations on trees. A short list is a slice, and a long one is a persistent vector.

use imbl::Vector;
use triomphe::{Arc, ThinArc};

use super::Tree;

/// Maximum number of items in a `Row`. A vector allocates space for 64 items at once.
const ROW_MAX: usize = 32;

/// Up to this many items are pushed onto a vector one by one, which is faster than joining two vectors.
const FEW: usize = 64;

impl Tree {
    pub(crate) fn list(items: impl IntoIterator<Item = Tree>) -> Tree {
        let mut items = items.into_iter();
        let row: Vec<_> = items.by_ref().take(ROW_MAX + 1).collect();
        match row.len() {
            ..=ROW_MAX => Tree::Row(ThinArc::from_header_and_iter((), row.into_iter())),
            _ => Tree::Vector(Arc::new(row.into_iter().chain(items).collect())),
        }
    }

    pub(crate) fn is_list(&self) -> bool {
        matches!(self, Tree::Row(_) | Tree::Vector(_))
    }

    /// Iterates over the items of a list. Empty for other values.
    pub(crate) fn items(&self) -> ListItems<'_> {
        match self {
            Tree::Row(row) => ListItems::Row(row.slice.iter()),
            Tree::Vector(vector) => ListItems::Vector(vector.iter()),
            _ => ListItems::Row([].iter()),
        }
    }

    pub(crate) fn item(&self, nth: usize) -> Option<&Tree> {
        match self {
            Tree::Row(row) => row.slice.get(nth),
            Tree::Vector(vector) => vector.get(nth),
            _ => None,
        }
    }

    /// Changes an item in place. Returns `None` if the item does not exist.
    pub(crate) fn change_item<R>(&mut self, nth: usize, change: impl FnOnce(&mut Tree) -> R) -> Option<R> {
        match self {
            Tree::Row(row) if nth < row.slice.len() => {
                if ThinArc::strong_count(row) != 1 {
                    *row = ThinArc::from_header_and_iter((), row.slice.iter().cloned());
                }
                row.with_arc_mut(|row| {
                    let row = Arc::get_mut(row).expect("it was copied if it was shared");
                    Some(change(&mut row.slice_mut()[nth]))
                })
            }
            Tree::Vector(vector) if nth < vector.len() => Arc::make_mut(vector).get_mut(nth).map(change),
            _ => None,
        }
    }

    pub(crate) fn push(&mut self, item: Tree) {
        match self {
            Tree::Vector(vector) => Arc::make_mut(vector).push_back(item),
            _ => *self = Tree::list(self.items().cloned().chain([item])),
        }
    }

    pub(crate) fn splice(&mut self, at: usize, removed: usize, items: Tree) {
        if self.len() + items.len() <= ROW_MAX {
            let head = self.items().take(at);
            let tail = self.items().skip(at + removed);
            *self = Tree::list(head.chain(items.items()).chain(tail).cloned());
            return;
        }
        let behind = self.len() - at - removed;
        let mut vector = std::mem::take(self).into_vector();
        if behind + items.len() <= FEW {
            let tail = vector.split_off(at);
            vector.extend(items.items().chain(tail.iter().skip(removed)).cloned());
        } else if at + items.len() <= FEW {
            let tail = vector.split_off(at + removed);
            let head = std::mem::replace(&mut vector, tail);
            let ahead: Vec<_> = head.iter().take(at).chain(items.items()).cloned().collect();
            for item in ahead.into_iter().rev() {
                vector.push_front(item);
            }
        } else {
            let tail = vector.split_off(at).split_off(removed);
            vector.append(items.into_vector());
            vector.append(tail);
        }
        *self = Tree::Vector(Arc::new(vector));
    }

    /// Returns the items `from..to` as a new list.
    pub(crate) fn part(&self, from: usize, to: usize) -> Tree {
        match self {
            Tree::Vector(vector) if to - from > ROW_MAX => {
                Tree::Vector(Arc::new(Vector::clone(vector).slice(from..to)))
            }
            _ => Tree::list((from..to).filter_map(|nth| self.item(nth)).cloned()),
        }
    }

    fn into_vector(self) -> Vector<Tree> {
        match self {
            Tree::Vector(vector) => Arc::unwrap_or_clone(vector),
            _ => self.items().cloned().collect(),
        }
    }
}

/// An iterator over the items of a list.
pub(crate) enum ListItems<'a> {
    Row(std::slice::Iter<'a, Tree>),
    Vector(imbl::vector::Iter<'a, Tree, imbl::shared_ptr::DefaultSharedPtr>),
}

impl<'a> Iterator for ListItems<'a> {
    type Item = &'a Tree;

    fn next(&mut self) -> Option<&'a Tree> {
        match self {
            ListItems::Row(items) => items.next(),
            ListItems::Vector(items) => items.next(),
        }
    }
}
