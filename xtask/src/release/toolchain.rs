//! Installs the tools for a release, most of them in `target/cross`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::examples::target;
use crate::packing::write;
use crate::steps::{Failure, execute, run, typed};
use crate::tools::on_path;

const ZIG: &str = "cargo-zigbuild==0.25.1 ziglang==0.17.1";

/// The targets whose types the full tier checks.
pub(super) const CHECKED: [&str; 2] = ["aarch64-apple-darwin", "x86_64-pc-windows-msvc"];

pub(super) fn directory(root: &Path) -> PathBuf {
    target(root).join("cross")
}

/// Returns the directory `name`. Unless it is complete and has this `version`, `install` first creates it.
pub(super) fn cached(
    root: &Path,
    name: &str,
    version: &str,
    install: impl FnOnce(&Path) -> Result<(), Failure>,
) -> Result<PathBuf, Failure> {
    let place = directory(root).join(name);
    let stamp = place.join("installed.txt");
    if fs::read_to_string(&stamp).ok().as_deref() != Some(version) {
        let _ = fs::remove_dir_all(&place);
        install(&place)?;
        write(&stamp, version)?;
    }
    Ok(place)
}

/// Installs packages from conda-forge.
pub(crate) fn conda(root: &Path, name: &str, packages: &str) -> Result<PathBuf, Failure> {
    cached(root, name, packages, |place| {
        if !on_path("micromamba") {
            return Err(format!("micromamba is missing; install it, so that it can fetch {name} from conda-forge"));
        }
        execute(typed(root, &format!("micromamba create -q -y -c conda-forge {packages} -p")).arg(place))
    })
}

/// Installs the LLVM tools of the compiler in use, and returns the directory that has their `bin`. Other versions may not read
/// that compiler's profiles.
pub(super) fn llvm(root: &Path) -> Result<PathBuf, Failure> {
    run(root, "rustup component add llvm-tools", &[])?;
    let output = typed(root, "rustc --print target-libdir").output();
    let output = output.map_err(|error| format!("cannot run rustc: {error}"))?;
    let libraries = PathBuf::from(String::from_utf8_lossy(&output.stdout).trim());
    libraries.parent().map(Path::to_owned).ok_or_else(|| "`rustc --print target-libdir` printed no directory".into())
}

/// Installs Zig, which compiles C and links for all platforms, in a Python environment.
pub(super) fn zig(root: &Path) -> Result<PathBuf, Failure> {
    cached(root, "zig", ZIG, |place| {
        execute(typed(root, "python3 -m venv").arg(place))?;
        execute(typed(root, &format!("python3 -m pip install -q {ZIG}")).env("PATH", path_with(&[place])?))
    })
}

/// Returns a `PATH` that begins with the programs of these installations.
pub(super) fn path_with(places: &[&Path]) -> Result<OsString, Failure> {
    let rest = env::var_os("PATH").unwrap_or_default();
    let all = places.iter().map(|place| place.join("bin")).chain(env::split_paths(&rest));
    env::join_paths(all).map_err(|error| format!("cannot extend PATH: {error}"))
}
