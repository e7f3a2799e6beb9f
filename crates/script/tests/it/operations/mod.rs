//! Long programs on large collections give the same results on drafts as on plain values.

mod comparison;

use std::path::Path;

use conflux_core::Random;

use comparison::{Comparison, OPERATION_BYTES};

/// The fuzz target has larger collections, which take too long without optimization. Set `OPERATION_SEEDS` to `a..b` for other seeds.
#[test]
fn generated_operations_agree_with_plain_values() {
    let comparison = Comparison::new(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."));
    let seeds = std::env::var("OPERATION_SEEDS").unwrap_or_else(|_| "0..8".into());
    let (first, end) = seeds.split_once("..").expect("OPERATION_SEEDS is a..b");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        println!("seed {seed}");
        let mut random = Random::new(seed);
        let program = Vec::from_iter((0..300 * OPERATION_BYTES).map(|_| random.below(256) as u8));
        assert!(comparison.run(&program, 300) > 10, "most calls have an action");
    }
}
