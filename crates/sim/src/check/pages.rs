//! A page's calls are decided once and in order, its answers are true, and its node ends it when cut off. The checks of
//! a page's views are in its model of the client.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::honest_answers::CallOutcomes;
use crate::base::violation::{Checked, hold};
use crate::record::observations::OutcomeKind;
use crate::subject::calls::{page_and_number, page_tag};

/// A node ends its pages after 5 s without a leader, and checks that once a second.
const CUT_OFF_MAX: Duration = Duration::from_millis(6_500);

#[derive(Default)]
pub(crate) struct PageOrder {
    /// The tags of the calls that are neither decided nor finally answered.
    pub(crate) open: BTreeSet<u64>,
    /// The number of each page's last decided call.
    last: BTreeMap<u64, u64>,
}

impl PageOrder {
    /// Checks that a committed call, if it is a page's, follows the page's earlier calls.
    pub(crate) fn decided(&mut self, tag: u64) -> Checked {
        let Some((page, number)) = page_and_number(tag) else { return Ok(()) };
        self.open.remove(&tag);
        let last = self.last.insert(page, number).unwrap_or(0);
        hold!(PageOrder, last < number, "call {number} of page {page} is decided after its call {last}")?;
        let earlier = self.open.range(page_tag(page, 0)..tag).count();
        hold!(PageOrder, earlier == 0, "call {number} of page {page} is decided before {earlier} of its open calls")
    }
}

/// Checks a final answer to a page's call against the committed outcomes.
pub(crate) fn page_answered(tag: u64, outcome: &str, outcomes: &CallOutcomes) -> Checked {
    let kind = outcomes.get(&tag).and_then(BTreeSet::first).map(|(kind, _)| *kind);
    let is_true = match outcome {
        "done" => matches!(kind, Some(OutcomeKind::Action | OutcomeKind::Nothing)),
        "rejected" => kind == Some(OutcomeKind::Rejected),
        // A call that is refused has no outcome.
        "failed" => matches!(kind, None | Some(OutcomeKind::Failed)),
        // A receipt does not say why.
        "no effect" => matches!(kind, None | Some(OutcomeKind::Failed | OutcomeKind::Rejected)),
        other => other == "unknown",
    };
    hold!(PageOrder, is_true, "call {tag} was answered {outcome:?}, but its committed outcome is {kind:?}")
}

/// Checks that a node, which still serves a page, has not been without messages for too long.
pub(crate) fn ended_in_time(name: &str, silent: Duration) -> Checked {
    hold!(CutOff, silent <= CUT_OFF_MAX, "{name} still serves a page, {silent:?} after its last message")
}
