//! The interface of the Raft engine to the rest of the node.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use conflux_core::bugs::{self, Bug};
use futures_util::future::BoxFuture;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::{Config, EmptyNode, LinearizerOption, LogIdOptionExt, Precondition, Raft, ServerState, SnapshotPolicy};

use super::compaction::Compaction;
use super::incoming_snapshot::Receiving;
use super::log::{self, Log, LogMetrics, SnapshotMeters};
use super::machine::{Machine, Position, Replica};
use super::network::{ClusterId, Peers};
use super::pace::ElectionPace;
use super::restart_gate::RestartGate;
use super::types::{CommittedLeaderId, EntryResult, LogId, Proposal, Types};
use super::unflushed::Unflushed;
use super::view::{ServerMetrics, View, Watcher, view, without_contacts};
use crate::base::options::Timing;
use crate::base::watch;
use crate::disk::{EntryId, KeptSnapshot, LogEntry, Opened};
use crate::member::Member;
use crate::stop::Stop;
use crate::wire::Wire;

pub(crate) struct Recorded {
    pub(crate) applied: Option<EntryId>,
    pub(crate) committed: Option<EntryId>,
    pub(crate) purged: Option<EntryId>,
    pub(crate) entries: Vec<LogEntry>,
    pub(crate) snapshot: Option<KeptSnapshot>,
}

/// The Raft engine of one node.
///
/// Callers are generic over the container and are compiled once per container type. Futures that call into openraft are
/// boxed, because a concrete future type would compile all of openraft into each caller.
pub(crate) struct Engine {
    pub(super) raft: Raft<Types, Machine>,
    /// Reports the changes of this node's role, vote and membership.
    pub(super) changes: watch::Receiver<ServerMetrics>,
    pub(super) me: Member,
    pub(super) log: Log,
    pub(super) position: Arc<Mutex<Position>>,
    applied: Arc<Mutex<Option<LogId>>>,
    pub(super) receiving: Mutex<Option<Receiving>>,
    pub(super) replica: Arc<dyn Replica>,
    pub(super) peers: Peers,
    /// Whether this replica's state differs from the other replicas' and awaits replacement. See [`Engine::diverge`].
    pub(super) diverged: watch::Sender<bool>,
    /// Whether the last entries from the leader were refused. See [`Engine::check_log_space`].
    pub(super) is_log_full: AtomicBool,
    /// Held while a snapshot is built or a diverged state is replaced.
    pub(super) compacting: tokio::sync::Mutex<()>,
    /// Whether a leader has replicated to this member since the flag was last read.
    pub(super) leader_contact: AtomicBool,
    pub(super) unflushed: Unflushed,
    pub(super) compaction: Compaction,
    pub(super) restart_gate: RestartGate,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proposed {
    /// The batch was committed and applied.
    Applied,
    /// The batch was committed, but every node skips it, because it was built on a batch other than the last one
    /// applied.
    Skipped,
    /// The batch was not appended to the log, so it will never be committed.
    Refused,
    /// The batch may or may not be committed eventually.
    Unknown,
}

/// This node is not the leader of the term, or could not confirm that it is.
#[derive(Clone, Debug)]
pub(crate) struct NotLeading(pub(crate) String);

impl<E: std::error::Error> From<E> for NotLeading {
    fn from(error: E) -> Self {
        NotLeading(error.to_string())
    }
}

impl Engine {
    /// Starts Raft on an opened disk. Returns once all entries up to the saved commit index are applied again.
    /// `resumes` means that the node is restarting: if there are other voters, it then handles no Raft messages until
    /// [`take_part`](Self::take_part) is called.
    pub(crate) fn open(
        (me, resumes): (Member, bool),
        timing: &Timing,
        compaction: Compaction,
        (contents, journal): Opened,
        wire: Wire,
        cluster: ClusterId,
        replica: Arc<dyn Replica>,
    ) -> BoxFuture<'_, Result<Engine, Stop>> {
        Box::pin(async move {
            let (beat_limit, vote_limit, lease) = timing.engine_limits_ms();
            let log = Log::open(contents, journal.clone())?;
            let diverged = watch::channel(false).0;
            let machine = Machine::open(replica.clone(), log.clone(), diverged.clone())?;
            let position = machine.position.clone();
            // A sole voter has no peer to ask. Read the membership here, as openraft reports it only after starting.
            let resumes = resumes && {
                let position = position.lock().unwrap_or_else(PoisonError::into_inner);
                let members = log.membership().unwrap_or_else(|| position.membership.membership().clone());
                members.voter_ids().any(|voter| voter != me)
            };
            let config = Config {
                cluster_name: "conflux".into(),
                election_timeout_min: vote_limit,
                election_timeout_max: lease,
                heartbeat_interval: beat_limit,
                // Heartbeats and elections are timed by `pace`, not by openraft.
                enable_tick: false,
                enable_heartbeat: false,
                enable_elect: false,
                install_snapshot_timeout: 10_000,
                // `compact` triggers snapshots, by entry count and by bytes.
                snapshot_policy: SnapshotPolicy::Never,
                max_in_snapshot_log_to_keep: u64::MAX,
                replication_lag_threshold: u64::MAX,
                max_payload_entries: 64,
                enable_pre_vote: Some(true),
                enable_leader_restore: Some(false),
                ..Config::default()
            };
            let config = config.validate().map_err(|error| Stop::Engine(error.to_string()))?;
            let applied = position.lock().unwrap_or_else(PoisonError::into_inner).shared_applied.clone();
            let pace = Arc::new(ElectionPace::new(timing));
            let flow = Arc::default();
            let seen = Arc::default();
            let commit_updates = Arc::default();
            let transfers = Arc::default();
            let peers = Peers { wire, cluster, journal, commit_updates, pace, flow, seen, transfers };
            let raft = Raft::new(me.clone(), Arc::new(config), peers.clone(), log.clone(), machine);
            let raft = raft.await.map_err(|error| Stop::Engine(error.to_string()))?;
            Ok(Engine {
                changes: without_contacts(raft.server_metrics()),
                raft,
                me,
                log,
                position,
                applied,
                receiving: Mutex::default(),
                replica,
                peers,
                diverged,
                is_log_full: AtomicBool::new(false),
                compacting: tokio::sync::Mutex::default(),
                leader_contact: AtomicBool::new(false),
                unflushed: Unflushed::new(),
                compaction,
                restart_gate: RestartGate::new(!resumes),
            })
        })
    }

    pub(crate) fn me(&self) -> &Member {
        &self.me
    }

    pub(crate) fn watch(&self) -> Watcher {
        Watcher(self.changes.clone())
    }

    /// Returns the task that sends commit index updates to followers.
    pub(crate) fn send_commit_updates(&self) -> BoxFuture<'_, Infallible> {
        Box::pin(self.peers.send_commit_updates())
    }

    pub(crate) fn view(&self) -> View {
        view(&self.raft.server_metrics().borrow())
    }

    pub(crate) fn stopped(&self) -> Option<String> {
        self.raft.metrics().borrow().running_state.as_ref().err().map(ToString::to_string)
    }

    /// Initializes Raft with `members` as the first voters. Does nothing if this node already belongs to a cluster.
    pub(crate) fn found<'a>(&'a self, members: &'a BTreeSet<Member>) -> BoxFuture<'a, Result<(), Stop>> {
        Box::pin(async move {
            let members = members.iter().map(|member| (member.clone(), EmptyNode {}));
            match self.raft.initialize(members.collect::<std::collections::BTreeMap<_, _>>()).await {
                // Another attempt to found the same cluster came first.
                Ok(()) | Err(RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_))) => Ok(()),
                Err(error) => Err(Stop::Engine(error.to_string())),
            }
        })
    }

    /// Waits until this leader has applied the first entry of `term`, so that its state is a valid base for new
    /// batches. Fails unless this node leads `term`. It waits for a read index, which is never before that entry (Raft,
    /// section 8; Ongaro's thesis, 6.4).
    pub(crate) fn fork_point(&self, term: u64) -> BoxFuture<'_, Result<(), NotLeading>> {
        Box::pin(async move {
            let leads = |what: &str, is: u64| {
                if is == term { Ok(()) } else { Err(NotLeading(format!("{what} is of term {is}, not {term}"))) }
            };
            leads("the leadership", self.leading().ok_or_else(|| NotLeading("this node is a follower".into()))?)?;
            // Also waits for a majority if none responded recently. Without one, no batch would be accepted.
            let read = self.raft.get_read_linearizer(LinearizerOption::new(None, true)).await?;
            let read = read.await_ready(&self.raft).await?;
            leads("the read index", read.read_log_id().committed_leader_id().term)?;
            leads("the applied index", self.applied_id().map_or(0, |id| id.leader_id.term))
        })
    }

    /// Returns the term that this node believes it leads.
    pub(crate) fn leading(&self) -> Option<u64> {
        // Read the source of the watch that `Watcher` waits on. openraft publishes its metrics channels one after another, so a
        // task woken by one and reading another could miss an update permanently.
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow();
        let leads = metrics.state == ServerState::Leader
            && metrics.vote.committed
            && metrics.vote.leader_id.voted_for == self.me;
        leads.then_some(metrics.vote.leader_id.term)
    }

    /// Returns whether this node leads and has applied its term's first entry. Only then does it know everything that
    /// was committed in earlier terms.
    pub(crate) fn leads_with_all(&self) -> bool {
        self.leading().is_some_and(|term| self.applied_id().is_some_and(|id| id.leader_id.term == term))
    }

    /// Returns whether a leader has replicated to this member since the last call. The leader that openraft reports
    /// comes from the stored vote, which may be stale.
    pub(crate) fn take_leader_contact(&self) -> bool {
        self.leader_contact.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn applied_id(&self) -> Option<LogId> {
        *self.applied.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Submits a batch to the log; openraft refuses it unless this node leads `term`. The first future returns whether
    /// the batch entered openraft's queue, which preserves order. If it did, the second future returns the outcome.
    pub(crate) fn propose(&self, term: u64, proposal: Proposal) -> (BoxFuture<'_, bool>, BoxFuture<'static, Proposed>) {
        // The injected bug occasionally refuses a batch, which an engine may do but rarely does.
        let refused = bugs::is(Bug::NoChainCheck) && crc32fast::hash(&proposal.bytes).is_multiple_of(16);
        let (responder, answer) = ProgressResponder::complete_only();
        let write = self.raft.write(proposal).with_leader(CommittedLeaderId { term }).responder(responder);
        let queued = Box::pin(async move { !refused && write.await.is_ok() });
        let proposed = Box::pin(async move {
            match answer.await {
                Ok(Ok(response)) => match response.data {
                    EntryResult::Applied => Proposed::Applied,
                    EntryResult::Skipped => Proposed::Skipped,
                },
                Ok(Err(ClientWriteError::LogEntryDiscarded(_))) | Err(_) => Proposed::Unknown,
                Ok(Err(_)) => Proposed::Refused,
            }
        });
        (queued, proposed)
    }

    /// Waits until the entries up to log index `index` are applied and visible to readers.
    pub(crate) async fn wait_applied(&self, index: u64) -> Result<(), Stop> {
        // Fast path: the entry is usually applied already, so no subscription is needed.
        if self.applied_id().index() >= Some(index) && !*self.diverged.borrow() {
            return Ok(());
        }
        let mut metrics = self.raft.data_metrics();
        let reached = metrics.find(|metrics| (metrics.last_applied.index() >= Some(index)).then_some(())).await;
        reached.map_err(|watch::Gone| Stop::Engine(self.stopped().unwrap_or_else(|| "it was closed".into())))?;
        // A diverged replica skips entries that openraft counts as applied. This cannot fail: `self` owns the sender.
        let _ = self.diverged.subscribe().find(|diverged| (!diverged).then_some(())).await;
        Ok(())
    }

    /// Returns the batches in this node's log that are not yet applied, in order.
    pub(crate) fn uncommitted(&self) -> Vec<Proposal> {
        self.log.proposals_after(self.applied_id())
    }

    /// Adds a non-voting member. Completes when the change is committed.
    pub(crate) fn add_learner<'a>(&'a self, member: &'a Member) -> BoxFuture<'a, Result<(), NotLeading>> {
        Box::pin(async move {
            self.raft.add_learner(member.clone(), EmptyNode {}, false).await?;
            Ok(())
        })
    }

    /// Sets the voters, which must already be members. Former voters become learners if `losers_stay`, and are removed
    /// otherwise. Fails if the membership is no longer the one in `view`.
    pub(crate) fn set_voters<'a>(
        &'a self,
        view: &'a View,
        voters: BTreeSet<Member>,
        losers_stay: bool,
    ) -> BoxFuture<'a, Result<(), NotLeading>> {
        Box::pin(async move {
            let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: view.membership_id };
            self.raft.change_membership_if(voters, losers_stay, [unchanged]).await?;
            Ok(())
        })
    }

    /// Transfers leadership to the voter `to` immediately, and stops accepting batches. Does not wait for `to` to be
    /// elected. If it is not elected, the next election starts after the usual timeout.
    pub(crate) fn hand_over<'a>(&'a self, to: &'a Member) -> BoxFuture<'a, Result<(), NotLeading>> {
        Box::pin(async move { Ok(self.raft.trigger().transfer_leader(to.clone()).await?) })
    }

    pub(crate) fn remove_learners(&self, members: BTreeSet<Member>) -> BoxFuture<'_, Result<(), NotLeading>> {
        Box::pin(async move {
            self.raft.change_membership(openraft::ChangeMembers::RemoveNodes(members), false).await?;
            Ok(())
        })
    }

    /// Returns a member's replication progress, or `None` if this node does not replicate to it.
    pub(crate) fn progress(&self, member: &Member) -> Option<ReplicationProgress> {
        let metrics = self.raft.data_metrics();
        let metrics = metrics.borrow();
        let matched = metrics.replication.as_ref()?.get(member)?.index();
        let last_contact = metrics.heartbeat.as_ref().and_then(|all| all.get(member).copied().flatten());
        let silent = last_contact.map(|last_contact| openraft::Instant::elapsed(&*last_contact));
        let committed = metrics.cluster_committed.index();
        Some(ReplicationProgress { caught_up: matched.is_some() && matched >= committed, silent })
    }

    /// Waits until this leader's replication metrics change, as they do when a member responds, or until `until`.
    ///
    /// # Errors
    /// Fails if the engine has stopped.
    pub(crate) async fn progressed(&self, until: tokio::time::Instant) -> Result<(), watch::Gone> {
        let mut metrics = self.raft.data_metrics();
        // The caller has already seen the current value.
        metrics.borrow_and_update();
        tokio::time::timeout_at(until, metrics.changed()).await.unwrap_or(Ok(()))
    }

    /// Returns a copy of the log and the snapshot, together with the result of `inspect`. No entry is applied
    /// meanwhile, so `inspect` sees the application state that matches the copy.
    pub(crate) fn record<R>(&self, inspect: impl FnOnce() -> R) -> (Recorded, R) {
        let position = self.position.lock().unwrap_or_else(PoisonError::into_inner);
        // Read the log first, so that the snapshot read afterwards covers every purged entry.
        let (entries, committed, purged) = self.log.contents();
        let snapshot = self.log.journal.snapshot();
        let applied = position.applied.map(log::entry_id);
        (Recorded { applied, committed, purged, entries, snapshot }, inspect())
    }

    pub(crate) fn log_metrics(&self) -> LogMetrics {
        self.log.metrics(|| self.applied_id())
    }

    pub(crate) fn snapshot_meters(&self) -> &SnapshotMeters {
        &self.log.snapshot_meters
    }

    /// Stops Raft. Its data remains on the disk, so it can be opened again.
    pub(crate) fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            // An error means that the engine's task panicked, so there is nothing left to stop.
            let _ = self.raft.shutdown().await;
        })
    }
}

/// The leader's view of a follower's or learner's replication progress.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReplicationProgress {
    /// Whether the member has all committed entries.
    pub(crate) caught_up: bool,
    /// The time since the member last responded to a heartbeat, or `None` if it never has.
    pub(crate) silent: Option<Duration>,
}
