//! A node: what an application embeds.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::{Committed, Container, Digest, Found, Index, NodeName, Payload, RequestId, RosterChange};
use futures_util::future::BoxFuture;

use crate::api::perform::Perform;
use crate::api::snapshot::{Snapshot, StateWatch};
use crate::api::thread_handle::ThreadHandles;
use crate::archive::backup::Backup;
use crate::archive::incident::{Incident, RecordError};
use crate::calls::cluster_time::ClusterTime;
use crate::calls::outcome::{Performed, answer};
use crate::node::copies::{CompactError, Compacted, TakeError};
use crate::node::core::Core;
use crate::node::instance::Instance;
use crate::node::members::{MemberError, MemberStatus};
use crate::node::metrics::Metrics;
use crate::node::reads::ReadError;
use crate::node::status::{Status, StatusWatch};
use crate::replica::local::Local;
use crate::replica::subscription::{Actions, Event, Guard, Subscription};

/// One replica of a container, in this process.
///
/// Cheap to clone; the last clone that is dropped closes it.
///
/// ```
/// use conflux::{Container, Context, MemoryChannel, Never, Node};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Serialize, Deserialize)]
/// enum Method { Add(u64) }
/// struct Counter;
/// impl Container for Counter {
///     type State = u64;
///     type Method = Method;
///     type Action = u64;
///     type Rejection = Never;
///     fn initial(&self) -> u64 { 0 }
///     fn decide(&self, _: &u64, Method::Add(n): Method, _: &Context<'_>) -> Result<Option<u64>, Never> { Ok(Some(n)) }
///     fn reduce(&self, count: &mut u64, n: &u64, _: &Context<'_>) { *count += n }
/// }
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let node = Node::builder(Counter, "a").cluster_size(1).channel(MemoryChannel::new()).open().await?;
/// let done = node.perform(Method::Add(5)).await?;
/// assert_eq!(done.index.0, 1);
/// assert_eq!(*node.state(), 5);
/// node.close().await;
/// # Ok(()) }
/// ```
pub struct Node<C: Container> {
    handle: Arc<Handle<C>>,
}

impl<C: Container> Clone for Node<C> {
    fn clone(&self) -> Self {
        Node { handle: self.handle.clone() }
    }
}

/// Closes the node when the last clone goes; the node's own tasks hold the core, not this.
struct Handle<C: Container> {
    instance: Instance<C>,
    handles: ThreadHandles<C>,
    runtime: tokio::runtime::Handle,
}

impl<C: Container> Drop for Handle<C> {
    fn drop(&mut self) {
        let core = self.instance.core.clone();
        core.stop_listening();
        // As with all tasks: see `process::spawn`.
        let shutdown: BoxFuture<'static, ()> = Box::pin(async move { core.shutdown().await });
        self.runtime.spawn(shutdown);
    }
}

/// What became of a perform that is asked about again.
pub enum PastOutcome<C: Container> {
    /// It was decided.
    Decided(Performed<C>),
    /// The log does not know it: it may be on its way, and still take effect. Or it was never made. Or it was forgotten long
    /// ago: a chosen id after its time, another one when 4,096 sessions have expired after its own.
    Undecided,
    /// It is over: it was decided and is not held any more, or its session has expired. It took effect or never will, and which
    /// of both is not known any more.
    Forgotten,
}

// By hand: the container itself need not be printable.
impl<C: Container> fmt::Debug for PastOutcome<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PastOutcome::Decided(performed) => f.debug_tuple("Decided").field(performed).finish(),
            PastOutcome::Undecided => f.write_str("Undecided"),
            PastOutcome::Forgotten => f.write_str("Forgotten"),
        }
    }
}

impl<C: Container> Node<C> {
    pub(crate) fn of(instance: Instance<C>) -> Node<C> {
        let handles = ThreadHandles::new(&instance);
        Node { handle: Arc::new(Handle { instance, handles, runtime: tokio::runtime::Handle::current() }) }
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.handle.instance.core
    }

    pub(crate) fn local(&self) -> &Arc<Local<C>> {
        &self.handle.instance.local
    }

    /// Asks for a method to be performed. Nothing happens until the future is polled or started.
    pub fn perform(&self, method: C::Method) -> Perform<C> {
        Perform::new(self.handle.handles.here(), method)
    }

    /// Asks again what became of a perform, here or on any other node, by its request id.
    ///
    /// An id that was chosen tells of the first call that was decided with it. Whoever used it for another call, and was told
    /// [`Conflict`](crate::PerformError::Conflict), gets the first one's outcome here, too: the id is that one's.
    ///
    /// # Errors
    /// When no leader answers before the default deadline: then this node may not know yet.
    pub async fn outcome(&self, id: &RequestId) -> Result<PastOutcome<C>, ReadError> {
        if let RequestId::Call(session, number) = id
            && let Some(outcome) = self.handle.instance.calls.late(session, *number)
        {
            return Ok(PastOutcome::Decided(answer(outcome, || id.clone())));
        }
        self.core().read_barrier(self.deadline()).await?;
        let store = self.handle.instance.local.store();
        let found: Found<C> = match id {
            RequestId::Call(session, number) => store.sessions().find(session, *number),
            RequestId::Chosen(text) => store.sessions().find_chosen(text).map_or(Found::Undecided, Found::Decided),
        };
        Ok(match found {
            Found::Decided(outcome) if outcome.is_forgotten() => PastOutcome::Forgotten,
            Found::Decided(outcome) => PastOutcome::Decided(answer(outcome, || id.clone())),
            Found::Undecided => PastOutcome::Undecided,
            Found::Forgotten => PastOutcome::Forgotten,
        })
    }

    /// The committed state on this node. Never goes back.
    #[must_use]
    pub fn state(&self) -> Snapshot<C::State> {
        let store = self.handle.instance.local.store();
        Snapshot::new(store.state().clone(), store.index())
    }

    /// The committed state with every uncommitted action of this node's log on top, those of earlier leaders included.
    /// It may never come to be.
    #[must_use]
    pub fn provisional_state(&self) -> Snapshot<C::State> {
        let uncommitted = self.core().engine.uncommitted();
        let store = self.handle.instance.local.ahead(&uncommitted);
        Snapshot::new(store.state().clone(), store.index())
    }

    /// The committed state, at least as new as anything any node had been told before this was called.
    ///
    /// # Errors
    /// When no leader answers before the default deadline.
    pub async fn linearizable_state(&self) -> Result<Snapshot<C::State>, ReadError> {
        self.core().read_barrier(self.deadline()).await?;
        Ok(self.state())
    }

    /// The place of this node's committed state, which holds by then everything any node had been told before this was
    /// called: a place beyond it has not come to be anywhere.
    ///
    /// # Errors
    /// When no leader answers before the default deadline.
    pub async fn linearizable_index(&self) -> Result<Index, ReadError> {
        self.core().read_barrier(self.deadline()).await?;
        Ok(self.handle.instance.local.store().index())
    }

    /// A copy of the state, the sessions and the index, at least as new as anything any node had been told before this was
    /// called.
    ///
    /// # Errors
    /// When no leader answers before the default deadline, or the state cannot be written.
    pub async fn backup(&self) -> Result<Backup, TakeError> {
        self.core().back_up().await
    }

    /// Takes a snapshot of everything that this node has applied when this is called, and cuts its log down. Nodes do so by
    /// themselves when the log has outgrown its limits: see [`compaction`](crate::NodeBuilder::compaction).
    ///
    /// # Errors
    /// When the node is closed or has stopped.
    pub async fn compact(&self) -> Result<Compacted, CompactError> {
        self.core().compact_now().await
    }

    /// Records everything that this node holds: its last snapshot, its log, and how it is. Works on a node that has stopped,
    /// too, and asks no other one.
    ///
    /// # Errors
    /// When the snapshot cannot be read.
    pub async fn incident(&self) -> Result<Incident, RecordError> {
        self.core().record_incident().await
    }

    /// The cluster's own time, as far as this node has come. A caller that takes it before its first try of a call can try again as
    /// late as it likes: see [`Perform::first_tried`].
    #[must_use]
    pub fn time(&self) -> ClusterTime {
        let core = self.core();
        // In this order: a node that is let in meanwhile tells a time that is too early, not too late.
        let elapsed = core.published.news_now().elapsed;
        ClusterTime::new(core.cluster(), elapsed)
    }

    /// For how long the cluster has served, about as [`Context::elapsed`](conflux_core::Context::elapsed) would tell a method that is
    /// performed now: for readers that compare it with what the state has of it, such as the end of a lease.
    ///
    /// It continues while the cluster is idle, pauses while this node has no leader, and never goes back while the node is open.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.core().published.clock().read(tokio::time::Instant::now())
    }

    /// The committed state, now and whenever it has changed, until the node is closed. Costs no reducing, as a
    /// [subscription](Self::subscribe) does.
    #[must_use]
    pub fn watch_state(&self) -> StateWatch<C> {
        StateWatch::new(self.handle.instance.local.clone())
    }

    /// Every action committed from now on.
    #[must_use]
    pub fn subscribe(&self) -> Subscription<C> {
        Subscription::from_now(self.handle.instance.local.clone())
    }

    /// Every action after `last`. If this node is not that far, it waits; if those actions are not held any more, the
    /// first event is a reset.
    #[must_use]
    pub fn subscribe_from(&self, last: Index) -> Subscription<C> {
        Subscription::from(self.handle.instance.local.clone(), last)
    }

    /// Calls `callback` with every event from now on, until the guard is dropped or the node closed.
    pub fn on_event(&self, callback: impl FnMut(Event<C>) + Send + 'static) -> Guard {
        Guard::new(self.subscribe(), callback)
    }

    /// Whether performs are served here now: a leader that a majority follows answers within `time`.
    ///
    /// # Errors
    /// When none does, and why.
    pub async fn serves(&self, time: Duration) -> Result<(), ReadError> {
        self.core().read_barrier(time).await
    }

    /// How the node is.
    #[must_use]
    pub fn status(&self) -> Status {
        self.core().status()
    }

    /// How the node is, now and whenever anything of it changes, until it is closed.
    #[must_use]
    pub fn watch_status(&self) -> StatusWatch {
        self.core().watch_status()
    }

    /// What the node has counted and measured since it was opened.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.core().metrics()
    }

    /// The members of the cluster, in the order of their names, and names that have a seat and have not joined yet. What
    /// only the leader knows is there when this node leads.
    #[must_use]
    pub fn members(&self) -> Vec<MemberStatus> {
        self.core().members()
    }

    /// Gives a name a seat: a node of that name votes once it has joined and caught up. Waits until it does, for as long
    /// as the default deadline. Nodes join as learners by themselves.
    ///
    /// # Errors
    /// When the leader refuses, when there is none, or when the node has not come or caught up in time: then it gets its
    /// vote later.
    pub async fn add_member(&self, name: &str) -> Result<(), MemberError> {
        self.change_members(RosterChange::Seat(name.into())).await
    }

    /// Takes a node's vote; it goes on as a learner. A leader hands over first.
    ///
    /// # Errors
    /// As [`add_member`](Self::add_member); also when nobody would be left to vote, or those who are cannot be heard.
    pub async fn demote_member(&self, name: &str) -> Result<(), MemberError> {
        self.change_members(RosterChange::Unseat(name.into())).await
    }

    /// Removes a node for good: it says so and stops, and only with an empty disk, as a new one, is it let in again. A
    /// leader hands over first.
    ///
    /// # Errors
    /// As [`demote_member`](Self::demote_member).
    pub async fn remove_member(&self, name: &str) -> Result<(), MemberError> {
        self.change_members(RosterChange::Remove { name: name.into(), incarnations: BTreeSet::new() }).await
    }

    async fn change_members(&self, change: RosterChange) -> Result<(), MemberError> {
        self.core().change_members(change, self.deadline()).await
    }

    /// Has another voter lead: the named one, or any that has caught up. Gives the name of the new leader.
    ///
    /// # Errors
    /// When that node cannot lead now, or no other leads before the default deadline.
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<NodeName, MemberError> {
        self.core().hand_over(to.map(NodeName::from), self.deadline()).await
    }

    /// What comes after a place, or after the present.
    pub(crate) fn actions(&self, last: Option<Index>) -> Actions<C> {
        let local = self.handle.instance.local.clone();
        match last {
            Some(last) => Actions::from(local, last),
            None => Actions::from_now(local).0,
        }
    }

    /// The state as it was at a place, if this node still holds that much history.
    #[must_use]
    pub fn state_at(&self, index: Index) -> Option<Snapshot<C::State>> {
        // The present is at hand; the past is made again from an earlier state, action by action.
        let present = self.state();
        if present.index() == index {
            return Some(present);
        }
        self.handle.instance.local.state_at(index).map(|past| Snapshot::new(past.state, index))
    }

    /// The last `count` committed actions that this node still holds, the oldest first.
    #[must_use]
    pub fn log(&self, count: usize) -> Vec<Committed<C>> {
        self.handle.instance.local.history(|history| history.tail(count).collect())
    }

    /// The digest of a state, equal on all nodes that agree.
    #[must_use]
    pub fn digest_at(&self, index: Index) -> Option<Digest> {
        self.state_at(index)?.digest().ok()
    }

    /// The container.
    #[must_use]
    pub fn container(&self) -> Arc<C> {
        self.handle.instance.local.store().container().clone()
    }

    /// The node's id.
    #[must_use]
    pub fn id(&self) -> &NodeName {
        &self.core().me().name
    }

    /// The default deadline of a perform.
    #[must_use]
    pub fn deadline(&self) -> Duration {
        self.core().options.deadline
    }

    /// Waits until the node stops by itself, and says why. Not when it is closed.
    ///
    /// From then on it performs nothing and shows an old state, so a program that goes on without it misleads whoever asks:
    /// end it, and have it started again.
    ///
    /// ```
    /// # use conflux::{Container, Node};
    /// # async fn f<C: Container>(node: Node<C>, serve: impl Future<Output = ()>) -> Result<(), String> {
    /// // An error out of `main` is exit status 1.
    /// tokio::select! { biased; why = node.stopped() => Err(why), () = serve => Ok(()) }
    /// # }
    /// ```
    pub async fn stopped(&self) -> String {
        self.core().stopped_by_itself().await
    }

    /// Closes the node: a leader hands over first, if another node is there to lead; then no more calls are taken,
    /// subscriptions end, the engine stops, and the channel is left. Closing it again, from any clone, waits for the same end.
    ///
    /// A node whose last clone is dropped closes, too, but hands nothing over: the others then miss their leader for an
    /// election timeout.
    pub async fn close(&self) {
        self.core().shutdown().await;
    }
}

/// Another name of the same.
#[deprecated(note = "it is called `PastOutcome`")]
pub type Asked<C> = PastOutcome<C>;

#[cfg(test)]
pub(crate) mod tests {
    use conflux_core::{Context, Never};

    use super::*;
    use crate::channel::MemoryChannel;
    use crate::disk::MemoryDisk;

    /// A container in which there is never anything to do.
    pub(crate) struct Idle;

    impl Container for Idle {
        type State = u64;
        type Method = u64;
        type Action = u64;
        type Rejection = Never;

        fn initial(&self) -> u64 {
            0
        }

        fn decide(&self, _: &u64, _: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
            Ok(None)
        }

        fn reduce(&self, _: &mut u64, _: &u64, _: &Context<'_>) {}

        fn tells_when_long(&self) -> bool {
            true
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_that_closes_leaves_another_one_behind() {
        let channel = MemoryChannel::new();
        let mut nodes = Vec::new();
        for name in ["a", "b", "c"] {
            let builder = Node::builder(Idle, name).cluster_size(3).channel(channel.clone());
            nodes.push(builder.open().await.expect("the options are good"));
        }
        while let Some(first) = nodes.first() {
            let alone = nodes.len() == 1;
            if !alone {
                first.perform(1).await.expect("a majority is there");
            }
            let led = first.status().leader;
            let leader = nodes.iter().position(|node| Some(node.id()) == led.as_ref()).unwrap_or(0);
            let leader = nodes.remove(leader);
            let begun = tokio::time::Instant::now();
            leader.close().await;
            // The next one can serve where it has a majority with it.
            if let [next, _] = &*nodes {
                next.perform(2).await.expect("a majority is there");
            }
            let took = begun.elapsed();
            assert!(took < Duration::from_millis(100), "{took:?} with {} left", nodes.len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_log_is_compacted_when_nothing_changes_too() {
        let disk = MemoryDisk::new();
        let builder = Node::builder(Idle, "a").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.disk(disk.clone()).compaction(16, 1 << 20).open().await.expect("the options are good");
        for n in 0..200 {
            assert!(node.perform(n).await.expect("it serves").action.is_none());
        }
        assert_eq!(node.state().index(), Index(0));
        // Compaction runs beside; the clock is simulated, so looking again costs nothing.
        while disk.log_length() > 16 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}
