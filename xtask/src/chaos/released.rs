//! Builds released versions of the program from their commits.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::examples;
use crate::steps::{Failure, run};

/// A release whose nodes can serve among those of the current build.
///
/// Releases are ordered by age, and each has the features of the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Release {
    /// It has format level 2, and neither sockets nor `/follow`.
    First,
    /// It adds `/follow`.
    Second,
    /// It adds format level 3, users, rooms and effects.
    Third,
    /// It adds format level 4, kinds of room, purges, learners and sleeping rooms.
    Fourth,
    /// It adds format level 5, calls across rooms, tables, and the repair of a damaged file of rooms.
    Fifth,
    /// It adds format level 6 and mutations.
    Sixth,
}

/// The fewest digits that name a commit.
const DIGITS_MIN: usize = 7;

impl Release {
    const ALL: [Release; 6] =
        [Release::First, Release::Second, Release::Third, Release::Fourth, Release::Fifth, Release::Sixth];

    /// The release that `--old` selects.
    pub(super) const NEWEST: Release = Release::Sixth;

    /// Parses the value of `--release`, which is a commit or its first digits.
    pub(super) fn parse(word: &str) -> Result<Release, String> {
        let is_named = |release: &Release| word.len() >= DIGITS_MIN && release.commit().starts_with(word);
        Release::ALL.into_iter().find(is_named).ok_or_else(|| {
            let known = Release::ALL.map(Release::word).join(", ");
            format!("--release must be one of the released commits {known}, not {word:?}")
        })
    }

    /// Returns the abbreviated commit, which names the release in options and messages.
    pub(super) fn word(self) -> &'static str {
        &self.commit()[..DIGITS_MIN]
    }

    fn commit(self) -> &'static str {
        match self {
            Release::First => "d724e57d594006e521a7da01641f633ee0bb0aa0",
            Release::Second => "b5819b3fb102959f2bfc487065734a9be70b0d89",
            Release::Third => "fa43cd8956e7847d4772c67a3d6db720640b2ddd",
            Release::Fourth => "7f9c41fec14896552fdaf883afdc99a11ce8bd64",
            Release::Fifth => "47574abc5e6aca54c071f0eef9801bff964659eb",
            Release::Sixth => "a5ee91b8c293d3faa3554565d7da885fe7451c65",
        }
    }

    /// Returns the text that a file of the repository has in this release.
    pub(super) fn file(self, root: &Path, path: &str) -> Result<String, Failure> {
        self.git(root, &["show", &format!("{}:{path}", self.commit())])
    }

    /// Runs a command of git that reads this release, and returns its output.
    fn git(self, root: &Path, arguments: &[&str]) -> Result<String, Failure> {
        let output = Command::new("git").current_dir(root).args(arguments).output();
        let output = output.map_err(|error| format!("cannot run git: {error}"))?;
        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            let help = "it needs a full clone (`git fetch --unshallow`)";
            return Err(format!("git cannot read the released commit {}; {help}: {}", self.commit(), stderr.trim()));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Returns the release's program, and builds it unless it is cached.
    pub(super) fn program(self, root: &Path) -> Result<PathBuf, Failure> {
        let shared = examples::target(root);
        let place = shared.join("released");
        let built = place.join(format!("conflux-{}", self.word()));
        if built.exists() {
            return Ok(built);
        }
        let source = place.join(format!("source-{}", self.word()));
        let failed = |error: std::io::Error| format!("{}: {error}", source.display());
        fs::create_dir_all(&source).map_err(failed)?;
        let archive = place.join("source.tar").display().to_string();
        self.git(root, &["archive", "-o", &archive, self.commit()])?;
        run(root, &format!("tar -x -m -f {archive} -C {}", source.display()), &[])?;
        let target = place.display().to_string();
        if self >= Release::Fourth {
            let shared = shared.display().to_string();
            run(&source, SHARED_BUILD, &[("CARGO_TARGET_DIR", &target), ("CARGO_BUILD_BUILD_DIR", &shared)])?;
        } else {
            run(&source, "cargo build -p conflux-cli", &[("CARGO_TARGET_DIR", &target)])?;
        }
        fs::rename(place.join("debug").join("conflux"), &built).map_err(failed)?;
        Ok(built)
    }
}

/// Builds a recent release with the dependencies that the workspace has already compiled.
///
/// `--workspace` and a benchmark give the dependencies the same features as the workspace's tests do. Cargo identifies a
/// member by its version and relative path. The versions of the two differ, which keeps their members apart.
const SHARED_BUILD: &str = "cargo build --locked --workspace --bin conflux --bench hot_paths";
