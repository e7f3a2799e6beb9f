//! The node that an application embeds.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::runtime::{Liveness, Reader};
use conflux_core::sleep::AllRooms;
use conflux_core::{
    CallSource, Caller, Committed, Container, Digest, Found, Index, NodeName, Outcome, Payload, RequestId, RoomError,
    RoomName, RoomPage, RoomScope, RosterChange, ViewError,
};
use futures_util::future::BoxFuture;
use serde_json::Value;

use crate::api::perform::Perform;
use crate::api::snapshot::{Snapshot, StateWatch};
use crate::api::thread_handle::ThreadHandles;
use crate::archive::backup::{Backup, BackupReader};
use crate::archive::incident::{Incident, RecordError};
use crate::archive::restore_point::RestorePoint;
use crate::archive::room_export::RoomExport;
use crate::base::test_clock::{Idle, Settled};
use crate::calls::cluster_time::ClusterTime;
use crate::calls::failure_id::{failure_id, of_request_id};
use crate::calls::outcome::{Performed, answer};
use crate::node::clocks::TimeReset;
use crate::node::core::Core;
use crate::node::export::{CompactError, Compacted, TakeError};
use crate::node::health::metrics::Metrics;
use crate::node::health::status::{Status, StatusWatch};
use crate::node::instance::Instance;
use crate::node::keep::BaseRequest;
use crate::node::leader_requests::MemberError;
use crate::node::membership::reconfigure::MemberStatus;
use crate::node::purge::Purge;
use crate::node::read::ReadError;
use crate::node::restore_point;
use crate::replica::local::Local;
use crate::replica::subscription::{Actions, Event, Guard, Subscription};
use crate::replica::viewing::Viewing;
use crate::signals::Publisher;
use crate::timeline::Timeline;

/// One replica of a container, in this process.
///
/// Cloning is cheap. Dropping the last clone closes the node.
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
    handle: Arc<NodeOwner<C>>,
    /// The room to which [`JsonNode::in_room`](crate::JsonNode::in_room) has restricted the JSON interface.
    pub(super) room: Option<RoomName>,
    /// The user for whom the JSON interface performs: see [`JsonNode::as_caller`](crate::JsonNode::as_caller).
    pub(super) caller: Option<Caller>,
    /// The source of the JSON interface's calls. Unless it is the node, later calls may pass them.
    pub(super) source: CallSource,
}

impl<C: Container> Clone for Node<C> {
    fn clone(&self) -> Self {
        Node { handle: self.handle.clone(), room: self.room.clone(), caller: self.caller.clone(), ..*self }
    }
}

/// Closes the node when the last clone is dropped. The node's own tasks hold the core, not this handle.
struct NodeOwner<C: Container> {
    instance: Instance<C>,
    handles: ThreadHandles<C>,
    runtime: tokio::runtime::Handle,
}

impl<C: Container> Drop for NodeOwner<C> {
    fn drop(&mut self) {
        let core = self.instance.core.clone();
        core.stop_listening();
        // Boxed like all tasks: see `process::spawn`.
        let shutdown: BoxFuture<'static, ()> = Box::pin(async move { core.shutdown().await });
        self.runtime.spawn(shutdown);
    }
}

/// The result of looking up an earlier call by its request id.
pub enum PastOutcome<C: Container> {
    /// The call is in the committed log, with this outcome.
    Decided(Performed<C>),
    /// The log has no record of the call. It may be in flight and still take effect, it was never made, or it was
    /// forgotten long ago. A caller-chosen id gets this result after its retention time. A generated id gets it once
    /// its session (a node's numbered sequence of calls) and 4,096 more have expired.
    Undecided,
    /// The cluster has discarded its record of the call. The call either took effect or never will, and the cluster no
    /// longer knows which.
    Forgotten,
}

// Not derived, because the container need not implement `Debug`.
impl<C: Container> fmt::Debug for PastOutcome<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PastOutcome::Decided(performed) => f.debug_tuple("Decided").field(performed).finish(),
            PastOutcome::Undecided => f.write_str("Undecided"),
            PastOutcome::Forgotten => f.write_str("Forgotten"),
        }
    }
}

pub(super) fn parsed_view(json: &str) -> Result<Value, ViewError> {
    conflux_core::plain_json::from_str(json)
        .map_err(|error| ViewError::failed(format!("the view cannot be read: {error}")))
}

impl<C: Container> Node<C> {
    pub(crate) fn of(instance: Instance<C>) -> Node<C> {
        let handles = ThreadHandles::new(&instance);
        let handle = Arc::new(NodeOwner { instance, handles, runtime: tokio::runtime::Handle::current() });
        let node = Node { handle, room: None, caller: None, source: CallSource::Node };
        node.examine_deploys();
        node
    }

    /// Returns a function that gives this node without keeping it open.
    pub(super) fn downgrade(&self) -> impl Fn() -> Option<Node<C>> + use<C> {
        let weak = Arc::downgrade(&self.handle);
        move || weak.upgrade().map(|handle| Node { handle, room: None, caller: None, source: CallSource::Node })
    }

    pub(crate) fn core(&self) -> &Arc<Core> {
        &self.handle.instance.core
    }

    #[cfg(test)]
    pub(crate) fn instance(&self) -> &Instance<C> {
        &self.handle.instance
    }

    pub(crate) fn local(&self) -> &Arc<Local<C>> {
        &self.handle.instance.local
    }

    /// Returns a future that performs a method. Nothing happens until the future is polled or started.
    pub fn perform(&self, method: C::Method) -> Perform<C> {
        Perform::new(self.handle.handles.here(), method)
    }

    /// Computes what the user `caller` may see of this node's committed state, by running the container's
    /// [view](Container::users) called `name`.
    ///
    /// # Errors
    /// Fails if the view rejects, fails or does not exist.
    pub fn view(&self, name: &str, caller: &Caller, arguments: &[Value]) -> Result<Value, ViewError> {
        self.view_in(None, name, caller, arguments)
    }

    /// Like [`view`](Self::view), for a view of one [room](crate::Rooms).
    ///
    /// # Errors
    /// Also fails if the container has rooms and `room` is `None`, or the other way round.
    pub fn view_in(
        &self,
        room: Option<&RoomName>,
        name: &str,
        caller: &Caller,
        arguments: &[Value],
    ) -> Result<Value, ViewError> {
        let rooms = Viewing::new(self.all_rooms());
        let users = rooms.all.container.users();
        let run = |state: &_| users.run_live(room, (Reader::View, name), state, caller, arguments, Liveness::Once);
        parsed_view(&rooms.run((room, None), run).value?.into_json())
    }

    /// Looks up the outcome of a call by its request id. The call may have been made on any node.
    ///
    /// A caller-chosen id refers to the first call that was decided with it. A caller that reused the id and got
    /// [`Conflict`](crate::PerformError::Conflict) also gets that first call's outcome.
    ///
    /// # Errors
    /// Fails if no leader answers before the default deadline, because this node may then be out of date.
    pub async fn outcome(&self, id: &RequestId) -> Result<PastOutcome<C>, ReadError> {
        if let RequestId::Call(session, number) = id
            && let Some(outcome) = self.handle.instance.calls.late(session, *number)
        {
            return Ok(PastOutcome::Decided(answer(outcome, || id.clone(), || failure_id(session, *number, None))));
        }
        self.core().reader.read_barrier(self.deadline()).await?;
        let store = self.handle.instance.local.store();
        let found: Found<C> = match id {
            RequestId::Call(session, number) => store.sessions().find(session, *number),
            RequestId::Chosen(text) => store.sessions().find_chosen(text).map_or(Found::Undecided, Found::Decided),
        };
        let id_of_failure = || match id {
            RequestId::Call(session, number) => failure_id(session, *number, None),
            RequestId::Chosen(text) => of_request_id(&store.sessions().stored_chosen(text)),
        };
        Ok(match found {
            Found::Decided(outcome) if outcome.is_forgotten() => PastOutcome::Forgotten,
            Found::Decided(outcome) => PastOutcome::Decided(answer(outcome, || id.clone(), id_of_failure)),
            Found::Undecided => PastOutcome::Undecided,
            Found::Forgotten => PastOutcome::Forgotten,
        })
    }

    /// Returns whether the call with this request id has failed, or `None` if this node remembers no such call.
    pub(super) fn remembers_failure(&self, id: &str) -> Option<bool> {
        let outcome = self.handle.instance.local.store().sessions().find_chosen(id)?;
        Some(matches!(outcome, Outcome::Failed { .. }) && !outcome.is_forgotten())
    }

    /// Returns the committed state on this node. Later calls never return an older state. It lacks the rooms that sleep: see
    /// [`state_with`](Self::state_with).
    #[must_use]
    pub fn state(&self) -> Snapshot<C::State> {
        let store = self.handle.instance.local.store();
        Snapshot::new(store.state().clone(), store.index())
    }

    /// Returns a committed state that has `room` if the room exists. For a sleeping room, it reads the disk and returns a
    /// state with only that room.
    ///
    /// # Errors
    /// Fails if the room sleeps and cannot be read.
    pub fn state_with(&self, room: &RoomName) -> Result<Snapshot<C::State>, RoomError> {
        let all = self.all_rooms();
        Ok(Snapshot::new(all.state_with(Some(room))?, all.index))
    }

    /// Returns the first `limit` names of rooms that start with `prefix` and follow `after`, including those that sleep.
    /// Returns `None` if the container has no rooms. It may read the disk.
    ///
    /// # Errors
    /// Fails if sleeping rooms cannot be read.
    pub fn list_rooms(&self, prefix: &str, after: &str, limit: usize) -> Result<Option<RoomPage>, RoomError> {
        self.all_rooms().list(prefix, after, limit)
    }

    /// Returns the committed state together with the rooms that sleep.
    #[doc(hidden)]
    #[must_use]
    pub fn all_rooms(&self) -> AllRooms<C> {
        self.local().store().all_rooms()
    }

    /// Like [`all_rooms`](Self::all_rooms), for the provisional state.
    #[doc(hidden)]
    #[must_use]
    pub fn provisional_rooms(&self) -> AllRooms<C> {
        self.local().ahead(&self.core().node.engine.uncommitted()).all_rooms()
    }

    /// Returns the committed state with all uncommitted actions in this node's log applied, including those of earlier
    /// leaders. These actions may never be committed.
    #[must_use]
    pub fn provisional_state(&self) -> Snapshot<C::State> {
        let AllRooms { state, index, .. } = self.provisional_rooms();
        Snapshot::new(state, index)
    }

    /// Returns the committed state, at least as new as any state or outcome that any node reported before this call.
    ///
    /// # Errors
    /// Fails if no leader answers before the default deadline.
    pub async fn linearizable_state(&self) -> Result<Snapshot<C::State>, ReadError> {
        self.core().reader.read_barrier(self.deadline()).await?;
        Ok(self.state())
    }

    /// Returns the index of this node's committed state, once that includes everything that any node reported before
    /// this call. No node had reached a higher index when this was called.
    ///
    /// # Errors
    /// Fails if no leader answers before the default deadline.
    pub async fn linearizable_index(&self) -> Result<Index, ReadError> {
        self.core().reader.read_barrier(self.deadline()).await?;
        Ok(self.handle.instance.local.store().index())
    }

    /// Returns a copy of the state, its index and the records that detect duplicate calls. It is at least as new as
    /// anything that any node reported before this call.
    ///
    /// # Errors
    /// Fails if no leader answers before the default deadline, or the state cannot be serialized.
    pub async fn backup(&self) -> Result<Backup, TakeError> {
        let reader = self.backup_reader().await?;
        let backup = crate::base::process::off_task(move || reader.into_backup()).await;
        backup.map_err(|error| TakeError::Save(error.to_string()))?.map_err(|error| TakeError::Save(error.to_string()))
    }

    /// Like [`backup`](Self::backup), but returns a reader of the encoded backup. Sleeping rooms are read from the disk as it
    /// proceeds, so they need not fit into memory.
    ///
    /// # Errors
    /// As [`backup`](Self::backup).
    pub async fn backup_reader(&self) -> Result<BackupReader, TakeError> {
        self.core().back_up(false).await
    }

    /// Like [`backup_reader`](Self::backup_reader), but leaves out the sleeping rooms that cannot be read because their
    /// file is damaged. The node's log names them.
    ///
    /// # Errors
    /// As [`backup`](Self::backup).
    pub async fn backup_of_undamaged(&self) -> Result<BackupReader, TakeError> {
        self.core().back_up(true).await
    }

    /// Takes a snapshot of everything that this node has applied so far, and trims its log. Nodes do this automatically
    /// when the log exceeds its limits: see [`compaction`](crate::NodeBuilder::compaction). From then on, this node
    /// sends a new member its snapshot instead of the log.
    ///
    /// # Errors
    /// Fails if the node is closed or has stopped.
    pub async fn compact(&self) -> Result<Compacted, CompactError> {
        self.core().compact_now().await
    }

    /// Returns the rooms of `scope` at one index, which includes every call that has ended on any node.
    ///
    /// # Errors
    /// Fails if no leader confirms the index, if the container has no rooms, or if the sleeping rooms cannot be listed.
    pub async fn export_rooms(&self, scope: RoomScope) -> Result<RoomExport, TakeError> {
        self.linearizable_index().await.map_err(TakeError::Read)?;
        let store = self.local().store().clone();
        let cluster = self.core().node.cluster();
        let listed = crate::base::process::off_task(move || RoomExport::new(&store, cluster, &scope)).await;
        listed.map_err(|error| TakeError::Save(error.to_string()))?.map_err(|error| TakeError::Save(error.0))
    }

    /// Returns how to restore the state that the upgrade to `edition` has converted. Returns `None` if that upgrade has
    /// converted nothing, if it is not the last one that this node has requested since its start, or if its copy was erased.
    #[must_use]
    pub fn restore_point(&self, edition: &conflux_core::Edition) -> Option<RestorePoint> {
        restore_point::of_edition(&self.core().node, edition)
    }

    /// Makes every member forget what is not in the present state: the log, older snapshots, the outcomes of calls, the
    /// history and the audit. Request ids are still recognized, but a retry then ends as unknown.
    ///
    /// It waits for the members that answer. The others purge when they return. Backups and incidents stay as they are,
    /// except for the copies of [restore points](Self::restore_point).
    ///
    /// # Errors
    /// Fails if no leader commits the purge in time, or the cluster's format level is below 3.
    pub async fn purge(&self) -> Result<Purge, MemberError> {
        self.core().purges.purge().await
    }

    /// Makes the leader upload the whole state to the [continuous backup](crate::keep), and waits until it has read that base back.
    ///
    /// # Errors
    /// Fails if this node or the leader has no continuous backup, if the bucket fails, or if no leader answers in time.
    pub async fn take_base(&self, request: BaseRequest) -> Result<(), MemberError> {
        self.core().take_base(request).await
    }

    /// Returns a new sender of signals, for values that do not come from a user.
    #[must_use]
    pub fn publisher(&self) -> Publisher {
        Publisher::new(self.core().node.signals.clone(), None)
    }

    /// Moves a [test's clock](crate::NodeBuilder::test_clock), and waits until the node has done what is due. Returns
    /// `None` without such a clock.
    #[doc(hidden)]
    pub async fn advance_clock(&self, by_ms: u64) -> Option<Settled> {
        let node = &self.core().node;
        let idle = node.options.test_clock.as_ref()?.advance(by_ms);
        node.wake.notify_one();
        let Idle { running_effects, next } = idle.await.ok()?;
        let rooms = self.list_rooms("", "", u32::MAX as usize).ok().flatten();
        let container = self.container();
        let state = self.state();
        let of_all = || container.rooms().map_or(Ok(()), |rooms| rooms.invariant_of_all(&state));
        let violation = conflux_core::container::holds(&*container, &state).and_then(|()| of_all()).err();
        Some(Settled {
            running_effects,
            next_ms: next.map(|next| next.as_secs_f64() * 1000.0),
            rooms: rooms.map(|page| page.rooms.iter().map(ToString::to_string).collect()),
            violation,
            failure: self.core().failing_own_call(),
            thrown: self.core().take_unheard_error(),
            jobs: self.core().settled_jobs(),
        })
    }

    /// Records everything that this node holds: its last snapshot, its log and its status. Contacts no other node, and
    /// also works after the node has stopped.
    ///
    /// # Errors
    /// Fails if the snapshot cannot be read.
    pub async fn incident(&self) -> Result<Incident, RecordError> {
        self.core().record_incident().await
    }

    /// Returns the cluster's own clock, as of this node's committed state. A caller that reads it before the first try
    /// of a call can safely retry at any later time: see [`Perform::first_tried`].
    #[must_use]
    pub fn time(&self) -> ClusterTime {
        self.core().node.cluster_time()
    }

    /// Returns the time on which a majority of the voters agrees, in milliseconds since 1970. It is this machine's clock,
    /// unless that differs from theirs by more than two seconds.
    #[must_use]
    pub fn agreed_time_ms(&self) -> u64 {
        self.core().node.clock.now_ms()
    }

    /// Sets the cluster's [time](conflux_core::Context::time_ms) back to the [agreed time](Self::agreed_time_ms), after a
    /// majority of wrong clocks has moved it ahead. Timers keep their dates.
    ///
    /// # Errors
    /// Fails if no majority of the voters agrees on the time, if the format level is below 7, or if no leader answers in time.
    pub async fn reset_time(&self) -> Result<TimeReset, MemberError> {
        self.core().clocks.reset_time().await
    }

    /// Returns how long the cluster has served: approximately the [`Context::elapsed`](conflux_core::Context::elapsed)
    /// of a method performed now. Readers can compare it with times in the state, such as the end of a lease.
    ///
    /// It advances while the cluster is idle, pauses while this node has no leader, and never decreases while the node
    /// is open.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.core().node.published.clock().read(tokio::time::Instant::now())
    }

    /// Streams the committed state, now and after changes, until the node is closed. Unlike a
    /// [subscription](Self::subscribe), it does not run the reducer again.
    #[must_use]
    pub fn watch_state(&self) -> StateWatch<C> {
        StateWatch::new(self.handle.instance.local.clone())
    }

    /// Subscribes to every action committed from now on.
    #[must_use]
    pub fn subscribe(&self) -> Subscription<C> {
        Subscription::from_now(self.handle.instance.local.clone())
    }

    /// Subscribes to every action after `last`. The subscription waits if this node has not reached `last`. If those
    /// actions are no longer held, the first event is an `Event::Reset` with the current state.
    #[must_use]
    pub fn subscribe_from(&self, last: Index) -> Subscription<C> {
        Subscription::from(self.handle.instance.local.clone(), last)
    }

    /// Calls `callback` with every event from now on, until the guard is dropped or the node closed.
    pub fn on_event(&self, callback: impl FnMut(Event<C>) + Send + 'static) -> Guard {
        Guard::new(self.subscribe(), callback)
    }

    /// Checks that this node can serve calls now.
    ///
    /// # Errors
    /// Fails, with the reason, unless a leader with a majority answers within `time`.
    pub async fn serves(&self, time: Duration) -> Result<(), ReadError> {
        self.core().reader.read_barrier(time).await
    }

    /// Returns the node's status.
    #[must_use]
    pub fn status(&self) -> Status {
        self.core().status()
    }

    /// Streams the current status, then each change, until the node is closed.
    #[must_use]
    pub fn watch_status(&self) -> StatusWatch {
        self.core().watch_status()
    }

    /// Returns the node's metrics, accumulated since it was opened.
    #[must_use]
    pub fn metrics(&self) -> Metrics {
        self.core().metrics()
    }

    /// Returns the cluster's members sorted by name, including nodes that were added as voters but have not joined yet.
    /// Replication progress is available only on the leader.
    #[must_use]
    pub fn members(&self) -> Vec<MemberStatus> {
        self.core().membership.members()
    }

    /// Makes the node called `name` a voter once it has joined and caught up, and waits for that until the default
    /// deadline. Nodes join as learners automatically.
    ///
    /// # Errors
    /// Fails if the leader refuses, there is no leader, or the node has not joined or caught up in time. In the last
    /// case, it still becomes a voter later.
    pub async fn add_member(&self, name: &str) -> Result<(), MemberError> {
        self.change_members(RosterChange::Seat(name.into())).await
    }

    /// Makes a voter a learner. A leader transfers leadership first.
    ///
    /// # Errors
    /// As [`add_member`](Self::add_member). Also fails if no voter would remain, or too many of the rest are
    /// unreachable.
    pub async fn demote_member(&self, name: &str) -> Result<(), MemberError> {
        self.change_members(RosterChange::Unseat(name.into())).await
    }

    /// Removes a node permanently. The node reports its removal and stops. It can rejoin only with an empty disk, as a
    /// new member. A leader transfers leadership first.
    ///
    /// # Errors
    /// As [`demote_member`](Self::demote_member).
    pub async fn remove_member(&self, name: &str) -> Result<(), MemberError> {
        self.change_members(RosterChange::Remove { name: name.into(), incarnations: BTreeSet::new() }).await
    }

    async fn change_members(&self, change: RosterChange) -> Result<(), MemberError> {
        self.core().membership.change_members(change, self.deadline()).await
    }

    /// Transfers leadership to the named voter, or to any voter that has caught up. Returns the new leader's name.
    ///
    /// # Errors
    /// Fails if that node cannot lead now, or no other node leads before the default deadline.
    pub async fn transfer_leadership(&self, to: Option<&str>) -> Result<NodeName, MemberError> {
        self.core().membership.hand_over(to.map(NodeName::from), self.deadline()).await
    }

    /// Returns the actions after `last`, or from now on if it is `None`.
    pub(crate) fn actions(&self, last: Option<Index>) -> Actions<C> {
        let local = self.handle.instance.local.clone();
        match last {
            Some(last) => Actions::from(local, last),
            None => Actions::from_now(local).0,
        }
    }

    /// Returns access to past calls and states as JSON, including those [on disk](crate::NodeBuilder::keep_history).
    #[must_use]
    pub fn timeline(&self) -> Timeline {
        Timeline::new(self.core().clone(), self.local().clone())
    }

    /// Returns the state at `index`, if this node's history in memory still reaches it.
    #[must_use]
    pub fn state_at(&self, index: Index) -> Option<Snapshot<C::State>> {
        // Only a past state has to be rebuilt, by replaying actions on an earlier one.
        let present = self.state();
        if present.index() == index {
            return Some(present);
        }
        self.handle.instance.local.state_at(index).map(|past| Snapshot::new(past.state, index))
    }

    /// Returns the last `count` committed actions that this node still holds, oldest first.
    #[must_use]
    pub fn log(&self, count: usize) -> Vec<Committed<C>> {
        self.handle.instance.local.history(|history| history.tail(count).collect())
    }

    /// Returns the digest (a hash) of the state at `index`, or `None` if it is unavailable, for example because this
    /// node no longer holds that state. Nodes with equal states return equal digests.
    #[must_use]
    pub fn digest_at(&self, index: Index) -> Option<Digest> {
        self.state_at(index)?.digest().ok()
    }

    /// Returns the container: the application's methods and reducer.
    #[must_use]
    pub fn container(&self) -> Arc<C> {
        self.handle.instance.local.store().container().clone()
    }

    /// Returns the node's id.
    #[must_use]
    pub fn id(&self) -> &NodeName {
        &self.core().node.me().name
    }

    /// Returns how long a call without a timeout of its own waits for its outcome.
    #[must_use]
    pub fn deadline(&self) -> Duration {
        self.core().node.options.deadline
    }

    /// Waits until the node stops by itself, and returns the reason. Closing the node does not resolve this future.
    ///
    /// A stopped node performs nothing and returns a stale state. A program that keeps running would mislead its
    /// clients, so it should exit and be restarted.
    ///
    /// ```
    /// # use conflux::{Container, Node};
    /// # async fn f<C: Container>(node: Node<C>, serve: impl Future<Output = ()>) -> Result<(), String> {
    /// // An error out of `main` is exit status 1.
    /// tokio::select! { biased; why = node.stopped() => Err(why), () = serve => Ok(()) }
    /// # }
    /// ```
    pub async fn stopped(&self) -> String {
        self.core().node.stopped_by_itself().await
    }

    /// Closes the node. A leader first transfers leadership, if another node can lead. The node then refuses new calls,
    /// ends subscriptions, stops Raft and leaves the channel. Further calls to `close`, from any clone, wait for the
    /// same shutdown.
    ///
    /// Dropping the last clone also closes the node, but does not transfer leadership. The other nodes are then without
    /// a leader for an election timeout.
    pub async fn close(&self) {
        self.core().shutdown().await;
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use conflux_core::{Context, Never};

    use super::*;
    use crate::channel::MemoryChannel;
    use crate::disk::MemoryDisk;

    /// A container whose method never returns an action.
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
    async fn a_closing_leader_hands_over_leadership() {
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
            // Only two remaining nodes still form a majority.
            if let [next, _] = &*nodes {
                next.perform(2).await.expect("a majority is there");
            }
            let took = begun.elapsed();
            assert!(took < Duration::from_millis(100), "{took:?} with {} left", nodes.len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_log_is_compacted_even_without_state_changes() {
        let disk = MemoryDisk::new();
        let builder = Node::builder(Idle, "a").cluster_size(1).channel(MemoryChannel::new());
        let node = builder.disk(disk.clone()).compaction(16, 1 << 20).open().await.expect("the options are good");
        for n in 0..200 {
            assert!(node.perform(n).await.expect("it serves").action.is_none());
        }
        assert_eq!(node.state().index(), Index(0));
        // Compaction runs in the background. Polling is free, because the clock is simulated.
        while disk.log_length() > 16 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}
