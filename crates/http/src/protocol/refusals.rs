//! Counts and logs the HTTP requests that this process refuses because they exceed a limit.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Refusals with the same error code are logged at most once in this interval.
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// For each error code: the number of refusals, and when one was last logged.
type Counts = BTreeMap<&'static str, (u64, Option<Instant>)>;

fn lock() -> MutexGuard<'static, Counts> {
    static COUNTS: Mutex<Counts> = Mutex::new(BTreeMap::new());
    COUNTS.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn record(code: &'static str, message: &str) {
    let mut counts = lock();
    let (count, logged) = counts.entry(code).or_default();
    *count += 1;
    if logged.is_none_or(|logged| logged.elapsed() >= LOG_PAUSE) {
        *logged = Some(Instant::now());
        let count = *count;
        drop(counts);
        let what = if code.starts_with("user_") { "on the users' port" } else { "an HTTP client was refused" };
        tracing::warn!("{what} ({count} so far with the code {code}): {message}");
    }
}

pub(crate) fn counts() -> Vec<(&'static str, u64)> {
    lock().iter().map(|(code, (count, _))| (*code, *count)).collect()
}
