//! Rewrites the SQL of a select of one room, so that the name of each table stands for the rows of that room.

use crate::tables::schema::{Schema, TableSet, positions};
use crate::tables::sqlite::estimates::in_large_room;

/// How a rewritten statement reads the rows of its room.
#[derive(Clone, Copy)]
pub(super) enum RoomRowsAccess {
    /// Through the indexes of the tables. SQLite may then test a condition on a row before it tests the row's room.
    Indexed,
    /// Like `Indexed`, but SQLite expects as many rows in the room as for a value of a coarse column.
    IndexedInLargeRoom,
    /// The witness of `IndexedInLargeRoom`. A recording table cannot see a likelihood, so the operator `is` stands for it.
    RecordedInLargeRoom,
    /// From a copy of the room's rows. No expression of the statement then meets a row of another room.
    Copied,
    /// Through the indexes, and without hiding any room. The witness of a select over all rooms reads this way.
    Unconfined,
}

/// Puts a `with` clause for `tables` before a statement. `source` returns the name under which a table has all rows.
pub(super) fn confined(
    sql: &str,
    schema: &Schema,
    tables: TableSet,
    source: fn(&str) -> String,
    access: RoomRowsAccess,
) -> String {
    if tables == 0 {
        return sql.into();
    }
    let where_large = format!(" where {}", in_large_room("room = :room"));
    let (hint, condition) = match access {
        RoomRowsAccess::Indexed => ("not materialized", " where room = :room"),
        RoomRowsAccess::IndexedInLargeRoom => ("not materialized", where_large.as_str()),
        RoomRowsAccess::RecordedInLargeRoom => ("not materialized", " where room is :room"),
        RoomRowsAccess::Copied => ("materialized", " where room = :room"),
        RoomRowsAccess::Unconfined => ("not materialized", ""),
    };
    let definitions = positions(tables).map(|nth| {
        let name = &schema.tables[nth].name;
        format!(r#""{name}" as {hint} (select * from {}{condition})"#, source(name))
    });
    let definitions = Vec::from_iter(definitions).join(", ");
    match after_keyword(sql, "with") {
        Some(rest) => format!("with recursive {definitions}, {}", after_keyword(rest, "recursive").unwrap_or(rest)),
        None => format!("with {definitions} {sql}"),
    }
}

/// Returns the name under which the real database has the rows of all rooms.
pub(super) fn all_rows(table: &str) -> String {
    format!(r#"main."{table}""#)
}

pub(super) fn has_with_clause(sql: &str) -> bool {
    after_keyword(sql, "with").is_some()
}

/// Returns the text after a keyword at its start.
fn after_keyword<'a>(sql: &'a str, keyword: &str) -> Option<&'a str> {
    let (start, rest) = skip_comments(sql).split_at_checked(keyword.len())?;
    let is_whole_word = !rest.starts_with(|it: char| it.is_alphanumeric() || it == '_');
    (start.eq_ignore_ascii_case(keyword) && is_whole_word).then_some(rest)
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
