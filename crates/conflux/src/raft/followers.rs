//! The leader's measurements of the members to which it replicates.

use std::time::Duration;

use conflux_core::{Incarnation, NodeName};
use openraft::LogIdOptionExt;

use super::engine::Engine;

/// The leader's measurements of one follower or learner.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FollowerMetrics {
    /// The member's name.
    pub name: NodeName,
    /// The random id of the member's data.
    pub incarnation: Incarnation,
    /// The number of entries in the leader's log that the member has not acknowledged, or `None` if it has acknowledged
    /// none to this leader.
    pub behind: Option<u64>,
    /// The round-trip time of the last heartbeat, or `None` if the member has not responded recently.
    pub round_trip: Option<Duration>,
}

impl Engine {
    /// Returns the measurements of all other members. The list is empty unless this node leads.
    pub(crate) fn follower_metrics(&self) -> Vec<FollowerMetrics> {
        let (last, replication) = {
            let metrics = self.raft.data_metrics();
            let metrics = metrics.borrow();
            (metrics.last_log.index(), metrics.replication.clone())
        };
        let others = replication.into_iter().flatten().filter(|(member, _)| *member != self.me);
        others
            .map(|(member, matched)| FollowerMetrics {
                behind: last.zip(matched.index()).map(|(last, matched)| last.saturating_sub(matched)),
                round_trip: self.pace().round_trip(&member),
                incarnation: member.incarnation,
                name: member.name,
            })
            .collect()
    }
}
