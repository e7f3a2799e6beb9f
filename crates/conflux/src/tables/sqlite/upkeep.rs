//! Work on the whole file: exporting it, checking it for damage, emptying wrong tables, and purging it.

use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use conflux_core::{Index, Table};

use crate::tables::results::{BEHIND, TableFault};
use crate::tables::schema::{Schema, TableSet, positions};
use crate::tables::sqlite::database::Database;
use crate::tables::sqlite::layout::all_columns;
use crate::tables::sqlite::search;
use crate::tables::sqlite::values::{ROOM_DEFINITION, plain_definition};

/// Work on the whole file ends only when the node closes.
pub(super) const UNLIMITED: Duration = Duration::from_secs(24 * 3600);

impl Database {
    /// Returns a file with a plain table for each declared one, and the table `_export` with their index.
    pub(in crate::tables) fn export(
        &mut self,
        schema: &Schema,
        building: TableSet,
        index: Index,
    ) -> Result<Vec<u8>, TableFault> {
        if building != 0 {
            return Err(TableFault::behind(format!("{BEHIND}: some are being built, as `conflux status` shows")));
        }
        self.connection.execute_batch("attach ':memory:' as export")?;
        let mut sql =
            format!(r#"create table export._export ("index" INTEGER); insert into export._export values ({index});"#);
        for table in &schema.tables {
            let name = &table.name;
            let columns = table.keys.iter().chain(&table.fields);
            let columns =
                columns.fold(ROOM_DEFINITION.to_owned(), |all, it| format!("{all}, {}", plain_definition(it)));
            sql += &format!(
                r#"create table export."{name}" ({columns}); insert into export."{name}" select * from main."{name}";"#
            );
        }
        if !self.connection.is_autocommit() {
            sql += "commit";
        }
        let copied = self.within(UNLIMITED, || Ok(self.connection.execute_batch(&sql)?));
        let bytes = copied.and_then(|()| Ok(self.connection.serialize("export")?.to_vec()));
        let detached = self.connection.execute_batch("detach export");
        bytes.and_then(|bytes| Ok(detached.map(|()| bytes)?))
    }

    /// Reads everything. SQLite's own check does not notice a changed value, so each row has a checksum.
    pub(in crate::tables) fn verify(&self, schema: &Schema) -> Result<(), TableFault> {
        let damage = |message: String| Err(TableFault::damage(message));
        self.within(UNLIMITED, || {
            let verdict: String = self.connection.query_row("pragma integrity_check(1)", [], |row| row.get(0))?;
            if verdict != "ok" {
                return damage(verdict);
            }
            for table in &schema.tables {
                let name = &table.name;
                let columns = all_columns(table);
                if self
                    .connection
                    .prepare(&format!(r#"select 1 from "_{name}" where _sum is not checksum({columns})"#))?
                    .exists([])?
                {
                    return damage(format!("a row of {name} does not match its checksum"));
                }
            }
            Ok(())
        })
    }

    /// Returns whether the search index of a table has exactly the words of its rows.
    pub(in crate::tables) fn verify_search(&self, table: &Table) -> Result<bool, TableFault> {
        self.within(UNLIMITED, || Ok(search::index_equals_rows(&self.connection, table)?))
    }

    /// Replaces tables and their indexes by empty ones, which the next passes build.
    pub(in crate::tables) fn start_again(&mut self, schema: &Schema, tables: TableSet) -> Result<(), TableFault> {
        self.connection.execute_batch("begin immediate")?;
        for nth in positions(tables) {
            // A table that fits no declaration is dropped.
            self.meta.tables.entry(schema.tables[nth].name.clone()).and_modify(|stored| stored.rows.clear());
        }
        self.lay_out(schema, |_, _| false)?;
        self.commit()
    }

    /// Copies the whole journal into the file.
    pub(in crate::tables) fn empty_journal(&mut self) -> Result<(), TableFault> {
        const BUSY: &str =
            "a statement of an operator, a slow select, or the check for damage still reads earlier rows of the tables";
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.wait();
        }
        self.connection.busy_timeout(Duration::from_millis(200))?;
        let is_busy = self.connection.query_row("pragma wal_checkpoint(truncate)", [], |row| row.get(0))?;
        if is_busy { Err(BUSY.to_owned().into()) } else { Ok(()) }
    }

    /// Removes the remains of earlier rows: from the indexes of words, from unused pages, and from the journal.
    pub(in crate::tables) fn purge(&mut self, schema: &Schema, before_ms: u64) -> Result<(), TableFault> {
        if self.has_purged(before_ms) {
            return Ok(());
        }
        self.detach_overlay()?;
        // This fails before the slow part if a reader would make the purge fail after it.
        self.empty_journal()?;
        for table in schema.tables.iter().filter(|it| !it.searched.is_empty() && !bugs::is(Bug::PurgeKeepsWords)) {
            // Merging the index leaves words of deleted rows if it has only one segment.
            let transaction = self.connection.unchecked_transaction()?;
            search::fill_index(&self.connection, table)?;
            transaction.commit()?;
        }
        self.connection.execute_batch("vacuum")?;
        self.empty_journal()?;
        self.meta.purged_before = before_ms;
        self.connection.execute_batch("begin")?;
        self.commit()
    }

    pub(in crate::tables) fn has_purged(&self, before_ms: u64) -> bool {
        self.meta.purged_before == before_ms
    }
}
