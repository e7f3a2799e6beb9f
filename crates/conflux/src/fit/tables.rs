//! Finds the tables and columns that a conversion leaves without any value, and the tables that it builds.

use std::collections::{BTreeMap, BTreeSet};

use conflux_core::conversion::Conversion;
use conflux_core::sleep::STEP;
use conflux_core::{ColumnType, Container, RoomName, Table, hints, panics};

use crate::fit::change::{Change, rooms_in};
use crate::fit::finding::Finding;
use crate::tables::common_tables;

/// What the rooms so far have shown of one table.
#[derive(Default)]
struct Filled {
    has_rows: bool,
    /// The names of the columns that have a value.
    columns: BTreeSet<String>,
}

impl Filled {
    /// Reads the rows of a state, until each column has had a value.
    fn add<C: Container>(&mut self, container: &C, state: &C::State, table: &Table) {
        let is_of_table = |room: &Option<RoomName>| {
            table.kind.as_ref().is_none_or(|kind| room.as_ref().is_some_and(|room| room.kind() == kind))
        };
        let rooms = Vec::from_iter(rooms_in(container, state).into_iter().filter(is_of_table));
        for rooms in rooms.chunks(STEP.0) {
            if self.is_complete(table) {
                return;
            }
            let found = panics::caught("finding the rows", || container.runtime().rows(None, state, rooms, &[table]));
            for (_, values) in found.flatten().into_iter().flatten().flatten().flat_map(|replacement| replacement.rows)
            {
                self.has_rows = true;
                let columns = table.fields.iter().zip(values);
                let filled = columns.filter(|((_, it), value)| *it == ColumnType::RoomId || !value.is_null());
                self.columns.extend(filled.map(|((name, _), _)| name.clone()));
            }
        }
    }

    fn is_complete(&self, table: &Table) -> bool {
        self.has_rows && self.columns.len() == table.fields.len()
    }
}

/// What is filled before and after the conversion, by the name of the table.
#[derive(Default)]
pub(super) struct TableValues(BTreeMap<String, [Filled; 2]>);

/// Returns both declarations of each table that the conversion keeps.
fn kept<C: Container>(conversion: Conversion<'_, C>) -> Vec<[Table; 2]> {
    let earlier = conversion.before.tables();
    let with_earlier = |table: Table| Some([earlier.iter().find(|it| it.name == table.name)?.clone(), table]);
    conversion.next.tables().into_iter().filter_map(with_earlier).collect()
}

fn is_redeclared<C: Container>(conversion: Conversion<'_, C>, table: &Table) -> bool {
    common_tables(conversion.before, conversion.next).iter().all(|common| common.name != table.name)
}

fn has_column(table: &Table, name: &str) -> bool {
    table.fields.iter().any(|(column, _)| column == name)
}

impl TableValues {
    pub(super) fn add<C: Container>(&mut self, conversion: Conversion<'_, C>, change: &Change<'_, C>) {
        let Conversion { before, next, .. } = conversion;
        for [earlier, table] in kept(conversion) {
            if !hints::migrates(next) && !is_redeclared(conversion, &table) {
                continue;
            }
            let [was, is] = self.0.entry(table.name.clone()).or_default();
            is.add(next, change.converted, &table);
            if !is.is_complete(&table) {
                was.add(before, change.state, &earlier);
            }
        }
    }

    pub(super) fn findings<C: Container>(&self, conversion: Conversion<'_, C>) -> Vec<Finding> {
        let present = conversion.before.tables();
        // Only a node that has tables prepares new ones.
        let built =
            conversion.next.tables().into_iter().filter(|table| !present.is_empty() && !present.contains(table));
        let mut findings = Vec::from_iter(built.map(|table| Finding::RebuiltTable { table: table.name }));
        for [earlier, table] in kept(conversion) {
            let Some([was, is]) = self.0.get(&table.name) else { continue };
            if was.has_rows && !is.has_rows {
                findings.push(Finding::EmptiedTable { table: table.name });
                continue;
            }
            // A new column without values is suspect if it has taken the place of one with values.
            let has_removed_values = was.columns.iter().any(|column| !has_column(&table, column));
            for (column, _) in &table.fields {
                let had_values = was.columns.contains(column) || (has_removed_values && !has_column(&earlier, column));
                if had_values && !is.columns.contains(column) {
                    findings.push(Finding::EmptiedColumn { table: table.name.clone(), column: column.clone() });
                }
            }
        }
        findings
    }
}
