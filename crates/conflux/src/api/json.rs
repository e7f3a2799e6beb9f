//! A JSON interface to a node, independent of its container type. Used by the CLI, the HTTP server and the bindings.

use std::any::Any;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::holds::{HoldChange, RoomHold};
use conflux_core::ids::{PageCall, PageSeries};
use conflux_core::json_patch::patch_between;
use conflux_core::runtime::{LiveRun, Liveness, Reader, Trace};
use conflux_core::{
    CallError, Caller, Digest, Edition, Failure, Index, NodeName, RoomError, RoomKind, RoomName, RoomPage, RoomScope,
    ViewRun,
};
use futures_core::future::BoxFuture;
use futures_core::stream::BoxStream;
use serde_json::Value;

use crate::api::dry_run::UpgradeTrial;
use crate::api::jobs::JobStart;
use crate::api::pending::{PendingChange, PendingReport};
use crate::api::room_edit::RoomEdit;
use crate::api::upgrade::NewEdition;
use crate::archive::backup::{Backup, BackupReader};
use crate::archive::import::{ExportLines, ImportError, ImportOptions, ImportPlan};
use crate::archive::incident::{Incident, RecordError};
use crate::archive::restore_point::RestorePoint;
use crate::archive::room_export::RoomExport;
use crate::base::activity::Activity;
use crate::base::clock::WallClock;
use crate::base::failures::{FailureId, FailureList, FailureQuery, FunctionType};
use crate::base::function_runs::FunctionList;
use crate::calls::cluster_time::ClusterTime;
use crate::node::clocks::TimeReset;
use crate::node::export::{CompactError, Compacted, TakeError};
use crate::node::files::FileSource;
use crate::node::health::jobs::JobList;
use crate::node::health::metrics::Metrics;
use crate::node::health::status::Status;
use crate::node::keep::BaseRequest;
use crate::node::leader_requests::MemberError;
use crate::node::membership::reconfigure::MemberStatus;
use crate::node::open_views::ViewHolder;
use crate::node::purge::Purge;
use crate::node::read::ReadError;
use crate::node::upgrade::UpgradeError;
use crate::replica::pending::{PendingPart, PendingQuery};
use crate::signals::Board;
use crate::skip_reason::SkipReason;
use crate::tables::{EarlierRun, Reading, RecordedRun, Tables};
use crate::timeline::{DryRun, Timeline};
use std::collections::BTreeMap;

/// Options for a method call through the JSON interface.
#[derive(Clone, Debug, Default)]
pub struct JsonPerform {
    /// Overrides the node's default deadline.
    pub timeout: Option<Duration>,
    /// A request id chosen by the caller.
    pub request_id: Option<String>,
}

/// The outcome of a method call, in JSON.
#[derive(Clone, Debug, PartialEq)]
pub enum JsonOutcome {
    /// The call took effect, or there was nothing to do (`action` is `None`).
    Committed {
        /// The index of the action or, without one, of the state that the method ran on.
        index: Index,
        /// The action. For a mutation, first remove the result with [`take_result`](Self::take_result).
        action: Option<Value>,
    },
    /// The method rejected the call.
    Rejected {
        /// The index of the state that the method ran on.
        index: Index,
        /// The rejection as human-readable text.
        message: String,
        /// The rejection as JSON.
        rejection: Value,
    },
    /// The method or reducer failed. The id is that of [`PerformError::Failed`](crate::PerformError::Failed).
    Failed(Failure, Option<FailureId>),
    /// The call did not take effect and never will.
    NeverProposed(SkipReason),
    /// The call may or may not take effect. Query its outcome by the request id.
    Unknown {
        /// The id for querying the outcome.
        request_id: String,
    },
    /// The call is committed, but this node has not applied it yet. Query its outcome by the request id.
    NotVisible {
        /// The id for querying the outcome.
        request_id: String,
        /// The index at which the call was decided.
        index: Index,
    },
    /// The log has no record of the call. It may be in flight and still take effect, it was never made, or it was
    /// forgotten long ago. Returned only by `outcome`.
    Undecided {
        /// The queried id.
        request_id: String,
    },
    /// The call either took effect or never will, and the cluster no longer knows which. Returned only by `outcome`, or
    /// for a [retry](JsonNode::perform_again) that comes after the cluster may have forgotten its request id.
    Forgotten,
    /// The node is closed.
    Closed {
        /// The id for querying another node. Set if the call had left this node, so that it may still take effect.
        request_id: Option<String>,
    },
    /// The request id was already used for a different call.
    Conflict {
        /// The reused id.
        request_id: String,
    },
}

/// The field in which a committed action carries a [`MutationResult`]. `JsonOutcome` is a released type, and cannot get a
/// field of its own.
pub(super) const RESULT: &str = "$result";

/// The key that wraps an ordinary action's own field of that name, so that it cannot pass for a result.
pub(super) const OWN_FIELD: &str = "own";

/// The value that a mutation has returned.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MutationResult {
    /// The value, or `None` if the mutation has returned nothing.
    pub value: Option<Value>,
}

impl JsonOutcome {
    /// Removes the result of a mutation from the committed action, and returns it. Returns `None` for all other outcomes.
    pub fn take_result(&mut self) -> Option<MutationResult> {
        let JsonOutcome::Committed { action: Some(Value::Object(fields)), .. } = self else { return None };
        let field = fields.get_mut(RESULT)?;
        if let Some(own) = field.get_mut(OWN_FIELD) {
            *field = own.take();
            return None;
        }
        let value = field.as_array_mut()?.pop();
        fields.retain(|name, _| name != RESULT);
        Some(MutationResult { value })
    }
}

/// The leader's decision on a call, in JSON. It is not yet committed, so the outcome may differ.
#[derive(Clone, Debug, PartialEq)]
pub enum JsonPrediction {
    /// The call produces this action.
    Action(Value),
    /// There is nothing to do.
    Nothing,
    /// The method rejected the call.
    Rejected {
        /// The rejection as human-readable text.
        message: String,
        /// The rejection as JSON.
        rejection: Value,
    },
    /// The method or reducer failed.
    Failed(Failure),
}

/// A call that the leader has decided.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonProposal {
    /// The id for querying the outcome.
    pub request_id: String,
    /// The leader's decision, not yet committed.
    pub prediction: JsonPrediction,
}

/// One committed action, in JSON.
#[derive(Clone, Debug, PartialEq)]
pub struct JsonChange {
    /// The index of the action.
    pub index: Index,
    /// The action.
    pub action: Value,
    /// The name of the node on which the method was called.
    pub origin: String,
    /// The leader's wall-clock time, in milliseconds since the Unix epoch.
    pub time_ms: u64,
}

/// An event of `JsonNode::subscribe`. Unlike in `JsonEvent`, the `Reset` variant does not include the state.
#[derive(Clone, Debug, PartialEq)]
pub enum JsonNews {
    /// The next action.
    Change(JsonChange),
    /// Actions up to at least this index are no longer held. Restart from [`JsonNode::state`], and skip the actions
    /// that it includes. The event omits the state, which may be large, so subscribers can share one copy.
    Reset(Index),
}

/// An event for a subscriber, in JSON. Unlike in `JsonNews`, the `Reset` variant includes the state.
#[derive(Clone, Debug, PartialEq)]
pub enum JsonEvent {
    /// The next action.
    Change(JsonChange),
    /// This node no longer holds the actions since the last event. Restart from this state.
    Reset {
        /// The index of the state.
        index: Index,
        /// The committed state.
        state: Value,
    },
}

/// A type-erased state that can be written as JSON, whole or as a patch from an earlier state.
#[doc(hidden)]
pub trait JsonState: Any + Send + Sync {
    /// Appends the JSON of the whole state.
    fn write(&self, text: &mut Vec<u8>);

    /// Returns the JSON patch from an earlier state of the same node, or `None` if the whole state should be sent.
    fn patch_from(&self, earlier: &dyn JsonState) -> Option<Vec<u8>>;
}

impl JsonState for Value {
    fn write(&self, text: &mut Vec<u8>) {
        serde_json::to_writer(text, self).expect("a JSON value can be written to memory");
    }

    fn patch_from(&self, earlier: &dyn JsonState) -> Option<Vec<u8>> {
        patch_between((earlier as &dyn Any).downcast_ref()?, self)
    }
}

/// The party for which a page or a call acts.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Principal {
    /// Sees the state itself, indexes, actions and failures, and may call internal methods.
    Operator,
    /// Sees only views, and may call only public methods.
    User(Caller),
}

impl Principal {
    /// Returns whether the party has full access.
    #[must_use]
    pub fn is_operator(&self) -> bool {
        matches!(self, Principal::Operator)
    }

    /// Returns the user, if the party is one.
    #[must_use]
    pub fn user(&self) -> Option<&Caller> {
        if let Principal::User(caller) = self { Some(caller) } else { None }
    }
}

/// The data with which the cluster keeps the calls from one browser tab in order, and detects their retries.
#[doc(hidden)]
#[derive(Clone, Copy, Debug)]
pub struct PageOrder {
    /// The browser tab and the call's number in it, which together form the request id.
    pub call: PageCall,
    /// The sequence in which `call` is numbered.
    pub series: PageSeries,
    /// The number of the tab's oldest call that still awaits an answer; at least 1.
    pub oldest_open: u64,
    /// The cluster's clock reading from before the call was first sent, used to detect a retry that comes too late.
    pub first_try: ClusterTime,
    /// A nonzero hash of the tab's network address, or 0 for an operator's tab.
    pub source: u64,
}

/// Identifies a committed state: it changes whenever the state or the container's code does. Never send it to a user.
#[doc(hidden)]
pub type StateVersion = (Index, u64);

/// One committed state, on which to run views: the functions that compute what each user may see of it.
#[doc(hidden)]
pub trait JsonViews: Send {
    /// Returns the version of the state.
    fn version(&self) -> StateVersion;

    /// Runs a view. It may block for as long as the container allows.
    fn run(&self, room: Option<&RoomName>, name: &str, caller: &Caller, arguments: &[Value]) -> ViewRun {
        self.run_live((room, None), (Reader::View, name), caller, arguments, Liveness::Once).into()
    }

    /// Like [`run`](Self::run), for any reader, which may stay open. `rooms` has its room, and the other rooms that have been
    /// [read ahead](Self::read_ahead). If those are given, the run is only a trial in case it needs a further one from the disk.
    fn run_live(
        &self,
        rooms: (Option<&RoomName>, Option<&[RoomName]>),
        reader: (Reader, &str),
        caller: &Caller,
        arguments: &[Value],
        liveness: Liveness<'_>,
    ) -> LiveRun;

    /// Like [`run_live`](Self::run_live), for a select that stays open. It also returns the run of the SQL, if there was one.
    /// The trace covers only the select's function.
    fn run_open_select(
        &self,
        rooms: (Option<&RoomName>, Option<&[RoomName]>),
        name: &str,
        caller: &Caller,
        arguments: &[Value],
        _earlier: Option<EarlierRun<'_>>,
    ) -> (LiveRun, Option<Arc<RecordedRun>>) {
        (self.run_live(rooms, (Reader::View, name), caller, arguments, Liveness::Once), None)
    }

    /// Returns whether the run of `reader` that left `trace` would have the same result on this state.
    fn is_current(
        &self,
        rooms: (Option<&RoomName>, &[RoomName]),
        reader: (Reader, &str),
        caller: &Caller,
        trace: &Trace,
    ) -> bool;

    /// Sets the [address](crate::pages::Hello::source) from which the next runs are asked for. A guest's slow select counts
    /// against that address.
    fn set_source(&mut self, source: u64);

    /// Returns whether the container has any select.
    fn has_selects(&self) -> bool {
        false
    }

    /// Returns whether a name is that of a select. It fails unless the state is [that of the tables](JsonUsers::views_of_tables).
    fn is_select(&self, _room: Option<&RoomName>, _name: &str) -> bool {
        false
    }

    /// Returns the type and the reported name of a reader, or `None` if the container declares no such name.
    fn declared_function(
        &self,
        _room: Option<&RoomName>,
        _reader: Reader,
        _name: &str,
    ) -> Option<(FunctionType, String)> {
        None
    }

    /// Returns whether a room exists. The single state of a container without rooms always does, and `None` is no room of any
    /// other container.
    fn contains(&self, room: Option<&RoomName>) -> bool;

    /// Returns the blocking work that reads a room, if using the room would wait for the disk.
    fn read_ahead(&self, _room: &RoomName) -> Option<Box<dyn FnOnce() + Send>> {
        None
    }

    /// Returns whether a view has just failed because its room sleeps and could not be read. The failure may be temporary.
    fn is_unreadable(&self, _room: Option<&RoomName>) -> bool {
        false
    }

    /// Returns the whole state, or that of one room, for an operator.
    fn state(&self, room: Option<&RoomName>) -> Arc<dyn JsonState>;
}

/// Gets the rooms that have changed, or `None` if any part of the state may have, and a function that returns the number
/// of a browser tab's last call that the state includes.
#[doc(hidden)]
pub type OnChanges<'a> = &'a mut dyn FnMut(Option<&[RoomName]>, &dyn Fn(u128) -> Option<u64>);

/// The part of a node that serves browsers, independent of its container type.
#[doc(hidden)]
pub trait JsonUsers: Send + Sync {
    /// Returns why the cluster cannot serve end users now, or `None` if it can. The text is meant for the operator.
    fn obstacle(&self) -> Option<String>;

    /// Queues a method call on behalf of an end user or an operator. With `wants_action` unset, the outcome
    /// omits the action, except for the [result](JsonOutcome::take_result) of a mutation.
    ///
    /// # Errors
    /// Fails if the method does not exist or is internal, or if its room or arguments are invalid. The error is for the
    /// operator: it may name internal methods.
    fn perform_as(
        &self,
        principal: &Principal,
        call: (Option<&RoomName>, &str, Vec<Value>),
        order: Option<PageOrder>,
        wants_action: bool,
    ) -> Result<BoxFuture<'static, JsonOutcome>, CallError>;

    /// Returns the number of an outbox's last decided call, which is 0 if the cluster knows none. Returns `None` if the
    /// cluster's format level has no receipts.
    fn last_of_outbox(&self, key: u128) -> Option<u64>;

    /// Returns whether the cluster's format level has the series of outboxes and imports.
    fn has_all_series(&self) -> bool;

    /// Returns the committed state for computing what users see. While the result is held, applying further actions may
    /// have to copy the state.
    ///
    /// `on_changes` learns what has changed since the version `since`. No action is applied while it runs.
    fn views(&self, since: Option<StateVersion>, on_changes: OnChanges<'_>) -> Box<dyn JsonViews>;

    /// Returns the node's tables.
    fn tables(&self) -> &Arc<Tables>;

    /// Returns the state whose rows the tables have. It can run selects.
    fn views_of_tables(&self, reading: Reading) -> Box<dyn JsonViews>;

    /// Returns the committed state or, for a select, a state of the tables that is at least as new. If the tables do not get
    /// that far in time, the select fails on the result.
    fn views_for(&self, room: Option<&RoomName>, name: &str) -> BoxFuture<'static, Box<dyn JsonViews>>;

    /// Returns whether the container has rooms.
    fn has_rooms(&self) -> bool;

    /// Returns whether a request for a view or a select must name a room.
    fn needs_room(&self, name: &str) -> bool;

    /// Returns whether a leader has confirmed within `time` that this node's state is current, or is behind only because
    /// the node is converting it for an upgrade.
    fn confirms_leader(&self, time: Duration) -> BoxFuture<'static, bool>;

    /// Returns whether a call in `room` would create it now. The future is ready unless it must read the disk.
    fn is_new_room(&self, room: &RoomName) -> BoxFuture<'static, bool>;

    /// Counts a view that was granted to a user, or that no longer is. A user with a granted view is present.
    fn count_view(&self, room: Option<&RoomName>, user: &str, is_granted: bool);

    /// Includes a page in the samples of open views, until it is dropped.
    fn list_page(&self, page: Weak<dyn ViewHolder>);

    /// Returns the version and the digest of the code that the cluster runs. This is cheap.
    fn running_code(&self) -> (u32, Digest);

    /// Returns the names of the views and selects.
    fn view_names(&self) -> Vec<String>;

    /// Sets the function that answers other nodes' [`ask_for_files`](Self::ask_for_files). It must not own the node.
    fn offer_files(&self, source: FileSource);

    /// Sends a request to a member's users' port. Returns `None` if it is refused, and may never return if it is lost.
    fn ask_for_files(&self, member: &NodeName, request: Bytes) -> BoxFuture<'static, Option<Bytes>>;

    /// Returns the node's current signals.
    fn signals(&self) -> &Arc<Board>;

    /// Returns the node's recent events for the devtools.
    fn activity(&self) -> &Activity;

    /// Returns the matching reports of all members.
    fn failures(&self, query: FailureQuery) -> BoxFuture<'static, FailureList>;

    /// Returns the runs of each function on all members.
    fn functions(&self) -> BoxFuture<'static, FunctionList>;

    /// Sets the time limits of the kinds of effects that have none in the node's options.
    fn declare_effect_timeouts(&self, timeouts: BTreeMap<String, Duration>);

    /// Yields after the committed state or the container has changed. Ends when the node is closed.
    fn changes(&self) -> BoxStream<'static, ()>;
}

/// The repairs of an operator: holds, edits, timers, effects and jobs, and the steps that `conflux import` takes in order.
#[doc(hidden)]
pub trait JsonRepairs: Send + Sync {
    /// Returns the cluster's present holds, the oldest first.
    fn holds(&self) -> BoxFuture<'static, Result<Vec<RoomHold>, MemberError>>;

    /// Begins or ends a hold. Returns the holds of that scope from before the change.
    fn change_hold(&self, change: HoldChange) -> BoxFuture<'static, Result<Vec<RoomHold>, MemberError>>;

    /// Returns one part of the list of timers and effects.
    fn pending(&self, query: PendingQuery) -> BoxFuture<'static, Result<PendingPart, MemberError>>;

    /// Cancels or corrects timers and effects.
    fn change_pending(&self, change: PendingChange) -> BoxFuture<'static, Result<PendingReport, MemberError>>;

    /// Returns the leader's jobs, or only the one with this `id`.
    fn jobs(&self, id: Option<String>) -> BoxFuture<'static, Result<JobList, MemberError>>;

    /// Starts a job, and returns its id.
    fn start_job(&self, start: JobStart) -> BoxFuture<'static, Result<String, MemberError>>;

    /// Performs an edit, regardless of its `dry_run`.
    fn edit(&self, edit: RoomEdit) -> BoxFuture<'static, Result<JsonOutcome, MemberError>>;

    /// Returns what an edit would do, and commits nothing.
    fn try_edit(&self, edit: RoomEdit) -> BoxFuture<'static, Result<DryRun, MemberError>>;

    /// Checks the lines of an export, and describes what putting them would change.
    fn plan_import(
        &self,
        options: ImportOptions,
        lines: ExportLines,
    ) -> BoxFuture<'static, Result<ImportPlan, ImportError>>;

    /// Makes the scope of an export equal to its lines, and returns the number of rooms that have changed. The import with the
    /// digest `tested_on` must hold that scope.
    fn put_rooms(
        &self,
        options: ImportOptions,
        tested_on: Digest,
        lines: ExportLines,
    ) -> BoxFuture<'static, Result<u64, ImportError>>;
}

fn own_code() -> UpgradeError {
    UpgradeError::Refused("this node can only run its own code: start the new program".into())
}

/// An object-safe interface to a node, with JSON in place of the container's types.
pub trait JsonNode: Send + Sync {
    /// Returns the node's id.
    fn id(&self) -> &str;

    /// Returns the names of the container's methods.
    fn methods(&self) -> Vec<String>;

    /// Returns the interface for serving end users' browsers, or `None` if this implementation has none.
    #[doc(hidden)]
    fn users(&self) -> Option<&dyn JsonUsers> {
        None
    }

    /// Returns the interface for holding and replacing rooms, or `None` if this implementation has none.
    #[doc(hidden)]
    fn repairs(&self) -> Option<&dyn JsonRepairs> {
        None
    }

    /// Returns the names of all rooms in the committed state, sorted, with its index. Returns `None` if the container has
    /// no rooms, or those that sleep cannot be read. Prefer [`list_rooms`](Self::list_rooms) if there may be many.
    fn rooms(&self) -> Option<(Index, Vec<RoomName>)> {
        None
    }

    /// See [`Node::list_rooms`](crate::Node::list_rooms).
    ///
    /// # Errors
    /// Fails if sleeping rooms cannot be read.
    fn list_rooms(&self, prefix: &str, after: &str, limit: usize) -> Result<Option<RoomPage>, RoomError> {
        Ok(self.rooms().map(|(index, names)| RoomPage::of(index, names, (prefix, after, limit))))
    }

    /// Checks that the states of this handle are complete. The state of all rooms lacks those that sleep, and a sleeping room
    /// that cannot be read appears as `{"unprintable": why}`.
    ///
    /// # Errors
    /// Fails in those two cases.
    fn check_state(&self) -> Result<(), String> {
        Ok(())
    }

    /// Returns the kinds of room. Empty unless the container has rooms of several kinds.
    fn kinds(&self) -> Vec<RoomKind> {
        Vec::new()
    }

    /// Returns this node restricted to one room, or `None` if the container has no rooms.
    ///
    /// The result performs in that room. Its states are that room's, or the initial state if the room does not exist.
    /// Its `log` and `subscribe` omit the actions of other rooms, so indexes have gaps. All else is unchanged.
    fn in_room(&self, room: &RoomName) -> Option<Arc<dyn JsonNode>> {
        let _ = room;
        None
    }

    /// Returns this node with `perform`, `perform_again` and `propose` made on behalf of the user `caller`, or `None` if
    /// this implementation cannot do that.
    fn as_caller(&self, caller: &Caller) -> Option<Arc<dyn JsonNode>> {
        let _ = caller;
        None
    }

    /// Returns this node with `perform` and `perform_again` not ordered with the node's other calls, so that they can wait
    /// for their turn. `address` is a hash of the network address that pays for them. Returns `None` if that would change
    /// nothing.
    #[doc(hidden)]
    fn unordered(&self, _address: Option<u64>) -> Option<Arc<dyn JsonNode>> {
        None
    }

    /// Returns access to past calls and states, or `None` if this implementation has none. See
    /// [`Node::timeline`](crate::Node::timeline).
    fn timeline(&self) -> Option<Timeline> {
        None
    }

    /// Performs a method. The call is queued in this node's call order immediately, before the future is polled.
    ///
    /// # Errors
    /// Fails if the method does not exist or its arguments are invalid.
    fn perform(
        &self,
        method: &str,
        arguments: Vec<Value>,
        options: JsonPerform,
    ) -> Result<BoxFuture<'static, JsonOutcome>, CallError>;

    /// Performs a method that may have been tried before with the same request id. `first_try` is what `time` returned
    /// before the first try. If the cluster may have forgotten the id since, the outcome is
    /// [`Forgotten`](JsonOutcome::Forgotten) and this try has no effect.
    ///
    /// The default implementation ignores `first_try`.
    ///
    /// # Errors
    /// As [`perform`](JsonNode::perform).
    fn perform_again(
        &self,
        method: &str,
        arguments: Vec<Value>,
        options: JsonPerform,
        first_try: ClusterTime,
    ) -> Result<BoxFuture<'static, JsonOutcome>, CallError> {
        let _ = first_try;
        self.perform(method, arguments, options)
    }

    /// Performs a method, and resolves as soon as the leader has decided it. The call is queued when the future is
    /// first polled.
    ///
    /// The future returns the outcome as `Err` if the call ends without a decision from the leader.
    ///
    /// # Errors
    /// Fails if the method does not exist or its arguments are invalid.
    fn propose(
        &self,
        method: &str,
        arguments: Vec<Value>,
        options: JsonPerform,
    ) -> Result<BoxFuture<'static, Result<JsonProposal, JsonOutcome>>, CallError>;

    /// Looks up the outcome of an earlier call by its request id.
    fn outcome(&self, request_id: &str) -> BoxFuture<'static, JsonOutcome>;

    /// Returns the committed state and its index.
    fn state(&self) -> (Index, Value);

    /// Like [`state`](JsonNode::state), but in a form from which JSON patches can be computed. A state that shares its
    /// unchanged parts with earlier ones is not converted to JSON.
    #[doc(hidden)]
    fn comparable_state(&self) -> (Index, Arc<dyn JsonState>) {
        let (index, state) = self.state();
        (index, Arc::new(state))
    }

    /// Returns the committed state with all uncommitted actions in this node's log applied, and the resulting index.
    fn provisional_state(&self) -> (Index, Value);

    /// Returns the cluster's committed state as of some instant after this call.
    fn linearizable_state(&self) -> BoxFuture<'static, Result<(Index, Value), String>>;

    /// Returns the index of the committed state. See [`Node::linearizable_index`](crate::Node::linearizable_index).
    fn linearizable_index(&self) -> BoxFuture<'static, Result<Index, ReadError>>;

    /// Returns the state at `index`, if this node's history still reaches it.
    fn state_at(&self, index: Index) -> Option<Value>;

    /// Returns the digest of the state at `index`, if this node's history still reaches it.
    fn digest_at(&self, index: Index) -> Option<Digest>;

    /// Returns the last `count` committed actions that this node still holds, oldest first.
    fn log(&self, count: usize) -> Vec<JsonChange>;

    /// Streams every action after `last`, or from now on if it is `None`. Ends when the node is closed.
    fn subscribe(&self, last: Option<Index>) -> BoxStream<'static, JsonNews>;

    /// Returns the reading of the cluster's own clock, or `None` if unsupported. See [`Node::time`](crate::Node::time).
    fn time(&self) -> Option<ClusterTime> {
        None
    }

    /// Returns how long the cluster has served, or `None` if unsupported. See [`Node::elapsed`](crate::Node::elapsed).
    fn elapsed(&self) -> Option<Duration> {
        None
    }

    /// Returns the versions of the code that the cluster has run. See [`Node::editions`](crate::Node::editions).
    fn editions(&self) -> Vec<Edition> {
        Vec::new()
    }

    /// Returns the running code, if the cluster replicates it. See [`Node::edition`](crate::Node::edition).
    fn edition(&self) -> Option<Arc<[u8]>> {
        None
    }

    /// Switches the cluster to other container code. See [`Node::upgrade`](crate::Node::upgrade).
    fn upgrade(&self, edition: NewEdition) -> BoxFuture<'static, Result<Edition, UpgradeError>> {
        drop(edition);
        Box::pin(std::future::ready(Err(own_code())))
    }

    /// Returns how to undo a conversion. See [`Node::restore_point`](crate::Node::restore_point).
    fn restore_point(&self, _edition: &Edition) -> Option<RestorePoint> {
        None
    }

    /// Reports what an upgrade would change. See [`Node::try_upgrade`](crate::Node::try_upgrade).
    fn try_upgrade(&self, edition: NewEdition) -> BoxFuture<'static, Result<UpgradeTrial, UpgradeError>> {
        drop(edition);
        Box::pin(std::future::ready(Err(own_code())))
    }

    /// Checks that this node can serve calls: a leader with a majority must answer within `time`. The error gives the
    /// reason otherwise.
    ///
    /// The default implementation always succeeds.
    fn serves(&self, time: Duration) -> BoxFuture<'static, Result<(), String>> {
        let _ = time;
        Box::pin(async { Ok(()) })
    }

    /// Returns the committed state for immediate serialization, with uncommitted actions applied if `is_provisional`.
    /// While the result is held, applying further actions may have to copy the state.
    #[doc(hidden)]
    fn writable_state(&self, is_provisional: bool) -> (Index, Arc<dyn JsonState>) {
        let (index, state) = if is_provisional { self.provisional_state() } else { self.state() };
        (index, Arc::new(state))
    }

    /// Switches the cluster to this release's disk and message formats. See
    /// [`Node::raise_format_level`](crate::Node::raise_format_level).
    fn raise_format_level(&self) -> BoxFuture<'static, Result<(), UpgradeError>> {
        Box::pin(std::future::ready(Err(UpgradeError::Refused("this node has no format level".into()))))
    }

    /// See [`Node::purge`](crate::Node::purge). The default implementation refuses.
    fn purge(&self) -> BoxFuture<'static, Result<Purge, MemberError>> {
        Box::pin(std::future::ready(Err(MemberError::Refused("this node cannot purge".into()))))
    }

    /// See [`Node::agreed_time_ms`](crate::Node::agreed_time_ms). The default implementation reads the system's clock.
    fn agreed_time_ms(&self) -> u64 {
        WallClock::system().now_ms()
    }

    /// See [`Node::reset_time`](crate::Node::reset_time). The default implementation refuses.
    fn reset_time(&self) -> BoxFuture<'static, Result<TimeReset, MemberError>> {
        Box::pin(std::future::ready(Err(MemberError::Refused("this node cannot set the time back".into()))))
    }

    /// See [`Node::take_base`](crate::Node::take_base). The default implementation refuses.
    fn take_base(&self, request: BaseRequest) -> BoxFuture<'static, Result<(), MemberError>> {
        let _ = request;
        Box::pin(std::future::ready(Err(MemberError::Refused("this node has no continuous backup".into()))))
    }

    /// Returns the node's status.
    fn status(&self) -> Status;

    /// Streams the current status, then each change. Ends when the node is closed.
    fn watch_status(&self) -> BoxStream<'static, Status>;

    /// Returns the node's metrics. See [`Node::metrics`](crate::Node::metrics).
    fn metrics(&self) -> Metrics;

    /// Takes a backup of everything that is committed. See [`Node::backup`](crate::Node::backup).
    fn backup(&self) -> BoxFuture<'static, Result<Backup, TakeError>>;

    /// Like [`backup`](Self::backup), but see [`Node::backup_reader`](crate::Node::backup_reader).
    fn backup_reader(&self) -> BoxFuture<'static, Result<BackupReader, TakeError>> {
        let backup = self.backup();
        Box::pin(async move { backup.await.map(BackupReader::from) })
    }

    /// See [`Node::backup_of_undamaged`](crate::Node::backup_of_undamaged).
    fn backup_of_undamaged(&self) -> BoxFuture<'static, Result<BackupReader, TakeError>> {
        self.backup_reader()
    }

    /// See [`Node::export_rooms`](crate::Node::export_rooms). The default implementation fails.
    fn export_rooms(&self, scope: RoomScope) -> BoxFuture<'static, Result<RoomExport, TakeError>> {
        drop(scope);
        Box::pin(std::future::ready(Err(TakeError::Save("this node cannot export rooms".into()))))
    }

    /// Takes a snapshot now: see [`Node::compact`](crate::Node::compact).
    fn compact(&self) -> BoxFuture<'static, Result<Compacted, CompactError>>;

    /// Captures this node's snapshot, log and status for replay. See [`Node::incident`](crate::Node::incident).
    fn incident(&self) -> BoxFuture<'static, Result<Incident, RecordError>>;

    /// Returns the members of the cluster. See [`Node::members`](crate::Node::members).
    fn members(&self) -> Vec<MemberStatus>;

    /// Makes the named node a voter. See [`Node::add_member`](crate::Node::add_member).
    fn add_member(&self, name: &str) -> BoxFuture<'static, Result<(), MemberError>>;

    /// Makes a voter a learner. See [`Node::demote_member`](crate::Node::demote_member).
    fn demote_member(&self, name: &str) -> BoxFuture<'static, Result<(), MemberError>>;

    /// Removes a node permanently. See [`Node::remove_member`](crate::Node::remove_member).
    fn remove_member(&self, name: &str) -> BoxFuture<'static, Result<(), MemberError>>;

    /// Transfers leadership to another voter. See [`Node::transfer_leadership`](crate::Node::transfer_leadership).
    fn transfer_leadership(&self, to: Option<&str>) -> BoxFuture<'static, Result<NodeName, MemberError>>;

    /// Closes the node.
    fn close(&self) -> BoxFuture<'static, Result<(), String>>;
}
