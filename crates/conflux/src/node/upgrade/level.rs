//! Raising a cluster's format level, the version of its disk and message formats, once all members support that.

use std::sync::atomic::Ordering;

use bytes::Bytes;
use conflux_core::FORMAT_LEVEL;
use conflux_core::level::SLEEP_LEVEL;
use tokio::time::Instant;

use crate::node::leader_requests::{LeaderReply, MemberError};
use crate::node::mailbox::marks::Mark;
use crate::node::upgrade::rollback_window::WayBack;
use crate::node::upgrade::{Offers, Upgrades, behind};
use crate::wire::kind;

impl Upgrades {
    /// Returns whether all members support the newest disk and message formats, so that a new cluster may use them from
    /// its first batch.
    pub(crate) async fn may_start_at_highest_level(&self) -> bool {
        if let Some(fixed) = self.node.options.starts_at_highest_level {
            return fixed;
        }
        // No earlier release can run a container with rooms, so an unreachable founder need not keep users out.
        if self.node.published.news_now().rooms.is_some() {
            return true;
        }
        // A founder does not answer until it knows the cluster, so start with short timeouts.
        let mut patience = self.node.options.timing.heartbeat;
        loop {
            let offers = self.offers_within(&[], patience).await;
            if behind(&offers).is_empty() {
                return true;
            }
            let has_earlier = offers.iter().filter_map(|(_, offer)| offer.as_ref()).any(|it| it.level < FORMAT_LEVEL);
            if has_earlier || patience * 2 > self.node.options.timing.election_timeout_max {
                self.is_level_overdue.store(!has_earlier, Ordering::Relaxed);
                return false;
            }
            patience *= 2;
        }
    }

    /// Switches the cluster to this release's formats once all members have run this release for long enough. Until
    /// then, returns a status text that explains the wait.
    pub(crate) async fn check_level(&self, way_back: &mut WayBack) -> Option<String> {
        let level = self.node.published.news_now().level?;
        if level >= FORMAT_LEVEL {
            return self.allow_sleep(level).await;
        }
        let open = format!(
            "the cluster keeps format level {level}, so the earlier release of conflux can be started again. `random()` and `uuid()` are \
             predictable below level {FORMAT_LEVEL}"
        );
        let offers = self.offers(&[]).await;
        let behind = behind(&offers).join(", ");
        if !behind.is_empty() {
            way_back.one_is_silent(Instant::now());
            if offers.iter().any(|(_, offer)| offer.as_ref().is_some_and(|offer| offer.level < FORMAT_LEVEL)) {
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

    /// Raises the level for `--rooms-awake`, as the leader. Returns a status text if a member prevents that.
    async fn allow_sleep(&self, level: u8) -> Option<String> {
        self.node
            .options
            .settings
            .rooms_awake()
            .and(self.node.published.news_now().rooms)
            .filter(|_| level < SLEEP_LEVEL)?;
        let term = self.node.engine.leading()?;
        let _voters_stay = self.membership.lock_voters().await;
        let offers = self.offers(&[]).await;
        let behind = offers.iter().filter(|(_, offer)| offer.as_ref().is_none_or(|offer| offer.level < SLEEP_LEVEL));
        let behind = Vec::from_iter(behind.map(|(member, _)| &*member.name)).join(", ");
        if !behind.is_empty() {
            return Some(format!(
                "--rooms-awake has no effect until all members support format level {SLEEP_LEVEL} (down, or not on this \
                 release: {behind})"
            ));
        }
        let mark = Mark { allows_sleep: true, ..Mark::default() };
        if self.mailbox.commit_mark(term, mark, self.node.options.timing.election_timeout_max * 2).await {
            tracing::info!(
                target: "conflux::sleep",
                "rooms can sleep now: the cluster has format level {SLEEP_LEVEL}, which earlier releases cannot read"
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
        check_members(&self.offers(&[]).await).map_err(MemberError::Refused)?;
        let (patience, answer_time) = (self.node.options.deadline, self.node.options.timing.election_timeout_max * 4);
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
        if let Err(why) = check_members(&offers) {
            return LeaderReply::Refused(why);
        }
        // An upgrade below this level could not record the files that it superseded.
        let others = offers.iter().filter_map(|(_, offer)| offer.as_ref()).map(|it| (it.is_fresh, it.source.code));
        let superseded = others.chain([(self.is_fresh(), self.node.program.code)]).filter(|(is_fresh, _)| !is_fresh);
        let has_upgraded = self.node.published.running().editions.len() > 1;
        let mark = Mark {
            raises_level: true,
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

fn check_members(offers: &Offers) -> Result<(), String> {
    match &*behind(offers).join(", ") {
        "" => Ok(()),
        names => Err(format!(
            "cannot raise the format level while members are down or run an earlier release of conflux: {names}. Start them with this \
             release, or remove them"
        )),
    }
}
