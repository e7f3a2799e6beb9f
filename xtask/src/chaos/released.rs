//! Builds released versions of the program from their commits.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::examples;
use crate::steps::{Failure, run};

pub(super) const FIRST: &str = "d724e57d594006e521a7da01641f633ee0bb0aa0";
pub(super) const LAST: &str = "b5819b3fb102959f2bfc487065734a9be70b0d89";

/// Builds a release unless it is cached. Returns `None` if this clone does not have the commit.
pub(super) fn program(root: &Path, commit: &str) -> Result<Option<PathBuf>, Failure> {
    let place = examples::target(root).join("released");
    let built = place.join(format!("conflux-{}", &commit[..7]));
    if built.exists() {
        return Ok(Some(built));
    }
    let git = |arguments: &[&str]| {
        let output = Command::new("git").current_dir(root).args(arguments).output();
        output.map_err(|error| format!("cannot run git: {error}"))
    };
    if !git(&["cat-file", "-e", commit])?.status.success() {
        return Ok(None);
    }
    let source = place.join(format!("source-{}", &commit[..7]));
    let failed = |error: std::io::Error| format!("{}: {error}", source.display());
    fs::create_dir_all(&source).map_err(failed)?;
    let archive = place.join("source.tar");
    let (archived, directory) = (archive.display().to_string(), source.display().to_string());
    let packed = git(&["archive", "-o", &archived, commit])?;
    if !packed.status.success() {
        return Err(format!("git archive failed: {}", String::from_utf8_lossy(&packed.stderr)));
    }
    run(root, &format!("tar -x -m -f {archived} -C {directory}"), &[])?;
    let target = place.display().to_string();
    run(&source, "cargo build -p conflux-cli", &[("CARGO_TARGET_DIR", &target)])?;
    fs::rename(place.join("debug").join("conflux"), &built).map_err(failed)?;
    Ok(Some(built))
}
