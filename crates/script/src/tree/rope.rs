//! Long lists, stored as B-trees whose nodes are shared between versions.
//!
//! All leaves have the same depth, and a splice costs its items and the height of the tree, wherever it is. Two versions are
//! compared by the addresses of their nodes, so that also costs only what has changed.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Range;

use smallvec::SmallVec;
use triomphe::Arc;

use super::{Rope, RopeNode, Tree};

/// A node has at most this many items or children. A change copies one node on each level.
const WIDTH_MAX: usize = 32;

/// A node that a splice has left with fewer items or children is merged with a neighbour.
const WIDTH_MIN: usize = WIDTH_MAX / 4;

/// Consecutive items that two versions of a list store in the same node.
pub(super) struct SharedRun {
    /// The index of the first item in each version.
    pub(super) starts: [usize; 2],
    pub(super) length: usize,
}

impl Rope {
    pub(super) fn new(items: Vec<Tree>) -> Rope {
        let mut rope = Rope::leaf(items);
        rope.balance_root();
        rope
    }

    fn leaf(items: Vec<Tree>) -> Rope {
        Rope::of_node(RopeNode::Leaf(Arc::new(items)))
    }

    fn branch(children: Vec<Rope>) -> Rope {
        Rope::of_node(RopeNode::Branch(Arc::new(children)))
    }

    fn of_node(node: RopeNode) -> Rope {
        let mut rope = Rope { node, length: 0, weight: 0 };
        rope.recount();
        rope
    }

    fn recount(&mut self) {
        match &self.node {
            RopeNode::Leaf(items) => {
                self.length = items.len();
                self.weight = items.iter().map(Tree::weight).fold(0, u64::wrapping_add);
            }
            RopeNode::Branch(children) => {
                self.length = children.iter().map(Rope::len).sum();
                self.weight = children.iter().map(Rope::weight).fold(0, u64::wrapping_add);
            }
        }
    }

    pub(super) fn len(&self) -> usize {
        self.length
    }

    pub(super) fn weight(&self) -> u64 {
        self.weight
    }

    fn width(&self) -> usize {
        match &self.node {
            RopeNode::Leaf(items) => items.len(),
            RopeNode::Branch(children) => children.len(),
        }
    }

    fn height(&self) -> usize {
        match &self.node {
            RopeNode::Leaf(_) => 0,
            RopeNode::Branch(children) => 1 + children[0].height(),
        }
    }

    fn address(&self) -> usize {
        match &self.node {
            RopeNode::Leaf(items) => Arc::as_ptr(items).addr(),
            RopeNode::Branch(children) => Arc::as_ptr(children).addr(),
        }
    }

    pub(super) fn get(&self, nth: usize) -> Option<&Tree> {
        match &self.node {
            RopeNode::Leaf(items) => items.get(nth),
            RopeNode::Branch(children) => {
                let (child, nth) = locate(children, nth);
                children[child].get(nth)
            }
        }
    }

    /// Changes an item in place. Panics if it does not exist.
    pub(super) fn change<R>(&mut self, nth: usize, change: impl FnOnce(&mut Tree) -> R) -> R {
        let (result, before, after) = match &mut self.node {
            RopeNode::Leaf(items) => {
                let item = &mut Arc::make_mut(items)[nth];
                let before = item.weight();
                (change(item), before, item.weight())
            }
            RopeNode::Branch(children) => {
                let (child, nth) = locate(children, nth);
                let child = &mut Arc::make_mut(children)[child];
                let before = child.weight;
                (child.change(nth, change), before, child.weight)
            }
        };
        self.weight = self.weight.wrapping_sub(before).wrapping_add(after);
        result
    }

    /// Replaces the items in `range` by `added`.
    pub(super) fn splice(&mut self, range: Range<usize>, added: Vec<Tree>) {
        assert!(range.start <= range.end && range.end <= self.length, "a splice lies within its list");
        if range.is_empty() && added.is_empty() {
            return;
        }
        if range.len() == self.length {
            *self = Rope::new(added);
            return;
        }
        self.splice_below(range, added);
        self.balance_root();
    }

    /// Like [`splice`](Self::splice), but may leave this node too wide, too narrow or empty. Its parent corrects that.
    fn splice_below(&mut self, range: Range<usize>, added: Vec<Tree>) {
        match &mut self.node {
            RopeNode::Leaf(items) => drop(Arc::make_mut(items).splice(range, added)),
            RopeNode::Branch(children) => {
                let children = Arc::make_mut(children);
                let (first, start) = locate(children, range.start);
                let (last, end) = locate(children, range.end);
                if first == last {
                    children[first].splice_below(start..end, added);
                } else {
                    if end > 0 {
                        children[last].splice_below(0..end, Vec::new());
                    }
                    let length = children[first].length;
                    children[first].splice_below(start..length, added);
                    children.drain(first + 1..last);
                }
                children.retain(|child| child.length > 0);
                if first < last {
                    balance(children, first + 1);
                }
                balance(children, first);
            }
        }
        self.recount();
    }

    /// Returns the items of both lists. Their nodes are shared, so that costs only the height of the trees.
    pub(super) fn followed_by(self, back: Rope) -> Rope {
        match (self.length, back.length) {
            (0, _) => back,
            (_, 0) => self,
            _ => {
                let mut joined = Rope::joined(self, back);
                joined.balance_root();
                joined
            }
        }
    }

    /// Returns a node that is as high as the higher of two nodes, and that may be too wide.
    fn joined(mut front: Rope, mut back: Rope) -> Rope {
        match front.height().cmp(&back.height()) {
            Ordering::Equal => {
                front.merge(back);
                front
            }
            Ordering::Greater => {
                front.replace_child(front.width() - 1, |last| Rope::joined(last, back));
                front
            }
            Ordering::Less => {
                back.replace_child(0, |first| Rope::joined(front, first));
                back
            }
        }
    }

    fn replace_child(&mut self, position: usize, replace: impl FnOnce(Rope) -> Rope) {
        let RopeNode::Branch(children) = &mut self.node else { unreachable!("a leaf is never the higher node") };
        let children = Arc::make_mut(children);
        let child = children.remove(position);
        children.insert(position, replace(child));
        balance(children, position);
        self.recount();
    }

    fn balance_root(&mut self) {
        while self.width() > WIDTH_MAX {
            *self = Rope::branch(std::mem::take(self).divide());
        }
        while let RopeNode::Branch(children) = &self.node
            && let [only] = &children[..]
        {
            *self = only.clone();
        }
    }

    /// Divides a node into as few nodes of the same height as possible.
    fn divide(self) -> Vec<Rope> {
        match self.node {
            RopeNode::Leaf(items) => even_parts(Arc::unwrap_or_clone(items)).map(Rope::leaf).collect(),
            RopeNode::Branch(children) => even_parts(Arc::unwrap_or_clone(children)).map(Rope::branch).collect(),
        }
    }

    /// Appends the contents of a node of the same height.
    fn merge(&mut self, next: Rope) {
        match (&mut self.node, next.node) {
            (RopeNode::Leaf(items), RopeNode::Leaf(more)) => Arc::make_mut(items).extend(Arc::unwrap_or_clone(more)),
            (RopeNode::Branch(children), RopeNode::Branch(more)) => {
                Arc::make_mut(children).extend(Arc::unwrap_or_clone(more));
            }
            _ => unreachable!("siblings have equal heights"),
        }
        self.recount();
    }

    /// Iterates over the items from the index `start` on.
    pub(super) fn items_from(&self, mut start: usize) -> RopeItems<'_> {
        let mut above = SmallVec::new();
        let mut rope = self;
        loop {
            match &rope.node {
                RopeNode::Leaf(items) => return RopeItems { above, leaf: items[start..].iter() },
                RopeNode::Branch(children) => {
                    let (child, nth) = locate(children, start);
                    above.push(children[child + 1..].iter());
                    rope = &children[child];
                    start = nth;
                }
            }
        }
    }

    /// Returns the runs of items that this list shares with `other`, in the order of both lists.
    pub(super) fn shared_runs(&self, other: &Rope) -> Vec<SharedRun> {
        let mut runs = Vec::new();
        let mut levels = [self, other].map(|root| vec![(0, root)]);
        let mut heights = [self.height(), other.height()];
        while levels.iter().all(|level| !level.is_empty()) {
            if heights[0] == heights[1] {
                take_shared(&mut levels, &mut runs);
            }
            let highest = heights[0].max(heights[1]);
            for (level, height) in levels.iter_mut().zip(&mut heights) {
                if *height == highest {
                    *level = children_of(level);
                    *height = highest.saturating_sub(1);
                }
            }
        }

        // A run that has moved past another one counts as changed.
        runs.sort_unstable_by_key(|run| run.starts[1]);
        let mut ends = [0, 0];
        runs.retain(|run| {
            let is_in_order = run.starts[0] >= ends[0] && run.starts[1] >= ends[1];
            if is_in_order {
                ends = run.starts.map(|start| start + run.length);
            }
            is_in_order
        });
        runs
    }

    /// Panics unless the tree is balanced and its counts are right. Returns its height.
    #[cfg(test)]
    pub(super) fn check(&self) -> usize {
        let counted = Rope::of_node(self.node.clone());
        assert_eq!((self.length, self.weight), (counted.length, counted.weight));
        assert!(self.width() <= WIDTH_MAX);
        let RopeNode::Branch(children) = &self.node else { return 0 };
        assert!(children.iter().all(|child| child.length > 0 && child.check() + 1 == self.height()));
        self.height()
    }
}

impl Default for Rope {
    fn default() -> Rope {
        Rope::leaf(Vec::new())
    }
}

/// Returns the child that has the item `nth`, and the item's index in it. The end of the list belongs to the last child.
fn locate(children: &[Rope], mut nth: usize) -> (usize, usize) {
    let last = children.len() - 1;
    for (position, child) in children[..last].iter().enumerate() {
        if nth < child.length {
            return (position, nth);
        }
        nth -= child.length;
    }
    (last, nth)
}

/// Merges the child at `position` with a neighbour if it is too narrow, and divides it if it is too wide.
fn balance(children: &mut Vec<Rope>, mut position: usize) {
    let Some(child) = children.get(position) else { return };
    if child.width() < WIDTH_MIN && children.len() > 1 {
        position = position.min(children.len() - 2);
        let next = children.remove(position + 1);
        children[position].merge(next);
    }
    if children[position].width() > WIDTH_MAX {
        let parts = children.remove(position).divide();
        children.splice(position..position, parts);
    }
}

fn even_parts<T>(all: Vec<T>) -> impl Iterator<Item = Vec<T>> {
    let parts = all.len().div_ceil(WIDTH_MAX);
    let mut rest = all.into_iter();
    (1..=parts).rev().map(move |parts_left| {
        let width = rest.len().div_ceil(parts_left);
        rest.by_ref().take(width).collect()
    })
}

/// Nodes of equal height, each with the index of its first item.
type Level<'a> = Vec<(usize, &'a Rope)>;

fn children_of<'a>(level: &Level<'a>) -> Level<'a> {
    let mut below = Vec::new();
    for &(mut start, rope) in level {
        let RopeNode::Branch(children) = &rope.node else { continue };
        below.reserve(children.len());
        for child in children.iter() {
            below.push((start, child));
            start += child.length;
        }
    }
    below
}

/// Moves the nodes that two levels share into `runs`.
fn take_shared([old, new]: &mut [Level<'_>; 2], runs: &mut Vec<SharedRun>) {
    // Most shared nodes are at the ends, where they need no map, and form one run.
    let is_shared = |(old, new): &(&(usize, &Rope), &(usize, &Rope))| old.1.address() == new.1.address();
    let head = old.iter().zip(&*new).take_while(is_shared).count();
    let tail = old[head..].iter().rev().zip(new[head..].iter().rev()).take_while(is_shared).count();
    let at_head = old.iter().zip(&*new).take(head);
    let at_tail = old[old.len() - tail..].iter().zip(&new[new.len() - tail..]);
    for ((old_start, rope), (new_start, _)) in at_head.chain(at_tail) {
        add_run(runs, [*old_start, *new_start], rope.length);
    }
    for level in [&mut *old, &mut *new] {
        level.truncate(level.len() - tail);
        level.drain(..head);
    }
    if old.len() + new.len() <= 2 {
        return;
    }

    let mut unshared = BTreeMap::from_iter(old.iter().map(|(start, rope)| (rope.address(), *start)));
    new.retain(|(new_start, rope)| {
        let Some(old_start) = unshared.remove(&rope.address()) else { return true };
        add_run(runs, [old_start, *new_start], rope.length);
        false
    });
    old.retain(|(_, rope)| unshared.contains_key(&rope.address()));
}

fn add_run(runs: &mut Vec<SharedRun>, starts: [usize; 2], length: usize) {
    match runs.last_mut() {
        Some(last) if last.starts.map(|start| start + last.length) == starts => last.length += length,
        _ => runs.push(SharedRun { starts, length }),
    }
}

/// An iterator over the items of a rope.
pub(crate) struct RopeItems<'a> {
    /// The nodes that follow the current leaf on each level, the root's children first.
    above: SmallVec<std::slice::Iter<'a, Rope>, 4>,
    leaf: std::slice::Iter<'a, Tree>,
}

impl<'a> RopeItems<'a> {
    /// Iterates over items that are not in a rope.
    pub(super) fn of_slice(items: &'a [Tree]) -> RopeItems<'a> {
        RopeItems { above: SmallVec::new(), leaf: items.iter() }
    }
}

impl<'a> Iterator for RopeItems<'a> {
    type Item = &'a Tree;

    fn next(&mut self) -> Option<&'a Tree> {
        loop {
            if let Some(item) = self.leaf.next() {
                return Some(item);
            }
            match self.above.last_mut()?.next().map(|rope| &rope.node) {
                Some(RopeNode::Leaf(items)) => self.leaf = items.iter(),
                Some(RopeNode::Branch(children)) => self.above.push(children.iter()),
                None => drop(self.above.pop()),
            }
        }
    }
}
