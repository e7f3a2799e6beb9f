//! Writes the files of a release.

use std::fs;
use std::path::{Path, PathBuf};

use super::platforms::{PLATFORMS, Platform};
use crate::examples::target;
use crate::packing::{
    PACKAGE, VERSION, binaries, build_javascript, copy, copy_binaries, create_directory, pack_at, write, write_licenses,
};
use crate::steps::{Failure, execute, run, typed};

pub(super) fn directory(root: &Path) -> PathBuf {
    target(root).join("packages")
}

/// Returns an empty directory for intermediate files.
pub(super) fn scratch(root: &Path, name: &str) -> Result<PathBuf, Failure> {
    let path = target(root).join("tmp/release").join(name);
    let _ = fs::remove_dir_all(&path);
    create_directory(&path).map(|()| path)
}

/// Writes the main package for a registry. Returns a directory with its files, which names no platform yet.
pub(super) fn pack_main(root: &Path) -> Result<PathBuf, Failure> {
    let work = scratch(root, "main")?;
    let registry = directory(root).join("registry");
    create_directory(&registry)?;
    build_javascript(root)?;
    write_licenses(root, None, &root.join(PACKAGE))?;
    pack_at(&root.join(PACKAGE), &work)?;
    run(&work, &format!("tar -xzf conflux-{VERSION}.tgz --exclude package/native"), &[])?;
    let main = work.join("package");
    let names = PLATFORMS.map(|platform| format!("optionalDependencies.conflux-{}={VERSION}", platform.name));
    run(&main, &format!("npm pkg set {}", names.join(" ")), &[])?;
    pack_at(&main, &registry)?;
    run(&main, "npm pkg delete optionalDependencies", &[])?;
    Ok(main)
}

/// Writes a platform's three files, from the binaries in `built` and the result of [`pack_main`].
pub(super) fn pack(root: &Path, platform: Platform, built: &Path, main: &Path) -> Result<(), Failure> {
    let work = scratch(root, "platform")?;
    let into = directory(root);
    let name = format!("conflux-{VERSION}-{}", platform.name);
    let own = work.join(&name);
    create_directory(&own)?;
    write_licenses(root, Some(platform.target), &own)?;

    let [(program, _), _] = binaries(platform.name);
    copy(&built.join(program), &own.join(program))?;
    let (archiver, archive) = match platform.parts() {
        ["win32", ..] if cfg!(windows) => ("tar -a -cf", format!("{name}.zip")),
        ["win32", ..] => ("python3 -m zipfile -c", format!("{name}.zip")),
        _ => ("tar -czf", format!("{name}.tar.gz")),
    };
    execute(typed(&work, archiver).args([&archive, &name]))?;
    copy(&work.join(&archive), &into.join(&archive))?;

    copy_binaries(platform.name, built, &own)?;
    write(&own.join("package.json"), &manifest(platform))?;
    pack_at(&own, &into.join("registry"))?;

    let _ = fs::remove_dir_all(main.join("native"));
    copy_binaries(platform.name, built, &main.join("native").join(platform.name))?;
    write_licenses(root, Some(platform.target), main)?;
    copy(&pack_at(main, &work)?, &into.join(format!("{name}.tgz")))?;

    execute(typed(&into, "node").arg(root.join("xtask/src/release/checksums.mjs")).arg(format!("conflux-{VERSION}-")))
}

/// Returns the `package.json` of a platform's package. npm skips it on other platforms.
fn manifest(platform: Platform) -> String {
    let name = platform.name;
    let [os, cpu, libc] = platform.parts();
    let libc =
        if libc.is_empty() { String::new() } else { format!(r#", "libc": ["{}"]"#, libc.replace("gnu", "glibc")) };
    format!(
        r#"{{
  "name": "conflux-{name}",
  "version": "{VERSION}",
  "description": "conflux for {name}",
  "license": "MIT OR Apache-2.0",
  "preferUnplugged": true,
  "os": ["{os}"], "cpu": ["{cpu}"]{libc}
}}
"#
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_names_one_platform() {
        let of = |name| manifest(Platform::named(name).unwrap());
        assert!(of("linux-x64-gnu").ends_with("\"os\": [\"linux\"], \"cpu\": [\"x64\"], \"libc\": [\"glibc\"]\n}\n"));
        assert!(of("darwin-arm64").ends_with("\"os\": [\"darwin\"], \"cpu\": [\"arm64\"]\n}\n"));
    }
}
