//! Reports whether a majority of the voters is reachable. This is only for the status: Raft does not depend on it.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use conflux_core::{Incarnation, NodeName};
use litemap::LiteMap;
use tokio::time::Instant;

use crate::base::notice::Notice;
use crate::base::options::Timing;
use crate::member::Member;
use crate::raft::View;

/// The last contact with each voter, and the status warning for when too few of them are reachable.
#[derive(Default)]
pub(crate) struct Quorum {
    /// The last contact with each voter. Other nodes are not tracked, because names come from the network.
    contacts: Mutex<LiteMap<NodeName, Contact>>,
    pub(crate) notice: Notice,
}

#[derive(Clone, Copy)]
struct Contact {
    last: Instant,
    /// The random id of the voter's data, if it announced one. A new id means that the voter lost its data.
    incarnation: Option<Incarnation>,
}

/// The unavailable voters.
#[derive(Default)]
struct Missing {
    silent: BTreeSet<NodeName>,
    /// The voters that came back without their data.
    wiped: BTreeSet<NodeName>,
}

impl Quorum {
    pub(crate) fn record_contact(&self, from: &NodeName) {
        if let Some(last) = self.contacts.lock().unwrap_or_else(PoisonError::into_inner).get_mut(from) {
            last.last = Instant::now();
        }
    }

    /// Records the random id of the data of the node `from`, to detect a voter that came back without its data.
    pub(crate) fn meet(&self, from: &NodeName, incarnation: Incarnation) {
        if let Some(contact) = self.contacts.lock().unwrap_or_else(PoisonError::into_inner).get_mut(from) {
            contact.incarnation = Some(incarnation);
        }
    }

    /// Returns the other voters that have been silent for longer than `patience`.
    pub(crate) fn silent(&self, patience: Duration) -> Vec<NodeName> {
        let contacts = self.contacts.lock().unwrap_or_else(PoisonError::into_inner);
        let silent = contacts.iter().filter(|(_, contact)| contact.last.elapsed() > patience);
        silent.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the voters that have been silent for longer than `patience` or came back without their data. Stops
    /// tracking nodes that are not voters.
    fn missing(&self, voters: &BTreeSet<Member>, me: &Member, patience: Duration) -> Missing {
        let now = Instant::now();
        let mut contact = self.contacts.lock().unwrap_or_else(PoisonError::into_inner);
        contact.retain(|name, _| voters.iter().any(|voter| voter.name == *name));
        let mut missing = Missing::default();
        for voter in voters.iter().filter(|voter| *voter != me) {
            let contact = contact.entry(voter.name.clone()).or_insert(Contact { last: now, incarnation: None });
            if now - contact.last > patience {
                missing.silent.insert(voter.name.clone());
            } else if contact.incarnation.is_some_and(|incarnation| incarnation != voter.incarnation) {
                missing.wiped.insert(voter.name.clone());
            }
        }
        missing
    }

    /// Updates the status warning about a missing quorum, and logs changes. `elsewhere` returns the leader of another
    /// cluster, if one was heard within the given time.
    pub(crate) fn check(
        &self,
        view: &View,
        me: &Member,
        timing: &Timing,
        elsewhere: impl FnOnce(Duration) -> Option<NodeName>,
    ) {
        // Followers hear each other only during elections, so a reachable leader counts as a quorum.
        let patience = timing.election_timeout_max * 4;
        let before = self.notice.get();
        let now = self.lost(view, me, patience, elsewhere);
        if self.notice.set(now.clone()) {
            match (&now, before) {
                (Some(notice), None) => tracing::warn!("{notice}"),
                (None, Some(_)) => tracing::info!("a majority of the voters is reachable again"),
                _ => {}
            }
        }
    }

    fn lost(
        &self,
        view: &View,
        me: &Member,
        patience: Duration,
        elsewhere: impl FnOnce(Duration) -> Option<NodeName>,
    ) -> Option<String> {
        let voters = &view.voters;
        let Missing { silent, wiped } = self.missing(voters, me, patience);
        let is_missing = |name| silent.contains(name) || wiped.contains(name);
        let led = view.leader.as_ref().is_some_and(|leader| leader != me && !is_missing(&leader.name));
        let count = voters.len();
        let majority = voters.len() / 2 + 1;
        if voters.is_empty() || led || count - silent.len() - wiped.len() >= majority {
            return None;
        }
        let names = |names: &BTreeSet<NodeName>| names.iter().map(|name| &**name).collect::<Vec<_>>().join(", ");
        let mut why = Vec::new();
        if !silent.is_empty() {
            why.push(format!("no contact with {}", names(&silent)));
        }
        if !wiped.is_empty() {
            why.push(format!("{} came back without data", names(&wiped)));
        }
        let next = match (elsewhere(patience), count - wiped.len() >= majority) {
            // Do not suggest `recover`: a second recovery would split the cluster in two.
            (Some(leader), _) => {
                format!(
                    "{leader} leads another cluster now: start this node with an empty data directory to join that one"
                )
            }
            (None, true) => "commits are paused".to_owned(),
            (None, false) => {
                "commits are impossible until one of the remaining nodes is opened with `recover`".to_owned()
            }
        };
        let reachable = count - silent.len() - wiped.len();
        let why = why.join("; ");
        Some(format!("no quorum: {reachable} of {count} voters reachable, {majority} needed ({why}); {next}"))
    }
}
