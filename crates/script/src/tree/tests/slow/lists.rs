//! Compares lists with a `Vec` while they grow, shrink to nothing and grow again.

use conflux_core::Random;
use serde_json::Value;

use crate::tree::Tree;
use crate::tree::tests::{Model, Versions, below, for_seeds, number, number_in, pick, read, shown, value_of};

/// Numbers of items around the size of a row, and of one chunk or two of a vector.
const COUNTS: [usize; 16] = [0, 0, 1, 1, 1, 2, 3, 31, 32, 33, 63, 64, 65, 128, 129, 300];

impl Model for Vec<u32> {
    fn json(&self) -> String {
        format!("{self:?}").replace(' ', "")
    }

    fn apply(&mut self, name: &str, operation: &Value) {
        let nth = name.parse().unwrap();
        match operation["op"].as_str().unwrap() {
            "add" => self.insert(nth, value_of(operation)),
            "remove" => drop(self.remove(nth)),
            _ => self[nth] = value_of(operation),
        }
    }

    fn check(&self, tree: &Tree) {
        assert!(tree.is_list() && tree.item(self.len()).is_none());
        if let Tree::Vector(rope) = tree {
            // A tree that is higher than this has lost its balance.
            assert!(rope.check() <= 1 + self.len().max(1).ilog(4) as usize);
        }
        assert!((0..self.len()).all(|nth| tree.item(nth).map(number_in) == Some(self[nth])));
    }
}

/// A list and its model, which get the same changes.
struct Pair<'a> {
    random: &'a mut Random,
    tree: Tree,
    plain: Vec<u32>,
    versions: Versions<Vec<u32>>,
    /// The value of the last new item.
    last: u32,
}

impl Pair<'_> {
    fn new(random: &mut Random) -> Pair<'_> {
        Pair { random, tree: Tree::list([]), plain: Vec::new(), versions: Versions(Vec::new()), last: 0 }
    }

    /// Returns a position near the start, near the end or anywhere.
    fn position(&mut self) -> usize {
        let length = self.plain.len();
        let near = pick(self.random, &COUNTS).min(length);
        let any = below(self.random, length + 1);
        pick(self.random, &[near, length - near, any])
    }

    fn splice(&mut self, at: usize, removed: usize, added: usize) {
        let removed = removed.min(self.plain.len() - at);
        let items = Vec::from_iter((self.last + 1..).take(added));
        self.last += added as u32;
        self.tree.splice(at, removed, Tree::list(items.iter().copied().map(number)));
        self.plain.splice(at..at + removed, items);
    }

    fn push(&mut self) {
        self.last += 1;
        self.tree.push(number(self.last));
        self.plain.push(self.last);
    }

    /// Inserts a part of the list into the list, which then has the same chunks twice.
    fn insert_part(&mut self, at: usize, from: usize, to: usize) {
        self.tree.splice(at, 0, self.tree.part(from, to));
        self.plain.splice(at..at, self.plain[from..to].to_vec());
    }

    fn keep_part(&mut self, from: usize, to: usize) {
        self.tree = self.tree.part(from, to);
        self.plain = self.plain[from..to].to_vec();
    }

    /// Makes one random change that tends toward `size` items.
    fn change(&mut self, size: usize) {
        let length = self.plain.len();
        let at = self.position();
        let [one, other] = [(); 2].map(|()| pick(self.random, &COUNTS).min(size.max(length)));
        let few = one.min(other);
        let many = one.max(other);
        let grows = length < size;
        match below(self.random, 12) {
            0 | 1 => {
                self.last += 1;
                let value = number(self.last);
                assert_eq!(self.tree.change_item(at, |item| *item = value).is_some(), at < length);
                if let Some(item) = self.plain.get_mut(at) {
                    *item = self.last;
                }
            }
            2 if grows => {
                for _ in 0..many {
                    self.push();
                }
            }
            3 if grows => {
                let from = self.position();
                self.insert_part(at, from, length.min(from + size - length));
            }
            2 => self.keep_part(few.min(length), length),
            3 => self.keep_part(0, length.saturating_sub(many)),
            4 => {
                self.insert_part(length, 0, at);
                self.keep_part(at, length + at);
            }
            _ if grows => self.splice(at, few, many),
            _ => self.splice(at, many, few),
        }
        self.check(8 + length / 200);
    }

    /// Looks up one item, and compares everything once in `period` times.
    fn check(&mut self, period: usize) {
        let nth = self.position();
        assert_eq!(self.tree.len(), self.plain.len());
        assert_eq!(self.tree.item(nth).map(number_in), self.plain.get(nth).copied());
        if below(self.random, period) == 0 {
            self.versions.add(self.random, &self.tree, &self.plain);
            if below(self.random, 8) == 0 {
                self.versions.release();
            }
        }
    }
}

/// A vector of more than 64 * 64 items has a second level of branches.
#[test]
fn lists_agree_with_a_plain_model() {
    for_seeds(0..12, |seed, random| {
        let size = [20, 33, 70, 300, 1000, 6000][seed as usize % 6];
        let mut pair = Pair::new(random);
        for size in [size, 0, size, size / 2, 0, 40] {
            while if size == 0 { !pair.plain.is_empty() } else { pair.plain.len() < size } {
                pair.change(size);
            }
            for _ in 0..if size == 0 { 0 } else { 60 } {
                pair.change(size);
            }
            pair.check(1);
            if below(pair.random, 3) == 0 {
                pair.tree = read(&shown(&pair.tree));
                pair.check(1);
            }
        }
        pair.versions.release();
    });
}

mod full {
    use super::*;

    /// A vector is only rebuilt by a snapshot, so the same few operations must not wear it out.
    #[test]
    fn lists_survive_many_repetitions_of_one_change() {
        for_seeds(0..7, |seed, random| {
            let size = pick(random, &[200, 700, 5000]);
            let mut pair = Pair::new(random);
            pair.splice(0, 0, size);
            for _ in 0..3000 {
                let length = pair.plain.len();
                let any = below(pair.random, size);
                match seed % 7 {
                    0 => pair.splice(any, 1, 1),
                    1 => pair.splice(length / 2, 0, 1),
                    2 => {
                        pair.splice(any, 1, 0);
                        pair.push();
                    }
                    3 => {
                        pair.splice(0, 0, 1);
                        pair.keep_part(0, length);
                    }
                    4 => {
                        pair.splice(length, 0, 70);
                        pair.splice(0, 70, 0);
                    }
                    5 => {
                        pair.insert_part(length, 0, any);
                        pair.keep_part(any, length + any);
                    }
                    _ => {
                        pair.splice(any, 0, 1);
                        pair.splice(0, 1, 0);
                    }
                }
                pair.check(500);
            }
            pair.check(1);
            pair.versions.release();
        });
    }
}
