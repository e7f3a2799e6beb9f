//! Tables in memory, outside a node: for checking declarations, and for running selects on any state.

use conflux_core::runtime::{Liveness, Reader};
use conflux_core::{Caller, Container, Digest, Payload, RoomName, Users, ViewError};
use serde_json::Value;

use crate::tables::results::TableFault;
use crate::tables::run::{SelectRequest, SelectRun};
use crate::tables::schema::Schema;
use crate::tables::shared::OPERATOR_TIME;
use crate::tables::source::{Declarations, rooms_in, rows_of_room};
use crate::tables::sqlite::Database;

/// Checks the tables and selects of a container, and returns warnings about slow selects.
///
/// # Errors
/// The error names the declaration, and the line of its SQL.
pub fn check<C: Container>(container: &C) -> Result<Vec<String>, String> {
    let declarations = Declarations::of(container);
    if declarations.tables.is_empty() && declarations.selects.is_empty() {
        return Ok(Vec::new());
    }
    let (_, schema) = Database::with_schema(declarations).map_err(|error| error.to_string())?;
    Ok(schema.warnings)
}

/// The tables of one state at a time, all of whose rooms are awake.
pub struct Scratch {
    database: Database,
    schema: Schema,
    /// The state whose rows the database has. If it has only the rows of one room, that room follows.
    contents: Option<(Digest, Option<RoomName>)>,
    /// Whether a select of one room runs without the rows of the other rooms.
    isolates_rooms: bool,
}

impl Scratch {
    /// Creates empty tables.
    ///
    /// # Errors
    /// Fails as [`check`] does.
    pub fn new<C: Container>(container: &C) -> Result<Scratch, String> {
        let (database, schema) =
            Database::with_schema(Declarations::of(container)).map_err(|error| error.to_string())?;
        Ok(Scratch { database, schema, contents: None, isolates_rooms: false })
    }

    /// Makes each select of one room run on tables that have only the rows of that room. If a node's result differs from
    /// that one, the other rooms have influenced it.
    #[must_use]
    pub fn isolating_rooms(self) -> Scratch {
        Scratch { isolates_rooms: true, ..self }
    }

    fn fill<C: Container>(
        &mut self,
        container: &C,
        state: &C::State,
        only: Option<&RoomName>,
    ) -> Result<(), TableFault> {
        let contents = state.digest().ok().map(|digest| (digest, only.cloned()));
        if contents.is_some() && contents == self.contents {
            return Ok(());
        }
        self.contents = None;
        let mut all = Vec::new();
        for room in rooms_in(container, state).into_iter().filter(|room| only.is_none() || room.as_ref() == only) {
            all.extend(rows_of_room(container, &self.schema, None, state, room).map_err(TableFault::other)?);
        }
        self.database.fill(&self.schema, all)?;
        self.contents = contents;
        Ok(())
    }

    /// Runs an operator's statement on a fresh build of the tables of `state`, and returns its rows.
    ///
    /// # Errors
    /// Fails if the statement does, or if the rows cannot be found.
    pub fn sql<C: Container>(&mut self, container: &C, state: &C::State, sql: &str) -> Result<Vec<Vec<Value>>, String> {
        self.fill(container, state, None)?;
        let (_, rows) = self.database.sql(&self.schema, 0, sql, &Default::default(), OPERATOR_TIME)?;
        Ok(rows)
    }

    /// Runs a select on a fresh build of the tables of `state`, and returns its JSON.
    ///
    /// # Errors
    /// Fails if the select rejects or fails.
    pub fn select<C: Container>(
        &mut self,
        (container, users, state): (&C, &Users<C::State, C::Method>, &C::State),
        (room, name): (Option<&RoomName>, &str),
        caller: &Caller,
        arguments: &[Value],
    ) -> Result<String, ViewError> {
        let params = users.run_live(room, (Reader::Select, name), state, caller, arguments, Liveness::Once).value?;
        let request = SelectRequest { room, name, caller, params: &params.json() };
        let (_, run) = SelectRun::of(&self.schema, request).map_err(|error| ViewError::failed(error.to_string()))?;
        let only = room.filter(|_| self.isolates_rooms && run.only_room.is_some());
        self.fill(container, state, only).map_err(ViewError::failed)?;
        self.database.select(&run).map_err(|fault| ViewError::failed(fault.message))
    }
}
