//! The *weight* of a tree estimates the memory that it takes once no part is shared, as after it is read from a snapshot.
//!
//! A tree can have one part many times, so a small call can make a value that no node could write. Each object and list therefore
//! keeps its weight up to date, and a limit on it is checked in constant time. `json-rules.js` defines the weight for both hosts.

use super::{Name, Tree, Weight};
use crate::base::rules::VALUE_WEIGHT;

impl Weight {
    /// Returns the weight of an object or a list whose properties or items have the given weights.
    pub(super) fn of_parts(parts: impl Iterator<Item = u64>) -> Weight {
        Weight::new(parts.fold(VALUE_WEIGHT, u64::wrapping_add))
    }

    /// Returns the weight that a property adds to its object.
    pub(super) fn of_property(name: Name<'_>, value: &Tree) -> u64 {
        name.text().len() as u64 + value.weight()
    }

    // The arithmetic wraps, because the log of an earlier release can build a state of any weight.
    fn new(weight: u64) -> Weight {
        let [low @ .., _] = weight.to_le_bytes();
        Weight(low)
    }

    #[inline]
    fn get(self) -> u64 {
        let mut bytes = [0; 8];
        bytes[..7].copy_from_slice(&self.0);
        u64::from_le_bytes(bytes)
    }

    #[inline]
    pub(super) fn exchange(&mut self, removed: u64, added: u64) {
        if removed != added {
            *self = Weight::new(self.get().wrapping_sub(removed).wrapping_add(added));
        }
    }

    /// Runs `change` on one of the parts that this weight includes.
    #[inline]
    pub(super) fn follow<R>(&mut self, part: &mut Tree, change: impl FnOnce(&mut Tree) -> R) -> R {
        let before = part.weight();
        let result = change(part);
        self.exchange(before, part.weight());
        result
    }
}

impl Tree {
    /// Returns [`VALUE_WEIGHT`] for each value in the tree, plus the bytes of all strings and keys. A shared part counts for each
    /// of its occurrences.
    #[inline]
    pub(crate) fn weight(&self) -> u64 {
        match self {
            Tree::Null | Tree::Bool(_) | Tree::Number(_) => VALUE_WEIGHT,
            Tree::Short(length, _) => VALUE_WEIGHT + u64::from(*length),
            Tree::Text(text) => VALUE_WEIGHT + text.slice.len() as u64,
            Tree::Record(_, weight) | Tree::Map(_, weight) | Tree::Row(_, weight) => weight.get(),
            Tree::Vector(rope) => rope.weight().wrapping_add(VALUE_WEIGHT),
        }
    }
}
