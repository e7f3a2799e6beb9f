//! Promise 7: a subscriber receives every committed action in order, or a reset with the state and index if the actions
//! are no longer available.

use super::broken::{Broken, Log};
use crate::chaos::record::{Received, Record};

const HOLES: &str = "promise 7, subscriptions have no holes";

pub(super) fn check(record: &Record, log: Log<'_>) -> Vec<Broken> {
    let mut broken = Vec::new();
    for (listener, received) in record.listeners.iter().enumerate() {
        let first =
            received.first().map_or(0, |first| if let Received::Began { after, .. } = first { *after } else { 0 });
        let mut last = first;
        let mut at = "";
        for one in received {
            match one {
                Received::Began { node, after } => {
                    at = node;
                    if *after != last {
                        let what = format!("the index from which subscriber {listener} resumes at {at}");
                        broken.push(Broken::new(HOLES, what, last, after));
                    }
                }
                Received::Change { index, .. } => {
                    if *index != last + 1 {
                        let what = format!("the index that subscriber {listener} received at {at} after {last}");
                        broken.push(Broken::new(HOLES, what, last + 1, index));
                    }
                    last = *index;
                }
                Received::Reset { index, .. } => {
                    // Only a snapshot or an upgrade can cause a reset: a run never has enough actions to overflow a
                    // node's history.
                    if record.snapshots.is_empty() && record.upgrades == 0 {
                        let what = format!("the reset of subscriber {listener} at {at}");
                        broken.push(Broken::new(HOLES, what, "none: no node has a snapshot", index));
                    }
                    if *index < last {
                        let what = format!("the reset of subscriber {listener} at {at}");
                        broken.push(Broken::new(HOLES, what, format!("{last} or later"), index));
                    }
                    last = *index;
                }
                Received::Left => {}
                Received::Odd(what) => {
                    let event = format!("an event for subscriber {listener} at {at}");
                    broken.push(Broken::new(HOLES, event, "a documented event", what));
                }
            }
        }
        if last != log.len() as u64 && !matches!(received.last(), Some(Received::Left)) {
            let what = format!("the last index that subscriber {listener} received, at {at}");
            broken.push(Broken::new(HOLES, what, log.len(), last));
        }
    }
    broken
}

#[cfg(test)]
mod tests {
    use super::super::super::record::Received;
    use super::super::sample::*;

    #[test]
    fn a_hole_and_a_repetition_are_found() {
        let mut doctored = record();
        doctored.listeners[0].remove(3);
        assert_broken(&doctored, "no holes", &["received at b after 1", "expected: 2", "got:      4"]);
        let mut doctored = record();
        let again = doctored.listeners[0][1].clone();
        doctored.listeners[0].insert(2, again);
        assert_broken(&doctored, "no holes", &["received at a after 1", "got:      1"]);
    }

    #[test]
    fn a_backward_reset_is_found() {
        let mut doctored = record();
        let back = Received::Reset { index: 2, sum: state(&[entry(0, 1), entry(1, 2)], 0).sum() };
        doctored.listeners[0].push(back);
        assert_broken(&doctored, "no holes", &["the reset of subscriber 0 at b", "4 or later"]);
    }

    #[test]
    fn a_reset_without_a_cause_is_found() {
        let mut doctored = record();
        doctored.snapshots.clear();
        assert_broken(&doctored, "no holes", &["the reset of subscriber 0 at b", "no node has a snapshot"]);
    }

    #[test]
    fn a_subscriber_that_is_left_behind_and_an_odd_event_are_found() {
        let mut doctored = record();
        doctored.listeners[0].pop();
        assert_broken(
            &doctored,
            "no holes",
            &["the last index that subscriber 0 received", "expected: 4", "got:      3"],
        );
        doctored.listeners[0].push(Received::Odd("the id does not match the index".into()));
        assert_broken(&doctored, "no holes", &["the id does not match the index"]);
        doctored.listeners[0].pop();
        doctored.listeners[0].push(Received::Left);
        assert_eq!(super::super::all(&doctored), []);
    }
}
