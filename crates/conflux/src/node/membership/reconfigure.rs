//! Membership: requests for changes, and the leader's task that moves the Raft configuration towards them.
//!
//! Nodes that join later become learners. A name with a *seat* is meant to vote, and does so once its node has caught
//! up. A node that lost its data takes over the seat from its previous incarnation. The intended membership is first
//! written to the history (see [`Roster`]), so that the next leader can finish a change.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use conflux_core::{Incarnation, NodeName, Roster, RosterChange};
use futures_util::future::BoxFuture;
use tokio::time::{Instant, timeout, timeout_at};

use crate::base::watch;
use crate::member::Member;
use crate::message::{HandOver, Message};
use crate::node::leader_requests::{LeaderReply, LeaderService, MemberError};
use crate::node::membership::Membership;
use crate::node::membership::join_queue::WAITING_MAX;
use crate::node::read::ReadError;
use crate::raft::{NotLeading, Role, View};
use crate::stop::Stop;
use crate::wire::{Kind, kind};

/// After a change of members, too few of the remaining `voters` would be up.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} would be left to vote (unreachable: {}), so nothing could be committed; start or remove the \
     unreachable voters first",
    names_or(.voters, "nobody"),
    names_or(.silent, "none")
)]
struct NoMajorityLeft {
    voters: Vec<NodeName>,
    silent: Vec<NodeName>,
}

fn names_or(names: &[NodeName], if_empty: &str) -> String {
    if names.is_empty() { if_empty.to_owned() } else { names.join(", ") }
}

/// A member of the cluster, as one node sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    /// Its name.
    pub name: NodeName,
    /// The random id of the member's data; `None` for a node that was added as a voter and has not joined yet.
    pub incarnation: Option<Incarnation>,
    /// Whether it votes.
    pub votes: bool,
    /// Whether it is meant to vote. This differs from `votes` while a membership change is in progress.
    pub seated: bool,
    /// Whether it leads.
    pub leads: bool,
    /// Whether it has all committed entries. `None` if unknown: only the leader tracks this.
    pub caught_up: Option<bool>,
    /// The time since the leader last heard from it. `None` if this node does not know.
    pub silent: Option<Duration>,
}

impl LeaderService for Membership {
    fn answer<'a>(&'a self, kind: Kind, body: &'a [u8]) -> BoxFuture<'a, LeaderReply> {
        Box::pin(self.answer_members(kind, body))
    }
}

/// The reason why the leader does not queue a request to join.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AdmitError {
    /// A member with that name has answered recently.
    #[error("another node named {name} is running, incarnation {incarnation}")]
    NameInUse { name: NodeName, incarnation: Incarnation },
    /// Too many requests are queued.
    #[error("{} nodes are already waiting to join", WAITING_MAX)]
    QueueFull,
}

impl Membership {
    /// Returns the members, including nodes that were added as voters but have not joined yet.
    pub(crate) fn members(&self) -> Vec<MemberStatus> {
        let view = self.node.engine.view();
        let seats = seats(&self.node.published.roster(), &view);
        let all = view.voters.union(&view.learners);
        let mut members: Vec<MemberStatus> = all
            .map(|member| {
                let votes = view.voters.contains(member);
                let progress = self.node.engine.progress(member);
                let me = *member == *self.node.me() && view.role == Role::Leader;
                MemberStatus {
                    name: member.name.clone(),
                    incarnation: Some(member.incarnation),
                    votes,
                    seated: seats.contains(&member.name),
                    leads: view.leader.as_ref() == Some(member),
                    caught_up: if me { Some(true) } else { progress.map(|progress| progress.caught_up) },
                    silent: if me { Some(Duration::ZERO) } else { progress.and_then(|progress| progress.silent) },
                }
            })
            .collect();
        for name in seats {
            if !members.iter().any(|member| member.name == name) {
                members.push(MemberStatus {
                    name,
                    incarnation: None,
                    votes: false,
                    seated: true,
                    leads: false,
                    caught_up: None,
                    silent: None,
                });
            }
        }
        members.sort_by(|a, b| (&a.name, a.incarnation).cmp(&(&b.name, b.incarnation)));
        members
    }

    /// Requests a membership change, and waits until it is complete.
    pub(crate) async fn change_members(&self, change: RosterChange, patience: Duration) -> Result<(), MemberError> {
        let deadline = Instant::now() + patience;
        let removes_itself = matches!(&change, RosterChange::Remove { name, .. } if *name == self.node.me().name);
        // Stopping counts as success if this node removed itself.
        let gone = || {
            let removed = self.node.stopped.borrow().as_ref() == Some(&Stop::Removed.to_string());
            if removes_itself && removed { Ok(()) } else { Err(MemberError::Closed) }
        };
        match self
            .requests
            .ask(self, kind::ROSTER, change.encode().into(), deadline, patience, self.commit_time())
            .await
        {
            // This node's view must include the recorded change.
            Ok(()) => match self.reader.read_barrier(deadline.saturating_duration_since(Instant::now())).await {
                Ok(()) => {}
                // A leader that is partitioned from the others may have found nothing to do in its stale view.
                Err(ReadError::Deadline(..)) => return Err(MemberError::Deadline(patience, self.health.waiting_for())),
                Err(ReadError::Closed) => return gone(),
            },
            Err(MemberError::Closed) => return gone(),
            Err(error) => return Err(error),
        }
        let mut watcher = self.node.engine.watch();
        loop {
            let view = watcher.view();
            let name = change.name();
            let votes = names(&view.voters).contains(name);
            let learns = names(&view.learners).contains(name);
            let done = match change {
                RosterChange::Seat(_) => votes,
                RosterChange::Unseat(_) => !votes,
                RosterChange::Remove { .. } => !votes && !learns,
            };
            if done && !view.joint && view.settled {
                return Ok(());
            }
            match timeout_at(deadline, watcher.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(watch::Gone)) => return gone(),
                Err(_) => {
                    let why = match change {
                        RosterChange::Seat(_) if !learns => format!("{name} has not joined yet"),
                        RosterChange::Seat(_) => format!("{name} has not caught up yet"),
                        _ => self.health.waiting_for(),
                    };
                    return Err(MemberError::Pending(patience, why));
                }
            }
        }
    }

    /// Transfers leadership to the named voter or any eligible one, and waits until it leads.
    pub(crate) async fn hand_over(&self, to: Option<NodeName>, patience: Duration) -> Result<NodeName, MemberError> {
        let deadline = Instant::now() + patience;
        let mut watcher = self.node.engine.watch();
        // The term of the leader that is asked.
        let term = loop {
            let view = watcher.view();
            if view.leader.is_some() {
                break view.term;
            }
            match timeout_at(deadline, watcher.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(watch::Gone)) => return Err(MemberError::Closed),
                Err(_) => return Err(MemberError::Deadline(patience, "there is no leader".into())),
            }
        };
        let mut request = HandOver { term, to };
        self.requests.ask(self, kind::HAND_OVER, request.encode(), deadline, patience, self.commit_time()).await?;
        loop {
            let view = watcher.view();
            let leads = view.leader.as_ref().filter(|leader| match &request.to {
                Some(to) => leader.name == *to,
                None => view.term > term,
            });
            if let Some(leader) = leads {
                return Ok(leader.name.clone());
            }
            if view.leader.is_some() && view.term > request.term {
                // Another node won the election, for example because the named one had just started or missed the
                // message.
                request.term = view.term;
                self.requests
                    .ask(self, kind::HAND_OVER, request.encode(), deadline, patience, self.commit_time())
                    .await?;
                continue;
            }
            match timeout_at(deadline, watcher.changed()).await {
                Ok(Ok(())) => {}
                Ok(Err(watch::Gone)) => return Err(MemberError::Closed),
                Err(_) => return Err(MemberError::Pending(patience, self.health.waiting_for())),
            }
        }
    }

    /// Returns the time that the leader may take to commit a change.
    fn commit_time(&self) -> Duration {
        self.node.options.timing.election_timeout_max * 4
    }

    async fn answer_members(&self, kind: Kind, body: &[u8]) -> LeaderReply {
        if kind == kind::HAND_OVER {
            return match HandOver::decode(body) {
                // The first request succeeded, but its answer was lost.
                Ok(HandOver { term, to: None }) if self.node.engine.leading().is_some_and(|leading| leading > term) => {
                    LeaderReply::Done
                }
                Ok(HandOver { to, .. }) => self.hand_over_to(to.as_deref()).await,
                Err(error) => LeaderReply::Refused(error.to_string()),
            };
        }
        match RosterChange::decode(body) {
            Ok(change) => self.write_down(change).await,
            Err(error) => LeaderReply::Refused(error.to_string()),
        }
    }

    /// Commits a change of the intended membership to the log, as the leader. `step` then adjusts the Raft
    /// configuration.
    async fn write_down(&self, change: RosterChange) -> LeaderReply {
        let mut roster = self.node.published.watch_roster();
        let until = Instant::now() + self.node.options.timing.election_timeout_max * 3;
        // A new leader has not heard from any member yet.
        let contact_deadline = Instant::now() + self.node.options.timing.election_timeout_max;
        let mut asked = false;
        let mut incarnations = BTreeSet::new();
        loop {
            let view = self.node.engine.view();
            let known = roster.borrow_and_update().clone();
            let voters = names(&view.voters);
            let change = match &change {
                // Only the leader knows all incarnations. One that is waiting to join is removed too. Once seen, an
                // incarnation stays in the set, whatever its later status.
                RosterChange::Remove { name, .. } => {
                    let all = view.voters.union(&view.learners).filter(|member| member.name == *name);
                    incarnations.extend(all.map(|it| it.incarnation));
                    incarnations.extend(self.joining.waiting().get(name).map(|it| it.incarnation));
                    RosterChange::Remove { name: name.clone(), incarnations: incarnations.clone() }
                }
                change => change.clone(),
            };
            if let RosterChange::Unseat(name) | RosterChange::Remove { name, .. } = &change
                && !seats(&known, &view).contains(name)
                && !view.voters.union(&view.learners).any(|member| member.name == *name)
                && incarnations.is_empty()
            {
                // Removing a seat that was never filled leaves no trace. The request may also be a retry whose first
                // answer was lost with a leader.
                if asked || matches!(&change, RosterChange::Remove { .. }) && known.has_removed(name) {
                    return LeaderReply::Done;
                }
                let all: Vec<String> =
                    names(&view.voters).union(&names(&view.learners)).map(ToString::to_string).collect();
                return LeaderReply::Refused(format!("there is no member {name}; the members are {}", all.join(", ")));
            }
            match known.after(&change, &voters) {
                Err(error) => return LeaderReply::Refused(error.to_string()),
                // Once the change is committed, there may be nothing left to remove.
                Ok(next) if next == known => return LeaderReply::Done,
                Ok(next) => {
                    if let Err(why) = self.leaves_a_majority(&next, &view) {
                        if Instant::now() >= contact_deadline {
                            return LeaderReply::Refused(why.to_string());
                        }
                        if self.node.engine.progressed(contact_deadline).await.is_err()
                            || self.node.engine.leading().is_none()
                        {
                            return LeaderReply::NotLeading(format!("{} is no longer the leader", self.node.me().name));
                        }
                        continue;
                    }
                }
            }
            self.mailbox.inbound.push_change(change);
            asked = true;
            let again = self.node.options.timing.heartbeat * 4;
            let _ = timeout(again, roster.changed()).await;
            if self.node.engine.leading().is_none() || Instant::now() > until {
                return LeaderReply::NotLeading("the leader could not commit the change".into());
            }
        }
    }

    /// Checks that a majority of the remaining voters is up. A change that waits for a node that is down blocks all
    /// commits.
    fn leaves_a_majority(&self, next: &Roster, view: &View) -> Result<(), NoMajorityLeft> {
        let stay = view.voters.iter().filter(|voter| {
            !next.is_removed(&voter.name, voter.incarnation) && seats(next, view).contains(&voter.name)
        });
        let stay: Vec<&Member> = stay.collect();
        let silent: Vec<NodeName> =
            stay.iter().filter(|voter| !self.node.is_responsive(voter)).map(|voter| voter.name.clone()).collect();
        if stay.len() - silent.len() > stay.len() / 2 || stay.len() == view.voters.len() {
            return Ok(());
        }
        Err(NoMajorityLeft { voters: stay.iter().map(|voter| voter.name.clone()).collect(), silent })
    }

    async fn hand_over_to(&self, name: Option<&str>) -> LeaderReply {
        if name.is_some_and(|name| *name == *self.node.me().name) {
            return LeaderReply::Done;
        }
        self.mailbox.commit_time_now().await;
        let asked = Instant::now();
        let timeout = self.node.options.timing.election_timeout_max;
        loop {
            let view = self.node.engine.view();
            if let Some(member) = self.successor(&view.voters, name) {
                return match self.node.engine.hand_over(&member).await {
                    Ok(()) => LeaderReply::Done,
                    Err(error) => LeaderReply::NotLeading(error.0),
                };
            }
            // Wait for a candidate: under load a voter is always slightly behind, and a new leader has not heard from
            // any yet.
            let named = view.voters.iter().find(|voter| Some(&*voter.name) == name);
            let may_come = match name {
                Some(_) => named.is_some(),
                None => view.voters.iter().any(|voter| voter != self.node.me() && self.is_there(voter)),
            };
            // A lost append is resent only after its timeout, so a voter that answers again needs longer than that to
            // catch up.
            let until = asked + if named.is_some_and(|voter| self.is_there(voter)) { timeout * 3 } else { timeout };
            if !may_come || Instant::now() >= until {
                return LeaderReply::Refused(unfit(&names(&view.voters), name));
            }
            if self.node.engine.progressed(until).await.is_err() || self.node.engine.leading().is_none() {
                return LeaderReply::NotLeading(format!("{} is no longer the leader", self.node.me().name));
            }
        }
    }

    /// Transfers leadership to any other voter. Returns `false` if none can lead now.
    pub(crate) async fn offer_leadership(&self) -> bool {
        matches!(self.hand_over_to(None).await, LeaderReply::Done)
    }

    /// Like [`offer_leadership`](Self::offer_leadership), to the voter whose name follows this node's. If all nodes that
    /// cannot serve do this, the leadership reaches one that can.
    pub(crate) async fn pass_leadership_on(&self) {
        let voters = names(&self.node.engine.view().voters);
        let me = &self.node.me().name;
        let (later, earlier): (Vec<_>, Vec<_>) = voters.iter().filter(|name| *name != me).partition(|name| *name > me);
        for name in later.into_iter().chain(earlier) {
            if !matches!(self.hand_over_to(Some(name)).await, LeaderReply::Refused(_)) {
                return;
            }
        }
    }

    /// Returns one of `voters`, other than this node, that can lead immediately.
    fn successor(&self, voters: &BTreeSet<Member>, name: Option<&str>) -> Option<Member> {
        let others =
            voters.iter().filter(|voter| *voter != self.node.me() && name.is_none_or(|name| *voter.name == *name));
        let mut fit = others.filter(|voter| self.is_there(voter) && self.has_caught_up(voter));
        fit.next().cloned()
    }

    /// Returns whether the member was heard recently and is still reachable.
    fn is_there(&self, member: &Member) -> bool {
        self.node.is_responsive(member) && self.node.wire.reaches(&member.name)
    }

    fn has_caught_up(&self, member: &Member) -> bool {
        *member == *self.node.me() || self.node.engine.progress(member).is_some_and(|progress| progress.caught_up)
    }

    /// Queues a node's request to join. Returns `false` if the node was permanently removed.
    pub(crate) fn admit(&self, member: Member) -> Result<bool, AdmitError> {
        if self.node.published.roster().is_removed(&member.name, member.incarnation) {
            return Ok(false);
        }
        let view = self.node.engine.view();
        if let Some(other) = self.running_namesake(&view, &member) {
            return Err(AdmitError::NameInUse { name: member.name.clone(), incarnation: other.incarnation });
        }
        let mut waiting = self.joining.waiting();
        if waiting.len() >= WAITING_MAX && !waiting.contains_key(&member.name) {
            return Err(AdmitError::QueueFull);
        }
        waiting.insert(member.name.clone(), member);
        drop(waiting);
        self.joining.wake.notify_one();
        Ok(true)
    }

    /// Returns another member with the same name that answered recently. That one is still running, so `member` must
    /// not replace it.
    fn running_namesake<'a>(&self, view: &'a View, member: &Member) -> Option<&'a Member> {
        let all = view.voters.iter().chain(&view.learners);
        let mut namesakes = all.filter(|other| other.name == member.name && other.incarnation != member.incarnation);
        let led_for =
            self.joining.leading_since.lock().unwrap_or_else(PoisonError::into_inner).map(|since| since.elapsed());
        namesakes.find(|other| {
            // A member that this leader has never heard counts as silent since the leadership began.
            let since_contact = self.node.engine.progress(other).and_then(|progress| progress.silent);
            let silent = since_contact.or(led_for).unwrap_or_default();
            *other == self.node.me() || silent < self.node.options.timing.silence()
        })
    }

    pub(crate) async fn drive_members(self: Arc<Self>) {
        let mut watcher = self.node.engine.watch();
        let mut roster = self.node.published.watch_roster();
        let pause = self.node.options.timing.heartbeat * 2;
        loop {
            let leads = watcher.view().role == Role::Leader;
            {
                let mut since = self.joining.leading_since.lock().unwrap_or_else(PoisonError::into_inner);
                *since = if leads { since.or_else(|| Some(Instant::now())) } else { None };
            }
            let busy = leads && self.step().await;
            // Poll while a change is in progress. Otherwise, wait for an event.
            tokio::select! {
                biased;
                changed = watcher.changed() => if changed.is_err() { return },
                changed = roster.changed() => if changed.is_err() { return },
                () = self.joining.wake.notified() => {}
                () = tokio::time::sleep(pause), if busy => {}
            }
        }
    }

    /// Takes one step to bring the Raft configuration in line with the requested membership. Returns `true` if work
    /// remains.
    async fn step(&self) -> bool {
        if !self.node.engine.leads_with_all() {
            // The local roster may be stale. A change based on it could take the majority away from the rightful
            // voters.
            return true;
        }
        let view = self.node.engine.view();
        let roster = self.node.published.roster();
        if view.joint {
            // Finish a joint configuration begun by an earlier leader, or by this one before a partition.
            if view.target_voters.contains(self.node.me()) {
                let _ = self.set_voters(&view, &roster, view.target_voters.clone()).await;
            } else if let Some(next) = self.successor(&view.target_voters, None) {
                let _ = self.node.engine.hand_over(&next).await;
            }
            return true;
        }
        if !view.voters.contains(self.node.me())
            && let Some(next) = self.successor(&view.voters, None)
        {
            // The engine can elect a node that votes in the committed membership, even if a later log entry removes its
            // vote.
            let _ = self.node.engine.hand_over(&next).await;
            return true;
        }
        let joining: Vec<Member> = {
            let mut waiting = self.joining.waiting();
            waiting.retain(|_, member| {
                let is_removed = roster.is_removed(&member.name, member.incarnation);
                !is_removed && !view.voters.contains(member) && !view.learners.contains(member)
            });
            waiting.values().cloned().collect()
        };
        for member in &joining {
            if self.running_namesake(&view, member).is_none() && self.node.engine.add_learner(member).await.is_ok() {
                // Remove learners that are earlier incarnations of this node.
                let earlier: BTreeSet<Member> =
                    view.learners.iter().filter(|other| other.name == member.name).cloned().collect();
                if !earlier.is_empty() {
                    let _ = self.node.engine.remove_learners(earlier).await;
                }
                // `view` is stale now, so start over.
                return true;
            }
        }
        let is_removed = |member: &Member| roster.is_removed(&member.name, member.incarnation);
        let removed: BTreeSet<Member> = view.learners.iter().filter(|learner| is_removed(learner)).cloned().collect();
        if !removed.is_empty() {
            let _ = self.node.engine.remove_learners(removed).await;
            return true;
        }
        let seats = seats(&roster, &view);
        let mut voters = view.voters.clone();
        let mut waits = !joining.is_empty();
        for learner in view.learners.iter().filter(|learner| seats.contains(&learner.name)) {
            // Keep polling: no event signals that the previous incarnation has fallen silent.
            waits = true;
            if self.running_namesake(&view, learner).is_some() {
                continue;
            }
            if self.has_caught_up(learner) && self.node.is_responsive(learner) {
                // Swap the incarnations in one change, so that the seat never has both or neither.
                voters.retain(|voter| voter.name != learner.name);
                voters.insert(learner.clone());
            }
        }
        // Remove one voter at a time, each with its own majority. Removing several at once could leave no majority.
        if voters == view.voters {
            let removed = voters.iter().find(|voter| is_removed(voter));
            // Demotions come after removals. A demoted voter stays as a learner, which needs a separate change.
            let leaving = removed.or_else(|| voters.iter().find(|voter| !seats.contains(&voter.name))).cloned();
            if let Some(leaving) = leaving {
                voters.remove(&leaving);
            }
        }
        if voters != view.voters && !voters.is_empty() {
            return self.change_voters(&view, &roster, voters).await;
        }
        waits
    }

    /// Sets the voters once a majority of them is reachable, because a change that waits for a node that is down blocks
    /// all commits. A leader that would lose its own vote transfers leadership first.
    async fn change_voters(&self, view: &View, roster: &Roster, voters: BTreeSet<Member>) -> bool {
        let responsive = voters.iter().filter(|voter| self.node.is_responsive(voter)).count();
        if responsive <= voters.len() / 2 {
            return true;
        }
        if !voters.contains(self.node.me()) {
            if let Some(next) = self.successor(&voters, None) {
                let _ = self.node.engine.hand_over(&next).await;
            }
            return true;
        }
        let _ = self.set_voters(view, roster, voters).await;
        true
    }

    async fn set_voters(&self, view: &View, roster: &Roster, voters: BTreeSet<Member>) -> Result<(), NotLeading> {
        // Replaced and removed voters leave the cluster. Demoted voters stay as learners.
        let mut losers = view.voters.difference(&voters);
        let stay = losers.all(|loser| {
            !roster.is_removed(&loser.name, loser.incarnation) && !voters.iter().any(|voter| voter.name == loser.name)
        });
        let _no_upgrade = self.lock_voters().await;
        self.node.engine.set_voters(view, voters.clone(), stay).await
    }
}

/// Returns the names of the nodes that are meant to vote, whether or not they do yet.
fn seats(roster: &Roster, view: &View) -> BTreeSet<NodeName> {
    roster.seats().cloned().unwrap_or_else(|| names(&view.voters))
}

/// Explains why the named node, or any node, cannot take over leadership.
fn unfit(voters: &BTreeSet<NodeName>, name: Option<&str>) -> String {
    match name {
        Some(name) if !voters.contains(name) => {
            let voters: Vec<&str> = voters.iter().map(|name| &**name).collect();
            format!("{name} does not vote, so it cannot lead; the voters are {}", voters.join(", "))
        }
        Some(name) => format!("{name} has not caught up, or is unreachable: it cannot become the leader now"),
        None => "no other voter has caught up and is reachable".into(),
    }
}

fn names(members: &BTreeSet<Member>) -> BTreeSet<NodeName> {
    members.iter().map(|member| member.name.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::node::Node;
    use crate::api::node::tests::Idle;
    use crate::channel::MemoryChannel;

    #[tokio::test(start_paused = true)]
    async fn a_pending_joiner_is_removed_like_a_member() {
        let builder = Node::builder(Idle, "a").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.open().await.expect("the options are good");
        node.linearizable_state().await.expect("it serves alone");
        let members = &node.core().membership;
        let wait = |name: &str, incarnation| members.admit(Member { name: name.into(), incarnation });
        assert_eq!(wait("d", Incarnation(7)), Ok(true));
        node.remove_member("d").await.expect("it waits to be let in");
        assert_eq!(wait("d", Incarnation(7)), Ok(false));

        // The same holds if the name has a seat.
        let kept = members.change_members(RosterChange::Seat("e".into()), Duration::from_secs(1)).await;
        assert!(matches!(kept, Err(MemberError::Pending(..))), "{kept:?}");
        assert_eq!(wait("e", Incarnation(8)), Ok(true));
        node.remove_member("e").await.expect("it has a seat, and waits");
        assert_eq!(wait("e", Incarnation(8)), Ok(false));
        assert!(node.members().iter().all(|member| &*member.name == "a"), "{:?}", node.members());
        // With an empty disk, the node is a new incarnation.
        assert_eq!(wait("d", Incarnation(9)), Ok(true));
        node.close().await;
    }
}
