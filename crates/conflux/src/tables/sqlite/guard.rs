//! SQLite's callbacks, which restrict the statements of selects and of operators. They let the writer's own statements pass.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use crate::base::stopwatch::Stopwatch;

/// SQLite checks the time limit after this many steps of a statement.
const STEPS_PER_CHECK: i32 = 1000;

/// SQLite makes fewer checks than this in a millisecond, so their number limits a statement only while a test has stopped the clock.
const CHECKS_PER_MS: u128 = 200;

/// Time in which the process is stalled does not count toward a limit. A statement's own wait for the disk looks like a stall,
/// though, so the statement ends after this many times its limit in any case.
const REAL_TIME_FACTOR: u32 = 5;

/// The names of the tables and of the functions that a statement uses, in lower case.
#[derive(Default)]
pub(super) struct Used {
    pub(super) tables: BTreeSet<String>,
    pub(super) functions: BTreeSet<String>,
}

#[derive(Default)]
struct Rules {
    /// Set while only reading is allowed.
    used: Option<Used>,
    /// Set while a statement with a time limit runs: its stopwatch, that limit, and the number of checks that are left.
    limit: Option<(Stopwatch, Duration, u128)>,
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
        let Rules { limit: Some((stopwatch, time, checks_left)), is_closing, .. } = &mut *self.rules() else {
            return false;
        };
        *checks_left = checks_left.saturating_sub(1);
        let elapsed = stopwatch.elapsed();
        let is_late = elapsed > *time && (elapsed > *time * REAL_TIME_FACTOR || elapsed > *time + stopwatch.stalled());
        *checks_left == 0 || is_late || is_closing.load(Ordering::Relaxed)
    }

    /// Denies pragmas and transactions to the statements that `work` compiles, and returns what they use. The caller must
    /// still check that they are read-only.
    pub(super) fn restricted<R>(&self, work: impl FnOnce() -> R) -> (R, Used) {
        self.rules().used = Some(Used::default());
        let result = work();
        (result, self.rules().used.take().unwrap_or_default())
    }

    /// Interrupts the statements of `work` after `time`, or when the node closes.
    pub(super) fn within<R>(&self, time: Duration, work: impl FnOnce() -> R) -> R {
        self.rules().limit = Some((Stopwatch::start(), time, time.as_millis() * CHECKS_PER_MS));
        let result = work();
        self.rules().limit = None;
        result
    }

    /// Sets the flag that says that the node closes.
    pub(super) fn stop_at(&self, is_closing: Arc<AtomicBool>) {
        self.rules().is_closing = is_closing;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the sleep stands for a stalled machine")]
    fn a_stall_uses_up_a_time_limit_only_if_it_is_five_times_as_long() {
        let (guard, limit) = (Guard::default(), Duration::from_millis(20));
        let is_over_after = |stall| {
            guard.within(limit, || {
                std::thread::sleep(stall);
                guard.is_over()
            })
        };
        assert!(is_over_after(limit * 6));
        // A real stall, or other tests in the same process, may spoil an attempt.
        assert!((0..500).any(|_| !is_over_after(limit * 2)));
    }

    #[test]
    fn work_uses_up_a_time_limit() {
        let (guard, limit) = (Guard::default(), Duration::from_millis(20));
        guard.within(limit, || {
            let stopwatch = Stopwatch::start();
            while stopwatch.elapsed().saturating_sub(stopwatch.stalled()) < limit * 2 {}
            assert!(guard.is_over());
        });
    }
}
