//! The calls that the leader has received and not yet put into a batch.

use std::collections::{BTreeMap, BTreeSet};

use conflux_core::fork::UserCalls;
use conflux_core::ids::{PageCall, PageSeries};
use conflux_core::reach::Trial;
use conflux_core::{
    CallName, CallNumber, CallSource, Caller, Container, Digest, FirstTries, Payload, Refusal, Request, RoomName,
    SessionId, SessionKey, Store, UserCall, panics,
};
use tokio::time::Instant;

use crate::message::{Calls, SentCall};
use crate::node::scheduler::{Ask, CalledRoom, Delay, Maker, MethodUse, Payer, Ruling, Schedule, WaitAt};

/// The leader receives no further calls while it keeps this many.
pub(super) const WAITING_MAX: usize = 4096;

/// Identifies a call by its session and number.
pub(super) type CallKey = (SessionKey, CallNumber);

fn hash_of(caller: &Caller) -> u64 {
    Digest::of_bytes(caller.id().as_bytes()).0 as u64
}

/// Returns the party that has made a call. `bytes` returns the size of the call.
pub(super) fn maker_of(user: Option<&UserCall>, bytes: impl FnOnce() -> usize) -> Maker {
    match user.map(|user| (user.requester.caller(), user.source)) {
        Some((Some(caller), _)) => Maker::User(hash_of(caller)),
        Some((None, CallSource::RoomEffect)) => Maker::RoomEffect(bytes()),
        _ => Maker::Operator,
    }
}

/// Returns the party that pays for a call. An ordered call has none, because it would delay all later calls of its node.
pub(super) fn payer_of(user: &UserCall) -> Option<Payer> {
    match user.source {
        CallSource::Address(hash) => Some(Payer::Address(hash)),
        CallSource::Request => user.requester.caller().map(hash_of).map(Payer::User),
        CallSource::Node | CallSource::RoomEffect => None,
    }
}

/// Returns the name of the method that a call runs.
pub(super) fn name_of(method: &impl Payload) -> Option<CallName> {
    panics::caught("naming it", || method.call_name()).ok().flatten()
}

/// Identifies a user's calls of the method `name`. A guest can take a new identity at will, so its id does not count.
pub(super) fn use_of(user: &UserCall, name: Option<&str>) -> MethodUse {
    let caller = user.requester.caller().filter(|caller| !caller.id().starts_with("guest:"));
    let name_hash = Digest::of_bytes(name.unwrap_or_default().as_bytes()).0 as u64;
    MethodUse(name_hash ^ caller.map_or(0, hash_of))
}

pub(super) fn key_of<C: Container>(request: &Request<C>) -> Option<CallKey> {
    match request {
        Request::Call { session, number, .. } | Request::Void { session, number, .. } => Some((*session, *number)),
        _ => None,
    }
}

pub(super) fn room_of<'a, C: Container>(container: &C, request: &'a Request<C>) -> Option<&'a RoomName> {
    let Request::Call { method, .. } = request else { return None };
    container.rooms()?.room_of_method(method)
}

/// Returns the room and the method of a call in a room.
pub(super) fn call_of<'a, C: Container>(
    container: &C,
    request: &'a Request<C>,
) -> Option<(&'a RoomName, &'a C::Method)> {
    let Request::Call { method, .. } = request else { return None };
    Some((room_of(container, request)?, method))
}

/// Returns the size of a method or an action.
pub(super) fn encoded_length(payload: &impl Payload) -> usize {
    let mut bytes = Vec::new();
    let _ = panics::caught("writing it", || payload.encode(&mut bytes));
    bytes.len()
}

/// The calls for one batch.
pub(super) struct Selected<C: Container> {
    pub(super) requests: Vec<Request<C>>,
    /// The number of calls that are only logged as void.
    pub(super) voided: usize,
    /// Those of them that their nodes are to send again.
    pub(super) postponed: BTreeMap<SessionKey, Vec<CallNumber>>,
    /// Those of them that need a held room, by that room.
    pub(super) held: BTreeMap<(SessionKey, RoomName), Vec<CallNumber>>,
}

impl<C: Container> Selected<C> {
    pub(super) fn of(requests: Vec<Request<C>>) -> Self {
        Selected { requests, voided: 0, postponed: BTreeMap::new(), held: BTreeMap::new() }
    }
}

/// The wait of a call that has been scheduled before.
#[derive(Clone, Copy)]
struct Wait {
    since: Instant,
    /// Whether it has been counted as delayed.
    is_counted: bool,
}

pub(super) struct Intake<C: Container> {
    /// The requests, in order. Those of one session have consecutive numbers.
    pub(super) requests: Vec<Request<C>>,
    /// The waits of the first requests. The requests after those have not been scheduled yet.
    waits: Vec<Wait>,
    /// The details of the user or effect behind each call that has one.
    pub(super) user_calls: UserCalls,
    /// The cluster time at which each call was first tried, if its caller gave one.
    pub(super) first_tries: FirstTries,
    /// The calls whose callers want the leader's decision before the commit.
    pub(super) wanted: Vec<(SessionId, CallNumber)>,
    /// The calls that their nodes have given up. They may not have arrived yet.
    pub(super) withdrawn: BTreeMap<SessionKey, BTreeSet<CallNumber>>,
    /// Whether the last batch had no space for requests that could have run.
    pub(super) has_more: bool,
}

impl<C: Container> Default for Intake<C> {
    fn default() -> Self {
        Intake {
            requests: Vec::new(),
            waits: Vec::new(),
            user_calls: UserCalls::new(),
            first_tries: FirstTries::new(),
            wanted: Vec::new(),
            withdrawn: BTreeMap::new(),
            has_more: false,
        }
    }
}

impl<C: Container> Intake<C> {
    /// Returns the number that follows the last waiting call of a session.
    pub(super) fn next_of(&self, key: SessionKey) -> Option<CallNumber> {
        self.requests.iter().rev().filter_map(key_of).find(|(session, _)| *session == key).map(|(_, last)| last.next())
    }

    /// Adds the calls from `next` on. `read` returns `None` for a method that this node cannot decode.
    pub(super) fn add<M>(
        &mut self,
        session: SessionKey,
        next: CallNumber,
        calls: Calls<M>,
        read: impl Fn(M) -> Option<C::Method>,
    ) {
        let floor = calls.floor;
        self.requests.reserve(calls.calls.len());
        let numbers = (calls.first.0..).map(CallNumber);
        for (number, call) in numbers.zip(calls.calls).filter(|(number, _)| *number >= next) {
            let call = match call {
                SentCall::Void => None,
                SentCall::Run { method, chosen, first_try, predict, user } => {
                    if let Some(user) = user {
                        self.user_calls.insert((session, number), *user);
                    }
                    if let Some(first_try) = first_try {
                        self.first_tries.insert((session, number), first_try);
                    }
                    if predict {
                        self.wanted.push((calls.session.clone(), number));
                    }
                    read(method).map(|method| (method, chosen))
                }
            };
            self.requests.push(match call {
                Some((method, chosen)) => Request::Call { session, number, floor, chosen, audit: None, method },
                // An undecodable call can never be decided, so its number is voided.
                None => Request::Void { session, number, floor },
            });
        }
    }

    /// Returns the rooms in which `room` effects make calls.
    pub(super) fn rooms_of_effects(&self, container: &C) -> BTreeSet<RoomName> {
        if self.user_calls.values().all(|user| user.source != CallSource::RoomEffect) {
            return BTreeSet::new();
        }
        let is_effect =
            |request: &&Request<C>| self.user(request).is_some_and(|user| user.source == CallSource::RoomEffect);
        self.requests.iter().filter(is_effect).filter_map(|request| room_of(container, request)).cloned().collect()
    }

    pub(super) fn user(&self, request: &Request<C>) -> Option<&UserCall> {
        self.user_calls.get(&key_of(request)?)
    }

    /// Returns the other rooms that the last discarded run of a call has reached.
    pub(super) fn reached(&self, request: &Request<C>) -> &[RoomName] {
        self.user(request).and_then(|user| user.trial.as_ref()).map_or(&[], |trial| &trial.rooms)
    }

    /// Returns a held room that a call is known to need.
    fn held_room<'a>(&'a self, store: &Store<C>, request: &'a Request<C>) -> Option<&'a RoomName> {
        let mut rooms = room_of(&**store.container(), request).into_iter().chain(self.reached(request));
        rooms.find(|room| store.holds().contains(room))
    }

    /// Gives each call that has just arrived the trial that `unpark` returns for it.
    pub(super) fn attach_trials(
        &mut self,
        mut unpark: impl FnMut(&Request<C>, Option<&UserCall>) -> Option<Box<Trial>>,
    ) {
        for request in self.requests.iter().skip(self.waits.len()) {
            if let Some((call, trial)) = key_of(request).zip(unpark(request, self.user(request))) {
                self.user_calls.entry(call).or_default().trial = Some(trial);
            }
        }
    }

    /// Returns whether any of the requests has been scheduled before.
    pub(super) fn has_waited(&self) -> bool {
        !self.waits.is_empty()
    }

    /// Describes the requests for the scheduler. `absent` is empty, or has [`Ask::absent`] for each. [`Ask::method`] is set
    /// only with `names_methods`.
    pub(super) fn asks<'a>(
        &'a self,
        store: &Store<C>,
        absent: &'a [Vec<RoomName>],
        names_methods: bool,
        now: Instant,
    ) -> Vec<Ask<'a>> {
        let container = &**store.container();
        let is_awake = |room| container.rooms().is_some_and(|rooms| rooms.contains(store.state(), room));
        let is_withdrawn = |(key, number): CallKey| self.withdrawn.get(&key).is_some_and(|it| it.contains(&number));
        let mut asks = Vec::with_capacity(self.requests.len());
        for (position, request) in self.requests.iter().enumerate() {
            let (method, chosen, user) = match request {
                Request::Call { method, chosen, .. } => (Some(method), chosen.as_deref(), self.user(request)),
                _ => (None, None, None),
            };
            // Another caller may choose an id that only looks like a page's.
            let is_of_page = user.is_some_and(|user| user.oldest_open.is_some());
            let page_call = chosen.filter(|_| is_of_page).and_then(|chosen| PageCall::parse(&chosen.id));
            let maker = maker_of(user, || method.map_or(0, encoded_length));
            let import_id = page_call.filter(|_| maker == Maker::Operator).map(|call| call.id_in(PageSeries::Import));
            let method_use = match (user, method) {
                (Some(user), Some(method)) if names_methods => Some(use_of(user, name_of(method).as_deref())),
                _ => None,
            };
            asks.push(Ask {
                session: key_of(request).map(|(session, _)| session),
                since: self.waits.get(position).map_or(now, |wait| wait.since),
                room: room_of(container, request).map(|name| CalledRoom { name, is_awake: is_awake(name) }),
                absent: absent.get(position).map_or(&[], Vec::as_slice),
                trial: user.and_then(|user| user.trial.as_deref()),
                maker,
                payer: user.and_then(payer_of),
                method: method_use,
                page: page_call.map(|call| call.page),
                is_import: import_id.zip(chosen).is_some_and(|(id, chosen)| id == *chosen.id),
                has_id: chosen.is_some(),
                may_wait: user.is_some_and(UserCall::may_wait),
                is_held: self.held_room(store, request).is_some(),
                is_withdrawn: key_of(request).is_some_and(is_withdrawn),
                table_delay: None,
            });
        }
        asks
    }

    /// Takes all requests, none of which has waited.
    pub(super) fn select_all(&mut self) -> Selected<C> {
        debug_assert!(self.waits.is_empty(), "a request that has waited needs the scheduler");
        self.has_more = false;
        Selected::of(std::mem::take(&mut self.requests))
    }

    /// Takes the requests that do not stay on the leader. `count` is called once for each call that a limit delays.
    ///
    /// A call that fails or waits elsewhere goes into the batch with a refusal, because its number must still be decided.
    pub(super) fn select(
        &mut self,
        store: &Store<C>,
        schedule: Schedule,
        now: Instant,
        mut count: impl FnMut(Delay),
    ) -> Selected<C> {
        assert_eq!(schedule.rulings.len(), self.requests.len(), "each request has one ruling");
        self.has_more = schedule.has_more;
        self.waits.resize(self.requests.len(), Wait { since: now, is_counted: false });
        for (position, delay) in schedule.delays {
            let wait = &mut self.waits[position];
            if !wait.is_counted {
                wait.is_counted = true;
                count(delay);
            }
        }

        for user in self.user_calls.values_mut() {
            user.is_measured = false;
        }
        for position in schedule.measured {
            if let Some(user) = key_of(&self.requests[position]).and_then(|call| self.user_calls.get_mut(&call)) {
                user.is_measured = true;
            }
        }

        let requests = std::mem::take(&mut self.requests);
        let waits = std::mem::take(&mut self.waits);
        let mut selected = Selected::of(Vec::new());
        for ((request, wait), ruling) in requests.into_iter().zip(waits).zip(schedule.rulings) {
            match (ruling, key_of(&request)) {
                (Ruling::Wait(WaitAt::Leader), _) => {
                    self.requests.push(request);
                    self.waits.push(wait);
                    continue;
                }
                (Ruling::Wait(place), Some((session, number))) => {
                    selected.voided += 1;
                    if place == WaitAt::Node {
                        selected.postponed.entry(session).or_default().push(number);
                    } else if let Some(room) = self.held_room(store, &request) {
                        selected.held.entry((session, room.clone())).or_default().push(number);
                    }
                    self.refuse((session, number), Refusal::Later);
                }
                (Ruling::Fail(failure), Some(call)) => self.refuse(call, Refusal::Failed(failure)),
                (Ruling::Run, _) | (_, None) => {}
            }
            selected.requests.push(request);
        }
        selected
    }

    fn refuse(&mut self, call: CallKey, refusal: Refusal) {
        self.user_calls.entry(call).or_default().refusal = Some(refusal);
    }

    /// Puts selected requests back in front, so that they are scheduled again.
    pub(super) fn put_back(&mut self, requests: Vec<Request<C>>, now: Instant) {
        for user in self.user_calls.values_mut() {
            user.refusal = None;
        }
        self.waits.splice(0..0, requests.iter().map(|_| Wait { since: now, is_counted: false }));
        self.requests.splice(0..0, requests);
        // The leader takes no new calls until these have been scheduled.
        self.has_more = true;
    }

    /// Drops the waiting calls of a session, because its node sends them again after earlier ones.
    pub(super) fn drop_session(&mut self, key: SessionKey) {
        let is_kept = |request: &Request<C>| key_of(request).is_none_or(|(session, _)| session != key);
        // Each wait belongs to the request at the same position.
        let mut kept = self.requests.iter().map(is_kept);
        self.waits.retain(|_| kept.next() == Some(true));
        self.requests.retain(is_kept);
    }

    /// Forgets the details of the calls that no longer wait.
    pub(super) fn end_batch(&mut self) {
        if self.requests.is_empty() {
            self.user_calls.clear();
            self.first_tries.clear();
            return;
        }
        // The calls of a session leave in order, so all from its first waiting call on still wait.
        let mut first_waiting = BTreeMap::new();
        for (session, number) in self.requests.iter().filter_map(key_of) {
            first_waiting.entry(session).or_insert(number);
        }
        let waits = |(session, number): &CallKey| first_waiting.get(session).is_some_and(|first| first <= number);
        self.user_calls.retain(|call, _| waits(call));
        self.first_tries.retain(|call, _| waits(call));
    }
}
