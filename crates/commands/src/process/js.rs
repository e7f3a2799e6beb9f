//! Starts the npm package's scripts in the JavaScript runtime that has started this program.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;

/// Returns whether an executable is Deno. Bun takes the arguments of Node, and so does Deno under the name `node`.
pub(crate) fn is_deno(runtime: &OsStr) -> bool {
    Path::new(runtime).file_name().is_some_and(|name| name.to_string_lossy().starts_with("deno"))
}

/// Returns a command whose next arguments are the runtime's options, and then a script.
pub(crate) fn command(runtime: &OsStr) -> Command {
    let mut command = Command::new(runtime);
    if is_deno(runtime) {
        // The scripts start esbuild, and the permission to start a program already lifts Deno's sandbox.
        command.args(["run", "--allow-all"]);
    }
    command
}
