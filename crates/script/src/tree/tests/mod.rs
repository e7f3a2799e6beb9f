//! Tests of trees. `objects` and `lists` compare them with plain models over long sequences of changes.

mod objects;
mod slow;

use std::ops::Range;

use conflux_core::Random;
use conflux_core::json_patch::{Diff, patch_between};
use serde_json::Value;

use super::{Name, Tree, json};
use crate::base::rules::VALUE_WEIGHT;

/// A plain collection of numbers that a tree is compared with.
trait Model: Clone {
    fn json(&self) -> String;

    /// Applies one operation of a JSON patch to the member `name`.
    fn apply(&mut self, name: &str, operation: &Value);

    /// Panics if `tree` breaks an invariant of its structure, or a lookup in it gives another result than the model.
    fn check(&self, tree: &Tree);
}

/// Earlier versions of a tree, each with its model and its JSON.
struct Versions<M>(Vec<(Tree, M, String)>);

impl<M: Model> Versions<M> {
    /// Compares `tree` with its model and with earlier versions, and then keeps it.
    fn add(&mut self, random: &mut Random, tree: &Tree, model: &M) {
        let json = model.json();
        model.check(tree);
        assert!(shown(tree) == json, "the tree differs from its model");
        assert_eq!(tree.weight(), weight_of(&serde_json::from_str(&json).unwrap()));
        let now = (tree.clone(), model.clone(), json);
        if let Some(last) = self.0.last() {
            compare(last, &now);
            let any = &self.0[below(random, self.0.len())];
            compare(&now, any);
        }
        self.0.push(now);
    }

    /// Checks that no version has changed, and releases them, so that the tree is changed in place again.
    fn release(&mut self) {
        for (tree, _, json) in self.0.drain(..) {
            assert!(shown(&tree) == json, "an earlier version has changed");
        }
    }
}

fn weight_of(value: &Value) -> u64 {
    let parts = match value {
        Value::String(text) => text.len() as u64,
        Value::Array(items) => items.iter().map(weight_of).sum(),
        Value::Object(fields) => fields.iter().map(|(name, field)| name.len() as u64 + weight_of(field)).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    };
    VALUE_WEIGHT + parts
}

/// Checks equality and the patch between two versions.
fn compare<M: Model>((before, model, old): &(Tree, M, String), (after, _, new): &(Tree, M, String)) {
    assert_eq!(before.has_same_json(after), old == new);
    let Some(patch) = patch_between(before, after) else {
        assert!(before.len() + after.len() > 1000, "small trees have a patch");
        return;
    };
    let mut model = model.clone();
    for operation in serde_json::from_slice::<Vec<Value>>(&patch).unwrap() {
        let Some(name) = operation["path"].as_str().unwrap().strip_prefix('/') else {
            assert_eq!(operation["value"], serde_json::from_str::<Value>(new).unwrap());
            assert!(String::from_utf8_lossy(&patch).contains(new), "the whole value keeps its order");
            return;
        };
        model.apply(&name.replace("~1", "/").replace("~0", "~"), &operation);
    }
    assert!(model.json() == *new, "wrong patch: {}", String::from_utf8_lossy(&patch));
}

/// Runs `test` for the seeds in `TREE_SEEDS`, written as `a..b`, or else for `usual`.
fn for_seeds(usual: Range<u64>, mut test: impl FnMut(u64, &mut Random)) {
    let seeds = std::env::var("TREE_SEEDS").map_or(usual, |text| {
        let (first, end) = text.split_once("..").expect("TREE_SEEDS is a..b");
        first.parse().unwrap()..end.parse().unwrap()
    });
    for seed in seeds {
        // The test harness shows this if the test fails.
        println!("seed {seed}");
        test(seed, &mut Random::new(seed));
    }
}

fn below(random: &mut Random, bound: usize) -> usize {
    random.below(bound as u64) as usize
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[below(random, choices.len())]
}

fn number(value: u32) -> Tree {
    Tree::number(value.into())
}

fn number_in(tree: &Tree) -> u32 {
    let Tree::Number(value) = tree else { panic!("{} is not a number", shown(tree)) };
    *value as u32
}

fn value_of(operation: &Value) -> u32 {
    operation["value"].as_u64().unwrap().try_into().unwrap()
}

fn read(text: &str) -> Tree {
    json::read(text).unwrap()
}

fn shown(tree: &Tree) -> String {
    String::from_utf8(tree.to_json()).unwrap()
}

#[test]
fn a_value_takes_two_words() {
    assert_eq!(size_of::<Tree>(), 16);
}

#[test]
fn json_text_round_trips() {
    for text in [
        "null",
        "[true,false,0,-1,1.5,1e+21,1e-7,123456789012345680000]",
        r#"{"a":{},"b":[],"":"\u0000\b\t\n\f\r\u001f\"\\/é😀"}"#,
        r#"["fourteen bytes","fifteen bytes..","x"]"#,
        &format!("[{}0]", "0,".repeat(10_000)),
    ] {
        assert_eq!(shown(&read(text)), text);
        let mut written = Vec::new();
        read(text).write_json(&mut written).unwrap();
        assert_eq!(written, text.as_bytes());
    }
    assert_eq!(shown(&read("[-0, 1.0, 9007199254740993, 2e0]")), "[0,1,9007199254740992,2]");
    assert!(
        json::read(&"[".repeat(100_000)).err().unwrap().to_string().starts_with("it nests more than 500 levels deep")
    );
}

/// In quadratic time this would take hours, and the test runner would stop it.
#[test]
fn a_long_string_of_escapes_is_written() {
    assert!(shown(&Tree::text("a\n".repeat(1 << 20).as_bytes())) == format!("\"{}\"", "a\\n".repeat(1 << 20)));
}

#[test]
fn the_last_duplicate_key_wins() {
    assert_eq!(shown(&read(r#"{"a":1,"b":2,"a":3}"#)), r#"{"a":3,"b":2}"#);
    let many: String = (0..100).map(|nth| format!(r#""k{}":{nth},"#, nth % 60)).collect();
    let expected: Vec<_> =
        (0..60).map(|nth| format!(r#""k{nth}":{}"#, if nth < 40 { nth + 60 } else { nth })).collect();
    assert_eq!(shown(&read(&format!("{{{}}}", many.trim_end_matches(',')))), format!("{{{}}}", expected.join(",")));
}

#[test]
fn a_key_that_is_not_utf8_has_no_patch() {
    for size in [1, 40] {
        let mut before = read("{}");
        for nth in 0..size {
            before.put(Name::new(format!("k{nth}").as_bytes()), number(nth));
        }
        let [one, other] = [(); 2].map(|()| {
            let mut after = before.clone();
            after.put(Name::new(b"\xed\xa0\x80"), Tree::Null);
            after
        });
        assert!(patch_between(&before, &one).is_none() && one.has_same_json(&other));
    }
}

#[test]
fn depth_is_reported_exactly() {
    for text in ["[[[1]]]", r#"{"a":{"b":[]}}"#, r#"[1,{"a":[2]}]"#] {
        assert!(!read(text).is_deeper_than(3, &mut |_| false));
        assert!(read(text).is_deeper_than(2, &mut |_| false));
    }
    assert!(!read("1").is_deeper_than(0, &mut |_| false));
}

/// A typical state takes at most three times the memory of its JSON.
#[test]
fn memory_is_in_proportion_to_the_text() {
    let flat: Vec<_> = (0..20_000).map(|nth| format!(r#""account-{nth}":{}"#, nth * 7)).collect();
    let flat = format!("{{{}}}", flat.join(","));
    let Tree::Map(map, _) = read(&flat) else { panic!("it is large") };
    assert!(map.bytes() < flat.len() * 3, "{} bytes for {} of text", map.bytes(), flat.len());
}
