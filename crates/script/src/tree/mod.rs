//! States as persistent trees. Cloning takes constant time, and clones share their unchanged parts.
//!
//! Unshared parts are changed in place. An object takes little more memory than its JSON: objects with the same keys
//! share them ([`keys`]), and a value takes 16 bytes.

mod awake_rooms;
mod diff;
mod edit;
mod entries;
mod json;
mod keys;
mod list;
mod map;
mod measure;
pub(crate) mod operator_patch;
pub(crate) mod patch;
pub(crate) mod reads;
mod rope;
mod schedule;
mod slots;
pub(crate) mod undo;
mod weight;

use conflux_core::json_patch::Diff;
use smallvec::SmallVec;
use triomphe::{Arc, ThinArc};

pub(crate) use awake_rooms::RoomTrees;
pub(crate) use edit::Edit;
pub(crate) use json::{push_number, push_quoted, read};
pub(crate) use keys::Name;

use map::Map;
use slots::Slots;

/// A JSON value.
#[derive(Clone, Default)]
pub(crate) enum Tree {
    #[default]
    Null,
    Bool(bool),
    /// A number that is finite and never -0.
    Number(f64),
    /// A short string stored inline: its length and bytes.
    Short(u8, [u8; SHORT_MAX]),
    Text(ThinArc<(), u8>),
    /// A small object, with its properties in JavaScript's order.
    Record(Slots<Tree>, Weight),
    /// A large object.
    Map(Arc<Map<Tree>>, Weight),
    /// A short list.
    Row(ThinArc<(), Tree>, Weight),
    /// A long list.
    Vector(Arc<Rope>),
}

/// A long list, or a part of one. `rope.rs` has its operations.
#[derive(Clone)]
pub(crate) struct Rope {
    node: RopeNode,
    length: usize,
    /// The sum of the items' weights.
    weight: u64,
}

#[derive(Clone)]
enum RopeNode {
    Leaf(Arc<Vec<Tree>>),
    /// The children are never empty, and have equal heights.
    Branch(Arc<Vec<Rope>>),
}

/// The weight of an object or a short list. Its seven bytes fit beside the tag of a [`Tree`], so it takes no memory.
#[derive(Clone, Copy)]
pub(crate) struct Weight([u8; 7]);

/// Maximum length of an inline string, in bytes.
const SHORT_MAX: usize = 14;
/// Maximum number of properties in a `Record`.
const RECORD_MAX: usize = 16;

impl Tree {
    pub(crate) fn text(text: &[u8]) -> Tree {
        match text.len() {
            length @ ..=SHORT_MAX => {
                let mut bytes = [0; SHORT_MAX];
                bytes[..length].copy_from_slice(text);
                #[expect(clippy::cast_possible_truncation, reason = "it is 14 at most")]
                Tree::Short(length as u8, bytes)
            }
            _ => Tree::Text(ThinArc::from_header_and_slice((), text)),
        }
    }

    /// Creates a number, which must be finite. Turns -0 into 0.
    pub(crate) fn number(number: f64) -> Tree {
        debug_assert!(number.is_finite(), "JSON has no {number}");
        // -0 becomes 0.
        Tree::Number(number + 0.0)
    }

    /// Returns the bytes of a string.
    pub(crate) fn as_text(&self) -> Option<&[u8]> {
        match self {
            Tree::Short(length, bytes) => Some(&bytes[..usize::from(*length)]),
            Tree::Text(text) => Some(&text.slice),
            _ => None,
        }
    }

    pub(crate) fn is_object(&self) -> bool {
        matches!(self, Tree::Record(..) | Tree::Map(..))
    }

    /// Returns the number of properties or items.
    pub(crate) fn len(&self) -> usize {
        match self {
            Tree::Record(slots, _) => slots.values().len(),
            Tree::Map(map, _) => map.len(),
            Tree::Row(row, _) => row.slice.len(),
            Tree::Vector(rope) => rope.len(),
            _ => 0,
        }
    }

    pub(crate) fn get(&self, name: Name<'_>) -> Option<&Tree> {
        match self {
            Tree::Record(slots, _) => slots.get(name),
            Tree::Map(map, _) => map.get(name),
            _ => None,
        }
    }

    /// Changes a property's value in place. Returns `None` if the property does not exist.
    pub(crate) fn change<R>(&mut self, name: Name<'_>, change: impl FnOnce(&mut Tree) -> R) -> Option<R> {
        match self {
            Tree::Record(slots, weight) => {
                let nth = slots.keys().position(name)?;
                Some(slots.change(nth, |value| weight.follow(value, change)))
            }
            Tree::Map(map, weight) if map.get(name).is_some() => {
                Arc::make_mut(map).change(name, |value| weight.follow(value, change))
            }
            _ => None,
        }
    }

    /// Sets a property of an object. A new property goes last, unless its name is an array index.
    pub(crate) fn put(&mut self, name: Name<'_>, value: Tree) {
        let mut value = Some(value);
        if self.change(name, |old| *old = value.take().unwrap_or_default()).is_some() {
            return;
        }
        let value = value.unwrap_or_default();
        let (Tree::Record(_, weight) | Tree::Map(_, weight)) = self else {
            unreachable!("only an object has properties")
        };
        weight.exchange(0, Weight::of_property(name, &value));
        let weight = *weight;
        match self {
            Tree::Record(slots, _) if slots.values().len() < RECORD_MAX => {
                let keys = slots.keys().clone();
                let smaller =
                    |index| keys.iter().take_while(|(name, _)| name.index().is_some_and(|its| its < index)).count();
                let nth = name.index().map_or(keys.len(), smaller);
                let mut names: Vec<_> = keys.iter().collect();
                names.insert(nth, (name, 0));
                *slots = slots.resized(keys::shape(&names), nth, Some(value));
            }
            Tree::Record(slots, _) => {
                let keys = slots.keys().clone();
                let values = slots.take();
                let names = keys.iter().map(|(name, _)| name).chain([name]);
                *self = Tree::Map(Arc::new(Map::new(names.zip(values.into_iter().chain([value])).collect())), weight);
            }
            Tree::Map(map, _) => Arc::make_mut(map).add(name, value),
            _ => {}
        }
    }

    /// Adds the properties of `other` that neither `self` nor `known` has. Does nothing unless `self` and `other`
    /// are objects.
    pub(crate) fn complete(&mut self, other: &Tree, known: Option<&Tree>) {
        if self.is_object() {
            let is_known = |name| known.is_some_and(|known| known.is_object() && known.get(name).is_some());
            other.each_property(|name, value| {
                if self.get(name).is_none() && !is_known(name) {
                    self.put(name, value.clone());
                }
            });
        }
    }

    /// Returns whether `self` equals `other`, or is an object that has all properties of `other` with the same
    /// values.
    pub(crate) fn extends(&self, other: &Tree) -> bool {
        if !(self.is_object() && other.is_object()) {
            return self.has_same_json(other);
        }
        let mut has_all = true;
        other.each_property(|name, value| {
            has_all = has_all && self.get(name).is_some_and(|own| own.has_same_json(value))
        });
        has_all
    }

    pub(crate) fn remove(&mut self, name: Name<'_>) {
        let Some(removed) = self.get(name).map(|value| Weight::of_property(name, value)) else { return };
        match self {
            Tree::Record(slots, weight) => {
                weight.exchange(removed, 0);
                let keys = slots.keys().clone();
                let Some(at) = keys.position(name) else { return };
                let mut names: Vec<_> = keys.iter().collect();
                names.remove(at);
                *slots = slots.resized(keys::shape(&names), at, None);
            }
            Tree::Map(map, weight) => {
                weight.exchange(removed, 0);
                Arc::make_mut(map).remove(name);
            }
            _ => {}
        }
    }

    /// Visits the properties of an object in JavaScript's order.
    pub(crate) fn each_property<'a>(&'a self, mut see: impl FnMut(Name<'a>, &'a Tree)) {
        match self {
            Tree::Record(slots, _) => {
                for ((name, _), value) in slots.keys().iter().zip(slots.values()) {
                    see(name, value);
                }
            }
            Tree::Map(map, _) => map.each(Tree::len, see),
            _ => {}
        }
    }

    /// Returns whether both are the same object or list in memory.
    pub(crate) fn is_same(&self, other: &Tree) -> bool {
        match (self, other) {
            (Tree::Record(a, _), Tree::Record(b, _)) => a.is_same(b),
            (Tree::Map(a, _), Tree::Map(b, _)) => Arc::ptr_eq(a, b),
            (Tree::Row(a, _), Tree::Row(b, _)) => a.heap_ptr() == b.heap_ptr(),
            (Tree::Vector(a), Tree::Vector(b)) => Arc::ptr_eq(a, b),
            _ => false,
        }
    }

    /// Returns whether the tree nests more than `levels` deep. Calls `is_enough` with the length of each object and
    /// list, and returns `true` early if it does. A shared part is visited once for each occurrence.
    pub(crate) fn is_deeper_than(&self, levels: usize, is_enough: &mut dyn FnMut(usize) -> bool) -> bool {
        if !self.is_object() && !self.is_list() {
            return false;
        }
        if levels == 0 || is_enough(self.len()) {
            return true;
        }
        let mut is_deeper = |inner: &Tree| inner.is_deeper_than(levels - 1, is_enough);
        match self {
            Tree::Record(slots, _) => slots.values().iter().any(is_deeper),
            Tree::Map(map, _) => map.any(&mut is_deeper),
            Tree::Row(..) | Tree::Vector(_) => self.items().any(is_deeper),
            _ => false,
        }
    }
}

/// Collects the properties of a new object.
#[derive(Default)]
pub(crate) struct ObjectBuilder {
    /// The end offset of each name in `names`, and its value.
    values: Vec<(usize, Tree)>,
    names: Vec<u8>,
}

impl ObjectBuilder {
    pub(crate) fn with_capacity(properties: usize) -> ObjectBuilder {
        ObjectBuilder { values: Vec::with_capacity(properties), names: Vec::with_capacity(properties * 8) }
    }

    /// Adds a property. A duplicate name keeps the first position and the last value.
    pub(crate) fn add(&mut self, name: &[u8], value: Tree) {
        self.begin(name);
        self.finish(value);
    }

    /// Adds the name of a property; its value comes next.
    fn begin(&mut self, name: &[u8]) {
        self.names.extend_from_slice(name);
    }

    fn finish(&mut self, value: Tree) {
        self.values.push((self.names.len(), value));
    }

    pub(crate) fn build(self) -> Tree {
        let ObjectBuilder { values, names } = self;
        let mut properties: Vec<(Name<'_>, Tree)> = Vec::with_capacity(values.len());
        let mut start = 0;
        for (end, value) in values {
            properties.push((Name::new(&names[start..end]), value));
            start = end;
        }
        if properties.len() > RECORD_MAX {
            let count = properties.len();
            let mut weight = weight_of(&properties);
            let map = Map::new(properties);
            // Some names were duplicates.
            if map.len() < count {
                let mut parts = Vec::with_capacity(map.len());
                map.each(Tree::len, |name, value| parts.push(Weight::of_property(name, value)));
                weight = Weight::of_parts(parts.into_iter());
            }
            return Tree::Map(Arc::new(map), weight);
        }
        unite(&mut properties);
        let weight = weight_of(&properties);
        if properties.iter().any(|(name, _)| name.index().is_some()) {
            properties.sort_by_key(|(name, _)| name.index().map_or(1 << 32, u64::from));
        }
        let names: SmallVec<_, RECORD_MAX> = properties.iter().map(|(name, _)| (*name, 0)).collect();
        Tree::Record(Slots::new(keys::shape(&names), properties.into_iter().map(|(_, value)| value)), weight)
    }
}

fn weight_of(properties: &[(Name<'_>, Tree)]) -> Weight {
    Weight::of_parts(properties.iter().map(|(name, value)| Weight::of_property(*name, value)))
}

/// Merges duplicate names. Takes quadratic time, so it is only for small objects.
fn unite(properties: &mut Vec<(Name<'_>, Tree)>) {
    let mut nth = 0;
    while nth < properties.len() {
        let (before, rest) = properties.split_at_mut(nth);
        match before.iter_mut().find(|(name, _)| *name == rest[0].0) {
            Some((_, value)) => {
                *value = std::mem::take(&mut rest[0].1);
                properties.remove(nth);
            }
            None => nth += 1,
        }
    }
}

#[cfg(test)]
mod tests;
