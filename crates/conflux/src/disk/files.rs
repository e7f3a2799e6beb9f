//! A file system abstraction that lets the same disk code run on real and simulated files.

use std::any::Any;
use std::fs::{File, OpenOptions, TryLockError};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use crate::base::platform;

/// Free space reserved for the log, because a node cannot run without writing its log.
pub(super) const LEFT_BYTES: u64 = 256 * 1024;

/// A large file is synced after this many bytes. Otherwise it could stall the log: on some file systems, a sync of the log
/// waits for all pending writes to other files.
pub(super) const UNSYNCED_MAX: usize = 4 << 20;

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Open {
    /// Opens an existing file for reading.
    Read,
    /// Creates an empty file for reading and writing. An existing file is truncated.
    Create,
}

/// A guard that holds a file lock until it is dropped.
pub type Exclusive = Box<dyn Any + Send + Sync>;

/// A file system. Every operation can fail in the same ways as the operating system's.
///
/// As on a real file system, nothing is durable until it is synced. Syncing a file makes its content durable. Syncing a
/// directory makes the creation, renaming and removal of its files durable.
pub trait Files: Send + Sync + 'static {
    /// Returns a handle to the same file system, for use until the disk is closed. A simulated crash invalidates it.
    fn for_process(&self) -> Arc<dyn Files>;

    /// Creates a directory and its ancestors if they do not exist.
    fn create_directory(&self, directory: &Path) -> io::Result<()>;

    /// Returns the names in a directory, in any order.
    fn list(&self, directory: &Path) -> io::Result<Vec<String>>;

    /// Opens a file.
    fn open(&self, file: &Path, how: Open) -> io::Result<Arc<dyn FileHandle>>;

    /// Opens an existing file for reading and writing at random offsets. Only the file of sleeping rooms needs this.
    fn reopen(&self, file: &Path) -> io::Result<Arc<dyn FileHandle>> {
        let _ = file;
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Atomically renames a file within its directory, replacing any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file. Open handles can still read it.
    fn remove(&self, file: &Path) -> io::Result<()>;

    /// Makes the creation, renaming and removal of the files in a directory durable.
    fn sync_directory(&self, directory: &Path) -> io::Result<()>;

    /// Locks a file until the guard is dropped, creating the file if necessary. Returns `None` if it is already locked.
    fn lock(&self, file: &Path) -> io::Result<Option<Exclusive>>;

    /// Returns a number that identifies a directory: it survives a rename, and a copy has a different one. Returns
    /// `None` if the file system has no such number.
    fn inode(&self, directory: &Path) -> io::Result<Option<u64>>;

    /// Returns the creation time of a file or directory in nanoseconds, or `None` if the file system does not report
    /// it. Renames and writes preserve the time; a copy has a different one. On Windows, [`RealFiles`] returns the
    /// file's id, which has these properties.
    fn born(&self, path: &Path) -> io::Result<Option<u64>> {
        let _ = path;
        Ok(None)
    }

    /// Returns the number of bytes available to files in a directory, or `None` if unknown.
    fn room(&self, directory: &Path) -> io::Result<Option<u64>> {
        let _ = directory;
        Ok(None)
    }

    /// Returns the machine id, if there is one.
    fn machine(&self) -> Option<String>;

    /// Returns 64 random bits.
    fn draw(&self) -> u64;
}

/// An open file.
pub trait FileHandle: Send + Sync {
    /// Returns the file's length in bytes.
    fn length(&self) -> io::Result<u64>;

    /// Reads at `offset` until `into` is full or the file ends. Returns the number of bytes read.
    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize>;

    /// Writes bytes at an offset. After an error, any part of them may have been written.
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes the content and the length durable.
    fn sync(&self) -> io::Result<()>;

    /// Truncates the file to `length` bytes to free space. An implementation may do nothing.
    fn cut(&self, length: u64) -> io::Result<()> {
        let _ = length;
        Ok(())
    }

    /// Announces that these bytes will be read soon, so that the disk can begin. An implementation may do nothing.
    fn prefetch(&self, offset: u64, length: u64) {
        let _ = (offset, length);
    }
}

/// The operating system's files.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealFiles;

impl Files for RealFiles {
    fn for_process(&self) -> Arc<dyn Files> {
        Arc::new(RealFiles)
    }

    fn create_directory(&self, directory: &Path) -> io::Result<()> {
        // The state may be confidential.
        platform::create_private_directory(directory)
    }

    fn list(&self, directory: &Path) -> io::Result<Vec<String>> {
        let entries = std::fs::read_dir(directory)?;
        // Skip names that are not UTF-8; a node never creates them.
        entries.filter_map(|entry| entry.map(|entry| entry.file_name().into_string().ok()).transpose()).collect()
    }

    fn open(&self, file: &Path, how: Open) -> io::Result<Arc<dyn FileHandle>> {
        let mut options = OpenOptions::new();
        options.read(true);
        if how == Open::Create {
            options.write(true).create(true).truncate(true);
            #[cfg(unix)]
            std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
        }
        Ok(Arc::new(RealFile(options.open(file)?)))
    }

    fn reopen(&self, file: &Path) -> io::Result<Arc<dyn FileHandle>> {
        let file = OpenOptions::new().read(true).write(true).open(file)?;
        // Kernel readahead evicts useful pages, and caches the file in large units that are written back whole.
        #[cfg(target_os = "linux")]
        let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::Random);
        Ok(Arc::new(RealFile(file)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        platform::retry_while_shared(|| std::fs::rename(from, to))
    }

    fn remove(&self, file: &Path) -> io::Result<()> {
        platform::retry_while_shared(|| std::fs::remove_file(file))
    }

    fn sync_directory(&self, directory: &Path) -> io::Result<()> {
        platform::sync_directory(directory)
    }

    fn lock(&self, file: &Path) -> io::Result<Option<Exclusive>> {
        let mut locked = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(file)?;
        match locked.try_lock() {
            Ok(()) => {
                // The process id is only for operators and the `InUse` error. A full disk must open without it.
                match locked.set_len(0).and_then(|()| writeln!(locked, "{}", std::process::id())) {
                    Err(error) if !is_full(error.kind()) => Err(error),
                    _ => Ok(Some(Box::new(locked))),
                }
            }
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }

    fn inode(&self, directory: &Path) -> io::Result<Option<u64>> {
        platform::inode(directory)
    }

    fn born(&self, path: &Path) -> io::Result<Option<u64>> {
        platform::birth(path)
    }

    fn room(&self, directory: &Path) -> io::Result<Option<u64>> {
        platform::free_space(directory).map(Some)
    }

    fn machine(&self) -> Option<String> {
        let id = std::fs::read_to_string("/etc/machine-id").ok()?;
        Some(id.trim().to_owned()).filter(|id| !id.is_empty())
    }

    #[expect(clippy::disallowed_methods, reason = "these files are real: SimulatedFiles has a seed")]
    fn draw(&self) -> u64 {
        rand::random()
    }
}

/// Returns whether the error means a lack of space: a full disk, an exceeded quota or the file size limit.
pub(super) fn is_full(kind: io::ErrorKind) -> bool {
    matches!(kind, io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded | io::ErrorKind::FileTooLarge)
}

struct RealFile(File);

/// Repeats `step` on the part of `length` bytes that is left, until it makes no progress. Returns the bytes done.
fn repeat(length: usize, mut step: impl FnMut(usize) -> io::Result<usize>) -> io::Result<usize> {
    let mut done = 0;
    while done < length {
        match step(done) {
            Ok(0) => break,
            Ok(count) => done += count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(done)
}

impl FileHandle for RealFile {
    fn length(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, offset: u64, into: &mut [u8]) -> io::Result<usize> {
        repeat(into.len(), |done| platform::read_at(&self.0, &mut into[done..], offset + done as u64))
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let done = repeat(bytes.len(), |done| platform::write_at(&self.0, &bytes[done..], offset + done as u64))?;
        if done == bytes.len() { Ok(()) } else { Err(io::ErrorKind::WriteZero.into()) }
    }

    fn sync(&self) -> io::Result<()> {
        // Uses `fdatasync`, which also writes the length. On macOS it uses `F_FULLFSYNC`, as weaker calls do not reach
        // the disk.
        self.0.sync_data()
    }

    fn cut(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    #[cfg(target_os = "linux")]
    fn prefetch(&self, offset: u64, length: u64) {
        // A length of 0 would stand for the rest of the file.
        if let Some(length) = std::num::NonZeroU64::new(length) {
            let _ = rustix::fs::fadvise(&self.0, offset, Some(length), rustix::fs::Advice::WillNeed);
        }
    }
}
