//! Interprets bytes as calls that operate on large objects and lists. Drafts must give the results of plain values.
#![no_main]

#[path = "../../crates/script/tests/it/operations/comparison.rs"]
mod comparison;

use std::path::PathBuf;
use std::sync::LazyLock;

use comparison::Comparison;
use libfuzzer_sys::fuzz_target;

static COMPARISON: LazyLock<Comparison> = LazyLock::new(|| {
    let fuzz = std::env::var_os("CARGO_MANIFEST_DIR").map_or(env!("CARGO_MANIFEST_DIR").into(), PathBuf::from);
    Comparison::new(&fuzz.join(".."))
});

fuzz_target!(|program: &[u8]| {
    COMPARISON.run(program, 6000);
});
