//! Finds out which rows a run of a select has looked up.
//!
//! The result always comes from the plain statement. A second run, the *witness*, sees each table through a
//! [recording table](super::recording_table). If it returns the same rows, its lookups are the reads of the run.

use std::collections::BTreeMap;
use std::time::Duration;

use conflux_core::Table;
use conflux_core::bugs::{self, Bug};

use crate::base::stopwatch::StallStopwatch;
use crate::tables::reads::ColumnSet;
use crate::tables::results::{TableFault, TableFaultKind};
use crate::tables::run::{SelectRun, Witness};
use crate::tables::schema::{Schema, TableSet, TableUse, is_late, positions};
use crate::tables::sqlite::confine::{RoomRowsAccess, confined};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::layout::{column_set, index_name};
use crate::tables::sqlite::program::{OpenedTable, SqlProgram};
use crate::tables::sqlite::recording_table::recording_name;

/// A run that takes longer than this gets no witness, so that both together stay within the time limit of a select.
const WITNESSED_TIME_MAX: Duration = Duration::from_millis(20);

/// The time limit of a witness.
const WITNESS_TIME: Duration = Duration::from_millis(40);

/// A plain statement that has been checked.
pub(super) struct PlainStatement<'a> {
    /// The SQL as its author has written it.
    pub(super) written: &'a str,
    pub(super) program: &'a SqlProgram,
    pub(super) parameters: &'a [String],
    pub(super) tables: TableSet,
    pub(super) access: RoomRowsAccess,
}

/// The parts of a [`Statement`](crate::tables::schema::Statement) that concern its reads.
pub(super) struct PreparedWitness {
    pub(super) sql_of_witness: Option<String>,
    pub(super) has_fixed_lookup: bool,
    pub(super) stops_at_limit: bool,
    pub(super) uses: Vec<TableUse>,
}

/// Returns whether the SQL may be like `a in (select b collate nocase)`. SQLite tells a virtual table only the collation of `a`.
fn may_hide_collation(sql: &str) -> bool {
    let words = sql.split(|character: char| !character.is_alphanumeric() && character != '_');
    let has_word = |wanted: &str| words.clone().any(|word| word.eq_ignore_ascii_case(wanted));
    has_word("in") && (has_word("nocase") || has_word("rtrim"))
}

impl Database {
    /// Runs a statement of an open select. Returns the JSON of its rows, and what its witness has found.
    pub(in crate::tables) fn select_with_witness(&self, run: &SelectRun) -> Result<(String, Witness), TableFault> {
        let stopwatch = StallStopwatch::start();
        let json = self.select(run)?;
        let Some(sql) = &run.statement.sql_of_witness else { return Ok((json, Witness::Useless)) };
        if is_late(&stopwatch, WITNESSED_TIME_MAX) {
            return Ok((json, Witness::Skipped));
        }

        self.scope.begin(run.scope());
        self.scope.recorder().begin(run.statement.clone());
        let (again, _) = self.guard.restricted(|| self.within(WITNESS_TIME, || self.rows_as_json(sql, run)));
        let has_too_many_steps = self.scope.recorder().has_too_many_steps();
        let lookups = self.scope.recorder().end();
        let witness = match again {
            _ if bugs::is(Bug::FailedWitnessCounts) => Witness::Agrees(lookups),
            Ok(again) if again == json => Witness::Agrees(lookups),
            Err(fault) if has_too_many_steps || fault.kind == TableFaultKind::Overrun => Witness::GaveUp,
            _ => Witness::Useless,
        };
        Ok((json, witness))
    }

    pub(super) fn prepare_witness(
        &self,
        schema: &Schema,
        plain: &PlainStatement<'_>,
    ) -> Result<PreparedWitness, TableFault> {
        let access = match plain.access {
            RoomRowsAccess::IndexedInLargeRoom => RoomRowsAccess::RecordedInLargeRoom,
            access => access,
        };
        let visible = self.tables_not_redefined(plain.written, schema);
        let sql = confined(plain.written, schema, visible, |table| format!("main.{}", recording_name(table)), access);
        self.scope.recorder().take_compiled();
        let is_recorded = self.reads_only_virtual_tables(&sql, plain.parameters) && !may_hide_collation(plain.written);
        let compiled: BTreeMap<String, ColumnSet> = self.scope.recorder().take_compiled();

        let may_search = plain.program.opened().iter().any(|it| matches!(it, OpenedTable::Virtual { .. }));
        let mut uses = Vec::new();
        for nth in positions(plain.tables) {
            let table = &schema.tables[nth];
            let indexed = self.indexed_columns(table, plain.program)?;
            let searched = if may_search { column_set(table, table.searched.iter().map(String::as_str)) } else { 0 };
            let named = if is_recorded { compiled.get(&table.name).copied().unwrap_or(0) } else { ColumnSet::MAX };
            uses.push(TableUse { nth, name: table.name.clone(), indexed, searched, all: named | indexed | searched });
        }
        let program = is_recorded.then(|| SqlProgram::of(&self.connection, &sql)).transpose()?;
        let has_fixed_lookup = program.as_ref().is_some_and(SqlProgram::filters_once);
        let stops_at_limit = program.as_ref().is_some_and(SqlProgram::stops_at_limit);
        Ok(PreparedWitness { sql_of_witness: is_recorded.then_some(sql), has_fixed_lookup, stops_at_limit, uses })
    }

    /// Returns `false` if a statement bypasses the recording tables, as one over all rooms can with `main.issues`.
    fn reads_only_virtual_tables(&self, sql: &str, parameters: &[String]) -> bool {
        let Ok(compiled) = self.compile(sql) else { return false };
        let Ok(program) = SqlProgram::of(&self.connection, sql) else { return false };
        compiled.parameters().is_ok_and(|names| names == parameters)
            && program.opened().iter().all(|it| matches!(it, OpenedTable::Virtual { .. }))
    }

    /// Returns the columns of a table's indexes that a program opens. They decide the order of rows that the SQL leaves open.
    fn indexed_columns(&self, table: &Table, program: &SqlProgram) -> Result<ColumnSet, TableFault> {
        let opened = program.opened();
        let mut root_of = self.connection.prepare("select rootpage from sqlite_schema where name = ?")?;
        let mut indexed = 0;
        for columns in &table.indexes {
            let root_page = root_of.query_row([index_name(table, columns)], |row| row.get(0))?;
            if opened.contains(&OpenedTable::Stored { schema: 0, root_page }) && !bugs::is(Bug::ReadOmitsIndexColumns) {
                indexed |= column_set(table, columns.iter().map(|it| it.strip_suffix(" desc").unwrap_or(it)));
            }
        }
        Ok(indexed)
    }
}
