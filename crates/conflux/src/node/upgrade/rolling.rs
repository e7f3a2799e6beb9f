//! Rolling deploys, in which nodes are restarted one by one with new container code. Once all voters have the new code,
//! the cluster upgrades automatically, provided that nothing would be lost.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::Edition;
use tokio::time::{Instant, sleep};

use crate::archive::restore_point::UpgradeStep;
use crate::fit::Misfit;
use crate::message::{Message, Source};
use crate::node::health::status::NOTICES;
use crate::node::health::trouble::TroubleKind;
use crate::node::leader_requests::LeaderReply;
use crate::node::mailbox::marks::Mark;
use crate::node::restore_point;
use crate::node::upgrade::request::{DeployNews, UpgradeWanted};
use crate::node::upgrade::rollback_window::WayBack;
use crate::node::upgrade::{Cause, Upgrades};
use crate::tables::admits_previous_release;
use crate::wire::{Arrival, kind};

/// The interval between checks of a deploy's progress. A node queries the others only while it is part of a deploy.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// How long another node's report of a deploy's progress stays valid, in addition to the time that its sender may wait
/// for answers.
const NEWS_TIME: Duration = Duration::from_secs(2);

/// The shortest and the longest pause before a deploy is tried again.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(5);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(600);

/// A deploy that is still under way after this time has been abandoned.
const DEPLOY_TIME: Duration = Duration::from_secs(600);

const EARLIER_FILES: &str = "this node runs the cluster's current files (`conflux upgrade --list`), and not the \
    earlier ones that it was started with: if this machine lacks the current files, copy them here. A restart never \
    rolls back; `conflux upgrade APP.js` does";

const OVERTAKEN_FILES: &str = "the cluster was upgraded to files other than those this node was started with, and \
    this node runs the new files (`conflux upgrade --list`): if this machine lacks them, copy them here";

const SETTLED_FILES: &str = "this node was started with files that the cluster does not run, and no restart deploys \
    them: their deploy was refused or superseded, or the cluster was restored or recovered since. Upgrade to them \
    with `conflux upgrade APP.js`, or put the cluster's files on this machine";

/// Why a deploy does not happen, and how to proceed.
struct DeployRefusal {
    text: String,
    /// Whether the reason may be gone later. The deploy is then tried again; otherwise its files are settled.
    is_temporary: bool,
}

impl From<Misfit> for DeployRefusal {
    fn from(misfit: Misfit) -> DeployRefusal {
        DeployRefusal { text: misfit.to_string(), is_temporary: misfit.is_temporary() }
    }
}

/// The progress of a rolling deploy, as tracked by a node that was started with the new code.
#[derive(Default)]
struct DeployProgress {
    /// Why the automatic upgrade was refused, and when.
    refused: Option<(DeployRefusal, Instant)>,
    /// Whether the code has passed its dry run, and this leader now waits for new tables or tries the sleeping rooms.
    is_converting: bool,
    /// The time until a temporary refusal is tried again. It grows, because each try may delay calls.
    retry_pause: Duration,
    /// Since when this node runs other code than it was started with.
    differs_since: Option<Instant>,
    way_back: WayBack,
}

impl Upgrades {
    pub(crate) async fn follow_deploys(self: Arc<Self>) {
        let mut seen = DeployProgress::default();
        loop {
            sleep(POLL_INTERVAL).await;
            if self.node.cluster() == 0 {
                continue;
            }
            let mut notice = self.poll_deploy(&mut seen).await;
            let trouble = self.judge_code(&mut seen).filter(|_| notice.is_some());
            *self.trouble.lock().unwrap_or_else(PoisonError::into_inner) = trouble;
            if let Some(level) = self.check_level(&mut seen.way_back).await {
                notice = Some(notice.map_or_else(|| level.clone(), |deploy| format!("{deploy}{NOTICES}{level}")));
            }
            if self.notice.set(notice.clone())
                && let Some(notice) = notice
            {
                tracing::info!(target: "conflux::deploys", node = &*self.node.me().name, "{notice}");
            }
        }
    }

    /// Returns the trouble with this node's code, if there is one.
    pub(crate) fn trouble(&self) -> Option<(TroubleKind, Option<String>)> {
        let kind = (*self.trouble.lock().unwrap_or_else(PoisonError::into_inner))?;
        Some((kind, self.notice.get()))
    }

    /// Returns whether the cluster runs the code that this node was started with.
    pub(crate) fn runs_own_code(&self) -> bool {
        let program = &self.node.program;
        let running = self.node.source();
        running == program.own_source() || (program.replicates_code && program.codes.contains(&running.code))
    }

    /// Decides whether it needs a person that this node was started with other code than the cluster runs.
    fn judge_code(&self, seen: &mut DeployProgress) -> Option<TroubleKind> {
        let program = &self.node.program;
        if self.runs_own_code() || program.edition.is_none() || self.started_after.get().is_none() {
            seen.differs_since = None;
            return None;
        }
        let since = *seen.differs_since.get_or_insert_with(Instant::now);
        if self.has_earlier_files() || !self.is_fresh() {
            Some(TroubleKind::Code)
        } else if seen.refused.is_some() || self.node.replica.settled_files().contains(program.code) {
            Some(TroubleKind::Deploy)
        } else {
            (since.elapsed() > DEPLOY_TIME).then_some(TroubleKind::Code)
        }
    }

    pub(crate) fn on_deploy_news(&self, arrival: &Arrival) {
        if let Ok(news) = DeployNews::decode(&arrival.body) {
            *self.latest_report.lock().unwrap_or_else(PoisonError::into_inner) = Some((news, Instant::now()));
        }
    }

    fn reported_deploy(&self) -> Option<String> {
        let (news, at) = self.latest_report.lock().unwrap_or_else(PoisonError::into_inner).clone()?;
        let is_recent = at.elapsed() < NEWS_TIME + self.node.options.timing.election_timeout_max;
        (is_recent && news.running == self.node.source()).then_some(news.text)
    }

    /// Returns whether this node was started with code that the cluster ran earlier, but no longer runs.
    pub(crate) fn has_earlier_files(&self) -> bool {
        let is_own = |edition: &Edition| {
            edition.version == self.node.program.own_source().version && self.node.program.codes.contains(&edition.code)
        };
        let editions = &self.node.published.running().editions;
        editions.iter().any(is_own) && !editions.last().is_some_and(is_own)
    }

    /// Advances the rolling deploy, if this node was started with new code. Returns the text about deploys for the
    /// status.
    async fn poll_deploy(&self, seen: &mut DeployProgress) -> Option<String> {
        if self.node.program.edition.is_none() || self.node.source() == self.node.program.own_source() {
            return self.reported_deploy();
        }
        if self.started_after.get().is_none() {
            self.reader.read_barrier(self.node.options.deadline).await.ok()?;
            self.started_after.get_or_init(|| self.node.published.running().since());
        }
        let running = self.node.published.running();
        if self.node.program.replicates_code && running.carried.is_none() {
            return self.store_script(running.source).await;
        }
        if running.source == self.node.program.own_source() || self.node.options.upgrades_itself {
            return self.reported_deploy();
        }
        // These are the same files under an earlier release's rules. Only a deploy or a command changes their
        // semantics.
        if self.node.program.replicates_code && self.node.program.codes.contains(&running.source.code) {
            return self.reported_deploy();
        }
        if self.has_earlier_files() || !self.is_fresh() {
            let own = if self.has_earlier_files() { EARLIER_FILES } else { OVERTAKEN_FILES };
            return self.reported_deploy().or_else(|| Some(own.into()));
        }
        if self.node.program.replicates_code
            && seen.refused.as_ref().is_none_or(|(refusal, _)| refusal.is_temporary)
            && self.node.replica.settled_files().contains(self.node.program.code)
        {
            return self.reported_deploy().or_else(|| Some(SETTLED_FILES.into()));
        }
        let Some(text) = self.advance_deploy(running.source, seen).await else { return self.reported_deploy() };
        let news = DeployNews { running: running.source, text };
        self.node.broadcast(kind::DEPLOY, news.encode());
        Some(news.text)
    }

    /// Advances a deploy of this node's new code. Returns what prevents the upgrade, as far as this node knows.
    async fn advance_deploy(&self, from: Source, seen: &mut DeployProgress) -> Option<String> {
        let (what, command) = match self.node.program.replicates_code {
            true => ("new files", ", or now with `conflux upgrade APP.js`"),
            false => ("a new program", "; `conflux upgrade --without ID` does not wait for a node that is gone"),
        };
        if let Some(declaration) = &self.node.program.new_declaration
            && admits_previous_release(self.node.published.news_now().level)
        {
            return Some(format!("a deploy of {what} is waiting, because {declaration}"));
        }
        let offers = self.offers(&[]).await;
        let missing = self.missing(&offers).join(", ");
        if !missing.is_empty() {
            let third = offers.iter().find_map(|(member, offer)| {
                let source = offer.as_ref().filter(|offer| offer.is_fresh)?.source;
                let is_third = source != from && source != self.node.program.own_source();
                is_third
                    .then(|| format!(" {} and {} were started with different code.", self.node.me().name, member.name))
            });
            let third = third.unwrap_or_default();
            return Some(format!(
                "a deploy of {what} is under way (missing: {missing}).{third} The cluster upgrades by itself once \
                 all voters were started with the same code{command}"
            ));
        }
        let term = self.node.engine.leading()?;
        let all = format!("all voters were started with {what}");
        if let Err(why) = self.can_all_follow(self.node.program.own_source(), &offers) {
            return Some(format!("{all}, and the cluster cannot upgrade yet: {why}"));
        }
        if seen.refused.as_ref().is_none_or(|(refusal, at)| refusal.is_temporary && at.elapsed() >= seen.retry_pause) {
            let refusal = self.deploy(&self.own_upgrade(from, &all)?, seen).await;
            let refusal = if self.node.source() == from { refusal } else { None };
            seen.refused = refusal.map(|refusal| (refusal, Instant::now()));
            if seen.refused.is_some() {
                seen.retry_pause = (seen.retry_pause * 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
            }
        }
        let (DeployRefusal { text, is_temporary }, _) = seen.refused.as_ref()?;
        if !is_temporary && !self.node.replica.settled_files().contains(self.node.program.code) {
            // Persist the refusal. Its cause, such as recent actions that the new code ignores, may be gone after a
            // restart.
            let mark = Mark { settled: vec![self.node.program.code], ..Mark::default() };
            self.mailbox.commit_mark(term, mark, self.node.options.timing.election_timeout_max).await;
        }
        let later = if *is_temporary { ". The leader tries again later" } else { "" };
        Some(format!("{all}, and the cluster does not upgrade by itself: {text}{later}"))
    }

    /// Upgrades as the leader, unless the dry run of a script finds anything. Returns why the upgrade was refused.
    async fn deploy(&self, wanted: &UpgradeWanted, seen: &mut DeployProgress) -> Option<DeployRefusal> {
        let is_script = self.node.program.replicates_code;
        let is_examined = std::mem::take(&mut seen.is_converting);
        if is_script
            && !is_examined
            && let Err(misfit) = self.examiner.get()?(wanted.code[..].into()).await?
        {
            return Some(misfit.into());
        }
        // The deploy of a script never converts the state.
        let mut prepared = None;
        if !is_script {
            let step = UpgradeStep { since: wanted.since, to: wanted.to };
            match restore_point::prepare(&self.node, step, wanted.code.clone()).await {
                Ok(ready) => prepared = Some(ready),
                Err(why) => return Some(DeployRefusal { text: why.to_string(), is_temporary: true }),
            }
        }
        let reply = self.lead_upgrade(wanted, Cause::Deploy).await;
        seen.is_converting = matches!(reply, LeaderReply::Working(_));
        if let Some(prepared) = prepared {
            restore_point::conclude(&self.node, prepared, reply.is_refusal()).await;
        }
        match reply {
            LeaderReply::Unfit(misfit) => Some(misfit.into()),
            // A script has passed its dry run, so the code is not the cause.
            LeaderReply::Refused(text) => Some(DeployRefusal { text, is_temporary: is_script }),
            _ => None,
        }
    }

    /// Upgrades a cluster whose history names its script only by a digest to that same script, so that the history
    /// carries it. Returns a status text while a member prevents that.
    async fn store_script(&self, from: Source) -> Option<String> {
        let offers = self.offers(&[]).await;
        if let Err(why) = self.can_all_follow(self.node.program.own_source(), &offers) {
            return Some(format!("the cluster's data do not contain its script yet: {why}"));
        }
        let wanted = self.own_upgrade(from, "stores the script")?;
        match self.lead_upgrade(&wanted, Cause::Command).await {
            LeaderReply::Refused(why) => Some(format!("the cluster cannot store its script: {why}")),
            LeaderReply::Unfit(why) => Some(format!("the cluster cannot store its script: {why}")),
            _ => None,
        }
    }

    /// Builds the request to upgrade to the code that this node was started with.
    fn own_upgrade(&self, from: Source, note: &str) -> Option<UpgradeWanted> {
        let to = self.node.program.own_source();
        let code = Bytes::from_owner(self.node.program.edition.clone()?);
        Some(UpgradeWanted {
            id: self.node.next_batch().1,
            from,
            since: self.node.published.running().since(),
            to,
            code,
            by: "conflux".into(),
            note: note.into(),
            without: Vec::new(),
            is_checked: false,
        })
    }
}
