//! Writes the files of a release.

use std::fs;
use std::path::{Path, PathBuf};

use super::platforms::Platform;
use super::registry::Registry;
use crate::examples::target;
use crate::packing::{
    PACKAGE, VERSION, binaries, build_javascript, copy, copy_binaries, create_directory, pack_at, write_licenses,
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

/// Writes the packages for a registry that all platforms share. Returns a directory with the files of the main one, which names no
/// platform.
pub(super) fn pack_main(root: &Path, registry: &Registry) -> Result<PathBuf, Failure> {
    let work = scratch(root, "main")?;
    build_javascript(root)?;
    write_licenses(root, None, &root.join(PACKAGE))?;
    pack_at(&root.join(PACKAGE), &work)?;
    run(&work, &format!("tar -xzf conflux-{VERSION}.tgz --exclude package/native"), &[])?;
    let main = work.join("package");
    registry.pack_main(&main)?;
    registry.pack_creator(root, &scratch(root, "creator")?)?;
    Ok(main)
}

/// Writes a platform's three files, from the binaries in `built` and the result of [`pack_main`].
pub(super) fn pack(
    root: &Path,
    platform: Platform,
    built: &Path,
    main: &Path,
    registry: &Registry,
) -> Result<(), Failure> {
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
    registry.pack_platform(platform, &own)?;

    let _ = fs::remove_dir_all(main.join("native"));
    copy_binaries(platform.name, built, &main.join("native").join(platform.name))?;
    write_licenses(root, Some(platform.target), main)?;
    copy(&pack_at(main, &work)?, &into.join(format!("{name}.tgz")))?;

    execute(typed(&into, "node").arg(root.join("xtask/src/release/checksums.mjs")).arg(format!("conflux-{VERSION}-")))
}
