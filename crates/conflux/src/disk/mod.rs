//! Durable storage for a node's log, vote, identity and newest snapshot.
//!
//! The log is short, because it is compacted regularly. A node reads the log and the snapshot only when it opens; sleeping
//! rooms have a file of their own. After that the disk is a [`Journal`]: it accepts changes in order and reports each one once
//! it is durable. [`MemoryDisk`] stores them for the life of the process, and [`FileDisk`] stores them in a directory.
//! [`contract`] provides conformance checks that every disk must pass.

mod cold;
pub mod contract;
pub(crate) mod copies;
mod directory;
mod error;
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
pub(crate) mod streams;
#[cfg(test)]
mod tests;
mod writer;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;

use crate::base::histogram::Distribution;

pub(crate) use self::cold::ColdError;
#[doc(hidden)]
pub use self::cold::{ColdStore, fuzz_layout};
#[doc(hidden)]
pub use self::copies::Copies;
pub use self::error::DiskError;
pub use self::file::FileDisk;
pub use self::files::{Exclusive, FileHandle, Files, Open, RealFiles};
#[doc(hidden)]
pub use self::history::segment::fuzz_history;
pub(crate) use self::memory::InMemory;
pub use self::memory::MemoryDisk;
pub(crate) use self::replay::proven;
pub use self::simulated::{Keep, Losses, SimulatedFiles};
pub use self::streams::{Draft, Finished, SnapshotBytes};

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
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SnapshotHead {
    /// The last log entry that the snapshot includes.
    pub last: Option<EntryId>,
    /// Further metadata, defined by the engine.
    pub meta: Bytes,
}

/// A snapshot stored on a disk.
#[derive(Clone, Debug)]
pub struct KeptSnapshot {
    /// The snapshot's metadata.
    pub head: SnapshotHead,
    /// The snapshot's content.
    pub bytes: Arc<dyn SnapshotBytes>,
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

    /// Returns the storage for copies of the state from before upgrades. Without one, the node keeps no copies. A wrapper
    /// must forward it.
    #[doc(hidden)]
    fn copies(&self) -> Option<Copies> {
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
