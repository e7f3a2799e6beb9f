//! Durable storage for a node's log, vote, identity and newest snapshot.
//!
//! The log is short, because it is compacted regularly. A node reads the log and the snapshot only when it opens; sleeping
//! rooms have a file of their own. After that the disk is a [`Journal`]: it accepts changes in order and reports each one once
//! it is durable. [`MemoryDisk`] stores them for the life of the process, and [`FileDisk`] stores them in a directory.
//! [`contract`] provides conformance checks that every disk must pass.

mod cold;
pub mod contract;
mod directory;
mod file;
mod files;
pub(crate) mod history;
mod incidents;
mod memory;
mod place;
mod record;
mod replay;
mod segments;
mod simulated;
mod snapshot;
#[cfg(test)]
mod tests;
mod writer;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::base::histogram::Distribution;

pub(crate) use self::cold::ColdError;
#[doc(hidden)]
pub use self::cold::ColdStore;
pub use self::file::FileDisk;
pub use self::files::{Exclusive, FileHandle, Files, Open, RealFiles};
#[doc(hidden)]
pub use self::history::segment::fuzz_history;
pub(crate) use self::memory::InMemory;
pub use self::memory::MemoryDisk;
pub(crate) use self::replay::proven;
pub use self::simulated::{Keep, Losses, SimulatedFiles};

/// Metrics of a disk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskMetrics {
    /// Duration of each log sync, in microseconds. Buckets: [`TIME_BOUNDS_US`](crate::node::health::metrics::TIME_BOUNDS_US).
    pub sync_us: Distribution,
    /// Number of log changes in each write. Buckets: [`COUNT_BOUNDS`](crate::node::health::metrics::COUNT_BOUNDS).
    pub group_changes: Distribution,
    /// Number of changes waiting to be written.
    pub changes_waiting: usize,
}

/// The position of a log entry. Ordered by term, then by index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EntryId {
    /// The term of the leader that wrote the entry.
    pub term: u64,
    /// The log index, starting at 0.
    pub index: u64,
}

impl fmt::Display for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of term {}", self.index, self.term)
    }
}

/// A log entry. Its content is opaque to the disk; only the Raft engine interprets it.
#[derive(Clone, PartialEq, Eq)]
pub struct LogEntry {
    /// The entry's position in the log.
    pub id: EntryId,
    /// The entry type, as defined by the engine.
    pub kind: u8,
    /// The encoded content.
    pub bytes: Bytes,
}

impl fmt::Debug for LogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogEntry({}, kind {}, {} bytes)", self.id, self.kind, self.bytes.len())
    }
}

/// A change to persist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Appends consecutive entries, which must not leave a gap in the log. Existing entries at those indexes, and all
    /// later entries, are replaced.
    Append(Vec<LogEntry>),
    /// Removes the entries from this index on.
    Truncate(u64),
    /// Removes the entries up to and including this one, which a stored snapshot covers. If the log ends earlier, it
    /// continues after this entry.
    Purge(EntryId),
    /// Replaces the vote.
    Vote(Bytes),
    /// Records the last entry known to be committed. This is the only change that may be lost on power failure.
    Committed(EntryId),
    /// Replaces the node's identity: an opaque record of which member of which cluster it is.
    Identity(Bytes),
}

/// A completion callback. It receives `Ok` once the change is durable, or the error that prevented this.
pub type Done = Box<dyn FnOnce(Result<(), DiskError>) + Send>;

/// The data that a node loads when it opens its disk.
#[derive(Default)]
pub struct Contents {
    /// The record of which member of which cluster the node is, or `None` on a new disk.
    pub identity: Option<Bytes>,
    /// Whether the data directory was moved or copied here, so that the node must join the cluster as a new member. See
    /// [`FileDisk::moved`].
    pub moved: bool,
    /// The stored vote.
    pub vote: Option<Bytes>,
    /// The last entry known to be committed.
    pub committed: Option<EntryId>,
    /// The last entry that was purged.
    pub purged: Option<EntryId>,
    /// The entries after `purged`, without gaps.
    pub entries: Vec<LogEntry>,
    /// The newest snapshot. Its content is verified on every read.
    pub snapshot: Option<KeptSnapshot>,
}

/// The metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotHead {
    /// The last log entry that the snapshot includes.
    pub last: Option<EntryId>,
    /// Further metadata, defined by the engine.
    pub meta: Bytes,
}

/// Read access to a snapshot's content. The content stays readable while this value is held, even after a newer
/// snapshot has replaced it.
pub trait SnapshotBytes: Send + Sync + fmt::Debug {
    /// Returns the length in bytes.
    fn length(&self) -> u64;

    /// Reads at least one and at most `max` bytes at `offset`. Returns no bytes at the end of the content.
    ///
    /// # Errors
    /// Fails if the bytes cannot be read or are corrupt.
    fn read(&self, offset: u64, max: usize) -> Result<Bytes, DiskError>;

    /// Reads the whole content.
    ///
    /// # Errors
    /// As for [`read`](Self::read).
    fn read_all(&self) -> Result<Bytes, DiskError> {
        let mut all = Vec::new();
        loop {
            let bytes = self.read(all.len() as u64, 1 << 20)?;
            if bytes.is_empty() {
                return Ok(all.into());
            }
            all.extend_from_slice(&bytes);
        }
    }
}

/// A snapshot stored on a disk.
#[derive(Clone, Debug)]
pub struct KeptSnapshot {
    /// The snapshot's metadata.
    pub head: SnapshotHead,
    /// The snapshot's content.
    pub bytes: Arc<dyn SnapshotBytes>,
}

/// A snapshot that is being written. Dropping it discards the data written so far.
pub trait Draft: Send {
    /// Appends bytes.
    ///
    /// # Errors
    /// Fails if the bytes cannot be written.
    fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError>;

    /// Finishes writing. The content becomes readable, but is not the disk's snapshot until [`Finished::keep`] is
    /// called.
    ///
    /// # Errors
    /// Fails if the remaining data cannot be written.
    fn finish(self: Box<Self>) -> Result<Arc<dyn Finished>, DiskError>;
}

/// A completely written snapshot that has not yet replaced the disk's current one.
pub trait Finished: Send + Sync + fmt::Debug {
    /// Returns the snapshot's content.
    fn bytes(&self) -> Arc<dyn SnapshotBytes>;

    /// Durably makes this the disk's current snapshot. Returns `false`, and changes nothing, if the disk has a newer
    /// one. All log changes submitted earlier become durable first. Blocks.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be made durable.
    fn keep(&self) -> Result<bool, DiskError>;
}

/// An open disk: it persists changes to the log in order, and stores snapshots.
pub trait Journal: Send + Sync {
    /// Queues a change after all earlier ones. Never blocks. `done` may be called from any thread, even before this
    /// method returns. Callbacks run in the order of the changes.
    ///
    /// After the first error, nothing more is written and every change fails with that error.
    fn write(&self, change: Change, done: Done);

    /// Like `write`, but blocks until the change is durable. Use it for rare changes that must be durable before the
    /// next step.
    ///
    /// # Errors
    /// Fails if the change cannot be made durable.
    fn write_now(&self, change: Change) -> Result<(), DiskError>;

    /// Starts writing a snapshot.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be created.
    fn draft(&self, head: SnapshotHead) -> Result<Box<dyn Draft>, DiskError>;

    /// Returns the newest stored snapshot.
    fn snapshot(&self) -> Option<KeptSnapshot>;

    /// Returns the reason why the journal no longer accepts changes, if any.
    fn failure(&self) -> Option<DiskError>;

    /// Returns whether the blocking methods take so long that they must not run on an async task.
    fn blocks(&self) -> bool;

    /// Returns whether building or installing a snapshot must run on a blocking thread instead of an async task.
    /// Serializing a large state is slow, however fast the disk is.
    fn takes_states_off_tasks(&self) -> bool {
        self.blocks()
    }

    /// Returns the storage for the diagnostic dump that a node writes when an error stops it, or `None` if this disk
    /// cannot hold files.
    fn incidents(&self) -> Option<&dyn Incidents> {
        None
    }

    /// Removes all remains of the entries that were purged, truncated or replaced by earlier changes. Returns the paths of
    /// other data that the disk holds beside its log and snapshot. Blocks. A disk that leaves no remains need not
    /// implement this, but a wrapper must forward it.
    ///
    /// # Errors
    /// Fails if remains may be left.
    fn erase(&self) -> Result<Vec<PathBuf>, DiskError> {
        Ok(Vec::new())
    }

    /// Returns the file for rooms that sleep. Without one they stay in memory, and in every snapshot. A wrapper must
    /// forward it.
    #[doc(hidden)]
    fn cold(&self) -> Option<Arc<ColdStore>> {
        None
    }

    /// Returns the path of the file for tables. Without one they stay in memory. A wrapper must forward it.
    #[doc(hidden)]
    fn tables_file(&self) -> Option<PathBuf> {
        None
    }

    /// Returns the disk's metrics, if it collects any.
    fn metrics(&self) -> Option<DiskMetrics> {
        None
    }

    /// Writes the queued changes and releases the disk for another node. Blocks. Later changes are rejected.
    fn close(&self);
}

/// Stores incident files: dumps of a node's data, written when an error stops it, so that the failure can be replayed.
pub trait Incidents {
    /// Atomically writes `pieces` as one incident file, and returns its path. Only a few such files are retained; the
    /// oldest is removed first. `taken_ms` is the capture time in milliseconds since the Unix epoch. Blocks. Works even
    /// after a write to the log has failed.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    fn keep(&self, taken_ms: u64, pieces: &[Bytes]) -> Result<PathBuf, DiskError>;
}

/// The contents of an opened disk, and the journal that writes to it.
pub type Opened = (Contents, Arc<dyn Journal>);

/// A node's durable storage.
pub trait Disk: Send + Sync + 'static {
    /// Opens the disk for `node` and returns its contents and journal. Blocks.
    ///
    /// # Errors
    /// Fails if the disk is already open, cannot be read, or holds data that cannot be trusted.
    fn open(&self, node: &str) -> Result<Opened, DiskError>;

    /// Returns whether `open` takes so long that it must not run on an async task.
    fn blocks(&self) -> bool;
}

/// The `what` of `DiskError::Moved` when the machine differs.
const ON_ANOTHER_MACHINE: &str = "on another machine";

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
    pub(crate) fn is_full(&self) -> bool {
        matches!(self, DiskError::Io { kind, .. } if files::is_full(*kind))
    }

    /// Returns a closure for `map_err` that adds the operation and the path to an I/O error.
    fn io(doing: &'static str, file: &Path) -> impl Fn(io::Error) -> DiskError {
        move |error| DiskError::Io { doing, file: file.to_owned(), kind: error.kind(), reason: error.to_string() }
    }

    fn damaged(file: &Path, offset: u64, index: Option<u64>, what: impl Into<String>) -> DiskError {
        DiskError::Damaged { file: file.to_owned(), offset, index, what: what.into() }
    }
}
