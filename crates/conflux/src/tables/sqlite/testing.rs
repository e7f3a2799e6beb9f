//! Tables in memory for the unit tests of selects and searches.

use conflux_core::tables::Replacement;
use conflux_core::{Caller, ColumnType, Select, Table};
use serde_json::{Value, json};

use crate::tables::reads::{Hit, WrittenRows};
use crate::tables::run::{SelectRequest, SelectRun};
use crate::tables::schema::Schema;
use crate::tables::source::Declarations;
use crate::tables::sqlite::Database;
use crate::tables::sqlite::rows::RowWriter;

/// Declares a table whose key is the integer `id`.
pub(super) fn table(name: &str) -> Table {
    Table::new(name, "$id").column("id", ColumnType::Integer)
}

/// Declares the table `notes`, whose columns `title` and `body` are searched.
pub(super) fn notes() -> Table {
    table("notes").column("title", ColumnType::Text).column("body", ColumnType::Text).search(["title", "body"])
}

/// Tables with one select.
pub(super) struct Fixture {
    pub(super) database: Database,
    pub(super) schema: Schema,
}

impl Fixture {
    pub(super) fn new(tables: impl IntoIterator<Item = Table>, select: Select) -> Result<Fixture, String> {
        let tables = tables.into_iter().map(|table| (table, String::new())).collect();
        let selects = vec![(None, "it".into(), select.into())];
        let declarations = Declarations { tables, selects, clash: None, has_rooms: true };
        let (database, schema) = Database::with_schema(declarations).map_err(|error| error.to_string())?;
        Ok(Fixture { database, schema })
    }

    /// Sets the fields of a row, as the writer does. `None` removes the row.
    pub(super) fn set(&self, table: &str, room: &str, id: impl ToString, fields: Option<Vec<Value>>) -> Vec<Hit> {
        let nth = self.schema.tables.iter().position(|it| it.name == table).unwrap();
        let prefix = vec![id.to_string()];
        let rows = Vec::from_iter(fields.map(|fields| (prefix.clone(), fields)));
        let writer = RowWriter::new(&self.database.connection, &self.schema, nth);
        let mut written = WrittenRows::default();
        writer.replace(room, Replacement { prefix, rows }, &mut written).unwrap();
        written.into_hits()
    }

    pub(super) fn set_note(&self, room: &str, id: u64, title: &str, body: &str) {
        self.set("notes", room, id, Some(vec![json!(title), json!(body)]));
    }

    /// Runs the select in the room `own`, and returns the JSON of its rows.
    pub(super) fn run(&self, params: &Value) -> Result<String, String> {
        Ok(self.database.select(&self.prepare(params)?)?)
    }

    pub(super) fn prepare(&self, params: &Value) -> Result<SelectRun, String> {
        let room = "own".parse().unwrap();
        let caller = Caller::new("anna").unwrap();
        let request = SelectRequest { room: Some(&room), name: "it", caller: &caller, params: &params.to_string() };
        let (_, run) = SelectRun::of(&self.schema, request).map_err(|error| error.to_string())?;
        Ok(run)
    }

    /// Like [`run`](Self::run), but returns the values of the first column.
    pub(super) fn column(&self, params: &Value) -> Vec<Value> {
        let rows: Vec<serde_json::Map<String, Value>> =
            conflux_core::plain_json::from_str(&self.run(params).unwrap()).unwrap();
        rows.into_iter().filter_map(|row| row.into_values().next()).collect()
    }
}
