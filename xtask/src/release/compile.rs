//! Compiles the program and the addon for a platform.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::platforms::{GLIBC, Platform};
use super::toolchain::{self, CHECKED, path_with};
use super::training;
use crate::packing::{create_directory, write};
use crate::steps::{Failure, execute, run, typed};

const CRATES: &str = "--locked -p conflux-cli -p conflux-napi";

/// Builds the binaries, and returns their directory.
pub(super) fn build(root: &Path, platform: Platform) -> Result<PathBuf, Failure> {
    let directory = toolchain::directory(root);
    let cargo = || -> Result<Command, Failure> {
        let mut cargo = if cfg!(target_os = "linux") { with_zig(root, platform)? } else { natively(root, platform)? };
        cargo.args(["--profile", "dist"]).env("CARGO_TARGET_DIR", &directory);
        Ok(cargo)
    };
    let mut release = cargo()?;
    let built = directory.join(platform.target).join("dist");
    if training::applies(platform) {
        let profile = training::profile(root, cargo()?, &built.join("conflux"))?;
        release.env("CARGO_ENCODED_RUSTFLAGS", format!("-Cprofile-use={}", profile.display()));
    }
    execute(&mut release).map(|()| built)
}

fn natively(root: &Path, Platform { target, .. }: Platform) -> Result<Command, Failure> {
    run(root, &format!("rustup target add {target}"), &[])?;
    let mut cargo = typed(root, &format!("cargo build {CRATES} --target {target}"));
    if cfg!(windows) {
        // Users would otherwise have to install the runtime of Visual C++.
        cargo.env("CARGO_ENCODED_RUSTFLAGS", "-Ctarget-feature=+crt-static");
    }
    Ok(cargo)
}

fn with_zig(root: &Path, platform: Platform) -> Result<Command, Failure> {
    let mut cargo = typed(root, &format!("cargo zigbuild {CRATES}"));
    cargo.env("PATH", path_with(&[&toolchain::zig(root)?])?);
    // A stable compiler then builds the standard library from its source, for any target. That source lacks the profiler.
    if !training::applies(platform) {
        run(root, "rustup component add rust-src", &[])?;
        cargo.arg("-Zbuild-std").env("RUSTC_BOOTSTRAP", "1");
    }
    let mut target = platform.target.to_owned();
    let mut flag = String::new();
    match platform.parts() {
        ["darwin", ..] => {}
        ["win32", ..] => {
            // napi's build insists on this library, although the addon looks Node's functions up when it loads.
            let node = toolchain::directory(root).join("libnode");
            create_directory(&node)?;
            ["libnode.dll", "libnode.a"].iter().try_for_each(|name| write(&node.join(name), "!<arch>\n"))?;
            cargo.env("LIBNODE_PATH", node);
        }
        // An addon cannot contain the C library.
        [.., "musl"] => flag = "-Ctarget-feature=-crt-static".into(),
        _ => target = format!("{target}.{GLIBC}"),
    }
    cargo.args(["--target", &target]).env("CARGO_ENCODED_RUSTFLAGS", flag);
    Ok(cargo)
}

/// Lints the program, the addon and this crate for macOS and Windows.
pub(crate) fn check_types(root: &Path) -> Result<(), Failure> {
    run(root, &format!("rustup target add {}", CHECKED.join(" ")), &[])?;
    let mut cargo = typed(root, &format!("cargo clippy {CRATES} -p xtask"));
    cargo.env("CARGO_TARGET_DIR", toolchain::directory(root));
    // Nothing is linked, so the C code need not be compiled.
    let nothing = root.join("xtask/src/release/no-compiler.sh");
    for target in CHECKED {
        cargo.args(["--target", target]).env(format!("CC_{target}"), &nothing).env(format!("AR_{target}"), &nothing);
    }
    execute(cargo.args(["--", "-D", "warnings"]))
}
