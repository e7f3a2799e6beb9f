//! Promise 9: every call is answered by its deadline and does not give up earlier. For example, it waits for a leader
//! to be elected.

use std::time::Duration;

use crate::base::violation::{Checked, Promise, Wrong, hold};
use crate::record::observations::Claim;

/// Returns the violation for attempt `number`, whose answer or prediction (`what`) missed the timeout `patience`.
pub(crate) fn late(number: usize, what: &str, patience: Duration) -> Wrong {
    Wrong::new(Promise::NothingByHand, format!("perform {number} has no {what} after its deadline, {patience:?}"))
}

/// The violation for a linearizable read that returned neither a state nor an error by its deadline.
pub(crate) fn read_late(name: &str, deadline: Duration) -> Wrong {
    Wrong::new(Promise::NothingByHand, format!("{name} does not answer a read by its deadline, {deadline:?}"))
}

/// The facts, taken when a call is answered, that decide whether it was allowed to give up at that time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Given {
    /// How long the answer took.
    pub(crate) after: Duration,
    /// The attempt's timeout.
    pub(crate) patience: Duration,
    /// Whether the caller chose the request id.
    pub(crate) chosen: bool,
    /// Whether the caller sent the time of its first attempt, and the node cannot rule out that the request id has
    /// expired since. It also holds if a purge may have erased the outcome.
    pub(crate) may_be_forgotten: bool,
    /// Like `may_be_forgotten`, but it is the leader that cannot rule out the expiry. A leader that started from a
    /// snapshot knows less about expired request ids.
    pub(crate) may_be_doubted: bool,
    /// Whether rooms sleep, and a node has had damaged files since the call began. A leader refuses a call whose room it
    /// cannot read.
    pub(crate) may_meet_damage: bool,
    /// Whether the cluster has decided a call with the chosen request id. An overloaded node does not call its retry never proposed.
    pub(crate) is_remembered: bool,
    /// Whether an operator holds rooms in this run.
    pub(crate) may_meet_hold: bool,
    /// Whether the container has tables. A leader returns a call whose lookup finds its table not ready for a second.
    pub(crate) may_wait_for_table: bool,
    /// Whether the node's session (the numbered sequence of its calls) may have expired since it sent the call. If the
    /// answer was "unknown", also requires that the node has loaded a snapshot.
    pub(crate) session_is_over: bool,
    /// Whether the caller's node had been closed, killed or stopped, or was expected to stop.
    pub(crate) node_ended: bool,
}

/// Part of the error with which an overloaded node refuses a call at once. The cluster's limit on caller-chosen request
/// ids needs no such constant, because a run never reaches it.
const OVERLOADED: &str = "this node is overloaded";

/// Parts of the errors for a call that the leader has skipped: with and without a caller-chosen request id, and for a hold.
const SKIPPED: [&str; 3] =
    ["the leader did not accept the call", "the leader could not take it", "an operator holds the room"];

/// Checks that an unknown outcome or a refusal is only reported at the deadline, or earlier for a valid reason.
pub(crate) fn waited_out(number: usize, claim: &Claim, given: Given) -> Checked {
    let Given { after, patience, .. } = given;
    let in_time = after >= patience;
    let fair = match claim {
        Claim::Decided { .. } => true,
        Claim::NeverProposed { reason } => {
            let session_over = given.session_is_over && reason.contains("its session expired");
            let is_skipped = SKIPPED.iter().any(|text| reason.contains(text));
            let may_be_skipped =
                given.may_be_doubted || given.may_meet_damage || given.may_meet_hold || given.may_wait_for_table;
            in_time || session_over || (is_skipped && may_be_skipped) || reason.starts_with(OVERLOADED)
        }
        // The outcome of a sent call is unknown if its session has since expired.
        Claim::Unknown { .. } => {
            let may_be_shed = given.is_remembered && (after.is_zero() || after >= patience / 2);
            in_time || given.session_is_over || given.may_be_forgotten || may_be_shed
        }
        Claim::NotVisible { .. } => in_time,
        Claim::Conflict => given.chosen,
        Claim::Closed { .. } => given.node_ended,
    };
    hold!(NothingByHand, fair, "perform {number} was told '{claim}' after {after:?}, its deadline is {patience:?}")
}

/// Checks that no call is still waiting for an answer at the end of the run.
pub(crate) fn all_answered(waiting: u64) -> Checked {
    hold!(NothingByHand, waiting == 0, "{waiting} performs are never answered")
}
