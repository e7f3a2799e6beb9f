//! A disk stored in a directory.
//!
//! ```text
//! disk                     whose directory this is, in which format, where it was made
//! lock                     locked by the process that has it open; holds its id
//! log-0000000000000001     the log, in files of about 8 MiB
//! snapshot-TERM-INDEX      the newest snapshot
//! rooms                    the rooms that sleep
//! incident-TIME            what the node held when it stopped by itself; for people
//! before-upgrade-*.backup  the state before an upgrade converted it; for people
//! history/                 past states and calls, if the node keeps them; Raft never reads them
//! *.tmp                    what is being written: removed at opening
//! ```

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;

use super::cold::{self, ColdStore};
use super::copies::{Copies, CopyId};
use super::directory::{Directory, TEMPORARY};
use super::files::{Exclusive, Files, RealFiles};
use super::incidents;
use super::place::{self, DiskIdentity};
use super::segments::{OpenLog, SEGMENT_BYTES, Segments, number_of};
use super::simulated::SimulatedFiles;
use super::snapshot::{self, Writing};
use super::writer::{LogWriter, WriterMode};
use super::{
    Change, Contents, Disk, DiskError, DiskMetrics, Done, Draft, Incidents, Journal, KeptSnapshot, Opened, SnapshotHead,
};
use conflux_core::bugs::{self, Bug};

const LOCK: &str = "lock";

/// The database of the tables, the one that is prepared for an upgrade, and the files that SQLite keeps beside them.
const TABLES: [&str; 7] =
    ["tables", "tables-wal", "tables-shm", "tables.next", "tables.next-wal", "tables.next-shm", "tables.next-journal"];

/// A disk in a dedicated directory. Acknowledged writes survive a process crash and a power failure.
///
/// The directory is created if it does not exist. Its file system must honour `fdatasync`. Only one process at a time
/// can have it open.
#[derive(Clone)]
pub struct FileDisk {
    files: Arc<dyn Files>,
    path: PathBuf,
    moved: bool,
    /// A configured name that identifies this machine in place of `/etc/machine-id`, which may not be stable.
    machine: Option<String>,
    segment_bytes: u64,
    pace: WriterMode,
}

impl FileDisk {
    /// Creates a disk that uses the directory at `path`.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        FileDisk::on(Arc::new(RealFiles), path.into(), WriterMode::Thread)
    }

    /// Creates a disk on simulated files, without a writer thread. Queued changes are synced together, `latency` after
    /// the first of them was queued. They are written earlier, so that a power failure can occur between the write and
    /// the sync.
    pub fn simulated(files: SimulatedFiles, path: impl Into<PathBuf>, latency: Duration) -> Self {
        let pace = WriterMode::Task(Arc::new(AtomicU64::new(latency.as_micros() as u64)));
        FileDisk::on(Arc::new(files), path.into(), pace)
    }

    fn on(files: Arc<dyn Files>, path: PathBuf, pace: WriterMode) -> Self {
        FileDisk { files, path, moved: false, machine: None, segment_bytes: SEGMENT_BYTES, pace }
    }

    /// Changes the latency of a simulated disk and all its clones. Has no effect on a real disk.
    pub fn set_latency(&self, latency: Duration) {
        if let WriterMode::Task(present) = &self.pace {
            present.store(latency.as_micros() as u64, Ordering::Relaxed);
        }
    }

    /// Allows opening a directory that was created elsewhere: it was moved here, or it is a copy of one that no longer
    /// exists. The node keeps its data but joins as a new node, because the original may have voted in the meantime.
    /// Move only a minority of a cluster at a time. Has no effect on a directory in its original location.
    #[must_use]
    pub fn moved(mut self, moved: bool) -> Self {
        self.moved = moved;
        self
    }

    /// Sets the name by which the disk recognizes this machine, to detect a directory that was copied from another. The
    /// default is the id in `/etc/machine-id`, which in a Docker container may change with each image. A directory that
    /// was created without a name adopts this one.
    #[must_use]
    pub fn machine(mut self, name: impl Into<String>) -> Self {
        self.machine = Some(name.into());
        self
    }

    /// Sets the approximate size at which a new log file is started. The default is 8 MiB.
    #[must_use]
    pub fn segment_bytes(mut self, bytes: u64) -> Self {
        self.segment_bytes = bytes;
        self
    }

    /// Returns the directory's path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn lock(&self, directory: &Directory) -> Result<Exclusive, DiskError> {
        let file = directory.file(LOCK);
        let locked = directory.files.lock(&file).map_err(DiskError::io("lock", &file))?;
        locked.ok_or_else(|| {
            let holder = directory.read(LOCK, 64).ok().and_then(|bytes| String::from_utf8(bytes).ok());
            let by = match holder.unwrap_or_default().trim() {
                "" => String::new(),
                // Process ids start at 1 in each container, so they are not unique.
                id if id == std::process::id().to_string() => {
                    format!(" by process {id}, which is either this process or one in another container")
                }
                id => format!(" by process {id}"),
            };
            DiskError::InUse { disk: self.path.clone(), by }
        })
    }
}

impl From<&Path> for FileDisk {
    fn from(path: &Path) -> Self {
        FileDisk::new(path)
    }
}

impl Disk for FileDisk {
    fn open(&self, node: &str) -> Result<Opened, DiskError> {
        let directory = Directory { files: self.files.for_process(), path: self.path.clone() };
        let Directory { files, path } = &directory;
        let files = &**files;
        let created = missing(files, path);
        files.create_directory(path).map_err(|error| match error.kind() {
            std::io::ErrorKind::AlreadyExists => {
                DiskError::Foreign { disk: self.path.clone(), what: "it is not a directory".into() }
            }
            _ => DiskError::io("create", path)(error),
        })?;
        // Reject a foreign directory before writing or removing anything in it.
        let names = directory.list()?;
        if let (false, Some(foreign)) =
            (names.iter().any(|name| name == place::NAME), names.iter().find(|name| !is_ours(name)))
        {
            let what = format!("it contains {foreign:?} and no node data");
            return Err(DiskError::Foreign { disk: self.path.clone(), what });
        }
        let exclusive = self.lock(&directory)?;
        let mut names = directory.list()?;
        names.sort_unstable();
        for name in names.iter().filter(|name| is_temporary(name)) {
            directory.remove(name)?;
        }
        let mut numbers: Vec<u64> = names.iter().filter_map(|name| number_of(name)).collect();
        let mut snapshots: Vec<_> = names.iter().filter_map(|name| snapshot::last_of(name)).collect();
        let is_new = !names.iter().any(|name| name == place::NAME);
        if is_new && !numbers.is_empty() {
            // The first log file is created before the file `disk`, so a blank one may exist without it.
            if numbers != [1] || !snapshots.is_empty() || !Segments::is_blank(&directory) {
                let file = directory.file(place::NAME);
                return Err(DiskError::damaged(&file, 0, None, "it is missing, although log files exist"));
            }
            numbers.clear();
        }

        let place = if is_new {
            let disk = u128::from(files.draw()) << 64 | u128::from(files.draw());
            DiskIdentity::of(&directory, node, disk, self.machine.as_deref())?
        } else {
            DiskIdentity::read(&directory)?
        };
        if place.node != node {
            let disk = self.path.clone();
            return Err(DiskError::OtherNode { disk, was: place.node, asked: node.to_owned() });
        }
        let mut here = DiskIdentity::of(&directory, node, place.disk, self.machine.as_deref())?;
        let moved = place.differs(&here);
        // Keep the stored machine name if none is given this time.
        here.named = here.named.or(place.named);
        if let (Some(what), false) = (moved, self.moved) {
            return Err(DiskError::Moved { disk: self.path.clone(), what });
        }

        let mut contents = Contents { moved: moved.is_some(), ..Contents::default() };
        snapshots.sort_unstable();
        if let Some(newest) = snapshots.pop() {
            contents.snapshot = Some(snapshot::open(&directory, newest, place.disk)?);
        }
        // Remove older snapshots before writing anything, because the disk may be full.
        for older in snapshots {
            directory.remove(&snapshot::name_of(Some(older)))?;
        }

        let segments = if is_new {
            let segments = Segments::create(directory.clone(), place.disk, self.segment_bytes)?;
            // Sync before writing the file `disk`, which marks the directory as initialized.
            sync_names(files, path, &created)?;
            place.write(&directory)?;
            segments
        } else if numbers.is_empty() {
            let what = "it records that a log exists, but all log files are missing";
            return Err(DiskError::damaged(&directory.file(place::NAME), 0, None, what));
        } else {
            let OpenLog { segments, replayed } =
                Segments::open(directory.clone(), place.disk, self.segment_bytes, numbers)?;
            contents = Contents { moved: contents.moved, snapshot: contents.snapshot, ..replayed.into_contents() };
            segments
        };
        let held = contents.snapshot.as_ref().and_then(|snapshot| snapshot.head.last);
        if contents.purged.map(|id| id.index) > held.map(|id| id.index) {
            let index = contents.purged.map(|id| id.index);
            let what = "the snapshot that covers the entries before the log is missing";
            return Err(DiskError::damaged(path, 0, index, what));
        }
        if !is_new && moved.is_none() {
            match here.write(&directory) {
                // The previous file stays valid. It only cannot detect a copy made since it was written.
                Err(error) if error.is_full() => {}
                written => written?,
            }
        }

        let pace = self.pace.clone();
        let writer = LogWriter::new(directory.clone(), place.disk, pace, segments, contents.snapshot.clone());
        let thread = match &self.pace {
            WriterMode::Task(_) => None,
            #[expect(clippy::disallowed_methods, reason = "files that are real; simulated ones have Pace::Task")]
            WriterMode::Thread => {
                let writer = writer.clone();
                let thread =
                    std::thread::Builder::new().name("conflux-disk".into()).spawn(move || writer.serve_to_the_end());
                Some(thread.map_err(DiskError::io("start a thread for", path))?)
            }
        };
        let journal = FileJournal {
            cold: ColdStore::new(
                directory.files.clone(),
                directory.file(cold::NAME),
                directory.temporary(cold::NAME),
                place.disk,
                if self.blocks() { cold::Tuning::REAL } else { cold::Tuning::SIMULATED },
            ),
            writer,
            thread: Mutex::new(thread),
            exclusive: Mutex::new(Some(exclusive)),
            arrival: Mutex::new(moved.is_some().then_some(here)),
        };
        Ok((contents, Arc::new(journal)))
    }

    fn blocks(&self) -> bool {
        matches!(self.pace, WriterMode::Thread)
    }
}

/// Returns those of `directory` and its ancestors that do not exist yet, deepest first.
fn missing<'a>(files: &dyn Files, directory: &'a Path) -> Vec<&'a Path> {
    let is_missing = |directory: &&Path| {
        !directory.as_os_str().is_empty()
            && files.inode(directory).is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
    };
    directory.ancestors().take_while(is_missing).collect()
}

/// Makes the directory entries of a new data directory and all its ancestors durable. `created` lists those created by
/// this call to `open`; an earlier, interrupted call may have created others.
fn sync_names(files: &dyn Files, directory: &Path, created: &[&Path]) -> Result<(), DiskError> {
    for above in directory.ancestors() {
        let Some(parent) = above.parent() else { break };
        let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
        match files.sync_directory(parent) {
            // Ignore errors for ancestors that already existed: their parent may be inaccessible to this user.
            Err(error) if above == directory || created.contains(&above) => {
                return Err(DiskError::io("sync", parent)(error));
            }
            Ok(()) | Err(_) => {}
        }
    }
    Ok(())
}

/// Returns whether a file called `name` is expected in a data directory, or can be ignored in an otherwise empty one.
fn is_ours(name: &str) -> bool {
    // Operating systems create these, most of them at the root of a file system, which a node often gets.
    let of_systems = ["lost+found", ".DS_Store", ".fseventsd", "System Volume Information", "$RECYCLE.BIN"];
    name == LOCK || of_systems.contains(&name) || is_temporary(name) || is_data(name)
}

fn is_temporary(name: &str) -> bool {
    name.strip_suffix(TEMPORARY).is_some_and(|name| name.starts_with("snapshot-") || is_data(name))
}

fn is_data(name: &str) -> bool {
    [place::NAME, cold::NAME].contains(&name)
        || number_of(name).is_some()
        || snapshot::last_of(name).is_some()
        || incidents::taken_of(name).is_some()
        || CopyId::of(name).is_some()
}

struct FileJournal {
    writer: Arc<LogWriter>,
    cold: Arc<ColdStore>,
    thread: Mutex<Option<JoinHandle<()>>>,
    exclusive: Mutex<Option<Exclusive>>,
    /// If the directory was moved here, its new location. This is written to the directory only after the node has
    /// stored its new member identity.
    arrival: Mutex<Option<DiskIdentity>>,
}

impl Journal for FileJournal {
    fn write(&self, change: Change, done: Done) {
        self.writer.enqueue(change, done);
    }

    fn write_now(&self, change: Change) -> Result<(), DiskError> {
        let is_identity = matches!(change, Change::Identity(_));
        self.writer.enqueue_and_wait(change)?;
        let mut arrival = self.arrival.lock().unwrap_or_else(PoisonError::into_inner);
        if is_identity && let Some(here) = &*arrival {
            here.write(&self.writer.directory)?;
            *arrival = None;
        }
        Ok(())
    }

    fn draft(&self, head: SnapshotHead) -> Result<Box<dyn Draft>, DiskError> {
        if let Some(failure) = self.failure() {
            return Err(failure);
        }
        Ok(Box::new(Writing::begin(self.writer.clone(), head)?))
    }

    fn snapshot(&self) -> Option<KeptSnapshot> {
        self.writer.snapshot.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn failure(&self) -> Option<DiskError> {
        let queue = self.writer.queue();
        queue.failure.clone().or_else(|| queue.closing.then_some(DiskError::Closed))
    }

    fn blocks(&self) -> bool {
        matches!(self.writer.pace, WriterMode::Thread)
    }

    fn incidents(&self) -> Option<&dyn Incidents> {
        Some(self)
    }

    fn copies(&self) -> Option<Copies> {
        Some(Copies { directory: self.writer.directory.clone() })
    }

    fn erase(&self) -> Result<Vec<PathBuf>, DiskError> {
        // Changes are written in order, so this waits for the earlier ones.
        self.writer.enqueue_and_wait(Change::Append(Vec::new()))?;
        // The lock keeps the disk from closing.
        let exclusive = self.exclusive.lock().unwrap_or_else(PoisonError::into_inner);
        if exclusive.is_none() {
            return Err(DiskError::Closed);
        }
        if !bugs::is(Bug::PurgeKeepsLogFile) {
            self.writer.touch(Segments::rewrite)??;
        }
        self.writer.discard_leftovers()?;
        let directory = &self.writer.directory;
        let is_own = |name: &str| {
            [LOCK, place::NAME, cold::NAME, "diverged", "lost+found"].contains(&name)
                || (cfg!(feature = "tables") && TABLES.contains(&name))
                || name.ends_with(super::directory::TEMPORARY)
                || name.starts_with(super::snapshot::PREFIX)
                || super::segments::number_of(name).is_some()
                || CopyId::of(name).is_some()
        };
        let mut left =
            Vec::from_iter(directory.list()?.iter().filter(|name| !is_own(name)).map(|name| directory.file(name)));
        left.sort_unstable();
        Ok(left)
    }

    fn cold(&self) -> Option<Arc<ColdStore>> {
        Some(self.cold.clone())
    }

    fn tables_file(&self) -> Option<PathBuf> {
        // SQLite cannot use simulated files.
        self.blocks().then(|| self.writer.directory.file(TABLES[0]))
    }

    fn metrics(&self) -> Option<DiskMetrics> {
        let LogWriter { syncs, groups, .. } = &*self.writer;
        let changes_waiting = self.writer.queue().waiting.len();
        Some(DiskMetrics { sync_us: syncs.read(), group_changes: groups.read(), changes_waiting })
    }

    fn close(&self) {
        self.writer.queue().closing = true;
        self.writer.ring.notify_one();
        match self.thread.lock().unwrap_or_else(PoisonError::into_inner).take() {
            // The thread catches its own panics.
            Some(thread) => drop(thread.join()),
            None => self.writer.drain(),
        }
        self.cold.close();
        // Wait for a running `keep`, so that the next node to open the directory finds a complete snapshot.
        let _keeping = self.writer.keeping.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(exclusive) = self.exclusive.lock().unwrap_or_else(PoisonError::into_inner).take() else {
            return;
        };
        if self.writer.queue().failure.is_none() {
            // `touch` logs any error, and no caller is waiting for these changes.
            let _ = self.writer.touch(Segments::sync);
        }
        drop(exclusive);
    }
}

impl Incidents for FileJournal {
    fn keep(&self, taken_ms: u64, pieces: &[Bytes]) -> Result<PathBuf, DiskError> {
        incidents::keep(&self.writer.directory, taken_ms, pieces)
    }
}

impl Drop for FileJournal {
    fn drop(&mut self) {
        self.close();
    }
}
