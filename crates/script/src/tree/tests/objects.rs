//! Compares objects with a plain model while they grow, shrink to nothing and grow again.

use std::collections::BTreeMap;
use std::rc::Rc;

use conflux_core::Random;
use serde_json::Value;
use triomphe::Arc;

use super::{Model, Versions, below, for_seeds, number, number_in, pick, read, shown, value_of};
use crate::tree::keys::{HASHING, PackedNames};
use crate::tree::slots::Slots;
use crate::tree::{Name, RECORD_MAX, Tree};

/// The insertion order and the value of each property.
#[derive(Clone, Default)]
struct Plain {
    properties: BTreeMap<String, (u64, u32)>,
    next: u64,
}

impl Plain {
    fn put(&mut self, name: &str, value: u32) {
        self.properties.entry(name.into()).or_insert((self.next, 0)).1 = value;
        self.next += 1;
    }

    /// Returns the properties in JavaScript's order.
    fn ordered(&self) -> Vec<(&str, u32)> {
        let index = |name: &str| name.parse().ok().filter(|index: &u32| *index < u32::MAX && index.to_string() == name);
        let mut all = Vec::from_iter(&self.properties);
        all.sort_by_cached_key(|(name, (order, _))| index(name).map_or((1, *order), |index| (0, index.into())));
        all.into_iter().map(|(name, (_, value))| (name.as_str(), *value)).collect()
    }
}

impl Model for Plain {
    fn json(&self) -> String {
        let all = Vec::from_iter(self.ordered().iter().map(|(name, value)| format!("\"{name}\":{value}")));
        format!("{{{}}}", all.join(","))
    }

    fn apply(&mut self, name: &str, operation: &Value) {
        assert_eq!(self.properties.contains_key(name), operation["op"] != "add", "{operation}");
        if operation["op"] == "remove" {
            self.properties.remove(name);
        } else if let Some(before) = operation["before"].as_str() {
            let place = self.properties[before].0;
            for (order, _) in self.properties.values_mut() {
                *order += u64::from(*order >= place);
            }
            self.properties.insert(name.into(), (place, value_of(operation)));
            self.next += 1;
        } else {
            self.put(name, value_of(operation));
        }
    }

    fn check(&self, tree: &Tree) {
        match tree {
            Tree::Map(map, _) => map.check(),
            _ => assert!(tree.is_object() && tree.len() <= RECORD_MAX),
        }
        for (name, (_, value)) in &self.properties {
            assert_eq!(tree.get(Name::new(name.as_bytes())).map(number_in), Some(*value), "{name}");
        }
    }
}

fn name_of(nth: usize) -> String {
    const ODD: [&str; 6] = ["", "a/b~c", "01", "4294967294", "4294967295", "é😀"];
    match nth % 4 {
        0 => nth.to_string(),
        1 if nth / 4 < ODD.len() => ODD[nth / 4].into(),
        1 => format!("a longer name than the others have {nth}"),
        _ => format!("n{nth}"),
    }
}

/// An object and its model, which get the same changes.
struct Pair<'a> {
    random: &'a mut Random,
    tree: Tree,
    plain: Plain,
    versions: Versions<Plain>,
    /// The largest size. Names are drawn from twice as many.
    size: usize,
    steps: u32,
    /// The most levels of branches so far.
    height: usize,
}

impl Pair<'_> {
    /// Sets or removes a property, and sometimes compares everything.
    fn change(&mut self, name: &str, is_removal: bool) {
        let key = Name::new(name.as_bytes());
        let old = self.plain.properties.get(name).map(|(_, value)| *value);
        assert_eq!(self.tree.get(key).map(number_in), old, "{name}");
        self.steps += 1;
        if is_removal {
            self.tree.remove(key);
            self.plain.properties.remove(name);
        } else {
            self.tree.put(key, number(self.steps));
            self.plain.put(name, self.steps);
        }
        assert_eq!(self.tree.len(), self.plain.properties.len());
        if let Tree::Map(map, _) = &self.tree {
            self.height = self.height.max(map.height());
        }
        // A comparison takes linear time, so its probability falls with the size.
        if below(self.random, 2 + self.tree.len() / 2) == 0 {
            self.versions.add(self.random, &self.tree, &self.plain);
            if below(self.random, 8) == 0 {
                self.versions.release();
            }
        }
    }

    fn change_any(&mut self, is_removal: bool) {
        let name = name_of(below(self.random, 2 * self.size));
        self.change(&name, is_removal);
    }

    fn grow(&mut self, size: usize) {
        while self.tree.len() < size {
            let is_removal = below(self.random, 8) == 0;
            self.change_any(is_removal);
        }
    }

    /// Removes properties from the oldest, the newest or one end of the tree, which empties whole branches.
    fn shrink(&mut self, size: usize) {
        let mut names = Vec::from_iter(self.plain.ordered().into_iter().map(|(name, _)| name.to_owned()));
        if below(self.random, 2) == 0 {
            names.sort_by_cached_key(|name| Name::new(name.as_bytes()).hash);
        }
        if below(self.random, 2) == 0 {
            names.reverse();
        }
        for name in names.iter().skip(size) {
            self.change(name, true);
        }
    }

    /// Restores a snapshot or nearly exhausts the insertion counter, between two comparisons.
    fn disturb(&mut self) {
        self.versions.add(self.random, &self.tree, &self.plain);
        match (below(self.random, 3), &mut self.tree) {
            (0, tree) => *tree = read(&shown(tree)),
            (1, Tree::Map(map, _)) => Arc::make_mut(map).age(pick(self.random, &[0, 1, 20])),
            _ => return,
        }
        self.versions.add(self.random, &self.tree, &self.plain);
    }
}

/// Grows an object to `size` and empties it, `rounds` times. Only the bits `mask` of a hash count. Returns the most
/// levels of branches that it had.
fn grow_and_empty(random: &mut Random, size: usize, mask: u32, rounds: usize) -> usize {
    HASHING.set(Some((random.next_u64(), mask)));
    let tree = read("{}");
    let plain = Plain::default();
    let versions = Versions(Vec::new());
    let mut pair = Pair { random, tree, plain, versions, size, steps: 0, height: 0 };
    for round in 0..rounds {
        pair.grow(size);
        pair.disturb();
        let rest = below(pair.random, size);
        pair.shrink(rest);
        for step in 0..size.min(200) {
            pair.change_any(step % 2 == 0);
        }
        pair.disturb();
        pair.shrink(0);
        // A snapshot of an empty object is small again, so the first round always continues without one.
        if round > 0 {
            pair.disturb();
        }
        pair.grow(size.min(40));
    }
    pair.versions.release();
    pair.height
}

#[test]
fn small_objects_agree_with_a_plain_model() {
    for_seeds(0..40, |seed, random| {
        let size = [3, 16, 17, 18, 40][seed as usize % 5];
        grow_and_empty(random, size, u32::MAX, 4);
    });
}

#[test]
fn objects_with_colliding_hashes_agree_with_a_plain_model() {
    for_seeds(0..10, |seed, random| {
        let (size, mask) = [(40, 0), (60, 1), (100, 0x8000_0003), (400, 0x1f), (400, 0xff00_0000)][seed as usize % 5];
        grow_and_empty(random, size, mask, 2);
    });
}

/// The values are reference counted, so that a lost or doubled one shows in the count.
#[test]
fn slots_agree_with_a_vector_and_release_their_values() {
    for_seeds(0..10, |_, random| {
        let names = Vec::from_iter((0..300).map(name_of));
        let counted = Rc::new(());
        let mut slots = Slots::new(PackedNames::new(&[]), []);
        let mut plain = Vec::new();
        let mut earlier = Vec::new();
        for (step, name) in (0..).zip(&names) {
            let nth = below(random, plain.len() + 1);
            let value = Some((step, counted.clone()));
            let keys = |plain: &[(_, _)]| PackedNames::new(&Vec::from_iter(plain.iter().map(|(name, _)| *name)));
            if nth == plain.len() || below(random, 3) == 0 && step < 150 {
                plain.insert(nth, ((Name::new(name.as_bytes()), step), value.clone()));
                slots = slots.resized(keys(&plain), nth, Some(value));
            } else if below(random, 2) == 0 {
                plain[nth].1.clone_from(&value);
                slots.change(nth, |old| *old = value);
            } else {
                plain.remove(nth);
                slots = slots.resized(keys(&plain), nth, None);
            }
            if below(random, 3) == 0 {
                earlier.push((slots.clone(), plain.clone()));
            }
        }
        earlier.push((slots, plain));
        for (slots, plain) in earlier {
            assert!(slots.keys().iter().eq(plain.iter().map(|(name, _)| *name)));
            assert!(plain.iter().all(|((name, _), value)| slots.get(*name) == Some(value)));
        }
        assert_eq!(Rc::strong_count(&counted), 1);
    });
}

mod slow {
    use super::*;

    #[test]
    fn objects_with_several_levels_agree_with_a_plain_model() {
        for_seeds(0..6, |seed, random| {
            let (size, height, rounds) = if seed % 6 == 0 { (4500, 3, 1) } else { (400, 2, 3) };
            assert!(grow_and_empty(random, size, u32::MAX, rounds) >= height);
        });
    }
}
