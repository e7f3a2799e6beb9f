//! Records which code a running program uses, so that the compiler can optimize the release for that.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::packages::scratch;
use super::platforms::Platform;
use super::toolchain::{self, path_with};
use crate::steps::{Failure, execute, run, typed};

/// The commands that run the instrumented program, `PROGRAM`. Code that none of them runs is optimized for size.
const WORKLOADS: [&str; 7] = [
    "node bench/cards/main.js --conflux PROGRAM --subjects script,reducer --only load --connections 1000:100 --rounds 2",
    "node bench/cards/main.js --conflux PROGRAM --subjects script --only cost,webhooks --rooms 10000",
    "node bench/large/main.js --conflux PROGRAM --rounds 1 --scale 0.1",
    "PROGRAM bench --channel tcp --callers 1,256 --seconds 1",
    "PROGRAM sim crates/commands/templates/app.js --seeds 4",
    "PROGRAM sim bench/cards/containers/table.js --seeds 4",
    "PROGRAM sim xtask/src/chaos/bank.js --calls xtask/src/release/transfers.txt --rooms-awake 4 --seeds 2 --seconds 10",
];

/// Returns whether `platform` gets profile-guided optimization. That needs a machine that runs it, and a measured gain.
pub(super) fn applies(platform: Platform) -> bool {
    cfg!(all(target_os = "linux", target_arch = "x86_64")) && platform.name == "linux-x64-gnu"
}

/// Builds an instrumented `program`, runs the workloads, and returns the file with their profile.
///
/// `cargo` must be the command that builds the release. With any other, functions may get other names, and the compiler
/// would silently ignore their profile.
pub(super) fn profile(root: &Path, mut cargo: Command, program: &Path) -> Result<PathBuf, Failure> {
    let llvm = toolchain::llvm(root)?;
    let counts = scratch(root, "counts")?;
    run(root, "npm install --no-package-lock --ignore-scripts --prefix bench/launcher", &[])?;
    run(root, "npm install --no-package-lock --ignore-scripts --prefix bench/cards", &[])?;
    // Zig cannot link the profiler.
    execute(cargo.args(["--bin", "conflux"]).env("CARGO_ENCODED_RUSTFLAGS", "-Cprofile-generate\x1f-Clinker=cc"))?;
    for workload in WORKLOADS {
        let mut words = workload.split(' ').map(|word| if word == "PROGRAM" { program } else { Path::new(word) });
        let mut command = Command::new(words.next().expect("a workload has a program"));
        // With `%m`, all processes add to one file.
        execute(command.args(words).current_dir(root).env("LLVM_PROFILE_FILE", counts.join("%m.profraw")))?;
    }
    let profile = toolchain::directory(root).join("conflux.profdata");
    execute(typed(root, "llvm-profdata merge -o").args([&profile, &counts]).env("PATH", path_with(&[&llvm])?))?;
    Ok(profile)
}
