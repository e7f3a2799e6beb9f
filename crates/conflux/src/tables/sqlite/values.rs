//! Converts between the values of JSON and those of SQLite.

use conflux_core::ColumnType;
use rusqlite::types::{Value as SqlValue, ValueRef};
use serde_json::Value;

/// Returns the type under which a column is declared. SQLite reports it for the columns of a result.
pub(super) fn declared(column_type: ColumnType) -> &'static str {
    match column_type {
        ColumnType::Integer => "INTEGER",
        ColumnType::Real => "REAL",
        ColumnType::Boolean => "BOOLEAN",
        // SQLite would convert the JSON of a number unless the name contains `TEXT`.
        ColumnType::Json => "JSON_TEXT",
        _ => "TEXT",
    }
}

/// Converts the value of a parameter.
pub(super) fn parameter(value: &Value) -> SqlValue {
    match value {
        Value::Null => SqlValue::Null,
        Value::Bool(flag) => SqlValue::Integer((*flag).into()),
        Value::Number(number) => {
            number.as_i64().map_or(SqlValue::Real(number.as_f64().unwrap_or_default()), SqlValue::Integer)
        }
        Value::String(text) => SqlValue::Text(text.clone()),
        nested => SqlValue::Text(nested.to_string()),
    }
}

/// Converts the value of a field.
pub(super) fn field(value: Value, column_type: ColumnType) -> SqlValue {
    match (value, column_type) {
        (Value::Null, _) => SqlValue::Null,
        (Value::String(text), ColumnType::Text) => SqlValue::Text(text),
        (value, ColumnType::Text | ColumnType::Json) => SqlValue::Text(value.to_string()),
        (Value::Number(number), ColumnType::Real) => SqlValue::Real(number.as_f64().unwrap_or_default()),
        (value, _) => parameter(&value),
    }
}

/// Converts a key of a path. Different keys stay different, also `1` and `01` in an integer column.
pub(super) fn key(key: &str, column_type: ColumnType) -> SqlValue {
    match key.parse::<i64>() {
        _ if column_type != ColumnType::Integer => SqlValue::Text(key.into()),
        Ok(number) if number.to_string() == key => SqlValue::Integer(number),
        // SQLite converts text that looks like a number up to its first NUL, but never converts a blob.
        _ if key.contains('\0') || key.trim().parse::<f64>().is_ok() => SqlValue::Blob(key.into()),
        _ => SqlValue::Text(key.into()),
    }
}

/// Undoes [`key`].
pub(super) fn key_text(value: ValueRef<'_>) -> String {
    match value {
        ValueRef::Integer(number) => number.to_string(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        _ => String::new(),
    }
}

/// Converts a value of a result, whose column may have a [`declared`] type.
pub(super) fn result(value: ValueRef<'_>, declared_type: Option<&str>) -> Value {
    let is = |column_type| declared_type == Some(declared(column_type));
    match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number @ (0 | 1)) if is(ColumnType::Boolean) => (number == 1).into(),
        ValueRef::Integer(number) => number.into(),
        ValueRef::Real(number) => number.into(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => {
            let parsed = is(ColumnType::Json).then(|| conflux_core::plain_json::from_slice(bytes).ok()).flatten();
            parsed.unwrap_or_else(|| String::from_utf8_lossy(bytes).into())
        }
    }
}
