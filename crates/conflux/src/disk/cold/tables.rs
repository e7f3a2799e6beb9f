//! The tables of the cold store.
//!
//! ```text
//! rows      name -> index u64  row
//! timers    (clock, time, name)
//! changes   (index of a flush, number) -> names     for transfers; the oldest are removed
//! summary   disk u128  index u64  totals  horizon u64  names u64  purged before u64
//! ```

use std::io;
use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::codec::{CodecError, Reader, Writer};
use conflux_core::sleep::{Clock, Due, Row, RowChange, Totals};
use conflux_core::{Digest, Index, RoomName, panics};
use redb::{
    AccessGuard, BackendError, CursorError, Database, Durability, ReadOnlyTable, ReadableDatabase, ReadableTable,
    StorageBackend, Table, TableDefinition, WriteTransaction,
};

use super::layout::HEADER_BYTES;
use super::pages::Pages;
use super::prefetch;
use crate::disk::FileHandle;

type TimerKey = (u8, u64, &'static str);

pub(super) const ROWS: TableDefinition<&str, &[u8]> = TableDefinition::new("rows");
const TIMERS: TableDefinition<TimerKey, ()> = TableDefinition::new("timers");
const CHANGES: TableDefinition<(u64, u64), &[u8]> = TableDefinition::new("changes");
const SUMMARY: TableDefinition<(), &[u8]> = TableDefinition::new("summary");

const CACHE_BYTES: usize = 32 << 20;

/// A thread reads ahead for at least this many changes.
const READER_CHANGES: usize = 16;

/// How a commit uses the disk.
#[derive(Clone, Copy)]
pub(crate) struct Tuning {
    /// A commit is made in parts that write about this much. redb writes each page twice if a transaction exceeds half its
    /// cache.
    part_bytes: usize,
    /// The number of threads that read the pages of a part first. redb itself waits for one page at a time.
    readers: usize,
    /// While a new file is filled, pages are held back up to this size, so that neighbours are written together.
    held_bytes: usize,
    /// A copy reads leaves of this total size at a time, and sorts their rows into one run.
    pub(super) run_bytes: u64,
}

impl Tuning {
    pub(crate) const REAL: Tuning =
        Tuning { part_bytes: CACHE_BYTES / 4, readers: 8, held_bytes: CACHE_BYTES / 2, run_bytes: 16 << 20 };
    /// Has no threads, and several parts and runs even for a few rooms.
    pub(crate) const SIMULATED: Tuning =
        Tuning { part_bytes: 48 << 10, readers: 0, held_bytes: 32 << 10, run_bytes: 8 << 10 };
}

/// A room, and the change of its row.
pub(super) type NamedRowChange = (RoomName, RowChange);

/// The table of changes keeps about this many names. A follower that has missed more receives all rooms.
const CHANGED_NAMES_MAX: u64 = 1_000_000;
const NAMES_BYTES: usize = 60_000;

/// The reason why an operation on the file failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ColdFault {
    /// The file does not hold what was written.
    #[error("{0}")]
    Damage(String),
    #[error("{0}")]
    Other(String),
}

impl ColdFault {
    /// Returns a fault that says nothing about the contents of the file.
    pub(super) fn other(error: impl ToString) -> ColdFault {
        ColdFault::Other(error.to_string())
    }
}

impl From<redb::Error> for ColdFault {
    fn from(error: redb::Error) -> ColdFault {
        match error {
            redb::Error::Io(error) => error.into(),
            // These describe this process. Every other error describes the file, such as its version or a table's type.
            redb::Error::PreviousIo | redb::Error::DatabaseClosed | redb::Error::LockPoisoned(_) => {
                ColdFault::Other(error.to_string())
            }
            other => ColdFault::Damage(other.to_string()),
        }
    }
}

impl From<io::Error> for ColdFault {
    fn from(error: io::Error) -> ColdFault {
        match error.kind() {
            io::ErrorKind::InvalidData | io::ErrorKind::NotFound => ColdFault::Damage(error.to_string()),
            _ => ColdFault::Other(error.to_string()),
        }
    }
}

impl From<BackendError> for ColdFault {
    fn from(error: BackendError) -> ColdFault {
        io::Error::from(error).into()
    }
}

impl From<CodecError> for ColdFault {
    fn from(error: CodecError) -> ColdFault {
        ColdFault::Damage(error.to_string())
    }
}

macro_rules! convert_redb_errors {
    ($($error:ident),+) => {$(
        impl From<redb::$error> for ColdFault {
            fn from(error: redb::$error) -> ColdFault {
                redb::Error::from(error).into()
            }
        }
    )+};
}
convert_redb_errors!(
    CommitError,
    CursorError,
    DatabaseError,
    SetDurabilityError,
    StorageError,
    TableError,
    TransactionError
);

/// Runs `work`, and turns a panic into a fault, because redb asserts some properties of its file.
pub(super) fn guarded<T>(work: impl FnOnce() -> Result<T, ColdFault>) -> Result<T, ColdFault> {
    panics::caught("redb", work).unwrap_or_else(|failure| Err(ColdFault::Damage(failure.to_string())))
}

/// The metadata of the file, which each commit writes.
#[derive(Clone, Copy, Default)]
pub(super) struct ColdSummary {
    pub(super) disk: u128,
    pub(super) index: Index,
    pub(super) totals: Totals,
    /// The table of changes is complete for the flushes after this index.
    pub(super) horizon: Index,
    /// The number of names in that table.
    pub(super) names: u64,
    /// The file has no remains from before this time.
    pub(super) purged_before: u64,
}

impl ColdSummary {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        bytes.put_digest(Digest(self.disk));
        self.totals.encode(&mut bytes);
        for it in [self.index.0, self.horizon.0, self.names, self.purged_before] {
            bytes.put_u64(it);
        }
        bytes
    }

    fn decode(reader: &mut Reader<'_>) -> Result<ColdSummary, CodecError> {
        let disk = reader.digest("a disk's id")?.0;
        let totals = Totals::decode(reader)?;
        let mut next = || reader.u64("the summary");
        Ok(ColdSummary {
            disk,
            totals,
            index: Index(next()?),
            horizon: Index(next()?),
            names: next()?,
            purged_before: next()?,
        })
    }
}

/// An open file. It is never closed cleanly, so that every start takes the path of a start after a crash.
pub(super) struct RowFile {
    pub(super) pages: Pages,
    database: Database,
    pub(super) tuning: Tuning,
}

impl Drop for RowFile {
    fn drop(&mut self) {
        self.pages.shut();
    }
}

fn timer_key<'a>(row: &Row, room: &'a str) -> Option<(u8, u64, &'a str)> {
    row.alarms.timer.map(|due| (due.clock as u8, due.at_ms, room))
}

pub(super) fn name_of(text: &str) -> Result<RoomName, ColdFault> {
    RoomName::new(text).map_err(|error| ColdFault::Damage(error.to_string()))
}

fn row_of(
    entry: redb::Result<(AccessGuard<'_, &'static str>, AccessGuard<'_, &'static [u8]>)>,
) -> Result<NamedRowChange, ColdFault> {
    let (room, bytes) = entry?;
    Ok((name_of(room.value())?, RowChange::decode(bytes.value())?))
}

impl RowFile {
    /// Opens a file, or initializes an empty one.
    pub(super) fn open(handle: Arc<dyn FileHandle>, tuning: Tuning) -> Result<Arc<RowFile>, ColdFault> {
        let pages = Pages::new(handle)?;
        let database = redb::Builder::new().set_cache_size(CACHE_BYTES).create_with_backend(pages.clone())?;
        Ok(Arc::new(RowFile { pages, database, tuning }))
    }

    /// Returns the damage that another operation has met, if `fault` is only the result of that damage.
    pub(super) fn with_cause(&self, fault: ColdFault) -> ColdFault {
        match (&fault, self.pages.damage()) {
            (ColdFault::Other(_), Some(damage)) => ColdFault::Damage(damage),
            _ => fault,
        }
    }

    /// Applies changes atomically and durably, if `check` accepts the new totals. `summary` has the new index. The changes
    /// are recorded for transfers if its horizon is before that.
    ///
    /// After an error, the file must be opened again, which discards the parts that were applied.
    pub(super) fn commit(
        &self,
        summary: &mut ColdSummary,
        changes: &mut dyn Iterator<Item = Result<NamedRowChange, ColdFault>>,
        check: impl FnOnce(Totals) -> Result<(), ColdFault>,
    ) -> Result<(), ColdFault> {
        // Only a new file records no changes. The pages of any other lie apart, so they would wait in vain.
        let is_new_file = summary.horizon >= summary.index;
        self.pages.hold_back(if is_new_file { self.tuning.held_bytes } else { 0 });
        let mut changes = changes.peekable();
        let mut names = vec![Vec::new()];
        let mut transaction = loop {
            // Each change copies a leaf and a branch.
            let part = take_bytes(&mut changes, self.tuning.part_bytes, 8192).collect::<Result<Vec<_>, _>>()?;
            // A new file is filled in order, from the cache.
            if !is_new_file {
                self.read_ahead(&part)?;
            }
            let mut transaction = self.database.begin_write()?;
            let left = if is_new_file { append(&transaction, &part, &mut summary.totals)? } else { &part };
            apply(&transaction, left, &mut summary.totals)?;
            for (room, _) in part.iter().filter(|_| !is_new_file) {
                names.extend(names.last().is_some_and(|last| last.len() > NAMES_BYTES).then(Vec::new));
                names.last_mut().expect("it starts with one").put_bytes(room.as_bytes());
                summary.names += 1;
            }
            if changes.peek().is_none() {
                break transaction;
            }
            transaction.set_durability(Durability::None)?;
            transaction.commit()?;
        };
        check(summary.totals)?;
        record_names(&transaction, &names, summary)?;
        transaction.open_table(SUMMARY)?.insert((), &*summary.encode())?;
        // Without this, opening the file after a crash reads all of it.
        transaction.set_quick_repair(true);
        Ok(transaction.commit()?)
    }

    /// Reads the pages that `part` changes into the cache.
    #[expect(clippy::disallowed_methods, reason = "simulated files have no readers")]
    fn read_ahead(&self, part: &[NamedRowChange]) -> Result<(), ColdFault> {
        let readers = self.tuning.readers.min(part.len() / READER_CHANGES);
        if readers < 2 {
            return Ok(());
        }
        let rows = match self.database.begin_read()?.open_table(ROWS) {
            Err(redb::TableError::TableDoesNotExist(_)) => return Ok(()),
            rows => rows?,
        };
        let read = |share: &[NamedRowChange]| {
            guarded(|| share.iter().try_for_each(|(room, _)| Ok(rows.get(&**room).map(drop)?)))
        };
        std::thread::scope(|scope| {
            let spawn = |share| std::thread::Builder::new().spawn_scoped(scope, move || read(share)).ok();
            let threads = Vec::from_iter(part.chunks(part.len().div_ceil(readers)).filter_map(spawn));
            let faults = threads.into_iter().filter_map(|thread| thread.join().ok()?.err());
            // After one read has failed, redb fails the others without the cause.
            faults.max_by_key(|fault| matches!(fault, ColdFault::Damage(_))).map_or(Ok(()), Err)
        })
    }
}

/// Returns the next changes, up to `bytes_max`. Each counts as its row's size plus `overhead`.
pub(super) fn take_bytes(
    changes: &mut Peekable<impl Iterator<Item = Result<NamedRowChange, ColdFault>>>,
    bytes_max: usize,
    overhead: usize,
) -> impl Iterator<Item = Result<NamedRowChange, ColdFault>> {
    let mut bytes = 0;
    std::iter::from_fn(move || {
        let next = changes.next_if(|_| bytes < bytes_max)?;
        bytes += overhead + next.as_ref().ok().and_then(|it| it.1.row.as_ref()).map_or(0, |row| row.bytes.len());
        Some(next)
    })
}

/// Adds a new row to the totals, and its timer to the index.
fn note_row(room: &str, row: &Row, timers: &mut Table<TimerKey, ()>, totals: &mut Totals) -> Result<(), ColdFault> {
    totals.add(room, row);
    if let Some(key) = timer_key(row, room).filter(|_| !bugs::is(Bug::TimersNotIndexed)) {
        timers.insert(key, ())?;
    }
    Ok(())
}

/// Adds rows for as long as each follows all others, and returns the changes that are left. Unlike [`apply`], it builds each
/// leaf and branch once.
fn append<'a>(
    transaction: &WriteTransaction,
    mut changes: &'a [NamedRowChange],
    totals: &mut Totals,
) -> Result<&'a [NamedRowChange], ColdFault> {
    let mut rows = transaction.open_table(ROWS)?;
    let mut timers = transaction.open_table(TIMERS)?;
    let mut end = rows.upper_bound_mut(Bound::<&str>::Unbounded)?;
    let mut bytes = Vec::new();
    while let [(room, change @ RowChange { row: Some(row), .. }), rest @ ..] = changes {
        bytes.clear();
        change.encode(&mut bytes);
        match end.insert_before(&**room, &*bytes) {
            Err(CursorError::UnorderedKey) => break,
            inserted => inserted?,
        }
        note_row(room, row, &mut timers, totals)?;
        changes = rest;
    }
    end.close()?;
    Ok(changes)
}

/// Changes rows and their timers.
fn apply(transaction: &WriteTransaction, changes: &[NamedRowChange], totals: &mut Totals) -> Result<(), ColdFault> {
    let mut rows = transaction.open_table(ROWS)?;
    let mut timers = transaction.open_table(TIMERS)?;
    let mut bytes = Vec::new();
    for (room, change) in changes {
        bytes.clear();
        change.encode(&mut bytes);
        let old = if change.row.is_some() { rows.insert(&**room, &*bytes)? } else { rows.remove(&**room)? };
        if let Some(old) = old.map(|old| RowChange::decode(old.value())).transpose()?.and_then(|old| old.row) {
            totals.subtract(room, &old);
            timer_key(&old, room).map(|key| timers.remove(key)).transpose()?;
        }
        if let Some(row) = &change.row {
            note_row(room, row, &mut timers, totals)?;
        }
    }
    Ok(())
}

/// Adds lists of names to the table of changes, and removes the oldest ones.
fn record_names(transaction: &WriteTransaction, names: &[Vec<u8>], summary: &mut ColdSummary) -> Result<(), ColdFault> {
    let mut log = transaction.open_table(CHANGES)?;
    for (number, names) in (0..).zip(names).filter(|(_, names)| !names.is_empty()) {
        log.insert((summary.index.0, number), &**names)?;
    }
    while summary.names > CHANGED_NAMES_MAX
        && let Some((key, names)) = log.pop_first()?
    {
        summary.horizon = Index(key.value().0);
        summary.names = summary.names.saturating_sub(read_names(names.value())?.len() as u64);
    }
    Ok(())
}

fn read_names(bytes: &[u8]) -> Result<Vec<RoomName>, CodecError> {
    let mut reader = Reader::new(bytes);
    std::iter::from_fn(|| (reader.left() > 0).then(|| RoomName::read(&mut reader))).collect()
}

/// The tables as of one commit. While this value exists, redb reuses none of their pages.
pub(super) struct ColdTables {
    pub(super) summary: ColdSummary,
    rows: ReadOnlyTable<&'static str, &'static [u8]>,
    timers: ReadOnlyTable<TimerKey, ()>,
    changes: ReadOnlyTable<(u64, u64), &'static [u8]>,
    /// The header of the file as of this commit. It leads a copy to the pages of the rows.
    pub(super) header: [u8; HEADER_BYTES],
    pub(super) file: Arc<RowFile>,
}

impl ColdTables {
    /// Returns the last commit, which must be durable. No other commit may run meanwhile.
    pub(super) fn latest(file: Arc<RowFile>) -> Result<Arc<ColdTables>, ColdFault> {
        let transaction = file.database.begin_read()?;
        let summary = transaction.open_table(SUMMARY)?;
        let bytes = summary.get(())?.ok_or_else(|| ColdFault::Damage("it has no summary".into()))?;
        let summary = ColdSummary::decode(&mut Reader::new(bytes.value()))?;
        let rows = transaction.open_table(ROWS)?;
        let timers = transaction.open_table(TIMERS)?;
        let changes = transaction.open_table(CHANGES)?;
        let mut header = [0; HEADER_BYTES];
        file.pages.read(0, &mut header)?;
        Ok(Arc::new(ColdTables { summary, rows, timers, changes, header, file }))
    }

    pub(super) fn get(&self, room: &str) -> Result<Option<RowChange>, ColdFault> {
        Ok(self.rows.get(room)?.map(|bytes| RowChange::decode(bytes.value())).transpose()?)
    }

    pub(super) fn rows_from(
        &self,
        from: &str,
    ) -> Result<impl Iterator<Item = Result<(RoomName, RowChange), ColdFault>>, ColdFault> {
        Ok(prefetch::pass(self.rows.range(from..)?).map(row_of))
    }

    pub(super) fn rows_before(
        &self,
        end: Option<&str>,
    ) -> Result<impl Iterator<Item = Result<(RoomName, RowChange), ColdFault>>, ColdFault> {
        Ok(match end {
            Some(end) => self.rows.range(..end)?,
            None => self.rows.range(..)?,
        }
        .rev()
        .map(row_of))
    }

    pub(super) fn timers_from(
        &self,
        (due, room): (Due, &str),
    ) -> Result<impl Iterator<Item = Result<(Due, RoomName), ColdFault>>, ColdFault> {
        Ok(self.timers.range((due.clock as u8, due.at_ms, room)..)?.map(|entry| {
            let key = entry?.0;
            let (clock, at_ms, room) = key.value();
            let clock = if clock == Clock::Elapsed as u8 { Clock::Elapsed } else { Clock::Wall };
            Ok((Due { clock, at_ms }, name_of(room)?))
        }))
    }

    pub(super) fn changed_since(&self, since: Index) -> Result<Option<Vec<RoomName>>, ColdFault> {
        if since < self.summary.horizon {
            return Ok(None);
        }
        let mut names = Vec::new();
        for entry in self.changes.range((since.0.saturating_add(1), 0)..)? {
            names.extend(read_names(entry?.1.value())?);
        }
        Ok(Some(names))
    }
}
