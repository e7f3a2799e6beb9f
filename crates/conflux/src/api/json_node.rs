//! The implementation of `JsonNode` for `Node`.

use std::any::Any;
use std::fmt::{Debug, Display};
use std::sync::Arc;
use std::time::Duration;

use conflux_core::json_patch::patch_between_texts;
use conflux_core::sleep::{AllRooms, Transition};
use conflux_core::{
    CallError, CallSource, Caller, Committed, Container, Digest, Edition, Index, NodeName, Payload, RequestId,
    RoomError, RoomName, RoomPage, RoomScope, UserCall, parts,
};
use futures_core::future::BoxFuture;
use futures_core::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use serde_json::Value;

use crate::api::dry_run::UpgradeTrial;
use crate::api::json::{
    JsonChange, JsonNews, JsonNode, JsonOutcome, JsonPerform, JsonPrediction, JsonProposal, JsonRepairs, JsonState,
    JsonUsers,
};
use crate::api::json::{OWN_FIELD, RESULT};
use crate::api::node::{Node, PastOutcome};
use crate::api::perform::Perform;
use crate::api::upgrade::NewEdition;
use crate::archive::backup::{Backup, BackupReader};
use crate::archive::incident::{Incident, RecordError};
use crate::archive::restore_point::RestorePoint;
use crate::archive::room_export::RoomExport;
use crate::base::json::{json, write_json};
use crate::calls::call_queue::Sender;
use crate::calls::cluster_time::ClusterTime;
use crate::calls::held::Group;
use crate::calls::outcome::{CallAnswer, Done, NotRun, PerformError, Performed, Prediction};
use crate::node::clocks::TimeReset;
use crate::node::export::{CompactError, Compacted, TakeError};
use crate::node::health::metrics::Metrics;
use crate::node::health::status::Status;
use crate::node::keep::BaseRequest;
use crate::node::leader_requests::MemberError;
use crate::node::membership::reconfigure::MemberStatus;
use crate::node::purge::Purge;
use crate::node::read::ReadError;
use crate::node::upgrade::UpgradeError;
use crate::replica::rooms::{changes_room, method_in, room_text, rooms_sleep};
use crate::replica::subscription::Next;
use crate::skip_reason::SkipReason;
use crate::timeline::Timeline;
use crate::timeline::sleepers::room_at;

/// An action or rejection that JSON cannot represent becomes `{"unprintable": why}`.
impl<A: Payload, R: Payload + Debug + Display> From<Result<Done<A>, PerformError<R>>> for JsonOutcome {
    fn from(performed: Result<Done<A>, PerformError<R>>) -> JsonOutcome {
        match performed {
            Ok(Done { index, action }) => JsonOutcome::Committed { index, action: action.as_deref().map(action_json) },
            Err(PerformError::Rejected { rejection, index }) => {
                JsonOutcome::Rejected { index, message: rejection.to_string(), rejection: json(&*rejection) }
            }
            Err(PerformError::Failed { failure, id, .. }) => {
                JsonOutcome::Failed(conflux_core::reason::shown(&failure), id)
            }
            Err(PerformError::NeverProposed { reason }) => JsonOutcome::NeverProposed(SkipReason::Other(reason)),
            Err(PerformError::Unknown { request_id }) => JsonOutcome::Unknown { request_id: request_id.to_string() },
            Err(PerformError::NotVisible { request_id, index }) => {
                JsonOutcome::NotVisible { request_id: request_id.to_string(), index }
            }
            Err(PerformError::Conflict { request_id }) => JsonOutcome::Conflict { request_id: request_id.to_string() },
            Err(PerformError::Closed { request_id }) => {
                JsonOutcome::Closed { request_id: request_id.map(|id| id.to_string()) }
            }
        }
    }
}

/// Returns the JSON of a committed action. That of a mutation also has the field for [`JsonOutcome::take_result`].
fn action_json<A: Payload>(action: &A) -> Value {
    let mut shown = json(action);
    let Some(fields) = shown.as_object_mut() else { return shown };
    if let Some(result) = action.mutation_result() {
        fields.insert(RESULT.into(), result_field(result));
    } else if let Some(own) = fields.get_mut(RESULT) {
        *own = serde_json::json!({ OWN_FIELD: own.take() });
    }
    shown
}

/// Returns the JSON of a mutation's result as a list. It is empty if the mutation has returned nothing.
fn result_field(result: &str) -> Value {
    conflux_core::plain_json::from_str::<Value>(result).into_iter().collect()
}

/// Like [`to_json_outcome`], for a caller who must not learn the action. It keeps only the result of a mutation.
pub(super) fn to_outcome_without_action<C: Container>(answer: CallAnswer<C>) -> JsonOutcome {
    let Ok(Ok(Done { index, action })) = answer else { return to_json_outcome::<C>(answer) };
    let result = action.as_deref().and_then(Payload::mutation_result).filter(|result| !result.is_empty());
    JsonOutcome::Committed { index, action: result.map(|result| serde_json::json!({ RESULT: result_field(result) })) }
}

pub(super) fn to_json_outcome<C: Container>(answer: CallAnswer<C>) -> JsonOutcome {
    match answer {
        Ok(performed) => performed.into(),
        Err(NotRun::Forgotten(_)) => JsonOutcome::Forgotten,
        Err(NotRun::Skipped(reason)) => JsonOutcome::NeverProposed(reason),
    }
}

fn prediction<C: Container>(prediction: Prediction<C>) -> JsonPrediction {
    match prediction {
        Prediction::Action(action) => JsonPrediction::Action(json(&*action)),
        Prediction::Nothing => JsonPrediction::Nothing,
        Prediction::Rejected(rejection) => {
            JsonPrediction::Rejected { message: rejection.to_string(), rejection: json(&*rejection) }
        }
        Prediction::Failed(failure) => JsonPrediction::Failed((*failure).clone()),
    }
}

impl JsonChange {
    /// Converts a committed action to JSON. An action that JSON cannot represent becomes `{"unprintable": why}`.
    #[must_use]
    pub fn of<C: Container>(committed: &Committed<C>) -> JsonChange {
        JsonChange {
            index: committed.index,
            action: json(&*committed.action),
            origin: committed.node().to_string(),
            time_ms: committed.stamps().time_ms,
        }
    }
}

/// A state that is kept as it is, and serialized or diffed only on demand.
struct SharedState<S>(Arc<S>);

impl<S: Payload> JsonState for SharedState<S> {
    fn write(&self, text: &mut Vec<u8>) {
        write_json(&*self.0, text);
    }

    fn patch_from(&self, earlier: &dyn JsonState) -> Option<Vec<u8>> {
        S::patch_from(&self.0, &(earlier as &dyn Any).downcast_ref::<Self>()?.0)
    }
}

/// A state that is kept as JSON text, because holding the state itself would force the next batch to copy it.
struct StateText(String);

impl JsonState for StateText {
    fn write(&self, text: &mut Vec<u8>) {
        text.extend_from_slice(self.0.as_bytes());
    }

    fn patch_from(&self, earlier: &dyn JsonState) -> Option<Vec<u8>> {
        patch_between_texts(&(earlier as &dyn Any).downcast_ref::<Self>()?.0, &self.0)
    }
}

/// Returns a state, or one room of it, in a form from which JSON patches can be computed.
pub(super) fn comparable<C: Container>(
    container: &C,
    state: Arc<C::State>,
    room: Option<&RoomName>,
) -> Arc<dyn JsonState> {
    if let Some(text) = room_text(container, &state, room) {
        return Arc::new(StateText(text));
    }
    if C::State::shares_parts() {
        return Arc::new(SharedState(state));
    }
    // Holding any other state would make the next batch copy it.
    let mut text = Vec::new();
    write_json(&*state, &mut text);
    Arc::new(StateText(String::from_utf8(text).expect("JSON is UTF-8")))
}

fn placeholder(why: impl ToString) -> Value {
    serde_json::json!({ "unprintable": why.to_string() })
}

/// Returns the stand-in for a room that cannot be read.
pub(super) fn unprintable(error: RoomError) -> Arc<dyn JsonState> {
    Arc::new(StateText(placeholder(error).to_string()))
}

impl<C: Container> Node<C> {
    /// Converts a state to JSON: all of it, or the room to which this handle is restricted.
    fn shown(&self, state: &C::State) -> Value {
        let text = self.room.as_ref().and_then(|room| room_text(&*self.container(), state, Some(room)));
        text.map_or_else(|| json(state), |text| conflux_core::plain_json::from_str(&text).unwrap_or_else(placeholder))
    }

    fn shown_of(&self, all: &AllRooms<C>) -> (Index, Value) {
        (all.index, all.state_with(self.room.as_ref()).map_or_else(placeholder, |state| self.shown(&state)))
    }

    fn comparable_of(&self, all: &AllRooms<C>) -> (Index, Arc<dyn JsonState>) {
        let room = self.room.as_ref();
        (all.index, all.state_with(room).map_or_else(unprintable, |state| comparable(&*all.container, state, room)))
    }

    /// Returns a function that converts an action, unless this handle is restricted to a room that it does not change.
    fn shown_action(&self) -> impl Fn(&Committed<C>) -> Option<JsonChange> + use<C> {
        let scope = self.room.clone().map(|room| (self.container(), room));
        move |committed| {
            let Some((container, room)) = &scope else { return Some(JsonChange::of(committed)) };
            let mut change = changes_room(&**container, &committed.action, room).then(|| JsonChange::of(committed))?;
            if let Some(part) = parts::part_in(&change.action, room) {
                let mut own = serde_json::json!({"room": &**room, "action": part});
                if change.action["room"] != **room {
                    own["from"] = change.action["room"].take();
                }
                change.action = own;
            }
            Some(change)
        }
    }
}

/// Builds the future for a method call from its name and JSON arguments, without starting it.
fn prepare_call<C: Container>(
    node: &Node<C>,
    method: &str,
    arguments: Vec<Value>,
    options: JsonPerform,
) -> Result<Perform<C>, CallError> {
    let mut perform = Node::perform(node, method_in(&*node.container(), node.room.as_ref(), method, arguments)?);
    let group = match (node.source, &node.room) {
        (CallSource::Address(address), None) => Some(Group::Address(address)),
        (CallSource::Node, _) => None,
        (_, None) => node.caller.as_ref().map(|caller| Group::User(caller.id().into())),
        (_, Some(room)) => Some(Group::Room(room.clone())),
    };
    if let Some(group) = group {
        let user = UserCall { requester: node.caller.clone().into(), source: node.source, ..UserCall::default() };
        perform = perform.sender(Sender { user, turn: Some((group, None)) });
    } else if let Some(caller) = &node.caller {
        perform = perform.caller(caller.clone());
    }
    if let Some(timeout) = options.timeout {
        perform = perform.timeout(timeout);
    }
    if let Some(id) = options.request_id {
        perform = perform.request_id(id);
    }
    Ok(perform)
}

impl<C: Container> JsonNode for Node<C> {
    fn id(&self) -> &str {
        Node::id(self)
    }

    fn methods(&self) -> Vec<String> {
        self.container().methods()
    }

    fn users(&self) -> Option<&dyn JsonUsers> {
        Some(self)
    }

    fn repairs(&self) -> Option<&dyn JsonRepairs> {
        Some(self)
    }

    fn rooms(&self) -> Option<(Index, Vec<RoomName>)> {
        let page =
            Node::list_rooms(self, "", "", usize::MAX).inspect_err(|error| tracing::error!("{error}")).ok()??;
        Some((page.index, page.rooms))
    }

    fn list_rooms(&self, prefix: &str, after: &str, limit: usize) -> Result<Option<RoomPage>, RoomError> {
        Node::list_rooms(self, prefix, after, limit)
    }

    fn check_state(&self) -> Result<(), String> {
        let all = self.all_rooms();
        match (&self.room, all.sleeping.count()) {
            (_, 0) => Ok(()),
            (None, count) => Err(rooms_sleep(count)),
            (room, _) => all.state_with(room.as_ref()).map(drop).map_err(|error| error.to_string()),
        }
    }

    fn kinds(&self) -> Vec<conflux_core::RoomKind> {
        conflux_core::addressing::kinds(&*self.container()).to_vec()
    }

    fn in_room(&self, room: &RoomName) -> Option<Arc<dyn JsonNode>> {
        self.container().rooms()?;
        let mut node = self.clone();
        node.room = Some(room.clone());
        Some(Arc::new(node))
    }

    fn as_caller(&self, caller: &Caller) -> Option<Arc<dyn JsonNode>> {
        let mut node = self.clone();
        node.caller = Some(caller.clone());
        Some(Arc::new(node))
    }

    fn unordered(&self, address: Option<u64>) -> Option<Arc<dyn JsonNode>> {
        let has_group = self.room.is_some() || address.is_some() || self.caller.is_some();
        if !has_group {
            return None;
        }
        let mut node = self.clone();
        node.source = address.map_or(CallSource::Request, CallSource::Address);
        Some(Arc::new(node))
    }

    fn timeline(&self) -> Option<Timeline> {
        Some(Node::timeline(self))
    }

    fn perform(
        &self,
        method: &str,
        arguments: Vec<Value>,
        options: JsonPerform,
    ) -> Result<BoxFuture<'static, JsonOutcome>, CallError> {
        let perform = prepare_call(self, method, arguments, options)?;
        Ok(perform.start().into_answer().map(to_json_outcome::<C>).boxed())
    }

    fn perform_again(
        &self,
        method: &str,
        arguments: Vec<Value>,
        options: JsonPerform,
        first_try: ClusterTime,
    ) -> Result<BoxFuture<'static, JsonOutcome>, CallError> {
        let perform = prepare_call(self, method, arguments, options)?.first_tried(first_try);
        Ok(perform.start().into_answer().map(to_json_outcome::<C>).boxed())
    }

    fn propose(
        &self,
        method: &str,
        arguments: Vec<Value>,
        options: JsonPerform,
    ) -> Result<BoxFuture<'static, Result<JsonProposal, JsonOutcome>>, CallError> {
        let perform = prepare_call(self, method, arguments, options)?;
        let proposed = async move {
            let (predicted, started) =
                perform.proposed().await.map_err(|error| JsonOutcome::from(Performed::<C>::Err(error)))?;
            let request_id = started.request_id().expect("a call that was decided has a request id").to_string();
            Ok(JsonProposal { request_id, prediction: prediction(predicted) })
        };
        Ok(proposed.boxed())
    }

    fn outcome(&self, request_id: &str) -> BoxFuture<'static, JsonOutcome> {
        let node = self.clone();
        let id = RequestId::parse(request_id);
        async move {
            match Node::outcome(&node, &id).await {
                Ok(PastOutcome::Decided(performed)) => performed.into(),
                Ok(PastOutcome::Undecided) => JsonOutcome::Undecided { request_id: id.to_string() },
                Err(_) => JsonOutcome::Unknown { request_id: id.to_string() },
                Ok(PastOutcome::Forgotten) => JsonOutcome::Forgotten,
            }
        }
        .boxed()
    }

    fn state(&self) -> (Index, Value) {
        self.shown_of(&self.all_rooms())
    }

    fn comparable_state(&self) -> (Index, Arc<dyn JsonState>) {
        self.comparable_of(&self.all_rooms())
    }

    fn writable_state(&self, is_provisional: bool) -> (Index, Arc<dyn JsonState>) {
        let all = if is_provisional { self.provisional_rooms() } else { self.all_rooms() };
        if self.room.is_some() { self.comparable_of(&all) } else { (all.index, Arc::new(SharedState(all.state))) }
    }

    fn raise_format_level(&self) -> BoxFuture<'static, Result<(), UpgradeError>> {
        let node = self.clone();
        async move { Node::raise_format_level(&node).await }.boxed()
    }

    fn purge(&self) -> BoxFuture<'static, Result<Purge, MemberError>> {
        let node = self.clone();
        async move { Node::purge(&node).await }.boxed()
    }

    fn agreed_time_ms(&self) -> u64 {
        Node::agreed_time_ms(self)
    }

    fn reset_time(&self) -> BoxFuture<'static, Result<TimeReset, MemberError>> {
        let node = self.clone();
        async move { Node::reset_time(&node).await }.boxed()
    }

    fn take_base(&self, request: BaseRequest) -> BoxFuture<'static, Result<(), MemberError>> {
        let node = self.clone();
        async move { Node::take_base(&node, request).await }.boxed()
    }

    fn provisional_state(&self) -> (Index, Value) {
        self.shown_of(&self.provisional_rooms())
    }

    fn linearizable_state(&self) -> BoxFuture<'static, Result<(Index, Value), String>> {
        let node = self.clone();
        async move {
            Node::linearizable_index(&node).await.map_err(|error| error.to_string())?;
            // The state may be large, so convert it off the threads that handle messages.
            let shown = crate::base::process::off_task(move || node.shown_of(&node.all_rooms())).await;
            shown.map_err(|error| error.to_string())
        }
        .boxed()
    }

    fn linearizable_index(&self) -> BoxFuture<'static, Result<Index, ReadError>> {
        let node = self.clone();
        async move { Node::linearizable_index(&node).await }.boxed()
    }

    fn state_at(&self, index: Index) -> Option<Value> {
        let state = Node::state_at(self, index)?;
        match self.room.as_ref().filter(|_| self.local().store().sleeping().may_have_slept(index)) {
            Some(room) => Some(self.shown(&*room_at(self.core().clone(), self.local().clone(), index, room).ok()?)),
            None => Some(self.shown(&state)),
        }
    }

    fn digest_at(&self, index: Index) -> Option<Digest> {
        Node::digest_at(self, index)
    }

    fn log(&self, count: usize) -> Vec<JsonChange> {
        let actions = Node::log(self, if self.room.is_some() { usize::MAX } else { count });
        let mut shown = Vec::from_iter(actions.iter().rev().filter_map(self.shown_action()).take(count));
        shown.reverse();
        shown
    }

    fn subscribe(&self, last: Option<Index>) -> BoxStream<'static, JsonNews> {
        // Stream actions without states: the events omit them, and each subscriber would have to reduce every action.
        let mut actions = self.actions(last);
        let actions = futures_util::stream::poll_fn(move |context| actions.poll_next(context));
        let shown = self.shown_action();
        let container = self.container();
        let published = self.core().node.published.clone();
        // The state that follows a reset includes all rooms that were put up to this index.
        let mut covered = Index(0);
        let news = actions.filter_map(move |next| {
            let is_put = |action: &C::Action| {
                container.rooms().and_then(|rooms| rooms.transition_of(action)).is_some_and(Transition::is_put)
            };
            std::future::ready(match next {
                // The JSON of a put lacks the room's state, so a subscriber could not apply it.
                Next::Action(action) if is_put(&action.action) => {
                    let needs_reset = action.index > covered && shown(&action).is_some();
                    if needs_reset {
                        covered = published.index();
                    }
                    needs_reset.then_some(JsonNews::Reset(action.index))
                }
                Next::Action(action) => shown(&action).map(JsonNews::Change),
                Next::Reset { index, .. } => Some(JsonNews::Reset(index)),
            })
        });
        news.boxed()
    }

    fn time(&self) -> Option<ClusterTime> {
        Some(Node::time(self))
    }

    fn elapsed(&self) -> Option<Duration> {
        Some(Node::elapsed(self))
    }

    fn editions(&self) -> Vec<Edition> {
        Node::editions(self)
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        Node::edition(self)
    }

    fn upgrade(&self, edition: NewEdition) -> BoxFuture<'static, Result<Edition, UpgradeError>> {
        let node = self.clone();
        async move { Node::upgrade(&node, edition).await }.boxed()
    }

    fn restore_point(&self, edition: &Edition) -> Option<RestorePoint> {
        Node::restore_point(self, edition)
    }

    fn try_upgrade(&self, edition: NewEdition) -> BoxFuture<'static, Result<UpgradeTrial, UpgradeError>> {
        let node = self.clone();
        async move { Node::try_upgrade(&node, edition).await }.boxed()
    }

    fn serves(&self, time: Duration) -> BoxFuture<'static, Result<(), String>> {
        let node = self.clone();
        async move { Node::serves(&node, time).await.map_err(|error| error.to_string()) }.boxed()
    }

    fn status(&self) -> Status {
        Node::status(self)
    }

    fn watch_status(&self) -> BoxStream<'static, Status> {
        Node::watch_status(self).boxed()
    }

    fn metrics(&self) -> Metrics {
        Node::metrics(self)
    }

    fn backup(&self) -> BoxFuture<'static, Result<Backup, TakeError>> {
        let node = self.clone();
        async move { Node::backup(&node).await }.boxed()
    }

    fn backup_reader(&self) -> BoxFuture<'static, Result<BackupReader, TakeError>> {
        let node = self.clone();
        async move { Node::backup_reader(&node).await }.boxed()
    }

    fn backup_of_undamaged(&self) -> BoxFuture<'static, Result<BackupReader, TakeError>> {
        let node = self.clone();
        async move { Node::backup_of_undamaged(&node).await }.boxed()
    }

    fn export_rooms(&self, scope: RoomScope) -> BoxFuture<'static, Result<RoomExport, TakeError>> {
        let node = self.clone();
        async move { Node::export_rooms(&node, scope).await }.boxed()
    }

    fn compact(&self) -> BoxFuture<'static, Result<Compacted, CompactError>> {
        let node = self.clone();
        async move { Node::compact(&node).await }.boxed()
    }

    fn incident(&self) -> BoxFuture<'static, Result<Incident, RecordError>> {
        let node = self.clone();
        async move { Node::incident(&node).await }.boxed()
    }

    fn members(&self) -> Vec<MemberStatus> {
        Node::members(self)
    }

    fn add_member(&self, name: &str) -> BoxFuture<'static, Result<(), MemberError>> {
        let node = self.clone();
        let name = name.to_owned();
        async move { Node::add_member(&node, &name).await }.boxed()
    }

    fn demote_member(&self, name: &str) -> BoxFuture<'static, Result<(), MemberError>> {
        let node = self.clone();
        let name = name.to_owned();
        async move { Node::demote_member(&node, &name).await }.boxed()
    }

    fn remove_member(&self, name: &str) -> BoxFuture<'static, Result<(), MemberError>> {
        let node = self.clone();
        let name = name.to_owned();
        async move { Node::remove_member(&node, &name).await }.boxed()
    }

    fn transfer_leadership(&self, to: Option<&str>) -> BoxFuture<'static, Result<NodeName, MemberError>> {
        let node = self.clone();
        let to = to.map(str::to_owned);
        async move { Node::transfer_leadership(&node, to.as_deref()).await }.boxed()
    }

    fn close(&self) -> BoxFuture<'static, Result<(), String>> {
        let node = self.clone();
        async move {
            Node::close(&node).await;
            Ok(())
        }
        .boxed()
    }
}
