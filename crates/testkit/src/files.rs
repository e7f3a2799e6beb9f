//! Searches the files of a running node.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use crate::wait::within;

/// Returns the sorted paths of the files in or below `directory` that contain `text`.
///
/// A node may replace a file during the search, and the text may then be in a successor that was not listed. The search
/// therefore starts again if a file appears or vanishes.
#[track_caller]
pub fn files_with(directory: &Path, text: &str) -> Vec<String> {
    // Otherwise a wrong path would prove that the text is absent.
    assert!(directory.is_dir(), "cannot search {}: it is not a directory", directory.display());
    within(|| search(directory, |path| contains(path, text)))
}

/// Returns the files for which `is_match` holds. Fails if the list of files changes meanwhile.
pub(crate) fn search(directory: &Path, is_match: impl Fn(&Path) -> io::Result<bool>) -> io::Result<Vec<String>> {
    let files = list(directory)?;
    let mut found = Vec::new();
    for path in &files {
        if is_match(path.as_path())? {
            found.push(path.display().to_string());
        }
    }
    if list(directory)? != files {
        return Err(io::Error::other(format!("the files in {} changed during the search", directory.display())));
    }
    Ok(found)
}

fn list(directory: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            files.extend(list(&entry.path())?);
        } else if kind.is_file() {
            files.insert(entry.path());
        }
    }
    Ok(files)
}

/// The error with which Windows refuses to read a locked file, such as the lock of a data directory.
const ERROR_LOCK_VIOLATION: i32 = 33;

fn contains(path: &Path, text: &str) -> io::Result<bool> {
    match fs::read(path) {
        Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).contains(text)),
        Err(error) if cfg!(windows) && error.raw_os_error() == Some(ERROR_LOCK_VIOLATION) => Ok(false),
        Err(error) => Err(io::Error::new(error.kind(), format!("cannot read {}: {error}", path.display()))),
    }
}
