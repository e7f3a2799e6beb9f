//! Compares the rows with the rooms, for the [scan](crate::tables::scan). Nothing here writes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use conflux_core::Table;
use conflux_core::sleep::after;
use conflux_core::tables::Replacement;
use rusqlite::types::Value as SqlValue;
use serde_json::Value;
use tokio::time::Instant;

use crate::tables::results::TableFault;
use crate::tables::scan::{ComparedRooms, Mismatch, ScanPosition, ScannedState};
use crate::tables::schema::{positions, set_of};
use crate::tables::source::{RowSource, room_text};
use crate::tables::sqlite::advance::{NextRooms, rows_of};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::layout::all_columns;
use crate::tables::sqlite::values;

/// A step begins no further room after this time.
const STEP_TIME: Duration = Duration::from_millis(5);

/// The number and the fields of each stored row of a room, by its keys.
type StoredRows = BTreeMap<Vec<String>, (i64, Vec<SqlValue>)>;

impl Database {
    /// Checks the list of the awake rooms, by which the builds and the scan find those rooms.
    pub(in crate::tables) fn verify_awake(&self, source: &dyn RowSource) -> Result<(), TableFault> {
        let mut statement = self.connection.prepare("select room from __awake")?;
        let listed = statement.query_map([], |row| row.get(0))?.collect::<Result<BTreeSet<String>, _>>()?;
        let awake = source.awake();
        if awake.len() == listed.len() && awake.iter().all(|room| listed.contains(room_text(room))) {
            return Ok(());
        }
        Err(TableFault::damage("its list of the awake rooms is wrong".into()))
    }

    /// Compares the next rooms of one kind with their rows.
    pub(in crate::tables) fn compare_rooms(
        &self,
        ScannedState { source, schema, building }: &ScannedState,
        position: ScanPosition,
    ) -> Result<ComparedRooms, TableFault> {
        let begun = Instant::now();
        let kinds = BTreeSet::from_iter(schema.tables.iter().map(|table| &table.kind));
        let mut kinds = kinds.into_iter().filter(|kind| **kind >= position.kind);
        let Some(kind) = kinds.next() else { return Ok(ComparedRooms { mismatches: Vec::new(), next: None }) };
        let next_kind = kinds.next().map(|kind| ScanPosition { kind: kind.clone(), room: String::new() });
        let from = if *kind == position.kind { position.room.as_str() } else { "" };
        let mut tables = set_of((0..schema.tables.len()).filter(|nth| schema.tables[*nth].kind == *kind)) & !*building;
        let mut mismatches = Vec::new();
        if tables == 0 {
            return Ok(ComparedRooms { mismatches, next: next_kind });
        }

        let found = self.next_rooms(&**source, schema, tables, kind.as_deref(), from)?;
        let NextRooms { rooms, mut next, .. } = match found {
            Ok(found) => found,
            Err(error) => {
                tracing::warn!("the scan of the tables skips the remaining rooms of one kind: {error}");
                return Ok(ComparedRooms { mismatches, next: next_kind });
            }
        };
        // A damaged name counts as the empty one, to which the scan must not return.
        for room in rooms.into_iter().filter(|room| room_text(room) >= from) {
            // A room that cannot be read says nothing about its rows, and other parts of the node report it.
            let found = rows_of(&**source, None, std::slice::from_ref(&room), schema, tables).unwrap_or_default();
            for (_, nth, replacements) in found {
                let table = &schema.tables[nth];
                if !self.has_rows(table, room_text(&room), replacements)? {
                    mismatches.push(Mismatch::Room { table: table.name.clone(), room: room_text(&room).to_owned() });
                    tables = set_of(positions(tables).filter(|other| *other != nth));
                }
            }
            if begun.elapsed() > STEP_TIME {
                next = Some(after(room_text(&room)));
                break;
            }
        }
        let next = next.map(|room| ScanPosition { kind: kind.clone(), room });
        Ok(ComparedRooms { mismatches, next: next.or(next_kind) })
    }

    /// Returns whether a table has exactly these rows for a room.
    fn has_rows(&self, table: &Table, room: &str, replacements: Vec<Replacement>) -> Result<bool, TableFault> {
        let mut stored = self.stored_rows(table, room)?;
        for (keys, fields) in replacements.into_iter().flat_map(|it| it.rows) {
            let found = stored.remove(&keys);
            // Keys can be equal after their invalid characters were replaced, and the table then has any one of those rows.
            if keys.iter().any(|key| key.contains(char::REPLACEMENT_CHARACTER)) {
                continue;
            }
            let Some((row, stored_fields)) = found else { return Ok(false) };
            for ((value, stored), (column, column_type)) in fields.into_iter().zip(stored_fields).zip(&table.fields) {
                let is_nested = value.is_object() || value.is_array();
                let wanted = values::field(value, *column_type);
                let is_equal = wanted == stored
                    || (is_nested && is_same_json(&wanted, &stored))
                    || self.is_stored_as(table, row, column, &wanted)?;
                if !is_equal {
                    return Ok(false);
                }
            }
        }
        Ok(stored.is_empty())
    }

    fn stored_rows(&self, table: &Table, room: &str) -> Result<StoredRows, TableFault> {
        let Table { name, keys, fields, .. } = table;
        let sql = format!(r#"select _row, {} from "_{name}" where room = ?"#, all_columns(table));
        let mut statement = self.connection.prepare_cached(&sql)?;
        let mut found = statement.query([room])?;
        let mut stored = StoredRows::new();
        while let Some(row) = found.next()? {
            let texts = (0..keys.len()).map(|nth| row.get_ref(2 + nth).map(values::text_of));
            let texts = texts.collect::<Result<Vec<_>, _>>()?;
            let cells = (0..fields.len()).map(|nth| row.get::<_, SqlValue>(2 + keys.len() + nth));
            stored.insert(texts, (row.get::<_, i64>(0)?, cells.collect::<Result<Vec<_>, _>>()?));
        }
        Ok(stored)
    }

    /// Lets SQLite compare a value with a cell, because it may have stored a text as a number, or one type of number as the other.
    fn is_stored_as(&self, table: &Table, row: i64, column: &str, value: &SqlValue) -> Result<bool, TableFault> {
        let sql = format!(r#"select 1 from "_{}" where _row = ? and "{column}" is ?"#, table.name);
        Ok(self.connection.prepare_cached(&sql)?.exists((row, value))?)
    }
}

/// Returns whether two texts are the same JSON. The keys of a Rust `HashMap` have another order each time a room is decoded.
fn is_same_json(one: &SqlValue, other: &SqlValue) -> bool {
    let parse = |value: &SqlValue| match value {
        SqlValue::Text(text) => conflux_core::plain_json::from_str::<Value>(text).ok(),
        _ => None,
    };
    parse(one).is_some_and(|one| Some(one) == parse(other))
}

#[cfg(test)]
mod tests {
    use conflux_core::{ColumnType, Select};
    use serde_json::json;

    use super::*;
    use crate::tables::sqlite::testing::{Fixture, table};

    fn fixture(column_type: ColumnType) -> Fixture {
        Fixture::new([table("items").column("value", column_type)], Select::new("select id from items")).unwrap()
    }

    fn has(fixture: &Fixture, rows: &[(&str, &Value)]) -> bool {
        let rows = rows.iter().map(|(id, value)| (vec![(*id).to_owned()], vec![(*value).clone()])).collect();
        let replacements = vec![Replacement { prefix: Vec::new(), rows }];
        fixture.database.has_rows(&fixture.schema.tables[0], "own", replacements).unwrap()
    }

    #[test]
    fn each_written_value_equals_itself_in_each_type() {
        use ColumnType::{Boolean, Integer, Json, Name, Real, Text};
        let numbers = json!([0, -0.0, 3, 3.0, 0.1, 1e18, 1e300, i64::MAX, i64::MIN, u64::MAX]);
        let digits = json!(["12", " 12 ", "012", "1.0", "0.1", "1e3", "1e400", "12\0x", "9007199254740993"]);
        let long_digits = json!(["9007199254740993.0", "9223372036854775807", "99999999999999999999", "1e18"]);
        let others = json!([null, true, false, "", "text", [], [1, "2"], {"a": {"b": null}}]);
        for column_type in [Boolean, Integer, Json, Name, Real, Text] {
            let fixture = fixture(column_type);
            for value in [&numbers, &digits, &long_digits, &others].into_iter().flat_map(|it| it.as_array().unwrap()) {
                fixture.set("items", "own", 1, Some(vec![value.clone()]));
                assert!(has(&fixture, &[("1", value)]), "{value} as {column_type:?}");
                assert!(!has(&fixture, &[("1", &json!(7))]), "{value} as {column_type:?}");
            }
        }
    }

    #[test]
    fn missing_and_further_rows_differ_but_reordered_keys_do_not() {
        let fixture = fixture(ColumnType::Json);
        let value = json!({"a": 1, "b": 2});
        fixture.set("items", "own", "01", Some(vec![value.clone()]));
        fixture.set("items", "other", 2, Some(vec![value.clone()]));
        assert!(has(&fixture, &[("01", &json!({"b": 2, "a": 1}))]));
        assert!(!has(&fixture, &[]));
        assert!(!has(&fixture, &[("1", &value)]));
        assert!(!has(&fixture, &[("01", &value), ("2", &value)]));
    }
}
