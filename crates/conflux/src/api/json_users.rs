//! The implementation of `JsonUsers` for `Node`.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use conflux_core::ids::PageSeries;
use conflux_core::level::RECEIPTS_LEVEL;
use conflux_core::room_access::{changed_rooms, only_moves};
use conflux_core::sleep::AllRooms;
use conflux_core::{CallError, CallSource, Container, Digest, Failure, NodeName, Owed, Requester, RoomName, UserCall};
use futures_core::future::BoxFuture;
use futures_core::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use serde_json::Value;

use crate::api::json::{JsonOutcome, JsonUsers, JsonViews, OnChanges, PageOrder, Principal, StateVersion};
use crate::api::json_node::{to_json_outcome, to_outcome_without_action};
use crate::api::json_views::StateViews;
use crate::api::node::Node;
use crate::base::activity::Activity;
use crate::base::failures::{FailureList, FailureQuery};
use crate::base::function_runs::FunctionList;
use crate::calls::call_queue::Sender;
use crate::calls::held::Group;
use crate::calls::outcome::{CallAnswer, NotRun, PerformError};
use crate::node::files::FileSource;
use crate::node::handle::Handle;
use crate::node::inspection;
use crate::node::open_views::ViewHolder;
use crate::replica::rooms::{invalid_method, method_in};
use crate::signals::Board;
use crate::skip_reason::SkipReason;
use crate::tables::{Reading, Tables};
use crate::wire::kind;

/// Corrects the answers that mean something else for the call of an outbox.
fn answer_for_outbox<C: Container>(node: &Node<C>, order: PageOrder, answer: CallAnswer<C>) -> CallAnswer<C> {
    let is_undecided = || {
        let first_try = order.first_try.seen_from(node.core().node.cluster()).elapsed();
        node.local().store().sessions().is_undecided(&order.call.id_in(order.series), first_try)
    };
    match answer {
        // The leader has skipped a call that is older than the request ids. Its receipt can still prove that it has not run.
        Err(NotRun::Forgotten(reason)) if is_undecided() => {
            Err(NotRun::Skipped(reason.unwrap_or_else(|| SkipReason::Other("the leader has skipped the call".into()))))
        }
        // Another copy has been decided. It may be the same call, as other code has encoded it.
        Ok(Err(PerformError::Conflict { .. })) => Err(NotRun::Forgotten(None)),
        answer => answer,
    }
}

impl<C: Container> JsonUsers for Node<C> {
    fn obstacle(&self) -> Option<String> {
        if self.container().users().views_and_selects().next().is_none() {
            return Some("the cluster's container has no views, so it admits no users".into());
        }
        None
    }

    fn perform_as(
        &self,
        principal: &Principal,
        (room, name, arguments): (Option<&RoomName>, &str, Vec<Value>),
        order: Option<PageOrder>,
        wants_action: bool,
    ) -> Result<BoxFuture<'static, JsonOutcome>, CallError> {
        let container = self.container();
        let of_outbox = order.filter(|order| order.series == PageSeries::Outbox);
        // With audit, the leader refuses the invalid call of a user's page, so that it appears in the log of calls. It also
        // refuses that of an outbox, because another tab may be sending a copy to a node with other code.
        let is_audited = order.is_some() && self.core().node.options.audit;
        let leader_refuses = !principal.is_operator() && (is_audited || of_outbox.is_some());
        let copy = leader_refuses.then(|| arguments.clone());
        let method = method_in(&*container, room, name, arguments).or_else(|error| {
            copy.and_then(|arguments| invalid_method(&*container, room, name, arguments)).ok_or(error)
        })?;
        if !principal.is_operator() && !leader_refuses {
            // The leader checks again. Refusing here as well makes an internal method look like one that does not exist.
            let refused = |failure: Failure| CallError::Arguments { name: name.into(), message: failure.message };
            container.users().allows(&method).map_err(refused)?;
        }
        let oldest_open = order.map(|it| it.oldest_open);
        let source = CallSource::of_hash(order.map_or(0, |it| it.source));
        let requester = match principal {
            Principal::Operator => Requester::Operator,
            Principal::User(caller) => Requester::User(caller.clone()),
        };
        let user = UserCall { requester, oldest_open, source, ..UserCall::default() };
        let turn = room.cloned().zip(order).map(|(room, order)| (Group::Room(room), Some(order.call)));
        let mut perform = Node::perform(self, method).sender(Sender { user, turn });
        if let Some(PageOrder { call, series, first_try, .. }) = order {
            perform = perform.request_id(call.id_in(series)).first_tried(first_try);
        }
        let answer = perform.start().into_answer();
        let to_outcome = if wants_action { to_json_outcome::<C> } else { to_outcome_without_action::<C> };
        let Some(order) = of_outbox else { return Ok(answer.map(to_outcome).boxed()) };
        let node = self.clone();
        Ok(answer.map(move |answer| to_outcome(answer_for_outbox(&node, order, answer))).boxed())
    }

    fn last_of_outbox(&self, key: u128) -> Option<u64> {
        self.has_all_series().then(|| self.local().store().sessions().last_of_page(key).unwrap_or(0))
    }

    fn has_all_series(&self) -> bool {
        // A leader of the previous release may still write a lower level, and then skips such calls.
        self.format_level().is_none_or(|level| level >= RECEIPTS_LEVEL)
    }

    fn views(&self, since: Option<StateVersion>, on_changes: OnChanges<'_>) -> Box<dyn JsonViews> {
        let store = self.local().store();
        let all = store.all_rooms();
        let version = (store.index(), self.local().resets());
        let changed = match (since, all.container.rooms()) {
            (Some(since), _) if since == version => Some(Vec::new()),
            (Some((index, resets)), Some(rooms)) => match self.local().since(index, Some(resets), usize::MAX).0 {
                Owed::Changes(actions) => {
                    let changes = actions.iter().filter(|it| !only_moves(rooms, &it.action));
                    Some(changes.flat_map(|it| changed_rooms(rooms, &it.action)).cloned().collect())
                }
                Owed::Nothing | Owed::Reset => None,
            },
            _ => None,
        };
        on_changes(changed.as_deref(), &|page| store.sessions().last_of_page(page));
        drop(store);
        Box::new(StateViews::new(all, version, self.core(), None))
    }

    fn tables(&self) -> &Arc<Tables> {
        &self.core().node.tables
    }

    fn views_of_tables(&self, reading: Reading) -> Box<dyn JsonViews> {
        let (state, version) = reading.state();
        let all = state.downcast_ref::<AllRooms<C>>().expect("the tables belong to this node").clone();
        Box::new(StateViews::new(all, version, self.core(), Some(reading)))
    }

    fn views_for(&self, room: Option<&RoomName>, name: &str) -> BoxFuture<'static, Box<dyn JsonViews>> {
        let node = self.clone();
        let is_select = self.container().users().has_select(room, name);
        let views = async move {
            let Handle { tables, options, .. } = &*node.core().node;
            let reading = if is_select { tables.read_current(options.deadline).await.ok() } else { None };
            reading.map_or_else(|| node.views(None, &mut |_, _| {}), |reading| node.views_of_tables(reading))
        };
        views.boxed()
    }

    fn has_rooms(&self) -> bool {
        self.container().rooms().is_some()
    }

    fn needs_room(&self, name: &str) -> bool {
        let container = self.container();
        container.rooms().is_some() && container.users().stand_in(name).is_none()
    }

    fn confirms_leader(&self, time: Duration) -> BoxFuture<'static, bool> {
        let node = self.clone();
        async move { node.core().reader.confirms_leader(time).await }.boxed()
    }

    fn is_new_room(&self, room: &RoomName) -> BoxFuture<'static, bool> {
        let all = self.all_rooms();
        let is_absent = all.container.rooms().is_some() && !all.is_awake(room);
        let sleeping = all.sleeping;
        let room = room.clone();
        if !is_absent || !sleeping.is_on_disk(&room) {
            return std::future::ready(is_absent && sleeping.get(&room) == Ok(None)).boxed();
        }
        let lookups = self.core().node.room_lookups.clone();
        lookups.off_task(move || sleeping.get(&room) == Ok(None)).map(Result::unwrap_or_default).boxed()
    }

    fn count_view(&self, room: Option<&RoomName>, user: &str, is_granted: bool) {
        self.core().attendance.count_view((room.cloned(), user.into()), is_granted);
    }

    fn list_page(&self, page: Weak<dyn ViewHolder>) {
        self.core().open_views.list(page);
    }

    fn running_code(&self) -> (u32, Digest) {
        let source = self.core().node.source();
        (source.version, source.code)
    }

    fn view_names(&self) -> Vec<String> {
        self.container().users().views_and_selects().map(str::to_owned).collect()
    }

    fn offer_files(&self, source: FileSource) {
        self.core().files.offer(source);
    }

    fn ask_for_files(&self, member: &NodeName, request: Bytes) -> BoxFuture<'static, Option<Bytes>> {
        self.core().node.request(member, kind::FILES, request).map(Result::ok).boxed()
    }

    fn signals(&self) -> &Arc<Board> {
        &self.core().node.signals
    }

    fn activity(&self) -> &Activity {
        &self.core().node.activity
    }

    fn failures(&self, query: FailureQuery) -> BoxFuture<'static, FailureList> {
        let node = self.core().node.clone();
        async move { inspection::failures(&node, query).await }.boxed()
    }

    fn functions(&self) -> BoxFuture<'static, FunctionList> {
        let node = self.core().node.clone();
        async move { inspection::functions(&node).await }.boxed()
    }

    fn declare_effect_timeouts(&self, timeouts: BTreeMap<String, Duration>) {
        self.core().effects.declare_timeouts(timeouts);
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        self.watch_state().map(drop).boxed()
    }
}
