//! Lets tests check the structure of a map, and reach states that would take too long to build.

use std::collections::BTreeSet;
use std::ops::Range;

use super::{BRANCH_MAX, Branch, LEAF_MAX, Map, MapNode, Name};

impl<V: Clone + Default> Map<V> {
    /// Panics if the map breaks an invariant.
    pub(in crate::tree) fn check(&self) {
        let mut orders = BTreeSet::new();
        self.root.check(self.height(), 0..1 << 32, &mut orders);
        assert_eq!(orders.len(), self.length);
        assert!(orders.last().is_none_or(|last| *last < self.next), "the next property comes after all others");
    }

    /// Returns the number of levels of branches.
    pub(in crate::tree) fn height(&self) -> usize {
        self.root.height()
    }

    /// Advances the insertion counter, so that it is exhausted after `left` more properties.
    pub(in crate::tree) fn age(&mut self, left: u32) {
        self.next = self.next.max(u32::MAX - left);
    }

    /// Returns the memory used in bytes, excluding what the values point to.
    pub(in crate::tree) fn bytes(&self) -> usize {
        self.root.bytes()
    }
}

impl<V: Clone + Default> MapNode<V> {
    /// Checks a node that may hold the hashes in `hashes`, and collects the insertion orders of its properties.
    fn check(&self, height: usize, hashes: Range<u64>, orders: &mut BTreeSet<u32>) {
        match self {
            MapNode::Leaf(slots) => {
                assert_eq!(height, 0, "all leaves have the same depth");
                assert_eq!(slots.keys().len(), slots.values().len());
                let mut own = Vec::new();
                for (name, order) in slots.keys().iter() {
                    assert!(name == Name::new(name.text) && hashes.contains(&name.hash.into()));
                    assert!(orders.insert(order), "two properties have the insertion order {order}");
                    own.push(name.hash);
                }
                assert!(own.is_sorted());
                own.dedup();
                assert!(own.len() <= LEAF_MAX, "only colliding names overfill a leaf");
            }
            MapNode::Branch(branch) => {
                assert!(height > 0 && branch.nodes.len() <= BRANCH_MAX);
                assert_eq!(branch.least.len() + 1, branch.nodes.len());
                let inner = branch.least.iter().map(|least| u64::from(*least));
                let bounds = Vec::from_iter([hashes.start].into_iter().chain(inner).chain([hashes.end]));
                for (node, bounds) in branch.nodes.iter().zip(bounds.windows(2)) {
                    assert!(bounds[0] < bounds[1], "each child has its own range of hashes");
                    node.check(height - 1, bounds[0]..bounds[1], orders);
                }
            }
        }
    }

    fn bytes(&self) -> usize {
        match self {
            MapNode::Leaf(slots) => 24 + 8 + slots.keys().bytes() + size_of_val(slots.values()),
            MapNode::Branch(branch) => {
                branch.nodes.iter().map(MapNode::bytes).sum::<usize>() + size_of::<Branch<V>>() + 8
            }
        }
    }
}
