//! The deploy whose tables the members prepare, as the leader remembers it.

use std::time::Duration;

use tokio::time::Instant;

use crate::tables::UpgradeKey;

/// A deploy keeps other deploys from preparing for this long after its last request.
const TURN_TIME: Duration = Duration::from_secs(5);

/// The deploy for which the members prepare. Each has one preparation, so two deploys would end each other's without end.
#[derive(Clone, Copy)]
pub(super) struct PreparedDeploy {
    pub(super) key: UpgradeKey,
    pub(super) asked_at: Instant,
    /// Whether a member was still building then.
    pub(super) is_building: bool,
}

impl PreparedDeploy {
    pub(super) fn excludes(&self, key: UpgradeKey) -> bool {
        self.key.since == key.since && self.key.to != key.to && self.asked_at.elapsed() < TURN_TIME
    }
}
