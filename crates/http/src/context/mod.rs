//! State shared by all handlers.

pub(crate) mod blocking;
pub(crate) mod body;
pub(crate) mod counters;
pub(crate) mod freshness;
pub(crate) mod patch_cache;
pub(crate) mod permits;
pub(crate) mod query;
pub(crate) mod scope;
pub(crate) mod state_cache;
pub(crate) mod timeline_cache;

use std::sync::Arc;

use conflux::JsonNode;
use tokio::sync::Semaphore;

use crate::config::options::Options;
use crate::context::counters::Counters;
use crate::context::patch_cache::Follows;
use crate::context::permits::Places;
use crate::context::state_cache::States;
use crate::context::timeline_cache::Timelines;

/// The router's shared state.
pub(crate) struct AppState {
    pub(crate) node: Arc<dyn JsonNode>,
    pub(crate) options: Options,
    pub(crate) counters: Counters,
    /// A permit for each request that has not been answered.
    pub(crate) in_flight: Places,
    /// Allows one request at a time to run the reducer. A JavaScript application runs one function at a time, so such
    /// requests delay the leader's calls.
    pub(crate) heavy: Arc<Semaphore>,
    /// Serialized states for readers and subscribers.
    pub(crate) states: States,
    pub(crate) timelines: Timelines,
    /// The latest state and its recent patches, shared by `/follow` clients.
    pub(crate) follows: Follows,
    /// A permit for each subscriber.
    pub(crate) subscribers: Arc<Semaphore>,
}
