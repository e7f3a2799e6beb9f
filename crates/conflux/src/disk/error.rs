//! The errors of a disk, with advice for its operator.

use std::io;
use std::path::{Path, PathBuf};

use super::files;

/// The `what` of `DiskError::Moved` when the machine differs.
pub(super) const ON_ANOTHER_MACHINE: &str = "on another machine";

/// An error from opening or using a disk.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DiskError {
    /// Another node has the disk open.
    #[error("the disk {} is in use{by}: close that node first, or give this one a disk of its own", disk.display())]
    InUse {
        /// The disk's path.
        disk: PathBuf,
        /// A description of the process that has the disk open, to append to the message. Empty if it is unknown.
        by: String,
    },
    /// An I/O operation failed.
    #[error("cannot {doing} {}: {reason}{}", file.display(), advice(*kind))]
    Io {
        /// The operation that failed.
        doing: &'static str,
        /// The affected file or directory.
        file: PathBuf,
        /// The kind of I/O error.
        kind: io::ErrorKind,
        /// The operating system's error message.
        reason: String,
    },
    /// Data that was durable is corrupt or missing.
    #[error(
        "{} is damaged at byte {offset}{}: {what}. The data after that point is unreliable. Move the directory away \
         and open the node on an empty one: it joins as a new node while the others keep serving. You can also \
         replace the directory with a backup of it, and open it with `moved`",
        file.display(),
        index.map_or_else(String::new, |index| format!(", in or after the entry with index {index}"))
    )]
    Damaged {
        /// The damaged file.
        file: PathBuf,
        /// The byte offset of the damage.
        offset: u64,
        /// The log index at that offset, if known.
        index: Option<u64>,
        /// A description of the damage.
        what: String,
    },
    /// The file has an unsupported format version.
    #[error("{} has format {came}, but this version reads format {allowed}: use the version that wrote it", file.display())]
    Version {
        /// The file's path.
        file: PathBuf,
        /// The format version of the file.
        came: u32,
        /// The supported format version.
        allowed: u32,
    },
    /// The disk belongs to another node.
    #[error("the disk {} belongs to node {was:?}, not to {asked:?}: give each node a disk of its own", disk.display())]
    OtherNode {
        /// The disk's path.
        disk: PathBuf,
        /// The node that owns the disk.
        was: String,
        /// The node that tried to open it.
        asked: String,
    },
    /// The path is neither a data directory nor an empty directory.
    #[error("{} is not a data directory: {what}; specify a directory that is empty or does not exist yet", disk.display())]
    Foreign {
        /// The disk's path.
        disk: PathBuf,
        /// A description of what was found there.
        what: String,
    },
    /// The directory was copied or moved.
    #[error(
        "the disk {} was made {what}: if it is a copy, the same node could run twice, which must not happen. If the \
         original is permanently gone, open it with `moved`: it joins as a new node, which keeps the data but not the \
         vote{}",
        disk.display(),
        advice_on_place(what)
    )]
    Moved {
        /// The disk's path.
        disk: PathBuf,
        /// How the original location differs from the current one.
        what: &'static str,
    },
    /// A completion callback or the writer thread panicked, so the outcome of a change is unknown.
    #[error(
        "the result of a write to the disk {} could not be delivered: {reason}. The node has stopped writing to this \
         disk, and no acknowledged write is lost: restart the node, and report this as a bug",
        disk.display()
    )]
    Unheard {
        /// The disk's path.
        disk: PathBuf,
        /// The panic message.
        reason: String,
    },
    /// The disk was closed.
    #[error("the disk is closed")]
    Closed,
}

fn advice_on_place(what: &str) -> &'static str {
    if what == ON_ANOTHER_MACHINE {
        ". If /etc/machine-id changes at each start, as under Docker, set the machine's name with `machine`"
    } else {
        ""
    }
}

fn advice(kind: io::ErrorKind) -> &'static str {
    match kind {
        kind if files::is_full(kind) => {
            ". No acknowledged write is lost: make room, and open the node again if it has stopped"
        }
        io::ErrorKind::PermissionDenied => ". The node must be allowed to read and write there",
        _ => "",
    }
}

impl DiskError {
    /// Returns the error of a disk that `error` wraps, if it does.
    pub(crate) fn within(error: &io::Error) -> Option<&DiskError> {
        error.get_ref()?.downcast_ref()
    }

    pub(crate) fn is_full(&self) -> bool {
        matches!(self, DiskError::Io { kind, .. } if files::is_full(*kind))
    }

    /// Returns a closure for `map_err` that adds the operation and the path to an I/O error.
    pub(super) fn io(doing: &'static str, file: &Path) -> impl Fn(io::Error) -> DiskError {
        move |error| DiskError::Io { doing, file: file.to_owned(), kind: error.kind(), reason: error.to_string() }
    }

    pub(super) fn damaged(file: &Path, offset: u64, index: Option<u64>, what: impl Into<String>) -> DiskError {
        DiskError::Damaged { file: file.to_owned(), offset, index, what: what.into() }
    }
}
