//! Checks a job against the container's description. The cluster checks only a job that starts, and none does if no room matches.

use conflux_core::{ColumnType, Lookup, Table};
use conflux_http::client::Client;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::commands::remote::exit_status::RemoteError;
use crate::ui::exit::Refusal;

/// The answer of `GET /tables`.
#[derive(Deserialize)]
struct DescribedTables {
    tables: Vec<DescribedTable>,
}

#[derive(Deserialize)]
struct DescribedTable {
    name: String,
    from: String,
    columns: Vec<DescribedColumn>,
    indexes: Vec<Vec<String>>,
}

#[derive(Deserialize)]
struct DescribedColumn {
    name: String,
}

impl DescribedTable {
    /// Returns the table without the types of its columns, on which the choice of an index does not depend.
    fn into_table(self) -> Table {
        let mut table = Table::new(&self.name, &self.from);
        for column in &self.columns {
            table = table.column(&column.name, ColumnType::Text);
        }
        table.indexes = self.indexes;
        table
    }
}

/// Fails if the table, a column or the mutation does not exist, or if no index serves the conditions.
pub(super) fn check_job(
    client: &Client,
    table: &str,
    conditions: &Map<String, Value>,
    mutation: &str,
) -> Result<(), RemoteError> {
    // This request goes first, because it waits until the node has the latest code.
    let known = client.methods()?;
    let described = DescribedTables::deserialize(client.tables()?)
        .map_err(|error| Refusal::of_data(format!("cannot read the node's description of its tables: {error}")))?;
    let tables = Vec::from_iter(described.tables.into_iter().map(DescribedTable::into_table));
    let lookup = Lookup::parse(table, conditions.clone().into(), &Value::Null).map_err(Refusal::new)?;
    lookup.scan_of_job(&tables, None).map_err(Refusal::new)?;

    if known.iter().any(|name| name == mutation) {
        return Ok(());
    }
    Err(Refusal::new(format!("there is no mutation {mutation:?}; the container has: {}", known.join(", "))).into())
}
