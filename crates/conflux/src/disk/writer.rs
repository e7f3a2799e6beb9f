//! The log writer, which runs as a thread or as a task.
//!
//! It writes all queued changes as one group, syncs once, and then runs their callbacks. Under load, many calls share
//! one sync.

use std::collections::VecDeque;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;

use conflux_core::Failure;

use super::directory::Directory;
use super::segments::{PendingWork, Segments};
use super::{Change, DiskError, Done, KeptSnapshot};
use crate::base::histogram::Histogram;
use crate::base::process;

/// The approximate maximum size of one write.
const GROUP_BYTES: usize = 4 * 1024 * 1024;

/// How the writer runs.
#[derive(Clone, Debug)]
pub(super) enum WriterMode {
    /// On a dedicated thread that blocks in system calls.
    Thread,
    /// As a task, so that a simulation controls time. Holds the simulated latency, in microseconds, from queueing a
    /// change until it is durable.
    Task(Arc<AtomicU64>),
}

/// The queue of log changes and the open log files. Shared by the writer thread, the open disk and unfinished
/// snapshots.
pub(super) struct LogWriter {
    pub(super) directory: Directory,
    pub(super) disk: u128,
    pub(super) pace: WriterMode,
    queue: Mutex<ChangeQueue>,
    pub(super) ring: Condvar,
    pub(super) syncs: Arc<Histogram>,
    /// Number of changes in each write.
    pub(super) groups: Histogram,
    store: Mutex<Segments>,
    /// The changes that have been written but not yet synced and reported.
    unsynced: Mutex<Option<UnsyncedWrite>>,
    /// The current snapshot. Locked during replacement, so that an older snapshot never replaces a newer one.
    pub(super) snapshot: Mutex<Option<KeptSnapshot>>,
    /// Held while a snapshot replaces the last. Tasks read `snapshot`, so its lock must not wait for the disk.
    pub(super) keeping: Mutex<()>,
    /// The files of snapshots and drafts that could not be removed. A purge tries again, and so does the next opening.
    leftovers: Mutex<Vec<PathBuf>>,
    pub(super) drafts: AtomicU64,
}

/// A write that has not yet been synced and reported, with the callbacks of its changes.
struct UnsyncedWrite {
    pending: Result<PendingWork, DiskError>,
    dones: Vec<Done>,
}

/// The log changes that wait for the writer thread.
#[derive(Default)]
pub(super) struct ChangeQueue {
    pub(super) waiting: VecDeque<(Change, Done)>,
    /// Whether a task has already been spawned to write the queued changes.
    expected: bool,
    /// Whether the disk is closing: new changes are rejected, and the writer thread exits once the queue is empty.
    pub(super) closing: bool,
    /// The error that stopped all writing.
    pub(super) failure: Option<DiskError>,
}

fn size_of(change: &Change) -> usize {
    match change {
        Change::Append(entries) => entries.iter().map(|entry| entry.bytes.len() + 32).sum(),
        Change::Vote(bytes) | Change::Identity(bytes) => bytes.len(),
        _ => 0,
    }
}

impl ChangeQueue {
    fn take(&mut self) -> (Vec<Change>, Vec<Done>) {
        let mut bytes = 0;
        let mut changes = Vec::new();
        let mut dones = Vec::new();
        while let Some((change, done)) = self.waiting.pop_front_if(|_| bytes < GROUP_BYTES) {
            bytes += size_of(&change);
            changes.push(change);
            dones.push(done);
        }
        (changes, dones)
    }
}

impl LogWriter {
    pub(super) fn new(
        directory: Directory,
        disk: u128,
        pace: WriterMode,
        store: Segments,
        snapshot: Option<KeptSnapshot>,
    ) -> Arc<LogWriter> {
        Arc::new(LogWriter {
            // A random start avoids the names of drafts from an earlier opening, whose removal may be pending.
            drafts: AtomicU64::new(directory.files.draw()),
            directory,
            disk,
            pace,
            queue: Mutex::default(),
            ring: Condvar::new(),
            syncs: store.syncs.clone(),
            groups: Histogram::of_counts(),
            store: Mutex::new(store),
            unsynced: Mutex::default(),
            snapshot: Mutex::new(snapshot),
            keeping: Mutex::default(),
            leftovers: Mutex::default(),
        })
    }

    /// Removes the file of a snapshot or a draft, and remembers it if that fails.
    pub(super) fn discard(&self, file: &Path) -> Result<(), DiskError> {
        let removed = self.directory.files.remove(file);
        let Some(error) = removed.err().filter(|error| error.kind() != std::io::ErrorKind::NotFound) else {
            return Ok(());
        };
        self.leftovers.lock().unwrap_or_else(PoisonError::into_inner).push(file.to_owned());
        Err(DiskError::io("remove", file)(error))
    }

    /// Removes the files that [`discard`](Self::discard) has left.
    pub(super) fn discard_leftovers(&self) -> Result<(), DiskError> {
        let _keeping = self.keeping.lock().unwrap_or_else(PoisonError::into_inner);
        let files = std::mem::take(&mut *self.leftovers.lock().unwrap_or_else(PoisonError::into_inner));
        // All must be tried, because the list keeps only those that fail again.
        Vec::from_iter(files.iter().map(|file| self.discard(file))).into_iter().collect()
    }

    pub(super) fn queue(&self) -> MutexGuard<'_, ChangeQueue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The writer thread's main loop. A panic stops all further writing, so that waiting callers get an error.
    pub(super) fn serve_to_the_end(&self) {
        while let Err(panic) = std::panic::catch_unwind(AssertUnwindSafe(|| self.serve())) {
            let reason = Failure::of_panic("the disk's thread", &*panic).message;
            self.fail(&DiskError::Unheard { disk: self.directory.path.clone(), reason });
        }
    }

    fn serve(&self) {
        loop {
            {
                let queue = self.queue();
                let queue = self
                    .ring
                    .wait_while(queue, |queue| queue.waiting.is_empty() && !queue.closing)
                    .unwrap_or_else(PoisonError::into_inner);
                if queue.waiting.is_empty() {
                    return;
                }
            }
            self.begin_group();
            self.end_group();
        }
    }

    /// Runs all queued writes on the calling thread.
    pub(super) fn drain(&self) {
        self.end_group();
        while self.begin_group() {
            self.end_group();
        }
    }

    fn unsynced(&self) -> MutexGuard<'_, Option<UnsyncedWrite>> {
        self.unsynced.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes up to about `GROUP_BYTES` of queued changes at once, without syncing. Returns `false` if the queue is
    /// empty.
    fn begin_group(&self) -> bool {
        let (changes, dones) = {
            let mut queue = self.queue();
            queue.expected = false;
            queue.take()
        };
        if changes.is_empty() {
            return false;
        }
        let failed = self.queue().failure.clone();
        let pending = match failed {
            Some(failure) => Err(failure),
            None => {
                self.groups.record(changes.len() as u64);
                self.touch(|store| store.write(&changes))
            }
        };
        *self.unsynced() = Some(UnsyncedWrite { pending, dones });
        true
    }

    /// Syncs the changes that `begin_group` wrote, if they need it, and runs their callbacks.
    fn end_group(&self) {
        let Some(UnsyncedWrite { pending, dones }) = self.unsynced().take() else { return };
        let result = pending.and_then(|pending| self.touch(|store| store.settle(pending)));
        for done in dones {
            let outcome = result.clone();
            // A panic leaves the callback's work in an unknown state, but does not affect the other callbacks.
            if let Err(panic) = std::panic::catch_unwind(AssertUnwindSafe(|| done(outcome))) {
                let reason = Failure::of_panic("the completion callback", &*panic).message;
                self.fail(&DiskError::Unheard { disk: self.directory.path.clone(), reason });
            }
        }
    }

    /// Appends a change to the queue.
    pub(super) fn enqueue(self: &Arc<Self>, change: Change, done: Done) {
        let refusal = {
            let mut queue = self.queue();
            match &queue.failure {
                Some(failure) => failure.clone(),
                None if queue.closing => DiskError::Closed,
                None => {
                    queue.waiting.push_back((change, done));
                    match &self.pace {
                        // Unlock first, because the woken thread locks the queue.
                        WriterMode::Thread => {
                            drop(queue);
                            self.ring.notify_one();
                        }
                        WriterMode::Task(latency) => {
                            let latency = Duration::from_micros(latency.load(Ordering::Relaxed));
                            if !std::mem::replace(&mut queue.expected, true) {
                                let writer = self.clone();
                                process::spawn(writer.write_and_sync(latency));
                            }
                        }
                    }
                    return;
                }
            }
        };
        done(Err(refusal));
    }

    /// Writes and syncs the queued changes of a simulated disk. Sleeps for about half of `latency` before each step.
    async fn write_and_sync(self: Arc<Self>, latency: Duration) {
        let before = Duration::from_millis(latency.as_millis() as u64 / 2);
        tokio::time::sleep(before).await;
        // If another group is in flight, `drain` writes this one after it.
        if self.unsynced().is_none() {
            self.begin_group();
        }
        tokio::task::yield_now().await;
        tokio::time::sleep(latency - before).await;
        self.drain();
    }

    /// Like `enqueue`, but blocks until the change is durable.
    pub(super) fn enqueue_and_wait(self: &Arc<Self>, change: Change) -> Result<(), DiskError> {
        let (sender, receiver) = mpsc::channel();
        let done: Done = Box::new(move |result| drop(sender.send(result)));
        self.enqueue(change, done);
        if matches!(self.pace, WriterMode::Task(_)) {
            self.drain();
        }
        receiver.recv().unwrap_or(Err(DiskError::Closed))
    }

    /// Runs `act` on the log files. After an error or a panic, all later changes are rejected.
    pub(super) fn touch<R>(&self, act: impl FnOnce(&mut Segments) -> Result<R, DiskError>) -> Result<R, DiskError> {
        let mut store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        let acted = std::panic::catch_unwind(AssertUnwindSafe(|| act(&mut store)));
        let result = acted.unwrap_or_else(|panic| {
            let reason = Failure::of_panic("the disk's thread", &*panic).message;
            Err(DiskError::io("write to", &self.directory.path)(std::io::Error::other(reason)))
        });
        result.inspect_err(|failure| self.fail(failure))
    }

    /// Logs and records a failure, so that all later changes are rejected with it.
    pub(super) fn fail(&self, failure: &DiskError) {
        tracing::error!("stopped writing to {} after a failure: {failure}", self.directory.path.display());
        self.queue().failure.get_or_insert_with(|| failure.clone());
    }
}
