//! Builds released versions of the program from their commits.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::examples;
use crate::steps::{Failure, run};

/// A release whose nodes can serve among those of the current build.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    /// It has format level 4, kinds of room, purges, learners and sleeping rooms.
    Last,
    /// It has format level 3, users, rooms and effects.
    Third,
    /// It has format level 2, and no sockets.
    Second,
    /// It also lacks `/follow`.
    First,
}

impl Release {
    pub(super) const ALL: [Release; 4] = [Release::Last, Release::Third, Release::Second, Release::First];

    /// Returns the option that selects this release.
    pub(super) fn flag(self) -> &'static str {
        match self {
            Release::Last => "--old",
            Release::Third => "--third",
            Release::Second => "--older",
            Release::First => "--oldest",
        }
    }

    fn commit(self) -> &'static str {
        match self {
            Release::Last => "7f9c41fec14896552fdaf883afdc99a11ce8bd64",
            Release::Third => "fa43cd8956e7847d4772c67a3d6db720640b2ddd",
            Release::Second => "b5819b3fb102959f2bfc487065734a9be70b0d89",
            Release::First => "d724e57d594006e521a7da01641f633ee0bb0aa0",
        }
    }

    /// Returns the release's program, and builds it unless it is cached.
    pub(super) fn program(self, root: &Path) -> Result<PathBuf, Failure> {
        let (commit, shared) = (self.commit(), examples::target(root));
        let place = shared.join("released");
        let built = place.join(format!("conflux-{}", &commit[..7]));
        if built.exists() {
            return Ok(built);
        }
        let source = place.join(format!("source-{}", &commit[..7]));
        let failed = |error: std::io::Error| format!("{}: {error}", source.display());
        fs::create_dir_all(&source).map_err(failed)?;
        let archive = place.join("source.tar").display().to_string();
        let packed = Command::new("git").current_dir(root).args(["archive", "-o", &archive, commit]).output();
        let packed = packed.map_err(|error| format!("cannot run git: {error}"))?;
        if !packed.status.success() {
            let stderr = String::from_utf8_lossy(&packed.stderr);
            let help = "it needs a full clone (`git fetch --unshallow`)";
            return Err(format!("{} cannot read the commit {commit}; {help}: {}", self.flag(), stderr.trim()));
        }
        run(root, &format!("tar -x -m -f {archive} -C {}", source.display()), &[])?;
        let (target, shared) = (place.display().to_string(), shared.display().to_string());
        match self {
            Release::Last => {
                run(&source, SHARED_BUILD, &[("CARGO_TARGET_DIR", &target), ("CARGO_BUILD_BUILD_DIR", &shared)])?;
            }
            _ => run(&source, "cargo build -p conflux-cli", &[("CARGO_TARGET_DIR", &target)])?,
        }
        fs::rename(place.join("debug").join("conflux"), &built).map_err(failed)?;
        Ok(built)
    }
}

/// Builds the last release with the dependencies that the workspace has already compiled.
///
/// `--workspace` and a benchmark give the dependencies the same features as the workspace's tests do. Cargo identifies a
/// member by its version and relative path. One member has the same version in both, so another profile keeps it apart.
const SHARED_BUILD: &str = "cargo build --locked --workspace --bin conflux --bench hot_paths \
    --config profile.dev.package.base2histogram.codegen-units=255";
