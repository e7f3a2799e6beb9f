//! A lookup: the conditions with which a call searches the rows of all rooms, and the index that answers them.

use std::ops::{Bound, RangeBounds};

use serde_json::{Map, Value};

use crate::api::tables::Table;

/// `find` fails if more rows match, unless the lookup has a limit.
pub const FIND_ROWS_MAX: usize = 1000;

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
        let (bounded, range) = match &self.ranges[..] {
            [] => (None, UNBOUNDED),
            [(column, range)] => (Some(column.as_str()), range.clone()),
            [(first, _), (second, _), ..] => {
                return Err(LookupMistake::SeveralRanges { first: first.clone(), second: second.clone() });
            }
        };
        let table = self.table_in(tables)?;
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
            let first = order.by_ref().take(self.equal.len());
            let equal: Vec<Value> = first.map(|(column, _)| self.equal.get(column).cloned()).collect::<Option<_>>()?;
            (equal.len() == self.equal.len() && may_follow(order.next())).then_some((index, equal))
        };
        // The index of the room and the keys comes first, so that a further index does not change the order of all rows.
        let mut indexes = [&[][..]].into_iter().chain(table.indexes.iter().map(Vec::as_slice));
        indexes.find_map(fit).ok_or_else(|| LookupMistake::NoIndex {
            table: table.name.clone(),
            columns: self.columns().cloned().collect(),
        })
    }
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
        let has_order = value.is_string() || value.is_number() || value.is_boolean();
        if !has_order || *side != Bound::Unbounded {
            return None;
        }
        *side = bound;
    }
    (range != UNBOUNDED).then_some(range)
}
