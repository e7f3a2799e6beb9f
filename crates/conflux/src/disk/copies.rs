//! Copies of the state, which a node writes before an upgrade converts that state. Each is an ordinary backup file.
//!
//! ```text
//! before-upgrade-0001764040000000-8150.backup    the time of the state in milliseconds since 1970, and its index
//! ```

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::DiskError;
use super::directory::{Directory, TEMPORARY};
use super::files::{Open, UNSYNCED_MAX};

const PREFIX: &str = "before-upgrade-";
const SUFFIX: &str = ".backup";

const KEPT_MAX: usize = 3;

/// A copy leaves this much space free for the log, plus its own size, because the upgrade writes the state again.
const RESERVE_BYTES: u64 = 64 << 20;

/// Identifies a copy. Older copies are ordered first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CopyId {
    pub(crate) index: u64,
    pub(crate) time_ms: u64,
}

impl CopyId {
    fn name(self) -> String {
        format!("{PREFIX}{:016}-{}{SUFFIX}", self.time_ms, self.index)
    }

    /// Parses the name of a copy. Returns `None` for other names.
    pub(super) fn of(name: &str) -> Option<CopyId> {
        let (time_ms, index) = name.strip_prefix(PREFIX)?.strip_suffix(SUFFIX)?.split_once('-')?;
        let id = CopyId { index: index.parse().ok()?, time_ms: time_ms.parse().ok()? };
        (id.name() == name).then_some(id)
    }
}

/// The copies in a data directory. All operations block, and only one may run at a time.
pub struct Copies {
    pub(super) directory: Directory,
}

impl Copies {
    pub(crate) fn directory(&self) -> &Path {
        &self.directory.path
    }

    /// Durably writes the `length` bytes of `backup`, and returns the file's path. The oldest copies are then removed, so that at
    /// most `KEPT_MAX` remain.
    pub(crate) fn write(&self, id: CopyId, length: u64, backup: &mut dyn Read) -> Result<PathBuf, DiskError> {
        let name = id.name();
        let temporary = self.directory.temporary(&name);
        let written = self.fill(&temporary, length, backup).and_then(|()| self.directory.put_in_place(&name));
        if written.is_err() {
            // If this fails, the next removal or open removes the file.
            let _ = self.directory.files.remove(&temporary);
        }
        written?;

        let mut others = Vec::from_iter(self.directory.list()?.iter().filter_map(|name| CopyId::of(name)));
        others.retain(|other| *other != id);
        others.sort_unstable();
        others.truncate((others.len() + 1).saturating_sub(KEPT_MAX));
        self.remove(|other| others.contains(&other))?;
        Ok(self.directory.file(&name))
    }

    fn fill(&self, file: &Path, length: u64, backup: &mut dyn Read) -> Result<(), DiskError> {
        let handle = self.directory.files.open(file, Open::Create).map_err(DiskError::io("create", file))?;
        let mut piece = Vec::new();
        let mut offset = 0;
        while offset < length {
            // The log and other programs may use up the space meanwhile.
            self.require_space(file, (length - offset) + length + RESERVE_BYTES)?;
            piece.resize((length - offset).min(UNSYNCED_MAX as u64) as usize, 0);
            backup.read_exact(&mut piece).map_err(DiskError::io("read the state for", file))?;
            handle.write_at(offset, &piece).map_err(DiskError::io("write to", file))?;
            handle.sync().map_err(DiskError::io("sync", file))?;
            offset += piece.len() as u64;
        }
        Ok(())
    }

    fn require_space(&self, file: &Path, needed: u64) -> Result<(), DiskError> {
        let Directory { files, path } = &self.directory;
        match files.room(path).map_err(DiskError::io("read the metadata of", path))? {
            Some(free) if free < needed => {
                let why = format!("{free} bytes are free, and the copy and the node's reserve need {needed}");
                Err(DiskError::io("write to", file)(io::Error::new(io::ErrorKind::StorageFull, why)))
            }
            _ => Ok(()),
        }
    }

    /// Durably removes the copies that `is_unwanted` selects, and all unfinished ones.
    pub(crate) fn remove(&self, is_unwanted: impl Fn(CopyId) -> bool) -> Result<(), DiskError> {
        let is_unfinished = |name: &str| name.strip_suffix(TEMPORARY).and_then(CopyId::of).is_some();
        let mut names = self.directory.list()?;
        names.retain(|name| is_unfinished(name) || CopyId::of(name).is_some_and(&is_unwanted));
        if names.is_empty() {
            return Ok(());
        }
        names.sort_unstable();
        for name in &names {
            self.directory.remove(name)?;
        }
        self.directory.sync()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::{Disk, FileDisk, Files, SimulatedFiles};
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn copies_are_few_complete_and_leave_the_reserve() {
        let files = SimulatedFiles::new(0);
        let directory = Path::new("/data");
        let disk = FileDisk::simulated(files.clone(), directory, Duration::ZERO);
        let (_, journal) = disk.open("a").expect("it is new");
        let copies = journal.copies().expect("there is a directory");
        let id = |index| CopyId { index, time_ms: 7 };
        let write = |index| copies.write(id(index), 5, &mut &b"state"[..]);
        let kept = || {
            let mut names = files.list(directory).expect("it is there");
            names.retain(|name| name.starts_with(PREFIX));
            names.sort_unstable();
            names
        };
        for index in 1..=4 {
            let path = write(index).expect("nothing fails");
            assert_eq!(files.content(&path).as_deref(), Some(&b"state"[..]));
        }
        assert_eq!(kept(), [2, 3, 4].map(|index| id(index).name()));

        assert!(copies.write(id(5), 6, &mut &b"short"[..]).is_err());
        files.set_room(RESERVE_BYTES);
        assert!(write(5).is_err_and(|error| error.is_full()));
        assert_eq!(kept(), [2, 3, 4].map(|index| id(index).name()));
    }
}
