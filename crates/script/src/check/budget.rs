//! Limits the share of time that the determinism check (`Options::check`) may use.

#![expect(clippy::disallowed_methods, reason = "checking may take a part of real time")]

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Number of initial calls that are always checked, whatever the cost.
const FIRST: usize = 64;

/// Maximum unused time that the budget saves up, so that a node that was idle does not later spend so long on checks
/// that it falls behind.
const KEPT_MAX: Duration = Duration::from_millis(500);

/// A budget that earns `1 / part` of the elapsed time and is spent on checking.
///
/// Using the clock is safe here: whether a batch is checked does not affect a deterministic script.
pub(crate) struct Allowance {
    part: u32,
    account: Mutex<Account>,
}

struct Account {
    calls: usize,
    kept: Duration,
    /// Checking time that was spent beyond the budget, and must be earned back before the next check.
    debt: Duration,
    at: Instant,
}

impl Allowance {
    pub(crate) fn one_in(part: u32) -> Allowance {
        let account = Account { calls: 0, kept: Duration::ZERO, debt: Duration::ZERO, at: Instant::now() };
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
