//! Gives SQLite's planner the same inputs on every node, and describes its plans.
//!
//! The inputs are the statistics and the order of the indexes. Both follow from the code alone. Statistics of the real rows
//! would differ between nodes, and would let one tenant change the plans of another.

use std::collections::{BTreeMap, BTreeSet};

use conflux_core::{ColumnType, Select, Table};

use crate::tables::reads::ColumnSet;
use crate::tables::schema::Schema;
use crate::tables::sqlite::confine::{RoomRowsAccess, confined};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::estimates::{COARSE_ROWS, TABLE_ROWS};
use crate::tables::sqlite::layout::{column_set, index_name, stored_columns, unique_index_name};
use crate::tables::sqlite::recording_table::recording_name;

/// Each further coarse column of an index divides the rows by this.
const COARSE_DIVISOR: usize = 3;

/// The set that has only the column `room`.
const ROOM: ColumnSet = 1;

/// A row of `sqlite_stat1`.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct IndexStatistics {
    table: String,
    index: String,
    estimates: String,
}

/// Returns the rows that share the values of an index's first column, of its first two, and so on. Returns `None` if the first
/// column is not coarse.
fn rows_per_prefix(table: &Table, coarse: ColumnSet, columns: &[String]) -> Option<Vec<usize>> {
    let is_coarse = |column: &&String| column_set(table, [column.as_str()].into_iter()) & coarse != 0;
    let leading = columns.iter().take_while(is_coarse).count();
    if leading == 0 {
        return None;
    }
    let mut rows = Vec::new();
    let mut coarse_rows = COARSE_ROWS;
    for nth in 0..columns.len() {
        // These are SQLite's own estimates, so a lookup by any other column keeps its cost.
        let usual_rows = 10 - nth.min(5);
        rows.push(if nth < leading { coarse_rows.max(usual_rows) } else { usual_rows });
        coarse_rows /= COARSE_DIVISOR;
    }
    Some(rows)
}

/// Returns the statistics of a table's indexes that begin with a coarse column.
fn statistics_of(table: &Table, coarse: ColumnSet) -> Vec<IndexStatistics> {
    let statistics = |index: String, rows: Vec<usize>| {
        let rows = String::from_iter(rows.iter().map(|count| format!(" {count}")));
        // A skip-scan relies on the number of different values, which is only a guess here.
        let estimates = format!("{TABLE_ROWS}{rows} noskipscan");
        IndexStatistics { table: format!("_{}", table.name), index, estimates }
    };
    let mut all = Vec::new();
    if let Some(mut rows) = rows_per_prefix(table, coarse, &stored_columns(table, &[])) {
        rows[table.keys.len()] = 1;
        all.push(statistics(unique_index_name(table), rows));
    }
    for columns in &table.indexes {
        if let Some(rows) = rows_per_prefix(table, coarse, &stored_columns(table, columns)) {
            all.push(statistics(index_name(table, columns), rows));
        }
    }
    all
}

/// Returns a step of a plan with the names that the author of the tables knows.
pub(super) fn with_declared_names(step: &str, tables: &[Table]) -> String {
    let declared = |word: &str| {
        if let Some(table) = tables.iter().find(|table| word == unique_index_name(table)) {
            return format!("{}({})", table.name, stored_columns(table, &[]).join(", "));
        }
        let name = word.strip_prefix("main.").unwrap_or(word);
        name.strip_prefix('_').unwrap_or(name).to_owned()
    };
    Vec::from_iter(step.split(' ').map(declared)).join(" ")
}

impl Database {
    /// Returns the lines of `explain query plan`. A step is indented below the step to which it belongs.
    pub(super) fn plan_of(&self, sql: &str) -> rusqlite::Result<Vec<String>> {
        let mut explanation = self.connection.prepare(&format!("explain query plan {sql}"))?;
        let mut steps = explanation.raw_query();
        let mut depths = BTreeMap::<i64, usize>::new();
        let mut lines = Vec::new();
        while let Some(step) = steps.next()? {
            let parent: i64 = step.get("parent")?;
            let detail: String = step.get("detail")?;
            let depth = depths.get(&parent).map_or(0, |depth| depth + 1);
            depths.insert(step.get("id")?, depth);
            lines.push(format!("{}{detail}", "  ".repeat(depth)));
        }
        Ok(lines)
    }

    /// Returns the *coarse* columns of each table, in which many rows are expected to share a value. These are the booleans, and
    /// the columns that a select over all rooms compares with a constant.
    /// `room` is coarse only in a container without rooms, in which every select counts.
    pub(super) fn coarse_columns<'a>(
        &self,
        schema: &Schema,
        selects: impl Iterator<Item = &'a Select>,
        has_rooms: bool,
    ) -> Vec<ColumnSet> {
        let recording = |table: &str| format!("main.{}", recording_name(table));
        let selects = selects.filter(|select| select.sees_all_rooms || !has_rooms);
        for (_, written) in selects.flat_map(|select| &select.statements) {
            // The check of the select reports a statement that does not compile.
            if self.compile(written).is_ok() {
                let visible = self.tables_not_redefined(written, schema);
                // The recording tables note the constants while SQLite plans the statement.
                let _ = self.compile(&confined(written, schema, visible, recording, RoomRowsAccess::Unconfined));
            }
        }
        let compared = self.scope.recorder().take_compared_with_constants();
        let of_table = |table: &Table| {
            let booleans = table.fields.iter().filter(|(_, column_type)| *column_type == ColumnType::Boolean);
            let booleans = column_set(table, booleans.map(|(name, _)| name.as_str()));
            let coarse = booleans | compared.get(&table.name).copied().unwrap_or(0);
            if has_rooms { coarse & !ROOM } else { coarse | ROOM }
        };
        schema.tables.iter().map(of_table).collect()
    }

    /// Makes the statistics and the order of the indexes those of `schema`, without reading a row.
    ///
    /// The transaction must not have written to a search index yet. FTS5 buffers its writes, and this connects to it again.
    pub(super) fn set_planner_inputs(&self, schema: &Schema) -> rusqlite::Result<()> {
        let mut has_changed = self.set_statistics(schema)?;
        for table in &schema.tables {
            has_changed |= self.order_indexes(table)?;
        }
        if has_changed {
            // The connection reads the schema again, and then plans exactly as a new connection does.
            self.connection.execute_batch("pragma writable_schema = reset")?;
        }
        Ok(())
    }

    /// Returns whether the statistics have changed.
    fn set_statistics(&self, schema: &Schema) -> rusqlite::Result<bool> {
        let tables = schema.tables.iter().zip(&schema.coarse);
        let wanted = BTreeSet::from_iter(tables.flat_map(|(table, coarse)| statistics_of(table, *coarse)));
        if self.statistics()? == wanted {
            return Ok(false);
        }
        // Only `analyze` can create the table of statistics.
        self.connection.execute_batch("analyze sqlite_schema; delete from sqlite_stat1")?;
        for IndexStatistics { table, index, estimates } in &wanted {
            self.connection.execute("insert into sqlite_stat1 values (?, ?, ?)", [table, index, estimates])?;
        }
        Ok(true)
    }

    fn statistics(&self) -> rusqlite::Result<BTreeSet<IndexStatistics>> {
        if !self.connection.prepare("select 1 from sqlite_schema where name = 'sqlite_stat1'")?.exists([])? {
            return Ok(BTreeSet::new());
        }
        let mut statement = self.connection.prepare("select tbl, coalesce(idx, ''), stat from sqlite_stat1")?;
        let rows = statement.query_map([], |row| {
            Ok(IndexStatistics { table: row.get(0)?, index: row.get(1)?, estimates: row.get(2)? })
        })?;
        rows.collect()
    }

    /// Lists a table's indexes in their declared order, and returns whether that has changed.
    ///
    /// Of two equally good indexes, SQLite takes the later one in `sqlite_schema`. That order would otherwise depend on the deploys
    /// that a file has seen. Creating the indexes again would make the selects wait.
    fn order_indexes(&self, table: &Table) -> rusqlite::Result<bool> {
        let mut declared = Vec::new();
        for index in table.indexes.iter().map(|columns| index_name(table, columns)) {
            if !declared.contains(&index) {
                declared.push(index);
            }
        }
        if self.indexes_of(table)? == declared {
            return Ok(false);
        }
        self.connection.execute_batch("pragma writable_schema = on")?;
        let move_to_end = "update sqlite_schema set rowid = (select max(rowid) + 1 from sqlite_schema) where name = ?";
        for index in &declared {
            self.connection.execute(move_to_end, [index])?;
        }
        Ok(true)
    }
}
