//! SQLite's callbacks, which restrict the statements of selects and of operators. They let the writer's own statements pass.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rusqlite::Connection;
use rusqlite::hooks::{AuthAction, AuthContext, Authorization};

use crate::base::stopwatch::StallStopwatch;
use crate::tables::schema::{SELECT_TIME, is_late};
use crate::tables::sqlite::long_run::LongRun;

/// SQLite checks the time limit after this many steps of a statement.
const STEPS_PER_CHECK: i32 = 1000;

/// SQLite makes fewer checks than this in a millisecond, so their number limits a statement only while a test has stopped the clock.
const CHECKS_PER_MS: u128 = 200;

/// The time limit of the running statements.
struct StatementTimeLimit {
    stopwatch: StallStopwatch,
    time: Duration,
    checks_left: u128,
    has_interrupted: bool,
    long_run: Option<LongRun>,
}

/// The restrictions that apply at the moment.
#[derive(Default)]
struct GuardRules {
    /// Set while only reading is allowed: the names of the functions that were compiled, in lower case.
    functions: Option<BTreeSet<String>>,
    limit: Option<StatementTimeLimit>,
    is_closing: Arc<AtomicBool>,
    /// Present while the statements run for a caller that may give up.
    is_abandoned: Option<Arc<AtomicBool>>,
}

/// The state that SQLite's callbacks share with the connection's owner.
#[derive(Clone, Default)]
pub(super) struct StatementGuard(Arc<Mutex<GuardRules>>);

impl StatementGuard {
    pub(super) fn install(connection: &mut Connection) -> rusqlite::Result<StatementGuard> {
        let guard = StatementGuard::default();
        let compiling = guard.clone();
        let running = guard.clone();
        connection.authorizer(Some(move |context: AuthContext<'_>| compiling.authorize(&context.action)))?;
        connection.progress_handler(STEPS_PER_CHECK, Some(move || running.is_over()))?;
        Ok(guard)
    }

    fn rules(&self) -> MutexGuard<'_, GuardRules> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn authorize(&self, action: &AuthAction<'_>) -> Authorization {
        let Some(functions) = &mut self.rules().functions else { return Authorization::Allow };
        match action {
            AuthAction::Function { function_name } => drop(functions.insert(function_name.to_lowercase())),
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
        let GuardRules { limit: Some(limit), is_closing, is_abandoned, .. } = &mut *self.rules() else { return false };
        if limit.time > SELECT_TIME && limit.stopwatch.elapsed() > SELECT_TIME {
            limit.long_run.get_or_insert_with(LongRun::start).give_way();
        }
        limit.checks_left = limit.checks_left.saturating_sub(1);
        let is_unwanted = is_closing.load(Ordering::Relaxed)
            || is_abandoned.as_ref().is_some_and(|flag| flag.load(Ordering::Relaxed));
        let is_over = limit.checks_left == 0 || is_late(&limit.stopwatch, limit.time) || is_unwanted;
        limit.has_interrupted |= is_over;
        is_over
    }

    /// Denies pragmas and transactions to the statements that `work` compiles, and returns the functions that they call. The
    /// caller must still check that they are read-only.
    pub(super) fn restricted<R>(&self, work: impl FnOnce() -> R) -> (R, BTreeSet<String>) {
        self.rules().functions = Some(BTreeSet::new());
        let result = work();
        (result, self.rules().functions.take().unwrap_or_default())
    }

    /// Interrupts the statements of `work` after `time`, or when the node closes. Also returns whether it has done so.
    pub(super) fn within<R>(&self, time: Duration, work: impl FnOnce() -> R) -> (R, bool) {
        let checks_left = time.as_millis() * CHECKS_PER_MS;
        let stopwatch = StallStopwatch::start();
        self.rules().limit =
            Some(StatementTimeLimit { stopwatch, time, checks_left, has_interrupted: false, long_run: None });
        let result = work();
        (result, self.rules().limit.take().is_some_and(|limit| limit.has_interrupted))
    }

    /// Sets the flag that says that the node closes.
    pub(super) fn stop_at(&self, is_closing: Arc<AtomicBool>) {
        self.rules().is_closing = is_closing;
    }

    /// Lets `is_abandoned` interrupt statements, too, until the result is dropped.
    pub(super) fn watch_caller(&self, is_abandoned: Arc<AtomicBool>) -> WatchedCaller {
        self.rules().is_abandoned = Some(is_abandoned);
        WatchedCaller(self.clone())
    }
}

/// Removes a caller's flag, also after a panic. Tables in memory run the selects on the same connection afterwards.
pub(super) struct WatchedCaller(StatementGuard);

impl Drop for WatchedCaller {
    fn drop(&mut self) {
        self.0.rules().is_abandoned = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[expect(clippy::disallowed_methods, reason = "the sleep stands for a stalled machine")]
    fn a_stall_uses_up_a_time_limit_only_if_it_is_five_times_as_long() {
        let guard = StatementGuard::default();
        let limit = Duration::from_millis(20);
        let is_over_after = |stall| {
            guard
                .within(limit, || {
                    std::thread::sleep(stall);
                    guard.is_over()
                })
                .0
        };
        assert!(is_over_after(limit * 6));
        // A real stall, or other tests in the same process, may spoil an attempt.
        assert!((0..500).any(|_| !is_over_after(limit * 2)));
    }

    #[test]
    fn work_uses_up_a_time_limit() {
        let guard = StatementGuard::default();
        let limit = Duration::from_millis(20);
        guard.within(limit, || {
            let stopwatch = StallStopwatch::start();
            while stopwatch.elapsed().saturating_sub(stopwatch.stalled()) < limit * 2 {}
            assert!(guard.is_over());
        });
    }
}
