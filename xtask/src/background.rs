//! Runs another command of `xtask` on the processor time that the current one leaves idle.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};

use crate::examples::{read, target};
use crate::steps::{Failure, typed};

/// A running command. Dropping it ends the command, although a step that has begun runs to its end.
pub(crate) struct Background {
    line: String,
    child: Child,
    log: PathBuf,
}

impl Background {
    /// Starts `cargo xtask LINE` with the lowest priority. Its output goes to a file in the target directory.
    pub(crate) fn start(root: &Path, line: &str) -> Result<Background, Failure> {
        let log = target(root).join("background.log");
        let failed =
            |error: std::io::Error| format!("cannot start `cargo xtask {line}` into {}: {error}", log.display());
        fs::create_dir_all(target(root)).map_err(failed)?;
        let output = File::create(&log).map_err(failed)?;
        let mut command = typed(root, &format!("nice -n 19 cargo xtask {line}"));
        command.stdin(Stdio::null()).stdout(output.try_clone().map_err(failed)?).stderr(output);
        let child = command.spawn().map_err(failed)?;
        println!("     cargo xtask {line} writes to {}", log.display());
        Ok(Background { line: line.to_owned(), child, log })
    }

    /// Waits for the command, and prints its output.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        let line = &self.line;
        println!("     waiting for cargo xtask {line}, which writes to {}", self.log.display());
        let status = self.child.wait().map_err(|error| format!("cannot wait for `cargo xtask {line}`: {error}"))?;
        print!("{}", read(&self.log)?);
        if status.success() { Ok(()) } else { Err(format!("failed ({status}): cargo xtask {line}")) }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
