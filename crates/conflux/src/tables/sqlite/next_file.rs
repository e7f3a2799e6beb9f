//! The file `tables.next`, in which a node prepares the tables of new code, and which then replaces the file `tables`.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, PoisonError};

use crate::base::platform;
use crate::tables::results::TableFault;
use crate::tables::sqlite::database::{Database, REPLACEMENT, delete, files_of};
use crate::tables::sqlite::upkeep::UNLIMITED;

/// A preparation leaves this much of the disk free, so that the log can still be written.
const RESERVE_BYTES: u64 = 256 << 20;

/// A preparation begins only if the file fits this often: for the copy, for its new tables, and for their journal.
const COPIES: u64 = 3;

fn next_path(path: &Path) -> PathBuf {
    path.with_extension("next")
}

/// Deletes the files of a preparation. `path` is the file of the present tables.
pub(in crate::tables) fn delete_next(path: &Path) {
    // Only a crash during the copy leaves this journal, which has no rows.
    let _ = std::fs::remove_file(path.with_extension("next-journal"));
    delete(&next_path(path));
}

/// Fails unless the disk of the file at `path` has space for `bytes` and the reserve.
pub(in crate::tables) fn require_space(path: &Path, bytes: u64) -> Result<(), TableFault> {
    let needed = bytes + RESERVE_BYTES;
    match path.parent().map(platform::free_space) {
        Some(Ok(free)) if free < needed => {
            Err(format!("{free} bytes of the disk are free, and {needed} are needed").into())
        }
        _ => Ok(()),
    }
}

/// Copies the committed rows while their writer continues.
fn copy(path: &Path, is_cancelled: Arc<AtomicBool>) -> Result<(), TableFault> {
    let bytes: u64 = files_of(path).iter().filter_map(|file| file.metadata().ok()).map(|it| it.len()).sum();
    require_space(path, COPIES * bytes)?;
    let next = next_path(path);
    let name = next.to_str().ok_or_else(|| format!("the path {} is not UTF-8", next.display()))?;
    delete_next(path);
    platform::create_private_file(&next).map_err(|error| format!("cannot create {name}: {error}"))?;
    let reader = Database::snapshot(path)?;
    reader.stop_at(is_cancelled);
    // `vacuum` begins a transaction of its own.
    reader.connection.execute_batch("commit")?;
    reader.within(UNLIMITED, || Ok(reader.connection.execute("vacuum into ?", [name]).map(drop)?))
}

impl Database {
    /// Opens a copy of the file at `path`. Without a file, it opens an empty database in memory.
    pub(in crate::tables) fn open_next(
        path: Option<&Path>,
        lineage: (u64, u64),
        is_cancelled: Arc<AtomicBool>,
    ) -> Result<Database, TableFault> {
        let Some(path) = path else { return Database::open(None, lineage) };
        copy(path, is_cancelled)?;
        Database::open(Some(&next_path(path)), lineage)
    }

    /// Returns the number of rooms that the running build has read. Fails if the build cannot continue.
    pub(in crate::tables) fn rooms_read(&self) -> Result<u64, TableFault> {
        if let Some(problem) = &self.build_problem {
            return Err(problem.clone().into());
        }
        let counts = self.meta.tables.values().filter_map(|stored| Some(stored.build.as_ref()?.1));
        Ok(counts.max().unwrap_or(0))
    }

    /// Moves a database from [`open_next`](Self::open_next) to `path`, whose writer must be closed. After an error, the file at
    /// `path` is the earlier one, is missing, or is this one.
    pub(in crate::tables) fn replace(self, path: &Path) -> Result<Database, TableFault> {
        let meta = self.meta.with_sum();
        drop(self);
        let [journal, _, next] = files_of(&next_path(path));
        if journal.exists() {
            return Err(format!("{} could not be copied into its file", journal.display()).into());
        }
        let _alone = REPLACEMENT.write().unwrap_or_else(PoisonError::into_inner);
        delete(path);
        if let Some(left) = files_of(path).iter().find(|file| file.exists()) {
            return Err(format!("cannot remove {}", left.display()).into());
        }
        std::fs::rename(&next, path).map_err(|error| format!("cannot rename {}: {error}", next.display()))?;
        let database = Database::open(Some(path), meta.lineage)?;
        if database.meta != meta {
            return Err(format!("{} has changed since it was written", next.display()).into());
        }
        Ok(database)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Such a reader may still be closing when the journal's name already belongs to the prepared file.
    #[test]
    fn a_reader_that_outlives_the_writer_deletes_no_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tables");
        let writer = Database::open(Some(&path), (1, 0)).unwrap();
        let reader = Database::snapshot(&path).unwrap();
        drop(writer);
        drop(reader);
        assert!(files_of(&path).iter().all(|file| file.exists()));
    }
}
