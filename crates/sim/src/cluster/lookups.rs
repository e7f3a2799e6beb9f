//! Searches the committed states with all their rooms: for the calls that run again, for duplicates of unique values, and for
//! the rooms of jobs.

use std::sync::Arc;

use conflux::lookups::{FoundRow, IndexScan, LookupError, Seeker, UniqueRule, with_reader};
use conflux::mutation::SCHEDULE;
use conflux::tables::ScratchReader;
use conflux::{Container, Lookup, RoomName, Table};
use serde_json::{Map, Value};

use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::check::{JobCause, JobChecks, RoomNames, room_json};
use crate::subject::calls::OwnCallPurpose;
use crate::subject::erased::{AnyState, Erased};

/// No simulated state has this many rows that match a job.
const JOB_ROWS_MAX: usize = 1 << 20;

/// The checks that need the tables of all rooms.
pub(crate) struct LookupChecks {
    /// It has no pinned copy and knows no sleeping rooms, so it shares none of the leader's ways to fall behind.
    reader: Arc<ScratchReader>,
    tables: Vec<Table>,
    unique: Vec<UniqueRule>,
    pub(crate) jobs: JobChecks,
}

impl LookupChecks {
    pub(crate) fn new(container: &Erased) -> LookupChecks {
        let tables = container.tables();
        let unique = UniqueRule::all_of(&tables);
        LookupChecks { reader: ScratchReader::new(container), tables, unique, jobs: JobChecks::default() }
    }

    pub(crate) fn has_tables(&self) -> bool {
        !self.tables.is_empty()
    }

    /// Runs calls, whose state must have all rooms, and answers their lookups.
    pub(crate) fn answering<T>(&self, calls: impl FnOnce() -> T) -> T {
        with_reader(self.reader.clone(), calls)
    }

    /// Checks the state `whole` after the action at `index`, which has changed `changed`. `own_call` has the room and the purpose
    /// of the action's call, if the leader has made it.
    pub(crate) fn follow(
        &mut self,
        container: &Erased,
        whole: &AnyState,
        changed: &[Option<RoomName>],
        own_call: Option<(&RoomName, &OwnCallPurpose)>,
        index: u64,
    ) -> Checked {
        if !self.has_tables() || changed.is_empty() {
            return Ok(());
        }
        let Some(rooms) = container.runtime().awake_rooms(whole) else { return Ok(()) };
        let seeker = Seeker { rooms, nth: 0 };
        for room in changed.iter().flatten() {
            with_reader(self.reader.clone(), || has_no_duplicates(&self.unique, &seeker, room, index))?;
            let cause = match own_call {
                Some((own, OwnCallPurpose::JobStep(id))) if own == room => {
                    JobCause::Step { id, changes_other_rooms: changed.iter().flatten().any(|other| other != room) }
                }
                Some((own, OwnCallPurpose::JobEnd(id))) if own == room => JobCause::End { id },
                _ => JobCause::Other,
            };
            self.jobs.list(room, stored_jobs(container, whole, room), cause, index)?;
        }

        let search = |table: &str, conditions: &Value| {
            let rooms = rooms_of_job(&self.tables, &seeker, table, conditions);
            rooms.map_err(|error| Wrong::new(Promise::Jobs, format!("a job's rooms are unknown at {index}: {error}")))
        };
        with_reader(self.reader.clone(), || self.jobs.search(search))
    }
}

/// Checks that no other row shares a unique value with a row of `room`.
fn has_no_duplicates(rules: &[UniqueRule], seeker: &Seeker, room: &RoomName, index: u64) -> Checked {
    if !seeker.rooms.contains(room) {
        return Ok(());
    }
    let failed = |error: LookupError| {
        Wrong::new(Promise::Unique, format!("the unique values of {room:?} are unknown at {index}: {error}"))
    };
    for rule in rules.iter().filter(|rule| rule.table.has_rows_of(room)) {
        let rows = seeker.rooms.complete_rows(None, room, &rule.narrowed).map_err(|failure| failed(failure.into()))?;
        for value in rule.values(room, &rows) {
            let text = Value::from(value.clone());
            let found = seeker.rows(&rule.scan(value)).map_err(failed)?;
            let rooms = Vec::from_iter(found.iter().map(room_of_row));
            let table = &rule.table.name;
            hold!(Unique, rooms.len() < 2, "at {index}, the table {table} has {text} in the rooms {rooms:?}")?;
        }
    }
    Ok(())
}

fn room_of_row(row: &FoundRow) -> &str {
    row.get("room").and_then(Value::as_str).unwrap_or_default()
}

/// Returns the jobs that a room has started, by their ids.
fn stored_jobs(container: &Erased, state: &AnyState, room: &RoomName) -> Map<String, Value> {
    if !container.runtime().has_mutations() {
        return Map::new();
    }
    let json = room_json(container, state, room).unwrap_or_default();
    json[SCHEDULE]["jobs"].as_object().cloned().unwrap_or_default()
}

/// Returns all rooms that have a row with these conditions.
fn rooms_of_job(tables: &[Table], seeker: &Seeker, table: &str, conditions: &Value) -> Result<RoomNames, LookupError> {
    let lookup = Lookup::parse(table, conditions.clone(), &Value::Null)?;
    let scan = IndexScan { limit: JOB_ROWS_MAX, ..lookup.scan_of_job(tables, None)? };
    Ok(seeker.rows(&scan)?.iter().map(|row| room_of_row(row).to_owned()).collect())
}
