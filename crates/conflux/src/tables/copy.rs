//! The database together with the state whose rows it has. The writer and the selects take turns in holding it.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use conflux_core::bugs::{self, Bug};
use conflux_core::{RoomName, VIEW_BYTES_MAX};
use tokio::time::Instant;

use crate::base::process;
use crate::tables::moment::{Capture, Versions};
use crate::tables::overruns::{Overruns, Payer};
use crate::tables::reads::Hit;
use crate::tables::results::{BEHIND, TableFault, TableFaultKind};
use crate::tables::run::{EarlierRun, RecordedRun, RunKey, SelectLife, SelectRequest, SelectRun, Witness};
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

/// The changes of one or more passes.
#[derive(Default)]
pub(crate) struct TableChanges {
    /// The changed rooms. It is `None` if any part of the state may have changed.
    pub(crate) rooms: Option<Vec<RoomName>>,
    /// It is `None` if every run is outdated, as after a deploy, a snapshot or a build. `rooms` is then `None`, too.
    pub(crate) hits: Option<Vec<Hit>>,
}

/// The result of a select.
pub(crate) struct Selected {
    pub(crate) json: Result<String, TableFault>,
    /// Whether all users of the room would get these rows for the same parameters.
    pub(crate) is_shared: bool,
    /// The run of a select that stays open, unless it has failed before its SQL could run.
    pub(crate) run: Option<Arc<RecordedRun>>,
}

impl Selected {
    fn failed(fault: impl Into<TableFault>) -> Selected {
        Selected { json: Err(fault.into()), is_shared: false, run: None }
    }
}

/// The results of the runs since the last change of a row.
#[derive(Default)]
struct Results {
    by_run: BTreeMap<RunKey, (String, Option<Arc<RecordedRun>>)>,
    bytes: usize,
}

impl Results {
    fn insert(&mut self, key: RunKey, json: String, run: Option<Arc<RecordedRun>>) {
        if self.bytes > RESULT_BYTES_MAX {
            *self = Results::default();
        }
        self.bytes += json.len() + run.as_ref().map_or(0, |run| size_of_val(&*run.reads)) + 256;
        self.by_run.insert(key, (json, run));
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
    deltas: VecDeque<TableChanges>,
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
        // With other code, the changed rooms count only if they were listed across an upgrade.
        let is_upgraded = earlier.as_ref().is_some_and(|it| it.version.1 != now.version.1);
        now.changed.take_if(|_| !has_code && !is_upgraded);
        let written = database.advance(earlier.as_ref(), &now, &schema)?;
        let building = database.building(&schema);
        let changed = now.changed.take().filter(|_| has_code && building == self.building);
        if (changed.is_none() || written.has_any) && !bugs::is(Bug::SelectKeepsResult) {
            self.results = Results::default();
        }
        let changes = changed.map(|changed| TableChanges {
            rooms: changed.into_iter().filter(|(_, is_changed)| *is_changed).map(|(room, _)| room).collect(),
            hits: Some(written.into_hits()),
        });
        if self.deltas.len() == DELTAS_MAX {
            self.deltas.pop_front();
        }
        self.deltas.push_back(changes.unwrap_or_default());
        self.versions = Arc::new(Versions { schema, serial: self.versions.serial + 1 });
        self.state = Some(now);
        self.building = building;
        Ok(if building == 0 { Pass::Written } else { Pass::Building })
    }

    /// Empties a table, so that the next passes build it. After an error, [`close`](Self::close) must be called.
    pub(super) fn start_again(&mut self, table: &str) -> Result<(), TableFault> {
        let schema = self.versions.schema.clone();
        let Some(nth) = schema.tables.iter().position(|it| it.name == table) else { return Ok(()) };
        let (Some(database), Some(_)) = (&mut self.database, &self.state) else {
            return Err(TableFault::damage(format!("the table {table} is wrong, and cannot be emptied")));
        };
        database.start_again(&schema, 1 << nth)?;
        self.building |= 1 << nth;
        self.results = Results::default();
        // A reader that finds no record of a pass runs all its selects again.
        self.deltas.clear();
        self.versions = Arc::new(Versions { schema, serial: self.versions.serial + 1 });
        Ok(())
    }

    /// Closes the database. With `deletes`, also removes its files.
    pub(super) fn close(&mut self, path: Option<&Path>, deletes: bool) {
        self.database = None;
        self.state = None;
        self.results = Results::default();
        path.into_iter().filter(|_| deletes).for_each(crate::tables::sqlite::delete);
    }

    /// Returns the changes after the pass `serial`.
    pub(super) fn changes_since(&self, serial: u64) -> TableChanges {
        let missed = usize::try_from(self.versions.serial - serial).unwrap_or(usize::MAX);
        let Some(start) = self.deltas.len().checked_sub(missed) else { return TableChanges::default() };
        let rooms = self.deltas.range(start..).map(|delta| delta.rooms.as_deref()).collect::<Option<Vec<_>>>();
        let hits = self.deltas.range(start..).map(|delta| delta.hits.as_deref()).collect::<Option<Vec<_>>>();
        TableChanges { rooms: rooms.map(|rooms| rooms.concat()), hits: hits.map(|hits| hits.concat()) }
    }

    /// Fails if one of `tables` is being built.
    pub(super) fn check_built(&self, tables: TableSet) -> Result<(), TableNotBuilt> {
        match positions(tables & self.building).next().filter(|_| !bugs::is(Bug::HalfBuiltTableAnswers)) {
            Some(nth) => Err(TableNotBuilt { table: self.versions.schema.tables[nth].name.clone() }),
            None => Ok(()),
        }
    }

    /// Returns the rows of a select. `source` is the hash of the user's address, or 0. `path` is the file of the tables.
    pub(super) fn select(
        &mut self,
        request: SelectRequest<'_>,
        life: SelectLife<'_>,
        source: u64,
        path: Option<&Path>,
    ) -> Selected {
        let schema = self.versions.schema.clone();
        let (select, run) = match SelectRun::of(&schema, request) {
            Ok(found) => found,
            Err(error) => return Selected::failed(error),
        };
        if let Err(error) = self.check_built(run.statement.tables) {
            return Selected::failed(TableFault::behind(error));
        }
        // Only the changes of its own room make a page forget a shared result.
        let is_shared = !select.sees_all_rooms && run.statement.parameters.iter().all(|name| name != "caller");
        let key = run.key();
        let (is_open, earlier) = match life {
            SelectLife::Once => (false, None),
            SelectLife::Open(earlier) => (true, earlier.filter(|earlier| earlier.run.key == key)),
        };
        if let Some(EarlierRun { run, rows: Some(json) }) = earlier {
            return Selected { json: Ok(json.to_owned()), is_shared, run: Some(run.clone()) };
        }
        if let Some((json, run)) = self.results.by_run.get(&key).filter(|(_, run)| run.is_some() || !is_open) {
            return Selected { json: Ok(json.clone()), is_shared, run: run.clone() };
        }

        let payer = Payer::of(request.caller, source);
        let begun = Instant::now();
        if let Err(refusal) = self.overruns.admit(&run.statement, &payer, begun) {
            return Selected::failed(refusal);
        }
        let final_run = earlier.map(|it| it.run).filter(|run| run.is_final || bugs::is(Bug::FirstReadsStay));
        let backoff = earlier.map(|it| it.run.backoff).unwrap_or_default();
        let has_witness = is_open && final_run.is_none() && backoff.is_over();
        let (result, abandoned) = self.run(&run, has_witness, path);
        select.runs.fetch_add(1, Ordering::Relaxed);
        select.micros.fetch_add(begun.elapsed().as_micros() as u64, Ordering::Relaxed);
        if result.as_ref().is_err_and(|fault| fault.kind == TableFaultKind::Overrun) {
            let took = abandoned.unwrap_or_else(|| Arc::new(begun.elapsed().into()));
            self.overruns.add(&run.statement, payer, begun, took);
        }

        // A row may have caused a failure, so a failed run has reads, too.
        let (json, witness) = match result {
            Ok((json, witness)) => (Ok(json), witness),
            Err(fault) => (Err(fault), Witness::Skipped),
        };
        let recorded = match final_run {
            Some(run) if json.is_ok() => Some(run.clone()),
            _ => is_open.then(|| Arc::new(run.recorded_after(backoff, witness, &schema))),
        };
        if let Ok(json) = &json {
            self.results.insert(key, json.clone(), recorded.clone());
        }
        Selected { is_shared: is_shared && json.is_ok(), json, run: recorded }
    }

    /// Returns the JSON of a run's rows. If the run was abandoned, it also returns the cell for the run's duration.
    fn run(
        &mut self,
        run: &SelectRun,
        has_witness: bool,
        path: Option<&Path>,
    ) -> (Result<(String, Witness), TableFault>, Option<Took>) {
        let Some(database) = self.database.take() else { return (Err(TableFault::behind(BEHIND)), None) };
        let work = move |database: &Database, run: &SelectRun| match has_witness {
            true => database.select_with_witness(run),
            false => database.select(run).map(|json| (json, Witness::Skipped)),
        };
        // Waking another thread takes about as long as a simple select. Tables in memory have no second connection.
        let Some(path) = path.filter(|_| run.statement.has_long_steps && process::has_threads()) else {
            return (work(self.database.insert(database), run), None);
        };
        let lineage = database.lineage();
        let index = database.index();
        let moved_run = run.clone();
        match self.runner.run(database, move |database| work(database, &moved_run)) {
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
                (Err(TableFault::overrun(&run.statement.subject, SELECT_TIME)), Some(took))
            }
        }
    }
}
