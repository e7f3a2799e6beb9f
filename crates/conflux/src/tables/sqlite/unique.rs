//! Compares unique values outside of calls: with each other by their digests, and with the rows of the file.

use conflux_core::lookups::UniqueRule;
use conflux_core::{ColumnType, RoomScope, Table};
use rusqlite::types::Value as SqlValue;
use rusqlite::{OptionalExtension, params_from_iter};
use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::tables::claim::{Claim, Duplicate, ValueDigest};
use crate::tables::results::{BEHIND, TableFault};
use crate::tables::schema::{Schema, TableSet};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::upkeep::UNLIMITED;
use crate::tables::sqlite::values;

/// The reals in this range that have no fraction are equal to an integer.
const INTEGERS: std::ops::Range<f64> = i64::MIN as f64..-(i64::MIN as f64);

/// Computes the digests of unique values.
#[derive(Default)]
pub(in crate::tables) struct ValueDigester {
    /// Shows which texts SQLite stores as numbers. It is opened for the first text in a column of numbers.
    scratch: Option<Box<Database>>,
}

impl ValueDigester {
    /// The hash is cryptographic, because a user who could make two values collide could stop every deploy.
    pub(in crate::tables) fn digest(&mut self, rule: &UniqueRule, items: &[Value]) -> Result<ValueDigest, TableFault> {
        let mut hasher = Sha256::new();
        let mut add = |class: u8, bytes: &[u8]| {
            hasher.update([class]);
            hasher.update((bytes.len() as u64).to_le_bytes());
            hasher.update(bytes);
        };
        for (column, item) in rule.column_names().zip(items) {
            match self.stored(&rule.table, column, item)? {
                SqlValue::Null => add(0, &[]),
                SqlValue::Integer(number) => add(1, &number.to_le_bytes()),
                SqlValue::Real(number) if number.fract() == 0.0 && INTEGERS.contains(&number) => {
                    add(1, &(number as i64).to_le_bytes());
                }
                SqlValue::Real(number) => add(2, &number.to_le_bytes()),
                SqlValue::Text(text) => add(3, text.as_bytes()),
                SqlValue::Blob(bytes) => add(4, &bytes),
            }
        }
        let mut digest = ValueDigest::default();
        digest.copy_from_slice(&hasher.finalize()[..size_of::<ValueDigest>()]);
        Ok(digest)
    }

    /// Returns an item as SQLite stores it.
    fn stored(&mut self, table: &Table, column: &str, item: &Value) -> Result<SqlValue, TableFault> {
        let value = values::condition(table, column, item);
        let declared = table.keys.iter().chain(&table.fields).find(|(name, _)| name == column);
        let read = match (&value, declared) {
            (SqlValue::Text(_), Some((_, ColumnType::Integer | ColumnType::Boolean))) => "select whole from numbers",
            (SqlValue::Text(_), Some((_, ColumnType::Real))) => "select fractional from numbers",
            _ => return Ok(value),
        };
        if self.scratch.is_none() {
            let database = Database::connect(None)?;
            database.connection.execute_batch("create table numbers (whole INTEGER, fractional REAL)")?;
            self.scratch = Some(Box::new(database));
        }
        let connection = &self.scratch.as_ref().expect("it has been opened").connection;
        let write = "replace into numbers (rowid, whole, fractional) values (1, ?1, ?1)";
        connection.prepare_cached(write)?.execute([&value])?;
        let stored = connection.prepare_cached(read)?.query_row([], |row| row.get(0))?;
        Ok(stored)
    }
}

/// Returns the columns of a rule for SQL, each followed by `suffix`. The names were checked, so they need no escaping.
fn joined(rule: &UniqueRule, suffix: &str, separator: &str) -> String {
    Vec::from_iter(rule.column_names().map(|name| format!(r#""{name}"{suffix}"#))).join(separator)
}

/// Fails unless the file has all rows of a rule's table.
fn check_built(schema: &Schema, building: TableSet, rule: &UniqueRule) -> Result<(), TableFault> {
    let name = &rule.table.name;
    match schema.tables.iter().position(|table| table.name == *name && table.unique.contains(&rule.unique)) {
        Some(nth) if building >> nth & 1 == 0 => Ok(()),
        _ => Err(TableFault::behind(format!("{BEHIND}: the table {name} is being built, as `conflux status` shows"))),
    }
}

impl Database {
    /// Returns the first of `claims` whose value a room outside `scope` has, with that duplicate.
    pub(in crate::tables) fn taken_claim(
        &self,
        schema: &Schema,
        building: TableSet,
        claims: Vec<Claim>,
        scope: &RoomScope,
    ) -> Result<Option<(Claim, Duplicate)>, TableFault> {
        for claim in claims {
            check_built(schema, building, &claim.rule)?;
            if let Some(holder) = self.holder_outside(&claim, scope)? {
                let duplicate = Duplicate::new(&claim.rule, [&*claim.room, holder.as_str()]);
                return Ok(Some((claim, duplicate)));
            }
        }
        Ok(None)
    }

    fn holder_outside(&self, claim: &Claim, scope: &RoomScope) -> Result<Option<String>, TableFault> {
        let rule = &*claim.rule;
        let sql = format!(r#"select room from "_{}" where {}"#, rule.table.name, joined(rule, " = ?", " and "));
        let items = claim.items().map_err(TableFault::other)?;
        let parameters =
            rule.column_names().zip(&items).map(|(column, item)| values::condition(&rule.table, column, item));
        let mut statement = self.connection.prepare_cached(&sql)?;
        let mut rows = statement.query(params_from_iter(parameters))?;
        while let Some(row) = rows.next()? {
            let room: String = row.get(0)?;
            if !scope.contains(&room) {
                return Ok(Some(room));
            }
        }
        Ok(None)
    }

    /// Returns two rows that break a `unique`, if there are any. It reads the whole index of each rule.
    pub(in crate::tables) fn first_duplicate(
        &self,
        schema: &Schema,
        building: TableSet,
    ) -> Result<Option<Duplicate>, TableFault> {
        for rule in UniqueRule::all_of(&schema.tables) {
            check_built(schema, building, &rule)?;
            let name = &rule.table.name;
            let conditions = joined(&rule, " is not null", " and ");
            let columns = joined(&rule, "", ", ");
            let sql = format!(
                r#"select min(room), max(room) from "_{name}" where {conditions} group by {columns} having count(*) > 1 limit 1"#
            );
            let read_rooms =
                |row: &rusqlite::Row<'_>| -> rusqlite::Result<[String; 2]> { Ok([row.get(0)?, row.get(1)?]) };
            let found = self.within(UNLIMITED, || Ok(self.connection.query_row(&sql, [], read_rooms).optional()?))?;
            if let Some([first, second]) = found {
                return Ok(Some(Duplicate::new(&rule, [first.as_str(), second.as_str()])));
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Asserts that two of `items` have the same digest exactly if SQLite finds them equal in the column `it`.
    fn compare_with_sqlite(table: Table, items: &[Value]) {
        let table = table.unique(["it"], "taken");
        let rule = UniqueRule::all_of(std::slice::from_ref(&table)).remove(0);
        let column = table.keys.iter().chain(&table.fields).next().unwrap();
        let database = Database::connect(None).unwrap();
        let connection = &database.connection;
        connection.execute_batch(&format!("create table items (nth, {})", values::definition(column))).unwrap();
        let mut digester = ValueDigester::default();
        let mut digests = Vec::new();
        for (nth, item) in (0_i64..).zip(items) {
            connection
                .execute("insert into items values (?, ?)", (nth, values::condition(&table, "it", item)))
                .unwrap();
            digests.push(digester.digest(&rule, std::slice::from_ref(item)).unwrap());
        }

        let mut pairs = connection.prepare("select a.nth, b.nth, a.it = b.it from items a, items b").unwrap();
        let mut rows = pairs.query([]).unwrap();
        while let Some(row) = rows.next().unwrap() {
            let [one, other] = [0, 1].map(|nth| row.get::<_, u32>(nth).unwrap() as usize);
            let is_equal: bool = row.get(2).unwrap();
            assert_eq!(digests[one] == digests[other], is_equal, "{column:?}: {} and {}", items[one], items[other]);
        }
    }

    #[test]
    fn digests_are_equal_exactly_if_the_stored_values_are() {
        let texts = ["1", "01", " 1 ", "1.0", "1e0", "1.5", "0", "-0", "true", "a", "A", "", "[1]", "9007199254740993"];
        let texts = texts.map(Value::from);
        let numbers = [json!(1), json!(1.0), json!(1.5), json!(0), json!(-0.0), json!(1e300), json!(u64::MAX)];
        let limits = [json!(i64::MAX), json!(INTEGERS.end), json!(i64::MIN), json!(INTEGERS.start)];
        let others = [json!(9_007_199_254_740_993_i64), json!(true), json!(false), json!([1]), json!({"a": 1})];
        let all = [&texts[..], &numbers[..], &limits[..], &others[..]].concat();
        for column_type in [ColumnType::Text, ColumnType::Name, ColumnType::Integer] {
            compare_with_sqlite(Table::new("items", "$it").column("it", column_type), &texts);
            compare_with_sqlite(Table::new("items", "").column("it", column_type), &all);
        }
        for column_type in [ColumnType::Real, ColumnType::Boolean, ColumnType::Json] {
            compare_with_sqlite(Table::new("items", "").column("it", column_type), &all);
        }
    }
}
