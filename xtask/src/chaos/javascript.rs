//! Runs the JavaScript clients in Node processes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use super::process::Process;

/// How long a script may take to finish its calls in a healed cluster.
const END_PATIENCE: Duration = Duration::from_secs(60);

const FILES: [(&str, &str); 13] = [
    ("package.json", r#"{"type":"module"}"#),
    ("stores.mjs", include_str!("stores.mjs")),
    ("users.mjs", include_str!("users.mjs")),
    ("user-links.mjs", include_str!("user-links.mjs")),
    ("client.js", include_str!("../../../crates/http/client.js")),
    ("connection.js", include_str!("../../../crates/http/connection.js")),
    ("draft.js", include_str!("../../../crates/http/draft.js")),
    ("patch.js", include_str!("../../../crates/http/patch.js")),
    ("store.js", include_str!("../../../crates/http/store.js")),
    ("store-http.js", include_str!("../../../crates/http/store-http.js")),
    ("store-socket.js", include_str!("../../../crates/http/store-socket.js")),
    ("users.js", include_str!("../../../crates/http/users.js")),
    ("values.js", include_str!("../../../crates/http/values.js")),
];

/// Writes the scripts and their modules to the directory that has `ledger.js`.
pub(super) fn install(directory: &Path) -> Result<(), String> {
    FILES.into_iter().try_for_each(|(name, text)| {
        fs::write(directory.join(name), text).map_err(|error| format!("cannot write {name}: {error}"))
    })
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
        // Node 20 has no `WebSocket` without this flag.
        command.current_dir(directory).arg("--experimental-websocket").arg(format!("{name}.mjs")).args(arguments);
        let output = directory.join(format!("{name}.log"));
        Ok(Script { name, process: Process::start(command, &output)?, output })
    }

    /// Asks the script to finish.
    pub(super) fn end(&self) {
        self.process.end();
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

#[cfg(test)]
mod tests {
    use super::FILES;

    #[test]
    fn every_imported_module_is_installed() {
        for (name, text) in FILES {
            for import in text.lines().filter(|line| line.starts_with("import ")) {
                let Some((_, module)) = import.trim_end_matches('\'').split_once(" from './") else { continue };
                let is_installed = module == "ledger.js" || FILES.iter().any(|(file, _)| *file == module);
                assert!(is_installed, "{name} imports {module}: add it to FILES");
            }
        }
    }
}
