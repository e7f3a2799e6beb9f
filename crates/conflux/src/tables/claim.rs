//! The unique values that rooms have, and the rooms that share one.

use std::fmt;
use std::sync::Arc;

use conflux_core::RoomName;
use conflux_core::lookups::UniqueRule;
use serde_json::Value;

/// Two values of one rule have the same digest exactly if SQLite finds them equal.
pub(crate) type ValueDigest = [u8; 16];

/// A unique value that an import would give to a room.
pub(crate) struct Claim {
    pub(crate) rule: Arc<UniqueRule>,
    pub(crate) room: RoomName,
    /// The result of [`value_text`], which needs less memory than the items.
    pub(crate) value: String,
}

impl Claim {
    pub(super) fn items(&self) -> Result<Vec<Value>, serde_json::Error> {
        conflux_core::plain_json::from_str(&format!("[{}]", self.value))
    }
}

/// Returns the JSON of a unique value's items, separated by commas.
pub(crate) fn value_text(items: &[Value]) -> String {
    Vec::from_iter(items.iter().map(Value::to_string)).join(", ")
}

/// Two rows that have the same unique value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Duplicate {
    table: String,
    columns: Vec<String>,
    rooms: [String; 2],
}

impl Duplicate {
    pub(crate) fn new(rule: &UniqueRule, rooms: [&str; 2]) -> Duplicate {
        let mut rooms = rooms.map(str::to_owned);
        rooms.sort();
        Duplicate { table: rule.table.name.clone(), columns: rule.column_names().map(str::to_owned).collect(), rooms }
    }
}

impl fmt::Display for Duplicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Duplicate { table, columns, rooms: [first, second] } = self;
        if first == second {
            write!(f, "two rows of the room {first:?}")?;
        } else {
            write!(f, "the rooms {first:?} and {second:?}")?;
        }
        write!(f, " share a value of {} in the table {table}", columns.join(", "))
    }
}
