//! A disk wrapper that reports every write and acknowledgment to the simulation.

use std::path::PathBuf;
use std::sync::Arc;

use conflux::disk::{
    Change, Disk, DiskError, Done, Draft, Finished, Incidents, Journal, KeptSnapshot, Opened, SnapshotBytes,
    SnapshotHead,
};

use crate::cluster::disk_watch::DiskWatch;
use crate::record::disk_logs::{Log, Noted, Taken};

pub(crate) struct WatchedDisk {
    pub(crate) inner: Arc<dyn Disk>,
    pub(crate) watch: Arc<DiskWatch>,
    /// The real file for the node's tables, because SQLite cannot use simulated files.
    pub(crate) tables_file: Option<PathBuf>,
}

impl Disk for WatchedDisk {
    fn open(&self, node: &str) -> Result<Opened, DiskError> {
        let (contents, inner) = self.inner.open(node)?;
        self.watch.opened(&Log::of(&contents));
        if let Some(identity) = &contents.identity {
            self.watch.handed(&Noted::of(&Change::Identity(identity.clone())));
            self.watch.durable();
        }
        let journal = WatchedJournal { inner, watch: self.watch.clone(), tables_file: self.tables_file.clone() };
        Ok((contents, Arc::new(journal)))
    }

    fn blocks(&self) -> bool {
        self.inner.blocks()
    }
}

struct WatchedJournal {
    inner: Arc<dyn Journal>,
    watch: Arc<DiskWatch>,
    tables_file: Option<PathBuf>,
}

impl Journal for WatchedJournal {
    fn write(&self, change: Change, done: Done) {
        self.watch.handed(&Noted::of(&change));
        let watch = self.watch.clone();
        let done: Done = Box::new(move |result| {
            if result.is_ok() {
                watch.durable();
            }
            done(result);
        });
        self.inner.write(change, done);
    }

    fn write_now(&self, change: Change) -> Result<(), DiskError> {
        self.watch.handed(&Noted::of(&change));
        self.inner.write_now(change).inspect(|()| self.watch.durable())
    }

    fn draft(&self, head: SnapshotHead) -> Result<Box<dyn Draft>, DiskError> {
        let taken = Taken::of(&head);
        Ok(Box::new(WatchedDraft { inner: Some(self.inner.draft(head)?), taken, watch: self.watch.clone() }))
    }

    fn snapshot(&self) -> Option<KeptSnapshot> {
        self.inner.snapshot()
    }

    fn failure(&self) -> Option<DiskError> {
        self.inner.failure()
    }

    fn blocks(&self) -> bool {
        self.inner.blocks()
    }

    fn incidents(&self) -> Option<&dyn Incidents> {
        self.inner.incidents()
    }

    fn copies(&self) -> Option<conflux::disk::Copies> {
        self.inner.copies()
    }

    fn erase(&self) -> Result<Vec<PathBuf>, DiskError> {
        self.inner.erase()
    }

    fn cold(&self) -> Option<Arc<conflux::disk::ColdStore>> {
        self.inner.cold()
    }

    fn tables_file(&self) -> Option<PathBuf> {
        self.tables_file.clone()
    }

    fn metrics(&self) -> Option<conflux::metrics::DiskMetrics> {
        self.inner.metrics()
    }

    fn close(&self) {
        self.inner.close();
    }
}

struct WatchedDraft {
    /// The wrapped snapshot writer, or `None` once the snapshot is finished.
    inner: Option<Box<dyn Draft>>,
    taken: Taken,
    watch: Arc<DiskWatch>,
}

impl Draft for WatchedDraft {
    fn write(&mut self, bytes: &[u8]) -> Result<(), DiskError> {
        self.inner.as_mut().expect("it is finished once").write(bytes)
    }

    fn finish(mut self: Box<Self>) -> Result<Arc<dyn Finished>, DiskError> {
        let inner = self.inner.take().expect("it is finished once").finish();
        let inner = inner.inspect_err(|_| self.watch.gives_up())?;
        Ok(Arc::new(WatchedFinished { inner, taken: self.taken.clone(), watch: self.watch.clone() }))
    }
}

impl Drop for WatchedDraft {
    fn drop(&mut self) {
        if self.inner.is_some() {
            self.watch.gives_up();
        }
    }
}

struct WatchedFinished {
    inner: Arc<dyn Finished>,
    taken: Taken,
    watch: Arc<DiskWatch>,
}

impl std::fmt::Debug for WatchedFinished {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.inner.fmt(f)
    }
}

impl Finished for WatchedFinished {
    fn bytes(&self) -> Arc<dyn SnapshotBytes> {
        self.inner.bytes()
    }

    fn keep(&self) -> Result<bool, DiskError> {
        let kept = self.inner.keep().inspect_err(|_| self.watch.gives_up())?;
        if kept {
            self.watch.keeps(&self.taken);
        }
        Ok(kept)
    }
}
