//! The rows that correct one table of a copy, in a database in memory that is attached to the copy's connection.
//!
//! Temporary tables would spill to disk, and creating one would make SQLite compile all statements of the connection again.

use std::collections::BTreeMap;

use conflux_core::lookups::{FIND_BYTES_MAX, FoundRow, IndexScan, LookupError};
use conflux_core::tables::Replacement;
use conflux_core::{ColumnType, Table};
use rusqlite::types::Value as SqlValue;
use rusqlite::{CachedStatement, params_from_iter};

use crate::tables::results::TableFault;
use crate::tables::schema::Integers;
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::layout::{definitions, direction, listed, names};
use crate::tables::sqlite::scan_sql::{ScanOutput, ScanShape, hidden_name, overlay_index_name, parameters, rows_name};
use crate::tables::sqlite::values::{self, ROOM_DEFINITION, plain_definition};

impl Database {
    /// Gives the connection an empty database for an overlay, in place of any earlier one.
    pub(in crate::tables) fn attach_overlay(&self) -> Result<(), TableFault> {
        self.detach_overlay()?;
        Ok(self.connection.execute_batch("attach ':memory:' as overlay")?)
    }

    pub(super) fn detach_overlay(&self) -> Result<(), TableFault> {
        let is_attached = self.connection.is_readonly("overlay").is_ok();
        if is_attached {
            self.connection.execute_batch("detach overlay")?;
        }
        Ok(())
    }
}

/// The overlay's part for one table. Each method takes the database in which it was created.
pub(in crate::tables) struct OverlayTable {
    table: Table,
    integers: Integers,
    hide: String,
    unhide: String,
    /// For each length of a prefix, the statement that deletes the rows with it.
    delete: Vec<String>,
    insert: String,
    scans: BTreeMap<ScanShape, String>,
    /// The number of rows and hidden prefixes.
    size: usize,
}

impl OverlayTable {
    pub(in crate::tables) fn create(
        database: &Database,
        table: &Table,
        integers: Integers,
    ) -> Result<OverlayTable, TableFault> {
        let rows = rows_name(table);
        let hidden = hidden_name(table);
        // Only equal bytes are equal names, so the prefixes do without the slow collation.
        let key_definitions = String::from_iter(table.keys.iter().map(|key| format!(", {}", plain_definition(key))));
        let keys = listed(names(&table.keys), "");
        let mut sql = format!(
            "create table overlay.{hidden} ({ROOM_DEFINITION}, _length INTEGER{key_definitions},
                 primary key (room, _length{keys})) without rowid;
             create table overlay.{rows} ({});
             create unique index overlay.{} on {rows} (room{keys});",
            definitions(table),
            overlay_index_name(table, None)
        );
        for (position, columns) in table.indexes.iter().enumerate() {
            let index = overlay_index_name(table, Some(position));
            let terms = table.order_of(columns).map(|(name, descends)| format!(r#""{name}"{}"#, direction(descends)));
            sql += &format!("create index overlay.{index} on {rows} ({});", Vec::from_iter(terms).join(", "));
        }
        database.connection.execute_batch(&sql)?;

        let delete = (0..=table.keys.len()).map(|length| {
            let keys = listed(names(&table.keys[..length]), " = ?").replace(',', " and");
            format!("delete from overlay.{rows} where room = ?{keys}")
        });
        let marks = |count: usize| ", ?".repeat(count);
        Ok(OverlayTable {
            table: table.clone(),
            integers,
            hide: format!("insert or ignore into overlay.{hidden} values (?, ?{})", marks(table.keys.len())),
            unhide: format!("delete from overlay.{hidden} where room = ?"),
            delete: delete.collect(),
            // Keys can be equal after their invalid characters were replaced. The writer keeps the first row, too.
            insert: format!(
                "insert or ignore into overlay.{rows} values (?{})",
                marks(table.keys.len() + table.fields.len())
            ),
            scans: BTreeMap::new(),
            size: 0,
        })
    }

    pub(in crate::tables) fn table(&self) -> &Table {
        &self.table
    }

    pub(in crate::tables) fn size(&self) -> usize {
        self.size
    }

    /// Lets the rows of the copy show again.
    pub(in crate::tables) fn clear(&mut self, database: &Database) -> Result<(), TableFault> {
        if std::mem::take(&mut self.size) > 0 {
            for name in [rows_name(&self.table), hidden_name(&self.table)] {
                database.connection.prepare_cached(&format!("delete from overlay.{name}"))?.execute([])?;
            }
        }
        Ok(())
    }

    /// Lets the rows that one room has in the copy show again.
    pub(in crate::tables) fn restore(&mut self, database: &Database, room: &str) -> Result<(), TableFault> {
        for sql in [&self.delete[0], &self.unhide] {
            self.size -= database.connection.prepare_cached(sql)?.execute([room])?;
        }
        Ok(())
    }

    /// Replaces the rows of a room under a prefix, whether they are in the copy or in the overlay.
    pub(in crate::tables) fn replace(
        &mut self,
        database: &Database,
        room: &str,
        Replacement { prefix, rows }: Replacement,
    ) -> Result<(), TableFault> {
        let connection = &database.connection;
        let Table { keys, fields, .. } = &self.table;
        let place = |texts: &[String]| {
            let keys = texts.iter().zip(keys).map(|(key, (_, column_type))| values::key(key, *column_type));
            Vec::from_iter([SqlValue::Text(room.into())].into_iter().chain(keys))
        };

        let mut hidden = place(&prefix);
        self.size -= connection.prepare_cached(&self.delete[prefix.len()])?.execute(params_from_iter(&hidden))?;
        hidden.insert(1, SqlValue::Integer(prefix.len() as i64));
        // A primary key has no `null`, and the length says which keys count.
        hidden.resize(2 + keys.len(), SqlValue::Integer(0));
        self.size += connection.prepare_cached(&self.hide)?.execute(params_from_iter(&hidden))?;

        for (texts, given) in rows {
            let mut row = place(&texts);
            row.extend(given.into_iter().zip(fields).map(|(value, (_, it))| values::field(value, *it)));
            self.size += connection.prepare_cached(&self.insert)?.execute(params_from_iter(&row))?;
        }
        Ok(())
    }

    /// Returns the rows of a scan. The inner error leaves the overlay usable.
    pub(in crate::tables) fn find(
        &mut self,
        database: &Database,
        scan: &IndexScan<'_>,
    ) -> Result<Result<Vec<FoundRow>, LookupError>, TableFault> {
        let mut statement = self.statement(database, scan, ScanOutput::Rows)?;
        let mut rows = statement.query(params_from_iter(parameters(scan)))?;
        let mut found = Vec::new();
        let mut bytes = 0;
        while let Some(row) = rows.next()? {
            for nth in 0..self.table.column_names().count() {
                bytes += row.get_ref_unwrap(nth).as_bytes().map_or(0, <[u8]>::len);
            }
            // A job reads one row at a time, and must not stop at a large one.
            if bytes > FIND_BYTES_MAX && scan.limit > 1 {
                return Ok(Err(LookupError::LargeRows));
            }
            let declared = self.table.keys.iter().chain(&self.table.fields).map(|(_, column_type)| *column_type);
            let types = [ColumnType::Text].into_iter().chain(declared);
            let cells = self.table.column_names().zip(types).enumerate().map(|(nth, (name, column_type))| {
                let value = values::result(row.get_ref_unwrap(nth), Some(values::declared(column_type)), self.integers);
                (name.to_owned(), value)
            });
            found.push(FoundRow::from_iter(cells));
        }
        Ok(Ok(found))
    }

    pub(in crate::tables) fn count(&mut self, database: &Database, scan: &IndexScan<'_>) -> Result<usize, TableFault> {
        let mut statement = self.statement(database, scan, ScanOutput::Count)?;
        let count: u32 = statement.query_row(params_from_iter(parameters(scan)), |row| row.get(0))?;
        Ok(count as usize)
    }

    fn statement<'a>(
        &mut self,
        database: &'a Database,
        scan: &IndexScan<'_>,
        output: ScanOutput,
    ) -> Result<CachedStatement<'a>, TableFault> {
        let shape = ScanShape::of(&self.table, scan, output)?;
        let sql = self.scans.entry(shape).or_insert_with(|| shape.sql(&self.table));
        Ok(database.connection.prepare_cached(sql)?)
    }
}
