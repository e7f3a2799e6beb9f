//! Log replay: reads log files back and distinguishes valid data, a torn tail and damage.
//!
//! A group is the set of records in one write, ended by a commit record. The next group is written only after the
//! previous one was synced, or if that needed no sync. After a power failure, any part of the unsynced data may be
//! missing, regardless of the write order. The end of the last file can therefore hold anything. Replay applies these
//! rules:
//!
//! - Every commit record names the last group that was durable before it. A broken group is **damage** if a later
//!   commit record declares it durable. So is broken data in any file but the last, before the end that the next file's
//!   header records. So is a missing file between two others, or before the first unpurged entry.
//! - A broken group that no later commit record declares durable is a **torn tail**. It is discarded, with everything
//!   after it. None of it was acknowledged, with one exception: the last synced group may have been damaged later, with
//!   nothing written after it. Replay cannot distinguish this from a torn write. The same holds for a last file that
//!   was truncated or lost.
//! - An intact group after the last one declared durable may or may not have been synced. It is valid, but after a
//!   failed sync the page cache can hold data that the disk does not. Opening the log therefore rewrites such groups to
//!   a new file, syncs it, and records the end of the durable data in its header.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};

use super::record::{self, HEADER_BYTES, Header, Read, Record, RecordKind, Salt};
use super::{Change, Contents, DiskError, EntryId, LogEntry};

/// The reason why a record cannot continue the log, although its checksum is right.
#[derive(Debug, thiserror::Error)]
pub(super) enum LogRecordError {
    /// No index could follow the record's.
    #[error("a record has the invalid index 2^64 - 1")]
    InvalidIndex,
    /// The content of an entry cannot be decoded.
    #[error("an entry has no kind")]
    NoKind,
    /// Entries are missing before this one.
    #[error("gap in the log: found entry {found}, expected index {expected}")]
    Gap { found: EntryId, expected: u64 },
}

/// Everything that the log files store except the entries, such as the vote and the commit index. Each file starts with
/// a copy, so that earlier files can be removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) identity: Option<Bytes>,
    pub(super) vote: Option<Bytes>,
    pub(super) committed: Option<EntryId>,
    pub(super) purged: Option<EntryId>,
    pub(super) next: u64,
}

impl Summary {
    pub(super) fn take(&mut self, change: &Change) {
        match change {
            Change::Append(entries) => {
                if let Some(last) = entries.last() {
                    self.next = last.id.index + 1;
                }
            }
            Change::Truncate(from) => self.next = self.next.min(*from),
            Change::Purge(upto) => {
                self.next = self.next.max(upto.index + 1);
                self.purged = Some(*upto);
            }
            Change::Vote(vote) => self.vote = Some(vote.clone()),
            Change::Committed(id) => self.committed = Some(*id),
            Change::Identity(identity) => self.identity = Some(identity.clone()),
        }
    }

    pub(super) fn put(&self, into: &mut Vec<u8>, salt: Salt) {
        if let Some(identity) = &self.identity {
            record::put(into, salt, RecordKind::Identity, 0, 0, &[identity]);
        }
        if let Some(vote) = &self.vote {
            record::put(into, salt, RecordKind::Vote, 0, 0, &[vote]);
        }
        if let Some(purged) = self.purged {
            record::put(into, salt, RecordKind::Purge, purged.index, purged.term, &[]);
        }
        record::put(into, salt, RecordKind::Next, self.next, 0, &[]);
        if let Some(committed) = self.committed {
            record::put(into, salt, RecordKind::Committed, committed.index, committed.term, &[]);
        }
    }
}

/// The log's entries, vote and other contents, as they result from applying changes in order.
#[derive(Clone, Default)]
pub(super) struct Replayed {
    pub(super) summary: Summary,
    pub(super) entries: BTreeMap<u64, LogEntry>,
}

impl Replayed {
    pub(super) fn take(&mut self, change: Change) {
        self.summary.take(&change);
        match change {
            Change::Append(entries) => {
                for entry in entries {
                    self.truncate(entry.id.index);
                    self.entries.insert(entry.id.index, entry);
                }
            }
            Change::Truncate(from) => self.truncate(from),
            Change::Purge(upto) => self.entries = self.entries.split_off(&(upto.index + 1)),
            Change::Vote(_) | Change::Committed(_) | Change::Identity(_) => {}
        }
    }

    fn truncate(&mut self, from: u64) {
        if self.entries.last_key_value().is_some_and(|(last, _)| *last >= from) {
            self.entries.split_off(&from);
        }
    }

    /// Converts to `Contents`, without a snapshot.
    pub(super) fn into_contents(self) -> Contents {
        let Summary { identity, vote, committed, purged, next: _ } = self.summary;
        let entries = self.entries.into_values().collect();
        Contents { identity, vote, committed, purged, entries, ..Contents::default() }
    }

    pub(super) fn take_record(&mut self, record: &Record<'_>) -> Result<(), LogRecordError> {
        let id = EntryId { term: record.term, index: record.index };
        if record.index == u64::MAX {
            return Err(LogRecordError::InvalidIndex);
        }
        let change = match record.kind {
            RecordKind::Commit => return Ok(()),
            RecordKind::Next => {
                // Any skipped entries were in removed files. That is valid only if they were purged, which `hole`
                // checks at the end.
                self.summary.next = record.index;
                return Ok(());
            }
            RecordKind::Entry => {
                let entry = record.entry().ok_or(LogRecordError::NoKind)?;
                if record.index > self.summary.next {
                    return Err(LogRecordError::Gap { found: id, expected: self.summary.next });
                }
                Change::Append(vec![entry])
            }
            RecordKind::Truncate => Change::Truncate(record.index),
            RecordKind::Purge => Change::Purge(id),
            RecordKind::Vote => Change::Vote(Bytes::copy_from_slice(record.bytes)),
            RecordKind::Committed => Change::Committed(id),
            RecordKind::Identity => Change::Identity(Bytes::copy_from_slice(record.bytes)),
        };
        self.take(change);
        Ok(())
    }

    /// Returns the index of the first entry that is missing from the log without having been purged, or `None` if there
    /// is no gap.
    pub(super) fn hole(&self) -> Option<u64> {
        let mut expected = self.summary.purged.map_or(0, |purged| purged.index + 1);
        for index in self.entries.keys() {
            if *index != expected {
                return Some(expected);
            }
            expected += 1;
        }
        (expected != self.summary.next).then_some(expected)
    }
}

pub(super) struct Group<'a> {
    pub(super) sequence: u64,
    /// The sequence number of the last write that was known to be durable when this one was made.
    pub(super) durable: u64,
    pub(super) records: Vec<Record<'a>>,
    /// The file offset at which this write ends.
    pub(super) end: usize,
}

pub(super) struct Groups<'a> {
    pub(super) groups: Vec<Group<'a>>,
    /// The file offset at which an incomplete last write begins, if there is one. Its data is discarded.
    pub(super) torn: Option<usize>,
}

/// Returns how many leading bytes of a log file are known to be durable, because a later record marks them as synced.
/// See [`crate::archive::observe::proven`].
pub(crate) fn proven(bytes: &[u8]) -> usize {
    let Ok(header) = Header::decode(bytes) else { return 0 };
    let read = groups(Path::new("log"), bytes, header.salt(), HEADER_BYTES, header.sequence, None);
    let groups = read.map(|read| read.groups).unwrap_or_default();
    let durable = groups.iter().map(|group| group.durable).max();
    groups.iter().rev().find(|group| Some(group.sequence) <= durable).map_or(0, |group| group.end)
}

/// Parses a log file from offset `start` into groups, each holding the records of one write. `sequence` is the expected
/// number of the first group. `end` is this file's valid length according to the next file's header, or `None` for the
/// last file.
pub(super) fn groups<'a>(
    file: &Path,
    bytes: &'a [u8],
    salt: Salt,
    start: usize,
    sequence: u64,
    end: Option<usize>,
) -> Result<Groups<'a>, DiskError> {
    let damaged = |at: usize, index: Option<u64>, what: String| Err(DiskError::damaged(file, at as u64, index, what));
    let limit = end.unwrap_or(bytes.len());
    if limit > bytes.len() || limit < start {
        return damaged(
            bytes.len(),
            None,
            format!("it has {} bytes, but the next log file expects {limit}", bytes.len()),
        );
    }
    let bytes = &bytes[..limit];
    let mut read = Groups { groups: Vec::new(), torn: None };
    let mut at = start;
    let mut begin = start;
    let mut records = Vec::new();
    let mut last = None;
    while end.is_none() || begin < limit {
        let next = read.groups.last().map_or(sequence, |group: &Group<'_>| group.sequence + 1);
        match record::read(&bytes[at..], salt) {
            Read::Record(record) if record.kind == RecordKind::Commit => {
                if record.index != next || record.term >= next {
                    let what =
                        format!("found group {} (durable: {}), expected group {next}", record.index, record.term);
                    return damaged(at, last, what);
                }
                at += record.length;
                let records = std::mem::take(&mut records);
                read.groups.push(Group { sequence: next, durable: record.term, records, end: at });
                begin = at;
            }
            Read::Record(record) => {
                if record.kind == RecordKind::Entry {
                    last = Some(record.index);
                }
                at += record.length;
                records.push(record);
            }
            Read::Unknown(kind) => {
                return damaged(at, last, format!("a record is of kind {kind}, which only another version can write"));
            }
            Read::Nothing if end.is_some() => {
                return damaged(at, last, "a record is corrupt".into());
            }
            Read::Nothing => {
                let rest = &bytes[begin..];
                if record::commits(rest, salt).any(|(_, durable)| durable >= next) && !bugs::is(Bug::DamageTakenForTear)
                {
                    let what = "a record is corrupt, and later records show that it was durable";
                    return damaged(at, last, what.into());
                }
                // Only preallocated zeros follow the end of a log that is not torn.
                read.torn = rest.iter().any(|byte| *byte != 0).then_some(begin);
                break;
            }
        }
    }
    Ok(read)
}
