//! Counts and logs the requests that this process refuses, and the calls and views of users that fail.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The limits of the log apply to periods of this length. One message is logged at most once in a period.
const PERIOD: Duration = Duration::from_secs(10);

/// The most messages that are logged for one code of the users' port in a period. Other codes get one, because their
/// clients are given the reason.
const MESSAGES_MAX: usize = 50;

/// The most messages of one [form](form_of) among those. A user who invents names then hides no other reason.
const SAME_FORM_MAX: usize = 5;

/// The refusals with one error code.
#[derive(Default)]
struct Refusals {
    count: u64,
    /// When the current period began.
    since: Option<Instant>,
    /// The hashes of the form and the text of each message that was logged in this period.
    logged: BTreeSet<(u64, u64)>,
}

impl Refusals {
    /// Counts a refusal, and returns whether to log it.
    fn add(&mut self, message: &str, messages_max: usize, now: Instant) -> bool {
        self.count += 1;
        if self.since.is_none_or(|since| now.duration_since(since) >= PERIOD) {
            self.since = Some(now);
            self.logged.clear();
        }
        if self.logged.len() >= messages_max {
            return false;
        }
        let form = hash(&form_of(message));
        self.logged.range((form, 0)..=(form, u64::MAX)).count() < SAME_FORM_MAX
            && self.logged.insert((form, hash(message)))
    }
}

/// Returns a message without its digits and quoted parts, which a user may have chosen.
fn form_of(message: &str) -> String {
    let mut quote = None;
    let mut is_escaped = false;
    let is_kept = |character: &char| {
        let was_quoted = quote.is_some();
        match (quote, *character) {
            _ if std::mem::take(&mut is_escaped) => {}
            (Some(_), '\\') => is_escaped = true,
            (Some(open), close) if open == close => quote = None,
            (None, open @ ('"' | '`')) => quote = Some(open),
            _ => {}
        }
        !was_quoted && !character.is_ascii_digit()
    };
    message.chars().filter(is_kept).collect()
}

fn hash(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

fn lock() -> MutexGuard<'static, BTreeMap<&'static str, Refusals>> {
    static BY_CODE: Mutex<BTreeMap<&'static str, Refusals>> = Mutex::new(BTreeMap::new());
    BY_CODE.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn record(code: &'static str, message: &str) {
    let (what, messages_max) = match code.starts_with("user_") {
        true => ("on the users' port", MESSAGES_MAX),
        false => ("an HTTP client was refused", 1),
    };
    let mut by_code = lock();
    let refusals = by_code.entry(code).or_default();
    let is_logged = refusals.add(message, messages_max, Instant::now());
    let count = refusals.count;
    drop(by_code);
    if is_logged {
        tracing::warn!("{what} ({count} so far with the code {code}): {message}");
    }
}

/// Counts a failure whose report is logged elsewhere.
pub(crate) fn count(code: &'static str) {
    lock().entry(code).or_default().count += 1;
}

pub(crate) fn counts() -> Vec<(&'static str, u64)> {
    lock().iter().map(|(code, refusals)| (*code, refusals.count)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_reason_is_logged_once_in_a_period() {
        let mut refusals = Refusals::default();
        let now = Instant::now();
        let logged = ["a", "b", "a", "c", "b"].map(|message| refusals.add(message, MESSAGES_MAX, now));
        assert_eq!(logged, [true, true, false, true, false]);
        assert!(refusals.add("a", MESSAGES_MAX, now + PERIOD));
        assert_eq!(refusals.count, 6);
    }

    #[test]
    fn a_flood_is_bounded_and_invented_names_hide_no_other_reason() {
        let mut refusals = Refusals::default();
        let now = Instant::now();
        let mut add = |message: String| refusals.add(&message, MESSAGES_MAX, now);
        let invented = (1..500).filter(|n| add(format!("there is no method {:?}", "x\"".repeat(*n)))).count();
        assert_eq!(invented, SAME_FORM_MAX);
        assert!(add("pay: TypeError".into()));
        assert_eq!((1..500).filter(|n| add("x".repeat(*n))).count(), MESSAGES_MAX - SAME_FORM_MAX - 1);
    }
}
