//! Runs the statements of operators, and other work on all rows, beside the writer.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use conflux_core::Index;
use serde_json::{Map, Value};
use tokio::time::timeout;

use crate::base::process;
use crate::tables::locking::lock;
use crate::tables::results::{BEHIND, SqlError, SqlRows, TableFault, TableFaultKind};
use crate::tables::schema::SELECT_TIME;
use crate::tables::shared::{Inspected, OPERATOR_TIME, Reading, SqlLane, Tables};
use crate::tables::sqlite::Database;

const NO_TABLES: &str = "the container declares no tables: see docs/guide/tables.md";
const PURGED: &str = "a purge has interrupted the statement: run it again";

/// How work reaches tables in memory, which have only the writer's connection.
#[derive(Clone, Copy)]
enum MemoryAccess {
    /// The work uses that connection. The writer and all other readers wait meanwhile.
    Shared,
    /// The work uses a duplicate of the tables. The others wait only while that is made.
    Duplicate,
}

/// Sets its flag when the future that waits for some work is dropped.
#[derive(Default)]
struct WaitingCaller {
    has_left: Arc<AtomicBool>,
}

impl Drop for WaitingCaller {
    fn drop(&mut self) {
        self.has_left.store(true, Ordering::Relaxed);
    }
}

struct OperatorStatement {
    sql: String,
    params: Map<String, Value>,
}

impl OperatorStatement {
    fn run(&self, database: &Database, inspected: &Inspected, time: Duration) -> Result<SqlRows, TableFault> {
        let (columns, rows) = database.sql(&inspected.schema, inspected.building, &self.sql, &self.params, time)?;
        Ok(SqlRows { index: inspected.index, columns, rows })
    }
}

impl Tables {
    /// Runs an operator's statement on rows that are at least as new as this node's state. Dropping the future
    /// interrupts the statement.
    ///
    /// # Errors
    /// Fails if the statement is wrong or too slow, or the tables cannot answer.
    pub async fn sql(self: &Arc<Self>, sql: String, params: Map<String, Value>) -> Result<SqlRows, SqlError> {
        self.sql_in(SqlLane::Reports, sql, params).await
    }

    /// Like [`sql`](Self::sql), in the given lane.
    ///
    /// # Errors
    /// Fails as `sql` does.
    pub async fn sql_in(
        self: &Arc<Self>,
        lane: SqlLane,
        sql: String,
        params: Map<String, Value>,
    ) -> Result<SqlRows, SqlError> {
        let statement = Arc::new(OperatorStatement { sql, params });
        let run_fully = {
            let statement = statement.clone();
            move |database: &mut Database, inspected: &Inspected| statement.run(database, inspected, OPERATOR_TIME)
        };
        if self.has_file() {
            return self.inspect(lane, run_fully).await;
        }

        // A duplicate costs as much as the tables are large, and most statements end sooner than a select must.
        let attempt =
            self.inspect(lane, move |database, inspected| match statement.run(database, inspected, SELECT_TIME) {
                Err(TableFault { kind: TableFaultKind::Overrun, .. }) => Ok(None),
                result => result.map(Some),
            });
        if let Some(rows) = attempt.await? {
            return Ok(rows);
        }
        tokio::select! {
            biased;
            () = self.purge_begun.notified() => Err(SqlError::Unavailable(PURGED.into())),
            rows = self.inspect_with(lane, MemoryAccess::Duplicate, run_fully) => rows,
        }
    }

    /// Returns an SQLite file with a plain copy of each table, and the index of its rows.
    ///
    /// # Errors
    /// Fails if the tables cannot answer.
    pub async fn export(self: &Arc<Self>) -> Result<(Index, Vec<u8>), SqlError> {
        let export = |database: &mut Database, Inspected { index, schema, building, .. }: &Inspected| {
            Ok((*index, database.export(schema, *building, *index)?))
        };
        self.inspect(SqlLane::Reports, export).await
    }

    /// Returns whether the file has the rows of the node's state.
    fn are_current(&self) -> bool {
        let settled = lock(&self.settled).clone();
        settled.is_some_and(|rows| (rows.index, rows.resets) == self.origin.version())
    }

    /// Opens a connection to the rows of the last pass. Returns `None` if a pass runs meanwhile, or anything else is wrong.
    async fn snapshot_without_turn(&self) -> Option<(Database, Arc<Inspected>)> {
        let path = self.path.clone().filter(|_| !self.is_closing.load(Ordering::SeqCst))?;
        let before = lock(&self.settled).clone()?;
        let reader = process::off_task(move || Database::snapshot(&path)).await.ok()?.ok()?;
        let after = lock(&self.settled).clone()?;
        Arc::ptr_eq(&before, &after).then_some((reader, after))
    }

    /// Runs blocking work on the current rows. With a file, it gets a connection of its own, so the writer continues.
    pub(super) async fn inspect<R: Send + 'static>(
        self: &Arc<Self>,
        lane: SqlLane,
        work: impl FnOnce(&mut Database, &Inspected) -> Result<R, TableFault> + Send + 'static,
    ) -> Result<R, SqlError> {
        self.inspect_with(lane, MemoryAccess::Shared, work).await
    }

    /// Like [`inspect`](Self::inspect), with a choice for tables in memory. Dropping the future interrupts the work.
    async fn inspect_with<R: Send + 'static>(
        self: &Arc<Self>,
        lane: SqlLane,
        access: MemoryAccess,
        work: impl FnOnce(&mut Database, &Inspected) -> Result<R, TableFault> + Send + 'static,
    ) -> Result<R, SqlError> {
        if !self.are_declared() {
            return Err(SqlError::Invalid(NO_TABLES.into()));
        }
        // Selects delay each pass and each turn, so the accounts do without them if they can.
        let is_urgent = lane == SqlLane::Accounts;
        let behind = || SqlError::Unavailable(self.why_behind());
        if !(is_urgent && self.are_current()) {
            // Statements wait for the pass without a permit, so that all of them share one pass.
            timeout(OPERATOR_TIME, self.next_pass()).await.ok().flatten().ok_or_else(behind)?;
        }
        let permit = self.readers[lane as usize].clone().acquire_owned().await;
        let is_closing = self.is_closing.clone();
        let caller = WaitingCaller::default();
        let is_abandoned = caller.has_left.clone();
        let run = move |database: &mut Database, inspected: &Inspected| {
            database.stop_at(is_closing);
            database.until_abandoned(is_abandoned, |database| work(database, inspected))
        };

        // The thread keeps the permit until its connection is closed, even if the caller gives up.
        let done = if is_urgent && let Some((mut reader, inspected)) = self.snapshot_without_turn().await {
            process::off_task(move || {
                let result = run(&mut reader, &inspected);
                drop((reader, permit));
                result
            })
            .await
        } else {
            let reading = timeout(OPERATOR_TIME, self.read_unless_closing()).await;
            let reading = reading.ok().flatten().ok_or_else(behind)?;
            process::off_task(move || {
                let _permit = permit;
                reading.inspect_with(access, run)
            })
            .await
        };
        done.map_err(|error| SqlError::Unavailable(error.to_string()))?.map_err(|fault| match self.noted(fault) {
            TableFault { message, kind: TableFaultKind::Behind } => SqlError::Unavailable(message),
            TableFault { message, .. } => SqlError::Invalid(message),
        })
    }
}

impl Reading {
    /// Runs an operator's work. If there is a file, the turn ends as soon as the work has its own connection.
    pub(super) fn inspect<R>(
        self,
        work: impl FnOnce(&mut Database, &Inspected) -> Result<R, TableFault>,
    ) -> Result<R, TableFault> {
        self.inspect_with(MemoryAccess::Shared, work)
    }

    fn inspect_with<R>(
        self,
        access: MemoryAccess,
        work: impl FnOnce(&mut Database, &Inspected) -> Result<R, TableFault>,
    ) -> Result<R, TableFault> {
        let Reading { tables, mut copy } = self;
        let inspected = Inspected::of(&copy).expect("only tables with a state can be read");
        if let Some(path) = &tables.path {
            let mut reader = Database::snapshot(path)?;
            drop(copy);
            return work(&mut reader, &inspected);
        }
        let shared = copy.database.as_deref_mut().ok_or_else(|| TableFault::behind(BEHIND))?;
        match access {
            MemoryAccess::Shared => work(shared, &inspected),
            MemoryAccess::Duplicate => {
                let _user = tables.duplicate_users.try_read().expect("a purge locks it only during its own turn");
                let mut duplicate = shared.duplicate()?;
                drop(copy);
                work(&mut duplicate, &inspected)
            }
        }
    }
}
