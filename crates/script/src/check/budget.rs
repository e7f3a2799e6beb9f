//! Limits the share of time that the determinism check (`Options::check`) may use.

#![expect(clippy::disallowed_methods, reason = "checking may take a part of real time")]

use std::sync::{Mutex, Once, PoisonError};
use std::time::{Duration, Instant};

/// The number of initial calls that are checked regardless of the budget, unless the checks are slow.
const FIRST: usize = 64;

/// Each check loads the script again. After this many consecutive checks of at least `SLOW_CHECK`, the budget applies at once.
const SLOW_CHECKS_MAX: u32 = 3;
const SLOW_CHECK: Duration = Duration::from_millis(150);

/// Maximum unused time that the budget saves up, so that a node that was idle does not later spend so long on checks
/// that it falls behind.
const KEPT_MAX: Duration = Duration::from_millis(500);

/// All nodes of a process run the same script, so one warning is enough.
static SAID_SLOW: Once = Once::new();

/// A budget that earns `1 / part` of the elapsed time and is spent on checking.
///
/// Using the clock is safe here: whether a batch is checked does not affect a deterministic script.
pub(crate) struct Allowance {
    part: u32,
    account: Mutex<CheckTimeAccount>,
}

/// The balance of an [`Allowance`].
struct CheckTimeAccount {
    calls: usize,
    /// The number of consecutive slow checks.
    slow_checks: u32,
    kept: Duration,
    /// Checking time that was spent beyond the budget, and must be earned back before the next check.
    debt: Duration,
    at: Instant,
}

impl Allowance {
    pub(crate) fn one_in(part: u32) -> Allowance {
        let account = CheckTimeAccount {
            calls: 0,
            slow_checks: 0,
            kept: Duration::ZERO,
            debt: Duration::ZERO,
            at: Instant::now(),
        };
        Allowance { part, account: Mutex::new(account) }
    }

    /// Returns whether a batch of `calls` calls should be checked.
    pub(crate) fn permits(&self, calls: usize) -> bool {
        self.permits_at(calls, Instant::now())
    }

    /// Charges the duration of a check to the budget.
    pub(crate) fn spend(&self, spent: Duration) {
        let mut account = self.account.lock().unwrap_or_else(PoisonError::into_inner);
        let paid = account.kept.min(spent);
        account.kept -= paid;
        account.debt = account.debt.saturating_add(spent - paid);
        account.slow_checks = if spent >= SLOW_CHECK { account.slow_checks.saturating_add(1) } else { 0 };
        if account.slow_checks == SLOW_CHECKS_MAX && account.calls < FIRST {
            account.calls = FIRST;
            drop(account);
            SAID_SLOW.call_once(|| {
                tracing::warn!(
                    "the check for nondeterminism takes {spent:.1?} for one call, because it loads the script again. It now checks \
                     only some of the calls, and --no-check turns it off"
                );
            });
        }
    }

    fn permits_at(&self, calls: usize, now: Instant) -> bool {
        let mut account = self.account.lock().unwrap_or_else(PoisonError::into_inner);
        let earned = now.saturating_duration_since(account.at) / self.part;
        account.at = now;
        let repaid = account.debt.min(earned);
        account.debt -= repaid;
        account.kept = (account.kept + (earned - repaid)).min(KEPT_MAX);
        let is_first = account.calls < FIRST;
        account.calls = account.calls.saturating_add(calls);
        is_first || account.debt.is_zero()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_checks_end_the_free_calls() {
        let allowance = Allowance::one_in(4);
        let start = allowance.account.lock().unwrap().at;
        for spent in [SLOW_CHECK, Duration::ZERO, SLOW_CHECK, SLOW_CHECK, SLOW_CHECK] {
            assert!(allowance.permits_at(1, start));
            allowance.spend(spent);
        }
        assert!(!allowance.permits_at(1, start));
    }

    #[test]
    fn checks_are_rate_limited_after_the_first_calls() {
        let allowance = Allowance::one_in(4);
        let start = allowance.account.lock().unwrap().at;
        let after = |ms| start + Duration::from_millis(ms);
        assert!(allowance.permits_at(FIRST - 1, start));
        allowance.spend(Duration::from_millis(100));
        assert!(allowance.permits_at(1, start), "one call is free still");
        assert!(!allowance.permits_at(1, after(399)));
        assert!(allowance.permits_at(1, after(400)));
        // An hour of idleness does not earn a minute of checking.
        assert!(allowance.permits_at(1, after(3_600_000)));
        allowance.spend(Duration::from_secs(1));
        assert!(!allowance.permits_at(1, after(3_600_000 + 1_999)));
        assert!(allowance.permits_at(1, after(3_600_000 + 2_000)));
    }
}
