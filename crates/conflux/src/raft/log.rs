//! The Raft log storage. The whole log is held in memory, and every change is also written to the disk.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use conflux_core::bugs::{self, Bug};
use openraft::storage::{IOFlushed, LogState, RaftLogStorage};
use openraft::{LogIdOptionExt, RaftLogReader};
use tokio::sync::oneshot;

use super::compaction::Postponed;
use super::rpc::{BATCH, BLANK, MEMBERSHIP, Message};
use super::types::{
    CommittedLeaderId, EngineVote, Entry, LogId, Membership, Payload, Proposal, SnapshotMeta, Types, bytes_of,
};
use crate::base::histogram::Histogram;
use crate::disk::{Change, Contents, DiskError, Done, EntryId, Journal, LogEntry, SnapshotHead};
use crate::message::Extent;
use crate::stop::Stop;

/// The approximate maximum number of log bytes in one message.
const APPEND_BYTES: usize = 1024 * 1024;

/// The positions and size of the log. These are Raft log indexes, which differ from action indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogMetrics {
    /// The index of the last entry.
    pub last: Option<u64>,
    /// The index of the last entry known to be committed.
    pub committed: Option<u64>,
    /// The index of the last applied entry.
    pub applied: Option<u64>,
    /// The index of the last entry included in the snapshot.
    pub snapshot: Option<u64>,
    /// The index of the last purged entry.
    pub purged: Option<u64>,
    /// The number of entries in the log.
    pub entries: usize,
    /// The total size of their batches in bytes.
    pub bytes: usize,
}

pub(crate) struct SnapshotMeters {
    pub(crate) built_time: Histogram,
    pub(crate) installed_time: Histogram,
}

impl Default for SnapshotMeters {
    fn default() -> Self {
        SnapshotMeters { built_time: Histogram::of_times(), installed_time: Histogram::of_times() }
    }
}

#[derive(Clone)]
pub(super) struct Log {
    shelf: Arc<Mutex<LogInMemory>>,
    pub(super) journal: Arc<dyn Journal>,
    pub(super) snapshot_meters: Arc<SnapshotMeters>,
    /// Retry state for a snapshot that could not be written.
    pub(super) postponed: Arc<Postponed>,
    /// Whether a snapshot is being written, or its sleeping rooms are being flushed.
    pub(super) is_building: Arc<AtomicBool>,
}

/// The in-memory log, including changes that are not yet durable. Invariant, for the values known here:
/// `purged <= snapshot <= applied <= committed <= last`.
#[derive(Default)]
struct LogInMemory {
    vote: Option<EngineVote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    /// The entries by log index, without gaps. In a log that openraft wrote, the first one directly follows `purged`.
    entries: BTreeMap<u64, Entry>,
    /// The bytes of all batches in `entries`.
    bytes: usize,
}

impl LogInMemory {
    fn last(&self) -> Option<LogId> {
        self.entries.values().next_back().map(|entry| entry.log_id).or(self.purged)
    }

    /// Returns the entries after `id`.
    fn after(&self, id: Option<LogId>) -> impl Iterator<Item = &Entry> {
        self.entries.range(id.next_index()..).map(|(_, entry)| entry)
    }

    fn is_inherited(&self, entry: &Entry) -> bool {
        self.vote.as_ref().is_some_and(|vote| entry.log_id.leader_id.term < vote.leader_id.term)
    }

    fn truncate(&mut self, from: u64) {
        // There is usually nothing to remove, and this check is cheaper than `split_off`.
        if self.last().is_some_and(|last| last.index >= from) {
            let gone = self.entries.split_off(&from);
            self.bytes -= gone.values().map(bytes_of).sum::<usize>();
        }
    }
}

pub(super) fn entry_id(id: LogId) -> EntryId {
    EntryId { term: id.leader_id.term, index: id.index }
}

pub(super) fn log_id(id: EntryId) -> LogId {
    LogId { leader_id: CommittedLeaderId { term: id.term }, index: id.index }
}

/// Returns whether a stored log entry holds a batch of application calls, as opposed to a membership or blank entry.
pub fn is_batch(entry: &LogEntry) -> bool {
    entry.kind == BATCH
}

fn to_disk(entry: &Entry) -> LogEntry {
    let (kind, bytes) = match &entry.payload {
        Payload::Blank => (BLANK, Bytes::new()),
        Payload::Normal(proposal) => (BATCH, proposal.bytes.clone()),
        Payload::Membership(membership) => (MEMBERSHIP, membership.encode()),
    };
    LogEntry { id: entry_id(entry.log_id), kind, bytes }
}

pub(super) fn from_disk(entry: LogEntry) -> Result<Entry, Stop> {
    let unusable = |what: String| Stop::Contents(format!("entry {}", entry.id), what);
    let payload = match entry.kind {
        BLANK => Payload::Blank,
        BATCH => Payload::Normal(Proposal::received(entry.bytes)),
        MEMBERSHIP => {
            Payload::Membership(Membership::decode(&entry.bytes).map_err(|error| unusable(error.to_string()))?)
        }
        other => return Err(unusable(format!("it has unknown kind {other}"))),
    };
    Ok(Entry { log_id: log_id(entry.id), payload })
}

/// Converts snapshot metadata to its stored form.
pub(super) fn head_of(meta: &SnapshotMeta) -> SnapshotHead {
    SnapshotHead { last: meta.last_log_id.map(entry_id), meta: meta.encode() }
}

pub(super) fn meta_of(head: &SnapshotHead) -> Result<SnapshotMeta, Stop> {
    SnapshotMeta::decode(&head.meta).map_err(|error| Stop::Contents("the snapshot".into(), error.to_string()))
}

impl Log {
    pub(super) fn open(contents: Contents, journal: Arc<dyn Journal>) -> Result<Log, Stop> {
        let Contents { vote, committed, mut purged, mut entries, snapshot, .. } = contents;
        // A snapshot was stored, but the matching log changes were not. Remove the entries that it covers, and any
        // conflicting entry with all later ones (Raft, section 7).
        if let Some(last) = snapshot.and_then(|snapshot| snapshot.head.last)
            && purged.is_none_or(|purged| purged.index < last.index)
            && !entries.iter().any(|entry| entry.id == last)
        {
            journal.write_now(Change::Truncate(purged.map_or(0, |purged| purged.index + 1)))?;
            journal.write_now(Change::Purge(last))?;
            entries.clear();
            purged = Some(last);
        }
        let vote = vote.map(|vote| EngineVote::decode(&vote)).transpose();
        let vote = vote.map_err(|error| Stop::Contents("the vote".into(), error.to_string()))?;
        let entries = entries.into_iter().map(|entry| Ok((entry.id.index, from_disk(entry)?)));
        let entries = entries.collect::<Result<BTreeMap<_, _>, Stop>>()?;
        let bytes = entries.values().map(bytes_of).sum();
        let committed = committed.map(log_id);
        let purged = purged.map(log_id);
        let shelf = LogInMemory { vote, committed, purged, entries, bytes };
        Ok(Log {
            shelf: Arc::new(Mutex::new(shelf)),
            journal,
            snapshot_meters: Arc::default(),
            postponed: Arc::default(),
            is_building: Arc::default(),
        })
    }

    fn lock(&self) -> MutexGuard<'_, LogInMemory> {
        self.shelf.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn membership(&self) -> Option<Membership> {
        let shelf = self.lock();
        shelf.entries.values().rev().find_map(|entry| match &entry.payload {
            Payload::Membership(membership) => Some(membership.clone()),
            _ => None,
        })
    }

    pub(super) fn extent(&self) -> Extent {
        let shelf = self.lock();
        let term = shelf.vote.as_ref().map_or(0, |vote| vote.leader_id.term);
        Extent { term, last: shelf.last().map(entry_id), committed: shelf.committed.map(entry_id) }
    }

    /// Returns the log's metrics. Reads the values, including `applied`, in an order that ensures
    /// `purged <= snapshot <= applied <= committed <= last` despite concurrent changes.
    pub(super) fn metrics(&self, applied: impl FnOnce() -> Option<LogId>) -> LogMetrics {
        let purged = self.lock().purged.map(|id| id.index);
        let snapshot = self.snapshot_id().map(|id| id.index);
        let applied = applied().map(|id| id.index);
        let shelf = self.lock();
        LogMetrics {
            last: shelf.last().map(|id| id.index),
            committed: shelf.committed.map(|id| id.index),
            applied,
            snapshot,
            purged,
            entries: shelf.entries.len(),
            bytes: shelf.bytes,
        }
    }

    pub(super) fn snapshot_id(&self) -> Option<LogId> {
        self.journal.snapshot().and_then(|snapshot| snapshot.head.last).map(log_id)
    }

    /// Writes a change without waiting for the result. If it fails, all later writes fail too.
    fn write(&self, change: Change) {
        self.journal.write(change, Box::new(|_| ()));
    }

    /// Returns the number of entries and the total size of their batches.
    pub(super) fn size(&self) -> (usize, usize) {
        let shelf = self.lock();
        (shelf.entries.len(), shelf.bytes)
    }

    /// Like `size`, for the entries after `snapshot`.
    pub(super) fn size_after(&self, snapshot: Option<LogId>) -> (usize, usize) {
        let shelf = self.lock();
        (shelf.after(snapshot).count(), shelf.after(snapshot).map(bytes_of).sum())
    }

    /// Returns the last index to purge once a snapshot covers the log up to `built`, or `None` if there is nothing to
    /// purge. Of the covered entries, the newest are kept, up to `batches` entries and `bytes` bytes.
    pub(super) fn purgeable(&self, built: LogId, batches: usize, bytes: usize) -> Option<u64> {
        let shelf = self.lock();
        let mut kept = 0;
        let newest_first = || shelf.entries.range(..=built.index).rev();
        let tail = newest_first().take(batches).take_while(|(_, entry)| {
            kept += bytes_of(entry);
            kept <= bytes
        });
        newest_first().nth(tail.count()).map(|(index, _)| *index)
    }

    /// Returns the index of the last batch up to `built` that `is_it` accepts.
    pub(super) fn last_batch(&self, built: LogId, is_it: &dyn Fn(&[u8]) -> bool) -> Option<u64> {
        let is_it = |entry: &Entry| matches!(&entry.payload, Payload::Normal(proposal) if is_it(&proposal.bytes));
        self.lock().entries.range(..=built.index).rev().find(|(_, entry)| is_it(entry)).map(|(index, _)| *index)
    }

    /// Returns all entries, the last committed entry and the last purged entry.
    pub(super) fn contents(&self) -> (Vec<LogEntry>, Option<EntryId>, Option<EntryId>) {
        let shelf = self.lock();
        (shelf.entries.values().map(to_disk).collect(), shelf.committed.map(entry_id), shelf.purged.map(entry_id))
    }

    pub(super) fn last(&self) -> Option<LogId> {
        self.lock().last()
    }

    /// Returns whether this entry is in the log or its index has been purged.
    pub(super) fn holds(&self, id: LogId) -> bool {
        let shelf = self.lock();
        let found = shelf.entries.get(&id.index).is_some_and(|entry| entry.log_id == id);
        found || shelf.purged.is_some_and(|purged| purged.index >= id.index)
    }

    pub(super) fn entries_between(&self, after: Option<LogId>, upto: Option<LogId>, max: usize) -> Vec<Entry> {
        self.lock().after(after).take_while(|entry| entry.log_id.index < upto.next_index()).take(max).cloned().collect()
    }

    pub(super) fn proposals_after(&self, applied: Option<LogId>) -> Vec<Proposal> {
        let shelf = self.lock();
        let proposals = shelf.after(applied).filter_map(|entry| match &entry.payload {
            Payload::Normal(_) if bugs::is(Bug::ProvisionalWithoutTail) && shelf.is_inherited(entry) => None,
            Payload::Normal(proposal) => Some(proposal.clone()),
            _ => None,
        });
        proposals.collect()
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: RB,
    ) -> Result<Vec<Entry>, io::Error> {
        let shelf = self.lock();
        // Omit purged entries instead of failing, as openraft's test suite expects.
        let entries = shelf.entries.range((range.start_bound().cloned(), Bound::Unbounded));
        Ok(entries.take_while(|(index, _)| range.contains(index)).map(|(_, entry)| entry.clone()).collect())
    }

    /// Returns the entries for one message to a follower: up to about [`APPEND_BYTES`], but at least one entry.
    /// Fails if the entry at `start` has been purged. openraft delays a purge until no reader needs its entries, and would
    /// otherwise send the later ones with a gap.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<Entry>, io::Error> {
        let mut entries = self.try_get_log_entries(start..end).await?;
        let is_omitted = entries.first().is_none_or(|first| first.log_id.index != start);
        if is_omitted && start < end && self.lock().purged.is_some_and(|purged| start <= purged.index) {
            return Err(io::Error::other(format!("the log entry {start} was purged while a follower needed it")));
        }
        let mut bytes = 0;
        let fits = entries.iter().take_while(|entry| {
            let first = bytes == 0;
            bytes += bytes_of(entry) + 1;
            first || bytes <= APPEND_BYTES
        });
        let fits = fits.count();
        entries.truncate(fits);
        Ok(entries)
    }

    async fn read_vote(&mut self) -> Result<Option<EngineVote>, io::Error> {
        Ok(self.lock().vote.clone())
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>, io::Error> {
        let shelf = self.lock();
        Ok(LogState { last_purged_log_id: shelf.purged, last_log_id: shelf.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &EngineVote) -> Result<(), io::Error> {
        self.lock().vote = Some(vote.clone());
        if bugs::is(Bug::VoteBehindLog) {
            return Ok(());
        }
        let (sender, receiver) = oneshot::channel();
        let done: Done = Box::new(move |result| drop(sender.send(result)));
        self.journal.write(Change::Vote(vote.encode()), done);
        if bugs::is(Bug::VoteBeforeSync) {
            return Ok(());
        }
        receiver.await.unwrap_or(Err(DiskError::Closed)).map_err(io::Error::other)
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> Result<(), io::Error> {
        self.lock().committed = committed;
        if let Some(committed) = committed {
            self.write(Change::Committed(entry_id(committed)));
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> Result<Option<LogId>, io::Error> {
        Ok(self.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> Result<(), io::Error>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let entries = entries.into_iter();
        let mut written = Vec::with_capacity(entries.size_hint().0);
        {
            let mut shelf = self.lock();
            for entry in entries {
                written.push(to_disk(&entry));
                // A new leader's entries overwrite those of the old leader.
                shelf.truncate(entry.log_id.index);
                let previous = shelf.entries.keys().next_back();
                let follows = previous.is_none_or(|index| index + 1 == entry.log_id.index);
                debug_assert!(follows || bugs::is(Bug::StaleAppendTruncates), "the log has no gaps");
                shelf.bytes += bytes_of(&entry);
                shelf.entries.insert(entry.log_id.index, entry);
            }
        }
        // The entries are readable now, and durable once the disk calls `done`.
        let mut done: Done = Box::new(move |result| callback.io_completed(result.map_err(io::Error::other)));
        if bugs::is(Bug::AppendBeforeSync) {
            std::mem::replace(&mut done, Box::new(|_| ()))(Ok(()));
        }
        self.journal.write(Change::Append(written), done);
        let late = self.lock().vote.as_ref().filter(|_| bugs::is(Bug::VoteBehindLog)).map(Message::encode);
        if let Some(vote) = late {
            self.write(Change::Vote(vote));
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> Result<(), io::Error> {
        let from = last.next_index();
        // The planted bug must get as far as the checker that it tests.
        debug_assert!(
            self.lock().committed.next_index() <= from || bugs::is(Bug::StaleAppendTruncates),
            "a committed entry is never removed"
        );
        self.lock().truncate(from);
        self.write(Change::Truncate(from.saturating_sub(u64::from(bugs::is(Bug::HoleAfterTruncate)))));
        Ok(())
    }

    async fn purge(&mut self, upto: LogId) -> Result<(), io::Error> {
        let mut shelf = self.lock();
        debug_assert!(shelf.purged.is_none_or(|purged| purged.index <= upto.index), "a purge is never undone");
        let kept = shelf.entries.split_off(&(upto.index + 1));
        let gone = std::mem::replace(&mut shelf.entries, kept);
        shelf.bytes -= gone.values().map(bytes_of).sum::<usize>();
        debug_assert!(!shelf.entries.is_empty() || shelf.bytes == 0, "`bytes` counts only the entries");
        shelf.purged = Some(upto);
        drop(shelf);
        // The engine purges only entries that a stored snapshot covers.
        self.write(Change::Purge(entry_id(upto)));
        Ok(())
    }
}
