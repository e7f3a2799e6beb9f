//! Changes the members of a cluster, and checks that a restarted node may still vote.

mod join_queue;
pub(crate) mod reconfigure;
mod restart_check;

use std::sync::Arc;

use tokio::sync::{Mutex, MutexGuard};

use crate::node::handle::Handle;
use crate::node::health::Health;
use crate::node::leader_requests::LeaderRequests;
use crate::node::mailbox::Mailbox;
use crate::node::membership::join_queue::Joining;
use crate::node::read::Reader;

pub(crate) struct Membership {
    node: Arc<Handle>,
    health: Arc<Health>,
    reader: Arc<Reader>,
    mailbox: Arc<Mailbox>,
    requests: Arc<LeaderRequests>,
    joining: Joining,
    voters: Mutex<()>,
}

impl Membership {
    pub(crate) fn new(
        node: Arc<Handle>,
        health: Arc<Health>,
        reader: Arc<Reader>,
        mailbox: Arc<Mailbox>,
        requests: Arc<LeaderRequests>,
    ) -> Membership {
        Membership { node, health, reader, mailbox, requests, joining: Joining::default(), voters: Mutex::default() }
    }

    /// Keeps the voters from changing. An upgrade holds the guard from asking the members until it is applied, so that
    /// every voter is asked.
    pub(crate) async fn lock_voters(&self) -> MutexGuard<'_, ()> {
        self.voters.lock().await
    }
}
