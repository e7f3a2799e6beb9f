//! Checks and runs the SQL of selects and of operators. It can only read.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::Duration;

use conflux_core::reason::{BEHIND, STOPPED, VIEW_TOO_LARGE};
use conflux_core::{RoomName, Select, VIEW_BYTES_MAX};
use rusqlite::types::ValueRef;
use serde_json::{Map, Value};

use crate::tables::results::Fault;
use crate::tables::schema::{Prepared, Schema, Statement, TABLES_MAX, TableSet, check_table, positions};
use crate::tables::source::Declarations;
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::decoy::{Decoy, stand_in};
use crate::tables::sqlite::guard::Used;
use crate::tables::sqlite::values;

/// The time limit of one run of a select.
const SELECT_TIME: Duration = Duration::from_millis(100);

/// The approximate limit on the size of an operator's result.
const RESULT_BYTES_MAX: usize = 64 << 20;

/// The functions whose results differ between runs or between nodes. Those for dates accept `'now'`.
const UNSTABLE: [&str; 15] = [
    "changes",
    "current_date",
    "current_time",
    "current_timestamp",
    "date",
    "datetime",
    "julianday",
    "last_insert_rowid",
    "random",
    "randomblob",
    "strftime",
    "time",
    "timediff",
    "total_changes",
    "unixepoch",
];

impl Used {
    /// Returns the tables whose names, with one of these prefixes and suffixes, are used.
    fn among(&self, schema: &Schema, forms: &[(&str, &str)]) -> TableSet {
        let is_used = |name: &str| {
            forms.iter().any(|(start, end)| self.tables.contains(&format!("{start}{name}{end}").to_lowercase()))
        };
        schema.tables.iter().enumerate().filter(|(_, table)| is_used(&table.name)).map(|(nth, _)| 1 << nth).sum()
    }

    fn tables(&self, schema: &Schema) -> TableSet {
        self.among(schema, &[("", ""), ("_", ""), ("", "_text")])
    }
}

/// Adds the line of the SQL to an error from compiling it.
fn with_line(error: rusqlite::Error, sql: &str) -> Fault {
    let offset = match &error {
        rusqlite::Error::SqlInputError { offset, .. } => usize::try_from(*offset).ok(),
        rusqlite::Error::MultipleStatement => return "the SQL has several statements: give only one".to_owned().into(),
        _ => None,
    };
    let Fault { message, is_damage } = error.into();
    let offset = offset.or_else(|| sql.find(message.split_once(": ")?.1));
    let Some(before) = offset.and_then(|offset| sql.get(..offset)) else { return Fault { message, is_damage } };
    let nth = before.matches('\n').count();
    let line = sql.lines().nth(nth).unwrap_or_default().trim();
    Fault { message: format!("{message}, in line {} of the SQL: {line}", nth + 1), is_damage }
}

/// Returns the text after white space and comments.
fn skip_comments(mut sql: &str) -> &str {
    loop {
        sql = sql.trim_start();
        let end = if sql.starts_with("--") {
            "\n"
        } else if sql.starts_with("/*") {
            "*/"
        } else {
            return sql;
        };
        // The characters that open a comment cannot also close it, as in `/*/`.
        sql = sql[2..].split_once(end).map_or("", |(_, rest)| rest);
    }
}

/// Returns the text after a keyword at its start.
fn after_keyword<'a>(sql: &'a str, keyword: &str) -> Option<&'a str> {
    let (start, rest) = skip_comments(sql).split_at_checked(keyword.len())?;
    (start.eq_ignore_ascii_case(keyword) && !rest.starts_with(|it: char| it.is_alphanumeric() || it == '_'))
        .then_some(rest)
}

/// Returns the name under which the real database has the rows of all rooms.
fn all_rows(table: &str) -> String {
    format!(r#"main."{table}""#)
}

/// Rewrites a statement so that the name of each of `tables` stands for the rows of the room `:room` in its `source`.
fn confined(sql: &str, schema: &Schema, tables: TableSet, source: fn(&str) -> String) -> String {
    let own = positions(tables).map(|nth| {
        let name = &schema.tables[nth].name;
        format!(r#""{name}" as not materialized (select * from {} where room = :room)"#, source(name))
    });
    let own = Vec::from_iter(own).join(", ");
    match after_keyword(sql, "with") {
        _ if tables == 0 => sql.into(),
        Some(rest) => format!("with recursive {own}, {}", after_keyword(rest, "recursive").unwrap_or(rest)),
        None => format!("with {own} {sql}"),
    }
}

/// Returns the names of a statement's parameters.
fn parameters_of(statement: &rusqlite::Statement<'_>) -> Result<Vec<String>, String> {
    let name = |nth| {
        let name = statement.parameter_name(nth).unwrap_or("?");
        name.strip_prefix(':')
            .map(str::to_owned)
            .ok_or_else(|| format!("write the parameter {name} with a colon and a name, as in :status"))
    };
    (1..=statement.parameter_count()).map(name).collect()
}

/// Runs a statement, and visits the values of each row with the declared types of their columns.
fn each_row(
    statement: &mut rusqlite::Statement<'_>,
    parameters: &[Value],
    mut see: impl FnMut(&mut dyn Iterator<Item = (ValueRef<'_>, Option<&str>)>) -> Result<(), String>,
) -> Result<(), Fault> {
    let types = Vec::from_iter(statement.columns().map(|column| column.decl_type().map(str::to_owned)));
    let mut rows = statement.query(rusqlite::params_from_iter(parameters.iter().map(values::parameter)))?;
    while let Some(row) = rows.next()? {
        see(&mut types.iter().enumerate().map(|(nth, declared)| (row.get_ref_unwrap(nth), declared.as_deref())))?;
    }
    Ok(())
}

impl Database {
    /// Checks declarations, and returns empty tables in memory together with their schema.
    pub(in crate::tables) fn with_schema(declarations: Declarations) -> Result<(Database, Schema), String> {
        let Declarations { tables, selects, clash } = declarations;
        if let Some(name) = clash {
            return Err(format!("{name:?} is both a view and a select: rename one of them"));
        }
        if tables.len() > TABLES_MAX {
            return Err(format!("there are {} tables; at most {TABLES_MAX} are allowed", tables.len()));
        }
        let (tables, stamps) = tables.into_iter().unzip();
        let mut schema = Schema { tables, stamps, ..Schema::default() };
        for (nth, table) in schema.tables.iter().enumerate() {
            check_table(table).map_err(|why| format!("the table {:?}: {why}", table.name))?;
            if schema.tables[..nth].iter().any(|other| other.name.eq_ignore_ascii_case(&table.name)) {
                return Err(format!(
                    "there are two tables named {:?}: all kinds of room share the names of tables",
                    table.name
                ));
            }
        }
        let mut database = Database::open(None, (0, 0)).map_err(|fault| fault.message)?;
        database.lay_out(&schema, false).map_err(|fault| fault.message)?;
        let decoy = Decoy::new(&schema.tables).map_err(|fault| fault.message)?;
        for (kind, name, select) in selects {
            let subject = format!(
                "the select {name:?}{}",
                kind.as_ref().map(|it| format!(" of the kind {it:?}")).unwrap_or_default()
            );
            let mut prepared = Prepared { sees_all_rooms: select.sees_all_rooms, ..Prepared::default() };
            if select.statements.is_empty() {
                return Err(format!("{subject} has no statement"));
            }
            for (which, sql) in &select.statements {
                let subject =
                    if which.is_empty() { subject.clone() } else { format!("the statement {which:?} of {subject}") };
                let statement = database
                    .statement(&schema, &decoy, &select, sql)
                    .map_err(|it| format!("{subject}: {}", it.message))?;
                schema.warnings.extend(statement.scanned.iter().filter(|_| !select.scans).map(|table| {
                    format!("{subject} reads the whole table {table}, and fails once that takes {SELECT_TIME:?}: add an index, or `scans: true`")
                }));
                prepared.tables |= statement.tables;
                prepared.statements.push((which.clone(), statement));
            }
            schema.selects.entry(kind.unwrap_or_default()).or_default().insert((*name).into(), prepared);
        }
        Ok((database, schema))
    }

    /// Compiles a statement that only reads.
    fn compile(&self, sql: &str) -> Result<(rusqlite::Statement<'_>, Used), Fault> {
        let (statement, used) = self.guard.restricted(|| self.connection.prepare(sql));
        let only_reads = || Fault::from("the SQL must be a `select`. To change the rooms, perform a method".to_owned());
        match statement {
            Ok(statement) if statement.column_count() > 0 && statement.readonly() => Ok((statement, used)),
            Err(error) if !["not authorized", "cannot modify"].iter().any(|it| error.to_string().starts_with(it)) => {
                Err(with_line(error, sql))
            }
            _ => Err(only_reads()),
        }
    }

    /// Returns the text that runs for a statement of one room, or an error if that text would see other rooms.
    ///
    /// It confines every table, because SQLite does not report all tables that a statement reads. The exception is a name
    /// that the statement's own `with` clause defines, which hides the table anyway.
    fn confine(&self, sql: &str, schema: &Schema, decoy: &Decoy) -> Result<String, Fault> {
        let is_redefined = |nth: usize| {
            let compiled = self.connection.prepare(&confined(sql, schema, 1 << nth, all_rows));
            compiled.is_err_and(|error| error.to_string().starts_with("duplicate WITH table name"))
        };
        let has_with_clause = after_keyword(sql, "with").is_some();
        let visible = (0..schema.tables.len()).filter(|nth| !(has_with_clause && is_redefined(*nth)));
        let visible = visible.map(|nth| 1 << nth).sum();

        let rewritten = confined(sql, schema, visible, all_rows);
        // SQLite's own error is more precise than the one below.
        self.compile(&rewritten)?;
        // The decoy gets the same rewrite, so a mistake in that can refuse a statement, but cannot let one escape.
        if !decoy.admits(&confined(sql, schema, visible, stand_in)) {
            let advice = "read only the declared tables, by their plain names, or declare `rooms: 'all'`";
            return Err(format!("the SQL would see other rooms: {advice}").into());
        }
        Ok(rewritten)
    }

    /// Checks one statement of a select.
    fn statement(&self, schema: &Schema, decoy: &Decoy, select: &Select, sql: &str) -> Result<Statement, Fault> {
        let (statement, used) = self.compile(sql)?;
        let (tables, searches) = (used.tables(schema), used.among(schema, &[("", "_text")]) != 0);
        if let Some(name) = UNSTABLE.iter().find(|name| used.functions.contains(**name)) {
            let advice = "pass a time as a parameter, and group by days with `time / 86400000`";
            return Err(format!("{name}() could have another result on the same state: {advice}").into());
        }
        if searches && !["words", "words_in"].iter().any(|name| used.functions.contains(*name)) {
            return Err("a search must get its text from words(), as in: from issues_text(words(:text, :room))"
                .to_owned()
                .into());
        }
        let sql = if select.sees_all_rooms { sql.to_owned() } else { self.confine(sql, schema, decoy)? };
        let mut names = BTreeSet::new();
        if let Some(name) = statement.column_names().find(|name| !names.insert(*name)) {
            return Err(format!("two columns of the result are named {name:?}: rename one with `as`").into());
        }
        let parameters = parameters_of(&self.compile(&sql)?.0)?;
        let (mut plan, mut scanned) = (self.connection.prepare(&format!("explain query plan {sql}"))?, None);
        let mut steps = plan.raw_query();
        while let Some(step) = steps.next()? {
            let detail: String = step.get(3)?;
            let name = detail.strip_prefix("SCAN ").map(|rest| rest.strip_prefix("main.").unwrap_or(rest));
            // A statement that follows an index usually stops at its limit.
            let name = name.and_then(|name| name.strip_prefix('_')).filter(|name| !name.contains(' '));
            scanned = scanned.or(name.map(str::to_owned));
        }
        Ok(Statement { sql, parameters, tables, searches, scanned })
    }

    /// Interrupts the statements of `work` after `time`, or when the node closes.
    pub(super) fn within<R>(&self, time: Duration, work: impl FnOnce() -> Result<R, Fault>) -> Result<R, Fault> {
        self.guard.within(time, work).map_err(|fault| match &*fault.message {
            "interrupted" => format!("the SQL ran longer than {time:?} {STOPPED}").into(),
            _ => fault,
        })
    }

    /// Runs a statement of a select in its room, and returns the JSON of its rows.
    pub(in crate::tables) fn select(
        &self,
        Statement { sql, searches, .. }: &Statement,
        parameters: &[Value],
        (room, sees_all_rooms): (Option<&RoomName>, bool),
    ) -> Result<String, Fault> {
        let mut statement = self.connection.prepare_cached(sql)?;
        let keys = Vec::from_iter(statement.column_names().map(|name| format!("{}:", Value::from(name))));
        let mut json = vec![b'['];
        let add_row = |row: &mut dyn Iterator<Item = (ValueRef<'_>, Option<&str>)>| {
            json.extend_from_slice(if json.len() == 1 { b"{" } else { b",{" });
            for (key, (value, declared)) in keys.iter().zip(row) {
                if *searches && declared.is_none() && matches!(value, ValueRef::Real(_)) {
                    return Err(format!(
                        "{key} a search must not return scores, which reveal the words of other rooms: only order by them"
                    ));
                }
                json.extend_from_slice(key.as_bytes());
                serde_json::to_writer(&mut json, &values::result(value, declared))
                    .expect("JSON can be written to memory");
                json.push(b',');
                if json.len() > VIEW_BYTES_MAX {
                    return Err(format!("the select has more than {VIEW_BYTES_MAX} bytes: {VIEW_TOO_LARGE}"));
                }
            }
            json.pop();
            json.push(b'}');
            Ok(())
        };
        *self.scope.lock().unwrap_or_else(PoisonError::into_inner) =
            (!sees_all_rooms).then(|| room.map(ToString::to_string).unwrap_or_default());
        // A table such as `pragma_page_count` compiles its pragma only when it is read.
        let run = || self.within(SELECT_TIME, || each_row(&mut statement, parameters, add_row));
        let (result, _) = self.guard.restricted(run);
        result?;
        json.push(b']');
        Ok(String::from_utf8(json).expect("JSON is UTF-8"))
    }

    /// Runs an operator's statement, and returns the names of its columns and its rows.
    pub(in crate::tables) fn sql(
        &self,
        (schema, building): (&Schema, TableSet),
        sql: &str,
        given: &Map<String, Value>,
        time: Duration,
    ) -> Result<(Vec<String>, Vec<Vec<Value>>), Fault> {
        let (mut statement, used) = self.compile(sql)?;
        if let Some(nth) = positions(used.tables(schema) & building).next() {
            return Err(format!(
                "{BEHIND}: the table {} is being built, as `conflux status` shows",
                schema.tables[nth].name
            )
            .into());
        }
        let names = parameters_of(&statement)?;
        if let Some(name) = given.keys().find(|name| !names.contains(name)) {
            return Err(format!("the SQL has no parameter :{name}").into());
        }
        let value =
            |name: &String| given.get(name).cloned().ok_or_else(|| format!("the parameter :{name} has no value"));
        let parameters = names.iter().map(value).collect::<Result<Vec<_>, _>>()?;
        let (columns, mut rows, mut bytes) = (statement.column_names().map(str::to_owned).collect(), Vec::new(), 0);
        let add_row = |row: &mut dyn Iterator<Item = (ValueRef<'_>, Option<&str>)>| {
            let size = |value: ValueRef<'_>| value.as_bytes().map_or(0, <[u8]>::len) + size_of::<Value>();
            rows.push(Vec::from_iter(
                row.inspect(|(value, _)| bytes += size(*value)).map(|(value, it)| values::result(value, it)),
            ));
            match bytes {
                ..=RESULT_BYTES_MAX => Ok(()),
                _ => Err(format!(
                    "the result exceeds {} MiB: add a limit, or query the file of `conflux sql --output`",
                    RESULT_BYTES_MAX >> 20
                )),
            }
        };
        *self.scope.lock().unwrap_or_else(PoisonError::into_inner) = None;
        self.within(time, || each_row(&mut statement, &parameters, add_row))?;
        Ok((columns, rows))
    }
}
