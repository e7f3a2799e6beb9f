//! Collects the lookups that the virtual tables of a connection report while a witness runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use conflux_core::bugs::{self, Bug};

use crate::tables::bounds::{ScanOrder, ScanPosition};
use crate::tables::reads::{ColumnSet, Equality, LookupId, Lookups};
use crate::tables::schema::Statement;

/// A witness gives up after this many steps from one row to the next.
const STEPS_MAX: usize = 20_000;

/// The reason why a witness gives up. No user sees it, because the result comes from the plain statement.
#[derive(Debug, thiserror::Error)]
pub(super) enum WitnessEnd {
    #[error("this table is internal: read the declared table")]
    NotRecording,
    #[error("the run has read more than {STEPS_MAX} rows")]
    TooManyRows,
    #[error("the run compares a column of text with a number")]
    MixedTypes,
}

impl From<WitnessEnd> for rusqlite::Error {
    fn from(end: WitnessEnd) -> rusqlite::Error {
        rusqlite::Error::ModuleError(end.to_string())
    }
}

#[derive(Default)]
pub(super) struct Recorder {
    /// The statement whose witness runs.
    statement: Option<Arc<Statement>>,
    lookups: Lookups,
    steps: usize,
    /// For each table, the columns that the compiled statements have named.
    compiled: BTreeMap<String, ColumnSet>,
    /// For each table, the columns that the compiled statements have compared with a constant by `=`.
    compared_with_constants: BTreeMap<String, ColumnSet>,
}

impl Recorder {
    pub(super) fn begin(&mut self, statement: Arc<Statement>) {
        *self = Recorder { statement: Some(statement), ..Recorder::default() };
    }

    pub(super) fn end(&mut self) -> Lookups {
        std::mem::take(self).lookups
    }

    pub(super) fn note_step(&mut self) -> Result<(), WitnessEnd> {
        self.steps += 1;
        if self.has_too_many_steps() { Err(WitnessEnd::TooManyRows) } else { Ok(()) }
    }

    pub(super) fn has_too_many_steps(&self) -> bool {
        self.steps > STEPS_MAX
    }

    /// Returns the id of the lookup, unless it cannot influence the result.
    pub(super) fn note_lookup(
        &mut self,
        table: &str,
        equalities: &[Equality<'_>],
        columns: ColumnSet,
        order: Option<ScanOrder>,
    ) -> Result<Option<LookupId>, WitnessEnd> {
        let statement = self.statement.as_ref().ok_or(WitnessEnd::NotRecording)?;
        // The plain statement does not open a table that cannot influence its result.
        let Some(table) = statement.use_of(table) else { return Ok(None) };
        Ok(Some(self.lookups.add(table.nth, equalities, columns | table.indexed, order)))
    }

    /// Records a step of a lookup that has an order.
    pub(super) fn note_position(&mut self, lookup: LookupId, position: ScanPosition) {
        self.lookups.reach(lookup, position);
    }

    /// Records a search in a room, or in all rooms. A row's rank depends on no other row, so it has read nothing else.
    pub(super) fn note_search(&mut self, table: &str, room: Option<&str>) {
        let table = self.statement.as_ref().and_then(|statement| statement.use_of(table));
        if let Some(table) = table.filter(|_| !bugs::is(Bug::SearchRecordsNothing)) {
            self.lookups.add_rows_of(table.nth, room, table.searched);
        }
    }

    pub(super) fn is_recording(&self) -> bool {
        self.statement.is_some()
    }

    pub(super) fn note_compiled(&mut self, table: &str, columns: ColumnSet) {
        *self.compiled.entry(table.to_owned()).or_default() |= columns;
    }

    pub(super) fn note_constant(&mut self, table: &str, column: usize) {
        *self.compared_with_constants.entry(table.to_owned()).or_default() |= 1 << column;
    }

    pub(super) fn take_compared_with_constants(&mut self) -> BTreeMap<String, ColumnSet> {
        std::mem::take(&mut self.compared_with_constants)
    }

    /// Returns the columns that the statements have named which were compiled since the last call.
    pub(super) fn take_compiled(&mut self) -> BTreeMap<String, ColumnSet> {
        std::mem::take(&mut self.compiled)
    }
}
