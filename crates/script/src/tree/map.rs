//! Large objects, stored as trees ordered by the hashes of the property names.
//!
//! Finding or changing a value takes one descent. Each name is stored with its insertion order, which is needed
//! only to iterate over all properties.

#[cfg(test)]
mod inspect;

use std::collections::BTreeSet;

use smallvec::SmallVec;
use triomphe::Arc;

use super::keys::{Name, PackedNames};
use super::slots::Slots;

/// Maximum number of properties in a leaf. Leaves of a newly built map have slightly fewer.
const LEAF_MAX: usize = 16;
const LEAF_INITIAL: usize = 14;
const BRANCH_MAX: usize = 16;
/// Space for the one extra child that a branch holds just before it is split.
const BRANCH_ROOM: usize = 17;

#[derive(Clone)]
pub(crate) struct Map<V> {
    root: MapNode<V>,
    length: usize,
    /// The sequence number for the next added property, which records insertion order.
    next: u32,
}

/// A node of a map's tree.
#[derive(Clone)]
enum MapNode<V> {
    /// Properties, sorted by the hash of their names.
    Leaf(Slots<V>),
    Branch(Arc<Branch<V>>),
}

#[derive(Clone)]
struct Branch<V> {
    /// The lowest possible hash in each child except the first.
    least: SmallVec<u32, BRANCH_ROOM>,
    nodes: SmallVec<MapNode<V>, BRANCH_ROOM>,
}

/// A property with its sort key for iteration.
struct Placed<'a, V> {
    place: u64,
    name: Name<'a>,
    value: &'a V,
}

/// Number of properties that are prefetched together.
const AT_ONCE: usize = 64;

impl<V: Clone + Default> Map<V> {
    /// Builds a map from properties in order. A duplicate name keeps the first position and the last value.
    pub(super) fn new(properties: Vec<(Name<'_>, V)>) -> Map<V> {
        let next = u32::try_from(properties.len()).expect("an object has fewer properties");
        let mut sorted: Vec<_> = properties.into_iter().zip(0..).collect();
        sorted.sort_by_key(|((name, _), order)| (name.hash, name.text, *order));
        sorted.dedup_by(|((again, last), _), ((name, value), _)| {
            let is_double = again == name;
            if is_double {
                *value = std::mem::take(last);
            }
            is_double
        });
        let length = sorted.len();
        let mut nodes = Vec::with_capacity(length / LEAF_INITIAL + 1);
        let mut rest = sorted.into_iter().peekable();
        while let Some(((first, _), _)) = rest.peek() {
            let least = first.hash;
            let mut names = Vec::with_capacity(LEAF_INITIAL);
            let mut values = Vec::with_capacity(LEAF_INITIAL);
            let mut last = least;
            // Names with the same hash stay in one leaf.
            while let Some(((name, value), order)) =
                rest.next_if(|((name, _), _)| names.len() < LEAF_INITIAL || name.hash == last)
            {
                last = name.hash;
                names.push((name, order));
                values.push(value);
            }
            nodes.push((least, MapNode::Leaf(Slots::new(PackedNames::new(&names), values))));
        }
        while nodes.len() > 1 {
            let mut above = Vec::with_capacity(nodes.len() / BRANCH_MAX + 1);
            let mut rest = nodes.into_iter();
            while let Some((least, first)) = rest.next() {
                let mut branch = Branch { least: SmallVec::new(), nodes: SmallVec::from_iter([first]) };
                for (least, node) in rest.by_ref().take(BRANCH_MAX - 1) {
                    branch.least.push(least);
                    branch.nodes.push(node);
                }
                above.push((least, MapNode::Branch(Arc::new(branch))));
            }
            nodes = above;
        }
        let empty = || MapNode::Leaf(Slots::new(PackedNames::new(&[]), []));
        let root = nodes.pop().map_or_else(empty, |(_, node)| node);
        Map { root, length, next }
    }

    pub(super) fn len(&self) -> usize {
        self.length
    }

    pub(super) fn get(&self, name: Name<'_>) -> Option<&V> {
        let mut node = &self.root;
        loop {
            match node {
                MapNode::Leaf(slots) => return slots.get(name),
                MapNode::Branch(branch) => node = &branch.nodes[branch.way(name)],
            }
        }
    }

    /// Changes a property's value in place. Returns `None` if the property does not exist.
    pub(super) fn change<R>(&mut self, name: Name<'_>, change: impl FnOnce(&mut V) -> R) -> Option<R> {
        let mut node = &mut self.root;
        loop {
            match node {
                MapNode::Leaf(slots) => {
                    let nth = slots.keys().position(name)?;
                    return Some(slots.change(nth, change));
                }
                MapNode::Branch(branch) => {
                    let way = branch.way(name);
                    node = &mut Arc::make_mut(branch).nodes[way];
                }
            }
        }
    }

    /// Appends a property, which must not exist yet.
    pub(super) fn add(&mut self, name: Name<'_>, value: V) {
        if self.next == u32::MAX {
            // The insertion counter is exhausted, so renumber the properties.
            let all = self.clone();
            let mut properties = Vec::with_capacity(all.len());
            all.each(|_| 0, |name, value| properties.push((name, value.clone())));
            *self = Map::new(properties);
        }
        if let Some((least, node)) = self.root.add(name, self.next, value) {
            let first = std::mem::replace(&mut self.root, node.clone());
            self.root = MapNode::Branch(Arc::new(Branch {
                least: SmallVec::from_iter([least]),
                nodes: SmallVec::from_iter([first, node]),
            }));
        }
        self.length += 1;
        self.next += 1;
    }

    pub(super) fn remove(&mut self, name: Name<'_>) -> Option<V> {
        let removed = self.root.remove(name)?;
        self.length -= 1;
        if let MapNode::Branch(branch) = &self.root
            && let [only] = &branch.nodes[..]
        {
            self.root = only.clone();
        }
        Some(removed)
    }

    /// Visits all properties in JavaScript's order: array indexes ascending, then the others in insertion order.
    /// `touch` should read a little of a value, to prefetch it.
    pub(super) fn each<'a>(&'a self, touch: impl Fn(&V) -> usize, mut see: impl FnMut(Name<'a>, &'a V)) {
        let mut all = Vec::with_capacity(self.length);
        self.root.collect(&mut all);
        all.sort_unstable_by_key(|placed| placed.place);
        for some in all.chunks(AT_ONCE) {
            // Consecutive properties are far apart in memory. Touching each one first lets the processor overlap
            // the loads, which makes serializing a large object twice as fast.
            let touched = some
                .iter()
                .map(|placed| touch(placed.value) + placed.name.text.first().map_or(0, |byte| usize::from(*byte)));
            std::hint::black_box(touched.sum::<usize>());
            for placed in some.iter() {
                see(placed.name, placed.value);
            }
        }
    }

    /// Returns the properties that may differ in `after`, skipping the nodes that both maps share. Returns `None` if
    /// `after` cannot be reached by only changing, removing and appending properties, as when keys were reordered.
    pub(super) fn changes<'a>(&'a self, after: &'a Map<V>) -> Option<Vec<(Name<'a>, MapChange<'a, V>)>> {
        let mut changes = Vec::new();
        let mut appended = Vec::new();
        self.each_unshared(after, |name, old, new| match (old, new) {
            (Some(old), Some(new)) if old.0 == new.0 => changes.push((name, MapChange::Kept(old.1, new.1))),
            _ => {
                changes.extend(old.map(|_| (name, MapChange::Removed)));
                appended.extend(new.map(|(order, value)| (order, name, value)));
            }
        });
        changes.sort_unstable_by_key(|(name, _)| name.text);
        appended.sort_unstable_by_key(|(order, ..)| *order);
        if appended.first().is_some_and(|(order, ..)| *order < self.next) {
            return None;
        }
        changes.extend(appended.into_iter().map(|(_, name, value)| (name, MapChange::Appended(value))));
        Some(changes)
    }

    /// Visits the names outside the nodes that both maps share, each with its order and value in `self` and in `after`.
    pub(super) fn each_unshared<'a>(
        &'a self,
        after: &'a Map<V>,
        mut see: impl FnMut(Name<'a>, Option<(u32, &'a V)>, Option<(u32, &'a V)>),
    ) {
        let key = |name: &Name<'a>| (name.hash, name.text);
        let [mut old, mut new] = unshared([&self.root, &after.root]).map(|leaves| {
            let sorted = leaves.into_iter().flat_map(move |slots| {
                let own = slots.keys().iter().zip(slots.values());
                let mut own = Vec::from_iter(own.map(|((name, order), value)| (name, (order, value))));
                // The leaves are in the order of their hashes, but names with equal hashes are in any order.
                own.sort_unstable_by_key(|(name, _)| key(name));
                own
            });
            sorted.peekable()
        });
        loop {
            let order = match (old.peek(), new.peek()) {
                (Some(old), Some(new)) => key(&old.0).cmp(&key(&new.0)),
                (old, new) => old.is_none().cmp(&new.is_none()),
            };
            let old = old.next_if(|_| order.is_le());
            let new = new.next_if(|_| order.is_ge());
            let Some((name, _)) = old.or(new) else { return };
            see(name, old.map(|it| it.1), new.map(|it| it.1));
        }
    }

    /// Returns whether any value matches, visiting them in no particular order.
    pub(super) fn any(&self, is_it: &mut impl FnMut(&V) -> bool) -> bool {
        self.root.any(is_it)
    }
}

/// The change of one property between two maps.
pub(super) enum MapChange<'a, V> {
    /// The property has the same position. Its values may be equal.
    Kept(&'a V, &'a V),
    Removed,
    Appended(&'a V),
}

/// Returns the leaves of each of two trees that the other tree does not share.
fn unshared<V: Clone + Default>(roots: [&MapNode<V>; 2]) -> [Vec<&Slots<V>>; 2] {
    let mut leaves = [Vec::new(), Vec::new()];
    let mut levels = roots.map(|root| vec![root]);
    let mut heights = roots.map(MapNode::height);
    while levels.iter().any(|level| !level.is_empty()) {
        if heights[0] == heights[1] {
            // Most shared nodes have the same position in both trees, and need no set.
            if levels[0].len() == levels[1].len() {
                let pairs = std::iter::zip(&levels[0], &levels[1]).filter(|(old, new)| old.address() != new.address());
                let (old, new) = pairs.map(|(old, new)| (*old, *new)).unzip();
                levels = [old, new];
            }
            let addresses = levels.each_ref().map(|level| BTreeSet::from_iter(level.iter().map(|node| node.address())));
            for (level, others) in levels.iter_mut().zip(addresses.iter().rev()) {
                level.retain(|node| !others.contains(&node.address()));
            }
        }
        let highest = heights[0].max(heights[1]);
        for side in 0..2 {
            if heights[side] < highest {
                continue;
            }
            heights[side] = highest.saturating_sub(1);
            for node in std::mem::take(&mut levels[side]) {
                match node {
                    MapNode::Leaf(slots) => leaves[side].push(slots),
                    MapNode::Branch(branch) => levels[side].extend(&branch.nodes),
                }
            }
        }
    }
    leaves
}

/// Returns whether two leaves with these lengths should be merged.
fn is_few(left: usize, right: usize) -> bool {
    left == 0 || right == 0 || left + right <= LEAF_MAX / 2
}

impl<V: Clone + Default> Branch<V> {
    fn way(&self, name: Name<'_>) -> usize {
        self.least.partition_point(|least| *least <= name.hash)
    }

    /// Inserts a node after the one that it was split from.
    fn insert(&mut self, way: usize, least: u32, node: MapNode<V>) {
        self.least.insert(way, least);
        self.nodes.insert(way + 1, node);
    }

    /// Merges the child at index `way` with a neighbour if both are small.
    fn join(&mut self, way: usize) {
        let first = way.min(self.nodes.len().saturating_sub(2));
        let Some([left, right]) = self.nodes.get_mut(first..first + 2) else { return };
        match (left, right) {
            (MapNode::Leaf(left), MapNode::Leaf(right)) if is_few(left.values().len(), right.values().len()) => {
                let keys = PackedNames::new(&left.keys().iter().chain(right.keys().iter()).collect::<Vec<_>>());
                let mut values = left.take();
                values.append(&mut right.take());
                *left = Slots::new(keys, values);
            }
            (MapNode::Branch(left), MapNode::Branch(right))
                if left.nodes.len() + right.nodes.len() <= BRANCH_MAX / 2 =>
            {
                let left = Arc::make_mut(left);
                left.least.push(self.least[first]);
                left.least.extend(&right.least);
                left.nodes.extend(right.nodes.iter().cloned());
            }
            _ => return,
        }
        self.least.remove(first);
        self.nodes.remove(first + 1);
    }
}

impl<V: Clone + Default> MapNode<V> {
    fn height(&self) -> usize {
        match self {
            MapNode::Leaf(_) => 0,
            MapNode::Branch(branch) => 1 + branch.nodes[0].height(),
        }
    }

    fn address(&self) -> usize {
        match self {
            MapNode::Leaf(slots) => slots.address(),
            MapNode::Branch(branch) => Arc::as_ptr(branch).addr(),
        }
    }

    /// Adds a property. If the node had to be split, returns the lowest hash of the second half, and that half.
    fn add(&mut self, name: Name<'_>, order: u32, value: V) -> Option<(u32, MapNode<V>)> {
        match self {
            MapNode::Leaf(slots) => {
                let keys = slots.keys().clone();
                let nth = keys.lower(name.hash);
                let mut names: Vec<_> = keys.iter().collect();
                names.insert(nth, (name, order));
                // Names with the same hash stay in one leaf.
                let hash = |nth: usize| names[nth].0.hash;
                let middle = names.len() / 2;
                let mut cuts = (middle..names.len()).chain((1..middle).rev());
                let cut = if names.len() > LEAF_MAX { cuts.find(|at| hash(at - 1) != hash(*at)) } else { None };
                match cut {
                    None => {
                        *slots = slots.resized(PackedNames::new(&names), nth, Some(value));
                        None
                    }
                    Some(cut) => {
                        let mut values = slots.take();
                        values.insert(nth, value);
                        let above = values.split_off(cut);
                        let least = hash(cut);
                        let right = Slots::new(PackedNames::new(&names.split_off(cut)), above);
                        *slots = Slots::new(PackedNames::new(&names), values);
                        Some((least, MapNode::Leaf(right)))
                    }
                }
            }
            MapNode::Branch(branch) => {
                let way = branch.way(name);
                let branch = Arc::make_mut(branch);
                let (least, node) = branch.nodes[way].add(name, order, value)?;
                branch.insert(way, least, node);
                if branch.nodes.len() <= BRANCH_MAX {
                    return None;
                }
                let nodes = branch.nodes.drain(BRANCH_MAX / 2..).collect();
                let mut above: SmallVec<_, _> = branch.least.drain(BRANCH_MAX / 2 - 1..).collect();
                let least = above.remove(0);
                Some((least, MapNode::Branch(Arc::new(Branch { least: above, nodes }))))
            }
        }
    }

    fn remove(&mut self, name: Name<'_>) -> Option<V> {
        match self {
            MapNode::Leaf(slots) => {
                let keys = slots.keys().clone();
                let at = keys.position(name)?;
                let removed = slots.values()[at].clone();
                let names: Vec<_> =
                    keys.iter().enumerate().filter(|(nth, _)| *nth != at).map(|(_, name)| name).collect();
                *slots = slots.resized(PackedNames::new(&names), at, None);
                Some(removed)
            }
            MapNode::Branch(branch) => {
                let way = branch.way(name);
                branch.nodes[way].get_only(name)?;
                let branch = Arc::make_mut(branch);
                let removed = branch.nodes[way].remove(name);
                branch.join(way);
                removed
            }
        }
    }

    /// Checks that `name` exists, so that removing a missing name copies nothing.
    fn get_only(&self, name: Name<'_>) -> Option<()> {
        match self {
            MapNode::Leaf(slots) => slots.get(name).map(|_| ()),
            MapNode::Branch(branch) => branch.nodes[branch.way(name)].get_only(name),
        }
    }

    fn collect<'a>(&'a self, all: &mut Vec<Placed<'a, V>>) {
        match self {
            MapNode::Leaf(slots) => {
                all.extend(slots.keys().iter().zip(slots.values()).map(|((name, order), value)| {
                    let place = name.index().map_or((1 << 32) + u64::from(order), u64::from);
                    Placed { place, name, value }
                }))
            }
            MapNode::Branch(branch) => {
                for node in &branch.nodes {
                    node.collect(all);
                }
            }
        }
    }

    fn any(&self, is_it: &mut impl FnMut(&V) -> bool) -> bool {
        match self {
            MapNode::Leaf(slots) => slots.values().iter().any(is_it),
            MapNode::Branch(branch) => branch.nodes.iter().any(|node| node.any(is_it)),
        }
    }
}
