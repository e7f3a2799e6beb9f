//! Installs compilers and other tools for a release in `target/cross`.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::{env, fs};

use crate::examples::target;
use crate::packing::write;
use crate::steps::{Failure, execute, typed};
use crate::tools::on_path;

const RUST: &str = "1.96.0";
/// The version that `rustc -vV` reports for [`RUST`]. Another may not read its profiles.
const LLVM: &str = "22.1.2";
const ZIG: &str = "cargo-zigbuild==0.24.1 ziglang==0.15.2";

/// The targets whose types the full tier checks. [`rust`] has their standard libraries.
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

/// Installs Rust with the source of its standard library.
pub(super) fn rust(root: &Path) -> Result<PathBuf, Failure> {
    let host = format!("{}-unknown-linux-gnu", env::consts::ARCH);
    let libraries = [&host, CHECKED[0], CHECKED[1]].map(|target| format!("rust-std-{target}={RUST}")).join(" ");
    // The dependencies are a C compiler, which this machine has.
    conda(root, "rust", &format!("--no-deps rust={RUST} rust-src={RUST} {libraries}"))
}

/// Installs LLVM's tools.
pub(super) fn llvm(root: &Path) -> Result<PathBuf, Failure> {
    conda(root, "llvm", &format!("llvm-tools={LLVM}"))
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
