//! Finds the rows of a table in a room's state, and the rows that differ between two states.

use serde::Deserialize;
use serde_json::Value;

use crate::api::tables::{ColumnType, Table};
use crate::base::failure::Failure;

/// A row's keys, which are those of the path's `$` parts, and the values of its fields.
pub type Row = (Vec<String>, Vec<Value>);

/// All rows of one room whose keys start with `prefix`. They replace the earlier such rows.
#[derive(Debug, Default, PartialEq, Deserialize)]
pub struct Replacement {
    /// The first keys of the rows.
    pub prefix: Vec<String>,
    /// The rows.
    pub rows: Vec<Row>,
}

/// The replacements for each room and, within that, for each table.
pub type Replacements = Result<Vec<Vec<Replacement>>, Failure>;

/// A JSON value in a runtime's own representation. The key of a list's item is its position in decimal.
pub trait Entries {
    /// Returns whether the value is an object.
    fn is_object(&self) -> bool;

    /// Returns whether the value is `null`.
    fn is_null(&self) -> bool;

    /// Returns an entry of an object or a list.
    fn entry(&self, key: &str) -> Option<&Self>;

    /// Visits the entries of an object or a list.
    fn each_entry(&self, see: &mut dyn FnMut(String, &Self));

    /// Returns at least the keys whose entries differ from those of `earlier`, or `None` if they are not known.
    fn changed_keys(&self, earlier: &Self) -> Option<Vec<String>>;

    /// Converts the value.
    fn to_value(&self) -> Value;
}

impl Entries for Value {
    fn is_object(&self) -> bool {
        Value::is_object(self)
    }

    fn is_null(&self) -> bool {
        Value::is_null(self)
    }

    fn entry(&self, key: &str) -> Option<&Value> {
        match self {
            Value::Array(items) => items.get(key.parse::<usize>().ok()?),
            _ => self.get(key),
        }
    }

    fn each_entry(&self, see: &mut dyn FnMut(String, &Value)) {
        match self {
            Value::Array(items) => {
                for (nth, item) in items.iter().enumerate() {
                    see(nth.to_string(), item);
                }
            }
            Value::Object(entries) => {
                for (key, entry) in entries.iter() {
                    see(key.clone(), entry);
                }
            }
            _ => {}
        }
    }

    fn changed_keys(&self, _: &Value) -> Option<Vec<String>> {
        None
    }

    fn to_value(&self) -> Value {
        self.clone()
    }
}

/// Returns the replacements that turn the rows of `earlier` into those of `state`. Without `earlier`, one has all rows.
pub fn replacements<E: Entries>(table: &Table, earlier: Option<&E>, state: &E) -> Vec<Replacement> {
    let mut walk = RowWalk { table, keys: Vec::new(), found: Vec::new() };
    match earlier {
        Some(earlier) => walk.compare(&table.path, Some(earlier), Some(state)),
        None => walk.replace(&table.path, Some(state)),
    }
    walk.found
}

/// Fills in the columns of the type `roomId`, whatever the container has returned for them.
pub fn set_room_ids(table: &Table, room: &str, replacements: &mut [Replacement]) {
    let id = room.split_once('/').map(|(_, id)| id);
    for (_, values) in replacements.iter_mut().flat_map(|replacement| &mut replacement.rows) {
        for (value, (_, column_type)) in values.iter_mut().zip(&table.fields) {
            if *column_type == ColumnType::RoomId {
                *value = id.map_or(Value::Null, Value::from);
            }
        }
    }
}

/// The state of a walk along a table's path, which collects the replacements of its rows.
struct RowWalk<'a> {
    table: &'a Table,
    /// The keys on the way to the current value.
    keys: Vec<String>,
    found: Vec<Replacement>,
}

impl RowWalk<'_> {
    fn compare<E: Entries>(&mut self, path: &[String], earlier: Option<&E>, value: Option<&E>) {
        let (Some(earlier), Some(value)) = (earlier, value) else {
            return if earlier.is_some() || value.is_some() {
                self.replace(path, value)
            };
        };
        match path {
            [] if self.fields(earlier) == self.fields(value) => {}
            [] => self.replace(path, Some(value)),
            [field, rest @ ..] if !field.starts_with('$') => {
                self.compare(rest, earlier.entry(field), value.entry(field))
            }
            [_, rest @ ..] => {
                let Some(changed) = value.changed_keys(earlier) else { return self.replace(path, Some(value)) };
                for key in changed {
                    let earlier = earlier.entry(&key);
                    let value = value.entry(&key);
                    self.keys.push(key);
                    self.compare(rest, earlier, value);
                    self.keys.pop();
                }
            }
        }
    }

    fn replace<E: Entries>(&mut self, path: &[String], value: Option<&E>) {
        let mut rows = Vec::new();
        if let Some(value) = value {
            self.collect(path, value, &mut rows);
        }
        self.found.push(Replacement { prefix: self.keys.clone(), rows });
    }

    fn collect<E: Entries>(&mut self, path: &[String], value: &E, rows: &mut Vec<Row>) {
        match path {
            [] => rows.extend(self.fields(value).map(|fields| (self.keys.clone(), fields))),
            [field, rest @ ..] if !field.starts_with('$') => {
                if let Some(entry) = value.entry(field) {
                    self.collect(rest, entry, rows);
                }
            }
            [_, rest @ ..] => value.each_entry(&mut |key, entry| {
                self.keys.push(key);
                self.collect(rest, entry, rows);
                self.keys.pop();
            }),
        }
    }

    /// Returns the values of an entry's row. The entry `null` has no row. The node fills in the columns of the type `RoomId`.
    fn fields<E: Entries>(&self, entry: &E) -> Option<Vec<Value>> {
        let field = |name: &str| if entry.is_object() { entry.entry(name) } else { (name == "value").then_some(entry) };
        let values = self.table.fields.iter().map(|(name, column_type)| match column_type {
            ColumnType::RoomId => Value::Null,
            _ => field(name).map_or(Value::Null, E::to_value),
        });
        (!entry.is_null()).then(|| values.collect())
    }
}
