//! The implementation of `JsonUsers` for `Node`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conflux_core::addressing::kinds;
use conflux_core::level::{USERS_LEVEL, USERS_NEED_LEVEL};
use conflux_core::runtime::{LiveRun, Liveness, Reader, Trace};
use conflux_core::sleep::AllRooms;
use conflux_core::{
    CallError, CallSource, Caller, Container, Digest, Failure, NodeName, Owed, Requester, RoomError, RoomName,
    UserCall, Users, ViewError,
};
use futures_core::future::BoxFuture;
use futures_core::stream::BoxStream;
use futures_util::{FutureExt, StreamExt};
use serde_json::Value;
use smol_str::SmolStr;
use tokio::time::Instant;

use crate::api::json::{JsonOutcome, JsonState, JsonUsers, JsonViews, OnChanges, PageOrder, Principal, StateVersion};
use crate::api::json_node::{comparable, to_json_outcome, unprintable};
use crate::api::node::Node;
use crate::base::activity::Activity;
use crate::base::process;
use crate::base::usage::{Stopwatch, Usage};
use crate::calls::call_queue::Sender;
use crate::node::files::FileSource;
use crate::replica::rooms::{check_room, invalid_method, method_in};
use crate::signals::Board;
use crate::wire::kind;

/// The number of sleeping rooms that one round of views keeps decoded.
const DECODED_MAX: usize = 256;

type Decoded<S> = Result<Arc<S>, RoomError>;

struct Views<C: Container> {
    all: AllRooms<C>,
    users: Users<C::State, C::Method>,
    /// The last rooms that were read and are not awake.
    decoded: RefCell<BTreeMap<RoomName, Decoded<C::State>>>,
    version: StateVersion,
    usage: Arc<Usage>,
}

impl<C: Container> Views<C> {
    /// Returns a state that has `room` if the room exists.
    fn state_with(&self, room: Option<&RoomName>) -> Decoded<C::State> {
        let Some(room) = room.filter(|room| self.all.sleeping.count() > 0 && !self.all.is_awake(room)) else {
            return Ok(self.all.state.clone());
        };
        let mut decoded = self.decoded.borrow_mut();
        if decoded.len() >= DECODED_MAX && !decoded.contains_key(room) {
            decoded.clear();
        }
        decoded.entry(room.clone()).or_insert_with(|| self.all.state_with(Some(room))).clone()
    }

    /// Returns the name under which a view's runs are counted. Several kinds may have a view of the same name.
    fn label(&self, room: Option<&RoomName>, name: &str) -> SmolStr {
        match room.filter(|_| !kinds(&*self.all.container).is_empty()) {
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
        let checked = check_room(&*self.all.container, room).map_err(ViewError::failed);
        let state =
            match checked.and_then(|()| self.state_with(room).map_err(|error| ViewError::failed(error.to_string()))) {
                Ok(state) => state,
                Err(error) => return LiveRun { value: Err(error), is_shared: false, trace: None },
            };
        let begun = Stopwatch::start();
        let run = self.users.run_live(room, (reader, name), &state, caller, arguments, liveness);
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
        let is_current = self.state_with(room).is_ok_and(|state| self.users.is_current(room, &state, caller, trace));
        if is_current && reader == Reader::View {
            self.usage.record(Instant::now(), |period| period.views.add_skip(&self.label(room, name)));
        }
        is_current
    }

    fn contains(&self, room: Option<&RoomName>) -> bool {
        let rooms = self.all.container.rooms().zip(room);
        rooms.is_none_or(|(rooms, name)| self.state_with(room).is_ok_and(|state| rooms.contains(&state, name)))
    }

    fn read_ahead(&self, room: &RoomName) -> Option<BoxFuture<'static, ()>> {
        if !self.all.sleeping.is_on_disk(room) || self.all.is_awake(room) || self.decoded.borrow().contains_key(room) {
            return None;
        }
        let (sleeping, room) = (self.all.sleeping.clone(), room.clone());
        Some(process::off_task(move || drop(sleeping.get(&room))).map(drop).boxed())
    }

    fn is_unreadable(&self, room: Option<&RoomName>) -> bool {
        room.is_some_and(|room| self.decoded.borrow().get(room).is_some_and(Result::is_err))
    }

    fn state(&self, room: Option<&RoomName>) -> Arc<dyn JsonState> {
        if let (None, count @ 1..) = (room, self.all.sleeping.count()) {
            return unprintable(RoomError(crate::replica::rooms::rooms_sleep(count)));
        }
        self.state_with(room).map_or_else(unprintable, |state| comparable(&*self.all.container, state, room))
    }
}

impl<C: Container> JsonUsers for Node<C> {
    fn obstacle(&self) -> Option<String> {
        if self.container().users().views().next().is_none() {
            return Some("the cluster's container has no views, so it admits no users".into());
        }
        self.format_level().is_some_and(|level| level < USERS_LEVEL).then(|| USERS_NEED_LEVEL.into())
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
        let (oldest_open, source) =
            (order.map(|it| it.oldest_open), CallSource::of_hash(order.map_or(0, |it| it.source)));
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
        let all = store.all_rooms();
        let version = (store.index(), self.local().resets());
        let changed = match (since, all.container.rooms()) {
            (Some(since), _) if since == version => Some(Vec::new()),
            (Some((index, resets)), Some(rooms)) => match self.local().since(index, Some(resets), usize::MAX).0 {
                Owed::Changes(actions) => {
                    let changes = actions.iter().filter(|it| rooms.transition_of(&it.action).is_none());
                    changes.map(|it| rooms.room_of_action(&it.action).cloned()).collect()
                }
                Owed::Nothing | Owed::Reset => None,
            },
            _ => None,
        };
        on_changes(changed.as_deref(), &|page| store.sessions().last_of_page(page));
        drop(store);
        let (users, usage) = (all.container.users(), self.core().usage.clone());
        Box::new(Views { all, users, decoded: RefCell::default(), version, usage })
    }

    fn has_rooms(&self) -> bool {
        self.container().rooms().is_some()
    }

    fn confirms_leader(&self, time: Duration) -> BoxFuture<'static, bool> {
        let node = self.clone();
        async move { node.core().reader.confirms_leader(time).await }.boxed()
    }

    fn is_new_room(&self, room: &RoomName) -> BoxFuture<'static, bool> {
        let all = self.all_rooms();
        let is_absent = all.container.rooms().is_some() && !all.is_awake(room);
        let (sleeping, room) = (all.sleeping, room.clone());
        if !is_absent || !sleeping.is_on_disk(&room) {
            return std::future::ready(is_absent && sleeping.get(&room) == Ok(None)).boxed();
        }
        process::off_task(move || sleeping.get(&room) == Ok(None)).map(Result::unwrap_or_default).boxed()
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
