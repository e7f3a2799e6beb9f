//! The implementation of `JsonUsers` for `Node`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::addressing::kinds;
use conflux_core::level::USERS_NEED_LEVEL;
use conflux_core::runtime::{LiveRun, Liveness, Reader, Trace};
use conflux_core::{
    CallError, Caller, Container, Digest, FORMAT_LEVEL, Failure, NodeName, Owed, Requester, RoomName, UserCall, Users,
    ViewError,
};
use futures_core::future::BoxFuture;
use futures_core::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use serde_json::Value;
use smol_str::SmolStr;
use tokio::time::Instant;

use crate::api::json::{JsonOutcome, JsonState, JsonUsers, JsonViews, OnChanges, PageOrder, Principal, StateVersion};
use crate::api::json_node::{comparable, to_json_outcome};
use crate::api::node::Node;
use crate::base::activity::Activity;
use crate::base::usage::{Stopwatch, Usage};
use crate::calls::call_queue::Sender;
use crate::node::files::FileSource;
use crate::replica::rooms::{check_room, invalid_method, method_in};
use crate::signals::Board;
use crate::wire::kind;

struct Views<C: Container> {
    container: Arc<C>,
    users: Users<C::State, C::Method>,
    state: Arc<C::State>,
    version: StateVersion,
    usage: Arc<Usage>,
}

impl<C: Container> Views<C> {
    /// Returns the name under which a view's runs are counted. Several kinds may have a view of the same name.
    fn label(&self, room: Option<&RoomName>, name: &str) -> SmolStr {
        match room.filter(|_| !kinds(&*self.container).is_empty()) {
            Some(room) => SmolStr::from_iter([room.kind(), ".", name]),
            None => name.into(),
        }
    }
}

impl<C: Container> JsonViews for Views<C> {
    fn version(&self) -> StateVersion {
        self.version
    }

    fn run_live(
        &self,
        room: Option<&RoomName>,
        (reader, name): (Reader, &str),
        caller: &Caller,
        arguments: &[Value],
        liveness: Liveness<'_>,
    ) -> LiveRun {
        if let Err(why) = check_room(&*self.container, room) {
            return LiveRun { value: Err(ViewError::failed(why)), is_shared: false, trace: None };
        }
        let begun = Stopwatch::start();
        let run = self.users.run_live(room, (reader, name), &self.state, caller, arguments, liveness);
        // A page can send any name.
        if reader == Reader::View && self.users.views().any(|view| view == name) {
            let now = Stopwatch::start();
            let took = begun.until(now);
            self.usage.record(now.at, |period| {
                period.views.add_run(&self.label(room, name), took);
                room.into_iter().for_each(|room| period.rooms.add(room, took));
            });
        }
        run
    }

    fn is_current(
        &self,
        room: Option<&RoomName>,
        (reader, name): (Reader, &str),
        caller: &Caller,
        trace: &Trace,
    ) -> bool {
        let is_current = self.users.is_current(room, &self.state, caller, trace);
        if is_current && reader == Reader::View {
            self.usage.record(Instant::now(), |period| period.views.add_skip(&self.label(room, name)));
        }
        is_current
    }

    fn contains(&self, room: Option<&RoomName>) -> bool {
        self.container.rooms().zip(room).is_none_or(|(rooms, room)| rooms.contains(&self.state, room))
    }

    fn state(&self, room: Option<&RoomName>) -> Arc<dyn JsonState> {
        comparable(&*self.container, self.state.clone(), room)
    }
}

impl<C: Container> JsonUsers for Node<C> {
    fn obstacle(&self) -> Option<String> {
        if self.container().users().views().next().is_none() {
            return Some("the cluster's container has no views, so it admits no users".into());
        }
        self.format_level().is_some_and(|level| level < FORMAT_LEVEL).then(|| USERS_NEED_LEVEL.into())
    }

    fn perform_as(
        &self,
        principal: &Principal,
        (room, name, arguments): (Option<&RoomName>, &str, Vec<Value>),
        order: Option<PageOrder>,
        wants_action: bool,
    ) -> Result<BoxFuture<'static, JsonOutcome>, CallError> {
        let container = self.container();
        // With audit, the leader refuses the invalid call of a user's page, so that it appears in the log of calls.
        let is_audited = !principal.is_operator() && order.is_some() && self.core().node.options.audit;
        let copy = is_audited.then(|| arguments.clone());
        let method = method_in(&*container, room, name, arguments).or_else(|error| {
            copy.and_then(|arguments| invalid_method(&*container, room, name, arguments)).ok_or(error)
        })?;
        if !principal.is_operator() && !is_audited {
            // The leader checks again. Refusing here as well makes an internal method look like one that does not exist.
            let refused = |failure: Failure| CallError::Arguments { name: name.into(), message: failure.message };
            container.users().allows(&method).map_err(refused)?;
        }
        let (oldest_open, source) = (order.map(|it| it.oldest_open), order.map_or(0, |it| it.source));
        let requester = match principal {
            Principal::Operator => Requester::Operator,
            Principal::User(caller) => Requester::User(caller.clone()),
        };
        let user = UserCall { requester, oldest_open, source, refusal: None };
        let turn = room.cloned().zip(order).map(|(room, order)| (room, Some(order.call)));
        let mut perform = Node::perform(self, method).sender(Sender { user, turn });
        if let Some(PageOrder { call, first_try, .. }) = order {
            perform = perform.request_id(call.to_string()).first_tried(first_try);
        }
        let outcome = perform.start().into_answer().map(move |mut outcome| {
            if let (Ok(Ok(done)), false) = (&mut outcome, wants_action) {
                done.action = None;
            }
            to_json_outcome::<C>(outcome)
        });
        Ok(outcome.boxed())
    }

    fn views(&self, since: Option<StateVersion>, on_changes: OnChanges<'_>) -> Box<dyn JsonViews> {
        let store = self.local().store();
        let (container, state) = (store.container().clone(), store.state().clone());
        let version = (store.index(), self.local().resets());
        let changed = match (since, container.rooms()) {
            (Some(since), _) if since == version => Some(Vec::new()),
            (Some((index, resets)), Some(rooms)) => match self.local().since(index, Some(resets), usize::MAX).0 {
                Owed::Changes(actions) => actions.iter().map(|it| rooms.room_of_action(&it.action).cloned()).collect(),
                Owed::Nothing | Owed::Reset => None,
            },
            _ => None,
        };
        on_changes(changed.as_deref(), &|page| store.sessions().last_of_page(page));
        drop(store);
        Box::new(Views { users: container.users(), container, state, version, usage: self.core().usage.clone() })
    }

    fn has_rooms(&self) -> bool {
        self.container().rooms().is_some()
    }

    fn confirms_leader(&self, time: Duration) -> BoxFuture<'static, bool> {
        let node = self.clone();
        async move { node.core().reader.confirms_leader(time).await }.boxed()
    }

    fn is_new_room(&self, room: &RoomName) -> bool {
        let store = self.local().store();
        store.container().rooms().is_some_and(|rooms| !rooms.contains(store.state(), room))
    }

    fn count_view(&self, room: Option<&RoomName>, user: &str, is_granted: bool) {
        self.core().attendance.count_view((room.cloned(), user.into()), is_granted);
    }

    fn running_code(&self) -> (u32, Digest) {
        let source = self.core().node.source();
        (source.version, source.code)
    }

    fn view_names(&self) -> Vec<String> {
        self.container().users().views().map(str::to_owned).collect()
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

    fn declare_effect_timeouts(&self, timeouts: BTreeMap<String, Duration>) {
        self.core().effects.declare_timeouts(timeouts);
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        self.watch_state().map(drop).boxed()
    }
}
