//! Tables in memory, outside a node: for checking declarations, and for running selects on any state.

use std::sync::Arc;

use conflux_core::runtime::{Liveness, Reader};
use conflux_core::{Caller, Container, Digest, Payload, RoomName, Users, ViewError};
use serde_json::Value;

use crate::tables::copy::{bind, statement_of};
use crate::tables::schema::Schema;
use crate::tables::shared::OPERATOR_TIME;
use crate::tables::source::{Declarations, rooms_in, rows_in};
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
    Ok(Database::with_schema(declarations)?.1.warnings)
}

/// The tables of one state at a time, all of whose rooms are awake.
pub struct Scratch {
    database: Database,
    schema: Arc<Schema>,
    /// The state whose rows the database has.
    digest: Option<Digest>,
}

impl Scratch {
    /// Creates empty tables.
    ///
    /// # Errors
    /// Fails as [`check`] does.
    pub fn new<C: Container>(container: &C) -> Result<Scratch, String> {
        let (database, schema) = Database::with_schema(Declarations::of(container))?;
        Ok(Scratch { database, schema: Arc::new(schema), digest: None })
    }

    fn fill<C: Container>(&mut self, container: &C, state: &C::State) -> Result<(), String> {
        let digest = state.digest().ok();
        if digest.is_some() && digest == self.digest {
            return Ok(());
        }
        self.digest = None;
        let mut all = Vec::new();
        for room in rooms_in(container, state) {
            let own = Vec::from_iter(crate::tables::schema::positions(self.schema.tables_of(room.as_ref())));
            let tables = Vec::from_iter(own.iter().map(|nth| &self.schema.tables[*nth]));
            let found = rows_in(container, (None, state), &[room], &tables)?;
            all.extend(found.into_iter().map(|(room, nth, rows)| (room, own[nth], rows)));
        }
        self.database.fill(&self.schema, all).map_err(|fault| fault.message)?;
        self.digest = digest;
        Ok(())
    }

    /// Runs an operator's statement on a fresh build of the tables of `state`, and returns its rows.
    ///
    /// # Errors
    /// Fails if the statement does, or if the rows cannot be found.
    pub fn sql<C: Container>(&mut self, container: &C, state: &C::State, sql: &str) -> Result<Vec<Vec<Value>>, String> {
        self.fill(container, state)?;
        let result = self.database.sql((&self.schema, 0), sql, &Default::default(), OPERATOR_TIME);
        result.map(|(_, rows)| rows).map_err(|fault| fault.message)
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
        self.fill(container, state).map_err(ViewError::failed)?;
        let select = self.schema.select(room, name).ok_or_else(|| ViewError::failed("it is not a select"))?;
        let run = || {
            let params = conflux_core::plain_json::from_str(&params.json()).map_err(|error| error.to_string())?;
            let statement = statement_of(select, &params)?;
            let values = bind(statement, room, caller, &params)?;
            self.database.select(statement, &values, (room, select.sees_all_rooms)).map_err(|fault| fault.message)
        };
        run().map_err(ViewError::failed)
    }
}
