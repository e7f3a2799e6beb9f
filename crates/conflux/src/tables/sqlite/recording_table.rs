//! The virtual table `_NAME reads`, through which a [witness](super::recording) sees a table.
//!
//! It passes SQLite's conditions and order on to an inner statement on the stored table, and reports each lookup to the
//! [recorder](super::recorder). SQLite tests the conditions again on each row. A scan that is ordered by numbers also reports
//! how far it has got.

#![expect(unsafe_code, reason = "SQLite calls a virtual table through raw pointers")]

use std::borrow::Cow;
use std::ffi::{CStr, CString, c_int};
use std::mem::ManuallyDrop;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::bugs::{self, Bug};
use rusqlite::types::{Value as SqlValue, ValueRef};
use rusqlite::vtab::{
    Context, CreateVTab, DistinctMode, Filters, IndexConstraintOp, IndexInfo, Module, VTab, VTabConnection, VTabCursor,
    VTabKind,
};
use rusqlite::{CachedStatement, Connection, Error, Result, ffi};

use crate::tables::bounds::{ScanOrder, ScanPosition};
use crate::tables::cell::Cell;
use crate::tables::reads::{ColumnSet, Equality, LookupId};
use crate::tables::sqlite::estimates::in_large_room;
use crate::tables::sqlite::recorder::WitnessEnd;
use crate::tables::sqlite::scope::SharedScope;
use crate::tables::sqlite::values::{NAME_COLLATION, cell};

/// The number of inner statements that each table keeps compiled.
const CACHED_STATEMENTS: usize = 128;

/// SQLite's planner charges about this much for one row. It reports only the cost of a plan, and not the number of rows.
const COST_OF_ROW: f64 = 20.0;

pub(super) fn register(connection: &Connection, scope: SharedScope) -> Result<()> {
    const MODULE: Module<RecordingTable> = Module::read_only_module();
    connection.create_module("recording", &MODULE, Some(scope))
}

/// Returns the quoted name of a table's recording table.
pub(super) fn recording_name(table: &str) -> String {
    format!(r#""_{table} reads""#)
}

/// Returns the statement that creates the recording table of a table whose columns have these definitions.
pub(super) fn create_recording_sql(table: &str, definitions: &str) -> String {
    format!(r#"create virtual table {} using recording("{table}", {definitions})"#, recording_name(table))
}

struct RecordedColumn {
    /// The name as SQL writes it.
    name: String,
    is_text: bool,
}

/// A condition of an inner statement. Its parameter is an argument of `filter`.
#[derive(PartialEq, Eq)]
struct InnerCondition {
    column: usize,
    /// Whether it holds only for the rows with the very value of the parameter.
    is_equality: bool,
}

/// One way to read the stored table.
#[derive(PartialEq, Eq)]
struct InnerPlan {
    /// Returns the number of a row, and then the `used` columns.
    sql: String,
    conditions: Vec<InnerCondition>,
    used: ColumnSet,
    /// The first term of the statement's order, if a read can have a bound in it. Its column is one of `used`.
    order: Option<ScanOrder>,
}

impl InnerPlan {
    /// Returns the place of a used column in a row of the statement.
    fn place_of(&self, column: usize) -> usize {
        1 + (self.used & ((1 << column) - 1)).count_ones() as usize
    }
}

#[repr(C)]
struct RecordingTable {
    base: ffi::sqlite3_vtab,
    connection: Connection,
    scope: SharedScope,
    table: String,
    columns: Vec<RecordedColumn>,
    /// The plans that SQLite has considered. `idx_num` is a position in this list.
    plans: Mutex<Vec<Arc<InnerPlan>>>,
}

// SAFETY: All other fields are `Send`. `base` points only to memory of the connection, which changes threads with it.
unsafe impl Send for RecordingTable {}

/// Returns the SQL of an operator that an index can serve.
fn operator_sql(operator: &IndexConstraintOp) -> Option<&'static str> {
    Some(match operator {
        IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_EQ => "=",
        // The argument for `is null` is null.
        IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_IS | IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_ISNULL => "is",
        IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_GT => ">",
        IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_GE => ">=",
        IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_LT => "<",
        IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_LE => "<=",
        _ => return None,
    })
}

impl RecordingTable {
    fn plans(&self) -> MutexGuard<'_, Vec<Arc<InnerPlan>>> {
        self.plans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the columns that the statement uses. SQLite's last bit stands for all further columns.
    fn used_columns(&self, info: &IndexInfo) -> ColumnSet {
        let is_used = |column: &usize| info.col_used() >> (*column).min(63) & 1 == 1;
        (0..self.columns.len()).filter(is_used).fold(0, |used, column| used | 1 << column)
    }

    /// Asks for the values of the usable conditions, and returns those conditions with their SQL.
    fn take_conditions(&self, info: &mut IndexInfo) -> Result<(Vec<InnerCondition>, String)> {
        let usable = info.constraints().enumerate().filter(|(_, it)| it.is_usable()).filter_map(|(nth, it)| {
            Some((nth, usize::try_from(it.column()).ok()?, operator_sql(&it.operator())?, it.operator()))
        });
        let mut usable = Vec::from_iter(usable);
        usable.sort_by_key(|(_, column, ..)| *column);

        let mut conditions = Vec::new();
        let mut sql = String::from("true");
        for (argument, (nth, column, operator, kind)) in (1..).zip(usable) {
            info.constraint_usage(nth).set_argv_index(argument);
            let mut condition = format!("{} {operator} ?", self.columns[column].name);
            if operator == "=" && info.rhs_value(nth)?.is_some() {
                self.scope.recorder().note_constant(&self.table, column);
            }
            let mut is_bytewise = true;
            // No collation concerns null, and only the column's own collation lets SQLite use an index.
            if kind != IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_ISNULL {
                let collation = info.collation(nth)?.to_ascii_lowercase();
                is_bytewise = ["binary", NAME_COLLATION].contains(&&*collation) || bugs::is(Bug::ReadIgnoresCollation);
                condition += &format!(" collate {collation}");
            }
            // `RoomRowsAccess::RecordedInLargeRoom` writes `room is :room`.
            if column == 0 && kind == IndexConstraintOp::SQLITE_INDEX_CONSTRAINT_IS {
                condition = in_large_room(&condition);
            }
            sql += &format!(" and {condition}");
            conditions.push(InnerCondition { column, is_equality: ["=", "is"].contains(&operator) && is_bytewise });
        }
        Ok((conditions, sql))
    }

    /// Returns the clause for the order that SQLite would like, if it has any.
    fn order_sql(&self, info: &IndexInfo) -> Option<String> {
        let terms = info.order_bys().map(|term| {
            let column = &self.columns[usize::try_from(term.column()).ok()?];
            Some(format!("{} {}", column.name, if term.is_order_by_desc() { "desc" } else { "asc" }))
        });
        let terms = terms.collect::<Option<Vec<_>>>()?;
        (!terms.is_empty()).then(|| format!(" order by {}", terms.join(", ")))
    }

    /// Returns whether an ordered statement returns its first rows before it has read all. `info` has asked for that order.
    fn streams(&self, sql: &str, info: &IndexInfo) -> Result<bool> {
        let mut plan = self.connection.prepare(&format!("explain query plan {sql}"))?;
        let steps: Vec<String> = plan.raw_query().mapped(|step| step.get(3)).collect::<Result<_>>()?;
        Ok(match steps.as_slice() {
            [_] => true,
            // This sort holds only the rows that tie in the first terms. The wording affects only speed here.
            [_, sort] => sort.starts_with("USE TEMP B-TREE FOR LAST") && info.distinct() == DistinctMode::Ordered,
            _ => false,
        })
    }

    /// Returns the first term of the order that SQLite would like, if a read can have a bound in it.
    fn scan_order(&self, info: &IndexInfo, used: ColumnSet) -> Option<ScanOrder> {
        let term = info.order_bys().next()?;
        let column = usize::try_from(term.column()).ok()?;
        // In the other modes, the plain statement may visit the rows in any order that keeps equal ones together.
        let is_ordered = info.distinct() == DistinctMode::Ordered;
        let has_numbers = used >> column & 1 == 1 && !self.columns[column].is_text;
        (is_ordered && has_numbers).then_some(ScanOrder { column, is_descending: term.is_order_by_desc() })
    }

    /// Returns the cost of each step in the plan of a statement.
    fn costs_of(&self, sql: &str) -> Result<Vec<f64>> {
        let mut plan = self.connection.prepare(&format!("explain query plan {sql}"))?;
        // SQLite does not document this column. It is ten times the binary logarithm of the cost, and affects only speed here.
        plan.raw_query().mapped(|step| Ok((step.get::<_, f64>(2)? / 10.0).exp2())).collect()
    }

    /// Returns the value that a row must have to equal an argument, or `None` if only SQLite knows it.
    fn wanted_cell<'a>(&self, column: usize, argument: ValueRef<'a>) -> Option<Cell<'a>> {
        match argument {
            // SQLite converts a text that looks like a number, if it compares it with a column of numbers.
            ValueRef::Text(text) if !self.columns[column].is_text && !bugs::is(Bug::ReadIgnoresTypes) => {
                let integer = str::from_utf8(text).ok().and_then(|text| text.parse::<i64>().ok());
                match integer {
                    Some(integer) => Some(cell(ValueRef::Integer(integer))),
                    None if text.iter().any(u8::is_ascii_digit) => None,
                    None => Some(cell(argument)),
                }
            }
            argument => Some(cell(argument)),
        }
    }

    /// Returns the equalities of a lookup, sorted by their columns.
    fn equalities<'a>(&self, plan: &InnerPlan, arguments: &'a Filters<'_>) -> Result<Vec<Equality<'a>>, WitnessEnd> {
        let mut equalities = Vec::new();
        for (InnerCondition { column, is_equality }, argument) in plan.conditions.iter().zip(arguments.iter()) {
            // Which side is converted depends on where the number comes from, and a virtual table does not learn that.
            let is_number = matches!(argument, ValueRef::Integer(_) | ValueRef::Real(_));
            if is_number && self.columns[*column].is_text && !bugs::is(Bug::ReadIgnoresTypes) {
                return Err(WitnessEnd::MixedTypes);
            }
            if *is_equality && let Some(wanted) = self.wanted_cell(*column, argument) {
                equalities.push((*column, wanted));
            }
        }
        equalities.dedup_by_key(|(column, _)| *column);
        Ok(equalities)
    }
}

// SAFETY: The struct has the C layout, and starts with `sqlite3_vtab`.
unsafe impl VTab for RecordingTable {
    type Aux = SharedScope;
    type Cursor<'a> = RecordingCursor<'a>;

    /// `arguments` are those that [`create_recording_sql`] has written.
    fn connect(
        database: &mut VTabConnection,
        scope: Option<&SharedScope>,
        _module: &str,
        _schema: &str,
        name: &str,
        arguments: &[&str],
    ) -> Result<(Cow<'static, CStr>, RecordingTable)> {
        let malformed = || Error::ModuleError(format!("the recording table {name} has malformed arguments"));
        let (table, definitions) = arguments.split_first().ok_or_else(malformed)?;
        let columns = definitions.iter().map(|definition| {
            let (name, declared) = definition.split_once(' ').ok_or_else(malformed)?;
            Ok(RecordedColumn { name: name.into(), is_text: declared.contains("TEXT") })
        });

        // SAFETY: The handle outlives the connection that borrows it, because this table owns that connection, and SQLite
        // drops a virtual table before it closes the handle. SQLite lets a virtual table run statements that read its own database.
        let connection = unsafe { Connection::from_handle(database.handle()) }?;
        connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
        let recording_table = RecordingTable {
            base: ffi::sqlite3_vtab::default(),
            connection,
            scope: scope.expect("the module is registered with its scope").clone(),
            table: table.trim_matches('"').into(),
            columns: columns.collect::<Result<_>>()?,
            plans: Mutex::default(),
        };
        let declaration = format!("create table x({})", definitions.join(", "));
        Ok((CString::new(declaration).map_err(|_| malformed())?.into(), recording_table))
    }

    /// Lets SQLite's own planner choose the index for the inner statement, and reports the cost of that plan.
    fn best_index(&self, info: &mut IndexInfo) -> Result<bool> {
        let used = self.used_columns(info);
        self.scope.recorder().note_compiled(&self.table, used);
        let (conditions, filter) = self.take_conditions(info)?;
        let columns = self.columns.iter().enumerate().filter(|(nth, _)| used >> nth & 1 == 1);
        let columns = String::from_iter(columns.flat_map(|(_, column)| [", ", &column.name]));
        let mut sql = format!(r#"select _row{columns} from "_{}" where {filter}"#, self.table);
        let mut order = None;
        if let Some(clause) = self.order_sql(info)
            && self.streams(&format!("{sql}{clause}"), info)?
        {
            sql += &clause;
            info.set_order_by_consumed(true);
            order = self.scan_order(info, used);
        }
        let cost = self.costs_of(&sql)?.first().copied().unwrap_or(1.0);
        info.set_estimated_cost(cost);
        info.set_estimated_rows((cost / COST_OF_ROW).max(1.0) as i64);

        let plan = InnerPlan { sql, conditions, used, order };
        let mut plans = self.plans();
        let position = plans.iter().position(|known| **known == plan).unwrap_or(plans.len());
        if position == plans.len() {
            plans.push(Arc::new(plan));
        }
        info.set_idx_num(c_int::try_from(position).expect("the statements of a container have fewer plans"));
        Ok(true)
    }

    fn open(&self) -> Result<RecordingCursor<'_>> {
        Ok(RecordingCursor { base: ffi::sqlite3_vtab_cursor::default(), table: self, running: None, row: Vec::new() })
    }
}

impl CreateVTab for RecordingTable {
    const KIND: VTabKind = VTabKind::Default;
}

/// An inner statement that stays between two of its rows.
struct RunningPlan<'a> {
    plan: Arc<InnerPlan>,
    statement: CachedStatement<'a>,
    /// The lookup that the recorder has for this run of the statement.
    lookup: Option<LookupId>,
}

impl RunningPlan<'_> {
    /// Replaces `row` by the next row, or empties it after the last.
    fn step(&mut self, row: &mut Vec<SqlValue>) -> Result<()> {
        row.clear();
        // Dropping `Rows` would reset the statement. The next `raw_query` continues where this one has stopped.
        let mut rows = ManuallyDrop::new(self.statement.raw_query());
        if let Some(found) = rows.next()? {
            for nth in 0..=self.plan.used.count_ones() as usize {
                row.push(found.get(nth)?);
            }
        }
        Ok(())
    }
}

/// Resets the statement, which would otherwise keep its transaction open.
impl Drop for RunningPlan<'_> {
    fn drop(&mut self) {
        drop(self.statement.raw_query());
    }
}

#[repr(C)]
struct RecordingCursor<'a> {
    base: ffi::sqlite3_vtab_cursor,
    table: &'a RecordingTable,
    running: Option<RunningPlan<'a>>,
    /// The current row of the inner statement. It is empty after the last.
    row: Vec<SqlValue>,
}

impl RecordingCursor<'_> {
    /// Reports how far an ordered scan has got. It must follow each step, because SQLite does not announce which is the last.
    fn note_position(&self) {
        let Some(RunningPlan { plan, lookup: Some(lookup), .. }) = &self.running else { return };
        let Some(order) = plan.order else { return };
        let position = match self.row.get(plan.place_of(order.column)) {
            Some(value) => order.reached_at(cell(value.into())),
            None if bugs::is(Bug::ExhaustedScanHasBound) => return,
            None => ScanPosition::END,
        };
        self.table.scope.recorder().note_position(*lookup, position);
    }
}

// SAFETY: The struct has the C layout, and starts with `sqlite3_vtab_cursor`.
unsafe impl VTabCursor for RecordingCursor<'_> {
    fn filter(&mut self, position: c_int, _: Option<&CStr>, arguments: &Filters<'_>) -> Result<()> {
        let table = self.table;
        let plan = table.plans()[position as usize].clone();
        let equalities = table.equalities(&plan, arguments)?;
        // This returns the previous statement to the cache, from which it is usually taken again.
        self.running = None;
        let mut statement = table.connection.prepare_cached(&plan.sql)?;
        for (nth, argument) in (1..).zip(arguments.iter()) {
            statement.raw_bind_parameter(nth, argument)?;
        }
        let InnerPlan { used, order, .. } = *plan;
        let running = self.running.insert(RunningPlan { plan, statement, lookup: None });
        table.scope.recorder().note_step()?;
        running.step(&mut self.row)?;
        if self.row.is_empty() && bugs::is(Bug::EmptyLookupIsNoRead) {
            return Ok(());
        }
        running.lookup = table.scope.recorder().note_lookup(&table.table, &equalities, used, order)?;
        self.note_position();
        Ok(())
    }

    fn next(&mut self) -> Result<()> {
        self.table.scope.recorder().note_step()?;
        self.running.as_mut().expect("SQLite calls `filter` first").step(&mut self.row)?;
        self.note_position();
        Ok(())
    }

    fn eof(&self) -> bool {
        self.row.is_empty()
    }

    fn column(&self, context: &mut Context, column: c_int) -> Result<()> {
        let plan = &self.running.as_ref().expect("SQLite calls `filter` first").plan;
        if plan.used >> column & 1 == 0 {
            return Err(Error::ModuleError("SQLite has read a column that it has not announced".into()));
        }
        context.set_result(&self.row[plan.place_of(column as usize)])
    }

    fn rowid(&self) -> Result<i64> {
        Ok(ValueRef::from(&self.row[0]).as_i64()?)
    }
}
