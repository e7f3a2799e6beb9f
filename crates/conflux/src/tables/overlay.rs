//! The *overlay*, which corrects the rows of a copy by the changes that lead to the state of a call.
//!
//! Each table follows the states by itself, and only when a lookup needs it. It first *catches up* with the state at the start
//! of a run, and then *follows* the calls of that run. Nothing is rolled back: the next run just compares their rooms again.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::lookups::{AwakeRooms, LookupError};
use conflux_core::tables::Replacement;
use conflux_core::{Failure, Index, RoomName, Table};

use crate::tables::change_log::ChangeLog;
use crate::tables::results::TableFault;
use crate::tables::schema::{Schema, TableSet};
use crate::tables::source::FindRowsError;
use crate::tables::sqlite::{Database, OverlayTable};

/// A table does not catch up beyond this many rows and hidden prefixes. The changes of the running batch are exempt, because
/// no later copy could take them over.
pub(super) const OVERLAY_ROWS_MAX: usize = 50_000;

/// The reason why an overlay cannot answer.
#[derive(Debug, thiserror::Error)]
pub(super) enum OverlayError {
    /// The table is being built, or lacks too many changes. A later copy will do.
    #[error("the table is not ready")]
    Behind,
    /// The rows of a room cannot be found. The overlay is as it was.
    #[error(transparent)]
    Rows(#[from] FindRowsError),
    /// The overlay must not be used again.
    #[error(transparent)]
    Database(#[from] TableFault),
}

impl OverlayError {
    /// Returns the error for a lookup in `table` that does not wait.
    pub(super) fn for_lookup(self, table: &Table) -> LookupError {
        let message = match self {
            OverlayError::Behind => return LookupError::NotReady { table: table.name.clone() },
            OverlayError::Rows(FindRowsError::Container(failure)) => return LookupError::Failed(failure),
            other => format!("a lookup in the table {:?} has failed: {other}", table.name),
        };
        LookupError::Failed(Failure { message, at: None })
    }
}

/// The rooms that are awake at an index.
#[derive(Clone)]
pub(super) struct RoomsAt {
    pub(super) index: Index,
    pub(super) rooms: Arc<dyn AwakeRooms>,
}

/// Returns all rows of a room that is not awake. It has none unless it sleeps.
pub(super) type AbsentRows<'a> = &'a dyn Fn(&RoomName, &Table) -> Result<Vec<Replacement>, FindRowsError>;

/// The beginning of one run of a batch.
pub(super) struct RunStart<'a> {
    /// Each run has another one, also if the leader has discarded the one before it.
    pub(super) number: u64,
    pub(super) state: &'a RoomsAt,
    /// It reaches the index of `state`.
    pub(super) log: &'a ChangeLog,
    pub(super) absent_rows: AbsentRows<'a>,
}

/// The rows under an overlay.
#[derive(Clone)]
pub(super) struct Base {
    pub(super) schema: Arc<Schema>,
    pub(super) building: TableSet,
    /// The state whose rows they are, or `None` if the tables are empty.
    pub(super) state: Option<RoomsAt>,
}

/// Each method takes the database to which the overlay is attached.
pub(super) struct Overlay {
    base: Base,
    /// The tables that have been needed, by their position in the schema.
    tables: BTreeMap<usize, FollowingTable>,
}

impl Overlay {
    pub(super) fn attach(database: &Database, base: Base) -> Result<Overlay, TableFault> {
        database.attach_overlay()?;
        Ok(Overlay { base, tables: BTreeMap::new() })
    }

    pub(super) fn base(&self) -> &Base {
        &self.base
    }

    /// Begins again, because the writer has changed the rows of the database. The schema must be the same.
    pub(super) fn rebase(&mut self, database: &Database, base: Base) -> Result<(), TableFault> {
        self.base = base;
        if bugs::is(Bug::CopyIsNotPinned) {
            return Ok(());
        }
        for table in self.tables.values_mut() {
            table.rows.clear(database)?;
            table.progress = TableProgress::at(self.base.state.as_ref());
        }
        Ok(())
    }

    /// Returns the names of the tables that calls have searched since the base was set.
    pub(super) fn used_tables(&self) -> impl Iterator<Item = &str> {
        self.tables.values().filter(|table| table.progress.is_used).map(|table| table.rows.table().name.as_str())
    }

    pub(super) fn table(&mut self, database: &Database, name: &str) -> Result<&mut FollowingTable, OverlayError> {
        let Base { schema, building, state } = &self.base;
        let nth = schema.tables.iter().position(|table| table.name == name).ok_or(OverlayError::Behind)?;
        if building >> nth & 1 == 1 && !bugs::is(Bug::HalfBuiltTableIsSearched) {
            return Err(OverlayError::Behind);
        }
        Ok(match self.tables.entry(nth) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let rows = OverlayTable::create(database, &schema.tables[nth], schema.integers())?;
                entry.insert(FollowingTable { rows, progress: TableProgress::at(state.as_ref()) })
            }
        })
    }
}

/// The states that the rows of a table describe.
struct TableProgress {
    /// Each room of this state has exactly its rows.
    seen: Option<Arc<dyn AwakeRooms>>,
    /// Each room that is not `unsettled` has the rows that it has at this index.
    index: Index,
    /// The rooms that batches have changed since the base. The copy has the right rows of all others.
    logged: BTreeSet<RoomName>,
    /// The number of the run with whose start the table has caught up.
    run: Option<u64>,
    /// The rooms that have the rows of a call's state, which the leader may have discarded.
    unsettled: BTreeSet<RoomName>,
    /// Whether the table has exceeded [`OVERLAY_ROWS_MAX`]. Finding that out again would take long.
    is_full: bool,
    /// Whether a lookup has needed the table since the base was set.
    is_used: bool,
}

impl TableProgress {
    fn at(base: Option<&RoomsAt>) -> TableProgress {
        TableProgress {
            seen: base.map(|base| base.rooms.clone()),
            index: base.map_or(Index(0), |base| base.index),
            logged: BTreeSet::new(),
            run: None,
            unsettled: BTreeSet::new(),
            is_full: false,
            is_used: false,
        }
    }

    /// Returns the state that was seen last, if it has `room`.
    fn earlier(&self, room: &RoomName) -> Option<&(dyn AwakeRooms + 'static)> {
        self.seen.as_deref().filter(|seen| seen.contains(room))
    }
}

/// One table of an overlay. It finds all replacements before it writes any, so a failure of the container changes nothing.
pub(super) struct FollowingTable {
    pub(super) rows: OverlayTable,
    progress: TableProgress,
}

impl FollowingTable {
    /// Brings the rows to the state of a call of `run`.
    pub(super) fn follow_call(
        &mut self,
        database: &Database,
        run: &RunStart<'_>,
        rooms: &Arc<dyn AwakeRooms>,
    ) -> Result<(), OverlayError> {
        self.progress.is_used = true;
        if self.progress.run != Some(run.number) {
            self.catch_up(database, run.state, run.log, Some(run.absent_rows))?;
            self.progress.run = Some(run.number);
        } else if bugs::is(Bug::LookupMissesOwnBatch) {
            return Ok(());
        }
        if bugs::is(Bug::NoOverlay) {
            return Ok(self.rows.clear(database)?);
        }
        self.follow(database, rooms)
    }

    /// Brings the rows to the state at the `start` of a run. Without `absent_rows`, the changed rooms that are not awake are
    /// left for the first [call](Self::follow_call).
    pub(super) fn catch_up(
        &mut self,
        database: &Database,
        start: &RoomsAt,
        log: &ChangeLog,
        absent_rows: Option<AbsentRows<'_>>,
    ) -> Result<(), OverlayError> {
        let is_in_log = log.since() <= self.progress.index || bugs::is(Bug::PinOfEarlierCode);
        if self.progress.is_full || !is_in_log || start.index < self.progress.index {
            return Err(OverlayError::Behind);
        }
        let table = self.rows.table();
        let logged =
            BTreeSet::from_iter(log.after(self.progress.index).filter(|room| table.has_rows_of(room)).cloned());
        self.progress.logged.extend(logged.iter().cloned());
        let mut found = Vec::new();
        let mut restored = Vec::new();
        let mut left = BTreeSet::new();
        let mut size = self.rows.size();
        for room in self.outdated_rooms(start, logged) {
            let replacements = match absent_rows {
                _ if start.rooms.contains(&room) => start
                    .rooms
                    .complete_rows(self.progress.earlier(&room), &room, table)
                    .map_err(FindRowsError::from)?,
                // Reading such a room could need `migrate`, which must not run inside another call.
                _ if !self.progress.logged.contains(&room) => {
                    restored.push(room);
                    continue;
                }
                Some(_) if bugs::is(Bug::SleepIsRemoval) => vec![Replacement::default()],
                Some(_) if bugs::is(Bug::OverlayMissesTransitions) && self.progress.earlier(&room).is_none() => {
                    continue;
                }
                Some(absent_rows) => absent_rows(&room, table)?,
                None if bugs::is(Bug::NewPinForgetsTransitions) => continue,
                None => {
                    left.insert(room);
                    continue;
                }
            };
            size += replacements.iter().map(|replacement| 1 + replacement.rows.len()).sum::<usize>();
            if size > OVERLAY_ROWS_MAX {
                self.progress.is_full = true;
                return Err(OverlayError::Behind);
            }
            found.push((room, replacements));
        }
        for room in restored {
            self.rows.restore(database, &room)?;
        }
        self.write(database, found, &start.rooms)?;
        self.progress.index = start.index;
        self.progress.unsettled = left;
        Ok(())
    }

    /// Returns the rooms whose rows may differ from those at `start`. `rooms` are those that the log names.
    fn outdated_rooms(&self, start: &RoomsAt, mut rooms: BTreeSet<RoomName>) -> BTreeSet<RoomName> {
        let TableProgress { seen, unsettled, .. } = &self.progress;
        if unsettled.is_empty() || bugs::is(Bug::DiscardedRunStaysInOverlay) {
            return rooms;
        }
        rooms.extend(unsettled.iter().cloned());
        // The last run has usually stood, so its rooms are still as its lookups have seen them.
        let differing = BTreeSet::from_iter(start.rooms.changed_since(seen.as_deref()));
        rooms.retain(|room| differing.contains(room) || !start.rooms.contains(room));
        rooms
    }

    /// Brings the rows to the state of a call. No room may have slept or woken since the state that was seen last.
    pub(super) fn follow(&mut self, database: &Database, rooms: &Arc<dyn AwakeRooms>) -> Result<(), OverlayError> {
        let table = self.rows.table();
        let mut found = Vec::new();
        for room in rooms.changed_since(self.progress.seen.as_deref()) {
            if !table.has_rows_of(&room) {
                continue;
            }
            let earlier = self.progress.earlier(&room);
            if rooms.contains(&room) {
                let replacements = rooms.complete_rows(earlier, &room, table).map_err(FindRowsError::from)?;
                found.push((room, replacements));
            } else if earlier.is_some() {
                found.push((room, vec![Replacement::default()]));
            }
        }
        self.progress.unsettled.extend(found.iter().map(|(room, _)| room.clone()));
        Ok(self.write(database, found, rooms)?)
    }

    fn write(
        &mut self,
        database: &Database,
        found: Vec<(RoomName, Vec<Replacement>)>,
        state: &Arc<dyn AwakeRooms>,
    ) -> Result<(), TableFault> {
        for (room, replacements) in found {
            for replacement in replacements {
                self.rows.replace(database, &room, replacement)?;
            }
        }
        self.progress.seen = Some(state.clone());
        Ok(())
    }
}
