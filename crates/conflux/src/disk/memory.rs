//! An in-memory disk.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};

use super::replay::Replayed;
use super::{
    Change, Contents, Disk, DiskError, Done, Draft, Finished, Journal, KeptSnapshot, Opened, SnapshotBytes,
    SnapshotHead,
};

/// An in-memory disk. It outlives the node that writes to it, but not the process.
///
/// A node reopened with the same disk resumes where it stopped. A node opened with a new disk has lost its data and
/// joins as a new node.
#[derive(Clone, Default)]
pub struct MemoryDisk {
    shelf: Arc<Mutex<MemoryContents>>,
}

/// Everything that a memory disk stores.
#[derive(Default)]
struct MemoryContents {
    written: Replayed,
    snapshot: Option<KeptSnapshot>,
    /// Whether a node has the disk open. Two nodes would overwrite each other's data.
    open: bool,
}

impl MemoryDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        MemoryDisk::default()
    }

    fn lock(&self) -> MutexGuard<'_, MemoryContents> {
        self.shelf.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[cfg(test)]
    pub(crate) fn log_length(&self) -> usize {
        self.lock().written.entries.len()
    }
}

impl Disk for MemoryDisk {
    fn open(&self, _: &str) -> Result<Opened, DiskError> {
        let mut shelf = self.lock();
        if std::mem::replace(&mut shelf.open, true) {
            return Err(DiskError::InUse { disk: PathBuf::from("in memory"), by: " by another node".into() });
        }
        let contents = Contents { snapshot: shelf.snapshot.clone(), ..shelf.written.clone().into_contents() };
        let opened = OpenMemory { shelf: self.shelf.clone(), closed: Mutex::new(false) };
        Ok((contents, Arc::new(opened)))
    }

    fn blocks(&self) -> bool {
        false
    }
}

struct OpenMemory {
    shelf: Arc<Mutex<MemoryContents>>,
    /// Locked before `shelf`. Prevents a closed node's tasks from writing to a disk that another node has since opened.
    closed: Mutex<bool>,
}

impl OpenMemory {
    fn with<R>(&self, inspect: impl FnOnce(&mut MemoryContents) -> R) -> Result<R, DiskError> {
        let closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        if *closed {
            return Err(DiskError::Closed);
        }
        Ok(inspect(&mut self.shelf.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

impl Journal for OpenMemory {
    fn write(&self, change: Change, done: Done) {
        done(self.write_now(change));
    }

    fn write_now(&self, change: Change) -> Result<(), DiskError> {
        self.with(|shelf| shelf.written.take(change))
    }

    fn draft(&self, head: SnapshotHead) -> Result<Box<dyn Draft>, DiskError> {
        self.with(|_| ())?;
        Ok(Box::new(MemoryDraft { head, bytes: Vec::new(), shelf: self.shelf.clone() }))
    }

    fn snapshot(&self) -> Option<KeptSnapshot> {
        self.shelf.lock().unwrap_or_else(PoisonError::into_inner).snapshot.clone()
    }

    fn failure(&self) -> Option<DiskError> {
        self.with(|_| ()).err()
    }

    fn blocks(&self) -> bool {
        false
    }

    fn takes_states_off_tasks(&self) -> bool {
        crate::base::process::has_threads()
    }

    fn close(&self) {
        let mut closed = self.closed.lock().unwrap_or_else(PoisonError::into_inner);
        if !std::mem::replace(&mut *closed, true) {
            self.shelf.lock().unwrap_or_else(PoisonError::into_inner).open = false;
        }
    }
}

impl Drop for OpenMemory {
    fn drop(&mut self) {
        self.close();
    }
}

struct MemoryDraft {
    head: SnapshotHead,
    bytes: Vec<u8>,
    shelf: Arc<Mutex<MemoryContents>>,
}

impl Draft for MemoryDraft {
    fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }

    fn finish(self: Box<Self>) -> Result<Arc<dyn Finished>, DiskError> {
        let bytes = Arc::new(InMemory(self.bytes.into()));
        Ok(Arc::new(MemoryFinished { kept: KeptSnapshot { head: self.head, bytes }, shelf: self.shelf }))
    }
}

struct MemoryFinished {
    kept: KeptSnapshot,
    shelf: Arc<Mutex<MemoryContents>>,
}

impl std::fmt::Debug for MemoryFinished {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.kept.fmt(f)
    }
}

impl Finished for MemoryFinished {
    fn bytes(&self) -> Arc<dyn SnapshotBytes> {
        self.kept.bytes.clone()
    }

    fn keep(&self) -> Result<bool, DiskError> {
        let mut shelf = self.shelf.lock().unwrap_or_else(PoisonError::into_inner);
        let newer = shelf.snapshot.as_ref().is_none_or(|old| old.head.last <= self.kept.head.last)
            || bugs::is(Bug::OlderSnapshotOverNewer);
        if newer {
            shelf.snapshot = Some(self.kept.clone());
        }
        Ok(newer)
    }
}

/// Snapshot content held in memory.
pub(crate) struct InMemory(pub(crate) Bytes);

impl std::fmt::Debug for InMemory {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes in memory", self.0.len())
    }
}

impl SnapshotBytes for InMemory {
    fn length(&self) -> u64 {
        self.0.len() as u64
    }

    fn read(&self, offset: u64, max: usize) -> Result<Bytes, DiskError> {
        let length = self.0.len();
        let from = usize::try_from(offset).map_or(length, |offset| offset.min(length));
        Ok(self.0.slice(from..length.min(from.saturating_add(max))))
    }

    fn read_all(&self) -> Result<Bytes, DiskError> {
        Ok(self.0.clone())
    }
}
