//! Raising a cluster's format level, the version of its disk and message formats, once all members support that.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use conflux_core::level::{FORMAT_LEVEL_MIN, PARTS_LEVEL, PATCH_LEVEL, REPAIR_LEVEL, SLEEP_LEVEL, USERS_LEVEL};
use conflux_core::{FORMAT_LEVEL, NodeName};
use tokio::time::Instant;

use crate::node::leader_requests::{LeaderReply, MemberError};
use crate::node::mailbox::marks::Mark;
use crate::node::upgrade::rollback_window::WayBack;
use crate::node::upgrade::{Offers, Upgrades};
use crate::wire::kind;

/// Returns the names of the members that are down or do not support a level.
fn lacking(offers: &Offers, level: u8) -> Vec<NodeName> {
    let lacking = offers.iter().filter(|(_, offer)| offer.as_ref().is_none_or(|offer| offer.level < level));
    Vec::from_iter(lacking.map(|(member, _)| member.name.clone()))
}

/// Returns whether a member has answered, and does not support a level.
fn has_earlier(offers: &Offers, level: u8) -> bool {
    offers.iter().filter_map(|(_, offer)| offer.as_ref()).any(|offer| offer.level < level)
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

/// Returns the level to which a request raises a cluster that has `level`. Level 4 is left out, because it only serves
/// `--rooms-awake`.
fn next_level(offers: &Offers, level: Option<u8>) -> Result<u8, MembersLackLevel> {
    let is_possible = |next: &u8| level < Some(*next) && lacking(offers, *next).is_empty();
    match lacking(offers, FORMAT_LEVEL) {
        members if members.is_empty() => Ok(FORMAT_LEVEL),
        members => {
            [PATCH_LEVEL, PARTS_LEVEL, USERS_LEVEL].into_iter().find(is_possible).ok_or(MembersLackLevel { members })
        }
    }
}

impl Upgrades {
    /// Returns the format level of a new cluster's first batch: the highest that all members are known to support. A silent
    /// founder does not count below the level that the code has `needed`, because such a release could not run that code.
    pub(crate) async fn first_level(&self, needed: u8) -> u8 {
        let level = self.supported_first_level(needed).await;
        // Unlike `also`, a mutation has no check of the level when it runs.
        if needed >= PATCH_LEVEL { level.max(needed) } else { level }
    }

    async fn supported_first_level(&self, needed: u8) -> u8 {
        if let Some(level) = self.node.options.first_level {
            return level;
        }
        // A founder does not answer until it knows the cluster, so start with short timeouts.
        let mut patience = self.node.options.timing.heartbeat;
        loop {
            let offers = self.offers_within(&[], patience).await;
            let level = next_level(&offers, None).unwrap_or(FORMAT_LEVEL_MIN);
            if level > FORMAT_LEVEL_MIN {
                return level;
            }
            if has_earlier(&offers, USERS_LEVEL) || patience * 2 > self.node.options.timing.election_timeout_max {
                self.is_level_overdue.store(!has_earlier(&offers, FORMAT_LEVEL), Ordering::Relaxed);
                if needed > FORMAT_LEVEL_MIN && !has_earlier(&offers, needed) {
                    return needed;
                }
                // Every release that can run rooms has level 3, so an unreachable founder need not keep users out.
                return if self.node.published.news_now().rooms.is_some() { USERS_LEVEL } else { FORMAT_LEVEL_MIN };
            }
            patience *= 2;
        }
    }

    /// Lets the level rise as soon as all members support that, because a call has needed it.
    pub(crate) fn hasten_level(&self) {
        self.is_level_overdue.store(true, Ordering::Relaxed);
    }

    /// Switches the cluster to this release's formats once all members have run this release for long enough. Until
    /// then, returns a status text that explains the wait.
    pub(crate) async fn check_level(&self, way_back: &mut WayBack) -> Option<String> {
        let level = self.node.published.news_now().level.filter(|level| *level < FORMAT_LEVEL)?;
        let lacks = match level {
            PATCH_LEVEL.. => format!("Importing rooms and setting the time back need level {REPAIR_LEVEL}"),
            PARTS_LEVEL.. => format!("Mutations need level {PATCH_LEVEL}"),
            USERS_LEVEL.. => format!("All users share one set of request ids below level {PARTS_LEVEL}"),
            _ => format!("`random()` and `uuid()` are predictable below level {USERS_LEVEL}"),
        };
        let open = format!(
            "the cluster keeps format level {level}, so the earlier release of conflux can be started again. {lacks}"
        );
        let sleep = if level == USERS_LEVEL { self.allow_sleep().await } else { None };
        let offers = self.offers(&[]).await;
        let behind = lacking(&offers, FORMAT_LEVEL).join(", ");
        if !behind.is_empty() {
            way_back.one_is_silent(Instant::now());
            if has_earlier(&offers, FORMAT_LEVEL) {
                self.is_level_overdue.store(false, Ordering::Relaxed);
            }
            return sleep.or(Some(format!("{open} (down, or not on this release: {behind})")));
        }
        let left = way_back.all_follow(Instant::now());
        let is_due = left.is_zero() || self.is_level_overdue.load(Ordering::Relaxed);
        if is_due && matches!(self.lead_level().await, LeaderReply::Done) {
            return None;
        }
        let hours = left.as_secs().div_ceil(3600);
        Some(format!("{open}. The level rises in about {hours} h, or with `conflux upgrade --format-level`"))
    }

    /// Raises the level for `--rooms-awake`, as the leader. Returns a status text if a member prevents that.
    async fn allow_sleep(&self) -> Option<String> {
        self.node.options.settings.rooms_awake().and(self.node.published.news_now().rooms)?;
        let term = self.node.engine.leading()?;
        let _voters_stay = self.membership.lock_voters().await;
        let behind = lacking(&self.offers(&[]).await, SLEEP_LEVEL).join(", ");
        if !behind.is_empty() {
            return Some(format!(
                "--rooms-awake has no effect until all members support format level {SLEEP_LEVEL} (down, or not on this \
                 release: {behind})"
            ));
        }
        let mark = Mark { level: SLEEP_LEVEL, ..Mark::default() };
        if self.mailbox.commit_mark(term, mark, self.node.options.timing.election_timeout_max * 2).await {
            tracing::info!(
                target: "conflux::sleep",
                "rooms can sleep now: the cluster has format level {SLEEP_LEVEL}, which releases without sleeping rooms cannot read"
            );
        }
        None
    }

    /// Asks the leader to switch the cluster to this release's formats.
    pub(crate) async fn request_level(&self) -> Result<(), MemberError> {
        if self.node.published.news_now().level >= Some(FORMAT_LEVEL) {
            return Ok(());
        }
        // A leader of an earlier release would not answer.
        next_level(&self.offers(&[]).await, self.node.published.news_now().level)
            .map_err(|why| MemberError::Refused(why.to_string()))?;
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
        let before = self.node.published.news_now().level;
        let level = match next_level(&offers, before) {
            Ok(level) => level,
            Err(why) => return LeaderReply::Refused(why.to_string()),
        };
        // An upgrade below level 3 could not record the files that it superseded.
        let others = offers.iter().filter_map(|(_, offer)| offer.as_ref()).map(|it| (it.is_fresh, it.source.code));
        let superseded = others.chain([(self.is_fresh(), self.node.program.code)]).filter(|(is_fresh, _)| !is_fresh);
        let has_upgraded = before < Some(USERS_LEVEL) && self.node.published.running().editions.len() > 1;
        let mark = Mark {
            level,
            settled: superseded.filter(|_| has_upgraded).map(|(_, code)| code).collect(),
            ..Mark::default()
        };
        if self.mailbox.commit_mark(term, mark, self.node.options.timing.election_timeout_max * 2).await {
            LeaderReply::Done
        } else {
            not_done()
        }
    }
}
