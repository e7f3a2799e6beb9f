//! Runs the JavaScript clients in Node processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::process::Process;

/// How long a script may take to finish its calls in a healed cluster.
const END_PATIENCE: Duration = Duration::from_secs(60);

/// The scripts and the modules that they import: each folder of the repository, and its place in a run's directory.
const FOLDERS: [(&str, &str); 4] = [
    ("packages/conflux/browser", ""),
    ("packages/conflux/browser/users", "users"),
    ("xtask/src/chaos", ""),
    ("xtask/src/chaos/players", "players"),
];

/// Copies the scripts and their modules to the directory of a run.
pub(super) fn install(root: &Path, directory: &Path) -> Result<(), String> {
    let copy = |from: &Path, to: &Path| {
        fs::create_dir_all(to)?;
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            if entry.path().extension().is_some_and(|extension| extension == "js" || extension == "mjs") {
                fs::copy(entry.path(), to.join(entry.file_name()))?;
            }
        }
        Ok(())
    };
    FOLDERS
        .into_iter()
        .try_for_each(|(from, to)| copy(&root.join(from), &directory.join(to)))
        .and_then(|()| fs::write(directory.join("package.json"), r#"{"type":"module"}"#))
        .map_err(|error| format!("cannot copy the scripts to {}: {error}", directory.display()))
}

/// A running script. It prints lines of JSON, and finishes its calls after SIGTERM.
pub(super) struct Script {
    name: &'static str,
    process: Process,
    output: PathBuf,
}

impl Script {
    /// Starts the installed file `NAME.mjs`.
    pub(super) fn start(directory: &Path, name: &'static str, arguments: &[String]) -> Result<Script, String> {
        let mut command = Command::new("node");
        command.current_dir(directory).arg(format!("{name}.mjs")).args(arguments);
        let output = directory.join(format!("{name}.log"));
        Ok(Script { name, process: Process::start(command, &output)?, output })
    }

    /// Asks the script to finish.
    pub(super) fn end(&self) {
        self.process.end();
    }

    pub(super) fn has_exited(&mut self) -> bool {
        self.process.ended().is_some()
    }

    /// Returns the output so far.
    pub(super) fn printed(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.output).unwrap_or_default()).into_owned()
    }

    /// Waits for the script to exit after [`end`](Script::end), and returns its output.
    pub(super) fn output(mut self) -> Result<String, String> {
        let file = self.output.display();
        match self.process.wait(END_PATIENCE) {
            Some(status) if status.success() => {}
            status => return Err(format!("the {} exited with {status:?}: see {file}", self.name)),
        }
        fs::read_to_string(&self.output).map_err(|error| format!("cannot read {file}: {error}"))
    }
}
