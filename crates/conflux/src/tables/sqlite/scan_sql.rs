//! The statement of a lookup, which hides the replaced rows of the copy, merges the others with the overlay, and then limits.

use std::ops::Bound;

use conflux_core::Table;
use conflux_core::bugs::{self, Bug};
use conflux_core::lookups::IndexScan;
use rusqlite::types::Value as SqlValue;
use serde_json::Value;

use crate::tables::results::TableFault;
use crate::tables::sqlite::layout::{direction, index_name, names, sign_in_index, unique_index_name};
use crate::tables::sqlite::values;

/// Returns the name of the overlay's rows of a table. No declared name has a space.
pub(super) fn rows_name(table: &Table) -> String {
    format!(r#""{} rows""#, table.name)
}

/// Returns the name of the overlay's list of the prefixes under which it hides the rows of the copy.
pub(super) fn hidden_name(table: &Table) -> String {
    format!(r#""{} hidden""#, table.name)
}

/// Returns the name of an index on the overlay's rows. The position `None` is the index of the room and the keys.
pub(super) fn overlay_index_name(table: &Table, position: Option<usize>) -> String {
    format!(r#""{} rows {}""#, table.name, position.map_or(0, |position| position + 1))
}

/// The result that a lookup asks for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ScanOutput {
    Rows,
    Count,
}

/// The parts of a scan that decide its SQL. The other parts are parameters.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ScanShape {
    output: ScanOutput,
    /// The position among the declared indexes.
    index: Option<usize>,
    equalities: usize,
    /// The operators of the lower and the upper bound.
    bounds: [Option<&'static str>; 2],
    is_reversed: bool,
}

impl ScanShape {
    pub(super) fn of(table: &Table, scan: &IndexScan<'_>, output: ScanOutput) -> Result<ScanShape, TableFault> {
        let index = table.indexes.iter().position(|columns| columns == scan.index);
        if index.is_none() && !scan.index.is_empty() {
            return Err(format!("the table {:?} has no index on {}", table.name, scan.index.join(", ")).into());
        }
        let operator = |bound: &Bound<Value>, including: &'static str, excluding: &'static str| match bound {
            Bound::Included(_) => Some(including),
            Bound::Excluded(_) => Some(excluding),
            Bound::Unbounded => None,
        };
        let bounds = [operator(&scan.range.0, ">=", ">"), operator(&scan.range.1, "<=", "<")];
        Ok(ScanShape { output, index, equalities: scan.equal.len(), bounds, is_reversed: scan.is_reversed })
    }

    /// Returns the statement, which takes the [`parameters`] of a scan.
    pub(super) fn sql(self, table: &Table) -> String {
        let declared = self.index.map_or(&[][..], |position| &table.indexes[position][..]);
        let order = Vec::from_iter(table.order_of(declared));
        let (equal, following) = order.split_at(self.equalities);
        let mut comparisons = Vec::from_iter(equal.iter().map(|(column, _)| (*column, "is")));
        comparisons.extend(self.bounds.into_iter().flatten().map(|operator| (following[0].0, operator)));
        let limit = format!("limit ?{}", comparisons.len() + 1);

        let in_copy = |column: &str| format!(r#"{}stored."{column}""#, sign_in_index(table, declared, column));
        let in_overlay = |column: &str| format!(r#""{column}""#);
        let conditions = |term: ColumnTerm<'_>| {
            let numbered = comparisons.iter().zip(1..);
            let terms = numbered.map(|((column, operator), nth)| format!(" and {} {operator} ?{nth}", term(column)));
            format!("1{}", String::from_iter(terms))
        };
        let select = |term: ColumnTerm<'_>, source: &str| {
            let columns = match self.output {
                ScanOutput::Rows => Vec::from_iter(table.column_names().map(term)).join(", "),
                ScanOutput::Count => "1".to_owned(),
            };
            format!("select {columns} from {source} where {}", conditions(term))
        };

        let stored_index = if declared.is_empty() { unique_index_name(table) } else { index_name(table, declared) };
        let mut copy = format!(r#"main."_{}" as stored indexed by "{stored_index}""#, table.name);
        if bugs::is(Bug::LimitBeforeHiding) {
            copy = format!("(select * from {copy} where {} {limit}) as stored", conditions(&in_copy));
        }
        let overlay = format!("overlay.{} indexed by {}", rows_name(table), overlay_index_name(table, self.index));
        let visible = format!("{} and {}", select(&in_copy, &copy), is_visible(table, &in_copy));
        let both = format!("{visible} union all {}", select(&in_overlay, &overlay));
        match self.output {
            ScanOutput::Rows => format!("{both} {} {limit}", self.order_by(table, following)),
            ScanOutput::Count => format!("select count(*) from ({both} {limit})"),
        }
    }

    /// Returns the clause that sorts by the columns after the equalities. Both indexes have that order, so SQLite only merges.
    fn order_by(self, table: &Table, following: &[(&str, bool)]) -> String {
        let mut terms = Vec::new();
        for &(column, descends) in following {
            if bugs::is(Bug::OrderLacksKeys) && names(&table.keys).any(|key| key == column) {
                continue;
            }
            let position = table.column_names().position(|name| name == column).expect("the index was checked");
            terms.push(format!("{}{}", position + 1, direction(descends != self.is_reversed)));
        }
        if terms.is_empty() { String::new() } else { format!("order by {}", terms.join(", ")) }
    }
}

/// Returns the expression by which a statement reads a column from an index.
type ColumnTerm<'a> = &'a dyn Fn(&str) -> String;

/// Returns the condition that no prefix hides a row of the copy. Most rooms have no prefix, and need only one search.
fn is_visible(table: &Table, in_copy: ColumnTerm<'_>) -> String {
    let has_prefix = |more: &str| {
        format!("exists (select 1 from overlay.{} as hidden where hidden.room = stored.room{more})", hidden_name(table))
    };
    if table.keys.is_empty() {
        return format!("not {}", has_prefix(""));
    }
    let of_length = |length: usize| {
        let keys = names(&table.keys[..length]).map(|key| format!(r#" and hidden."{key}" = {}"#, in_copy(key)));
        has_prefix(&format!(" and hidden._length = {length}{}", String::from_iter(keys)))
    };
    let of_any_length = Vec::from_iter((0..=table.keys.len()).map(of_length)).join(" or ");
    format!("not ({} and ({of_any_length}))", has_prefix(""))
}

/// Returns the values of a scan's equalities, of its bounds, and of its limit.
pub(super) fn parameters(scan: &IndexScan<'_>) -> Vec<SqlValue> {
    let mut columns = scan.table.order_of(scan.index).map(|(column, _)| column);
    let equal = scan.equal.iter().zip(columns.by_ref());
    let mut parameters = Vec::from_iter(equal.map(|(value, column)| values::condition(scan.table, column, value)));
    let bounded = columns.next();
    for bound in [&scan.range.0, &scan.range.1] {
        if let (Bound::Included(value) | Bound::Excluded(value), Some(column)) = (bound, bounded) {
            parameters.push(values::condition(scan.table, column, value));
        }
    }
    parameters.push(SqlValue::Integer(scan.limit.try_into().unwrap_or(i64::MAX)));
    parameters
}
