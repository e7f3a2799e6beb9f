//! Replaces the rows of one room in one table, and writes only those that differ.

use std::collections::BTreeMap;

use conflux_core::bugs::{self, Bug};
use conflux_core::tables::Replacement;
use conflux_core::{ColumnType, Table};
use rusqlite::types::Value as SqlValue;
use rusqlite::{Connection, params_from_iter};

use crate::tables::reads::{ColumnSet, ReadShape, WrittenRows};
use crate::tables::results::TableFault;
use crate::tables::schema::Schema;
use crate::tables::sqlite::layout::{all_columns, listed, names};
use crate::tables::sqlite::search::IndexWriter;
use crate::tables::sqlite::values;

/// Writes to one table.
pub(super) struct RowWriter<'a> {
    connection: &'a Connection,
    table: &'a Table,
    /// The table's position in the schema.
    nth: usize,
    /// For each length of a prefix, the statement that reads the rows with it.
    read: Vec<String>,
    insert: String,
    index: IndexWriter<'a>,
    /// The ways in which open selects have looked up rows.
    shapes: Vec<ReadShape>,
}

/// A row's place in its table.
#[derive(Clone, Copy)]
struct RowPlace<'a> {
    room: &'a SqlValue,
    /// The keys as the path has them.
    keys: &'a [String],
    number: i64,
}

impl<'a> RowWriter<'a> {
    pub(super) fn new(connection: &'a Connection, schema: &'a Schema, nth: usize) -> RowWriter<'a> {
        let table = &schema.tables[nth];
        let name = &table.name;
        let columns = all_columns(table);
        let read = (0..=table.keys.len()).map(|length| {
            let keys = listed(names(&table.keys[..length]), " = ?").replace(',', " and");
            format!(r#"select _row, {columns} from "_{name}" where room = ?{keys}"#)
        });
        let marks = ", ?".repeat(table.keys.len() + table.fields.len());
        RowWriter {
            connection,
            table,
            nth,
            read: read.collect(),
            insert: format!(r#"insert into "_{name}" ({columns}) values (?{marks})"#),
            index: IndexWriter::new(connection, table),
            shapes: schema.shapes.of_table(nth),
        }
    }

    pub(super) fn replace(
        &self,
        room: &str,
        Replacement { prefix, rows }: Replacement,
        written: &mut WrittenRows,
    ) -> Result<(), TableFault> {
        let Table { name, keys, fields, .. } = self.table;
        let room_name = room;
        let room = SqlValue::Text(room.into());
        let key_values =
            |texts: &[String]| Vec::from_iter(texts.iter().zip(keys).map(|(key, (_, it))| values::key(key, *it)));
        let mut present = BTreeMap::new();
        let mut statement = self.connection.prepare_cached(&self.read[prefix.len()])?;
        let mut found = statement.query(params_from_iter([&room].into_iter().chain(&key_values(&prefix))))?;
        while let Some(row) = found.next()? {
            let texts = (0..keys.len()).map(|nth| row.get_ref(2 + nth).map(values::text_of));
            let old = (0..fields.len()).map(|nth| row.get::<_, SqlValue>(2 + keys.len() + nth));
            present.insert(
                texts.collect::<Result<Vec<_>, _>>()?,
                (row.get::<_, i64>(0)?, old.collect::<Result<Vec<_>, _>>()?),
            );
        }
        drop(found);
        // Keys can be equal after their invalid characters were replaced.
        let mut inserted = std::collections::BTreeSet::new();
        for (texts, new) in rows {
            let new = Vec::from_iter(new.into_iter().zip(fields).map(|(value, (_, it))| values::field(value, *it)));
            if texts.iter().any(|key| key.contains(char::REPLACEMENT_CHARACTER)) && !inserted.insert(texts.clone()) {
                continue;
            }
            let Some((row, old)) = present.remove(&texts) else {
                let keys = key_values(&texts);
                let all = [&room].into_iter().chain(&keys).chain(&new);
                let row = self.connection.prepare_cached(&self.insert)?.insert(params_from_iter(all))?;
                self.index.add(room_name, row, &new)?;
                self.note_new(written, RowPlace { room: &room, keys: &texts, number: row }, &new, ColumnSet::MAX)?;
                continue;
            };
            let changed = Vec::from_iter((0..new.len()).filter(|nth| old[*nth] != new[*nth]));
            if changed.is_empty() {
                continue;
            }
            // SQLite writes only the indexes of the columns that a statement sets.
            let set = listed(changed.iter().map(|nth| &fields[*nth].0), " = ?");
            let mut update =
                self.connection.prepare_cached(&format!(r#"update "_{name}" set {} where _row = ?"#, &set[2..]))?;
            update.execute(params_from_iter(changed.iter().map(|nth| &new[*nth]).chain([&SqlValue::Integer(row)])))?;
            if changed.iter().any(|nth| self.index.covers(*nth)) {
                self.index.remove(room_name, row, &old)?;
                self.index.add(room_name, row, &new)?;
            }
            let place = RowPlace { room: &room, keys: &texts, number: row };
            let changed = changed.iter().fold(0, |set, nth| set | 1 << (1 + keys.len() + nth));
            if !bugs::is(Bug::OnlyNewRowHits) {
                self.note(written, place, &old, changed);
            }
            self.note_new(written, place, &new, changed)?;
        }
        for (texts, (row, old)) in present.into_iter().filter(|_| !bugs::is(Bug::TableKeepsRows)) {
            self.connection.prepare_cached(&format!(r#"delete from "_{name}" where _row = ?"#))?.execute([row])?;
            self.index.remove(room_name, row, &old)?;
            self.note(written, RowPlace { room: &room, keys: &texts, number: row }, &old, ColumnSet::MAX);
        }
        Ok(())
    }

    /// Like [`note`](Self::note), for fields that have just been written. SQLite may have stored a text as a number.
    fn note_new(
        &self,
        written: &mut WrittenRows,
        place: RowPlace<'_>,
        given: &[SqlValue],
        changed: ColumnSet,
    ) -> Result<(), TableFault> {
        let Table { name, fields, .. } = self.table;
        let has_text_for_number = given.iter().zip(fields).any(|(value, (_, column_type))| {
            matches!(value, SqlValue::Text(_)) && !column_type.is_text() && *column_type != ColumnType::Json
        });
        if !has_text_for_number || self.shapes.is_empty() || bugs::is(Bug::RowHitsAsGiven) {
            self.note(written, place, given, changed);
            return Ok(());
        }
        let sql = format!(r#"select _row{} from "_{name}" where _row = ?"#, listed(names(fields), ""));
        let read_fields = |row: &rusqlite::Row<'_>| (1..=fields.len()).map(|nth| row.get(nth)).collect();
        let stored: Vec<SqlValue> = self.connection.prepare_cached(&sql)?.query_row([place.number], read_fields)?;
        self.note(written, place, &stored, changed);
        Ok(())
    }

    /// Records the hits of a row whose `changed` columns have had, or now have, the stored values in `fields`.
    fn note(&self, written: &mut WrittenRows, place: RowPlace<'_>, fields: &[SqlValue], changed: ColumnSet) {
        written.has_any = true;
        if self.shapes.is_empty() {
            return;
        }
        let keys = Vec::from_iter(place.keys.iter().zip(&self.table.keys).map(|(key, (_, it))| values::key(key, *it)));
        let row = [place.room].into_iter().chain(&keys).chain(fields);
        written.note(self.nth, &self.shapes, &Vec::from_iter(row.map(|value| values::cell(value.into()))), changed);
    }
}
