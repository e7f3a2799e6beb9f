//! Checks the declarations of a container, and prepares the statements of its selects.

use std::collections::BTreeSet;
use std::sync::Arc;

use conflux_core::bugs::{self, Bug};
use conflux_core::{Select, Table};

use crate::tables::declaration_error::DeclarationError;
use crate::tables::parameters::ParameterError;
use crate::tables::results::TableFault;
use crate::tables::schema::{
    Prepared, SELECT_TIME, Schema, Statement, TABLES_MAX, TableSet, check_table, positions, set_of,
};
use crate::tables::source::Declarations;
use crate::tables::sqlite::confine::{RoomRowsAccess, all_rows, confined, has_with_clause};
use crate::tables::sqlite::confined_plans::RoomAccesses;
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::dates;
use crate::tables::sqlite::decoy::{Decoy, stand_in};
use crate::tables::sqlite::planning::with_declared_names;
use crate::tables::sqlite::program::{OpenedTable, SqlProgram};
use crate::tables::sqlite::recording::{PlainStatement, PreparedWitness};
use crate::tables::sqlite::search::{LISTING_PLAN, QUERY_FUNCTIONS, SEARCHING_PLAN, SearchOutsideScope, WORDS_IN_ALL};

/// The functions whose results differ between runs or between nodes, whatever their arguments are.
const UNSTABLE: [&str; 8] = [
    "changes",
    "current_date",
    "current_time",
    "current_timestamp",
    "last_insert_rowid",
    "random",
    "randomblob",
    "total_changes",
];

/// A statement that only reads.
pub(super) struct Compiled<'a> {
    pub(super) statement: rusqlite::Statement<'a>,
    /// The names of the functions that it calls, in lower case.
    functions: BTreeSet<String>,
}

impl Compiled<'_> {
    /// Returns the names of the parameters, without their colons.
    pub(super) fn parameters(&self) -> Result<Vec<String>, ParameterError> {
        let name = |nth| {
            let name = self.statement.parameter_name(nth).unwrap_or("?");
            let bare = name.strip_prefix(':').map(str::to_owned);
            bare.ok_or_else(|| ParameterError::WithoutColon { written: name.to_owned() })
        };
        (1..=self.statement.parameter_count()).map(name).collect()
    }
}

impl Database {
    /// Checks declarations, and returns empty tables in memory together with their schema.
    pub(in crate::tables) fn with_schema(declarations: Declarations) -> Result<(Database, Schema), DeclarationError> {
        let Declarations { tables, selects, clash, has_rooms } = declarations;
        if let Some(name) = clash {
            return Err(DeclarationError::ViewAndSelect { name });
        }
        let (tables, stamps) = tables.into_iter().unzip();
        let mut schema = Schema { tables, stamps, ..Schema::default() };
        check_tables(&schema.tables, has_rooms)?;

        let mut database = Database::open(None, (0, 0))?;
        database.lay_out(&schema, |_, _| false)?;
        let all_selects = || selects.iter().map(|(_, _, select)| &**select);
        let plans = if has_rooms { database.confined_plans(&schema, all_selects()) } else { Vec::new() };
        schema.coarse = database.coarse_columns(&schema, all_selects(), has_rooms);
        let accesses = database.keep_plans(&mut schema, &plans)?;
        let decoy = Decoy::new(&schema.tables)?;
        for (kind, name, select) in selects {
            let subject = match &kind {
                Some(kind) => format!("the select {name:?} of the kind {kind:?}"),
                None => format!("the select {name:?}"),
            };
            let prepared = database.prepare_select(&mut schema, &decoy, &accesses, &select, subject)?;
            schema.selects.entry(kind.unwrap_or_default()).or_default().insert((*name).into(), prepared);
        }
        Ok((database, schema))
    }

    /// Compiles a statement, and fails unless it only reads.
    pub(super) fn compile(&self, sql: &str) -> Result<Compiled<'_>, TableFault> {
        let (statement, functions) = self.guard.restricted(|| self.connection.prepare(sql));
        let is_refusal = |error: &rusqlite::Error| {
            ["not authorized", "cannot modify"].iter().any(|start| error.to_string().starts_with(start))
        };
        match statement {
            Ok(statement) if statement.column_count() > 0 && statement.readonly() => {
                Ok(Compiled { statement, functions })
            }
            Err(error) if !is_refusal(&error) => Err(with_line(error, sql)),
            _ => Err("the SQL must be a `select`. To change the rooms, perform a mutation".to_owned().into()),
        }
    }

    /// Returns the declared tables that a program reads, directly or through their search tables.
    pub(super) fn tables_read_by(&self, program: &SqlProgram, schema: &Schema) -> Result<TableSet, TableFault> {
        let opened = program.opened();
        let has_virtual = opened.iter().any(|it| matches!(it, OpenedTable::Virtual { .. }));
        let mut trees = self.connection.prepare("select rootpage from sqlite_schema where tbl_name = '_' || ?")?;
        let mut tables = 0;
        for (nth, Table { name, searched, .. }) in schema.tables.iter().enumerate() {
            let own = trees.query_map([name], |row| Ok(OpenedTable::Stored { schema: 0, root_page: row.get(0)? }))?;
            let mut own = own.collect::<Result<BTreeSet<_>, _>>()?;
            if has_virtual && !searched.is_empty() {
                own.extend(SqlProgram::of(&self.connection, &format!(r#"select 1 from "{name}_text""#))?.opened());
            }
            tables |= TableSet::from(!own.is_disjoint(&opened)) << nth;
        }
        Ok(tables)
    }

    /// Checks the statements of a select, and adds the warnings about them to the schema.
    fn prepare_select(
        &self,
        schema: &mut Schema,
        decoy: &Decoy,
        accesses: &RoomAccesses,
        select: &Select,
        subject: String,
    ) -> Result<Prepared, DeclarationError> {
        if select.statements.is_empty() {
            return Err(DeclarationError::NoStatement { subject });
        }
        let mut statements = Vec::new();
        for (name, sql) in &select.statements {
            let subject =
                if name.is_empty() { subject.clone() } else { format!("the statement {name:?} of {subject}") };
            let access = accesses.get(&**sql).copied().unwrap_or(RoomRowsAccess::Indexed);
            let statement = self.prepare_statement(schema, decoy, select, sql, access, &subject);
            let statement =
                statement.map_err(|source| DeclarationError::Statement { subject: subject.clone(), source })?;
            if let Some(table) = statement.scanned.as_ref().filter(|_| !select.scans) {
                schema.warnings.push(format!(
                    "{subject} reads the whole table {table}, and fails once that takes {SELECT_TIME:?}: add an index, or \
                     `scans: true`. Its plan is: {}",
                    statement.plan_in_one_line()
                ));
            }
            statements.push((name.clone(), Arc::new(statement)));
        }
        Ok(Prepared::new(select, statements))
    }

    fn prepare_statement(
        &self,
        schema: &Schema,
        decoy: &Decoy,
        select: &Select,
        written: &str,
        access: RoomRowsAccess,
        subject: &str,
    ) -> Result<Statement, TableFault> {
        // The SQL is compiled as it was written first, so that an error names a line that the author recognizes.
        let Compiled { statement, functions } = self.compile(written)?;
        let mut names = BTreeSet::new();
        if let Some(name) = statement.column_names().find(|name| !names.insert(*name)) {
            return Err(format!("two columns of the result are named {name:?}: rename one with `as`").into());
        }
        if let Some(name) = UNSTABLE.iter().find(|name| functions.contains(**name)) {
            let advice = "pass the value as a parameter";
            return Err(format!("{name}() could have another result on the same state: {advice}").into());
        }
        if !select.sees_all_rooms && functions.contains(WORDS_IN_ALL) {
            return Err(TableFault::other(SearchOutsideScope));
        }

        let visible = if select.sees_all_rooms { 0 } else { self.tables_not_redefined(written, schema) };
        let sql = confined(written, schema, visible, all_rows, access);
        let parameters = self.compile(&sql)?.parameters().map_err(TableFault::other)?;
        // The decoy gets the same rewrite, so a mistake in the rewrite can refuse a statement, but cannot let one escape.
        let is_confined = || decoy.admits(&confined(written, schema, visible, stand_in, access));
        if !select.sees_all_rooms && !bugs::is(Bug::SelectSkipsDecoy) && !is_confined() {
            let advice = "read only the declared tables, by their plain names, or declare `rooms: 'all'`";
            return Err(format!("the SQL would see other rooms: {advice}").into());
        }

        let program = SqlProgram::of(&self.connection, &sql)?;
        for literal in program.literals().iter().filter(|literal| dates::FUNCTIONS.contains(&literal.function)) {
            dates::check_argument(literal.function, literal.position, literal.text.as_bytes())
                .map_err(TableFault::other)?;
        }
        let plan = self.plan_of(&sql)?;
        let has_query = QUERY_FUNCTIONS.iter().any(|name| functions.contains(*name));
        if !has_query && plan.iter().any(|step| step.ends_with(SEARCHING_PLAN)) {
            let example = "from issues_text(words(:text, :room))";
            return Err(format!("a search must get its text from words(), as in: {example}").into());
        }

        let tables = self.tables_read_by(&program, schema)?;
        let access = if select.sees_all_rooms { RoomRowsAccess::Unconfined } else { access };
        let plain = PlainStatement { written, program: &program, parameters: &parameters, tables, access };
        let PreparedWitness { sql_of_witness, has_fixed_lookup, stops_at_limit, uses } =
            self.prepare_witness(schema, &plain)?;
        Ok(Statement {
            subject: subject.to_owned(),
            sql_on_copy: (visible != 0).then(|| confined(written, schema, visible, all_rows, RoomRowsAccess::Copied)),
            sql,
            sql_of_witness,
            has_fixed_lookup,
            stops_at_limit,
            parameters,
            tables,
            uses,
            scanned: plan.iter().find_map(|step| scanned_table(step, select)).map(str::to_owned),
            plan: plan.iter().map(|step| with_declared_names(step, &schema.tables)).collect(),
            has_long_steps: program.has_long_steps(),
            has_overrun: false.into(),
        })
    }

    /// Returns all tables except those whose names the statement's own `with` clause defines, and thereby hides.
    pub(super) fn tables_not_redefined(&self, sql: &str, schema: &Schema) -> TableSet {
        let all = set_of(0..schema.tables.len());
        if !has_with_clause(sql) {
            return all;
        }
        let is_redefined = |nth: usize| {
            let compiled = self.connection.prepare(&confined(sql, schema, 1 << nth, all_rows, RoomRowsAccess::Indexed));
            compiled.is_err_and(|error| error.to_string().starts_with("duplicate WITH table name"))
        };
        set_of(positions(all).filter(|nth| !is_redefined(*nth)))
    }
}

fn check_tables(tables: &[Table], has_rooms: bool) -> Result<(), DeclarationError> {
    if tables.len() > TABLES_MAX {
        return Err(DeclarationError::TooManyTables { count: tables.len() });
    }
    for (nth, table) in tables.iter().enumerate() {
        let name = &table.name;
        check_table(table, has_rooms).map_err(|source| DeclarationError::Table { name: name.clone(), source })?;
        if tables[..nth].iter().any(|other| other.name.eq_ignore_ascii_case(name)) {
            return Err(DeclarationError::DuplicateTable { name: name.clone() });
        }
    }
    Ok(())
}

/// Returns the table that a step of a select's plan reads whole.
fn scanned_table<'a>(step: &'a str, select: &Select) -> Option<&'a str> {
    let rest = step.trim_start().strip_prefix("SCAN ")?;
    if step.ends_with(LISTING_PLAN) {
        return rest.split(' ').next().filter(|_| select.sees_all_rooms);
    }
    let name = rest.strip_prefix("main.").unwrap_or(rest).strip_prefix('_')?;
    // More words name an index. A statement that follows an index usually stops at its limit.
    Some(name).filter(|name| !name.contains(' '))
}

/// Adds the line of the SQL to an error from compiling it.
fn with_line(error: rusqlite::Error, sql: &str) -> TableFault {
    let offset = match &error {
        rusqlite::Error::SqlInputError { offset, .. } => usize::try_from(*offset).ok(),
        rusqlite::Error::MultipleStatement => return "the SQL has several statements: give only one".to_owned().into(),
        _ => None,
    };
    let fault = TableFault::from(error);
    let offset = offset.or_else(|| sql.find(fault.message.split_once(": ")?.1));
    let Some(before) = offset.and_then(|offset| sql.get(..offset)) else { return fault };
    let nth = before.matches('\n').count();
    let line = sql.lines().nth(nth).unwrap_or_default().trim();
    TableFault { message: format!("{}, in line {} of the SQL: {line}", fault.message, nth + 1), ..fault }
}
