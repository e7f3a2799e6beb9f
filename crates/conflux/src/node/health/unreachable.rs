//! Reports unreachable nodes in the status and the log output, with address and reason.

use std::collections::BTreeSet;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use conflux_core::NodeName;
use litemap::LiteMap;
use tokio::time::Instant;

use crate::base::notice::Notice;
use crate::base::options::Timing;
use crate::channel::Trouble;

/// The connections that are currently down, and the status warning about them.
#[derive(Default)]
pub(crate) struct Unreachable {
    /// The outages by node. The key `None` stands for the whole channel.
    since: Mutex<LiteMap<Option<NodeName>, Outage>>,
    pub(crate) notice: Notice,
}

struct Outage {
    begun: Instant,
    logged: bool,
}

impl Unreachable {
    /// Updates the status warning about unreachable nodes, and logs changes. `members` returns the cluster's members,
    /// if there is a cluster.
    pub(crate) fn check(
        &self,
        mut troubles: Vec<Trouble>,
        timing: &Timing,
        members: impl FnOnce() -> Option<BTreeSet<NodeName>>,
    ) {
        // Ignore nodes that are no longer members.
        if !troubles.is_empty()
            && let Some(members) = members()
        {
            troubles.retain(|trouble| trouble.peer.as_ref().is_none_or(|peer| members.contains(peer)));
        }
        self.note(troubles, timing.election_timeout_max * 4);
    }

    /// Records the current outages. Reports only those that last for `patience`, because a node may just be starting
    /// slightly later than the others.
    fn note(&self, troubles: Vec<Trouble>, patience: Duration) {
        let now = Instant::now();
        let mut since = self.since.lock().unwrap_or_else(PoisonError::into_inner);
        since.retain(|peer, outage| {
            let lasts = troubles.iter().any(|trouble| trouble.peer == *peer);
            if !lasts && outage.logged {
                tracing::info!("{} can be reached again", peer.as_deref().unwrap_or("the channel"));
            }
            lasts
        });
        let mut warnings = Vec::new();
        for Trouble { peer, why } in troubles {
            let words = match &peer {
                Some(peer) => format!("no connection to {peer}: {why}"),
                None => format!("no connection: {why}"),
            };
            let outage = since.entry(peer).or_insert(Outage { begun: now, logged: false });
            if now - outage.begun >= patience {
                if !std::mem::replace(&mut outage.logged, true) {
                    tracing::warn!("{words}");
                }
                warnings.push(words);
            }
        }
        self.notice.set((!warnings.is_empty()).then(|| warnings.join(crate::node::health::status::NOTICES)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_lasting_outages_are_reported_and_then_cleared() {
        let unreachable = Unreachable::default();
        let patience = Duration::from_secs(2);
        let to_b = || Trouble::new(Some("b".into()), "127.0.0.1:7052: Connection refused");
        let server = || Trouble::new(None, "127.0.0.1:6379 is a replica");
        unreachable.note(vec![to_b()], patience);
        assert_eq!(unreachable.notice.get(), None, "it may be about to start");
        tokio::time::advance(patience).await;
        unreachable.note(vec![to_b(), server()], patience);
        let b = "no connection to b: 127.0.0.1:7052: Connection refused";
        assert_eq!(unreachable.notice.get().as_deref(), Some(b));
        tokio::time::advance(patience).await;
        unreachable.note(vec![to_b(), server()], patience);
        let both = format!("{b}; also no connection: 127.0.0.1:6379 is a replica");
        assert_eq!(unreachable.notice.get(), Some(both));
        unreachable.note(vec![], patience);
        assert_eq!(unreachable.notice.get(), None);
        unreachable.note(vec![to_b()], patience);
        assert_eq!(unreachable.notice.get(), None, "a new outage begins anew");
    }
}
