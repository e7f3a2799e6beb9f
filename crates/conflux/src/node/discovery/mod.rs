//! Finds the other nodes on the channel, refuses incompatible ones, and founds or joins a cluster.

mod founding;
pub(crate) mod peers;
pub(crate) mod schema;
mod schema_mismatch;

use std::sync::Arc;

use conflux_core::Random;

use crate::node::discovery::peers::{Founders, Meeting};
use crate::node::discovery::schema::Shapes;
use crate::node::handle::Handle;
use crate::node::health::Health;
use crate::node::membership::Membership;

pub(crate) struct Discovery {
    node: Arc<Handle>,
    health: Arc<Health>,
    membership: Arc<Membership>,
    pub(crate) meeting: Meeting,
    /// The structure of the container's types, used to detect incompatible peers.
    pub(crate) shapes: Shapes,
}

impl Discovery {
    pub(crate) fn new(
        node: Arc<Handle>,
        health: Arc<Health>,
        membership: Arc<Membership>,
        founders: Founders,
        random: Random,
        shapes: Shapes,
    ) -> Discovery {
        let meeting = Meeting::new(founders, random, health.discovery_notice.clone());
        Discovery { node, health, membership, meeting, shapes }
    }
}
