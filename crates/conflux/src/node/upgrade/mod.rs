//! Upgrades, which switch a cluster to another version of its container's code (an *edition*) while it serves.
//!
//! The leader asks every member whether its program can run the edition, and runs `migrate` on its working copy of the
//! state. It proposes the upgrade only if both succeed. In between, it waits for the members to prepare their tables.

mod level;
mod obstacle;
mod prepared_deploy;
mod preparing;
pub(crate) mod request;
mod rollback_window;
mod rolling;
mod running_trials;

use std::collections::VecDeque;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::level::{FORMAT_LEVEL, FORMAT_LEVEL_MIN};
use conflux_core::{Digest, Edition, Index, NodeName, Upgrade};
use futures_util::future::BoxFuture;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::base::notice::Notice;
use crate::base::process;
use crate::fit::{Misfit, Route};
use crate::member::Member;
use crate::message::{Message, Source};
use crate::node::handle::Handle;
use crate::node::health::Health;
use crate::node::health::trouble::TroubleKind;
use crate::node::leader_requests::{LeaderReply, LeaderRequests, LeaderService, MemberError};
use crate::node::mailbox::marks::Mark;
use crate::node::mailbox::{Mailbox, ReadyUpgrade, UpgradeAnswer};
use crate::node::membership::Membership;
use crate::node::read::{ReadError, Reader};
use crate::node::upgrade::obstacle::UpgradeObstacle;
use crate::node::upgrade::prepared_deploy::PreparedDeploy;
use crate::node::upgrade::request::{DeployNews, Offer, UpgradeWanted};
use crate::node::upgrade::running_trials::RunningTrials;
use crate::raft::View;
use crate::wire::{Arrival, Kind, kind};

/// The time that an upgrade may take to load the new code and convert the state, excluding message delays.
const LOAD_TIME: Duration = Duration::from_secs(20);

/// Starts the reply of a leader that waits for new tables, or is working through the sleeping rooms. It comes after `PROGRESS_PAUSE`.
#[doc(hidden)]
pub const UPGRADE_IN_PROGRESS: &str = "an upgrade is in progress";
const PROGRESS_PAUSE: Duration = Duration::from_millis(250);

/// How many refused upgrade requests a leader remembers, so that it also refuses their duplicates.
const REFUSALS_MAX: usize = 64;

/// The request for an [`Offer`], which names the highest format level of the asking node.
const OFFER_REQUEST: [u8; 1] = [FORMAT_LEVEL];

/// The number of feature bytes in the request of a leader of 0.1.14.
const FEATURE_BYTES_MAX: usize = 2;

/// An error from an upgrade that failed or is not complete yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UpgradeError {
    /// The upgrade is impossible, for example because the code does not load or `migrate` throws. Nothing has changed.
    #[error("{0}")]
    Refused(String),
    /// No leader with a majority completed the upgrade before the deadline. It may still take effect.
    #[error("the cluster did not upgrade within {0:?}: {1}")]
    Deadline(Duration, String),
    /// The node is closed.
    #[error("the node is closed")]
    Closed,
}

impl From<MemberError> for UpgradeError {
    fn from(error: MemberError) -> Self {
        match error {
            MemberError::Refused(why) => UpgradeError::Refused(why),
            MemberError::Deadline(patience, why) | MemberError::Pending(patience, why) => {
                UpgradeError::Deadline(patience, why)
            }
            MemberError::Closed => UpgradeError::Closed,
        }
    }
}

/// The other members, each with its report of the code that it can run. The report is `None` if the member has not
/// answered.
type Offers = Vec<(Member, Option<Offer>)>;

/// Makes the dry run of a deploy by restarts. Returns `None` if the node is closing.
pub(crate) type Examiner = Arc<dyn Fn(Arc<[u8]>) -> BoxFuture<'static, Option<Result<(), Misfit>>> + Send + Sync>;

/// Why a leader upgrades.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Cause {
    Command,
    /// All voters were restarted with the new code, which triggers an automatic upgrade.
    Deploy,
}

fn is_of(edition: &Edition, source: Source) -> bool {
    (edition.version, edition.code) == (source.version, source.code)
}

fn not_done() -> LeaderReply {
    LeaderReply::NotLeading("the leader could not commit the upgrade".into())
}

pub(crate) struct Upgrades {
    node: Arc<Handle>,
    health: Arc<Health>,
    reader: Arc<Reader>,
    mailbox: Arc<Mailbox>,
    requests: Arc<LeaderRequests>,
    membership: Arc<Membership>,
    /// Serializes upgrades, so that each sees the result of the previous one. Holds recently refused request ids with
    /// their reasons.
    alone: tokio::sync::Mutex<VecDeque<(u64, LeaderReply)>>,
    /// The index of the last upgrade before this node's start. Set once the node has caught up.
    started_after: OnceLock<Index>,
    /// Set once the node is open, because the dry run needs the type of the container and the history.
    examiner: OnceLock<Examiner>,
    /// The latest progress report of a rolling deploy from another node, and when it arrived.
    latest_report: Mutex<Option<(DeployNews, Instant)>>,
    /// Whether this node started the cluster with older formats only because a member did not answer. The switch to the
    /// newest formats then skips the usual waiting time.
    is_level_overdue: AtomicBool,
    /// The status text about a rolling deploy or a format switch in progress.
    pub(crate) notice: Notice,
    /// The kind of trouble that `notice` describes, if any.
    trouble: Mutex<Option<TroubleKind>>,
    pub(crate) trials: RunningTrials,
    /// The deploy for which this node, as the leader, has last asked the members to prepare.
    prepared: Mutex<Option<PreparedDeploy>>,
}

impl LeaderService for Upgrades {
    fn answer<'a>(&'a self, kind: Kind, body: &'a [u8]) -> BoxFuture<'a, LeaderReply> {
        if kind == kind::LEVEL { Box::pin(self.lead_level()) } else { Box::pin(self.answer_upgrade(body)) }
    }
}

impl Upgrades {
    pub(crate) fn new(
        node: Arc<Handle>,
        health: Arc<Health>,
        reader: Arc<Reader>,
        mailbox: Arc<Mailbox>,
        requests: Arc<LeaderRequests>,
        membership: Arc<Membership>,
    ) -> Upgrades {
        Upgrades {
            node,
            health,
            reader,
            mailbox,
            requests,
            membership,
            alone: tokio::sync::Mutex::default(),
            started_after: OnceLock::new(),
            examiner: OnceLock::new(),
            latest_report: Mutex::default(),
            is_level_overdue: AtomicBool::new(false),
            notice: Notice::default(),
            trouble: Mutex::default(),
            trials: RunningTrials::default(),
            prepared: Mutex::default(),
        }
    }

    pub(crate) fn examine_by(&self, examiner: Examiner) {
        self.examiner.get_or_init(|| examiner);
    }

    /// Upgrades the cluster to other container code, and waits until this node runs it.
    pub(crate) async fn upgrade(&self, wanted: UpgradeWanted) -> Result<Edition, UpgradeError> {
        let patience = self.node.options.deadline + LOAD_TIME;
        let to = wanted.to;
        let deadline = Instant::now() + patience;
        self.requests.ask(self, kind::UPGRADE, wanted.encode(), deadline, patience, LOAD_TIME).await?;
        let left = deadline.saturating_duration_since(Instant::now()).max(self.node.options.deadline);
        match self.reader.read_barrier(left).await {
            Ok(()) => {}
            Err(ReadError::Deadline(..)) => return Err(UpgradeError::Deadline(patience, self.health.waiting_for())),
            Err(ReadError::Closed) => return Err(UpgradeError::Closed),
        }
        // Another upgrade may have followed this one.
        let editions = self.node.published.running().editions.clone();
        let edition = editions.iter().rev().find(|edition| is_of(edition, to)).or(editions.last());
        edition.cloned().ok_or_else(|| UpgradeError::Refused("the history contains no edition".into()))
    }

    /// Handles an [`UpgradeWanted`] request as the leader.
    async fn answer_upgrade(&self, body: &[u8]) -> LeaderReply {
        let wanted = match UpgradeWanted::decode(body) {
            Ok(wanted) => wanted,
            Err(error) => return LeaderReply::Refused(error.to_string()),
        };
        let asked = self.lead_upgrade(&wanted, Cause::Command).await;
        if !asked.is_refusal() {
            return asked;
        }
        // A refusal promises that nothing has changed. This node may be a deposed leader whose successor did the
        // upgrade.
        match self.reader.read_barrier(self.node.options.timing.election_timeout_max * 4).await {
            Ok(()) if self.has_upgraded(&wanted) => LeaderReply::Done,
            Ok(()) => asked,
            Err(error) => LeaderReply::NotLeading(error.to_string()),
        }
    }

    fn has_upgraded(&self, wanted: &UpgradeWanted) -> bool {
        let running = self.node.published.running();
        // A rolled-back upgrade counts too: a repeated request must not undo the rollback.
        let is_it = |edition: &Edition| edition.index > wanted.since && is_of(edition, wanted.to);
        running.source == wanted.to && running.carried.is_some() || running.editions.iter().any(is_it)
    }

    /// Runs an upgrade as the leader. Calls wait only during the last step, in which the state is converted.
    async fn lead_upgrade(&self, wanted: &UpgradeWanted, cause: Cause) -> LeaderReply {
        let Some(term) = self.node.engine.leading() else { return not_done() };
        let mut refused = self.alone.lock().await;
        // A channel may deliver a request twice. The duplicate must not succeed after the caller got a refusal.
        if let Some((_, refusal)) = refused.iter().find(|(id, _)| *id == wanted.id) {
            return refusal.clone();
        }
        let asked = self.upgrade_in_term(term, wanted, cause).await;
        if asked.is_refusal() {
            refused.push_front((wanted.id, asked.clone()));
            refused.truncate(REFUSALS_MAX);
            self.end_turn(wanted);
            // The command may be repeated after any other refusal. The members keep their tables for a minute.
            if matches!(asked, LeaderReply::Unfit(_)) {
                self.discard_tables(wanted);
            }
        }
        drop(refused);
        if let LeaderReply::Working(text) = &asked {
            let news = DeployNews { running: self.node.source(), text: text.clone() };
            self.node.broadcast(kind::DEPLOY, news.encode());
            *self.latest_report.lock().unwrap_or_else(PoisonError::into_inner) = Some((news, Instant::now()));
            sleep(PROGRESS_PAUSE).await;
        }
        asked
    }

    async fn upgrade_in_term(&self, term: u64, wanted: &UpgradeWanted, cause: Cause) -> LeaderReply {
        if self.has_upgraded(wanted) {
            // The answer to the first request was lost.
            return LeaderReply::Done;
        }
        let from = wanted.from;
        let since = wanted.since;
        let running = self.node.published.running();
        if running.source != from || running.since() > since {
            let running = format!("{} since index {}", running.source, running.since());
            return LeaderReply::Refused(format!(
                "the cluster no longer runs the edition that this upgrade was made for ({running}, instead of \
                 {from}): check `conflux upgrade --list`, and try again"
            ));
        }
        if let Err(why) = self.check_without(&wanted.without) {
            return LeaderReply::Refused(why.to_string());
        }
        let route = match cause {
            Cause::Command if wanted.is_checked => Some(Route::Command),
            // A program with two versions was written to convert the state.
            Cause::Deploy if self.node.program.replicates_code => Some(Route::Restart),
            _ => None,
        };
        let upgrade = Upgrade::new(wanted.code[..].into(), &wanted.by, &wanted.note);
        let replica = self.node.replica.clone();
        let load = move || replica.load(&upgrade).map(|()| upgrade);
        let upgrade = match process::off_task(load).await {
            Ok(Ok(loaded)) => loaded,
            Ok(Err(why)) => return LeaderReply::Refused(why),
            Err(_) => return not_done(),
        };
        let last_steps = async {
            let _voters_stay = self.membership.lock_voters().await;
            let offers = self.offers(&wanted.without).await;
            match (self.can_all_follow(wanted.to, &offers), cause) {
                // Only silence at the start or at the end of a preparation refuses the upgrade.
                (Err(UpgradeObstacle::NoAnswer { members }), Cause::Command) if self.is_preparing(wanted) => {
                    let progress = self.prepare_tables(wanted, &offers).await;
                    let progress = progress.map(|progress| format!(", and {progress}")).unwrap_or_default();
                    let silent = members.join(", ");
                    return LeaderReply::Working(format!("{UPGRADE_IN_PROGRESS}: {silent} did not answer{progress}"));
                }
                (Err(why), Cause::Command) => return LeaderReply::Refused(why.to_string()),
                (Err(why), Cause::Deploy) => return LeaderReply::NotLeading(why.to_string()),
                (Ok(()), Cause::Deploy) if !self.missing(&offers).is_empty() => return not_done(),
                (Ok(()), _) => {}
            }
            if let Some(progress) = self.prepare_tables(wanted, &offers).await {
                return LeaderReply::Working(format!("{UPGRADE_IN_PROGRESS}: {progress}"));
            }
            let (answer, answered) = oneshot::channel();
            let settled = if cause == Cause::Command { self.started_codes(&offers) } else { Vec::new() };
            let mark = Mark { settled, ..Mark::default() };
            self.mailbox.put_upgrade(ReadyUpgrade { term, from, since, upgrade, route, mark, answer });
            let mut watcher = self.node.engine.watch();
            let deposed =
                async { while self.node.engine.leading() == Some(term) && watcher.changed().await.is_ok() {} };
            tokio::select! {
                biased;
                answer = answered => match answer {
                    Ok(UpgradeAnswer::Applied) => LeaderReply::Done,
                    Ok(UpgradeAnswer::Refused(misfit)) => LeaderReply::Unfit(misfit),
                    Ok(UpgradeAnswer::Waiting(progress)) => LeaderReply::Working(format!("{UPGRADE_IN_PROGRESS}: {progress}")),
                    Err(_) => not_done(),
                },
                () = deposed => not_done(),
            }
        };
        timeout(LOAD_TIME, last_steps).await.unwrap_or_else(|_| not_done())
    }

    /// Returns why a leader would refuse to upgrade to `to` on account of the members, such as one that cannot run that
    /// code. Returns `None` if this node sees no such reason.
    pub(crate) async fn upgrade_obstacle(&self, to: Source, without: &[NodeName]) -> Option<String> {
        let offers = self.offers(without).await;
        let checked = self.check_without(without).and_then(|()| self.can_all_follow(to, &offers));
        checked.err().map(|why| why.to_string())
    }

    /// Returns the digests of the code that this node and the answering members were started with.
    fn started_codes(&self, offers: &Offers) -> Vec<Digest> {
        let others = offers.iter().filter_map(|(_, offer)| Some(offer.as_ref()?.source.code));
        others.chain([self.node.program.code]).collect()
    }

    fn check_without(&self, without: &[NodeName]) -> Result<(), UpgradeObstacle> {
        let View { voters, learners, .. } = self.node.engine.view();
        let members: Vec<NodeName> = voters.iter().chain(&learners).map(|member| member.name.clone()).collect();
        match without.iter().find(|name| !members.contains(name)) {
            Some(name) => Err(UpgradeObstacle::NotAMember { name: name.clone(), members }),
            None => Ok(()),
        }
    }

    /// Asks the other members, except those in `without`, which code they were started with and can run.
    async fn offers(&self, without: &[NodeName]) -> Offers {
        self.offers_within(without, self.node.options.timing.election_timeout_max).await
    }

    async fn offers_within(&self, without: &[NodeName], patience: Duration) -> Offers {
        let View { voters, learners, .. } = self.node.engine.view();
        let members = voters.into_iter().chain(learners);
        let members = members.filter(|member| member != self.node.me() && !without.contains(&member.name));
        // Send all requests before awaiting the first answer.
        let ask = |member: Member| {
            let answer = self.node.request(&member.name, kind::EDITION, Bytes::from_static(&OFFER_REQUEST));
            (member, answer)
        };
        let asked: Vec<_> = members.map(ask).collect();
        let until = Instant::now() + patience;
        let mut started = Vec::new();
        for (member, answer) in asked {
            let answer = timeout_at(until, answer).await;
            started.push((member, answer.ok().and_then(Result::ok).and_then(|body| Offer::decode(&body).ok())));
        }
        started
    }

    /// Returns the other voters that have not been started with this node's code since the last upgrade.
    fn missing<'a>(&self, offers: &'a Offers) -> Vec<&'a str> {
        let voters = self.node.engine.view().voters;
        let has_it = |offer: &Offer| offer.is_fresh && offer.source == self.node.program.own_source();
        let missing =
            offers.iter().filter(|(member, offer)| voters.contains(member) && !offer.as_ref().is_some_and(has_it));
        missing.map(|(member, _)| &*member.name).collect()
    }

    /// Returns whether the code that this node was started with counts towards a rolling deploy. A script does not
    /// count if the cluster was upgraded after this node's start, because it would undo that upgrade.
    fn is_fresh(&self) -> bool {
        !self.node.program.replicates_code || self.started_after.get() == Some(&self.node.published.running().since())
    }

    /// Checks that every member's program can run the code `to`. A member that cannot would stop.
    fn can_all_follow(&self, to: Source, offers: &Offers) -> Result<(), UpgradeObstacle> {
        let view = self.node.engine.view();
        let mut silent = Vec::new();
        for (member, started) in offers {
            match started {
                Some(started) if started.replicates_code || started.source == to => {}
                Some(started) if self.node.program.replicates_code => {
                    return Err(UpgradeObstacle::CannotFollow { member: member.name.clone(), code: started.source });
                }
                Some(started) => {
                    return Err(UpgradeObstacle::OtherProgram { member: member.name.clone(), code: started.source });
                }
                // An absent learner does not block the upgrade. If it cannot run the edition, it reports that when it
                // returns.
                None if !view.voters.contains(member) && !self.node.is_responsive(member) => {}
                None => silent.push(member.name.clone()),
            }
        }
        let others = offers.iter().filter(|(member, offer)| offer.is_some() && view.voters.contains(member)).count();
        let able = others + usize::from(view.voters.contains(self.node.me()));
        let voters = view.voters.len();
        if !silent.is_empty() {
            return Err(UpgradeObstacle::NoAnswer { members: silent });
        }
        if 2 * able <= voters {
            return Err(UpgradeObstacle::NoMajority { able, voters });
        }
        Ok(())
    }

    /// Answers another node's query about the code that this node was started with and can run.
    pub(crate) fn answer_edition(&self, arrival: Arrival) {
        if let Some(reply) = arrival.reply {
            let running = self.node.published.running();
            let replicates_code = self.node.program.replicates_code;
            let methods =
                if replicates_code && running.carried.is_some() { running.methods.clone() } else { Vec::new() };
            let level = arrival.body.first().map_or(FORMAT_LEVEL_MIN, |asked| FORMAT_LEVEL.min(*asked));
            let features = arrival.body.len().saturating_sub(1).min(FEATURE_BYTES_MAX);
            let is_fresh = self.is_fresh();
            reply.send(
                Offer { source: self.node.program.own_source(), replicates_code, is_fresh, methods, level, features }
                    .encode(),
            );
        }
    }
}
