//! A lookup: the conditions with which a call searches the rows of all rooms, and the index that answers them.

use std::ops::{Bound, RangeBounds};

use serde_json::{Map, Value};

use crate::api::tables::Table;

/// `find` fails if more rows match, unless the lookup has a limit.
pub const FIND_ROWS_MAX: usize = 1000;

/// `find` fails if its rows are larger.
pub const FIND_BYTES_MAX: usize = 8 << 20;

/// `count` fails if more rows match, unless the lookup has a limit.
pub const COUNT_ROWS_MAX: usize = 10_000;

/// The conditions of [`Context::find`](crate::Context::find) and [`Context::count`](crate::Context::count).
///
/// A lookup has equalities on the first columns of one of the table's indexes, and may bound the next column.
///
/// ```
/// use conflux_core::Lookup;
///
/// // This needs an index that begins with `category` and `price`.
/// let dearest = Lookup::new("listings").equal("category", "books").range("price", 100..500).descending().limit(20);
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Lookup {
    table: String,
    equal: Map<String, Value>,
    ranges: Vec<(String, ValueRange)>,
    is_descending: bool,
    limit: Option<usize>,
}

/// The lower and the upper bound of a column's values.
pub type ValueRange = (Bound<Value>, Bound<Value>);

const UNBOUNDED: ValueRange = (Bound::Unbounded, Bound::Unbounded);

/// A mistake in a [`Lookup`].
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum LookupMistake {
    /// The container does not declare the table.
    #[error("there is no table {table:?}; {}", declared("tables", known))]
    UnknownTable { table: String, known: Vec<String> },
    /// The table does not have the column.
    #[error("the table {table:?} has no column {column:?}; {}", declared("columns", known))]
    UnknownColumn { table: String, column: String, known: Vec<String> },
    /// No index begins with the columns of the conditions.
    #[error("the table {table:?} has no index for these conditions: add {} to its `indexes`", listed(columns))]
    NoIndex { table: String, columns: Vec<String> },
    /// More than one column has bounds.
    #[error(
        "only one column can have bounds, but both {first:?} and {second:?} have them: filter the rows by the other"
    )]
    SeveralRanges { first: String, second: String },
    /// A job has bounds.
    #[error("a job takes only equalities, but {column:?} has bounds: let its mutation skip the other rooms")]
    RangeInJob { column: String },
    /// The conditions are not an object.
    #[error("the conditions must be an object such as {{ user: caller }}, not {given}")]
    Conditions { given: Value },
    /// The condition of a column is neither a value nor valid bounds.
    #[error(
        "the condition for {column:?} is {given}, but must be a string, a number, a boolean, null, or bounds such as \
         {{ gte: 1, lt: 10 }}"
    )]
    Condition { column: String, given: Value },
    /// A bound has no place in the order of values.
    #[error("a bound of {column:?} is {given}, but must be a string, a number or a boolean")]
    Bound { column: String, given: Value },
    /// A number bounds a column of texts, in whose order 10 is below 9.
    #[error(
        "the bound {given} is a number, but the column {column:?} has texts, among which 10 is below 9: declare the column \
         as `integer` or `real`, or pass a string"
    )]
    NumberBoundsText { column: String, given: Value },
    /// The options are invalid.
    #[error("the options are {given}, but must be like {{ limit: 20, desc: true }}, with a whole number from 0 on")]
    Options { given: Value },
    /// The limit is too high.
    #[error("the limit is {limit}, but may be at most {rows_max}")]
    Limit { limit: usize, rows_max: usize },
}

fn declared(what: &str, names: &[String]) -> String {
    if names.is_empty() { format!("no {what} are declared") } else { format!("the {what} are {}", names.join(", ")) }
}

fn listed(columns: &[String]) -> String {
    format!("['{}']", columns.join("', '"))
}

/// A lookup whose index is chosen.
#[derive(Clone, Debug)]
pub struct IndexScan<'a> {
    /// The table.
    pub table: &'a Table,
    /// The declared columns of the index. The empty list stands for the index of the room and the keys, which each table has.
    pub index: &'a [String],
    /// The values of the first columns of [`Table::order_of`] the index. `null` matches `null`.
    pub equal: Vec<Value>,
    /// The bounds of the next column. A row with `null` in that column is outside of any bound.
    pub range: ValueRange,
    /// Whether the order is reversed.
    pub is_reversed: bool,
    /// The scan ends after this many rows.
    pub limit: usize,
}

impl Lookup {
    /// Begins a lookup of all rows of a table.
    #[must_use]
    pub fn new(table: &str) -> Lookup {
        Lookup { table: table.into(), equal: Map::new(), ranges: Vec::new(), is_descending: false, limit: None }
    }

    /// Keeps the rows in which a column has this value.
    #[must_use]
    pub fn equal(mut self, column: &str, value: impl Into<Value>) -> Lookup {
        self.equal.insert(column.into(), value.into());
        self
    }

    /// Keeps the rows in which a column's value is in this range.
    #[must_use]
    pub fn range<T: Clone + Into<Value>>(mut self, column: &str, range: impl RangeBounds<T>) -> Lookup {
        let bounds = (range.start_bound().cloned().map(T::into), range.end_bound().cloned().map(T::into));
        self.ranges.push((column.into(), bounds));
        self
    }

    /// Reverses the order of the index.
    #[must_use]
    pub fn descending(self) -> Lookup {
        Lookup { is_descending: true, ..self }
    }

    /// Stops after this many rows.
    #[must_use]
    pub fn limit(self, rows: usize) -> Lookup {
        Lookup { limit: Some(rows), ..self }
    }

    pub(crate) fn table(&self) -> &str {
        &self.table
    }

    /// Reads the arguments of a script's `find`, `count` or `each`. `options` may be `null`.
    ///
    /// # Errors
    /// Fails if a condition or an option has the wrong form.
    #[doc(hidden)]
    pub fn parse(table: &str, conditions: Value, options: &Value) -> Result<Lookup, LookupMistake> {
        let Value::Object(conditions) = conditions else { return Err(LookupMistake::Conditions { given: conditions }) };
        let mut lookup = Lookup::new(table);
        for (column, given) in conditions {
            if !given.is_object() && !given.is_array() {
                lookup.equal.insert(column, given);
                continue;
            }
            match parse_range(&given) {
                Some(range) => lookup.ranges.push((column, range)),
                None => return Err(LookupMistake::Condition { column, given }),
            }
        }
        lookup.with_options(options).ok_or_else(|| LookupMistake::Options { given: options.clone() })
    }

    fn with_options(mut self, options: &Value) -> Option<Lookup> {
        if options.is_null() {
            return Some(self);
        }
        for (name, value) in options.as_object()? {
            match name.as_str() {
                "limit" => self.limit = Some(usize::try_from(value.as_u64()?).ok()?),
                "desc" => self.is_descending = value.as_bool()?,
                _ => return None,
            }
        }
        Some(self)
    }

    /// Chooses the first index that fits. Without a limit, the scan ends one row after `rows_max`.
    pub(crate) fn scan<'a>(&self, tables: &'a [Table], rows_max: usize) -> Result<IndexScan<'a>, LookupMistake> {
        let limit = match self.limit {
            Some(limit) if limit > rows_max => return Err(LookupMistake::Limit { limit, rows_max }),
            Some(limit) => limit,
            None => rows_max + 1,
        };
        self.check_values()?;
        let (bounded, range) = match &self.ranges[..] {
            [] => (None, UNBOUNDED),
            [(column, range)] => (Some(column.as_str()), range.clone()),
            [(first, _), (second, _), ..] => {
                return Err(LookupMistake::SeveralRanges { first: first.clone(), second: second.clone() });
            }
        };
        let table = self.table_in(tables)?;
        if let Some(column) = bounded {
            check_order(table, column, &range)?;
        }
        let (index, equal) =
            self.fitting_index(table, |next| bounded.is_none() || next.map(|(column, _)| column) == bounded)?;
        Ok(IndexScan { table, index, equal, range, is_reversed: self.is_descending, limit })
    }

    /// Returns the scan for the next rows of a job, in the order of their rooms and after the room `cursor`.
    ///
    /// # Errors
    /// Fails unless the lookup has only equalities, on all columns of an index.
    #[doc(hidden)]
    pub fn scan_of_job<'a>(&self, tables: &'a [Table], cursor: Option<&str>) -> Result<IndexScan<'a>, LookupMistake> {
        if let Some((column, _)) = self.ranges.first() {
            return Err(LookupMistake::RangeInJob { column: column.clone() });
        }
        let table = self.table_in(tables)?;
        let (index, equal) = self.fitting_index(table, |next| next == Some(("room", false)))?;
        let after = cursor.map_or(Bound::Unbounded, |room| Bound::Excluded(room.into()));
        Ok(IndexScan { table, index, equal, range: (after, Bound::Unbounded), is_reversed: false, limit: 1 })
    }

    /// Refuses the values that [`parse`](Self::parse) refuses, which Rust can still pass. A bound of NaN is `null`, for example.
    fn check_values(&self) -> Result<(), LookupMistake> {
        for (column, value) in &self.equal {
            if !has_order(value) && !value.is_null() {
                return Err(LookupMistake::Condition { column: column.clone(), given: value.clone() });
            }
        }
        for (column, (lower, upper)) in &self.ranges {
            for bound in [lower, upper] {
                if let Bound::Included(value) | Bound::Excluded(value) = bound
                    && !has_order(value)
                {
                    return Err(LookupMistake::Bound { column: column.clone(), given: value.clone() });
                }
            }
        }
        Ok(())
    }

    fn columns(&self) -> impl Iterator<Item = &String> {
        self.equal.keys().chain(self.ranges.iter().map(|(column, _)| column))
    }

    fn table_in<'a>(&self, tables: &'a [Table]) -> Result<&'a Table, LookupMistake> {
        let Some(table) = tables.iter().find(|table| table.name == self.table) else {
            let known = tables.iter().map(|table| table.name.clone()).collect();
            return Err(LookupMistake::UnknownTable { table: self.table.clone(), known });
        };
        match self.columns().find(|column| table.column_names().all(|known| known != *column)) {
            Some(column) => Err(LookupMistake::UnknownColumn {
                table: table.name.clone(),
                column: column.clone(),
                known: table.column_names().map(str::to_owned).collect(),
            }),
            None => Ok(table),
        }
    }

    /// Returns the first index that begins with the columns of the equalities, and their values in its order. `may_follow` judges
    /// the next column of the order.
    fn fitting_index<'a>(
        &self,
        table: &'a Table,
        may_follow: impl Fn(Option<(&str, bool)>) -> bool,
    ) -> Result<(&'a [String], Vec<Value>), LookupMistake> {
        let fit = |index: &'a [String]| {
            let mut order = table.order_of(index);
            let first = Vec::from_iter(order.by_ref().take(self.equal.len()).map(|(column, _)| column));
            let has_all = self.equal.keys().all(|column| first.contains(&column.as_str()));
            let values = || Vec::from_iter(first.iter().map(|column| self.equal[*column].clone()));
            (has_all && may_follow(order.next())).then(|| (index, values()))
        };
        // The index of the room and the keys comes first, so that a further index does not change the order of all rows.
        let mut indexes = [&[][..]].into_iter().chain(table.indexes.iter().map(Vec::as_slice));
        indexes.find_map(fit).ok_or_else(|| LookupMistake::NoIndex {
            table: table.name.clone(),
            columns: self.columns().cloned().collect(),
        })
    }
}

fn has_order(value: &Value) -> bool {
    value.is_string() || value.is_number() || value.is_boolean()
}

/// Fails if a bound of a column would be compared as a text, although it is a number.
fn check_order(table: &Table, column: &str, (lower, upper): &ValueRange) -> Result<(), LookupMistake> {
    let declared = table.keys.iter().chain(&table.fields).find(|(name, _)| name == column);
    // Only `room` is not declared.
    let has_texts = declared.is_none_or(|(_, column_type)| column_type.is_text());
    for bound in [lower, upper] {
        if let Bound::Included(value) | Bound::Excluded(value) = bound
            && has_texts
            && value.is_number()
        {
            return Err(LookupMistake::NumberBoundsText { column: column.into(), given: value.clone() });
        }
    }
    Ok(())
}

/// Reads bounds such as `{gte: 1, lt: 10}`.
fn parse_range(given: &Value) -> Option<ValueRange> {
    let mut range = UNBOUNDED;
    for (name, value) in given.as_object()? {
        let (side, bound) = match name.as_str() {
            "gt" => (&mut range.0, Bound::Excluded(value.clone())),
            "gte" => (&mut range.0, Bound::Included(value.clone())),
            "lt" => (&mut range.1, Bound::Excluded(value.clone())),
            "lte" => (&mut range.1, Bound::Included(value.clone())),
            _ => return None,
        };
        if !has_order(value) || *side != Bound::Unbounded {
            return None;
        }
        *side = bound;
    }
    (range != UNBOUNDED).then_some(range)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::tables::ColumnType;

    fn tables() -> Vec<Table> {
        let listings = Table::new("listings", "listings.$id")
            .column("category", ColumnType::Text)
            .column("price", ColumnType::Integer)
            .column("seller", ColumnType::Text)
            .index(["category", "price desc"])
            .index(["category", "seller"])
            .index(["seller"]);
        vec![listings]
    }

    fn parsed(conditions: Value) -> Lookup {
        Lookup::parse("listings", conditions, &Value::Null).unwrap()
    }

    fn mistake(lookup: &Lookup) -> String {
        lookup.scan(&tables(), FIND_ROWS_MAX).unwrap_err().to_string()
    }

    #[test]
    fn a_lookup_takes_the_first_index_that_fits() {
        let tables = tables();
        for (conditions, index, equal) in [
            (json!({}), "", json!([])),
            (json!({"id": "7", "room": "a"}), "", json!(["a", "7"])),
            (json!({"room": {"gt": "a"}}), "", json!([])),
            (json!({"category": null}), "category, price desc", json!([null])),
            (json!({"price": {"lt": 5}, "category": "books"}), "category, price desc", json!(["books"])),
            (json!({"category": "books", "seller": {"gte": "a"}}), "category, seller", json!(["books"])),
            (json!({"seller": "anna", "category": "books"}), "category, seller", json!(["books", "anna"])),
            (json!({"room": "a", "seller": "anna"}), "seller", json!(["anna", "a"])),
        ] {
            let scan = parsed(conditions.clone()).scan(&tables, FIND_ROWS_MAX).unwrap();
            assert_eq!((scan.index.join(", "), Value::from(scan.equal)), (index.to_owned(), equal), "{conditions}");
        }
    }

    #[test]
    fn a_lookup_without_an_index_names_one_that_fits() {
        let lookup = parsed(json!({"price": {"gt": 1}, "seller": "anna"}));
        assert!(mistake(&lookup).ends_with("add ['seller', 'price'] to its `indexes`"));
        let extended = [tables().remove(0).index(["seller", "price"])];
        assert!(lookup.scan(&extended, FIND_ROWS_MAX).is_ok());
    }

    #[test]
    fn an_index_that_repeats_a_column_drops_no_condition() {
        let tables = [tables().remove(0).index(["price", "price"])];
        let scan = parsed(json!({"price": 1, "seller": "anna"})).scan(&tables, FIND_ROWS_MAX);
        assert!(matches!(scan, Err(LookupMistake::NoIndex { .. })));
    }

    #[test]
    fn a_mistake_names_the_wrong_part() {
        let listings = || Lookup::new("listings");
        for (lookup, expected) in [
            (Lookup::new("users"), "there is no table \"users\"; the tables are listings"),
            (listings().equal("title", 1), "no column \"title\"; the columns are room, id, category, price, seller"),
            (listings().range("price", 1_i64..).range("id", 1_i64..), "both \"price\" and \"id\" have them"),
            (listings().equal("seller", json!(["anna"])), "the condition for \"seller\" is [\"anna\"]"),
            (listings().range("category", 9_i64..), "the column \"category\" has texts"),
            (listings().range("price", ..f64::NAN), "a bound of \"price\" is null"),
            (listings().limit(1001), "the limit is 1001, but may be at most 1000"),
        ] {
            assert!(mistake(&lookup).contains(expected), "{}", mistake(&lookup));
        }
    }

    #[test]
    fn a_scan_without_a_limit_asks_for_one_more_row() {
        let tables = tables();
        let limit = |lookup: Lookup| lookup.scan(&tables, 10).unwrap().limit;
        let all = Lookup::new("listings");
        assert_eq!([limit(all.clone()), limit(all.clone().limit(10)), limit(all.limit(0))], [11, 10, 0]);
    }

    #[test]
    fn a_script_and_rust_write_the_same_lookup() {
        let conditions = json!({"category": "books", "price": {"gte": 100, "lt": 500}});
        let built = Lookup::new("listings").equal("category", "books").range("price", 100_i64..500);
        let options = json!({"limit": 20, "desc": true});
        assert_eq!(Lookup::parse("listings", conditions, &options), Ok(built.descending().limit(20)));
    }

    #[test]
    fn malformed_conditions_and_options_are_refused() {
        let refusal = |conditions: Value, options: Value| Lookup::parse("listings", conditions, &options).unwrap_err();
        assert!(matches!(refusal(json!([]), Value::Null), LookupMistake::Conditions { .. }));
        for given in [json!({}), json!([1]), json!({"gt": null}), json!({"gt": 1, "gte": 2}), json!({"like": "a"})] {
            assert!(matches!(refusal(json!({"price": given}), Value::Null), LookupMistake::Condition { .. }));
        }
        for given in [json!(5), json!({"limit": -1}), json!({"limit": 1.5}), json!({"desc": 1}), json!({"skip": 1})] {
            assert!(matches!(refusal(json!({}), given), LookupMistake::Options { .. }));
        }
    }

    #[test]
    fn a_job_needs_equalities_on_a_whole_index() {
        let tables = tables();
        let scan = |conditions: Value| parsed(conditions).scan_of_job(&tables, Some("b"));
        let by_seller = scan(json!({"seller": "anna"})).unwrap();
        assert_eq!(by_seller.index.join(", "), "seller");
        assert_eq!(by_seller.range, (Bound::Excluded(json!("b")), Bound::Unbounded));
        assert!(scan(json!({})).unwrap().index.is_empty());
        assert!(matches!(scan(json!({"category": "books"})), Err(LookupMistake::NoIndex { .. })));
        assert!(matches!(scan(json!({"seller": {"gt": "a"}})), Err(LookupMistake::RangeInJob { .. })));
    }
}
