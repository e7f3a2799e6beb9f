//! Builds the previous release from its commit. It is the only one whose nodes can serve among those of the current build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::examples;
use crate::steps::{Failure, run};

/// The commit of release 0.1.14.
const COMMIT: &str = "4497170c5c580fb650fde970e9b698d129a7e232";

/// The highest format level of that release.
pub(super) const FORMAT_LEVEL: u64 = 7;

/// Builds the release with the dependencies that the workspace has already compiled.
///
/// `--workspace` and a benchmark give the dependencies the same features as the workspace's tests do. Cargo identifies a
/// member by its version and relative path. The versions of the two differ, which keeps their members apart.
const SHARED_BUILD: &str = "cargo build --locked --workspace --bin conflux --bench hot_paths";

/// Returns the release's program, and builds it unless it is cached.
pub(super) fn program(root: &Path) -> Result<PathBuf, Failure> {
    let shared = examples::target(root);
    let place = shared.join("released");
    let name = &COMMIT[..7];
    let built = place.join(format!("conflux-{name}"));
    if built.exists() {
        return Ok(built);
    }
    let source = place.join(format!("source-{name}"));
    let failed = |error: std::io::Error| format!("{}: {error}", source.display());
    fs::create_dir_all(&source).map_err(failed)?;
    let archive = place.join("source.tar").display().to_string();
    write_archive(root, &archive)?;
    run(root, &format!("tar -x -m -f {archive} -C {}", source.display()), &[])?;
    let target = place.display().to_string();
    let shared = shared.display().to_string();
    run(&source, SHARED_BUILD, &[("CARGO_TARGET_DIR", &target), ("CARGO_BUILD_BUILD_DIR", &shared)])?;
    fs::rename(place.join("debug").join("conflux"), &built).map_err(failed)?;
    Ok(built)
}

/// Writes the release's source files into the file `archive`.
fn write_archive(root: &Path, archive: &str) -> Result<(), Failure> {
    let output = Command::new("git").current_dir(root).args(["archive", "-o", archive, COMMIT]).output();
    let output = output.map_err(|error| format!("cannot run git: {error}"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let help = "it needs a full clone (`git fetch --unshallow`)";
        return Err(format!("git cannot read the released commit {COMMIT}; {help}: {}", stderr.trim()));
    }
    Ok(())
}
