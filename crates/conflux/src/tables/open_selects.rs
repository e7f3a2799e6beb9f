//! Keeps selects open outside a node, and compares the results that a page would keep with fresh runs.

use conflux_core::runtime::{Liveness, Reader};
use conflux_core::tables::Replacement;
use conflux_core::{Caller, Container, Failure, RoomName, ViewError};
use serde_json::Value;

use crate::tables::reads::{Hit, WrittenRows};
use crate::tables::results::TableFault;
use crate::tables::run::{RecordedRun, SelectRequest, SelectRun};
use crate::tables::schema::Schema;
use crate::tables::source::{Declarations, Room, rooms_in, rows_of_room};
use crate::tables::sqlite::Database;

/// A select that a user has opened.
#[derive(Clone, Debug, PartialEq, Eq)]
#[doc(hidden)]
pub struct OpenSelect {
    pub room: Option<RoomName>,
    pub name: String,
    pub caller: Caller,
    pub arguments: Vec<Value>,
}

/// A problem that a change has caused in the open select `name`.
#[derive(Debug, PartialEq, Eq)]
#[doc(hidden)]
pub enum SelectProblem {
    /// Its result has changed, although no change has hit its reads. An open page keeps one JSON, and a new page gets the other.
    Stale { name: String, kept: String, fresh: String },
    /// It had a result, and now fails.
    Failed { name: String, failure: Failure },
}

/// The rows of a select, and the run that has returned them.
type RecordedRows = (String, RecordedRun);

/// Tables in memory that follow a state whose rooms are all awake, with the selects that are open on them.
#[doc(hidden)]
pub struct OpenSelects {
    database: Database,
    schema: Schema,
    /// Each select with its result, unless it has rejected or failed.
    open: Vec<(OpenSelect, Option<RecordedRows>)>,
}

impl OpenSelects {
    /// Builds the tables of `state`.
    ///
    /// # Errors
    /// Fails if a declaration is wrong, or the rows cannot be found.
    pub fn new<C: Container>(container: &C, state: &C::State) -> Result<OpenSelects, String> {
        let (database, schema) =
            Database::with_schema(Declarations::of(container)).map_err(|error| error.to_string())?;
        let tables = OpenSelects { database, schema, open: Vec::new() };
        tables.write(container, None, state, rooms_in(container, state))?;
        Ok(tables)
    }

    /// Returns the number of open selects.
    #[must_use]
    pub fn count(&self) -> usize {
        self.open.len()
    }

    /// Closes the select that was opened first.
    pub fn close_oldest(&mut self) {
        self.open.drain(..self.open.len().min(1));
    }

    /// Runs a select on the state that the tables have, and keeps it open.
    ///
    /// # Errors
    /// Fails if the select rejects or fails. It is open even then.
    pub fn open<C: Container>(&mut self, container: &C, state: &C::State, select: OpenSelect) -> Result<(), ViewError> {
        let (rows, result) = match self.run(container, state, &select) {
            Ok(rows) => (Some(rows), Ok(())),
            Err(error) => (None, Err(error)),
        };
        self.open.retain(|(known, _)| *known != select);
        self.open.push((select, rows));
        result
    }

    /// Takes the tables from the state `earlier` to `state`, which differs in the `changed` rooms. Returns the problems that
    /// this has caused.
    ///
    /// # Errors
    /// Fails if the rows cannot be found.
    pub fn advance<C: Container>(
        &mut self,
        container: &C,
        earlier: &C::State,
        state: &C::State,
        changed: Vec<Option<RoomName>>,
    ) -> Result<Vec<SelectProblem>, String> {
        let hits = self.write(container, Some(earlier), state, changed)?;
        let mut problems = Vec::new();
        for (select, kept) in std::mem::take(&mut self.open) {
            let name = select.name.clone();
            let rows = match (kept, self.run(container, state, &select)) {
                (Some((kept, run)), Ok((fresh, fresh_run))) if run.key == fresh_run.key && !run.is_hit_by(&hits) => {
                    if kept != fresh {
                        problems.push(SelectProblem::Stale { name, kept, fresh: fresh.clone() });
                    }
                    Some((fresh, run))
                }
                (Some((_, run)), Ok((fresh, fresh_run))) if run.key == fresh_run.key && run.is_final => {
                    Some((fresh, run))
                }
                (Some(_), Err(ViewError::Failed(failure))) => {
                    problems.push(SelectProblem::Failed { name, failure });
                    None
                }
                (_, fresh) => fresh.ok(),
            };
            self.open.push((select, rows));
        }
        Ok(problems)
    }

    fn write<C: Container>(
        &self,
        container: &C,
        earlier: Option<&C::State>,
        state: &C::State,
        rooms: Vec<Room>,
    ) -> Result<Vec<Hit>, TableFault> {
        let mut written = WrittenRows::default();
        for room in rooms {
            let exists = container.rooms().zip(room.as_ref()).is_none_or(|(rooms, room)| rooms.contains(state, room));
            let found = if exists {
                rows_of_room(container, &self.schema, earlier, state, room).map_err(TableFault::other)?
            } else {
                (0..self.schema.tables.len()).map(|nth| (room.clone(), nth, vec![Replacement::default()])).collect()
            };
            self.database.write(&self.schema, found, &mut written)?;
        }
        Ok(written.into_hits())
    }

    fn run<C: Container>(
        &self,
        container: &C,
        state: &C::State,
        select: &OpenSelect,
    ) -> Result<RecordedRows, ViewError> {
        let OpenSelect { room, name, caller, arguments } = select;
        let users = container.users();
        let stand_in = container.rooms().and_then(|_| users.stand_in(name));
        let room = room.as_ref().or(stand_in.as_ref());
        let params = users.run_live(room, (Reader::Select, name), state, caller, arguments, Liveness::Once).value?;
        let request = SelectRequest { room, name, caller, params: &params.json() };
        let (_, run) = SelectRun::of(&self.schema, request).map_err(|error| ViewError::failed(error.to_string()))?;
        let (json, witness) = self.database.select_with_witness(&run).map_err(ViewError::failed)?;
        Ok((json, run.recorded(witness, &self.schema)))
    }
}
