//! The storage of a continuous backup, and its implementation for a directory.

use std::collections::BinaryHeap;
use std::fs;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::base::{platform, text_file};

/// The size of the largest object that a bucket needs to return.
pub const OBJECT_BYTES_MAX: u64 = 128 << 20;

/// The number of names that a directory lists at once. Each list reads the whole folder, so its pages are large.
const DIRECTORY_PAGE: usize = 50_000;

/// A failed request to a bucket. The text must not contain credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BucketError(pub String);

/// A store of named objects. Names have the form `FOLDER/NAME`. All methods may block, and a failed one may or may not have
/// taken effect.
///
/// The crate `conflux-http` implements this trait for S3.
#[allow(clippy::missing_errors_doc, reason = "each method fails if its request does")]
pub trait Bucket: Send + Sync + 'static {
    /// Returns the bucket's address, for messages.
    fn location(&self) -> String;

    /// Stores an object durably. A reader must never see a part of it.
    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError>;

    /// Returns an object, or `None` if it does not exist.
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError>;

    /// Returns the objects in the order of their names. A bucket with slow requests makes them concurrently.
    fn get_all(&self, names: &[String]) -> Vec<Result<Option<Vec<u8>>, BucketError>> {
        names.iter().map(|name| self.get(name)).collect()
    }

    /// Returns the first names in `folder` that sort after the name `after`, in ascending order. The list is empty only if
    /// there is no such name.
    fn list(&self, folder: &str, after: &str) -> Result<Vec<String>, BucketError>;

    /// Deletes objects. An object that does not exist is not an error.
    fn delete(&self, names: &[String]) -> Result<(), BucketError>;

    /// Like [`list`](Self::list), for the names of which a bucket with versioning keeps a deleted or replaced version. The list
    /// has no name that sorts after `until`. The default is for a store without versions.
    fn list_hidden(&self, folder: &str, after: &str, until: Option<&str>) -> Result<Vec<String>, BucketError> {
        let _ = (folder, after, until);
        Ok(Vec::new())
    }

    /// Erases the deleted and the replaced versions of objects.
    fn erase_hidden(&self, names: &[String]) -> Result<(), BucketError> {
        let _ = names;
        Ok(())
    }

    /// Returns the time that a node waits before its next request. A simulation cannot block, and delays requests by this.
    #[doc(hidden)]
    fn simulated_delay(&self) -> Duration {
        Duration::ZERO
    }
}

/// A bucket in a directory, such as one on a second disk or a network share. All voters must reach the same directory.
#[derive(Clone, Debug)]
pub struct DirectoryBucket {
    path: PathBuf,
}

impl DirectoryBucket {
    /// Uses the directory at `path`. The first upload creates it, but not its parent, which may be a missing mount.
    pub fn new(path: impl Into<PathBuf>) -> DirectoryBucket {
        DirectoryBucket { path: path.into() }
    }

    /// Treats a missing file as `None`, unless the directory's parent is missing, too.
    fn found<T>(&self, result: io::Result<T>) -> io::Result<Option<T>> {
        match result {
            Err(error) if error.kind() == ErrorKind::NotFound && parent(&self.path).is_dir() => Ok(None),
            result => result.map(Some),
        }
    }

    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()> {
        static WRITES: AtomicU64 = AtomicU64::new(0);
        fs::metadata(parent(&self.path))?;
        if !parent(file).is_dir() {
            platform::create_private_directory(parent(file))?;
            [&self.path, parent(&self.path)].into_iter().try_for_each(platform::sync_directory)?;
        }
        let number = WRITES.fetch_add(1, Ordering::Relaxed);
        let temporary = file.with_extension(format!("{}-{number}.tmp", std::process::id()));
        let written = platform::create_private_file(&temporary)
            .and_then(|mut output| output.write_all(bytes).and_then(|()| output.sync_all()))
            .and_then(|()| fs::rename(&temporary, file));
        // If this removal fails, too, the file is pruned with the object of its name.
        written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        platform::sync_directory(parent(file))
    }

    fn first_names(&self, folder: &str, after: &str) -> io::Result<Vec<String>> {
        let mut names = BinaryHeap::new();
        // Most lists skip nearly all files, so those are compared without building their names.
        let skipped = after.strip_prefix(folder).and_then(|rest| rest.strip_prefix('/')).unwrap_or_default();
        for entry in self.found(fs::read_dir(self.path.join(folder)))?.into_iter().flatten() {
            let file = entry?.file_name();
            if file.as_encoded_bytes() <= skipped.as_bytes() {
                continue;
            }
            names.extend(Some(format!("{folder}/{}", file.display())).filter(|name| **name > *after));
            if names.len() > DIRECTORY_PAGE {
                names.pop();
            }
        }
        Ok(names.into_sorted_vec())
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn failed(action: &str) -> impl Fn(io::Error) -> BucketError {
    move |error| BucketError(format!("cannot {action}: {error}"))
}

impl Bucket for DirectoryBucket {
    fn location(&self) -> String {
        self.path.display().to_string()
    }

    fn put(&self, name: &str, bytes: &[u8]) -> Result<(), BucketError> {
        self.write(&self.path.join(name), bytes).map_err(failed("write a file"))
    }

    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, BucketError> {
        self.found(text_file::read_bytes(self.path.join(name), OBJECT_BYTES_MAX)).map_err(failed("read a file"))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<String>, BucketError> {
        self.first_names(folder, after).map_err(failed("list the directory"))
    }

    fn delete(&self, names: &[String]) -> Result<(), BucketError> {
        let remove = |name: &String| self.found(fs::remove_file(self.path.join(name))).map(drop);
        names.iter().try_for_each(remove).map_err(failed("remove a file"))
    }
}
