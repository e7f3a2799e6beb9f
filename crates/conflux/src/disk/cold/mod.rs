//! The cold store: the file `rooms`, which holds the rooms that sleep.
//!
//! It follows the snapshots. Each has the changes since the last flush, and becomes durable before they are flushed, so
//! a crash at any point leaves a file that the snapshot continues.

mod layout;
mod leaves;
mod pages;
mod prefetch;
mod tables;
#[cfg(test)]
mod tests;

use std::io::{self, Read};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use conflux_core::sleep::{ColdRows, Due, InNameOrder, RowChange, RowRuns, RowsHead, Totals, entries};
use conflux_core::{Index, RoomError, RoomName};

pub use self::layout::fuzz_layout;
use self::leaves::Leaves;
pub(super) use self::tables::Tuning;
use self::tables::{ColdFault, ColdSummary, ColdTables, RowFile, guarded, take_bytes};
use super::error::DiskError;
use super::files::{Files, LEFT_BYTES, Open};
use super::streams::{self, Draft, SnapshotBytes};
use crate::base::notice::Notice;

pub(super) const NAME: &str = "rooms";

/// A new file is filled in transactions of this many bytes.
const FILL_BYTES: usize = 64 << 20;

/// A flush stops unless the disk has space for this many times its next bytes, besides the log's reserve. After a write
/// has failed, redb cannot read either until it is opened again.
const SPACE_FACTOR: u64 = 3;
const SPACE_STEP: u64 = 4 << 20;

/// The rows that a flush writes.
type RowChanges<'a> = &'a mut dyn Iterator<Item = Result<(RoomName, RowChange), ColdFault>>;

/// Creates the temporary file through which a purge sorts the rows.
type NewDraft<'a> = &'a dyn Fn() -> Result<Box<dyn Draft>, DiskError>;

/// Reads the entries in the next `length` bytes of `rows`. A failure to read them is not damage to the cold store.
fn changes_in(rows: &mut dyn Read, length: u64) -> impl Iterator<Item = Result<(RoomName, RowChange), ColdFault>> {
    entries(rows, length).map(|entry| entry.map_err(ColdFault::other))
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An input that fails once its cold store is closed.
struct WhileOpen<'a, Input> {
    input: Input,
    store: &'a ColdStore,
}

impl<Input: Read> Read for WhileOpen<'_, Input> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.store.check_open().map_err(io::Error::other)?;
        self.input.read(into)
    }
}

/// A failed operation on the file of sleeping rooms.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ColdError {
    /// The file must be repaired.
    #[error("{} is damaged: {source}", .file.display())]
    Damaged { file: PathBuf, source: ColdFault },
    /// The file may be intact, so a later attempt may succeed.
    #[error("{}: {source}", .file.display())]
    Failed { file: PathBuf, source: ColdFault },
}

/// The file of a node's sleeping rooms. Its methods block.
pub struct ColdStore {
    files: Arc<dyn Files>,
    path: PathBuf,
    /// The name under which a new file is written.
    temporary: PathBuf,
    disk: u128,
    tuning: Tuning,
    /// Held while the file is written, opened or replaced. It says whether the file was opened, or found missing.
    writing: Mutex<bool>,
    /// The last commit, if there is a usable file.
    latest: Mutex<Option<Arc<ColdTables>>>,
    /// Whether an operation on `latest` has failed, so that the file must be opened again.
    has_failed: AtomicBool,
    is_closed: AtomicBool,
    /// Why the file must be replaced by a copy from another node.
    pub(crate) damage: Notice,
    /// The rooms that a repair could not get from any node.
    pub(crate) lost: Notice,
    /// Why the last flush failed.
    pub(crate) failure: Notice,
}

impl ColdStore {
    pub(super) fn new(
        files: Arc<dyn Files>,
        path: PathBuf,
        temporary: PathBuf,
        disk: u128,
        tuning: Tuning,
    ) -> Arc<ColdStore> {
        Arc::new(ColdStore {
            files,
            path,
            temporary,
            disk,
            tuning,
            writing: Mutex::default(),
            latest: Mutex::default(),
            has_failed: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            damage: Notice::default(),
            lost: Notice::default(),
            failure: Notice::default(),
        })
    }

    /// Ends all access to the directory. A running flush fails.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        let _writing = lock(&self.writing);
        lock(&self.latest).take().inspect(|tables| tables.file.pages.shut());
    }

    /// Returns the index from which another node may send changes, or 0 if it must send all rooms. Does not block.
    pub(crate) fn index(&self) -> Index {
        let index = lock(&self.latest).as_ref().map(|tables| tables.summary.index);
        index.filter(|_| self.damage.get().is_none()).unwrap_or_default()
    }

    /// Returns the rooms as of the last flush. Does not block.
    pub(crate) fn view(self: &Arc<Self>) -> Option<Arc<dyn ColdRows>> {
        let tables = lock(&self.latest).clone()?;
        Some(Arc::new(ColdView {
            index: tables.summary.index,
            tables: Mutex::new(tables),
            store: Arc::downgrade(self),
        }))
    }

    /// Opens the file, if that is necessary. [`flush`](Self::flush) reports a file that is needed and missing.
    pub(crate) fn open(&self) {
        let _ = self.current(&mut lock(&self.writing));
    }

    /// Returns the last commit. After a failure, it opens the file again.
    fn current(&self, is_opened: &mut bool) -> Result<Option<Arc<ColdTables>>, ColdFault> {
        self.check_open()?;
        if !*is_opened || self.has_failed.load(Ordering::Acquire) {
            lock(&self.latest).as_ref().inspect(|tables| tables.file.pages.shut());
            let opened = guarded(|| {
                let tables = ColdTables::latest(RowFile::open(self.files.reopen(&self.path)?, self.tuning)?)?;
                (tables.summary.disk == self.disk)
                    .then_some(tables)
                    .ok_or(ColdFault::Damage("it belongs to another data directory".into()))
            });
            *lock(&self.latest) = match opened {
                Ok(tables) => Some(tables),
                Err(ColdFault::Damage(_)) => None,
                Err(other) => return Err(other),
            };
            *is_opened = true;
            self.has_failed.store(false, Ordering::Release);
        }
        Ok(lock(&self.latest).clone())
    }

    fn directory(&self) -> &Path {
        self.path.parent().expect("the file is in a data directory")
    }

    fn check_open(&self) -> Result<(), ColdFault> {
        if self.is_closed.load(Ordering::Acquire) { Err(ColdFault::Other("the disk is closed".into())) } else { Ok(()) }
    }

    /// Adds the file's path to a fault, and records it if it is damage.
    fn report(&self, source: ColdFault) -> ColdError {
        let file = self.path.clone();
        if !matches!(source, ColdFault::Damage(_)) {
            return ColdError::Failed { file, source };
        }
        let error = ColdError::Damaged { file, source };
        if self.damage.set_while(true, || error.to_string()).is_some() {
            tracing::error!("{error}");
        }
        error
    }

    /// Returns the entries at `offsets` of a snapshot in the order of their names, in which a new file is filled fastest.
    pub(crate) fn in_name_order(&self, snapshot: Arc<dyn SnapshotBytes>, offsets: Range<u64>) -> impl Read {
        // The first read passes over all entries, and `close` must not have to wait for that.
        let open =
            move |offset, readers| WhileOpen { input: streams::merged_part(&snapshot, offset, readers), store: self };
        InNameOrder::new(offsets, open)
    }

    /// Brings the file to the index of a durable snapshot, whose rows are the next bytes of `rows`. `is_base` is whether the
    /// node's state starts from that snapshot, so that a later file is of no use.
    pub(crate) fn flush(&self, head: &RowsHead, rows: &mut dyn Read, is_base: bool) -> Result<(), ColdError> {
        let flushed =
            self.try_flush(head, &mut changes_in(rows, head.length), is_base).map_err(|fault| self.report(fault));
        // Damage has a notice of its own.
        let notice = match &flushed {
            Err(error @ ColdError::Failed { .. }) => {
                Some(format!("sleeping rooms stay in memory until the next snapshot: cannot write {error}"))
            }
            Ok(()) | Err(ColdError::Damaged { .. }) => None,
        };
        if self.failure.set(notice.clone())
            && let Some(notice) = notice
        {
            tracing::warn!("{notice}");
        }
        flushed
    }

    fn try_flush(&self, head: &RowsHead, changes: RowChanges<'_>, is_base: bool) -> Result<(), ColdFault> {
        let mut writing = lock(&self.writing);
        let is_copy = head.since == Index(0) && self.damage.get().is_some();
        let check =
            |totals: Totals, what: &str| (totals == head.totals).then_some(()).ok_or(ColdFault::Damage(what.into()));
        let problem = match self.current(&mut writing)?.filter(|_| !is_copy).map(|it| (it.summary, it.file.clone())) {
            Some((summary, _)) if summary.index > head.index && !is_base => return Ok(()),
            Some((summary, _)) if (summary.index, summary.totals) == (head.index, head.totals) => return Ok(()),
            Some((summary, file)) if head.since > Index(0) && (head.since..head.index).contains(&summary.index) => {
                let mut next = ColdSummary { index: head.index, ..summary };
                let committed = guarded(|| {
                    let check = |totals| check(totals, "its rooms are not those that the log has put to sleep");
                    file.commit(&mut next, &mut self.with_space(changes), check)?;
                    ColdTables::latest(file)
                });
                *lock(&self.latest) = Some(committed.inspect_err(|_| self.has_failed.store(true, Ordering::Release))?);
                return Ok(());
            }
            Some((summary, _)) => {
                format!("it has the rooms of index {}, not those of {} to {}", summary.index, head.since, head.index)
            }
            None => "it is missing or unreadable".into(),
        };
        // The changes may happen to be all rooms.
        let summary = ColdSummary { disk: self.disk, index: head.index, horizon: head.index, ..ColdSummary::default() };
        let replaced = self.replace(summary, changes, |totals| check(totals, &problem));
        match &replaced {
            Ok(()) if self.damage.set(None) => {
                self.lost.set(None);
                tracing::info!(target: "conflux::sleep", "{} is repaired", self.path.display())
            }
            Ok(()) => {}
            Err(ColdFault::Damage(_)) => drop(lock(&self.latest).take()),
            Err(ColdFault::Other(_)) => {}
        }
        replaced
    }

    /// Fails the changes when the disk is nearly full or closed.
    fn with_space(&self, changes: RowChanges<'_>) -> impl Iterator<Item = Result<(RoomName, RowChange), ColdFault>> {
        let mut allowed = 0;
        changes.map(move |change| {
            // Each change copies at least one page.
            let bytes =
                4096 + change.as_ref().ok().and_then(|it| it.1.row.as_ref()).map_or(0, |row| row.bytes.len()) as u64;
            if allowed < bytes {
                self.check_open()?;
                let free = self.files.room(self.directory())?.unwrap_or(u64::MAX);
                allowed = (free.saturating_sub(LEFT_BYTES) / SPACE_FACTOR).min(SPACE_STEP);
                if allowed < bytes {
                    return Err(ColdFault::Other(format!("the disk has only {free} free bytes")));
                }
            }
            allowed -= bytes;
            change
        })
    }

    /// Writes a new file with the given rows, and puts it in place if `check` accepts their totals.
    fn replace(
        &self,
        mut summary: ColdSummary,
        rows: RowChanges<'_>,
        check: impl FnOnce(Totals) -> Result<(), ColdFault>,
    ) -> Result<(), ColdFault> {
        let ColdStore { files, temporary, .. } = self;
        let written = guarded(|| {
            let created = files.open(temporary, Open::Create).and_then(|_| files.reopen(temporary));
            let file = RowFile::open(created.map_err(ColdFault::other)?, self.tuning)?;
            let mut rows = self.with_space(rows).peekable();
            loop {
                file.commit(&mut summary, &mut take_bytes(&mut rows, FILL_BYTES, 64), |_| Ok(()))?;
                if rows.peek().is_none() {
                    return check(summary.totals).and_then(|()| ColdTables::latest(file));
                }
            }
        });
        // If the removal fails, the next start repeats it.
        let tables = written.inspect_err(|_| drop(files.remove(temporary)))?;
        let placed = files.rename(temporary, &self.path).and_then(|()| files.sync_directory(self.directory()));
        // After an error, either file may have the name.
        self.has_failed.store(placed.is_err(), Ordering::Release);
        placed.map_err(ColdFault::other)?;
        *lock(&self.latest) = Some(tables);
        Ok(())
    }

    /// Rewrites the file without the remains of earlier rows, unless that was done for this purge. `before_ms` is the purge's
    /// cutoff time. It selects no rows: all current rows are copied.
    pub(crate) fn erase(&self, before_ms: u64, new_draft: NewDraft<'_>) -> Result<(), ColdError> {
        let mut writing = lock(&self.writing);
        let rewritten = self.current(&mut writing).and_then(|tables| match tables {
            Some(tables) if tables.summary.purged_before != before_ms => {
                let ColdSummary { disk, index, .. } = tables.summary;
                let summary =
                    ColdSummary { disk, index, horizon: index, purged_before: before_ms, ..ColdSummary::default() };
                let replaced = self.replace_by_copy(summary, tables, new_draft);
                replaced.inspect_err(|_| self.has_failed.store(true, Ordering::Release))
            }
            None if self.damage.get().is_some() => Err(ColdFault::Other("it must be repaired first".into())),
            _ => Ok(()),
        });
        rewritten.map_err(|fault| self.report(fault))
    }

    /// Writes a new file with the rows of `tables`, and puts it in place.
    fn replace_by_copy(
        &self,
        summary: ColdSummary,
        tables: Arc<ColdTables>,
        new_draft: NewDraft<'_>,
    ) -> Result<(), ColdFault> {
        let totals = tables.summary.totals;
        // `Leaves` reports missing rooms as damage, so any further difference has arisen in the copy.
        let check = |copied| (copied == totals).then_some(()).ok_or(ColdFault::other("the copy differs from the file"));
        let leaves = Leaves::list(tables)?;
        let free = self.files.room(self.directory())?.unwrap_or(u64::MAX);
        let can_sort = free / SPACE_FACTOR > totals.bytes + leaves.bytes();
        if !can_sort || !leaves.are_scattered() {
            return self.replace(summary, &mut leaves.rows(), check);
        }

        let mut draft = new_draft().map_err(ColdFault::other)?;
        let mut entry = Vec::new();
        for row in leaves.in_file_order().rows() {
            self.check_open()?;
            let (room, stored) = row?;
            entry.clear();
            stored.write_entry(&room, &mut entry);
            draft.write(&entry).map_err(ColdFault::other)?;
        }
        let runs = draft.finish().map_err(ColdFault::other)?;
        let mut rows = self.in_name_order(runs.bytes(), 0..totals.bytes);
        self.replace(summary, &mut changes_in(&mut rows, totals.bytes), check)
    }

    /// Converts the fault of a read of `tables`. If their file is the current one, it records the fault.
    fn report_read(&self, tables: &ColdTables, fault: ColdFault) -> RoomError {
        let fault = tables.file.with_cause(fault);
        let is_current = lock(&self.latest).as_ref().is_some_and(|latest| Arc::ptr_eq(&latest.file, &tables.file));
        if !is_current {
            let replaced = || format!("{} was replaced during the read: {fault}", self.path.display());
            return RoomError(self.damage.get().unwrap_or_else(replaced));
        }
        self.has_failed.store(true, Ordering::Release);
        RoomError(self.report(fault).to_string())
    }
}

/// The rooms as of one flush.
struct ColdView {
    index: Index,
    tables: Mutex<Arc<ColdTables>>,
    store: Weak<ColdStore>,
}

impl ColdView {
    /// Returns the store and the tables. After a failure, those are of the reopened file, if that still has this index.
    fn current(&self) -> Result<(Arc<ColdStore>, Arc<ColdTables>), RoomError> {
        let store = self.store.upgrade().ok_or_else(|| RoomError("the disk is closed".into()))?;
        if store.has_failed.load(Ordering::Acquire) {
            store.open();
        }
        let latest = lock(&store.latest).clone();
        let mut own = lock(&self.tables);
        if let Some(latest) = latest.filter(|latest| latest.summary.index == self.index) {
            *own = latest;
        }
        Ok((store, own.clone()))
    }

    fn read<T>(&self, read: impl FnOnce(&ColdTables) -> Result<T, ColdFault>) -> Result<T, RoomError> {
        let (store, tables) = self.current()?;
        guarded(|| read(&tables)).map_err(|fault| store.report_read(&tables, fault))
    }
}

fn visit_all<K, V>(
    items: impl Iterator<Item = Result<(K, V), ColdFault>>,
    visit: &mut dyn FnMut(K, V) -> bool,
) -> Result<(), ColdFault> {
    for item in items {
        let (key, value) = item?;
        if !visit(key, value) {
            break;
        }
    }
    Ok(())
}

impl ColdRows for ColdView {
    fn index(&self) -> Index {
        self.index
    }

    fn get(&self, room: &str) -> Result<Option<RowChange>, RoomError> {
        // Another thread's failure also fails the reads that are running.
        let get = || self.read(|tables| tables.get(room));
        get().or_else(|_| get())
    }

    fn rows_before(
        &self,
        end: Option<&str>,
        visit: &mut dyn FnMut(RoomName, RowChange) -> bool,
    ) -> Result<(), RoomError> {
        self.read(|tables| visit_all(tables.rows_before(end)?, visit))
    }

    fn rows_from(&self, from: &str, visit: &mut dyn FnMut(RoomName, RowChange) -> bool) -> Result<(), RoomError> {
        self.read(|tables| visit_all(tables.rows_from(from)?, visit))
    }

    fn timers_from(&self, from: (Due, &str), visit: &mut dyn FnMut(Due, RoomName) -> bool) -> Result<(), RoomError> {
        self.read(|tables| visit_all(tables.timers_from(from)?, visit))
    }

    fn changed_since(&self, since: Index) -> Result<Option<Vec<RoomName>>, RoomError> {
        self.read(|tables| tables.changed_since(since))
    }

    fn runs(&self) -> Result<Option<RowRuns>, RoomError> {
        let (store, tables) = self.current()?;
        let leaves = Leaves::list(tables.clone()).map_err(|fault| store.report_read(&tables, fault))?;
        let mut leaves = leaves.in_file_order();
        let view = ColdView { index: self.index, tables: Mutex::new(tables), store: self.store.clone() };
        let mut next_run = move || {
            let (store, tables) = view.current()?;
            leaves.continue_in(tables);
            leaves.next_run().map_err(|fault| store.report_read(leaves.tables(), fault))
        };
        // As in `get`, a read is repeated in case another thread has closed the file.
        Ok(Some(Box::new(std::iter::from_fn(move || next_run().or_else(|_| next_run()).transpose()))))
    }
}
