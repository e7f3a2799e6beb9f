//! Runs the SQL of selects and of operators. It can only read.

use std::time::Duration;

use conflux_core::VIEW_BYTES_MAX;
use conflux_core::reason::VIEW_TOO_LARGE;
use rusqlite::params_from_iter;
use serde_json::{Map, Value};

use crate::tables::parameters::check_lists;
use crate::tables::results::{BEHIND, TableFault, TableFaultKind};
use crate::tables::run::SelectRun;
use crate::tables::schema::{Integers, SELECT_TIME, Schema, TableSet, positions};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::program::SqlProgram;
use crate::tables::sqlite::scope::Scope;
use crate::tables::sqlite::{memory, values};

/// The approximate limit on the size of an operator's result.
const RESULT_BYTES_MAX: usize = 64 << 20;

/// The limit on the memory that SQLite takes for an operator's statement. Large sorts continue in temporary files.
const STATEMENT_BYTES_MAX: usize = 128 << 20;

/// A number or a short text counts as this much, which bounds the memory of a result with many cells.
const CELL_BYTES_MIN: usize = 16;

/// The rows of a statement exceed their limit.
#[derive(Debug, thiserror::Error)]
enum ResultTooLarge {
    /// A select has the limit of a view.
    #[error("the select has more than {VIEW_BYTES_MAX} bytes: {VIEW_TOO_LARGE}")]
    Select,
    /// An operator's statement has the limit [`RESULT_BYTES_MAX`].
    #[error("the result exceeds {limit_mib} MiB: add a limit, or query the file of `conflux sql --output`")]
    Operator { limit_mib: usize },
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the statement needs more than {} MiB of memory: let it build fewer or shorter texts, or query the file of `conflux sql --output`",
    STATEMENT_BYTES_MAX >> 20
)]
struct TooMuchMemory;

impl Database {
    /// Interrupts the statements of `work` after `time`, or when the node closes.
    pub(super) fn within<R>(
        &self,
        time: Duration,
        work: impl FnOnce() -> Result<R, TableFault>,
    ) -> Result<R, TableFault> {
        let (result, has_interrupted) = self.guard.within(time, work);
        // An SQL function that runs a statement of its own reports an interruption as a plain error.
        result.map_err(|fault| match fault.kind {
            TableFaultKind::Overrun => TableFault::overrun("the SQL", time),
            _ if has_interrupted => TableFault::overrun("the SQL", time),
            _ => fault,
        })
    }

    /// Runs a statement of a select, and returns the JSON of its rows.
    pub(in crate::tables) fn select(&self, run: &SelectRun) -> Result<String, TableFault> {
        self.scope.begin(run.scope());
        let work = || match (self.rows_as_json(&run.statement.sql, run), &run.statement.sql_on_copy) {
            // The cause may be a row of another room, which must not influence the result.
            (Err(TableFault { kind: TableFaultKind::Sql, .. }), Some(sql_on_copy)) => {
                self.rows_as_json(sql_on_copy, run)
            }
            (result, _) => result,
        };
        // A table such as `pragma_page_count` compiles its pragma only when it is read.
        let (result, _) = self.guard.restricted(|| self.within(SELECT_TIME, work));
        result.map_err(|fault| match fault.kind {
            TableFaultKind::Overrun => TableFault::overrun(&run.statement.subject, SELECT_TIME),
            _ => fault,
        })
    }

    pub(super) fn rows_as_json(&self, sql: &str, run: &SelectRun) -> Result<String, TableFault> {
        let mut statement = self.connection.prepare_cached(sql)?;
        let keys = Vec::from_iter(statement.column_names().map(|name| format!("{}:", Value::from(name))));
        let mut json = vec![b'['];
        each_row(&mut statement, &run.parameters, run.integers, |row| {
            json.extend_from_slice(if json.len() == 1 { b"{" } else { b",{" });
            for (key, (value, _)) in keys.iter().zip(row) {
                json.extend_from_slice(key.as_bytes());
                serde_json::to_writer(&mut json, &value).expect("JSON can be written to memory");
                json.push(b',');
                if json.len() > VIEW_BYTES_MAX {
                    return Err(ResultTooLarge::Select);
                }
            }
            json.pop();
            json.push(b'}');
            Ok(())
        })?;
        json.push(b']');
        Ok(String::from_utf8(json).expect("JSON is UTF-8"))
    }

    /// Runs an operator's statement, and returns the names of its columns and its rows. It fails if the statement reads one
    /// of the tables that are `building`.
    pub(in crate::tables) fn sql(
        &self,
        schema: &Schema,
        building: TableSet,
        sql: &str,
        given: &Map<String, Value>,
        time: Duration,
    ) -> Result<(Vec<String>, Vec<Vec<Value>>), TableFault> {
        let mut compiled = self.compile(sql)?;
        // A statement that starts with `explain` has no program of its own, and reads no rows.
        if building != 0
            && let Ok(program) = SqlProgram::of(&self.connection, sql)
            && let Some(nth) = positions(self.tables_read_by(&program, schema)? & building).next()
        {
            let name = &schema.tables[nth].name;
            return Err(TableFault::behind(format!(
                "{BEHIND}: the table {name} is being built, as `conflux status` shows"
            )));
        }

        let names = compiled.parameters().map_err(TableFault::other)?;
        if let Some(name) = given.keys().find(|name| !names.contains(name)) {
            return Err(format!("the SQL has no parameter :{name}").into());
        }
        let value =
            |name: &String| given.get(name).cloned().ok_or_else(|| format!("the parameter :{name} has no value"));
        let parameters = names.iter().map(value).collect::<Result<Vec<_>, _>>()?;
        check_lists(sql, &names, &parameters).map_err(TableFault::other)?;

        let columns = compiled.statement.column_names().map(str::to_owned).collect();
        let mut rows = Vec::new();
        let mut bytes = 0;
        let add_row = |row: &mut Cells<'_>| {
            let mut values = Vec::with_capacity(row.size_hint().0);
            for (value, text_bytes) in row {
                bytes += text_bytes.max(CELL_BYTES_MIN);
                if bytes > RESULT_BYTES_MAX {
                    return Err(ResultTooLarge::Operator { limit_mib: RESULT_BYTES_MAX >> 20 });
                }
                values.push(value);
            }
            rows.push(values);
            Ok(())
        };
        self.scope.begin(Scope::Operator);
        let run = || each_row(&mut compiled.statement, &parameters, schema.integers(), add_row);
        self.within(time, || {
            memory::limited(STATEMENT_BYTES_MAX, run).map_err(|_| TableFault::limit(TooMuchMemory))?
        })?;
        Ok((columns, rows))
    }
}

/// The values of a row, each with the size of its text.
type Cells<'a> = dyn Iterator<Item = (Value, usize)> + 'a;

/// Estimates the size of a text in JSON, where a control character takes up to six bytes.
fn json_bytes(text: &[u8]) -> usize {
    let is_escaped = |byte: &&u8| byte.is_ascii_control() && !byte.is_ascii_whitespace();
    text.len() + 5 * text.iter().filter(is_escaped).count()
}

/// Runs a statement, and visits its rows.
fn each_row(
    statement: &mut rusqlite::Statement<'_>,
    parameters: &[Value],
    integers: Integers,
    mut visit: impl FnMut(&mut Cells<'_>) -> Result<(), ResultTooLarge>,
) -> Result<(), TableFault> {
    let types = Vec::from_iter(statement.columns().map(|column| column.decl_type().map(str::to_owned)));
    let mut rows = statement.query(params_from_iter(parameters.iter().map(values::parameter)))?;
    while let Some(row) = rows.next()? {
        let mut cells = types.iter().enumerate().map(|(nth, declared)| {
            let value = row.get_ref_unwrap(nth);
            (values::result(value, declared.as_deref(), integers), value.as_bytes().map_or(0, json_bytes))
        });
        visit(&mut cells).map_err(TableFault::limit)?;
    }
    Ok(())
}
