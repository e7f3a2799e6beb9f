//! Deploys: nodes are started again with new files, one after the other. Once all voters were, the cluster goes on with them by
//! itself, if that can be taken back.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::{NodeName, Upgrade};
use tokio::time::Instant;

use crate::member::Member;
use crate::message::Source;
use crate::node::core::Core;
use crate::node::members::Asked;
use crate::node::upgrading::StartedWith;

/// How often a node that was started with other files than the cluster runs looks how the others are.
const LOOK_PAUSE: Duration = Duration::from_secs(2);

/// For how long all programs have to know editions, under one leader, before a history takes its code in that an earlier release
/// can be a part of: until then, that release can be started again.
const TRIAL_TIME: Duration = Duration::from_secs(24 * 3600);

/// What a node knows of the deploys that it is a part of.
#[derive(Default)]
struct Seen {
    /// Files that the cluster does not go on with by itself, and why.
    refused: Option<(Source, String)>,
    /// Since when all members know editions.
    all_follow: Option<Instant>,
}

impl Seen {
    /// Whether an earlier release had its time to be started again.
    fn is_trial_over(&mut self, all_follow: bool, now: Instant) -> bool {
        if !all_follow {
            self.all_follow = None;
            return false;
        }
        now.saturating_duration_since(*self.all_follow.get_or_insert(now)) >= TRIAL_TIME
    }
}

impl Core {
    pub(super) async fn follow_deploys(self: Arc<Self>) {
        let Some(own) = self.own_edition.clone() else { return std::future::pending().await };
        let mut seen = Seen::default();
        loop {
            tokio::time::sleep(LOOK_PAUSE).await;
            let notice = if self.cluster() == 0 { None } else { self.look_at_deploy(&own, &mut seen).await };
            if self.upgrading.notice.say(notice.clone())
                && let Some(notice) = notice
            {
                tracing::info!("{notice}");
            }
        }
    }

    /// Takes the next step of a deploy, where there is one; what is to be said of it.
    async fn look_at_deploy(&self, own: &Arc<[u8]>, seen: &mut Seen) -> Option<String> {
        let running = self.published.running();
        let StartedWith { source, follows, .. } = self.started_with;
        // By the digest that this release takes: its own source may have that of an earlier one.
        let mine = Source { version: source.version, code: self.own_code };
        if follows && running.carried.is_none() {
            let all_follow = self.engine.leading().is_some() && self.who_follows().await.values().all(Option::is_some);
            if seen.is_trial_over(all_follow, Instant::now()) {
                let note = "all nodes run a release that takes the code into the history";
                let upgrade = Upgrade::new(own.clone(), "conflux", note);
                // It is tried again.
                let _ = self.upgrade_from(running.source, upgrade, false).await;
            }
            return None;
        }
        if running.source == mine {
            return None;
        }
        if running.editions.iter().any(|edition| (edition.version, edition.code) == (mine.version, mine.code)) {
            return Some(
                "this node was started with files that the cluster ran before, and runs those of the cluster (`conflux upgrade --list`): \
                 put them on this machine, too. A restart never goes back; `conflux upgrade APP.js` does"
                    .into(),
            );
        }
        let what = if follows { "new files" } else { "a new program" };
        let has_it = |started: StartedWith| started.source == source;
        let others = self.who_follows().await.into_iter();
        let missing: BTreeSet<NodeName> =
            others.filter(|(_, started)| !started.clone().is_some_and(has_it)).map(|(member, _)| member.name).collect();
        if !missing.is_empty() {
            let missing: Vec<&str> = missing.iter().map(|name| &**name).collect();
            let (runs, now) = match follows {
                true => ("those", ", or now by `conflux upgrade APP.js` with the new file"),
                false => ("the version", "; `conflux upgrade --without ID` does not wait for one that is gone"),
            };
            return Some(format!(
                "this node was started with {what}, and runs {runs} of the cluster; the cluster upgrades by itself once all voters were \
                 started with it (missing: {}){now}",
                missing.join(", ")
            ));
        }
        self.engine.leading()?;
        if let Err(why) = self.can_all_follow(mine, &[]).await {
            return Some(format!("all voters were started with {what}, and the cluster cannot upgrade yet: {why}"));
        }
        if seen.refused.as_ref().is_none_or(|(refused, _)| *refused != mine) {
            let upgrade = Upgrade::new(own.clone(), "conflux", &format!("all voters were started with {what}"));
            // Who writes a program for two versions means it.
            match self.upgrade_from(running.source, upgrade, follows).await {
                Asked::Refused(why) if self.published.running().source == running.source => {
                    seen.refused = Some((mine, why));
                }
                _ => return None,
            }
        }
        let why = seen.refused.as_ref().map(|(_, why)| &**why).unwrap_or_default();
        Some(format!("all voters were started with {what}, and the cluster does not upgrade by itself: {why}"))
    }

    /// The other voters, and what each was started with. None where one does not say so: it is down, or knows no editions.
    async fn who_follows(&self) -> std::collections::BTreeMap<Member, Option<StartedWith>> {
        let voters = self.engine.view().voters.into_iter().filter(|voter| voter != self.me());
        self.ask_what_they_run(voters.collect()).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_release_has_a_day_to_be_started_again() {
        let (mut seen, begun) = (Seen::default(), Instant::now());
        let mut is_over =
            |all_follow, hours: u64| seen.is_trial_over(all_follow, begun + Duration::from_secs(hours * 3600));
        assert!(!is_over(true, 0) && !is_over(true, 23));
        assert!(!is_over(false, 24), "it was");
        assert!(!is_over(true, 25) && !is_over(true, 48) && is_over(true, 49));
    }
}
