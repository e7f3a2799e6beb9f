//! The nodes that wait for this leader to admit them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use conflux_core::NodeName;
use litemap::LiteMap;
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::member::Member;

/// The leader's state for join requests and other membership requests.
pub(crate) struct Joining {
    /// Limits concurrent membership changes and leadership transfers requested by other nodes.
    pub(crate) served: Arc<Semaphore>,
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

impl Default for Joining {
    fn default() -> Self {
        Joining {
            served: Arc::new(Semaphore::new(SERVED_MAX)),
            waiting: Mutex::default(),
            wake: Notify::new(),
            leading_since: Mutex::default(),
        }
    }
}

/// Maximum number of concurrent membership changes and leadership transfers requested by other nodes.
const SERVED_MAX: usize = 64;

/// Maximum number of nodes waiting to join. Bounded because names come from the network.
pub(crate) const WAITING_MAX: usize = 256;
