//! Lints the variants of the build: reduced feature sets, macOS and Windows, `bench/` and `fuzz/`.
//!
//! Each compiles most of the workspace again, so `lint` skips them until their inputs change. `soak` always runs them.

use std::path::Path;

use crate::passed::{Inputs, Passed};
use crate::steps::Failure;
use crate::{builds, release};

const INPUTS: &Inputs = &[
    ("cfg.*(feature|unix|windows|target_)", &["*.rs", ":!xtask/src/variants.rs"]),
    ("", &["*Cargo.toml", "Cargo.lock", "bench/*.rs", "fuzz/*.rs", ".github", "xtask/src/builds.rs"]),
];

const PASSED: Passed = Passed { name: "variants", inputs: INPUTS };

/// Lints all variants, and records that they have passed.
pub(crate) fn lint(root: &Path) -> Result<(), Failure> {
    builds::feature_sets(root)?;
    release::check_types(root)?;
    release::check_workflow(root)?;
    builds::bench(root)?;
    builds::fuzz(root)?;
    PASSED.record(root)
}

/// Lints all variants, unless they have passed with the same inputs.
pub(crate) fn lint_if_changed(root: &Path) -> Result<(), Failure> {
    PASSED.run_if_changed(root, lint)
}
