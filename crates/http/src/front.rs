//! State shared by all handlers.

use std::sync::Arc;

use conflux::JsonNode;
use tokio::sync::Semaphore;

use crate::counters::Counters;
use crate::followed::Follows;
use crate::options::Options;
use crate::places::Places;
use crate::shown::States;

/// The router's shared state.
pub(crate) struct Front {
    pub(crate) node: Arc<dyn JsonNode>,
    pub(crate) options: Options,
    pub(crate) counters: Counters,
    /// A permit for each request that has not been answered.
    pub(crate) in_flight: Places,
    /// Serializes work that occupies the container: a script has one heap, and deciding calls must wait for it.
    pub(crate) heavy: Arc<Semaphore>,
    /// Serialized states for readers and subscribers.
    pub(crate) states: States,
    /// State shared by `/follow` clients.
    pub(crate) follows: Follows,
    /// A permit for each subscriber.
    pub(crate) subscribers: Arc<Semaphore>,
}
