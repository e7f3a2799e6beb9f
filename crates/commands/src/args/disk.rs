//! The disk that `--data`, `--moved` and `--machine` describe.

use std::path::Path;

use conflux::FileDisk;

pub(crate) fn disk(data: &Path, moved: bool, machine: Option<&str>) -> FileDisk {
    let disk = FileDisk::new(data).moved(moved);
    match machine {
        Some(name) => disk.machine(name),
        None => disk,
    }
}
