//! Converts between the values of JSON and those of SQLite.

use conflux_core::tables::Column;
use conflux_core::{ColumnType, Table};
use rusqlite::types::{Value as SqlValue, ValueRef};
use serde_json::Value;

use crate::tables::cell::Cell;
use crate::tables::schema::Integers;

pub(super) const ROOM_DEFINITION: &str = "room TEXT";

/// The collation of the column type `name`.
pub(super) const NAME_COLLATION: &str = "names";

/// JavaScript's `Number.MAX_SAFE_INTEGER`. A 64-bit float cannot hold every integer above it.
const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

/// Returns the definition of a column in `create table`.
pub(super) fn definition((name, column_type): &Column) -> String {
    match column_type {
        ColumnType::Name => format!(r#""{name}" TEXT collate {NAME_COLLATION}"#),
        _ => format!(r#""{name}" {}"#, declared(*column_type)),
    }
}

/// Like [`definition`], for a file that other programs read.
pub(super) fn plain_definition((name, column_type): &Column) -> String {
    let is_special = matches!(column_type, ColumnType::Name | ColumnType::Json | ColumnType::RoomId);
    definition(&(name.clone(), if is_special { ColumnType::Text } else { *column_type }))
}

/// Returns the type under which a column is declared. SQLite reports it for the columns of a result.
pub(super) fn declared(column_type: ColumnType) -> &'static str {
    match column_type {
        ColumnType::Integer => "INTEGER",
        ColumnType::Real => "REAL",
        ColumnType::Boolean => "BOOLEAN",
        // SQLite would convert the JSON of a number unless the name contains `TEXT`.
        ColumnType::Json => "JSON_TEXT",
        // The definition must differ from that of a text, so that a change between the two types builds the table again.
        ColumnType::RoomId => "ROOM_ID_TEXT",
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
        (Value::String(text), _) if column_type.is_text() => SqlValue::Text(text),
        (value, ColumnType::Text | ColumnType::Name | ColumnType::Json) => SqlValue::Text(value.to_string()),
        // SQLite converts text that looks like a number, but never converts a blob.
        (Value::String(text), _) if would_lose_digits(&text, column_type) => SqlValue::Blob(text.into()),
        (Value::Number(number), ColumnType::Real) => SqlValue::Real(number.as_f64().unwrap_or_default()),
        (Value::Number(number), _) if number.is_u64() && !number.is_i64() => SqlValue::Blob(number.to_string().into()),
        (value, _) => parameter(&value),
    }
}

/// Returns whether a text is an integer that a column of numbers cannot hold exactly.
fn would_lose_digits(text: &str, column_type: ColumnType) -> bool {
    let digits = text.trim().trim_start_matches(['-', '+']);
    let is_integer = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
    let fits = |number: i64| column_type != ColumnType::Real || number.unsigned_abs() <= SAFE_INTEGER_MAX;
    is_integer && !text.trim().parse().is_ok_and(fits)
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

/// Converts the value of a lookup's condition exactly as the writer converts the values of that column.
pub(super) fn condition(table: &Table, column: &str, value: &Value) -> SqlValue {
    let type_in = |columns: &[Column]| columns.iter().find(|(name, _)| name == column).map(|(_, it)| *it);
    match (type_in(&table.keys), value) {
        (Some(column_type), Value::String(text)) => key(text, column_type),
        // The column `room` is neither a key nor a field.
        (of_key, _) => field(value.clone(), of_key.or_else(|| type_in(&table.fields)).unwrap_or(ColumnType::Text)),
    }
}

/// Returns a stored value as reads and hits compare it.
pub(super) fn cell(value: ValueRef<'_>) -> Cell<'_> {
    match value {
        ValueRef::Null => Cell::Null,
        ValueRef::Integer(number) => Cell::Number(number as f64),
        ValueRef::Real(number) => Cell::Number(number),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => Cell::Bytes(bytes),
    }
}

/// Returns a value as text, which undoes [`key`]. `null` is the empty text.
pub(super) fn text_of(value: ValueRef<'_>) -> String {
    match value {
        ValueRef::Integer(number) => number.to_string(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => String::from_utf8_lossy(bytes).into_owned(),
        ValueRef::Real(number) => number.to_string(),
        ValueRef::Null => String::new(),
    }
}

/// Converts a value of a result, whose column may have a [`declared`] type.
pub(super) fn result(value: ValueRef<'_>, declared_type: Option<&str>, integers: Integers) -> Value {
    let is = |column_type| declared_type == Some(declared(column_type));
    match value {
        ValueRef::Null => Value::Null,
        ValueRef::Integer(number @ (0 | 1)) if is(ColumnType::Boolean) => (number == 1).into(),
        ValueRef::Integer(number)
            if number.unsigned_abs() > SAFE_INTEGER_MAX && integers == Integers::LargeAsStrings =>
        {
            number.to_string().into()
        }
        ValueRef::Integer(number) => number.into(),
        ValueRef::Real(number) => number.into(),
        ValueRef::Text(bytes) | ValueRef::Blob(bytes) => {
            let parsed = is(ColumnType::Json).then(|| conflux_core::plain_json::from_slice(bytes).ok()).flatten();
            parsed.unwrap_or_else(|| String::from_utf8_lossy(bytes).into())
        }
    }
}
