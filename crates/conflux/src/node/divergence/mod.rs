//! Detects and repairs diverged replicas while the cluster runs.
//!
//! The leader periodically flags a batch for comparison. Each replica computes the digest of the state before that
//! batch in the background, and broadcasts it. The majority's state is taken as correct. A diverged replica stops
//! applying, logs the first differing action if it can be determined, and copies the state of a correct replica.
//!
//! After a program change, replicas may differ without a fault: each read its own snapshot into the changed types, and
//! reduced later actions with the new code. The leader compares them at once. If no state has a majority, the leader's
//! wins. Replicas first wait for silent voters, which may complete a majority.

pub(crate) mod tally;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::codec::CodecError;
use conflux_core::{Digest, Halt, Incarnation, Index, NodeName, PayloadError};
use tokio::time::{Instant, timeout};

use crate::base::offload::Offload;
use crate::base::{process, watch};
use crate::member::Member;
use crate::message::{Checkpoint, Compared, Message, StateWanted};
use crate::node::divergence::tally::{Comparison, Finding, SILENT_TIME, at, keep};
use crate::node::handle::Handle;
use crate::node::health::Health;
use crate::node::membership::Membership;
use crate::raft::View;
use crate::replica::any::SampleDigest;
use crate::stop::Stop;
use crate::wire::{Arrival, RequestError, kind};

/// Maximum number of times in a row that a diverged state is replaced without a matching comparison in between. After
/// that, the node stops.
const REPAIRS_MAX: u32 = 3;

/// Timeout for requesting the digest of a past state.
const ANSWER_TIME: Duration = Duration::from_secs(5);

/// The reason why the first differing action cannot be found.
#[derive(Debug, thiserror::Error)]
enum BisectError {
    /// Reducing the same actions again gives another state.
    #[error("when rebuilt, the state matches the other nodes' state: it does not depend on its actions alone")]
    NotReproducible,
    /// The states already differ at the earliest index that can be compared.
    #[error("it happened before {0}, and earlier states are no longer retained")]
    TooEarly(Index),
    /// The history has dropped the action meanwhile.
    #[error("the action at {0} is no longer retained")]
    ActionDropped(Index),
    /// The history has dropped the state meanwhile.
    #[error("the state at {0} is no longer retained")]
    StateDropped(Index),
    /// This node cannot compute the digest of its state.
    #[error(transparent)]
    Digest(PayloadError),
    /// The other node has not answered in time.
    #[error("{0} does not answer")]
    NoAnswer(NodeName),
    /// The request for the other node's digest has failed.
    #[error(transparent)]
    Request(RequestError),
    /// The other node's answer cannot be decoded.
    #[error(transparent)]
    Decode(CodecError),
}

/// How long a member's report stays valid that it converted its state to changed container types. The member repeats
/// the report twice a second.
const RESHAPED_TIME: Duration = Duration::from_secs(5);

const LACKS_CODE: &str = "this node lacks the code that its log begins with, and waits for the leader's state. If all nodes wait, \
                          start them with the code that founded the cluster";

pub(crate) struct Divergence {
    node: Arc<Handle>,
    health: Arc<Health>,
    membership: Arc<Membership>,
    pub(crate) comparison: Comparison,
    /// Runs digest computations, which may be slow, without stalling the thread's other tasks.
    comparing: Offload,
}

impl Divergence {
    pub(crate) fn new(node: Arc<Handle>, health: Arc<Health>, membership: Arc<Membership>) -> Divergence {
        Divergence { node, health, membership, comparison: Comparison::default(), comparing: Offload::in_tasks() }
    }

    /// The task that compares this replica's state digests with the voters', and replaces its state if it has diverged.
    /// Fails if the replica cannot be repaired.
    pub(crate) async fn compare(self: Arc<Self>) -> Result<(), Stop> {
        let mut diverged = self.node.engine.watch_diverged();
        loop {
            if *diverged.borrow_and_update() {
                let damage = self.node.keeper.journal().cold().and_then(|cold| cold.damage.get());
                let damage = damage.map(|damage| format!("{damage}. This node waits for a copy from the leader"));
                self.health.divergence_notice.set(damage.or_else(|| Some(LACKS_CODE.into())));
                self.await_state().await?;
                self.health.divergence_notice.set(None);
            }
            tokio::select! {
                biased;
                changed = diverged.changed() => match changed {
                    Ok(()) => continue,
                    Err(watch::Gone) => return Ok(()),
                },
                () = self.node.published.sampled.notified() => {
                    self.take_sample();
                }
                () = self.comparison.wake.notified() => {}
                () = tokio::time::sleep(SILENT_TIME), if self.comparison.lock().undecided.is_some() => {}
            }
            self.judge().await?;
        }
    }

    fn take_sample(&self) {
        let Some(SampleDigest { place, resets, digest, took }) = self.node.replica.digest_sample(&self.comparing)
        else {
            return;
        };
        let mut known = self.comparison.lock();
        known.cost = took;
        known.last = Some(place.index);
        let digest = match digest {
            Ok(digest) => digest,
            Err(error) => {
                // Comparison is optional: a node that can serve without snapshots continues without digests too.
                tracing::warn!(
                    node = &*self.node.me().name,
                    "cannot compare the state at index {} with the other nodes' states: {error}",
                    place.index
                );
                return;
            }
        };
        known.replaced(self.node.replica.resets());
        if resets != known.resets {
            return;
        }
        keep(&mut known.mine, place, digest);
        drop(known);
        let compared = Compared { incarnation: self.node.me().incarnation, place, digest };
        self.node.broadcast(kind::COMPARED, compared.encode());
    }

    /// Returns whether this replica's state was converted, by an upgrade or to changed container types, and has not
    /// matched the majority's since.
    fn is_reshaped(&self) -> bool {
        let upgraded = self.node.published.running().since();
        if self.comparison.lock().agreed.is_some_and(|agreed| agreed >= upgraded) {
            return false;
        }
        if self.node.published.is_reshaped() {
            self.comparison.reshaped.store(true, Ordering::Relaxed);
        }
        self.comparison.reshaped.load(Ordering::Relaxed)
    }

    /// Asks the leader to have all replicas compare their state digests, if this replica's state was converted and has
    /// not matched the majority's since. Called periodically.
    pub(crate) fn report_reshaped(&self) {
        if self.is_reshaped() {
            self.comparison.want();
            self.node.broadcast(kind::RESHAPED, StateWanted { incarnation: self.node.me().incarnation }.encode());
        }
    }

    pub(crate) fn on_reshaped(&self, from: NodeName, incarnation: Incarnation) {
        let member = Member { name: from, incarnation };
        if self.node.engine.view().voters.contains(&member) {
            self.comparison.lock().reshaped.insert(member, Instant::now());
            self.comparison.want();
        }
    }

    pub(crate) fn on_compared(&self, from: NodeName, compared: Compared) {
        let Compared { incarnation, place, digest } = compared;
        let member = Member { name: from, incarnation };
        let voters = self.node.engine.view().voters;
        if !voters.contains(&member) || member == *self.node.me() {
            return;
        }
        {
            let mut known = self.comparison.lock();
            known.others.retain(|member, _| voters.contains(member));
            keep(known.others.entry(member).or_default(), place, digest);
        }
        self.comparison.wake.notify_one();
    }

    /// Compares this replica's recent digests with those that the voters reported, newest first, and repairs the
    /// replica if it has diverged.
    async fn judge(self: &Arc<Self>) -> Result<(), Stop> {
        let View { voters, leader, .. } = self.node.engine.view();
        let resets = self.node.replica.resets();
        let reshaped = self.is_reshaped() || {
            let mut known = self.comparison.lock();
            known.reshaped.retain(|member, last| voters.contains(member) && last.elapsed() < RESHAPED_TIME);
            !known.reshaped.is_empty()
        };
        let mine: Vec<_> = {
            let mut known = self.comparison.lock();
            known.replaced(resets);
            known.undecided = known.undecided.filter(|_| reshaped);
            known.mine.iter().rev().copied().collect()
        };
        let mut undecided = None;
        for (place, digest) in mine {
            let verdict = {
                let mut known = self.comparison.lock();
                if reshaped {
                    known.judge_reshaped(place, digest, self.node.me(), &voters, leader.as_ref())
                } else {
                    known.judge(place, digest, self.node.me(), &voters)
                }
            };
            match verdict {
                Finding::Agreed => {
                    let odd = {
                        let mut known = self.comparison.lock();
                        known.agreed = known.agreed.max(Some(place.index));
                        known.repairs_in_a_row = 0;
                        // Earlier comparison points no longer matter.
                        known.mine.retain(|(of, _)| of.index >= place.index);
                        if reshaped { Vec::new() } else { known.accuse(place, digest) }
                    };
                    for member in odd {
                        tracing::error!(
                            node = &*self.node.me().name,
                            "{member} has a state at index {} that differs from the majority's",
                            place.index
                        );
                    }
                    break;
                }
                Finding::Diverged { expected, witness } => {
                    // The engine may have just replaced the state by installing a snapshot.
                    if self.node.engine.diverge(|| self.node.replica.resets() == resets) {
                        self.repair(place, digest, expected, &witness, reshaped).await?;
                    }
                    return Ok(());
                }
                Finding::Divided => return Err(Halt::Divided { index: place.index, is: digest }.into()),
                // The others will copy the leader's state, or more voters will report.
                Finding::Open if reshaped => {}
                Finding::Open => {
                    let known = self.comparison.lock();
                    let other =
                        known.others.iter().find(|(_, it)| at(it, place).is_some_and(|reported| reported != digest));
                    undecided = undecided.or_else(|| {
                        let (member, _) = other?;
                        Some(format!(
                            "the states of {} and {} differ at index {}, and too few nodes have reported theirs to tell which one diverged",
                            self.node.me().name, member.name, place.index
                        ))
                    });
                }
            }
        }
        self.health.divergence_notice.set(undecided);
        Ok(())
    }

    /// Repairs this diverged replica by copying another member's state.
    async fn repair(
        self: &Arc<Self>,
        place: Checkpoint,
        is: Digest,
        expected: Digest,
        witness: &Member,
        reshaped: bool,
    ) -> Result<(), Stop> {
        let me = &self.node.me().name;
        let index = place.index;
        let (agreed, in_a_row) = {
            let mut known = self.comparison.lock();
            known.divergences += u64::from(!reshaped);
            known.repairs_in_a_row += 1;
            (known.agreed.unwrap_or_default(), known.repairs_in_a_row)
        };
        if reshaped {
            let why = format!(
                "{me} loads the state of {}: its program changed, and restored a different state from its saved data",
                witness.name
            );
            tracing::warn!("{why}; they differ at index {index}");
            self.health.divergence_notice.set(Some(why));
        } else {
            let diverged = format!("the state of {me} diverged from the majority's after index {agreed}");
            self.health
                .divergence_notice
                .set(Some(format!("{diverged}: it copies the majority's state, and applies nothing until then")));
            tracing::error!(
                "{diverged}: at {index} its digest is {is}, the majority's is {expected}. The container is not deterministic, \
                 or memory is corrupted"
            );
        }
        // Hand over first: methods must not run on this state, and callers must not wait for the search below.
        if self.node.engine.view().leader.as_ref() == Some(self.node.me()) {
            self.membership.offer_leadership().await;
        }
        if !reshaped {
            match self.first_divergence(agreed, index, &witness.name).await {
                Ok((index, action)) => tracing::error!("{me} diverged from the others at action {index}: {action}"),
                Err(why) => tracing::error!("the first differing action cannot be determined: {why}"),
            }
        }
        if in_a_row > REPAIRS_MAX {
            return Err(Halt::Diverged { index, came: expected, is }.into());
        }
        self.await_state().await?;
        tracing::warn!("{me} continues with the majority's state, at index {}", self.node.published.index());
        self.health.divergence_notice.set(None);
        Ok(())
    }

    /// Requests the leader's state until it has replaced the local one.
    async fn await_state(&self) -> Result<(), Stop> {
        let mut diverged = self.node.engine.watch_diverged();
        let mut watcher = self.node.engine.watch();
        while *diverged.borrow_and_update() {
            let leader = watcher.view().leader;
            match leader {
                Some(leader) if leader == *self.node.me() => {
                    self.membership.pass_leadership_on().await;
                }
                // A member without a log need not ask: the leader sends it entries or a snapshot anyway.
                Some(leader) if self.node.engine.extent().last.is_some() => {
                    let wanted = StateWanted { incarnation: self.node.me().incarnation };
                    self.node.post(&leader.name, kind::STATE_WANTED, wanted.encode());
                }
                _ => {}
            }
            let again = self.node.options.timing.election_timeout_max;
            tokio::select! {
                biased;
                _ = diverged.changed() => {}
                changed = watcher.changed() => if changed.is_err() { return Ok(()) },
                () = tokio::time::sleep(again) => {}
            }
            if let Some(stop) = self.node.published.stopped() {
                return Err(stop);
            }
        }
        self.node.wake.notify_one();
        Ok(())
    }

    /// Bisects the history for the first action after which this node's state differs from that of the node `there`.
    /// Returns the action's index and JSON, or why none was found.
    async fn first_divergence(
        &self,
        agreed: Index,
        index: Index,
        there: &NodeName,
    ) -> Result<(Index, String), BisectError> {
        let mut same = agreed.max(self.node.replica.history_begins());
        let mut differs = index;
        if !self.differs(differs, there).await? {
            return Err(BisectError::NotReproducible);
        }
        if same >= differs || self.differs(same, there).await? {
            return Err(BisectError::TooEarly(same));
        }
        while differs.0 - same.0 > 1 {
            let middle = Index(same.0 + (differs.0 - same.0) / 2);
            match self.differs(middle, there).await? {
                true => differs = middle,
                false => same = middle,
            }
        }
        let action = self.node.replica.action_at(differs, &self.comparing);
        action.map(|action| (differs, action)).ok_or(BisectError::ActionDropped(differs))
    }

    /// Returns whether this node and the node `there` have different states at `index`.
    async fn differs(&self, index: Index, there: &NodeName) -> Result<bool, BisectError> {
        let here = self.node.replica.digest_at(index, &self.comparing);
        let here = here.ok_or(BisectError::StateDropped(index))?.map_err(BisectError::Digest)?;
        let body = Bytes::copy_from_slice(&index.0.to_le_bytes());
        let answer = timeout(ANSWER_TIME, self.node.request(there, kind::DIGEST_AT, body)).await;
        let answer = answer.map_err(|_| BisectError::NoAnswer(there.clone()))?.map_err(BisectError::Request)?;
        Ok(Digest::decode(&answer).map_err(BisectError::Decode)? != here)
    }

    /// Answers a member's request for the digest of a past state.
    pub(crate) fn answer_digest(self: &Arc<Self>, arrival: Arrival) {
        let Some(reply) = arrival.reply else { return };
        let Ok(index) = <[u8; 8]>::try_from(&*arrival.body).map(|bytes| Index(u64::from_le_bytes(bytes))) else {
            return reply.refuse("an index must have 8 bytes");
        };
        let Some(answering) = Answering::begin(self) else {
            return reply.refuse("another digest request is in progress");
        };
        process::spawn(async move {
            let Divergence { node, comparing, .. } = &*answering.0;
            match node.replica.digest_at(index, comparing) {
                Some(Ok(digest)) => reply.send(digest.encode()),
                Some(Err(error)) => reply.refuse(&error.to_string()),
                None => reply.refuse(&format!("the state at {index} is no longer retained")),
            }
        });
    }

    /// Sends this node's state to a diverged member that requested it.
    pub(crate) fn give_state(self: &Arc<Self>, from: NodeName, wanted: StateWanted) {
        let member = Member { name: from, incarnation: wanted.incarnation };
        let View { voters, learners, .. } = self.node.engine.view();
        if self.node.engine.is_diverged() || !(voters.contains(&member) || learners.contains(&member)) {
            return;
        }
        let engine = self.node.engine.clone();
        process::spawn(async move {
            if let Err(why) = engine.send_state(&member).await {
                tracing::warn!("{member} diverged, and sending it a replacement state failed: {}", why.0);
            }
        });
    }
}

/// Allows one request for a past state's digest at a time; held while that state is rebuilt.
struct Answering(Arc<Divergence>);

impl Answering {
    /// Returns `None` if another request holds the guard.
    fn begin(divergence: &Arc<Divergence>) -> Option<Self> {
        (!divergence.comparison.answering.swap(true, Ordering::AcqRel)).then(|| Answering(divergence.clone()))
    }
}

impl Drop for Answering {
    fn drop(&mut self) {
        self.0.comparison.answering.store(false, Ordering::Release);
    }
}
