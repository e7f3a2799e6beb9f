//! A model of every node's disk, built from the changes submitted to it. The checkers observe nodes through it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use conflux::disk::{Change, Contents, EntryId, LogEntry, SnapshotHead};
use conflux::observe::{self, MemberId, Vote};
use conflux::{Digest, Incarnation};

/// The voters: one group, or two during a membership change.
pub(crate) type Voters = Vec<BTreeSet<MemberId>>;

/// A summary of a log entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Line {
    pub(crate) id: EntryId,
    pub(crate) digest: Digest,
    /// The voters, if this is a membership entry.
    pub(crate) voters: Option<Voters>,
    /// The encoded batch, if this is a batch entry.
    pub(crate) batch: Option<Bytes>,
}

impl Line {
    pub(crate) fn of(entry: &LogEntry) -> Line {
        Line {
            id: entry.id,
            digest: Digest::of_pieces([&[entry.kind], &entry.bytes[..]]),
            voters: observe::voters(entry),
            batch: observe::is_batch(entry).then(|| entry.bytes.clone()),
        }
    }
}

/// A summary of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Taken {
    pub(crate) last: Option<EntryId>,
    pub(crate) voters: Voters,
}

impl Taken {
    pub(crate) fn of(head: &SnapshotHead) -> Taken {
        Taken { last: head.last, voters: observe::snapshot_voters(&head.meta).unwrap_or_default() }
    }
}

/// A summary of a disk's contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Log {
    pub(crate) vote: Option<Vote>,
    pub(crate) committed: Option<EntryId>,
    pub(crate) purged: Option<EntryId>,
    pub(crate) lines: VecDeque<Line>,
    pub(crate) snapshot: Option<Taken>,
}

impl Log {
    /// Summarizes the contents that a node finds when it opens.
    pub(crate) fn of(contents: &Contents) -> Log {
        Log {
            vote: contents.vote.as_ref().and_then(observe::vote),
            committed: contents.committed,
            purged: contents.purged,
            lines: contents.entries.iter().map(Line::of).collect(),
            snapshot: contents.snapshot.as_ref().map(|kept| Taken::of(&kept.head)),
        }
    }

    /// Returns the index of the first entry, or of the next one if the log is empty.
    pub(crate) fn first(&self) -> u64 {
        self.lines.front().map_or_else(|| self.purged.map_or(0, |id| id.index + 1), |line| line.id.index)
    }

    pub(crate) fn last(&self) -> Option<EntryId> {
        self.lines.back().map(|line| line.id).or(self.purged)
    }

    /// Returns whether the disk holds any container data: a batch or a snapshot.
    pub(crate) fn has_batches(&self) -> bool {
        self.snapshot.is_some() || self.lines.iter().any(|line| line.batch.is_some())
    }

    fn position(&self, index: u64) -> usize {
        usize::try_from(index.saturating_sub(self.first())).map_or(usize::MAX, |at| at.min(self.lines.len()))
    }

    pub(crate) fn at(&self, index: u64) -> Option<&Line> {
        self.lines.get(self.position(index)).filter(|line| line.id.index == index)
    }

    /// Returns the id of the entry at `index`, if known.
    pub(crate) fn id_at(&self, index: u64) -> Option<EntryId> {
        let snapshot = self.snapshot.as_ref().and_then(|taken| taken.last);
        self.at(index)
            .map(|line| line.id)
            .or_else(|| [self.purged, snapshot].into_iter().flatten().find(|id| id.index == index))
    }

    /// Returns whether the disk holds the entry or a snapshot that covers it.
    pub(crate) fn holds(&self, id: EntryId) -> bool {
        self.at(id.index).is_some_and(|line| line.id == id)
            || self.snapshot.as_ref().is_some_and(|taken| taken.last.is_some_and(|last| last.index >= id.index))
    }

    pub(crate) fn take(&mut self, noted: &Noted) {
        match noted {
            Noted::Append(lines) => {
                for line in lines {
                    self.lines.truncate(self.position(line.id.index));
                    self.lines.push_back(line.clone());
                }
            }
            Noted::Truncate(from) => self.lines.truncate(self.position(*from)),
            Noted::Purge(upto) => {
                self.lines.drain(..self.position(upto.index + 1));
                self.purged = Some(*upto);
            }
            Noted::Vote(vote) => self.vote = Some(vote.clone()),
            Noted::Committed(id) => self.committed = Some(*id),
            Noted::Identity(_) | Noted::Nothing => {}
        }
    }

    /// Returns the latest voters in the log, or else those of the snapshot.
    pub(crate) fn voters(&self) -> Option<&Voters> {
        let recorded = self.lines.iter().rev().find_map(|line| line.voters.as_ref());
        recorded.or_else(|| self.snapshot.as_ref().map(|taken| &taken.voters))
    }
}

/// A summary of a change to a disk.
#[derive(Clone, Debug)]
pub(crate) enum Noted {
    Append(Vec<Line>),
    Truncate(u64),
    Purge(EntryId),
    Vote(Vote),
    Committed(EntryId),
    Identity(Option<Incarnation>),
    Nothing,
}

impl Noted {
    pub(crate) fn of(change: &Change) -> Noted {
        match change {
            Change::Append(entries) => Noted::Append(entries.iter().map(Line::of).collect()),
            Change::Truncate(from) => Noted::Truncate(*from),
            Change::Purge(upto) => Noted::Purge(*upto),
            Change::Vote(bytes) => observe::vote(bytes).map_or(Noted::Nothing, Noted::Vote),
            Change::Committed(id) => Noted::Committed(*id),
            Change::Identity(bytes) => Noted::Identity(observe::incarnation(bytes)),
        }
    }
}

/// Identifies a disk within a run.
pub(crate) type DiskNumber = usize;

/// One node's disk: the submitted changes, and those acknowledged as durable.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordedDisk {
    /// The member that owns the disk, once its identity has been written.
    pub(crate) member: Option<MemberId>,
    pub(crate) present: Log,
    pub(crate) durable: Log,
    /// The changes that are not yet durable, in order.
    pub(crate) waiting: VecDeque<Noted>,
    /// For each term, the index of its last entry that became durable before any vote for a later term.
    pub(crate) held_in_term: BTreeMap<u64, u64>,
    /// Identifies the run of a node, between two restarts, that last opened this disk.
    pub(crate) opening: u64,
    /// The number of submitted changes.
    pub(crate) handed: u64,
    /// Whether the node started from a snapshot or has loaded one since, so that it may know less about earlier calls.
    pub(crate) restored: bool,
}

impl RecordedDisk {
    pub(crate) fn make_durable(&mut self, noted: &Noted) {
        self.durable.take(noted);
        if let (Noted::Append(_), Some(last), Some(vote)) = (noted, self.durable.last(), &self.durable.vote)
            && last.term == vote.term
        {
            self.held_in_term.insert(last.term, last.index);
        }
    }
}

/// All disks of a run, including those no longer in use.
#[derive(Default)]
pub(crate) struct Logs {
    /// The model of each disk, indexed by disk number.
    pub(crate) shelves: Vec<RecordedDisk>,
    /// All entries committed on any node, in order.
    pub(crate) committed: Vec<Line>,
    /// For each term, the length of `committed` after the last entry that was committed in that term.
    committed_by_term: BTreeMap<u64, usize>,
}

impl Logs {
    /// Records that the next entry was committed in `term`, which may be later than the entry's own.
    pub(crate) fn commit(&mut self, line: Line, term: u64) {
        self.committed.push(line);
        self.committed_by_term.insert(term, self.committed.len());
    }

    /// Returns the entries that were committed in the terms before `term`.
    pub(crate) fn committed_before(&self, term: u64) -> &[Line] {
        let length = self.committed_by_term.range(..term).map(|(_, length)| *length).max();
        &self.committed[..length.unwrap_or(0)]
    }

    /// Returns the entry at `index` if it is known to be committed.
    pub(crate) fn committed_at(&self, index: u64) -> Option<&Line> {
        self.committed.get(usize::try_from(index).ok()?)
    }

    /// Returns whether an entry is durable on a majority of each group of voters.
    pub(crate) fn is_on_most(&self, id: EntryId, voters: &Voters) -> bool {
        self.most(voters, |shelf| shelf.durable.holds(id))
    }

    /// Like `is_on_most`, but counts only disks that stored the entry while they were in its term.
    pub(crate) fn was_on_most_in_its_term(&self, id: EntryId, voters: &Voters) -> bool {
        self.most(voters, |shelf| shelf.held_in_term.get(&id.term).is_some_and(|last| *last >= id.index))
    }

    fn most(&self, voters: &Voters, is_so: impl Fn(&RecordedDisk) -> bool) -> bool {
        let holds = |member: &&MemberId| {
            self.shelves.iter().any(|shelf| shelf.member.as_ref() == Some(*member) && is_so(shelf))
        };
        !voters.is_empty() && voters.iter().all(|group| group.iter().filter(holds).count() > group.len() / 2)
    }
}
