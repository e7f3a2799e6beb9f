//! The database together with the state whose rows it has. The writer and the selects take turns in holding it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use conflux_core::bugs::{self, Bug};
use conflux_core::reason::BEHIND;
use conflux_core::{Caller, RoomName, VIEW_BYTES_MAX};
use serde_json::Value;
use tokio::time::Instant;

use crate::tables::moment::{Capture, Versions};
use crate::tables::results::Fault;
use crate::tables::schema::{Prepared, Statement, TableSet, positions};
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

/// The changes of one pass.
struct Delta {
    /// `None` if anything may have changed.
    rooms: Option<Vec<RoomName>>,
    values: BTreeSet<u32>,
}

#[derive(Default)]
struct Results {
    /// The key has the statement's address, the room if it matters, and the parameters.
    by_run: BTreeMap<(usize, String), String>,
    bytes: usize,
}

#[derive(Default)]
pub(super) struct Copy {
    pub(super) database: Option<Database>,
    /// The state whose rows the database has. It is `None` before the first pass, and after a failure.
    pub(super) state: Option<Capture>,
    pub(super) versions: Arc<Versions>,
    /// The tables that are being built.
    pub(super) building: TableSet,
    /// The latest passes, up to that of `versions`.
    deltas: VecDeque<Delta>,
    results: RefCell<Results>,
}

impl Copy {
    /// Brings the rows to the state `now`. After an error, [`close`](Self::close) must be called.
    pub(super) fn advance(&mut self, path: Option<&Path>, cluster: u64, mut now: Capture) -> Result<Pass, Fault> {
        let lineage = (cluster, now.generation);
        if self.database.as_ref().is_some_and(|database| !database.has_lineage(lineage)) {
            self.close(path, true);
        }
        let database = match &mut self.database {
            Some(database) => database,
            None => self.database.insert(Database::open(path, lineage)?),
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
            false => Arc::new(Database::with_schema(now.source.declarations())?.1),
        };
        now.changed.take_if(|_| !has_code);
        let written = database.advance(earlier.as_ref(), &now, &schema)?;
        let building = database.building(&schema);
        let rooms = now.changed.take().filter(|_| building == self.building).and_then(|changed| {
            changed.into_iter().filter(|(_, is_changed)| *is_changed).map(|(room, _)| room).collect::<Option<Vec<_>>>()
        });
        let (serial, earlier_at) = (self.versions.serial + 1, &self.versions.changed_at);
        let is_changed = |nth: usize| rooms.is_none() || written.tables >> nth & 1 == 1;
        let changed_at = (0..schema.tables.len()).map(|nth| if is_changed(nth) { serial } else { earlier_at[nth] });
        self.versions = Arc::new(Versions { changed_at: changed_at.collect(), schema, serial });
        if (rooms.is_none() || written.tables != 0) && !bugs::is(Bug::SelectKeepsResult) {
            self.results.take();
        }
        if self.deltas.len() == DELTAS_MAX {
            self.deltas.pop_front();
        }
        self.deltas.push_back(Delta { rooms, values: written.values });
        (self.state, self.building) = (Some(now), building);
        Ok(if building == 0 { Pass::Written } else { Pass::Building })
    }

    /// Closes the database. With `deletes`, also removes its files.
    pub(super) fn close(&mut self, path: Option<&Path>, deletes: bool) {
        (self.database, self.state) = (None, None);
        self.results.take();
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
    pub(super) fn check_built(&self, tables: TableSet) -> Result<(), String> {
        match positions(tables & self.building).next().filter(|_| !bugs::is(Bug::HalfBuiltTableAnswers)) {
            Some(nth) => Err(format!("{BEHIND}: the table {} is being built", self.versions.schema.tables[nth].name)),
            None => Ok(()),
        }
    }

    /// Runs the SQL of a select, and returns the JSON of its rows. `params` is the JSON that its function has returned.
    pub(super) fn select(
        &self,
        (room, name): (Option<&RoomName>, &str),
        caller: &Caller,
        params: &str,
    ) -> Result<(String, bool), Fault> {
        let select = self.versions.schema.select(room, name);
        let (select, database) = select.zip(self.database.as_ref()).ok_or_else(|| BEHIND.to_owned())?;
        let params = conflux_core::plain_json::from_str(params).map_err(|error| error.to_string())?;
        let statement = statement_of(select, &params)?;
        self.check_built(statement.tables)?;
        let values = bind(statement, room, caller, &params)?;
        // Only the changes of its own room make a page forget a shared result.
        let is_shared = !select.sees_all_rooms && statement.parameters.iter().all(|name| name != "caller");
        let searched_from = room.filter(|_| statement.searches);
        let key = (std::ptr::from_ref(statement).addr(), format!("{searched_from:?}{}", Value::from(&*values)));
        if let Some(json) = self.results.borrow().by_run.get(&key) {
            return Ok((json.clone(), is_shared));
        }
        let begun = Instant::now();
        let json = database.select(statement, &values, (room, select.sees_all_rooms));
        select.runs.fetch_add(1, Ordering::Relaxed);
        select.micros.fetch_add(begun.elapsed().as_micros() as u64, Ordering::Relaxed);
        let (json, mut results) = (json?, self.results.borrow_mut());
        if results.bytes > RESULT_BYTES_MAX {
            *results = Results::default();
        }
        results.bytes += key.1.len() + json.len() + 128;
        results.by_run.insert(key, json.clone());
        Ok((json, is_shared))
    }
}

/// Returns the statement that the parameters choose.
pub(super) fn statement_of<'a>(select: &'a Prepared, params: &Value) -> Result<&'a Statement, String> {
    if !params.is_object() && !params.is_null() {
        return Err(format!("`params` must return an object with the parameters of the SQL, not {params}"));
    }
    let chosen = select.statements.iter().find(|(name, _)| name.is_empty() || params["statement"] == **name);
    chosen.map(|(_, statement)| statement).ok_or_else(|| {
        let names = Vec::from_iter(select.statements.iter().map(|(name, _)| &**name)).join(", ");
        format!("`params` returned {} as `statement`; the statements are {names}", params["statement"])
    })
}

/// Returns the value of each parameter of a statement.
pub(super) fn bind(
    statement: &Statement,
    room: Option<&RoomName>,
    caller: &Caller,
    params: &Value,
) -> Result<Vec<Value>, String> {
    if let Some(name) = ["caller", "room"].into_iter().find(|name| params.get(name).is_some()) {
        return Err(format!("`params` must not return `{name}`, because the node binds :{name}: choose another name"));
    }
    let value = |name: &String| match &**name {
        "caller" => Ok(caller.id().into()),
        "room" => Ok(room.map_or("", |room| room).into()),
        _ => {
            params.get(name).cloned().ok_or_else(|| format!("`params` returned no `{name}`: return null for no value"))
        }
    };
    statement.parameters.iter().map(value).collect()
}
