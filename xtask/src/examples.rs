//! Runs every example and compares its output with a file.
//!
//! Each example is a folder in `examples`, with a Rust crate or the script `app.js`. A script runs in `conflux dev` and
//! gets `input.lines` as input. A crate runs its own command `dev` if it has that file, and otherwise runs with no
//! arguments. Standard output is compared with `output.expected`.
//!
//! The module `npm` tests the examples that have a `package.json`.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::steps::{Failure, Ran, feed};

/// How long an example may take.
const PATIENCE: Duration = Duration::from_secs(180);

/// The file in an example's folder that has its standard input.
const INPUT: &str = "input.lines";

/// The file in an example's folder that has its expected standard output.
const OUTPUT: &str = "output.expected";

/// What to do with the output.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Compare {
    /// Compare it with the expected file.
    Check,
    /// Overwrite the expected file.
    Write,
}

/// Returns the workspace's target directory.
pub(crate) fn target(root: &Path) -> PathBuf {
    root.join(std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| "target".into(), PathBuf::from))
}

/// Returns the path of a program built with the `dev` profile.
pub(crate) fn built(root: &Path, name: &str) -> PathBuf {
    target(root).join("debug").join(format!("{name}{}", std::env::consts::EXE_SUFFIX))
}

/// Runs all examples.
pub(crate) fn all(root: &Path, compare: Compare) -> Result<(), Failure> {
    let directory = root.join("examples");
    let mut folders: Vec<PathBuf> = fs::read_dir(&directory)
        .and_then(|entries| entries.map(|entry| entry.map(|entry| entry.path())).collect())
        .map_err(|error| format!("cannot list {}: {error}", directory.display()))?;
    folders.sort();
    for folder in folders {
        let name = folder.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let input = folder.join(INPUT);
        if folder.join("Cargo.toml").exists() {
            let program = built(root, &format!("conflux-example-{name}"));
            one(&folder, name, compare, || match input.exists() {
                true => feed(root, &program, &["dev"], &read(&input)?, PATIENCE),
                false => feed(root, &program, &[], "", PATIENCE),
            })?;
        } else if input.exists() || folder.join(OUTPUT).exists() {
            let app = format!("examples/{name}/app.js");
            let lines = read(&input)?;
            one(&folder, name, compare, || feed(root, &built(root, "conflux"), &["dev", &app], &lines, PATIENCE))?;
        }
    }
    Ok(())
}

fn one(
    folder: &Path,
    name: &str,
    compare: Compare,
    work: impl FnOnce() -> Result<Ran, Failure>,
) -> Result<(), Failure> {
    println!("     {name}");
    let ran = work()?;
    if ran.status != Some(0) {
        return Err(format!("example {name} exited with {:?}\n{}{}", ran.status, ran.stdout, ran.stderr));
    }
    let file = folder.join(OUTPUT);
    if compare == Compare::Write {
        return fs::write(&file, ran.stdout).map_err(|error| format!("cannot write {}: {error}", file.display()));
    }
    let expected = read(&file)?;
    if ran.stdout == expected {
        return Ok(());
    }
    let differs = ran.stdout.lines().zip(expected.lines()).position(|(got, wanted)| got != wanted);
    let line = differs.unwrap_or_else(|| ran.stdout.lines().count().min(expected.lines().count()));
    Err(format!(
        "the output of example {name} differs from {} at line {}\n  expected: {}\n  got:      {}\n\
         if the change is intended, run `cargo xtask bless`\n{}",
        file.display(),
        line + 1,
        expected.lines().nth(line).unwrap_or("(end of output)"),
        ran.stdout.lines().nth(line).unwrap_or("(end of output)"),
        ran.stderr,
    ))
}

/// The text of a file.
pub(crate) fn read(path: &Path) -> Result<String, Failure> {
    fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
}
