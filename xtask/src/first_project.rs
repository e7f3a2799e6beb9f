//! `cargo xtask init`: writes a project, and a package to try it with, without waiting for an optimized build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::examples::{built, target};
use crate::packing::{self, PACKAGE, VERSION};
use crate::steps::{Failure, execute, run, typed};

/// The file whose presence marks a package as unoptimized. `lib/native.js` looks for it.
const UNOPTIMIZED: &str = "native/UNOPTIMIZED";

/// Writes the application of `conflux init` into `directory`.
pub(crate) fn write(root: &Path, directory: &Path) -> Result<(), Failure> {
    // Without a list of packages, Cargo selects the same features as for `cargo run`, and so compiles only the addon.
    run(root, "cargo build", &[])?;
    let file = pack(root)?;
    execute(Command::new(built(root, "conflux")).args(["init", "--web"]).arg(directory).env("CONFLUX_TGZ", &file))?;
    println!("\nthe project uses {}, which is not optimized", file.display());
    println!("before you deploy, build the optimized package with `cargo xtask npm`, and install it in the project");
    Ok(())
}

/// Packs the unoptimized binaries with the mark that makes the package warn, and refuse to deploy.
fn pack(root: &Path) -> Result<PathBuf, Failure> {
    let binaries = packing::place_built(root, "debug")?;
    packing::strip(&binaries)?;
    let mark = root.join(PACKAGE).join(UNOPTIMIZED);
    packing::write(&mark, "This package was built without optimization, for a first try.\n")?;
    let packed = packing::pack_placed(root, &target(root));
    fs::remove_file(&mark).map_err(|error| format!("cannot remove {}: {error}", mark.display()))?;
    let file = root.join(format!("conflux-{VERSION}-unoptimized.tgz"));
    packing::copy(&packed?, &file)?;
    Ok(file)
}

/// Writes a project, and checks that its tests pass and that it cannot be deployed.
pub(crate) fn check(root: &Path) -> Result<(), Failure> {
    let project = std::env::temp_dir().join(format!("conflux-first-project-{}", std::process::id()));
    let checked = write(root, &project).and_then(|()| check_project(&project));
    let _ = fs::remove_dir_all(&project);
    checked
}

fn check_project(project: &Path) -> Result<(), Failure> {
    run(project, "npm install --no-audit --no-fund", &[])?;
    run(project, "npm test", &[])?;
    let deploy = typed(project, "npm run deploy").output().map_err(|error| format!("cannot run npm: {error}"))?;
    let errors = String::from_utf8_lossy(&deploy.stderr);
    if deploy.status.success() || !errors.contains("cannot be deployed") {
        return Err(format!("`npm run deploy` did not refuse the unoptimized package:\n{errors}"));
    }
    Ok(())
}
