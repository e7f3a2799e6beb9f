//! The history on disk: a directory of numbered segments, each with a state and the batches after it.
//!
//! Raft never reads it. A background thread writes it and syncs only for a new segment or a snapshot, because a restarted
//! node applies its log again, which supplies a lost tail. Once the directory is open, a failure only leaves a gap.

pub(crate) mod limit;
pub(crate) mod segment;

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, BufWriter, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use conflux_core::PayloadError;

use self::limit::HistoryLimit;
use self::segment::{Head, HistoryPoint, Lineage, SegmentReader, StoredBatch, write_frame, write_start};
use super::DiskError;
use super::directory::TEMPORARY;
use super::files::{Exclusive, Files, Open, RealFiles};
use crate::base::agreed_clock::AgreedClock;

const PREFIX: &str = "segment-";

/// The writer gathers batches for this long, so that it does not wake up for each one.
const PAUSE: Duration = Duration::from_millis(50);
/// An idle writer checks the age limit this often.
const IDLE_PAUSE: Duration = Duration::from_secs(60);
/// A reader or a snapshot waits at most this long for queued batches.
const FLUSH_WAIT: Duration = Duration::from_secs(5);

/// While the queue holds this many bytes of batches, or this many states, further ones are left out.
const QUEUED_BYTES_MAX: usize = 128 << 20;
const QUEUED_STATES_MAX: usize = 16;

/// The history leaves this much space free, plus twice the state's size, for the Raft log and its snapshots.
const RESERVE_BYTES: u64 = 256 << 20;

/// Serializes a state or a batch on the writer's thread.
type Save = Box<dyn FnOnce(&mut dyn Write) -> Result<(), PayloadError> + Send>;
type Encode = Box<dyn FnOnce(&mut Vec<u8>) -> Result<(), PayloadError> + Send>;

/// A request to the thread that writes the segments.
enum HistoryJob {
    Start(Head, Option<Arc<[u8]>>, Save),
    Append(HistoryPoint, usize, Encode),
    Flush(bool, Sender<()>),
    /// Removes the segments that have started before a time.
    Forget(Lineage, u64, Sender<io::Result<()>>),
    Close,
}

/// One file of the history.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Segment {
    pub(crate) number: u64,
    /// The default value if the file is unreadable.
    pub(crate) head: Head,
    /// The place after the last batch that readers can see.
    pub(crate) end: HistoryPoint,
    bytes: u64,
}

/// A purge could not remove the segments from before its time.
#[derive(Debug, thiserror::Error)]
#[error("cannot remove the history in {}: {source}", .directory.display())]
pub(crate) struct ForgetHistoryError {
    directory: PathBuf,
    source: io::Error,
}

/// The part that the writer shares with the node.
struct SharedHistory {
    directory: PathBuf,
    limit: HistoryLimit,
    segments: Mutex<Vec<Segment>>,
    problem: Mutex<Option<String>>,
    /// Whether the newest segment cannot be continued.
    is_broken: AtomicBool,
    /// The size of the newest segment's state.
    state_bytes: AtomicU64,
    queued_bytes: AtomicUsize,
    queued_states: AtomicUsize,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl SharedHistory {
    fn file(&self, number: u64) -> PathBuf {
        self.directory.join(format!("{PREFIX}{number:016}"))
    }

    fn read(&self, number: u64) -> io::Result<SegmentReader<BufReader<File>>> {
        SegmentReader::new(BufReader::new(File::open(self.file(number))?))
    }

    fn report(&self, problem: String) {
        if lock(&self.problem).replace(problem.clone()).as_ref() != Some(&problem) {
            tracing::warn!(target: "conflux::history", "{problem}");
        }
    }
}

/// An open history directory.
pub(crate) struct HistoryFiles {
    shared: Arc<SharedHistory>,
    jobs: Sender<HistoryJob>,
    writer: Mutex<Option<JoinHandle<()>>>,
}

impl HistoryFiles {
    /// Opens or creates the directory, and starts the writer. Also returns the size of the newest segment's batches.
    pub(crate) fn open(directory: &Path, limit: HistoryLimit, clock: AgreedClock) -> Result<(Self, u64), DiskError> {
        RealFiles.create_directory(directory).map_err(DiskError::io("create", directory))?;
        let locked = RealFiles.lock(&directory.join("lock")).map_err(DiskError::io("lock", directory))?;
        let locked = locked.ok_or_else(|| DiskError::InUse { disk: directory.into(), by: String::new() })?;
        let shared = Arc::new(SharedHistory {
            directory: directory.into(),
            limit,
            segments: Mutex::default(),
            problem: Mutex::default(),
            is_broken: AtomicBool::new(true),
            state_bytes: AtomicU64::new(0),
            queued_bytes: AtomicUsize::new(0),
            queued_states: AtomicUsize::new(0),
        });
        let mut writer = HistoryWriter { shared: shared.clone(), clock, newest: None, last_number: 0, _locked: locked };
        let batch_bytes = writer.load().map_err(DiskError::io("read", directory))?;
        let (jobs, received) = mpsc::channel();
        #[expect(clippy::disallowed_methods, reason = "it writes real files, which no simulation has")]
        let thread = thread::Builder::new()
            .name("conflux-history".into())
            .stack_size(8 << 20)
            .spawn(move || writer.run(&received));
        let thread = thread.map_err(DiskError::io("start a thread for", directory))?;
        Ok((HistoryFiles { shared, jobs, writer: Mutex::new(Some(thread)) }, batch_bytes))
    }

    pub(crate) fn limit(&self) -> HistoryLimit {
        self.shared.limit
    }

    pub(crate) fn segments(&self) -> Vec<Segment> {
        lock(&self.shared.segments).clone()
    }

    /// Returns the latest reason for which something was not recorded.
    pub(crate) fn problem(&self) -> Option<String> {
        lock(&self.shared.problem).clone()
    }

    /// Returns whether batches are dropped until the next segment starts.
    pub(crate) fn is_broken(&self) -> bool {
        self.shared.is_broken.load(Ordering::Relaxed)
    }

    pub(crate) fn state_bytes(&self) -> u64 {
        self.shared.state_bytes.load(Ordering::Relaxed)
    }

    /// Returns whether the queue can take another batch and, with `needs_state`, another state.
    pub(crate) fn has_capacity(&self, needs_state: bool) -> bool {
        let SharedHistory { queued_bytes, queued_states, .. } = &*self.shared;
        let has_capacity = queued_bytes.load(Ordering::Relaxed) < QUEUED_BYTES_MAX
            && (!needs_state || queued_states.load(Ordering::Relaxed) < QUEUED_STATES_MAX);
        if !has_capacity {
            self.shared.report("the history has a gap, because its disk was too slow for the calls".into());
        }
        has_capacity
    }

    /// Returns whether a state is waiting to be written.
    pub(crate) fn is_starting(&self) -> bool {
        self.shared.queued_states.load(Ordering::Relaxed) > 0
    }

    /// Queues the start of a segment. Never blocks.
    pub(crate) fn start(&self, head: Head, edition: Option<Arc<[u8]>>, save: Save) {
        self.shared.queued_states.fetch_add(1, Ordering::Relaxed);
        self.shared.is_broken.store(false, Ordering::Relaxed);
        let _ = self.jobs.send(HistoryJob::Start(head, edition, save));
    }

    /// Queues a batch of about `bytes` bytes. Never blocks.
    pub(crate) fn append(&self, place: HistoryPoint, bytes: usize, encode: Encode) {
        self.shared.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        let _ = self.jobs.send(HistoryJob::Append(place, bytes, encode));
    }

    /// Makes everything that was queued visible to readers and, with `sync`, durable. Returns a function that waits for
    /// that, with a timeout.
    pub(crate) fn flush(&self, sync: bool) -> impl FnOnce() + Send + Sync + use<> {
        let (done, flushed) = mpsc::channel();
        let _ = self.jobs.send(HistoryJob::Flush(sync, done));
        if let Some(writer) = lock(&self.writer).as_ref() {
            writer.thread().unpark();
        }
        let flushed = Mutex::new(flushed);
        move || {
            let _ = lock(&flushed).recv_timeout(FLUSH_WAIT);
        }
    }

    /// Removes the segments that have started before `before_ms`, once everything that was queued is written. Blocks.
    pub(crate) fn forget_before(&self, lineage: Lineage, before_ms: u64) -> Result<(), ForgetHistoryError> {
        let (done, forgotten) = mpsc::channel();
        let _ = self.jobs.send(HistoryJob::Forget(lineage, before_ms, done));
        if let Some(writer) = lock(&self.writer).as_ref() {
            writer.thread().unpark();
        }
        let forgotten = forgotten.recv().map_err(io::Error::other).flatten();
        forgotten.map_err(|source| ForgetHistoryError { directory: self.shared.directory.clone(), source })
    }

    /// Writes everything that was queued, and releases the directory. Blocks.
    pub(crate) fn close(&self) {
        let _ = self.jobs.send(HistoryJob::Close);
        let writer = lock(&self.writer).take();
        if let Some(writer) = writer {
            writer.thread().unpark();
            let _ = writer.join();
        }
    }

    /// Returns the path of a segment, for error messages.
    pub(crate) fn path(&self, segment: &Segment) -> PathBuf {
        self.shared.file(segment.number)
    }

    pub(crate) fn read(&self, segment: &Segment) -> io::Result<SegmentReader<BufReader<File>>> {
        self.shared.read(segment.number)
    }

    /// Reads the batches of a segment, up to its `end`.
    pub(crate) fn batches(&self, segment: &Segment) -> io::Result<Vec<StoredBatch>> {
        let mut reader = self.read(segment)?;
        reader.skip_state()?;
        let (mut batches, _) = reader.batches();
        batches.retain(|batch| batch.place.key <= segment.end.key);
        if batches.last().map_or(segment.head.start, |batch| batch.place) != segment.end {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "it is damaged, and ends too early"));
        }
        Ok(batches)
    }
}

/// The state of the thread that writes the segments.
struct HistoryWriter {
    shared: Arc<SharedHistory>,
    clock: AgreedClock,
    /// The segment that takes batches, including those that are still buffered.
    newest: Option<(Segment, BufWriter<File>)>,
    /// The highest number of a segment that a purge has removed. Readers cache segments by their numbers.
    last_number: u64,
    _locked: Exclusive,
}

impl HistoryWriter {
    /// Lists the segments, and reopens the newest one after its last whole batch. Returns the size of its batches.
    fn load(&mut self) -> io::Result<u64> {
        let shared = &self.shared;
        let mut numbers = Vec::new();
        for name in RealFiles.list(&shared.directory)? {
            match name.strip_prefix(PREFIX) {
                Some(rest) if rest.ends_with(TEMPORARY) => RealFiles.remove(&shared.directory.join(&name))?,
                rest => numbers.extend(rest.and_then(|it| it.parse::<u64>().ok()).filter(|it| it >> 63 == 0)),
            }
        }
        numbers.retain(|number| shared.file(*number).is_file());
        numbers.sort_unstable();
        numbers.dedup();
        let mut segments = Vec::<Segment>::new();
        let mut batch_bytes = 0;
        for number in numbers.into_iter().rev() {
            let file = shared.file(number);
            let next = segments.last().copied();
            let mut segment = Segment { number, bytes: fs::metadata(&file)?.len(), ..Segment::default() };
            let read = shared.read(number).and_then(|mut reader| {
                let head = reader.head;
                if let Some(next) = next.filter(|it| it.number == number + 1 && it.head != Head::default()) {
                    return Ok((head, next.head.previous_end, None));
                }
                let state_bytes = reader.skip_state()?;
                let (batches, bytes) = reader.batches();
                Ok((head, batches.last().map_or(head.start, |batch| batch.place), Some((state_bytes, bytes))))
            });
            match read {
                Ok((head, end, sizes)) => {
                    segment.head = head;
                    segment.end = end;
                    if let (None, Some((state_bytes, bytes))) = (next, sizes) {
                        segment.bytes = state_bytes + bytes;
                        batch_bytes = bytes;
                        let output = OpenOptions::new().append(true).open(&file)?;
                        OpenOptions::new().write(true).open(&file)?.set_len(segment.bytes)?;
                        shared.state_bytes.store(state_bytes, Ordering::Relaxed);
                        shared.is_broken.store(false, Ordering::Relaxed);
                        self.newest = Some((segment, BufWriter::new(output)));
                    }
                }
                Err(error) => shared.report(format!("the history skips {}: {error}", file.display())),
            }
            segments.push(segment);
        }
        segments.reverse();
        *lock(&shared.segments) = segments;
        self.trim();
        Ok(batch_bytes)
    }

    fn run(mut self, jobs: &Receiver<HistoryJob>) {
        loop {
            let first = match jobs.recv_timeout(IDLE_PAUSE) {
                Err(RecvTimeoutError::Disconnected) => Some(HistoryJob::Close),
                first => first.ok(),
            };
            for job in first.into_iter().chain(jobs.try_iter()) {
                match job {
                    HistoryJob::Start(head, edition, save) => {
                        self.attempt(|writer| writer.start(head, edition.as_deref().unwrap_or_default(), save));
                        self.shared.queued_states.fetch_sub(1, Ordering::Relaxed);
                        self.trim();
                    }
                    HistoryJob::Append(place, bytes, encode) => {
                        self.attempt(|writer| writer.append(place, encode));
                        self.shared.queued_bytes.fetch_sub(bytes, Ordering::Relaxed);
                    }
                    HistoryJob::Flush(sync, done) => {
                        self.attempt(|writer| writer.publish(sync));
                        let _ = done.send(());
                    }
                    HistoryJob::Forget(lineage, before_ms, done) => {
                        drop(done.send(self.forget_before(lineage, before_ms)))
                    }
                    HistoryJob::Close => return self.attempt(|writer| writer.publish(true)),
                }
            }
            self.attempt(|writer| writer.publish(false));
            self.trim();
            self.attempt(|writer| writer.check_space());
            thread::park_timeout(PAUSE);
        }
    }

    /// Runs `work`. After an error or a panic in the user's `Serialize`, batches are dropped until a new segment starts.
    fn attempt(&mut self, work: impl FnOnce(&mut HistoryWriter) -> io::Result<()>) {
        let done = conflux_core::panics::caught("saving", || work(self)).map_err(io::Error::other).flatten();
        if let Err(error) = done {
            self.newest = None;
            self.shared.is_broken.store(true, Ordering::Relaxed);
            let directory = self.shared.directory.display();
            self.shared.report(format!("the history has a gap, because writing to {directory} failed: {error}"));
        }
    }

    fn start(&mut self, mut head: Head, edition: &[u8], save: Save) -> io::Result<()> {
        // The new head states where the previous segment ends, so that must be durable first.
        self.publish(true)?;
        self.newest = None;
        self.check_space()?;
        let previous = lock(&self.shared.segments).last().copied().unwrap_or_default();
        head.previous_end = previous.end;
        let number = previous.number.max(self.last_number) + 1;
        let file = self.shared.file(number);
        let temporary = file.with_extension(&TEMPORARY[1..]);
        let write = || {
            // Creating it this way sets the permissions of a node's data.
            RealFiles.open(&temporary, Open::Create)?;
            let mut output = BufWriter::new(File::create(&temporary)?);
            write_start(&mut output, &head, edition, |output| save(output).map_err(io::Error::other))?;
            let bytes = output.stream_position()?;
            output.get_ref().sync_data()?;
            RealFiles.rename(&temporary, &file).map(|()| (output, bytes))
        };
        let (output, bytes) = write().inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        let segment = Segment { number, head, end: head.start, bytes };
        self.shared.state_bytes.store(bytes, Ordering::Relaxed);
        lock(&self.shared.segments).push(segment);
        // The previous segment ended as planned, so any earlier problem is over. A gap stays visible as such.
        if previous.end == head.start {
            *lock(&self.shared.problem) = None;
        }
        self.newest = Some((segment, output));
        Ok(())
    }

    fn append(&mut self, place: HistoryPoint, encode: Encode) -> io::Result<()> {
        let Some((segment, output)) = &mut self.newest else { return Ok(()) };
        let mut bytes = Vec::new();
        place.encode(&mut bytes);
        encode(&mut bytes).map_err(io::Error::other)?;
        segment.bytes += write_frame(output, &bytes)?;
        segment.end = place;
        Ok(())
    }

    /// Makes the buffered batches visible to readers and, with `sync`, durable.
    fn publish(&mut self, sync: bool) -> io::Result<()> {
        let Some((segment, output)) = &mut self.newest else { return Ok(()) };
        output.flush()?;
        if let Some(listed) = lock(&self.shared.segments).last_mut() {
            *listed = *segment;
        }
        if sync { output.get_ref().sync_data() } else { Ok(()) }
    }

    fn forget_before(&mut self, lineage: Lineage, before_ms: u64) -> io::Result<()> {
        // The segments up to a reset of the time have stamps from the future.
        let has_reset = |segment: &&Segment| segment.end.time_ms < segment.head.first_time_ms.min(before_ms + 1);
        let last_reset = lock(&self.shared.segments).iter().rfind(has_reset).map(|segment| segment.number);
        let is_old =
            |segment: &Segment| segment.head.is_before(lineage, before_ms) || Some(segment.number) <= last_reset;
        if self.newest.take_if(|(segment, _)| is_old(segment)).is_some() {
            self.shared.is_broken.store(true, Ordering::Relaxed);
        }
        lock(&self.shared.segments).retain(|segment| {
            self.last_number = self.last_number.max(segment.number);
            !is_old(segment)
        });
        // The directory also has the files that could not be removed earlier.
        let kept = Vec::from_iter(lock(&self.shared.segments).iter().map(|segment| self.shared.file(segment.number)));
        for name in RealFiles.list(&self.shared.directory)?.iter().filter(|name| name.starts_with(PREFIX)) {
            Some(self.shared.directory.join(name))
                .filter(|file| !kept.contains(file))
                .map_or(Ok(()), |file| RealFiles.remove(&file))?;
        }
        RealFiles.sync_directory(&self.shared.directory)
    }

    /// Returns how many bytes the file system lacks for the reserve.
    fn shortage(&self) -> u64 {
        let free = RealFiles.room(&self.shared.directory).ok().flatten().unwrap_or(u64::MAX);
        (RESERVE_BYTES + 2 * self.shared.state_bytes.load(Ordering::Relaxed)).saturating_sub(free)
    }

    /// Fails if the history has used up half of the reserve, because a full disk would stop the node.
    fn check_space(&self) -> io::Result<()> {
        match self.shortage() > RESERVE_BYTES / 2 {
            true => Err(io::Error::new(io::ErrorKind::StorageFull, "the disk is nearly full")),
            false => Ok(()),
        }
    }

    /// Removes the oldest segments while the history exceeds its limit, or the disk is short of space. The newest one always stays.
    fn trim(&self) {
        let shared = &self.shared;
        let HistoryLimit { age_s, bytes } = self.shared.limit;
        let kept_from = |age_s: u64| {
            let now_ms = self.clock.last_deletion_time_ms(Duration::from_secs(age_s))?;
            Some(now_ms.saturating_sub(age_s.saturating_mul(1000)))
        };
        let oldest_ms = age_s.and_then(kept_from).unwrap_or(0);
        let shortage = self.shortage();
        let mut segments = lock(&shared.segments);
        let mut total: u64 = segments.iter().map(|segment| segment.bytes).sum();
        let bytes_max = bytes.unwrap_or(u64::MAX).min(total.saturating_sub(shortage));
        let is_excess = |segment: &&Segment| {
            let is_too_large = total > bytes_max;
            total -= segment.bytes;
            is_too_large
        };
        let removable = &segments[..segments.len().saturating_sub(1)];
        // A segment that precedes an old one is old, too, even if a wrong clock has stamped it.
        let old = removable.iter().rposition(|segment| segment.end.time_ms < oldest_ms).map_or(0, |last| last + 1);
        let count = removable.iter().take_while(is_excess).count().max(old);
        let removed: Vec<Segment> = segments.drain(..count).collect();
        drop(segments);
        if shortage > 0 && count > 0 {
            shared.report("the history is shorter than its limit, because the disk is nearly full".into());
        }
        for file in removed.iter().map(|segment| shared.file(segment.number)) {
            if let Err(error) = RealFiles.remove(&file) {
                shared.report(format!("the history exceeds its limit: cannot remove {}: {error}", file.display()));
            }
        }
    }
}
