//! The nodes that wait for this leader to admit them.

use std::sync::{Mutex, MutexGuard, PoisonError};

use conflux_core::NodeName;
use litemap::LiteMap;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::member::Member;

/// The leader's state for join requests.
#[derive(Default)]
pub(crate) struct Joining {
    waiting: Mutex<LiteMap<NodeName, Member>>,
    pub(crate) wake: Notify,
    pub(crate) leading_since: Mutex<Option<Instant>>,
}

impl Joining {
    /// Returns the nodes that asked to join and are not members yet.
    pub(crate) fn waiting(&self) -> MutexGuard<'_, LiteMap<NodeName, Member>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Maximum number of nodes waiting to join. Bounded because names come from the network.
pub(crate) const WAITING_MAX: usize = 256;
