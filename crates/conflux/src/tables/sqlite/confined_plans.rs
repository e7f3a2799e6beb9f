//! Keeps the [statistics](super::planning) from changing the plans of the selects of one room.
//!
//! A room may have any size, so such a select has no reason to prefer its room to a coarse value. SQLite applies the statistics
//! to all statements, however, and would read a whole room instead of one page of an index.

use std::collections::BTreeMap;

use conflux_core::Select;

use crate::tables::results::TableFault;
use crate::tables::schema::{Schema, TableSet, positions};
use crate::tables::sqlite::confine::{RoomRowsAccess, all_rows, confined};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::program::SqlProgram;

/// The access with which each statement keeps its plan, by the SQL that its author has written.
pub(super) type RoomAccesses = BTreeMap<String, RoomRowsAccess>;

/// A statement of a select of one room, with the plan that it has without statistics.
pub(super) struct ConfinedPlan {
    written: String,
    visible: TableSet,
    read: TableSet,
    steps: Vec<String>,
}

impl Database {
    /// Returns the plans of the selects of one room. The database must not have statistics yet.
    pub(super) fn confined_plans<'a>(
        &self,
        schema: &Schema,
        selects: impl Iterator<Item = &'a Select>,
    ) -> Vec<ConfinedPlan> {
        let statements = selects.filter(|select| !select.sees_all_rooms).flat_map(|select| &select.statements);
        // The check of the select reports a statement that does not compile.
        statements.filter_map(|(_, written)| self.confined_plan(schema, written).ok()).collect()
    }

    fn confined_plan(&self, schema: &Schema, written: &str) -> Result<ConfinedPlan, TableFault> {
        self.compile(written)?;
        let visible = self.tables_not_redefined(written, schema);
        let sql = confined(written, schema, visible, all_rows, RoomRowsAccess::Indexed);
        let read = self.tables_read_by(&SqlProgram::of(&self.connection, &sql)?, schema)?;
        Ok(ConfinedPlan { written: written.to_owned(), visible, read, steps: self.plan_of(&sql)? })
    }

    /// Sets the planner's inputs, and finds the access with which each statement keeps its plan. If a statement has no such
    /// access, the tables that it reads lose their coarse columns.
    pub(super) fn keep_plans(&self, schema: &mut Schema, plans: &[ConfinedPlan]) -> Result<RoomAccesses, TableFault> {
        loop {
            self.set_planner_inputs(schema)?;
            let before = schema.coarse.clone();
            let mut accesses = RoomAccesses::new();
            for plan in plans {
                match self.access_that_keeps(schema, plan) {
                    Some(access) => accesses.extend([(plan.written.clone(), access)]),
                    None => positions(plan.read).for_each(|nth| schema.coarse[nth] = 0),
                }
            }
            if schema.coarse == before {
                return Ok(accesses);
            }
        }
    }

    fn access_that_keeps(&self, schema: &Schema, plan: &ConfinedPlan) -> Option<RoomRowsAccess> {
        [RoomRowsAccess::Indexed, RoomRowsAccess::IndexedInLargeRoom].into_iter().find(|access| {
            let sql = confined(&plan.written, schema, plan.visible, all_rows, *access);
            self.plan_of(&sql).is_ok_and(|steps| steps == plan.steps)
        })
    }
}
