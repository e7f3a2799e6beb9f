//! Decides when a trouble makes a report: when it begins, and when its description changes.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use crate::base::failures::{FunctionType, NewFailure};
use crate::node::health::trouble::{Trouble, TroubleKind};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Every deploy restarts the members, so these kinds make a report only after [`RESTART_TIME`].
const KINDS_OF_RESTARTS: [TroubleKind; 2] = [TroubleKind::Member, TroubleKind::Quorum];
const RESTART_TIME: Duration = Duration::from_secs(30);

/// The troubles that the last check has found.
#[derive(Default)]
pub(crate) struct TroubleReports {
    checked: Option<Instant>,
    present: BTreeMap<String, PresentTrouble>,
}

struct PresentTrouble {
    since: Instant,
    /// The problem of the last report, without its digits, because counts and durations change all the time.
    reported: Option<String>,
}

impl TroubleReports {
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.checked.is_none_or(|checked| now - checked >= CHECK_INTERVAL)
    }

    /// Takes the node's current troubles, and returns those that need a report.
    pub(crate) fn check(&mut self, troubles: Vec<Trouble>, now: Instant) -> Vec<NewFailure> {
        self.checked = Some(now);
        let mut earlier = std::mem::take(&mut self.present);
        let mut failures = Vec::new();
        for trouble in troubles {
            // The supervisor of the process reports each crash. It also knows which reports `onFailure` must not get.
            if trouble.kind == TroubleKind::Server.name() {
                continue;
            }
            // A kind can have two causes, and the first is the main one.
            if self.present.contains_key(&trouble.kind) {
                continue;
            }
            let mut present = earlier.remove(&trouble.kind).unwrap_or(PresentTrouble { since: now, reported: None });
            let is_of_restart = KINDS_OF_RESTARTS.iter().any(|kind| kind.name() == trouble.kind);
            let must_wait = is_of_restart && now - present.since < RESTART_TIME;
            let wording = Some(trouble.problem.replace(|character: char| character.is_ascii_digit(), ""));
            if !must_wait && present.reported != wording {
                present.reported = wording;
                failures.push(failure_of(&trouble));
            }
            self.present.insert(trouble.kind, present);
        }
        failures
    }
}

fn failure_of(Trouble { kind, problem, next_step }: &Trouble) -> NewFailure {
    NewFailure {
        id: None,
        function_type: FunctionType::Trouble,
        function: kind.clone(),
        room: None,
        caller: None,
        message: format!("{}. {next_step}", problem.trim_end_matches('.')),
        stack: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trouble_is_reported_when_it_begins_or_changes() {
        let disk = |problem: &str| vec![TroubleKind::Disk.with(problem.into())];
        let member = || vec![TroubleKind::Member.with("b is down".into())];
        // Each step is a second, the troubles, and the number of reports.
        let steps = [
            (0, disk("full for 9 s"), 1),
            (1, disk("full for 10 s"), 0),
            (2, disk("read-only"), 1),
            (3, Vec::new(), 0),
            (4, disk("read-only"), 1),
            (5, member(), 0),
            (34, member(), 0),
            (35, member(), 1),
            (36, member(), 0),
        ];
        let begun = Instant::now();
        let mut reports = TroubleReports::default();
        for (second, troubles, count) in steps {
            assert_eq!(reports.check(troubles, begun + Duration::from_secs(second)).len(), count, "second {second}");
        }
    }
}
