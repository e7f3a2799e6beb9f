//! Liveness: after the faults end, every node restarts, regains its vote and serves calls, each within a time limit.
//! Otherwise a cluster could keep every promise by doing nothing.

use std::time::Duration;

use conflux::Role;

use crate::base::violation::{Checked, Promise, Wrong, hold};

/// The simulated time allowed for a node to regain its vote, and again for it to serve calls.
pub(crate) const WITHIN: Duration = Duration::from_secs(20);

/// The time allowed for killed nodes to come back, in addition to their scheduled downtime.
pub(crate) const BACK_WITHIN: Duration = Duration::from_secs(40);

/// Returns the violation for a step of recovering from the faults (`what`) that timed out. `how` describes the state of
/// the nodes.
pub(crate) fn stuck(what: &str, within: Duration, how: &str) -> Wrong {
    Wrong::new(Promise::Liveness, format!("{what}, within {within:?} after the faults: {how}"))
}

/// Part of the error message of a node that stopped because its state diverged.
const DIVERGED: &str = "not deterministic";

/// The violation for a node that stopped, or failed to open, unexpectedly.
pub(crate) fn stopped(name: &str, why: &str) -> Wrong {
    if why.contains(DIVERGED) {
        return Wrong::new(Promise::OneHistory, format!("{name} stopped by itself: {why}"));
    }
    Wrong::new(Promise::Liveness, format!("{name} stopped by itself, or does not open: {why}"))
}

/// Checks that a node ends the run as leader or follower.
pub(crate) fn has_its_part(name: &str, role: Role) -> Checked {
    hold!(Liveness, matches!(role, Role::Leader | Role::Follower), "in the end {name} is a {role}")
}
