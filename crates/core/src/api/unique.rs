//! Checks that an action has not given two rows the same unique value.

use std::collections::BTreeMap;
use std::ops::Bound;

use serde_json::Value;

use crate::api::lookup::IndexScan;
use crate::api::table_reader::{AwakeRooms, LookupError, Seeker};
use crate::api::table_rows::{Replacement, Row};
use crate::api::tables::{Table, UniqueColumns};
use crate::base::failure::Failure;
use crate::base::room::RoomName;

/// One `unique` of a table.
#[derive(Clone, Debug)]
pub struct UniqueRule {
    /// The declared table.
    pub table: Table,
    /// The columns and the message.
    pub unique: UniqueColumns,
    /// The table without its other fields, whose rows therefore change only with a unique value.
    pub narrowed: Table,
}

impl UniqueRule {
    /// Returns the rules of a container's tables.
    #[must_use]
    pub fn all_of(tables: &[Table]) -> Vec<UniqueRule> {
        let mut rules = Vec::new();
        for table in tables {
            for unique in &table.unique {
                let mut narrowed = table.clone();
                narrowed.fields.retain(|(name, _)| unique.columns.contains(name));
                rules.push(UniqueRule { table: table.clone(), unique: unique.clone(), narrowed });
            }
        }
        rules
    }

    /// Returns the unique value of each row of [`narrowed`](Self::narrowed), with an item for each column. A value with a `null`
    /// never conflicts, and is left out.
    pub fn values<'a>(&'a self, room: &'a str, rows: &'a [Replacement]) -> impl Iterator<Item = Vec<Value>> + 'a {
        let Table { keys, fields, .. } = &self.narrowed;
        let value_of = move |(texts, values): &Row, column: &String| {
            if let Some(nth) = keys.iter().position(|(name, _)| name == column) {
                return Some(Value::from(texts[nth].as_str()));
            }
            match fields.iter().position(|(name, _)| name == column) {
                Some(nth) => (!values[nth].is_null()).then(|| values[nth].clone()),
                None => Some(Value::from(room)),
            }
        };
        let rows = rows.iter().flat_map(|replacement| &replacement.rows);
        rows.filter_map(move |row| self.unique.columns.iter().map(|column| value_of(row, column)).collect())
    }

    /// Returns the scan that finds two rows if a value is a duplicate.
    #[must_use]
    pub fn scan(&self, value: Vec<Value>) -> IndexScan<'_> {
        let range = (Bound::Unbounded, Bound::Unbounded);
        IndexScan { table: &self.table, index: &self.unique.columns, equal: value, range, is_reversed: false, limit: 2 }
    }

    /// Returns the values that more rows of a room have `after` an action than `before`. A room that already has a duplicate
    /// can thus still change in other ways.
    fn added_values(
        &self,
        before: &(dyn AwakeRooms + 'static),
        after: &(dyn AwakeRooms + 'static),
        room: &RoomName,
    ) -> Result<Vec<Vec<Value>>, Failure> {
        let written = after.complete_rows(Some(before), room, &self.narrowed)?;
        let mut added = Vec::from_iter(self.values(room, &written));
        if added.is_empty() || !before.contains(room) {
            return Ok(added);
        }
        let replaced = before.complete_rows(Some(after), room, &self.narrowed)?;
        let text = |value: &[Value]| Value::from(value).to_string();
        let mut earlier = BTreeMap::<String, usize>::new();
        for value in self.values(room, &replaced) {
            *earlier.entry(text(&value)).or_default() += 1;
        }
        added.retain(|value| match earlier.get_mut(&text(value)) {
            Some(count @ 1..) => {
                *count -= 1;
                false
            }
            _ => true,
        });
        Ok(added)
    }
}

/// Returns the first rule that an action has broken in one of its `rooms`. `after` has the state after the whole action.
///
/// # Errors
/// Fails if a lookup does.
pub fn broken_rule<'a>(
    rules: &'a [UniqueRule],
    before: &(dyn AwakeRooms + 'static),
    after: &Seeker,
    rooms: &[&RoomName],
) -> Result<Option<&'a UniqueRule>, LookupError> {
    for rule in rules {
        for room in rooms.iter().filter(|room| rule.table.has_rows_of(room) && after.rooms.contains(room)) {
            for value in rule.added_values(before, &*after.rooms, room)? {
                if after.row_count(&rule.scan(value))? > 1 {
                    return Ok(Some(rule));
                }
            }
        }
    }
    Ok(None)
}
