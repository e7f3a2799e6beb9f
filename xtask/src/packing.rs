//! Helpers for building npm packages.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::examples::target;
use crate::licenses;
use crate::steps::{Failure, run, typed};

pub(crate) const PACKAGE: &str = "packages/conflux";

/// The version in `package.json`.
pub(crate) const VERSION: &str = "3.0.0";

/// Builds the package's JavaScript, and copies a profile's binaries into the package. Returns their new directory.
pub(crate) fn place_built(root: &Path, profile: &str) -> Result<PathBuf, Failure> {
    build_javascript(root)?;
    let native = root.join(PACKAGE).join("native");
    // An earlier build may have left a mark if it was interrupted.
    let _ = fs::remove_dir_all(&native);
    let platform = machine()?;
    let directory = native.join(&platform);
    copy_binaries(&platform, &target(root).join(profile), &directory)?;
    Ok(directory)
}

/// Removes the symbols, which are a third of unoptimized binaries. It does so only on Linux, because the tools of other systems differ.
pub(crate) fn strip(binaries: &Path) -> Result<(), Failure> {
    if cfg!(target_os = "linux") { run(binaries, "strip conflux conflux.node", &[]) } else { Ok(()) }
}

/// Packs the files of [`place_built`], and returns the archive.
pub(crate) fn pack_placed(root: &Path, into: &Path) -> Result<PathBuf, Failure> {
    let package = root.join(PACKAGE);
    write_licenses(root, None, &package)?;
    pack_at(&package, into)
}

/// Runs `npm pack` in a directory and returns the archive.
pub(crate) fn pack_at(package: &Path, into: &Path) -> Result<PathBuf, Failure> {
    let into = into.to_str().ok_or("the directory's name is not valid UTF-8")?;
    let output = typed(package, "npm pack --silent --pack-destination").arg(into).output();
    let output = output.map_err(|error| format!("cannot run npm: {error}"))?;
    if !output.status.success() {
        return Err(format!("npm pack failed:\n{}", String::from_utf8_lossy(&output.stderr)));
    }
    Ok(Path::new(into).join(String::from_utf8_lossy(&output.stdout).trim()))
}

/// Returns Node's name for this platform, such as `linux-x64-gnu`.
pub(crate) fn machine() -> Result<String, Failure> {
    let name = "const { header } = process.report.getReport(); process.stdout.write(`${process.platform}-${process.arch}\
                ${process.platform === 'linux' ? header.glibcVersionRuntime ? '-gnu' : '-musl' : ''}`)";
    let printed =
        Command::new("node").args(["-e", name]).output().map_err(|error| format!("cannot run node: {error}"))?;
    Ok(String::from_utf8_lossy(&printed.stdout).into_owned())
}

pub(crate) fn copy(from: &Path, to: &Path) -> Result<(), Failure> {
    // Unlink first, so that a process that has loaded the old file keeps it intact.
    let _ = fs::remove_file(to);
    let copied = fs::copy(from, to);
    copied.map(drop).map_err(|error| format!("cannot copy {} to {}: {error}", from.display(), to.display()))
}

pub(crate) fn write(path: &Path, text: &str) -> Result<(), Failure> {
    fs::write(path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))
}

pub(crate) fn create_directory(path: &Path) -> Result<(), Failure> {
    fs::create_dir_all(path).map_err(|error| format!("cannot create {}: {error}", path.display()))
}

/// Returns the names of a platform's program and Node addon: Cargo's, and that in a package.
pub(crate) fn binaries(platform: &str) -> [(&'static str, &'static str); 2] {
    let (program, addon) = match platform.split('-').next() {
        Some("win32") => ("conflux.exe", "conflux_napi.dll"),
        Some("darwin") => ("conflux", "libconflux_napi.dylib"),
        _ => ("conflux", "libconflux_napi.so"),
    };
    [(program, program), (addon, "conflux.node")]
}

/// Copies a platform's program and addon from Cargo's directory into a package's.
pub(crate) fn copy_binaries(platform: &str, from: &Path, to: &Path) -> Result<(), Failure> {
    create_directory(to)?;
    binaries(platform).iter().try_for_each(|(built, name)| copy(&from.join(built), &to.join(name)))
}

/// Writes the licenses of conflux, and of the dependencies that it has on a target or on this machine.
pub(crate) fn write_licenses(root: &Path, target: Option<&str>, into: &Path) -> Result<(), Failure> {
    for name in ["LICENSE-APACHE", "LICENSE-MIT"] {
        copy(&root.join(name), &into.join(name))?;
    }
    write(&into.join("LICENSES-THIRD-PARTY.txt"), &licenses::text(root, &["conflux-napi", "conflux-cli"], target)?)
}

/// Builds the package's JavaScript.
pub(crate) fn build_javascript(root: &Path) -> Result<(), Failure> {
    run(&root.join(PACKAGE), "npm ci --no-audit --no-fund", &[])?;
    run(&root.join(PACKAGE), "npm run --silent build", &[])
}
