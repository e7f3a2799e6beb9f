//! Builds a node's file storage from the options `--data`, `--moved` and `--machine`.

use std::path::Path;

use conflux::FileDisk;

use crate::process::git;

/// Returns the storage in `data`. If that directory is new, git is made to ignore it.
pub(crate) fn disk(data: &Path, moved: bool, machine: Option<&str>) -> FileDisk {
    git::ignore_new_directory(data);
    let disk = FileDisk::new(data).moved(moved);
    match machine {
        Some(name) => disk.machine(name),
        None => disk,
    }
}
