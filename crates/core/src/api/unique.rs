//! Checks that an action has not given two rows the same unique value.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use serde_json::Value;

use crate::api::lookup::IndexScan;
use crate::api::table_reader::{AwakeRooms, LookupError, Seeker};
use crate::api::table_rows::{Replacement, Row};
use crate::api::tables::{Table, UniqueColumns};
use crate::base::bugs::{self, Bug};
use crate::base::failure::Failure;
use crate::base::room::RoomName;

/// One call may add this many values. Each needs a lookup, and no time limit can interrupt the check.
const ADDED_VALUES_MAX: usize = 10_000;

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
                narrowed.fields.retain(|(name, _)| names_of(table, unique).any(|column| column == name));
                rules.push(UniqueRule { table: table.clone(), unique: unique.clone(), narrowed });
            }
        }
        rules
    }

    /// Returns the names of the columns, in the order of a value's items.
    pub fn column_names(&self) -> impl Iterator<Item = &str> {
        names_of(&self.table, &self.unique)
    }

    /// Returns the unique value of each row of [`narrowed`](Self::narrowed), with an item for each column. A value with a `null`
    /// never conflicts, and is left out.
    pub fn values<'a>(&'a self, room: &'a str, rows: &'a [Replacement]) -> impl Iterator<Item = Vec<Value>> + 'a {
        let Table { keys, fields, .. } = &self.narrowed;
        let value_of = move |(texts, values): &Row, column: &str| {
            if let Some(nth) = keys.iter().position(|(name, _)| name == column) {
                return Some(Value::from(texts[nth].as_str()));
            }
            match fields.iter().position(|(name, _)| name == column) {
                Some(nth) => (!values[nth].is_null()).then(|| values[nth].clone()),
                None => Some(Value::from(room)),
            }
        };
        let rows = rows.iter().flat_map(|replacement| &replacement.rows);
        rows.filter_map(move |row| names_of(&self.table, &self.unique).map(|column| value_of(row, column)).collect())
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
        let mut replaced = before.complete_rows(Some(after), room, &self.narrowed)?;
        // A runtime may list more rows in one direction than in the other. A row that stays must not excuse its new duplicate.
        let prefixes = BTreeSet::from_iter(written.iter().map(|replacement| replacement.prefix.as_slice()));
        for replacement in &mut replaced {
            replacement.rows.retain(|(keys, _)| (0..=keys.len()).any(|length| prefixes.contains(&keys[..length])));
        }
        let text = |value: &[Value]| Value::from(value).to_string();
        let mut earlier = BTreeMap::<String, usize>::new();
        for value in self.values(room, &replaced) {
            *earlier.entry(text(&value)).or_default() += 1;
        }
        added.retain(|value| match earlier.get_mut(&text(value)) {
            Some(count) if *count > 0 => {
                *count -= 1;
                false
            }
            _ => true,
        });
        Ok(added)
    }
}

/// Returns the names of unique columns, which may be declared with ` desc` for their index.
fn names_of<'a>(table: &'a Table, unique: &'a UniqueColumns) -> impl Iterator<Item = &'a str> {
    table.order_of(&unique.columns).take(unique.columns.len()).map(|(name, _)| name)
}

/// Returns the first rule that an action has broken in one of its `rooms`. `after` has the state after the whole action.
///
/// # Errors
/// Fails if a lookup does, or if the action adds too many values.
pub fn broken_rule<'a>(
    rules: &'a [UniqueRule],
    before: &(dyn AwakeRooms + 'static),
    after: &Seeker,
    rooms: &[&RoomName],
) -> Result<Option<&'a UniqueRule>, LookupError> {
    let rooms = if bugs::is(Bug::UniqueSkipsQueued) { rooms.get(..1).unwrap_or_default() } else { rooms };
    let mut added = Vec::new();
    for rule in rules {
        for room in rooms.iter().filter(|room| rule.table.has_rows_of(room) && after.rooms.contains(room)) {
            added.extend(rule.added_values(before, &*after.rooms, room)?.into_iter().map(|value| (rule, value)));
            if added.len() > ADDED_VALUES_MAX {
                return Err(LookupError::TooManyValues { values_max: ADDED_VALUES_MAX });
            }
        }
    }
    for (rule, value) in added {
        if after.row_count(&rule.scan(value))? > 1 {
            return Ok(Some(rule));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use serde_json::json;

    use super::*;
    use crate::api::table_reader::{FoundRow, TableReader, with_reader};
    use crate::api::table_rows::replacements;
    use crate::api::tables::ColumnType;

    /// An object of the rooms by name.
    struct JsonRooms {
        rooms: Value,
        /// If set, a comparison with another state lists only the row with this key.
        changed_key: Option<&'static str>,
    }

    fn state(rooms: Value) -> JsonRooms {
        JsonRooms { rooms, changed_key: None }
    }

    impl AwakeRooms for JsonRooms {
        fn contains(&self, room: &RoomName) -> bool {
            self.rooms.get(&**room).is_some()
        }

        fn changed_since(&self, _: Option<&dyn AwakeRooms>) -> Vec<RoomName> {
            self.rooms.as_object().unwrap().keys().map(|name| room(name)).collect()
        }

        fn rows(
            &self,
            _: Option<&dyn AwakeRooms>,
            room: &RoomName,
            table: &Table,
        ) -> Result<Vec<Replacement>, Failure> {
            let mut all = replacements(table, None, &self.rooms[&**room]);
            if let Some(key) = self.changed_key {
                all[0].prefix = vec![key.into()];
                all[0].rows.retain(|(keys, _)| keys[0] == key);
            }
            Ok(all)
        }
    }

    /// Counts the rows with a unique value by visiting all rooms.
    struct Counter(UniqueRule);

    impl TableReader for Counter {
        fn find(&self, _: &Seeker, _: &IndexScan<'_>) -> Result<Vec<FoundRow>, LookupError> {
            unreachable!("the check only counts")
        }

        fn count(&self, call: &Seeker, scan: &IndexScan<'_>) -> Result<usize, LookupError> {
            let mut count = 0;
            for room in call.rooms.changed_since(None) {
                let rows = call.rooms.complete_rows(None, &room, &self.0.narrowed)?;
                count += self.0.values(&room, &rows).filter(|value| *value == scan.equal).count();
            }
            Ok(count)
        }
    }

    fn room(name: &str) -> RoomName {
        RoomName::new(name).unwrap()
    }

    fn rule(columns: &[&str]) -> UniqueRule {
        let table = Table::new("profiles", "$id")
            .column("age", ColumnType::Integer)
            .column("handle", ColumnType::Text)
            .column("user", ColumnType::RoomId)
            .unique(columns.iter().copied(), "taken");
        UniqueRule::all_of(&[table]).remove(0)
    }

    fn added(columns: &[&str], before: &JsonRooms, after: &JsonRooms) -> Value {
        json!(rule(columns).added_values(before, after, &room("user/a")).unwrap())
    }

    fn handles(handles: &[&str]) -> JsonRooms {
        state(json!({"user/a": Vec::from_iter(handles.iter().map(|handle| json!({"handle": handle})))}))
    }

    #[test]
    fn only_further_rows_with_a_value_add_it() {
        let added = |before: &[&str], after: &[&str]| added(&["handle"], &handles(before), &handles(after));
        assert_eq!(added(&["x"], &["x", "y"]), json!([["y"]]));
        assert_eq!(added(&["x"], &["x", "x"]), json!([["x"]]));
        assert_eq!(added(&["x", "y"], &["y", "x"]), json!([]));
        assert_eq!(added(&["x", "x", "y"], &["x", "x"]), json!([]));
    }

    #[test]
    fn a_value_has_fields_keys_and_the_room_but_never_null() {
        let after = state(json!({"user/a": {"one": {"handle": "x", "age": 7}, "two": {"age": 8}}}));
        let added = |columns: &[&str]| added(columns, &state(json!({})), &after);
        assert_eq!(added(&["handle", "id", "room", "user"]), json!([["x", "one", "user/a", "a"]]));
        assert_eq!(added(&["handle desc"]), json!([["x"]]));
        assert_eq!(added(&["age"]), json!([[7], [8]]));
    }

    #[test]
    fn an_unchanged_row_does_not_excuse_its_duplicate() {
        let after = JsonRooms { changed_key: Some("1"), ..handles(&["x", "x"]) };
        assert_eq!(added(&["handle"], &handles(&["x"]), &after), json!([["x"]]));
    }

    /// Returns whether an action in the rooms `a` and `b`, which have the handles `x` and `y`, breaks the rule.
    fn is_broken_by(after: Value) -> bool {
        let rules = [rule(&["handle"])];
        let before = state(json!({"a": [{"handle": "x"}], "b": [{"handle": "y"}]}));
        let seeker = Seeker { rooms: Arc::new(state(after)), nth: 0 };
        let check = || broken_rule(&rules, &before, &seeker, &[&room("a"), &room("b")]).unwrap().is_some();
        with_reader(Arc::new(Counter(rule(&["handle"]))), check)
    }

    #[test]
    fn the_check_sees_the_state_after_the_whole_action() {
        assert!(!is_broken_by(json!({"a": [{"handle": "y"}], "b": [{"handle": "x"}]})));
        assert!(!is_broken_by(json!({"b": [{"handle": "x"}]})));
        assert!(is_broken_by(json!({"a": [{"handle": "x"}], "b": [{"handle": "x"}]})));
    }

    #[test]
    fn too_many_values_fail_before_the_first_lookup() {
        let rules = [rule(&["age"])];
        let check = |count: usize| {
            let rows = Vec::from_iter((0..count).map(|age| json!({"age": age})));
            let seeker = Seeker { rooms: Arc::new(state(json!({"a": rows}))), nth: 0 };
            broken_rule(&rules, &state(json!({})), &seeker, &[&room("a")]).unwrap_err()
        };
        assert!(matches!(check(ADDED_VALUES_MAX), LookupError::NoReader));
        assert!(matches!(check(ADDED_VALUES_MAX + 1), LookupError::TooManyValues { .. }));
    }

    #[cfg(feature = "bugs")]
    #[test]
    fn the_planted_bug_admits_a_duplicate_in_a_further_room() {
        bugs::plant(Some(Bug::UniqueSkipsQueued));
        let is_broken = is_broken_by(json!({"a": [{"handle": "x"}], "b": [{"handle": "x"}]}));
        bugs::plant(None);
        assert!(!is_broken);
    }
}
