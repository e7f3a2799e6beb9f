//! Checks the answers to performs: promises 3, 4, 5 and 9.

use std::collections::BTreeMap;

use super::broken::{Broken, Log, at};
use crate::chaos::record::{Call, Claim, Judged, Record, Tag};

const DURABLE: &str = "promise 3, durable";
const ONCE: &str = "promise 4, exactly once";
const ORDER: &str = "promise 4, in order";
const HONEST: &str = "promise 5, honest rejections";
const ANSWERED: &str = "promise 9, nothing to retry by hand";

/// Returns the indexes at which each call appears in the log.
fn places(log: Log<'_>) -> BTreeMap<Tag, Vec<u64>> {
    let mut places: BTreeMap<Tag, Vec<u64>> = BTreeMap::new();
    for (before, entry) in log.iter().enumerate() {
        places.entry(entry.tag).or_default().push(before as u64 + 1);
    }
    places
}

/// Checks that every call reported as committed is in the log at the reported index.
pub(super) fn nothing_lost(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let mut broken = Vec::new();
    for call in &record.calls {
        for answer in &call.answers {
            if let (Claim::NotVisible { index }, Some(verdict)) = (&answer.claim, call.verdict())
                && verdict.claim.index().is_some_and(|decided| decided != *index)
            {
                let what = format!("call {}, reported as committed by {}", call.tag, answer.node);
                broken.push(Broken::new(DURABLE, what, &answer.claim, &verdict.claim));
            }
            if let Claim::Done { index, entry: Some(entry) } = answer.claim {
                let expected = format!("{entry} at {index}");
                let got = at(log, index);
                if expected != got || entry.tag != call.tag {
                    let what = format!("call {}, reported as done by {}", call.tag, answer.node);
                    broken.push(Broken::new(DURABLE, what, expected, got));
                }
            }
        }
    }
    broken
}

/// Checks that no call took effect twice, has two verdicts, or is in the log after being reported as having no effect.
pub(super) fn exactly_once(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let places = places(log);
    let mut broken = Vec::new();
    for (tag, places) in places.iter().filter(|(_, places)| places.len() > 1) {
        broken.push(Broken::new(ONCE, format!("how often {tag} took effect"), "once", format!("at {places:?}")));
    }
    for call in &record.calls {
        let tag = call.tag;
        let mut reported = call.answers.iter().filter(|answer| answer.claim.is_verdict());
        if let Some(first) = reported.next()
            && let Some(other) = reported.find(|other| other.claim != first.claim)
        {
            let got = format!("{}, by {}", other.claim, other.node);
            broken.push(Broken::new(ONCE, format!("the outcomes reported for call {tag}"), &first.claim, got));
        }
        let Some(place) = places.get(&tag).map(|places| places[0]) else { continue };
        let broken_claim = |claim: &str| Broken::new(ONCE, format!("the effect of call {tag}"), claim, at(log, place));
        if let Some(answer) = call.verdict()
            && !matches!(answer.claim, Claim::Done { entry: Some(_), .. })
        {
            broken.push(broken_claim(&format!("no effect, as {} reported: {}", answer.node, answer.claim)));
        }
        // Every attempt was reported as having no effect.
        let never = |claim: &Claim| matches!(claim, Claim::NeverProposed | Claim::Busy | Claim::Unreachable);
        if !call.answers.is_empty() && call.answers.iter().all(|answer| never(&answer.claim)) {
            broken.push(broken_claim("no effect: it was never proposed"));
        }
        if let Some(other) = call.misuses {
            broken.push(broken_claim(&format!("no effect: its id is that of call {other}")));
        }
        match call.answers.last().map(|answer| &answer.claim) {
            Some(Claim::Undecided) => {
                broken.push(broken_claim("no effect: the final query did not find it in the log"))
            }
            // A failed attempt says nothing about earlier attempts, but a final query of the log does.
            Some(Claim::NeverProposed) if call.asked_in_the_end => {
                broken.push(broken_claim("no effect: the final query reported that it was given up"));
            }
            _ => {}
        }
    }
    broken
}

/// Checks that a call is ordered after everything reported before it began, including its caller's earlier calls.
pub(super) fn in_order(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let places = places(log);
    let mut broken = Vec::new();
    for call in &record.calls {
        if let Some(place) = places.get(&call.tag).map(|places| places[0])
            && place <= call.reported_before
        {
            let what = format!("the index of call {}", call.tag);
            let expected = format!("after {}, which was reported before the call began", call.reported_before);
            broken.push(Broken::new(ORDER, what, expected, place));
        }
    }
    broken
}

/// Checks that a call without an action gives the same result when evaluated at its reported index.
pub(super) fn honest_rejections(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let mut broken = Vec::new();
    for call in &record.calls {
        for answer in &call.answers {
            broken.extend(dishonest(call, &answer.claim, log.len() as u64).map(|(expected, got)| {
                let what = format!("call {}, reported by {}: {}", call.tag, answer.node, answer.claim);
                Broken::new(HONEST, what, expected, got)
            }));
        }
    }
    broken
}

fn dishonest(call: &Call, claim: &Claim, end: u64) -> Option<(String, String)> {
    let (index, reported) = match claim {
        Claim::Done { index, entry: None } => (*index, Judged::Nothing),
        Claim::Rejected { index, .. } => (*index, Judged::Rejected),
        Claim::Failed if call.method.judge(call.tag, 0) != Judged::Failed => {
            return Some(("a method that does not fail".to_owned(), "failed".to_owned()));
        }
        _ => return None,
    };
    if index > end {
        return Some((format!("an index up to {end}, where the log ends"), index.to_string()));
    }
    if index < call.reported_before {
        return Some((
            format!("decided at {} or later, which was already reported", call.reported_before),
            index.to_string(),
        ));
    }
    if let Claim::Rejected { seen, .. } = claim
        && *seen != Some(index)
    {
        return Some((format!("decided on the state at {index}"), format!("decided on the state at {seen:?}")));
    }
    let judged = call.method.judge(call.tag, index);
    (judged != reported).then(|| (format!("{judged:?} at {index}"), format!("{reported:?}")))
}

/// Checks that every answer is a documented one, not a "not the leader" error or a proxy's page, and that every call
/// can be resolved after the faults are healed.
pub(super) fn answered(record: &Record, _: Log<'_>) -> Vec<Broken> {
    let mut broken = Vec::new();
    for call in &record.calls {
        for answer in &call.answers {
            let expected = match (&answer.claim, call.misuses) {
                (Claim::Odd(_), _) => "a documented response",
                (Claim::Conflict, None) => "no conflict: the id is unique",
                (Claim::Done { .. } | Claim::Rejected { .. } | Claim::Failed, Some(_)) => "a conflict: the id was used",
                _ => continue,
            };
            let what = format!("the response of {} to call {}", answer.node, call.tag);
            broken.push(Broken::new(ANSWERED, what, expected, &answer.claim));
        }
        let last = call.answers.last().map(|answer| &answer.claim);
        if call.asked_in_the_end
            && call.verdict().is_none()
            && let Some(last) = last
            && !matches!(last, Claim::Undecided | Claim::Forgotten | Claim::NeverProposed)
        {
            let what = format!("the outcome of call {} after all faults were healed", call.tag);
            broken.push(Broken::new(ANSWERED, what, "an outcome, never proposed, undecided or forgotten", last));
        }
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::super::super::record::{Answer, Entry, Log as Whole, Method};
    use super::super::sample::*;
    use super::*;

    fn with_log(entries: &[Entry]) -> Record {
        let mut record = record();
        record.log = Whole::default();
        record.log.take(&state(entries, 0));
        for (_, last) in record.finals.iter_mut() {
            *last = state(entries, 0);
        }
        record
    }

    fn answer(claim: Claim) -> Answer {
        Answer { node: "b".into(), claim }
    }

    #[test]
    fn a_lost_answer_is_found() {
        let lost = with_log(&[entry(0, 1), entry(1, 2), entry(2, 3)]);
        assert_broken(&lost, "durable", &["call 0.4", "0.4@3 at 4", "nothing at 4, the log ends at 3"]);
        let moved = with_log(&[entry(1, 1), entry(0, 2), entry(2, 3), entry(4, 4)]);
        assert_broken(&moved, "durable", &["call 0.0", "0.0@0 at 1", "0.1@0 at 1"]);
        let mut twice_decided = record();
        twice_decided.calls[1].answers.insert(0, answer(Claim::NotVisible { index: 1 }));
        assert_broken(&twice_decided, "durable", &["call 0.1", "not visible at 1", "done at 2"]);
    }

    #[test]
    fn a_duplicated_call_is_found() {
        let twice = with_log(&[entry(0, 1), entry(1, 2), entry(2, 3), entry(4, 4), entry(1, 5)]);
        assert_broken(&twice, "exactly once", &["how often 0.1", "[2, 5]"]);
        let mut doctored = record();
        doctored.calls[1].answers.push(answer(done(1, 3)));
        assert_broken(&doctored, "exactly once", &["the outcomes reported for call 0.1", "by b"]);
    }

    #[test]
    fn a_refused_call_that_took_effect_is_found() {
        for (claims, word) in [
            (vec![Claim::Rejected { index: 4, seen: Some(4) }], "as b reported"),
            (vec![Claim::NeverProposed, Claim::Unreachable], "never proposed"),
            (vec![Claim::Lost, Claim::Undecided], "did not find it"),
        ] {
            let mut doctored = with_log(&[entry(0, 1), entry(1, 2), entry(2, 3), entry(4, 4), entry(5, 5)]);
            doctored.calls[5].answers = claims.into_iter().map(answer).collect();
            assert_broken(&doctored, "exactly once", &["the effect of call 0.5", word]);
        }
        let mut doctored = with_log(&[entry(0, 1), entry(1, 2), entry(2, 3), entry(4, 4), entry(5, 5)]);
        doctored.calls[5].answers = vec![answer(Claim::Unknown), answer(Claim::NeverProposed)];
        assert!(super::super::all(&doctored).iter().all(|broken| broken.promise != ONCE));
        doctored.calls[5].asked_in_the_end = true;
        assert_broken(&doctored, "exactly once", &["the effect of call 0.5", "it was given up"]);
        let mut doctored = with_log(&[entry(0, 1), entry(1, 2), entry(2, 3), entry(4, 4), entry(5, 5)]);
        doctored.calls[5].misuses = Some(Tag { caller: 0, number: 1 });
        assert_broken(&doctored, "exactly once", &["its id is that of call 0.1"]);
    }

    #[test]
    fn a_broken_order_is_found() {
        let mut doctored = record();
        doctored.calls[2].reported_before = 3;
        assert_broken(&doctored, "in order", &["call 0.2", "after 3"]);
    }

    #[test]
    fn an_unjustified_rejection_is_found() {
        let rejected = |index, seen| answer(Claim::Rejected { index, seen: Some(seen) });
        for (claim, words) in [
            (rejected(9, 9), "where the log ends"),
            (rejected(0, 0), "or later"),
            (rejected(3, 2), "decided on the state at Some(2)"),
            (rejected(4, 4), "Nothing at 4"),
            (answer(Claim::Done { index: 3, entry: None }), "Rejected at 3"),
            (answer(Claim::Failed), "does not fail"),
        ] {
            let mut doctored = record();
            doctored.calls[3].answers = vec![claim];
            assert_broken(&doctored, "honest rejections", &["call 0.3", words]);
        }
    }

    #[test]
    fn an_impossible_answer_is_found() {
        let mut doctored = record();
        doctored.calls[5].answers.push(answer(Claim::Odd("status 307".into())));
        assert_broken(&doctored, "nothing to retry", &["0.5", "status 307"]);
        let mut doctored = record();
        doctored.calls[5].answers.push(answer(Claim::Conflict));
        assert_broken(&doctored, "nothing to retry", &["0.5", "the id is unique"]);
        let mut doctored = record();
        doctored.calls[3].misuses = Some(Tag { caller: 0, number: 2 });
        assert_broken(&doctored, "nothing to retry", &["0.3", "a conflict"]);
        let mut doctored = record();
        doctored.calls[5].answers = vec![answer(Claim::Unknown), answer(Claim::Lost)];
        assert_eq!(super::super::all(&doctored), []);
        doctored.calls[5].asked_in_the_end = true;
        assert_broken(&doctored, "nothing to retry", &["outcome of call 0.5", "got:      lost"]);
        assert_eq!(doctored.calls[3].method, Method::Judge);
    }
}
