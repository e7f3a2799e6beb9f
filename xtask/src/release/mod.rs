//! Builds, packs and tests a release for each platform.

mod compile;
mod emulators;
mod packages;
mod platforms;
mod registry;
pub(crate) mod toolchain;
mod training;

use std::path::Path;

pub(crate) use self::compile::check_types;
use self::platforms::{PLATFORMS, Platform};
use self::registry::Registry;
use crate::npm;
use crate::packing::{copy_binaries, machine, strip};
use crate::steps::{Failure, execute, typed};

pub(crate) const HELP: &str = "\
Builds the program and the addon for Node, and packs them in target/packages. Publishes nothing.

Usage: cargo xtask release [PLATFORM,...] [--test]

Platforms: linux-x64-gnu, linux-x64-musl, linux-arm64-gnu, linux-arm64-musl, darwin-arm64, darwin-x64, win32-x64
The default is all that this machine can build. Linux builds all, and needs rustup and Python to install its
compilers. macOS and Windows build for their own system. On x86-64 Linux, linux-x64-gnu is built twice:
the first program runs benchmarks for a few minutes, and their profile guides the optimization of the second.

  conflux-VERSION-PLATFORM.tgz       the whole npm package for one platform, for `npm install FILE`
  conflux-VERSION-PLATFORM.tar.gz    the program alone; a .zip for Windows
  registry/                          one npm package for each platform, the main one, and the one for `npm create`.
                                     Their scope is CONFLUX_NPM_SCOPE in .cargo/config.toml
  SHA256SUMS

Options:
  --test    do not build, but run the packed files: directly, or on x86-64 Debian under qemu and Wine";

pub(crate) fn release(root: &Path, words: &[&str]) -> Result<(), Failure> {
    let is_test = words.contains(&"--test");
    let names = words.iter().filter(|word| **word != "--test").flat_map(|word| word.split(','));
    let mut platforms = names.map(Platform::named).collect::<Result<Vec<_>, _>>()?;
    let is_possible = |platform: &Platform| {
        platform.is_this_system() || (cfg!(target_os = "linux") && !(is_test && platform.parts()[0] == "darwin"))
    };
    if let Some(Platform { name, .. }) = platforms.iter().find(|platform| !is_possible(platform)) {
        return Err(format!(
            "this machine cannot {} {name}: use one of that platform",
            if is_test { "run" } else { "build" }
        ));
    }
    if platforms.is_empty() {
        platforms.extend(PLATFORMS.into_iter().filter(is_possible));
    }
    let scope = std::env::var("CONFLUX_NPM_SCOPE").unwrap_or_default();
    let registry = Registry::new(&scope, packages::directory(root).join("registry"))?;
    let main = if is_test { None } else { Some(packages::pack_main(root, &registry)?) };
    for (nth, &platform) in platforms.iter().enumerate() {
        println!("\n==== {}/{} {}", nth + 1, platforms.len(), platform.name);
        match &main {
            Some(main) => packages::pack(root, platform, &compile::build(root, platform)?, main, &registry)?,
            None => emulators::test(root, platform)?,
        }
    }
    println!("\nthe files are in {}", packages::directory(root).display());
    Ok(())
}

/// Builds all platforms, and tests those that can run here.
pub(crate) fn soak(root: &Path) -> Result<(), Failure> {
    release(root, &[]).and_then(|()| release(root, &["--test"]))
}

/// Publishes the unoptimized build under a scope to a registry on loopback, and creates applications from it with npm and pnpm.
pub(crate) fn try_publishing(root: &Path) -> Result<(), Failure> {
    let files = packages::scratch(root, "published")?;
    let registry = Registry::new("@acme", files.clone())?;
    packages::pack_main(root, &registry)?;
    let platform = Platform::named(&machine()?)?;
    let binaries = packages::scratch(root, "platform")?;
    copy_binaries(platform.name, &crate::examples::target(root).join("debug"), &binaries)?;
    strip(&binaries)?;
    registry.pack_platform(platform, &binaries)?;
    npm::test_tool(root, "publish", &[("PACKAGES", &files.to_string_lossy())])
}

/// Lints the workflows for GitHub.
pub(crate) fn check_workflows(root: &Path) -> Result<(), Failure> {
    let tools = toolchain::conda(root, "actionlint", "actionlint=1.7.12")?;
    let line = "actionlint .github/workflows/check.yml .github/workflows/release.yml";
    execute(typed(root, line).env("PATH", toolchain::path_with(&[&tools])?))
}
