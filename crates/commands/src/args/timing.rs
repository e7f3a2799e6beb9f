//! Timeout and retention options for the nodes that this program runs.

use std::num::NonZeroUsize;
use std::time::Duration;

use clap::Args;
use conflux::NodeBuilder;
use conflux_core::{Container, Retention};

use crate::args::values::duration;

/// The timing options of `dev` and `node`. An option that is not given keeps the library's default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(crate) struct Timing {
    /// The minimum time that a leader must be silent before another node takes over [default: 300ms]
    #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = duration)]
    pub(crate) election_timeout_min: Option<Duration>,
    /// The upper bound of the randomized election timeout [default: 500ms]
    #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = duration)]
    pub(crate) election_timeout_max: Option<Duration>,
    /// How often the leader sends heartbeats to the other nodes [default: 50ms]
    #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = duration)]
    pub(crate) heartbeat_interval: Option<Duration>,
    /// How long a call is retried before it times out [default: 10s]
    #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = duration)]
    pub(crate) deadline: Option<Duration>,
    /// How long the cluster remembers a request id, or a client's last call, to detect retries [default: 300s]
    #[arg(long, value_name = "TIME", allow_negative_numbers = true, value_parser = duration)]
    pub(crate) request_id_time: Option<Duration>,
    /// The maximum number of request ids that the cluster remembers. At the limit, calls with a new request id are
    /// refused until older ids expire [default: 1048576]
    #[arg(long, value_name = "COUNT")]
    pub(crate) request_ids_max: Option<NonZeroUsize>,
}

impl Timing {
    /// Applies these options to a node's builder.
    pub(crate) fn give<C: Container>(&self, mut builder: NodeBuilder<C>) -> NodeBuilder<C> {
        if self.election_timeout_min.is_some() || self.election_timeout_max.is_some() {
            // If only one bound is given, the other is the library's default.
            let min = self.election_timeout_min.unwrap_or(Duration::from_millis(300));
            builder = builder.election_timeout(min, self.election_timeout_max.unwrap_or(Duration::from_millis(500)));
        }
        if let Some(interval) = self.heartbeat_interval {
            builder = builder.heartbeat_interval(interval);
        }
        if let Some(deadline) = self.deadline {
            builder = builder.default_deadline(deadline);
        }
        let default = Retention::default();
        builder.retention(Retention {
            chosen_id: self.request_id_time.unwrap_or(default.chosen_id),
            chosen_ids_max: self.request_ids_max.map_or(default.chosen_ids_max, NonZeroUsize::get),
            ..default
        })
    }
}
