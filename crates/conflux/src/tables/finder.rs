//! Answers the lookups of the calls on one of the leader's forks.
//!
//! A lookup never waits for a copy. It reports that its table is not ready, and the leader discards the run. The *keeper*, a task
//! that runs while lookups are in use, then pins a copy and *announces* it, after which the call runs again.

pub(super) mod keeper;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::holds::Holds;
use conflux_core::lookups::{FoundRow, IndexScan, LookupError, Seeker, TableReader};
use conflux_core::reach::{self, TableWait};
use conflux_core::tables::Replacement;
use conflux_core::{Index, RoomName, Table};
use tokio::sync::Notify;
use tokio::task::AbortHandle;
use tokio::time::Instant;

use crate::tables::change_log::ChangeLog;
use crate::tables::locking::lock;
use crate::tables::overlay::{OverlayError, RoomsAt, RunStart};
use crate::tables::pin::PinnedCopy;
use crate::tables::read_ahead::{DiskWatch, PostponedScan, bytes_read_by_thread};
use crate::tables::results::{TableFault, TableFaultKind};
use crate::tables::shared::{Reading, Tables};
use crate::tables::source::{FindRowsError, RowSource};
use crate::tables::sqlite::{Database, OverlayTable};
use crate::tables::table_clock::PATIENCE;

/// Beyond this many postponed scans, lookups wait for the disk themselves.
const POSTPONED_MAX: usize = 4096;

struct Finder {
    tables: Arc<Tables>,
    /// How often the node's state had been replaced when the fork was taken. An earlier copy may have the rows of other code.
    resets: u64,
    created: Instant,
    /// Tells the keeper that a lookup needs a turn.
    turn_wanted: Notify,
    /// It is locked before the pinned copy.
    state: Mutex<FinderState>,
}

#[derive(Default)]
struct FinderState {
    /// The first lookup begins it, so other containers do not pay for it.
    log: Option<ChangeLog>,
    run: Option<Run>,
    /// The number of the runs that have made lookups, and the state at the start of the last.
    runs: u64,
    start: Option<RoomsAt>,
    /// Without a file: the turn of the present run, or the one that the keeper has reserved for the next.
    turn: Option<Reading>,
    keeper: Option<AbortHandle>,
    /// The time of the last lookup.
    used_at: Option<Instant>,
    /// Whether a lookup has found its table not ready since the keeper has last looked.
    has_missed: bool,
    announcements: u64,
    outages: BTreeMap<String, Outage>,
    /// Whether the log has reported a failure to pin a copy, since the last success.
    has_warned: bool,
    /// The scans whose pages are to be read off the leader's task, and whether a task is at that.
    postponed: Vec<PostponedScan>,
    is_reading_ahead: bool,
    /// Whether the last run with lookups was discarded for the disk. The next is not, or a stream of new calls could keep all
    /// runs from standing.
    has_just_postponed: bool,
    is_ended: bool,
}

/// One run of a batch.
struct Run {
    /// The state at its start.
    source: Box<dyn RowSource>,
    index: Index,
    holds: Holds,
    has_searched: bool,
    /// The time of its lookups.
    took: Duration,
    disk: DiskWatch,
    /// The position of the last call whose lookup was answered.
    answered: Option<usize>,
    postponed: Vec<PostponedScan>,
}

/// The first and the last of the lookups that have found one table not ready.
struct Outage {
    since: Instant,
    last: Instant,
}

impl Run {
    fn new(source: Box<dyn RowSource>, index: Index, holds: Holds) -> Run {
        Run {
            source,
            index,
            holds,
            has_searched: false,
            took: Duration::ZERO,
            disk: DiskWatch::default(),
            answered: None,
            postponed: Vec::new(),
        }
    }

    fn absent_rows(&self, room: &RoomName, table: &Table) -> Result<Vec<Replacement>, FindRowsError> {
        let found = self.source.rows(None, &[Some(room.clone())], &[table])?;
        Ok(found.into_iter().flat_map(|(_, _, replacements)| replacements).collect())
    }
}

impl Finder {
    fn answer<R>(
        &self,
        call: &Seeker,
        scan: &IndexScan<'_>,
        reads_rows: bool,
        read: impl FnOnce(&mut OverlayTable, &Database) -> Result<R, TableFault>,
    ) -> Result<R, LookupError> {
        let table = scan.table;
        let begun = Instant::now();
        let mut state = lock(&self.state);
        let run = state.run.as_ref().ok_or(LookupError::NoReader)?;
        // An import checks its unique values only once, before it puts its rooms.
        if run.holds.is_importing(table.kind.as_deref()) && !bugs::is(Bug::LookupPassesImport) {
            reach::note_table_wait(call.nth, TableWait { announcements: state.announcements, until: Duration::ZERO });
            return Err(OverlayError::Behind.for_lookup(table));
        }

        // A call that has begun continues, because it could otherwise need a run for each of its lookups.
        let has_begun = run.answered == Some(call.nth);
        let may_postpone = !state.has_just_postponed && state.postponed.len() + run.postponed.len() < POSTPONED_MAX;
        if run.disk.has_waited && !has_begun && may_postpone {
            if let Some(run) = &mut state.run {
                run.postponed.push(PostponedScan::of(scan, reads_rows));
            }
            let until = begun + PATIENCE - self.created;
            reach::note_table_wait(call.nth, TableWait { announcements: state.announcements, until });
            return Err(OverlayError::Behind.for_lookup(table));
        }

        state.used_at = Some(begun);
        let mut pinned = lock(&self.tables.pin_slot.pinned);
        let result = self.search(&mut state, &mut pinned, call, table, read);
        if matches!(result, Err(OverlayError::Database(_))) {
            *pinned = None;
        }
        drop(pinned);
        if let Some(run) = &mut state.run {
            run.took += begun.elapsed();
            run.answered = Some(call.nth);
            if self.tables.has_file() {
                run.disk.update(run.took, bytes_read_by_thread);
            }
            #[cfg(test)]
            if self.tables.pin_slot.is_disk_slow.load(std::sync::atomic::Ordering::Relaxed) {
                run.disk.has_waited = true;
            }
        }

        match result {
            Ok(found) => {
                state.outages.remove(&table.name);
                return Ok(found);
            }
            // The next copy has the rows of that room.
            Err(OverlayError::Behind | OverlayError::Rows(FindRowsError::Sleeping(_))) => {}
            Err(OverlayError::Database(fault)) if fault.kind == TableFaultKind::Damage => {
                self.tables.noted(fault);
            }
            Err(error) => return Err(error.for_lookup(table)),
        }
        reach::note_table_wait(call.nth, self.miss(&mut state, table, begun));
        Err(OverlayError::Behind.for_lookup(table))
    }

    fn search<R>(
        &self,
        state: &mut FinderState,
        pinned: &mut Option<PinnedCopy>,
        call: &Seeker,
        table: &Table,
        read: impl FnOnce(&mut OverlayTable, &Database) -> Result<R, TableFault>,
    ) -> Result<R, OverlayError> {
        let FinderState { log, run, runs, start, turn, .. } = state;
        let run = run.as_mut().expect("the caller has found a run");
        let index = run.index;
        if !std::mem::replace(&mut run.has_searched, true) {
            *runs += 1;
            *start = run.source.awake_rooms().map(|rooms| RoomsAt { index, rooms });
        }
        let start = start.as_ref().ok_or_else(|| TableFault::from("the container makes no lookups".to_owned()))?;
        let log = log.get_or_insert_with(|| ChangeLog::new(index));

        if !self.tables.has_file() {
            if turn.is_none() {
                *turn = self.tables.try_read();
            }
            let Some(reading) = turn.as_ref() else {
                self.turn_wanted.notify_one();
                return Err(OverlayError::Behind);
            };
            self.follow_writer(reading, pinned, log)?;
        }
        let pinned = pinned.as_mut().ok_or(OverlayError::Behind)?;
        let (database, overlay) = pinned.parts(turn.as_ref().and_then(Reading::database))?;
        let absent_rows = |room: &RoomName, table: &Table| run.absent_rows(room, table);
        let start = RunStart { number: *runs, state: start, log, absent_rows: &absent_rows };
        let following = overlay.table(database, &table.name)?;
        following.follow_call(database, &start, &call.rooms)?;
        Ok(read(&mut following.rows, database)?)
    }

    /// Puts the overlay of tables in memory over the rows that they have in this turn.
    fn follow_writer(
        &self,
        reading: &Reading,
        pinned: &mut Option<PinnedCopy>,
        log: &mut ChangeLog,
    ) -> Result<(), OverlayError> {
        if !self.is_usable(reading.state().1, log.since()) {
            return Err(OverlayError::Behind);
        }
        let versions = reading.versions();
        match pinned {
            Some(pinned) if pinned.serial == versions.serial => return Ok(()),
            Some(pinned) if Arc::ptr_eq(&pinned.overlay.base().schema, &versions.schema) => {
                pinned.serial = versions.serial;
                let (database, overlay) = pinned.parts(reading.database())?;
                overlay.rebase(database, reading.base()?)?;
            }
            _ => *pinned = Some(reading.pin()?),
        }
        let (_, (index, _)) = reading.state();
        log.forget_until(index);
        Ok(())
    }

    /// Returns whether the rows of a version belong to the fork's code, and lack only changes after the index `since`.
    fn is_usable(&self, (index, resets): (Index, u64), since: Index) -> bool {
        (index >= since && resets >= self.resets) || bugs::is(Bug::PinOfEarlierCode)
    }

    /// Records that a table was not ready. All calls share one patience with it, or those that keep an order would wait one after the other.
    fn miss(&self, state: &mut FinderState, table: &Table, now: Instant) -> TableWait {
        state.has_missed = true;
        let outage = state.outages.entry(table.name.clone()).or_insert(Outage { since: now, last: now });
        if now - outage.last > PATIENCE / 2 {
            outage.since = now;
        }
        outage.last = now;
        TableWait { announcements: state.announcements, until: outage.since + PATIENCE - self.created }
    }
}

impl TableReader for Finder {
    fn find(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
        self.answer(call, scan, true, |rows, database| rows.find(database, scan))?
    }

    fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
        self.answer(call, scan, false, |rows, database| rows.count(database, scan))
    }
}
