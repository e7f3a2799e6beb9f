//! Skips a slow check whose inputs have not changed. A committed file has a digest of the inputs with which it last passed.

use std::fs;
use std::hash::{DefaultHasher, Hasher as _};
use std::path::Path;
use std::process::Command;

use crate::steps::Failure;

/// Each input is the lines that match a pattern in some files.
pub(crate) type Inputs = [(&'static str, &'static [&'static str])];

/// The record of one check.
pub(crate) struct Passed {
    /// The name of the file in `xtask/digests`.
    pub(crate) name: &'static str,
    pub(crate) inputs: &'static Inputs,
}

impl Passed {
    fn file(&self) -> String {
        format!("xtask/digests/{}", self.name)
    }

    /// Returns the digest of the inputs, or `None` outside a git repository.
    fn digest(&self, root: &Path) -> Option<String> {
        let mut hasher = DefaultHasher::new();
        for (pattern, files) in self.inputs {
            let mut command = Command::new("git");
            command.args(["grep", "--no-line-number", "--no-color", "-E", "-e", pattern, "--"]).args(*files);
            hasher.write(&command.current_dir(root).output().ok().filter(|found| found.status.success())?.stdout);
        }
        Some(format!("{:016x}\n", hasher.finish()))
    }

    /// Records that the check has passed with the present inputs.
    pub(crate) fn record(&self, root: &Path) -> Result<(), Failure> {
        let written = self.digest(root).map_or(Ok(()), |digest| fs::write(root.join(self.file()), digest));
        written.map_err(|error| format!("cannot write {}: {error}", self.file()))
    }

    /// Runs `check`, unless it has passed with the same inputs. It must [record](Self::record) its success.
    pub(crate) fn run_if_changed(
        &self,
        root: &Path,
        check: impl FnOnce(&Path) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let is_recorded = |digest| fs::read_to_string(root.join(self.file())).is_ok_and(|passed| passed == digest);
        if self.digest(root).is_some_and(is_recorded) {
            println!("     skipped: it has passed with the same inputs, according to {}", self.file());
            return Ok(());
        }
        check(root)?;
        println!("     commit {} and any baseline that has changed, so that later runs skip this step", self.file());
        Ok(())
    }
}
