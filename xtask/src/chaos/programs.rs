//! Which program a node is started with.

use std::path::{Path, PathBuf};

use super::random::Random;

/// The program that was built, and maybe that of the last release.
pub(super) struct Programs {
    present: PathBuf,
    released: Option<PathBuf>,
    /// The release is no longer started.
    is_retired: bool,
    random: Random,
    /// How many starts there were of each.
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

    /// How often each was started; nothing where there is one only.
    pub(super) fn told(&self) -> String {
        let [released, present] = self.starts;
        match self.released {
            Some(_) => format!("{released} starts of the last release, {present} of this one\n"),
            None => String::new(),
        }
    }

    pub(super) fn retire_release(&mut self) {
        self.is_retired = true;
    }

    pub(super) fn present(&self) -> &Path {
        &self.present
    }

    /// For the next start. A cluster is founded by the last release, if there is one; then each start takes either.
    pub(super) fn next(&mut self, founds: bool) -> &Path {
        match &self.released {
            Some(released) if founds || (!self.is_retired && self.random.below(2) == 0) => {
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
