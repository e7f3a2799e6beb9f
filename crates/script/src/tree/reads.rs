//! The parts of a tree that a function has read. As long as a later tree has the same parts, the function would return the
//! same result for it.

use conflux_core::json_patch::Diff;

use super::{Name, Tree};

/// The key of a value in its parent.
pub(crate) enum ChildKey {
    Root,
    Item(usize),
    /// A string with the name of a property.
    Property(Tree),
}

/// The result of one read.
pub(crate) enum Fact {
    Missing,
    Exists,
    /// The whole value. Objects and lists are compared by identity.
    Is(Tree),
    /// The value is an object. The next `parts` reads, each with its own parts, are in it.
    Object {
        parts: usize,
    },
    /// Like `Object`, for a list. It has `length` if that was read.
    List {
        parts: usize,
        length: Option<usize>,
    },
}

/// The reads of one run, in depth-first order.
#[derive(Default)]
pub(crate) struct ReadSet(pub(crate) Vec<(ChildKey, Fact)>);

impl ReadSet {
    /// Returns whether every read would find the same in `tree`.
    pub(crate) fn holds_for(&self, tree: &Tree) -> bool {
        next_holds(&mut self.0.iter(), tree)
    }
}

fn next_holds(reads: &mut std::slice::Iter<'_, (ChildKey, Fact)>, parent: &Tree) -> bool {
    let Some((step, fact)) = reads.next() else { return false };
    let found = match step {
        ChildKey::Root => Some(parent),
        ChildKey::Item(nth) => parent.item(*nth),
        ChildKey::Property(name) => parent.get(Name::new(name.as_text().unwrap_or_default())),
    };
    let Some(found) = found else { return matches!(fact, Fact::Missing) };
    let (has_form, parts) = match *fact {
        Fact::Missing => return false,
        Fact::Exists => return true,
        Fact::Is(ref seen) if seen.is_object() || seen.is_list() => return seen.is_same(found),
        Fact::Is(ref seen) => return seen.has_same_json(found),
        Fact::Object { parts } => (found.is_object(), parts),
        Fact::List { parts, length } => (found.is_list() && length.is_none_or(|length| length == found.len()), parts),
    };
    has_form && (0..parts).all(|_| next_holds(reads, found))
}
