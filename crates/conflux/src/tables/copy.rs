//! The database together with the state whose rows it has. The writer and the selects take turns in holding it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use conflux_core::bugs::{self, Bug};
use conflux_core::{RoomName, VIEW_BYTES_MAX};
use serde_json::Value;
use tokio::time::Instant;

use crate::base::process;
use crate::tables::moment::{Capture, Versions};
use crate::tables::overruns::{Overruns, Payer};
use crate::tables::results::{BEHIND, TableFault, TableFaultKind};
use crate::tables::run::{SelectRequest, SelectRun};
use crate::tables::runner::{SelectOutcome, SelectRunner, Took};
use crate::tables::schema::{SELECT_TIME, TableSet, positions};
use crate::tables::sqlite::Database;

/// A reader that has missed more passes than this runs all its views again.
const DELTAS_MAX: usize = 64;

/// Results are kept for equal runs until a row changes, up to this size.
const RESULT_BYTES_MAX: usize = 8 * VIEW_BYTES_MAX;

/// The outcome of one pass of the writer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Pass {
    /// The state was that of the previous pass.
    Unchanged,
    Written,
    /// A table has more rooms to read.
    Building,
    /// The node has no cluster yet, or has not reached the index of the file.
    Waiting,
    Failed,
}

/// A reader needs a table that is still being built.
#[derive(Debug, thiserror::Error)]
#[error("{BEHIND}: the table {table} is being built")]
pub(super) struct TableNotBuilt {
    table: String,
}

/// The changes of one pass.
struct Delta {
    /// `None` if anything may have changed.
    rooms: Option<Vec<RoomName>>,
    values: BTreeSet<u32>,
}

/// The result of a select.
pub(crate) struct Selected {
    pub(crate) json: String,
    /// Whether all users of the room would get these rows for the same parameters.
    pub(crate) is_shared: bool,
}

/// The address of a run's statement, and a text with its room and parameters.
type RunKey = (usize, String);

/// The results of the runs since the last change of a row.
#[derive(Default)]
struct Results {
    by_run: BTreeMap<RunKey, String>,
    bytes: usize,
}

impl Results {
    fn key_of(run: &SelectRun) -> RunKey {
        (Arc::as_ptr(&run.statement).addr(), format!("{:?}{}", run.only_room, Value::from(&*run.parameters)))
    }

    fn insert(&mut self, key: RunKey, json: String) {
        if self.bytes > RESULT_BYTES_MAX {
            *self = Results::default();
        }
        self.bytes += key.1.len() + json.len() + 128;
        self.by_run.insert(key, json);
    }
}

#[derive(Default)]
pub(super) struct Copy {
    pub(super) database: Option<Box<Database>>,
    /// The state whose rows the database has. It is `None` before the first pass, and after a failure.
    pub(super) state: Option<Capture>,
    pub(super) versions: Arc<Versions>,
    /// The tables that are being built.
    pub(super) building: TableSet,
    /// The latest passes, up to that of `versions`.
    deltas: VecDeque<Delta>,
    results: Results,
    runner: SelectRunner,
    overruns: Overruns,
}

impl Copy {
    /// Brings the rows to the state `now`. After an error, [`close`](Self::close) must be called.
    pub(super) fn advance(&mut self, path: Option<&Path>, cluster: u64, mut now: Capture) -> Result<Pass, TableFault> {
        let lineage = (cluster, now.generation);
        if self.database.as_ref().is_some_and(|database| database.lineage() != lineage) {
            self.close(path, true);
        }
        let database = match &mut self.database {
            Some(database) => database,
            None => self.database.insert(Box::new(Database::open(path, lineage)?)),
        };
        let earlier = self.state.take();
        if now.version.0 < earlier.as_ref().map_or(database.index(), |it| it.version.0) {
            return Ok(Pass::Waiting);
        }
        if earlier.as_ref().is_some_and(|it| it.version == now.version) && self.building == 0 {
            self.state = Some(now);
            return Ok(Pass::Unchanged);
        }
        let has_code = earlier.as_ref().is_some_and(|it| now.source.has_code_of(&*it.source));
        let schema = match has_code {
            true => self.versions.schema.clone(),
            false => Arc::new(Database::with_schema(now.source.declarations()).map_err(TableFault::other)?.1),
        };
        now.changed.take_if(|_| !has_code);
        let written = database.advance(earlier.as_ref(), &now, &schema)?;
        let building = database.building(&schema);
        let rooms = now.changed.take().filter(|_| building == self.building).and_then(|changed| {
            changed.into_iter().filter(|(_, is_changed)| *is_changed).map(|(room, _)| room).collect::<Option<Vec<_>>>()
        });
        let serial = self.versions.serial + 1;
        let earlier_at = &self.versions.changed_at;
        let is_changed = |nth: usize| rooms.is_none() || written.tables >> nth & 1 == 1;
        let changed_at = (0..schema.tables.len()).map(|nth| if is_changed(nth) { serial } else { earlier_at[nth] });
        self.versions = Arc::new(Versions { changed_at: changed_at.collect(), schema, serial });
        if (rooms.is_none() || written.tables != 0) && !bugs::is(Bug::SelectKeepsResult) {
            self.results = Results::default();
        }
        if self.deltas.len() == DELTAS_MAX {
            self.deltas.pop_front();
        }
        self.deltas.push_back(Delta { rooms, values: written.values });
        self.state = Some(now);
        self.building = building;
        Ok(if building == 0 { Pass::Written } else { Pass::Building })
    }

    /// Closes the database. With `deletes`, also removes its files.
    pub(super) fn close(&mut self, path: Option<&Path>, deletes: bool) {
        self.database = None;
        self.state = None;
        self.results = Results::default();
        path.into_iter().filter(|_| deletes).for_each(crate::tables::sqlite::delete);
    }

    /// Returns the rooms that have changed after the pass `serial`, unless anything may have, and the values in changed rows.
    pub(super) fn changes_since(&self, serial: u64) -> (Option<Vec<RoomName>>, BTreeSet<u32>) {
        let missed = usize::try_from(self.versions.serial - serial).unwrap_or(usize::MAX);
        let Some(start) = self.deltas.len().checked_sub(missed) else { return (None, BTreeSet::new()) };
        let rooms = self.deltas.range(start..).map(|delta| delta.rooms.as_deref()).collect::<Option<Vec<_>>>();
        (rooms.map(|rooms| rooms.concat()), self.deltas.range(start..).flat_map(|it| &it.values).copied().collect())
    }

    /// Fails if one of `tables` is being built.
    pub(super) fn check_built(&self, tables: TableSet) -> Result<(), TableNotBuilt> {
        match positions(tables & self.building).next().filter(|_| !bugs::is(Bug::HalfBuiltTableAnswers)) {
            Some(nth) => Err(TableNotBuilt { table: self.versions.schema.tables[nth].name.clone() }),
            None => Ok(()),
        }
    }

    /// Runs the SQL of a select. `source` is the hash of the user's address, or 0. `path` is the file of the tables.
    pub(super) fn select(
        &mut self,
        request: SelectRequest<'_>,
        source: u64,
        path: Option<&Path>,
    ) -> Result<Selected, TableFault> {
        let schema = self.versions.schema.clone();
        let (select, run) = SelectRun::of(&schema, request)?;
        self.check_built(run.statement.tables).map_err(TableFault::behind)?;
        // Only the changes of its own room make a page forget a shared result.
        let is_shared = !select.sees_all_rooms && run.statement.parameters.iter().all(|name| name != "caller");
        let key = Results::key_of(&run);
        if let Some(json) = self.results.by_run.get(&key) {
            return Ok(Selected { json: json.clone(), is_shared });
        }

        let payer = Payer::of(request.caller, source);
        let begun = Instant::now();
        self.overruns.admit(&run.statement, &payer, begun)?;
        let (result, abandoned) = self.run(&run, path);
        select.runs.fetch_add(1, Ordering::Relaxed);
        select.micros.fetch_add(begun.elapsed().as_micros() as u64, Ordering::Relaxed);
        if result.as_ref().is_err_and(|fault| fault.kind == TableFaultKind::Overrun) {
            let took = abandoned.unwrap_or_else(|| Arc::new(begun.elapsed().into()));
            self.overruns.add(&run.statement, payer, begun, took);
        }

        let json = result?;
        self.results.insert(key, json.clone());
        Ok(Selected { json, is_shared })
    }

    /// Returns the JSON of a run's rows. If the run was abandoned, it also returns the cell for the run's duration.
    fn run(&mut self, run: &SelectRun, path: Option<&Path>) -> (Result<String, TableFault>, Option<Took>) {
        let Some(database) = self.database.take() else { return (Err(TableFault::behind(BEHIND)), None) };
        // Waking another thread takes about as long as a simple select. Tables in memory have no second connection.
        let Some(path) = path.filter(|_| run.statement.has_long_steps && process::has_threads()) else {
            return (self.database.insert(database).select(run), None);
        };
        let lineage = database.lineage();
        let index = database.index();
        let run = run.clone();
        match self.runner.run(database, move |database| database.select(&run)) {
            SelectOutcome::Ended(database, result) => {
                self.database = Some(database);
                (result, None)
            }
            SelectOutcome::Abandoned(took) => {
                match Database::open(Some(path), lineage) {
                    Ok(reopened) if reopened.index() == index => self.database = Some(Box::new(reopened)),
                    // The next pass finds out what has happened to the file.
                    _ => self.close(None, false),
                }
                (Err(TableFault::overrun(SELECT_TIME)), Some(took))
            }
        }
    }
}
