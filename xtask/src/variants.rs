//! Lints the variants of the build: reduced feature sets, macOS and Windows, `bench/` and `fuzz/`.
//!
//! Each compiles most of the workspace again. A committed file therefore has a digest of the inputs with which they last passed,
//! and `lint` skips them until that changes. `soak` always runs them.

use std::fs;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::Path;
use std::process::Command;

use crate::steps::Failure;
use crate::{builds, release};

const FILE: &str = "xtask/variants.digest";

/// Each input is the lines that match a pattern in some files.
const INPUTS: [(&str, &[&str]); 2] = [
    ("cfg.*(feature|unix|windows|target_)", &["*.rs", ":!xtask/src/variants.rs"]),
    ("", &["*Cargo.toml", "Cargo.lock", "bench/*.rs", "fuzz/*.rs", ".github", "xtask/src/builds.rs"]),
];

/// Returns the digest of the inputs, or `None` outside a git repository.
fn digest(root: &Path) -> Option<String> {
    let mut hasher = DefaultHasher::new();
    for (pattern, files) in INPUTS {
        let mut command = Command::new("git");
        command.args(["grep", "--no-line-number", "--no-color", "-E", "-e", pattern, "--"]).args(files);
        hasher.write(&command.current_dir(root).output().ok().filter(|found| found.status.success())?.stdout);
    }
    Some(format!("{:016x}\n", hasher.finish()))
}

/// Lints all variants, and records that they have passed.
pub(crate) fn lint(root: &Path) -> Result<(), Failure> {
    builds::feature_sets(root)?;
    release::check_types(root)?;
    release::check_workflow(root)?;
    builds::bench(root, false)?;
    builds::fuzz(root)?;
    let written = digest(root).map_or(Ok(()), |digest| fs::write(root.join(FILE), digest));
    written.map_err(|error| format!("cannot write {FILE}: {error}"))
}

/// Lints all variants, unless they have passed with the same inputs.
pub(crate) fn lint_if_changed(root: &Path) -> Result<(), Failure> {
    if digest(root).is_some_and(|digest| fs::read_to_string(root.join(FILE)).is_ok_and(|passed| passed == digest)) {
        println!("     skipped: the manifests, the `cfg` conditions, bench/ and fuzz/ are as in {FILE}");
        return Ok(());
    }
    lint(root)?;
    println!("     commit {FILE}, so that later runs skip this step");
    Ok(())
}
