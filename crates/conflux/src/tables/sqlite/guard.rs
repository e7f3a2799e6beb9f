//! SQLite's callbacks, which restrict the statements of selects and of operators. They let the writer's own statements pass.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};
use tokio::time::Instant;

/// SQLite checks the time limit after this many steps of a statement.
const STEPS_PER_CHECK: i32 = 1000;

/// SQLite makes fewer checks than this in a millisecond, so their number limits a statement only while a test has stopped the clock.
const CHECKS_PER_MS: u128 = 200;

/// The names of the tables and of the functions that a statement uses, in lower case.
#[derive(Default)]
pub(super) struct Used {
    pub(super) tables: BTreeSet<String>,
    pub(super) functions: BTreeSet<String>,
}

#[derive(Default)]
struct Rules {
    /// Set while a statement that may only read is compiled.
    used: Option<Used>,
    /// Set while a statement with a time limit runs: its end, and the number of checks that are left.
    limit: Option<(Instant, u128)>,
    is_closing: Arc<AtomicBool>,
}

#[derive(Clone, Default)]
pub(super) struct Guard(Arc<Mutex<Rules>>);

impl Guard {
    pub(super) fn install(connection: &mut Connection) -> rusqlite::Result<Guard> {
        let guard = Guard::default();
        let (compiling, running) = (guard.clone(), guard.clone());
        connection.authorizer(Some(move |context: AuthContext<'_>| compiling.authorize(&context.action)))?;
        connection.progress_handler(STEPS_PER_CHECK, Some(move || running.is_over()))?;
        Ok(guard)
    }

    fn rules(&self) -> MutexGuard<'_, Rules> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn authorize(&self, action: &AuthAction<'_>) -> Authorization {
        let Some(used) = &mut self.rules().used else { return Authorization::Allow };
        match action {
            AuthAction::Read { table_name, .. } => drop(used.tables.insert(table_name.to_lowercase())),
            AuthAction::Function { function_name } => drop(used.functions.insert(function_name.to_lowercase())),
            // FTS5 uses the first of these.
            AuthAction::Pragma { pragma_name: "data_version" | "table_info", .. } => {}
            // SQLite counts these as reading, and a pragma takes effect when it is compiled.
            AuthAction::Pragma { .. }
            | AuthAction::Attach { .. }
            | AuthAction::Detach { .. }
            | AuthAction::Transaction { .. }
            | AuthAction::Savepoint { .. }
            | AuthAction::Unknown { .. } => return Authorization::Deny,
            _ => {}
        }
        Authorization::Allow
    }

    fn is_over(&self) -> bool {
        let Rules { limit: Some((until, checks_left)), is_closing, .. } = &mut *self.rules() else { return false };
        *checks_left = checks_left.saturating_sub(1);
        *checks_left == 0 || Instant::now() > *until || is_closing.load(Ordering::Relaxed)
    }

    /// Returns what `compile` has used. The caller must still check that the statement is read-only.
    pub(super) fn compiling<R>(&self, compile: impl FnOnce() -> R) -> (R, Used) {
        self.rules().used = Some(Used::default());
        let compiled = compile();
        (compiled, self.rules().used.take().unwrap_or_default())
    }

    /// Interrupts the statements of `work` after `time`, or when the node closes.
    pub(super) fn within<R>(&self, time: Duration, work: impl FnOnce() -> R) -> R {
        self.rules().limit = Some((Instant::now() + time, time.as_millis() * CHECKS_PER_MS));
        let result = work();
        self.rules().limit = None;
        result
    }

    /// Sets the flag that says that the node closes.
    pub(super) fn stop_at(&self, is_closing: Arc<AtomicBool>) {
        self.rules().is_closing = is_closing;
    }
}
