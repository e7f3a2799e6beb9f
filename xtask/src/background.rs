//! Runs another command on the processor time that the current one leaves idle.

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
    /// Starts a command with a lower priority: `niceness` is at most 19. Its output goes to `NAME.log` in the target
    /// directory.
    pub(crate) fn start(root: &Path, name: &str, niceness: u8, line: &str) -> Result<Background, Failure> {
        let log = target(root).join(format!("{name}.log"));
        let failed = |error: std::io::Error| format!("cannot start `{line}` into {}: {error}", log.display());
        fs::create_dir_all(target(root)).map_err(failed)?;
        let output = File::create(&log).map_err(failed)?;
        let mut command = typed(root, &format!("nice -n {niceness} {line}"));
        command.stdin(Stdio::null()).stdout(output.try_clone().map_err(failed)?).stderr(output);
        let child = command.spawn().map_err(failed)?;
        println!("     {line} writes to {}", log.display());
        Ok(Background { line: line.to_owned(), child, log })
    }

    /// Waits for the command, and prints its output.
    pub(crate) fn finish(mut self) -> Result<(), Failure> {
        let line = &self.line;
        println!("     waiting for {line}, which writes to {}", self.log.display());
        let status = self.child.wait().map_err(|error| format!("cannot wait for `{line}`: {error}"))?;
        print!("{}", read(&self.log)?);
        if status.success() { Ok(()) } else { Err(format!("failed ({status}): {line}")) }
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
