//! A disk's directory. Each file is written under a temporary name and renamed once it is complete.

use std::path::PathBuf;
use std::sync::Arc;

use super::DiskError;
use super::files::{FileHandle, Files, Open};

pub(super) const TEMPORARY: &str = ".tmp";

#[derive(Clone)]
pub(super) struct Directory {
    pub(super) files: Arc<dyn Files>,
    pub(super) path: PathBuf,
}

impl Directory {
    pub(super) fn file(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(super) fn temporary(&self, name: &str) -> PathBuf {
        self.path.join(name.to_owned() + TEMPORARY)
    }

    pub(super) fn list(&self) -> Result<Vec<String>, DiskError> {
        self.files.list(&self.path).map_err(DiskError::io("list", &self.path))
    }

    pub(super) fn remove(&self, name: &str) -> Result<(), DiskError> {
        let file = self.file(name);
        self.files.remove(&file).map_err(DiskError::io("remove", &file))
    }

    /// Reads a whole file. Fails if it is longer than `max` bytes.
    pub(super) fn read(&self, name: &str, max: u64) -> Result<Vec<u8>, DiskError> {
        let file = self.file(name);
        let failed = DiskError::io("read", &file);
        let handle = self.files.open(&file, Open::Read).map_err(&failed)?;
        let length = handle.length().map_err(&failed)?;
        if length > max {
            let what = format!("it has {length} bytes, more than the maximum of {max}");
            return Err(DiskError::damaged(&file, 0, None, what));
        }
        let mut bytes = vec![0; usize::try_from(length).expect("it was compared with a limit")];
        let read = handle.read_at(0, &mut bytes).map_err(&failed)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Writes and syncs a file under its temporary name. On error the file is removed, because a second sync would not
    /// write the data that a failed sync lost.
    pub(super) fn write(&self, name: &str, pieces: &[impl AsRef<[u8]>]) -> Result<Arc<dyn FileHandle>, DiskError> {
        let file = self.temporary(name);
        let handle = self.files.open(&file, Open::Create).map_err(DiskError::io("create", &file))?;
        let mut end = 0;
        let written = pieces.iter().map(AsRef::as_ref).try_for_each(|piece| {
            let begin = end;
            end += piece.len() as u64;
            handle.write_at(begin, piece)
        });
        let written = written.map_err(DiskError::io("write to", &file));
        match written.and_then(|()| handle.sync().map_err(DiskError::io("sync", &file))) {
            Ok(()) => Ok(handle),
            Err(error) => {
                drop(handle);
                // If this fails, the next open removes the file.
                let _ = self.files.remove(&file);
                Err(error)
            }
        }
    }

    /// Renames the temporary file to its final name. On error, the rename may or may not have happened.
    pub(super) fn put_in_place(&self, name: &str) -> Result<(), DiskError> {
        let temporary = self.temporary(name);
        self.files.rename(&temporary, &self.file(name)).map_err(DiskError::io("rename", &temporary))?;
        self.sync()
    }

    /// Makes the directory's entries durable.
    pub(super) fn sync(&self) -> Result<(), DiskError> {
        self.files.sync_directory(&self.path).map_err(DiskError::io("sync", &self.path))
    }
}
