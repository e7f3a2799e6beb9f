//! Copies the pages of SQLite's journal into the file, mostly on another thread.
//!
//! By default, SQLite does that within a commit, and waits for the disk twice. All selects would wait with the writer.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;

use rusqlite::{Connection, OpenFlags, ffi};

/// A checkpoint begins once the journal has this many pages.
const BEGIN_AT_PAGES: i64 = 2000;

/// SQLite makes a checkpoint by itself once the journal has this many pages, as it may during a purge.
const AUTOMATIC_AT_PAGES: i64 = 16_000;

/// Beyond this many pages, a pinned reader waits for the thread to let the journal begin again.
const RESTART_AT_PAGES: i64 = 4 * BEGIN_AT_PAGES;

/// The thread copies this many times. Each time, it copies the pages that the writer has added during the last one.
const COPY_ROUNDS: usize = 2;

/// Makes the checkpoints for the one connection that writes a file.
pub(super) struct Checkpoints {
    /// The connection that the thread uses.
    connection: Arc<Mutex<Connection>>,
    thread: Option<JoinHandle<()>>,
}

impl Checkpoints {
    /// Takes over the checkpoints of `writer`, which is a connection to the file at `path`.
    pub(super) fn take_over(writer: &Connection, path: &Path) -> rusqlite::Result<Checkpoints> {
        let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
        let connection = Connection::open_with_flags(path, flags)?;
        // The first pragma opens the journal now. Later, its path might belong to a file that has replaced this one.
        connection.execute_batch("pragma journal_mode = wal; pragma synchronous = normal")?;
        writer.execute_batch(&format!("pragma wal_autocheckpoint = {AUTOMATIC_AT_PAGES}"))?;
        Ok(Checkpoints { connection: Arc::new(Mutex::new(connection)), thread: None })
    }

    /// Begins or ends a checkpoint, if it is time for that. `writer` must not be within a transaction.
    pub(super) fn after_commit(&mut self, writer: &Connection) {
        match &self.thread {
            None if journal_pages(writer) >= BEGIN_AT_PAGES => self.begin(writer),
            Some(thread) if thread.is_finished() => {
                self.wait();
                // SQLite reuses the journal only if a transaction begins when no page is left to copy. The thread cannot
                // ensure that while the writer continues, so the writer copies the last few pages.
                if journal_pages(writer) >= BEGIN_AT_PAGES {
                    copy_pages(writer);
                }
            }
            _ => {}
        }
    }

    /// Blocks until the thread has ended, if there is one.
    pub(super) fn wait(&mut self) {
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a simulation leaves the checkpoints to SQLite")]
    fn begin(&mut self, writer: &Connection) {
        let connection = self.connection.clone();
        let copy = move || {
            let connection = connection.lock().unwrap_or_else(PoisonError::into_inner);
            for _ in 0..COPY_ROUNDS {
                copy_pages(&connection);
                sync_file(&connection);
            }
        };
        match std::thread::Builder::new().name("conflux-journal".into()).spawn(copy) {
            Ok(thread) => self.thread = Some(thread),
            Err(_) => copy_pages(writer),
        }
    }
}

/// Returns whether it is time to [copy the whole journal](copy_journal). A running thread usually ends before the next time.
pub(super) fn is_restart_due(writer: &Connection, checkpoints: Option<&Checkpoints>) -> bool {
    let is_copying = checkpoints.and_then(|it| it.thread.as_ref()).is_some_and(|thread| !thread.is_finished());
    journal_pages(writer) >= if is_copying { RESTART_AT_PAGES } else { BEGIN_AT_PAGES }
}

/// Copies all pages that no reader needs in their earlier version. `writer` must not be within a transaction.
pub(super) fn copy_journal(writer: &Connection, checkpoints: Option<&mut Checkpoints>) {
    if let Some(checkpoints) = checkpoints {
        checkpoints.wait();
    }
    copy_pages(writer);
}

impl Drop for Checkpoints {
    /// Waits for the thread, because the files may be deleted or opened again next.
    fn drop(&mut self) {
        self.wait();
    }
}

/// Returns the number of pages in the journal, or 0 if SQLite cannot tell.
fn journal_pages(connection: &Connection) -> i64 {
    connection.query_row("pragma wal_checkpoint(noop)", [], |row| row.get(1)).unwrap_or(0)
}

/// Copies the pages that no reader needs in their earlier version.
///
/// A failure loses nothing, because the pages stay in the journal. If the disk is full, a later commit reports it.
fn copy_pages(connection: &Connection) {
    let _ = connection.query_row("pragma wal_checkpoint(passive)", [], |_| Ok(()));
}

/// Syncs the copied pages. If a commit has overtaken a checkpoint, SQLite leaves that to the next one, which is the writer's.
///
/// This uses SQLite's own handle. Closing another one would release all locks that the process has on the file.
#[expect(unsafe_code, reason = "no statement syncs the file")]
fn sync_file(connection: &Connection) {
    let mut file: *mut ffi::sqlite3_file = std::ptr::null_mut();
    // SAFETY: The connection is open, and is not `Sync`, so no other thread uses it or its file. The file control writes one
    // pointer to `file`. That pointer and its methods are null, or valid until the connection closes.
    unsafe {
        let output = (&raw mut file).cast();
        ffi::sqlite3_file_control(connection.handle(), c"main".as_ptr(), ffi::SQLITE_FCNTL_FILE_POINTER, output);
        let methods = file.as_ref().and_then(|file| file.pMethods.as_ref());
        if let Some(sync) = methods.and_then(|methods| methods.xSync) {
            // The result does not matter, because SQLite syncs the file itself before it reuses the journal.
            sync(file, ffi::SQLITE_SYNC_NORMAL);
        }
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    /// The pages that one commit adds to the journal, at least.
    const COMMIT_PAGES: i64 = 100;

    fn open() -> (TempDir, Connection, Checkpoints) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("tables");
        let writer = Connection::open(&path).unwrap();
        writer.execute_batch("pragma journal_mode = wal; pragma synchronous = normal; create table t (a)").unwrap();
        let checkpoints = Checkpoints::take_over(&writer, &path).unwrap();
        (directory, writer, checkpoints)
    }

    fn commit(writer: &Connection, checkpoints: &mut Checkpoints) {
        writer.execute("insert into t values (zeroblob(?))", [COMMIT_PAGES * 4096]).unwrap();
        checkpoints.after_commit(writer);
    }

    fn copied_pages(writer: &Connection) -> i64 {
        writer.query_row("pragma wal_checkpoint(noop)", [], |row| row.get(2)).unwrap()
    }

    #[test]
    fn the_thread_copies_the_pages_and_the_writer_does_not_wait_for_it() {
        let (_directory, writer, mut checkpoints) = open();
        let connection = checkpoints.connection.clone();
        let stalled = connection.lock().unwrap();
        for _ in 0..2 * BEGIN_AT_PAGES / COMMIT_PAGES {
            commit(&writer, &mut checkpoints);
        }
        let copied_meanwhile = copied_pages(&writer);
        drop(stalled);
        checkpoints.wait();

        assert_eq!(copied_meanwhile, 0);
        assert!(copied_pages(&writer) >= 2 * BEGIN_AT_PAGES);
    }

    #[test]
    fn the_journal_is_reused_although_the_writer_never_pauses() {
        let (_directory, writer, mut checkpoints) = open();
        for _ in 0..3 * BEGIN_AT_PAGES / COMMIT_PAGES {
            // The commit follows the thread's last round, as it does under load.
            writer.execute_batch("begin; insert into t values (1)").unwrap();
            while checkpoints.thread.as_ref().is_some_and(|thread| !thread.is_finished()) {
                std::thread::yield_now();
            }
            writer.execute_batch("commit").unwrap();
            checkpoints.after_commit(&writer);
            commit(&writer, &mut checkpoints);

            assert!(journal_pages(&writer) < BEGIN_AT_PAGES + 3 * COMMIT_PAGES, "{}", journal_pages(&writer));
        }
    }
}
