//! `conflux test-node`: runs a script for `conflux/testing`, on one node whose clock and effects the test controls.
//!
//! The command prints the invitation to a private socket. The test connects as server functions do, and the command
//! ends with that connection.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use conflux::{MemoryChannel, Node};
use conflux_http::functions::{Functions, PrivateSocket};
use serde_json::json;
use tokio::time::timeout;

use crate::container::factory::Factory;
use crate::ui::exit::{Exit, Refusal};
use crate::ui::output::say;

/// A node waits for some of these times before it founds its cluster.
const HEARTBEAT: Duration = Duration::from_millis(10);
const ELECTION: (Duration, Duration) = (Duration::from_millis(40), Duration::from_millis(80));

/// The time in which the test must connect. Otherwise it has ended.
const CONNECT_TIME: Duration = Duration::from_secs(600);

/// The arguments of `test-node`.
#[derive(Debug, clap::Args)]
pub(crate) struct TestNodeOptions {
    /// The application's code
    pub(crate) app: PathBuf,
    /// The start of the clock, in milliseconds since 1970
    time: u64,
    /// The seed of the random numbers
    seed: u64,
}

pub(crate) async fn run<F: Factory>(factory: F, options: &TestNodeOptions) -> Result<Exit, Refusal> {
    // The test throws these problems.
    crate::ui::log::suppress_status_events();
    let functions = Arc::new(Functions::default());
    let effects = functions.clone();
    let builder = Node::builder(factory.make()?, "test")
        .cluster_size(1)
        .channel(MemoryChannel::default())
        .heartbeat_interval(HEARTBEAT)
        .election_timeout(ELECTION.0, ELECTION.1)
        .test_clock(options.time)
        .seed(options.seed)
        .other_effects(move |call| {
            let effects = effects.clone();
            async move { effects.run_effect(call).await }
        });
    let node = builder.open().await.map_err(Refusal::new)?;
    let tested = node.clone();
    functions.operations.set_test_clock(Box::new(move |ms| {
        let node = tested.clone();
        Box::pin(async move {
            let settled = tokio::select! {
                biased;
                why = node.stopped() => return Err(why),
                settled = node.advance_clock(ms) => settled.ok_or("the node is closed")?,
            };
            Ok(json!(settled))
        })
    }));
    let socket = PrivateSocket::bind().map_err(Refusal::new)?;
    say!("{}", socket.invitation())?;
    let connection = timeout(CONNECT_TIME, socket.accept()).await.map_err(Refusal::new)?.map_err(Refusal::new)?;
    functions.serve(Arc::new(node), connection, false, |_| {}).await;
    Ok(Exit::Good)
}
