//! Exchanges signals with the other members. This needs no leader.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, sleep_until};

use crate::message::Message;
use crate::node::handle::Handle;
use crate::raft::View;
use crate::wire::kind;

/// Signals are passed on at most this often, so that many share one message to a node and one update to a page.
const PAUSE: Duration = Duration::from_millis(20);

/// The task that passes signals on to this node's pages and to other nodes.
pub(super) async fn exchange_signals(node: Arc<Handle>) {
    let mut again = None;
    loop {
        tokio::select! {
            biased;
            () = node.signals.changed.notified() => {}
            () = sleep_until(again.unwrap_or_else(Instant::now)), if again.is_some() => {}
        }
        let View { voters, learners, .. } = node.engine.view();
        let mut others = Vec::from_iter(voters.union(&learners).map(|member| member.name.clone()));
        others.retain(|name| *name != node.me().name);
        others.dedup();
        again = node.signals.flush(&others, |to, message| node.post(to, kind::SIGNALS, message.encode()));
        sleep(PAUSE).await;
    }
}
