//! Builds a node's file storage from the options `--data`, `--moved` and `--machine`.

use std::path::Path;

use conflux::FileDisk;

pub(crate) fn disk(data: &Path, moved: bool, machine: Option<&str>) -> FileDisk {
    let disk = FileDisk::new(data).moved(moved);
    match machine {
        Some(name) => disk.machine(name),
        None => disk,
    }
}
