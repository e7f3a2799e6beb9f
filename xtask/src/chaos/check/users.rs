//! Checks the calls and views of users' pages against the log.

use std::collections::BTreeMap;

use super::broken::{Broken, Log, at};
use super::history::differs;
use crate::chaos::record::{NEW_PAGE, PAGES, PageOutcome, Record, Tag};

const INTERNAL: &str = "no internal method runs for a user";
const ONCE: &str = "the calls of a page take effect exactly once";
const ORDER: &str = "the calls of a page take effect in order";
const ANSWERS: &str = "a page gets the result of its method";
const INCLUDED: &str = "the views include a call when it resolves";
const FORWARD: &str = "the views of a page never go back";
const TOGETHER: &str = "the views of a page change together";
const SHOWS: &str = "a view shows the cluster's state";

/// `post` of `ledger.js` rejects the multiples of this number.
const REJECTED_EVERY: u64 = 7;

pub(super) fn calls(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let mut broken = Vec::new();
    let mut indexes: BTreeMap<Tag, u64> = BTreeMap::new();
    let mut latest: BTreeMap<usize, Tag> = BTreeMap::new();
    for (index, entry) in (1_u64..).zip(log).filter(|(_, entry)| PAGES.contains(&(entry.tag.caller % NEW_PAGE))) {
        let tag = entry.tag;
        if let Some(first) = indexes.insert(tag, index) {
            broken.push(Broken::new(ONCE, format!("call {tag}"), format!("only at {first}"), at(log, index)));
        } else if let Some(earlier) = latest.insert(tag.caller, tag).filter(|earlier| *earlier > tag) {
            broken.push(Broken::new(ORDER, format!("the call after {earlier}"), "a later call", at(log, index)));
        }
    }
    for call in &record.users.calls {
        let mut report = |promise: &'static str, expected: &str, got: &str| {
            broken.push(Broken::new(promise, format!("call {} ({})", call.tag, call.outcome.word()), expected, got));
        };
        let (promise, expected) = if call.is_internal {
            (INTERNAL, PageOutcome::Failed)
        } else if call.tag.number.is_multiple_of(REJECTED_EVERY) {
            (ANSWERS, PageOutcome::Rejected)
        } else {
            (ANSWERS, PageOutcome::Done)
        };
        if ![expected, PageOutcome::Unknown, PageOutcome::NeverProposed].contains(&call.outcome) {
            report(promise, expected.word(), call.outcome.word());
        }
        match (indexes.get(&call.tag).copied(), call.outcome) {
            (Some(index), _) if call.is_internal => report(INTERNAL, "no effect", &at(log, index)),
            (Some(index), PageOutcome::Done) if call.shown < index => {
                report(INCLUDED, &format!("views at {index} or later"), &format!("views at {}", call.shown));
            }
            (Some(index), PageOutcome::Rejected | PageOutcome::Failed | PageOutcome::NeverProposed) => {
                report(ONCE, "no effect", &at(log, index));
            }
            (None, PageOutcome::Done) => report(ONCE, "an entry in the log", "none"),
            _ => {}
        }
    }
    broken
}

pub(super) fn views(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let users = &record.users;
    let mut broken = Vec::from_iter(users.broken.iter().map(|what| Broken::new(SHOWS, "a page", "no fault", what)));
    broken.extend(users.tails.iter().filter_map(|(index, sum)| differs(SHOWS, "the view `tail`", log, *index, sum)));
    for (page, shown) in &users.shown {
        let mut last = 0;
        for &[tail, mine] in shown {
            if tail != mine {
                broken.push(Broken::new(TOGETHER, format!("the index of `mine` on page {page}"), tail, mine));
            }
            if tail < last {
                broken.push(Broken::new(FORWARD, format!("the index on page {page}"), format!("{last} or more"), tail));
            }
            last = tail;
        }
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chaos::record::{Entry, PageCall, Sum};

    fn tag(number: u64) -> Tag {
        Tag { caller: PAGES[0], number }
    }

    fn log(numbers: &[u64]) -> Vec<Entry> {
        (0..).zip(numbers).map(|(seen, number)| Entry { tag: tag(*number), seen }).collect()
    }

    /// A valid record for a log with the calls 2 and 3. Call 1 is internal.
    fn record() -> Record {
        let mut record = Record::default();
        for (number, outcome, shown) in [
            (1, PageOutcome::Failed, 0),
            (2, PageOutcome::Done, 2),
            (3, PageOutcome::Done, 2),
            (4, PageOutcome::Unknown, 2),
            (5, PageOutcome::NeverProposed, 2),
            (7, PageOutcome::Rejected, 2),
        ] {
            record.users.calls.push(PageCall { tag: tag(number), is_internal: number == 1, outcome, shown });
        }
        record.users.shown.insert(PAGES[0], vec![[1, 1], [2, 2]]);
        record.users.shown.insert(PAGES[1], vec![[1, 1]]);
        record
    }

    fn promises(record: &Record, numbers: &[u64]) -> Vec<&'static str> {
        let log = log(numbers);
        calls(record, &log).into_iter().chain(views(record, &log)).map(|broken| broken.promise).collect()
    }

    #[test]
    fn an_unknown_call_may_take_effect_or_not() {
        assert!(promises(&record(), &[2, 3]).is_empty());
        assert!(promises(&record(), &[2, 3, 4]).is_empty());
    }

    #[test]
    fn an_internal_method_that_ran_is_found() {
        let mut record = record();
        record.users.calls[3].is_internal = true;
        assert_eq!(promises(&record, &[2, 3, 4]), [INTERNAL]);
        record.users.calls[0].outcome = PageOutcome::Rejected;
        assert_eq!(promises(&record, &[2, 3]), [INTERNAL]);
    }

    #[test]
    fn lost_repeated_refused_and_reordered_calls_are_found() {
        assert_eq!(promises(&record(), &[2]), [ONCE]);
        assert_eq!(promises(&record(), &[2, 3, 4, 4]), [ONCE]);
        assert_eq!(promises(&record(), &[2, 3, 5]), [ONCE]);
        assert_eq!(promises(&record(), &[2, 3, 7]), [ONCE]);
        assert_eq!(promises(&record(), &[3, 2]), [ORDER]);
    }

    #[test]
    fn wrong_and_early_answers_are_found() {
        let mut record = record();
        record.users.calls[2].shown = 1;
        record.users.calls[3].outcome = PageOutcome::Failed;
        assert_eq!(promises(&record, &[2, 3]), [INCLUDED, ANSWERS]);
    }

    #[test]
    fn foreign_torn_and_older_views_are_found() {
        let mut record = record();
        record.users.tails.push((2, Sum::of(0, &log(&[2, 3]))));
        assert!(promises(&record, &[2, 3]).is_empty());
        record.users.tails.push((2, Sum::of(0, &log(&[2, 4]))));
        record.users.shown.insert(PAGES[1], vec![[2, 1], [1, 1]]);
        assert_eq!(promises(&record, &[2, 3]), [SHOWS, TOGETHER, FORWARD]);
    }
}
