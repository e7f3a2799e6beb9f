//! Raising a cluster's format level, the version of its disk and message formats, once all members support that.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use conflux_core::level::{LEADER_LEVEL_MIN, USERS_LEVEL};
use conflux_core::{Digest, FORMAT_LEVEL, NodeName};
use tokio::time::Instant;

use crate::node::leader_requests::{LeaderReply, MemberError};
use crate::node::mailbox::marks::Mark;
use crate::node::upgrade::rollback_window::WayBack;
use crate::node::upgrade::{Offers, Upgrades};
use crate::wire::kind;

/// Returns the names of the members that are down or do not support [`FORMAT_LEVEL`].
fn lacking(offers: &Offers) -> Vec<NodeName> {
    let lacking = offers.iter().filter(|(_, offer)| offer.as_ref().is_none_or(|offer| offer.level < FORMAT_LEVEL));
    Vec::from_iter(lacking.map(|(member, _)| member.name.clone()))
}

/// Returns whether a member has answered, and does not support [`FORMAT_LEVEL`].
fn has_earlier(offers: &Offers) -> bool {
    offers.iter().filter_map(|(_, offer)| offer.as_ref()).any(|offer| offer.level < FORMAT_LEVEL)
}

/// Some members are not known to support a higher format level.
#[derive(Debug, thiserror::Error)]
#[error(
    "cannot raise the format level while members are down or run an earlier release of conflux: {}. Start them \
     with this release, or remove them",
    .members.join(", ")
)]
struct MembersLackLevel {
    members: Vec<NodeName>,
}

fn check_support(offers: &Offers) -> Result<(), MembersLackLevel> {
    let members = lacking(offers);
    if members.is_empty() { Ok(()) } else { Err(MembersLackLevel { members }) }
}

impl Upgrades {
    /// Returns the lowest format level of a new leader's batches. A new cluster gets the highest level that all founders
    /// are known to support.
    pub(crate) async fn first_level(&self, is_new_cluster: bool) -> u8 {
        if let Some(level) = self.node.options.first_level {
            return level;
        }
        if !is_new_cluster {
            return LEADER_LEVEL_MIN;
        }
        // A founder does not answer until it knows the cluster, so start with short timeouts.
        let mut patience = self.node.options.timing.heartbeat;
        loop {
            let offers = self.offers_within(&[], patience).await;
            if lacking(&offers).is_empty() {
                return FORMAT_LEVEL;
            }
            if has_earlier(&offers) {
                return LEADER_LEVEL_MIN;
            }
            patience *= 2;
            if patience > self.node.options.timing.election_timeout_max {
                self.is_level_overdue.store(true, Ordering::Relaxed);
                return LEADER_LEVEL_MIN;
            }
        }
    }

    /// Returns the digests to settle when the cluster rises from `level`.
    ///
    /// An upgrade below level 3 could not record the files that it superseded. The members may have been started with
    /// those files, and a deploy of them would undo the upgrade.
    pub(crate) async fn unrecorded_codes(&self, level: u8) -> Vec<Digest> {
        let has_upgraded = self.node.published.running().editions.len() > 1;
        if level >= USERS_LEVEL || !has_upgraded {
            return Vec::new();
        }
        let offers = self.offers(&[]).await;
        self.started_codes(&offers)
    }

    /// Switches the cluster to this release's formats once all members have run this release for long enough. Until
    /// then, returns a status text that explains the wait.
    pub(crate) async fn check_level(&self, way_back: &mut WayBack) -> Option<String> {
        let level = self.node.published.news_now().level.filter(|level| *level < FORMAT_LEVEL)?;
        let open = format!(
            "the cluster keeps format level {level}, so the earlier release of conflux can be started again. Importing \
             rooms and changing timers need level {FORMAT_LEVEL}"
        );
        let offers = self.offers(&[]).await;
        let behind = lacking(&offers).join(", ");
        if !behind.is_empty() {
            way_back.one_is_silent(Instant::now());
            if has_earlier(&offers) {
                self.is_level_overdue.store(false, Ordering::Relaxed);
            }
            return Some(format!("{open} (down, or not on this release: {behind})"));
        }
        let left = way_back.all_follow(Instant::now());
        let is_due = left.is_zero() || self.is_level_overdue.load(Ordering::Relaxed);
        if is_due && matches!(self.lead_level().await, LeaderReply::Done) {
            return None;
        }
        let hours = left.as_secs().div_ceil(3600);
        Some(format!("{open}. The level rises in about {hours} h, or with `conflux upgrade --format-level`"))
    }

    /// Asks the leader to switch the cluster to this release's formats.
    pub(crate) async fn request_level(&self) -> Result<(), MemberError> {
        if self.node.published.news_now().level >= Some(FORMAT_LEVEL) {
            return Ok(());
        }
        // A leader of the previous release would report success at its own highest level.
        let offers = self.offers(&[]).await;
        check_support(&offers).map_err(|why| MemberError::Refused(why.to_string()))?;
        let patience = self.node.options.deadline;
        let answer_time = self.node.options.timing.election_timeout_max * 4;
        self.requests.ask(self, kind::LEVEL, Bytes::new(), Instant::now() + patience, patience, answer_time).await
    }

    /// Switches the cluster to this release's formats, as the leader. Refuses if a member is down or does not support
    /// them.
    pub(crate) async fn lead_level(&self) -> LeaderReply {
        let not_done = || LeaderReply::NotLeading("the leader could not commit the change".into());
        let Some(term) = self.node.engine.leading() else { return not_done() };
        let _voters_stay = self.membership.lock_voters().await;
        if self.node.published.news_now().level >= Some(FORMAT_LEVEL) {
            return LeaderReply::Done;
        }
        let offers = self.offers(&[]).await;
        if let Err(why) = check_support(&offers) {
            return LeaderReply::Refused(why.to_string());
        }
        let mark = Mark { level: FORMAT_LEVEL, ..Mark::default() };
        if self.mailbox.commit_mark(term, mark, self.node.options.timing.election_timeout_max * 2).await {
            LeaderReply::Done
        } else {
            not_done()
        }
    }
}
