//! Counts the rooms that a job will reach, with an operator's SQL.

use conflux_core::RoomName;
use conflux_http::client::{Client, ClientError};
use serde_json::{Map, Value};

/// The rooms that have a matching row now.
pub(super) struct MatchingRooms {
    pub(super) count: u64,
    pub(super) first: RoomName,
}

/// Returns `None` if no row matches.
pub(super) fn matching_rooms(
    client: &Client,
    table: &str,
    conditions: &Map<String, Value>,
) -> Result<Option<MatchingRooms>, ClientError> {
    let (statement, parameters) = statement(table, conditions);
    let rows = client.sql(&statement, &parameters)?.rows;
    let Some([count, Value::String(first)]) = rows.first().map(Vec::as_slice) else { return Ok(None) };
    let count = count.as_u64().unwrap_or_default();
    Ok(RoomName::new(first).ok().map(|first| MatchingRooms { count, first }))
}

fn statement(table: &str, conditions: &Map<String, Value>) -> (String, Map<String, Value>) {
    let mut clauses = vec!["true".to_owned()];
    let mut parameters = Map::new();
    for (nth, (column, value)) in conditions.iter().enumerate() {
        // Without the table's alias, SQLite may read the quoted name of an unknown column as a text.
        clauses.push(format!("selected.{} is :value{nth}", identifier(column)));
        parameters.insert(format!("value{nth}"), value.clone());
    }
    let source = identifier(table);
    let filter = clauses.join(" and ");
    (format!("select count(distinct room), min(room) from {source} as selected where {filter}"), parameters)
}

fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn names_are_quoted_and_values_are_parameters() {
        let conditions = Map::from_iter([("a\"b".to_owned(), json!("it's"))]);
        let (text, parameters) = statement("my table", &conditions);
        assert!(text.ends_with(r#"from "my table" as selected where true and selected."a""b" is :value0"#), "{text}");
        assert_eq!(Value::from(parameters), json!({"value0": "it's"}));
    }
}
