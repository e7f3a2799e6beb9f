//! Checks the promises against everything that clients observed. The reference is the log, which holds every action
//! that took effect.

mod broken;
mod calls;
mod history;
mod processes;
mod reads;
mod stores;
mod subscriptions;
mod users;

use std::collections::BTreeMap;

use self::broken::Broken;
use self::broken::Log;
use crate::chaos::record::Record;

/// Runs all checks and returns the violations.
pub(super) fn all(record: &Record) -> Vec<Broken> {
    let log = record.log.entries();
    let checks: [fn(&Record, Log<'_>) -> Vec<Broken>; 17] = [
        history::whole,
        history::one_history,
        history::exact_validation,
        history::digests,
        history::none_diverged,
        history::one_leader,
        calls::nothing_lost,
        calls::exactly_once,
        calls::in_order,
        calls::honest_rejections,
        calls::answered,
        reads::check,
        subscriptions::check,
        stores::check,
        users::calls,
        users::views,
        processes::check,
    ];
    checks.into_iter().flat_map(|check| check(record, &log)).collect()
}

/// Runs the checks that hold for any container: no node fails, and none diverges.
pub(super) fn of_nodes(record: &Record) -> Vec<Broken> {
    [processes::check(record, &[]), history::none_diverged(record, &[])].concat()
}

/// The maximum number of violations shown per promise.
const SHOWN_MAX: usize = 3;

/// Formats the first violations of each promise and counts the rest.
pub(super) fn shown(broken: &[Broken]) -> Vec<String> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    let mut shown = Vec::new();
    for one in broken {
        let count = counts.entry(one.promise).or_default();
        *count += 1;
        if *count <= SHOWN_MAX {
            shown.push(one.to_string());
        }
    }
    let more = counts.into_iter().filter(|(_, count)| *count > SHOWN_MAX);
    shown.extend(more.map(|(promise, count)| format!("{promise}: {} more violations", count - SHOWN_MAX)));
    shown
}

/// Valid records, for tests that then change one detail.
#[cfg(test)]
mod sample {
    use std::time::Duration;

    use super::super::record::*;
    use super::Broken;

    pub(super) fn entry(number: u64, place: u64) -> Entry {
        Entry { tag: Tag { caller: 0, number }, seen: place - 1 }
    }

    pub(super) fn call(number: u64, method: Method, reported_before: u64, claims: &[Claim]) -> Call {
        let tag = Tag { caller: 0, number };
        let answers = claims.iter().map(|claim| Answer { node: "a".into(), claim: claim.clone() }).collect();
        Call {
            tag,
            method,
            id: Some(tag.to_string()),
            given: None,
            misuses: None,
            begun: Duration::ZERO,
            reported_before,
            asked_in_the_end: false,
            answers,
        }
    }

    pub(super) fn done(number: u64, place: u64) -> Claim {
        Claim::Done { index: place, entry: Some(entry(number, place)) }
    }

    pub(super) fn state(log: &[Entry], dropped: u64) -> State {
        let entries = log[usize::try_from(dropped).expect("it is small")..].to_vec();
        State { index: log.len() as u64, dropped, entries }
    }

    /// Calls 0, 1, 2 and 4 take effect at indexes 1 to 4, and call 1 is sent repeatedly. Call 3 is rejected at index 3.
    /// Call 5 has an unknown outcome and never takes effect.
    pub(super) fn record() -> Record {
        let log: Vec<Entry> = [(0, 1), (1, 2), (2, 3), (4, 4)].map(|(number, place)| entry(number, place)).into();
        let calls = vec![
            call(0, Method::Append, 0, &[done(0, 1)]),
            call(1, Method::Append, 1, &[Claim::Lost, done(1, 2), done(1, 2)]),
            call(2, Method::Append, 2, &[done(2, 3)]),
            call(3, Method::Judge, 3, &[Claim::Rejected { index: 3, seen: Some(3) }]),
            call(4, Method::Append, 3, &[done(4, 4)]),
            call(5, Method::Append, 4, &[Claim::Unknown, Claim::Undecided]),
        ];
        let life = Some(Life { node: "a".into(), number: 1 });
        let read = |kind, index: u64, dropped: u64, reported_by_node, reported_by_any| {
            let state = state(&log[..usize::try_from(index).expect("it is small")], dropped);
            let sum = state.sum();
            let provisional = kind == ReadKind::Provisional;
            let committed = if provisional { state.sum_to(reported_by_node) } else { None };
            Read {
                life: life.clone(),
                node: "a".into(),
                kind,
                index,
                sum,
                committed,
                reported_by_node,
                reported_by_any,
            }
        };
        let reads = vec![
            read(ReadKind::Committed, 2, 0, 2, 3),
            read(ReadKind::Linearizable, 3, 1, 2, 3),
            read(ReadKind::Provisional, 4, 0, 2, 3),
        ];
        let change =
            |place: u64| Received::Change { index: place, entry: log[usize::try_from(place).expect("small") - 1] };
        let received = vec![
            Received::Began { node: "a".into(), after: 0 },
            change(1),
            Received::Began { node: "b".into(), after: 1 },
            Received::Reset { index: 3, sum: state(&log[..3], 1).sum() },
            change(4),
        ];
        let mut whole = Log::default();
        whole.take(&state(&log, 0));
        let finals = ["a", "b", "c"].map(|node| (node.to_owned(), state(&log, 1))).into();
        let digests = (4, ["a", "b", "c"].map(|node| (node.to_owned(), "1f".to_owned())).into());
        let leaders = [(1, "a".to_owned()), (3, "b".to_owned())].into();
        let listeners = vec![received];
        Record {
            calls,
            reads,
            listeners,
            log: whole,
            finals,
            digests,
            leaders,
            snapshots: vec!["b"],
            ..Record::default()
        }
    }

    /// Asserts that the record violates `promise` with a message that contains all `words`.
    #[track_caller]
    pub(super) fn assert_broken(record: &Record, promise: &str, words: &[&str]) {
        let broken: Vec<Broken> = super::all(record);
        let text: Vec<String> = broken.iter().map(ToString::to_string).collect();
        let found = broken.iter().any(|one| {
            let text = one.to_string();
            one.promise.contains(promise) && words.iter().all(|word| text.contains(word))
        });
        assert!(found, "{promise:?} with {words:?} is not among {text:#?}");
    }

    #[test]
    fn frequent_violations_do_not_hide_other_broken_promises() {
        let broken = |promise, nth: usize| Broken::new(promise, format!("call {nth}"), "one", "two");
        let mut all: Vec<Broken> = (0..9).map(|nth| broken("first", nth)).collect();
        all.push(broken("second", 0));
        let shown = super::shown(&all);
        assert_eq!(shown.len(), 5);
        assert!(shown[3].starts_with("second: call 0\n") && shown[4] == "first: 6 more violations", "{shown:#?}");
    }

    #[test]
    fn a_correct_record_has_no_violations() {
        assert_eq!(super::all(&record()), []);
    }
}
