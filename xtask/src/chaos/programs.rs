//! Chooses the executable for each start of a node.

use std::path::{Path, PathBuf};

use super::random::Random;

/// The current build and, optionally, a released one.
pub(super) struct Programs {
    present: PathBuf,
    released: Option<PathBuf>,
    /// Whether the released build is no longer used.
    is_retired: bool,
    random: Random,
    /// The number of starts of the released and the current build.
    starts: [usize; 2],
}

impl Programs {
    pub(super) fn new(present: &Path, released: Option<PathBuf>, seed: u64) -> Programs {
        Programs {
            present: present.to_owned(),
            released,
            is_retired: false,
            random: Random::new(seed, 900),
            starts: [0, 0],
        }
    }

    /// Describes how often each build was started. Empty if there is only one.
    pub(super) fn summary(&self) -> String {
        let [released, present] = self.starts;
        match self.released {
            Some(_) => format!("{released} starts of the release, {present} of the current build\n"),
            None => String::new(),
        }
    }

    pub(super) fn has_release(&self) -> bool {
        self.released.is_some()
    }

    pub(super) fn retire_release(&mut self) {
        self.is_retired = true;
    }

    pub(super) fn present(&self) -> &Path {
        &self.present
    }

    /// Returns the executable for the next start. Founders use the released build if there is one. The next start uses
    /// the current build, so that every run has a mixed cluster. Later starts pick at random.
    pub(super) fn next(&mut self, founds: bool) -> &Path {
        match &self.released {
            Some(released) if founds || (!self.is_retired && self.starts[1] > 0 && self.random.below(2) == 0) => {
                self.starts[0] += 1;
                released
            }
            _ => {
                self.starts[1] += 1;
                &self.present
            }
        }
    }
}
