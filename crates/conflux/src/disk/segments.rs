//! The log as a sequence of segment files. There is one writer. The files are read only when the disk is opened, and
//! when a purge rewrites them.
//!
//! Each file starts with a summary of all earlier changes except the entries, so earlier files can be removed once
//! their entries are purged. A group is the set of records in one write. A new file is written with its first group
//! under a temporary name, synced and renamed. A file with its final name therefore has a complete first group. Space
//! after the groups is preallocated with zeros, so that a sync need not change the file's length.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::time::Instant;

use super::directory::Directory;
use super::files::FileHandle;
use super::record::{self, BadHeader, HEADER_BYTES, Header, RecordKind, Salt, VERSION};
use super::replay::{self, Replayed, Summary};
use super::{Change, DiskError, EntryId};
use crate::base::histogram::Histogram;

/// The maximum number of zero bytes to preallocate at the end of a log file: a sixteenth of the default file size.
const AHEAD_BYTES: usize = 512 * 1024;

/// More zeros are preallocated when only `1 / AHEAD_PER_MARGIN` of them remain. On a full disk those remaining zeros
/// are freed, to make space for reopening the log.
const AHEAD_PER_MARGIN: usize = 8;

/// A larger file cannot be a valid log file.
const FILE_BYTES_MAX: u64 = 4 << 30;

/// If there are more log files than this when the disk is opened, they are merged into one.
const FILES_MAX: usize = 16;

/// The default size at which a new file is started.
pub(super) const SEGMENT_BYTES: u64 = 8 * 1024 * 1024;

const PREFIX: &str = "log-";

/// The log's files in a directory, open for writing.
pub(super) struct Segments {
    directory: Directory,
    disk: u128,
    segment_bytes: u64,
    summary: Summary,
    /// The files before the current one.
    older: VecDeque<OlderLogFile>,
    present: NewestLogFile,
    /// The sequence number of the last write. `durable` is that of the last write known to be durable.
    sequence: u64,
    durable: u64,
    buffer: Vec<u8>,
    /// How long each sync took.
    pub(super) syncs: Arc<Histogram>,
}

/// A log file that is no longer written.
struct OlderLogFile {
    number: u64,
    highest: Option<u64>,
}

/// The log file to which changes are appended.
struct NewestLogFile {
    number: u64,
    path: PathBuf,
    handle: Arc<dyn FileHandle>,
    salt: Salt,
    /// The file offset of the next write.
    end: u64,
    /// The end of the preallocated zeros.
    ahead: u64,
    /// The highest entry index in this file.
    highest: Option<u64>,
}

pub(super) fn number_of(name: &str) -> Option<u64> {
    let digits = name.strip_prefix(PREFIX).filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok().filter(|number| name_of(*number) == name)
}

fn name_of(number: u64) -> String {
    format!("{PREFIX}{number:016x}")
}

/// The work that `Segments::settle` must still do after a write: syncing, and removing obsolete files.
#[must_use]
pub(super) struct PendingWork {
    /// Whether the write contains a change that must be synced.
    lasting: bool,
    /// Whether the write contains a purge, so that older files may be obsolete.
    purges: bool,
}

pub(super) struct OpenLog {
    pub(super) segments: Segments,
    pub(super) replayed: Replayed,
}

impl Segments {
    /// Creates the first file of a log.
    pub(super) fn create(directory: Directory, disk: u128, segment_bytes: u64) -> Result<Segments, DiskError> {
        let header = Header { disk, number: 1, base: true, previous_end: 0, sequence: 1 };
        let summary = Summary::default();
        let mut first = Vec::new();
        summary.put(&mut first, header.salt());
        let present = NewestLogFile::write(&directory, header, &mut first, None, segment_bytes)?;
        directory.put_in_place(&name_of(1))?;
        Ok(Segments {
            directory,
            disk,
            segment_bytes,
            summary,
            older: VecDeque::new(),
            present,
            sequence: 1,
            durable: 1,
            buffer: Vec::new(),
            syncs: Arc::new(Histogram::of_times()),
        })
    }

    /// Replays the log and starts a new log file. `numbers` holds the numbers in the names of the existing files.
    pub(super) fn open(
        directory: Directory,
        disk: u128,
        segment_bytes: u64,
        numbers: Vec<u64>,
    ) -> Result<OpenLog, DiskError> {
        let read = LogFileContents::read_all(&directory, disk, numbers)?;
        let Scan { replayed, mut older, again, durable_summary, mut sequence, previous_end, .. } =
            Scan::of(&directory, &read)?;

        // Remove purged files before writing anything, because the disk may be full.
        remove_purged(&directory, &mut older, durable_summary.purged, 1)?;

        let number = older.back().map_or(0, |last| last.number) + 1;
        sequence += 1;
        let start = |base: bool| {
            let header = Header { disk, number, base, previous_end, sequence };
            let salt = header.salt();
            let mut first = Vec::new();
            let mut highest = None;
            if base {
                highest = put_whole(&mut first, salt, &replayed);
            } else {
                durable_summary.put(&mut first, salt);
                for record in &again {
                    record::put(&mut first, salt, record.kind, record.index, record.term, &[record.bytes]);
                    if record.kind == RecordKind::Entry {
                        highest = highest.max(Some(record.index));
                    }
                }
            }
            NewestLogFile::write(&directory, header, &mut first, highest, segment_bytes)
        };
        let mut base = older.len() > FILES_MAX;
        let present = match start(base) {
            // There is no space for a merged copy. The next open tries again.
            Err(error) if base && error.is_full() => {
                base = false;
                start(base)?
            }
            present => present?,
        };
        directory.put_in_place(&name_of(number))?;
        let mut segments = Segments {
            directory,
            disk,
            segment_bytes,
            summary: replayed.summary.clone(),
            older,
            present,
            sequence,
            durable: sequence,
            buffer: Vec::new(),
            syncs: Arc::new(Histogram::of_times()),
        };
        if base {
            for older in segments.older.drain(..) {
                segments.directory.remove(&name_of(older.number))?;
            }
        }
        segments.remove_purged()?;
        Ok(OpenLog { segments, replayed })
    }

    /// Replaces the files by one that has only the remaining entries, unless they hold no others. The inner error is a lack
    /// of space, after which the log is unchanged.
    ///
    /// Nothing may be written after an outer error.
    pub(super) fn rewrite(&mut self) -> Result<Result<(), DiskError>, DiskError> {
        self.sync()?;
        let numbers = Vec::from_iter(self.older.iter().map(|older| older.number).chain([self.present.number]));
        let read = LogFileContents::read_all(&self.directory, self.disk, numbers.clone())?;
        let Scan { replayed, written, .. } = Scan::of(&self.directory, &read)?;
        // Opening ignores what lies beyond the end of an earlier file, so only a single file is known to be clean.
        if written == replayed.entries.len() && numbers.len() == 1 {
            return self.directory.sync().map(Ok);
        }
        let number = self.present.number + 1;
        let sequence = self.sequence + 1;
        let header = Header { disk: self.disk, number, base: true, previous_end: self.present.end, sequence };
        let mut first = Vec::new();
        let highest = put_whole(&mut first, header.salt(), &replayed);
        let next = match NewestLogFile::write(&self.directory, header, &mut first, highest, self.segment_bytes) {
            Err(error) if error.is_full() => return Ok(Err(error)),
            next => next?,
        };
        self.directory.put_in_place(&name_of(number))?;
        self.present = next;
        self.sequence = sequence;
        self.durable = sequence;
        self.older.clear();
        numbers.into_iter().try_for_each(|number| self.directory.remove(&name_of(number)))?;
        self.directory.sync().map(Ok)
    }

    /// Returns whether the first log file is as it was created, with no changes written to it.
    pub(super) fn is_blank(directory: &Directory) -> bool {
        let Ok(bytes) = directory.read(&name_of(1), FILE_BYTES_MAX) else { return false };
        let Ok(header) = Header::decode(&bytes) else { return false };
        let groups = replay::groups(&directory.path, &bytes, header.salt(), HEADER_BYTES, header.sequence, None);
        groups.is_ok_and(|read| read.groups.len() == 1 && read.torn.is_none())
    }

    /// Appends changes to the log with one write. They are durable only after the result is passed to
    /// [`settle`](Self::settle).
    ///
    /// Nothing may be written after an error.
    pub(super) fn write(&mut self, changes: &[Change]) -> Result<PendingWork, DiskError> {
        if self.present.end >= self.segment_bytes {
            self.roll()?;
        }
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.clear();
        let salt = self.present.salt;
        for change in changes {
            record::put_change(&mut buffer, salt, change);
            self.summary.take(change);
            if let Change::Append(entries) = change {
                self.present.highest = self.present.highest.max(entries.last().map(|entry| entry.id.index));
            }
        }
        self.sequence += 1;
        record::put(&mut buffer, salt, RecordKind::Commit, self.sequence, self.durable, &[]);
        let has_entries = |change: &Change| matches!(change, Change::Append(entries) if !entries.is_empty());
        self.put(&mut buffer, changes.iter().any(has_entries))?;
        self.buffer = buffer;
        // Release the memory that an unusually large group needed.
        self.buffer.shrink_to(4 * AHEAD_BYTES);
        Ok(PendingWork {
            lasting: changes.iter().any(|change| !matches!(change, Change::Committed(_))),
            purges: changes.iter().any(|change| matches!(change, Change::Purge(_))),
        })
    }

    /// Appends encoded records to the file, and preallocates more zeros if few remain. On an almost full disk it writes
    /// fewer zeros, or none if there are no log entries among the records: a node that stopped for lack of space must
    /// be able to record its restart.
    fn put(&mut self, group: &mut Vec<u8>, has_entries: bool) -> Result<(), DiskError> {
        let NewestLogFile { handle, path, end, ahead: zeros_end, .. } = &mut self.present;
        let length = group.len();
        let behind = *end + length as u64;
        // A margin too small to be useful rounds down to zero.
        let most = ahead(self.segment_bytes);
        let margin = most / AHEAD_PER_MARGIN / 256 * 256;
        if behind + margin as u64 <= *zeros_end {
            handle.write_at(*end, group).map_err(DiskError::io("write to", path))?;
            *end = behind;
            return Ok(());
        }
        let mut result = Ok(());
        for zeros in [most, 2 * margin, 0].into_iter().take(if has_entries { 2 } else { 3 }) {
            group.truncate(length);
            group.resize(length + zeros, 0);
            result = handle.write_at(*end, group).map_err(DiskError::io("write to", path));
            match &result {
                Ok(()) => {
                    *end = behind;
                    *zeros_end = (*zeros_end).max(behind + zeros as u64);
                    return Ok(());
                }
                Err(error) if error.is_full() => {
                    // Free the partial write and the remaining zeros. If this fails, they count as a torn tail.
                    let _ = handle.cut(*end);
                    *zeros_end = *end;
                }
                Err(_) => break,
            }
        }
        result
    }

    /// Completes a write: syncs it unless it only updates the commit index, and removes files whose entries are all
    /// purged.
    ///
    /// Nothing may be written after an error.
    pub(super) fn settle(&mut self, PendingWork { lasting, purges }: PendingWork) -> Result<(), DiskError> {
        if lasting {
            self.sync()?;
        }
        if purges {
            self.remove_purged()?;
        }
        Ok(())
    }

    pub(super) fn sync(&mut self) -> Result<(), DiskError> {
        if self.durable < self.sequence {
            let begun = Instant::now();
            let synced = self.present.handle.sync();
            synced.map_err(DiskError::io("sync", &self.present.path))?;
            self.durable = self.sequence;
            self.syncs.record_time(begun.elapsed());
        }
        Ok(())
    }

    /// Starts a new file. If there is no space for one, the current file keeps growing.
    fn roll(&mut self) -> Result<(), DiskError> {
        // The next file's header declares this file durable up to its end.
        self.sync()?;
        let sequence = self.sequence + 1;
        let header = Header {
            disk: self.disk,
            number: self.present.number + 1,
            base: false,
            previous_end: self.present.end,
            sequence,
        };
        let mut first = Vec::new();
        self.summary.put(&mut first, header.salt());
        let next = match NewestLogFile::write(&self.directory, header, &mut first, None, self.segment_bytes) {
            // Giving up is safe only before the rename. Once the next file may exist, the next open ignores everything
            // in the current file after `previous_end`.
            Err(error) if error.is_full() => return Ok(()),
            next => next?,
        };
        self.directory.put_in_place(&name_of(next.number))?;
        self.sequence = sequence;
        self.durable = sequence;
        let present = std::mem::replace(&mut self.present, next);
        self.older.push_back(OlderLogFile { number: present.number, highest: present.highest });
        self.remove_purged()
    }

    fn remove_purged(&mut self) -> Result<(), DiskError> {
        remove_purged(&self.directory, &mut self.older, self.summary.purged, 0)
    }
}

/// Writes the records of a file that needs no earlier ones. Returns its highest index.
fn put_whole(first: &mut Vec<u8>, salt: Salt, replayed: &Replayed) -> Option<u64> {
    let next = replayed.summary.purged.map_or(0, |purged| purged.index + 1);
    Summary { next, ..replayed.summary.clone() }.put(first, salt);
    record::put_change(first, salt, &Change::Append(replayed.entries.values().cloned().collect()));
    replayed.entries.keys().next_back().copied()
}

/// Removes the oldest files whose entries are all purged, but retains at least the last `kept` files.
fn remove_purged(
    directory: &Directory,
    older: &mut VecDeque<OlderLogFile>,
    purged: Option<EntryId>,
    kept: usize,
) -> Result<(), DiskError> {
    let purged = purged.map(|purged| purged.index);
    while older.len() > kept
        && let Some(oldest) = older.pop_front_if(|oldest| oldest.highest <= purged)
    {
        directory.remove(&name_of(oldest.number))?;
    }
    Ok(())
}

fn ahead(segment_bytes: u64) -> usize {
    usize::try_from(segment_bytes / 16).map_or(AHEAD_BYTES, |bytes| bytes.min(AHEAD_BYTES))
}

impl NewestLogFile {
    /// Writes and syncs a new log file, with the records in `first`, under a temporary name. The file is not part of
    /// the log until it is renamed. On error, it is removed.
    fn write(
        directory: &Directory,
        header: Header,
        first: &mut Vec<u8>,
        highest: Option<u64>,
        segment_bytes: u64,
    ) -> Result<NewestLogFile, DiskError> {
        let number = header.number;
        let name = name_of(header.number);
        let salt = header.salt();
        record::put(first, salt, RecordKind::Commit, header.sequence, header.sequence - 1, &[]);
        let mut bytes = header.encode();
        bytes.append(first);
        let end = bytes.len();
        bytes.resize(end + ahead(segment_bytes), 0);
        let mut written = directory.write(&name, &[&bytes]);
        if written.as_ref().is_err_and(DiskError::is_full) {
            // The zeros are written later if space becomes available.
            bytes.truncate(end);
            written = directory.write(&name, &[&bytes]);
        }
        let path = directory.file(&name);
        let handle = written?;
        Ok(NewestLogFile { number, path, handle, salt, end: end as u64, ahead: bytes.len() as u64, highest })
    }
}

/// A log file that has been read into memory for the replay.
struct LogFileContents {
    path: PathBuf,
    header: Header,
    bytes: Vec<u8>,
}

impl LogFileContents {
    /// Reads the files with these numbers, and removes the obsolete ones.
    fn read_all(directory: &Directory, disk: u128, mut numbers: Vec<u64>) -> Result<Vec<LogFileContents>, DiskError> {
        numbers.sort_unstable();
        let mut read = Vec::with_capacity(numbers.len());
        for number in &numbers {
            read.push(LogFileContents::read(directory, disk, *number)?);
        }
        // Files before the last base file are obsolete.
        let base = read.iter().rposition(|source| source.header.base).unwrap_or(0);
        for useless in read.drain(..base) {
            directory.remove(&name_of(useless.header.number))?;
        }
        for pair in read.windows(2) {
            if pair[0].header.number + 1 != pair[1].header.number {
                let missing = directory.file(&name_of(pair[0].header.number + 1));
                let what = "it is missing, although the log files before and after it exist";
                return Err(DiskError::damaged(&missing, 0, None, what));
            }
        }
        Ok(read)
    }

    fn read(directory: &Directory, disk: u128, number: u64) -> Result<LogFileContents, DiskError> {
        let path = directory.file(&name_of(number));
        let bytes = directory.read(&name_of(number), FILE_BYTES_MAX)?;
        let header = match Header::decode(&bytes) {
            Ok(header) => header,
            Err(BadHeader::Version(got)) => return Err(DiskError::Version { file: path, came: got, allowed: VERSION }),
            Err(BadHeader::Damaged(what)) => return Err(DiskError::damaged(&path, 0, None, what)),
        };
        if header.disk != disk {
            return Err(DiskError::damaged(&path, 0, None, "it belongs to another disk"));
        }
        if header.number != number {
            let what = format!("its header says that it is log file {:x}, but its name says {number:x}", header.number);
            return Err(DiskError::damaged(&path, 0, None, what));
        }
        Ok(LogFileContents { path, header, bytes })
    }
}

/// The result of replaying the log's files.
struct Scan<'a> {
    replayed: Replayed,
    older: VecDeque<OlderLogFile>,
    /// The last file's records that are not known to be durable.
    again: Vec<record::Record<'a>>,
    durable_summary: Summary,
    /// The sequence number of the last write, and the end of the last one that is known to be durable.
    sequence: u64,
    previous_end: u64,
    /// The number of entries in the files, including those that no longer count.
    written: usize,
}

impl<'a> Scan<'a> {
    fn of(directory: &Directory, read: &'a [LogFileContents]) -> Result<Scan<'a>, DiskError> {
        let mut replayed = Replayed::default();
        let mut older = VecDeque::new();
        let mut again = Vec::new();
        let mut durable_summary = Summary::default();
        let mut sequence = 0;
        let mut previous_end = 0;
        let mut written = 0;
        for (nth, source) in read.iter().enumerate() {
            let header = source.header;
            let end = read.get(nth + 1).map(|next| next.header.previous_end);
            let end = end.map(|end| usize::try_from(end).unwrap_or(usize::MAX));
            let groups =
                replay::groups(&source.path, &source.bytes, header.salt(), HEADER_BYTES, header.sequence, end)?;
            let last = end.is_none();
            // The first group was synced before the file got its final name.
            let durable = groups.groups.iter().map(|group| group.durable).max().unwrap_or(0).max(header.sequence);
            let mut highest = None;
            durable_summary.clone_from(&replayed.summary);
            if groups.groups.is_empty() {
                let what = "its first group of records is corrupt";
                return Err(DiskError::damaged(&source.path, HEADER_BYTES as u64, None, what));
            }
            for group in &groups.groups {
                let known = !last || group.sequence <= durable;
                let mut group_highest = None;
                for record in &group.records {
                    let offset = record.bytes.as_ptr() as usize - source.bytes.as_ptr() as usize;
                    replayed.take_record(record).map_err(|error| {
                        DiskError::damaged(&source.path, offset as u64, Some(record.index), error.to_string())
                    })?;
                    if record.kind == RecordKind::Entry {
                        group_highest = group_highest.max(Some(record.index));
                        written += 1;
                    }
                }
                sequence = group.sequence;
                if known {
                    highest = highest.max(group_highest);
                    durable_summary.clone_from(&replayed.summary);
                    previous_end = group.end as u64;
                } else {
                    again.extend(group.records.iter().copied());
                }
            }
            if let Some(torn) = groups.torn {
                tracing::warn!(
                    "{}: truncated a torn write of {} bytes at offset {torn}, left from when the node stopped: none \
                     of it was acknowledged",
                    source.path.display(),
                    source.bytes[torn..].iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1),
                );
            }
            older.push_back(OlderLogFile { number: header.number, highest });
        }
        if let Some(index) = replayed.hole() {
            let file = read.first().map_or_else(|| directory.file(&name_of(1)), |source| source.path.clone());
            let what = format!("entry {index} is missing before the remaining entries: an earlier log file is gone");
            return Err(DiskError::damaged(&file, 0, Some(index), what));
        }

        Ok(Scan { replayed, older, again, durable_summary, sequence, previous_end, written })
    }
}
