//! Wraps the user's container for simulation. The wrapper behaves the same, but adds an id ("tag") to every call and
//! action, and a fingerprint ("trail") to every state, so that the checkers can identify them.

use std::io::{Read, Write};
use std::sync::Arc;
use std::time::Duration;

use conflux::RoomKind;
use conflux::laps::{self, Lap};
use conflux::lookups::AwakeRooms;
use conflux::runtime::{Derived, Judgement, Liveness, Runtime, RuntimeRef, Submission};
use conflux::sleep::{PutState, Row, Transition};
use conflux::{
    Agenda, Agendas, BatchContext, Bookmark, Call, CallError, Container, Context, Decided, Decision, Digest, Effect,
    Failure, Job, Payload, PayloadError, Presence, Reduction, Reject, RoomAccess, RoomName, Shape, Users, ViewError,
    Wake,
};
use serde_json::{Value, json};

use crate::subject::calls::{Calls, OwnCallPurpose, page_and_number};
use crate::subject::erased::{AnyAction, AnyMethod, AnyRejection, AnyState, Erased};
use crate::subject::program::{BROKEN, NodeProgram};
use crate::subject::tagged::{Marked, Tagged, Trail, fnv, marked, mix};
use crate::subject::users::reader_of;

/// The hidden method by which a page makes a [prepared](Calls::prepare) call. Its argument is the call's tag.
pub(crate) const PREPARED_CALL: &str = "$call";

/// The hidden view that reports the trail and the caller's claims. It does so in a rejection, because a granted view
/// would make its user present. It takes the name and the arguments of another view, and depends on the same rooms.
pub(crate) const POSITION_VIEW: &str = "$position";

/// The name of the hidden signal, whose value is its two arguments.
pub(crate) const COUNTER_SIGNAL: &str = "counter";

/// Returns whether a user receives that signal at an index. Users keep entering and leaving its audience.
pub(crate) fn is_in_audience(index: u64, user: &conflux::Caller) -> bool {
    !(index + user.id().bytes().map(u64::from).sum::<u64>()).is_multiple_of(4)
}

/// Returns the time that the call or view `nth` reports. A third take longer than a room's turn.
fn cost(seed: u64, nth: u64) -> Duration {
    let drawn = mix(seed ^ mix(nth));
    Duration::from_micros(if drawn.is_multiple_of(3) { 2_000 + drawn % 13_000 } else { drawn % 400 })
}

/// Returns the time that the call `tag` reports. In a quarter of the runs, every second page makes only very slow calls.
fn call_cost(seed: u64, tag: u64) -> Duration {
    let is_greedy = seed.is_multiple_of(4) && page_and_number(tag).is_some_and(|(page, _)| page.is_multiple_of(2));
    cost(seed, tag) + if is_greedy { Duration::from_millis(300) } else { Duration::ZERO }
}

/// A simulated container ends its batch after this time, as a real one does.
const BATCH_TIME_MAX: Duration = Duration::from_millis(25);

/// The user's container as simulated nodes run it, with ids added to its calls and fingerprints to its states.
pub(crate) struct Observed {
    pub(crate) inner: Arc<Erased>,
    /// Added to the version, to simulate a different release.
    pub(crate) version_ahead: u32,
    /// The number of filler bytes in snapshots.
    pub(crate) ballast: usize,
    /// Whether a leader reuses the state that it computed before the commit, instead of running the reducer again after
    /// it.
    pub(crate) copies_at_once: bool,
    /// Whether a higher version converts the state with the container's `migrate`.
    pub(crate) has_migration: bool,
    /// The seed from which calls and views draw the time that they report, or `None` if they take no time.
    pub(crate) costs: Option<u64>,
    /// The calls that leaders have decided.
    pub(crate) decided: Arc<Calls>,
    pub(crate) program: NodeProgram,
}

impl Observed {
    /// Wraps a container with call ids and state fingerprints only: no version offset and no filler in snapshots.
    pub(crate) fn plain(inner: Arc<Erased>, decided: Arc<Calls>, program: NodeProgram) -> Observed {
        Observed {
            inner,
            version_ahead: 0,
            ballast: 0,
            copies_at_once: false,
            has_migration: false,
            costs: None,
            decided,
            program,
        }
    }

    fn running(&self, program: NodeProgram) -> Observed {
        Observed { inner: self.inner.clone(), decided: self.decided.clone(), program, ..*self }
    }

    /// Changes the user's state as an upgrade from `from_version` to this code does.
    pub(crate) fn convert(&self, from_version: u32, state: &mut AnyState) {
        if self.has_migration && from_version < Container::version(self) {
            Erased::migrate(&self.inner, Erased::version(&self.inner) - 1, state);
        }
    }

    fn inner_rooms(&self) -> &dyn RoomAccess<AnyState, AnyMethod, AnyAction> {
        Erased::rooms(&self.inner).expect("the wrapper has rooms only if the container does")
    }

    /// Removes the version from a sleeping room's bytes. Fails if the room is older than this code.
    fn without_version(&self, bytes: &[u8]) -> Result<Arc<[u8]>, PayloadError> {
        match bytes.split_first_chunk() {
            Some((version, rest)) if u32::from_le_bytes(*version) >= Container::version(self) => Ok(rest.into()),
            _ => Err(PayloadError::new("it was not converted for this version")),
        }
    }

    /// Returns the action that the user's container gets in place of `action`, if that loads or puts a room.
    fn inner_load(&self, action: &AnyAction) -> Result<Option<AnyAction>, PayloadError> {
        let Some(rooms) = Erased::rooms(&self.inner) else { return Ok(None) };
        let loaded = rooms.transition_of(action).and_then(Transition::loaded);
        let Some((room, bytes)) = rooms.room_of_action(action).zip(loaded) else { return Ok(None) };
        let bytes = self.without_version(bytes)?;
        if rooms.transition_of(action).is_some_and(Transition::is_put) {
            return Ok(Some(rooms.transition(room, Transition::Put { state: PutState::Saved(bytes), replaced: None })));
        }
        let row = Row { bytes, alarms: Default::default() };
        Ok(Some(rooms.transition(room, Transition::Load { row, converted: None })))
    }

    /// Tags the calls that an agenda asks the leader for.
    fn tag_agenda(&self, room: &Option<RoomName>, agenda: Agenda<AnyMethod>) -> Agenda<Tagged<AnyMethod>> {
        let effect = |Effect { id, kind, arguments, until, method, count }: Effect<AnyMethod>| {
            let count = count.map(|count| {
                let calls = self.decided.clone();
                let room = room.clone();
                let purpose = OwnCallPurpose::Attempt(id.clone());
                count.map(move |method| calls.own(room.as_ref(), purpose.clone(), method))
            });
            let calls = self.decided.clone();
            let room = room.clone();
            let purpose = OwnCallPurpose::Outcome(id.clone());
            let method = Box::new(move |outcome| calls.own(room.as_ref(), purpose.clone(), method(outcome)));
            Effect { id, kind, arguments, until, method, count }
        };
        let presence = |Presence { users, method }: Presence<AnyMethod>| {
            let calls = self.decided.clone();
            let room = room.clone();
            Presence::new(users, move |arrived: Vec<String>, left: Vec<String>| {
                let purpose = OwnCallPurpose::Presence { arrived: arrived.clone(), left: left.clone() };
                calls.own(room.as_ref(), purpose, method(arrived, left))
            })
        };
        let job = |job: Job<AnyMethod>| {
            let calls = self.decided.clone();
            let room = room.clone();
            let id = job.progress.id.clone();
            let purpose = if job.is_finishing { OwnCallPurpose::JobEnd(id) } else { OwnCallPurpose::JobStep(id) };
            job.map(move |method| calls.own(room.as_ref(), purpose.clone(), method))
        };
        Agenda {
            jobs: agenda.jobs.into_iter().map(job).collect(),
            wake: agenda.wake.map(|wake| wake.map(|wake| self.decided.timer(room.as_ref(), wake))),
            effects: agenda.effects.map(|effects| effects.into_iter().map(effect).collect()),
            presence: agenda.presence.map(|it| it.map(presence)),
            listing: agenda.listing,
            is_ended: agenda.is_ended,
        }
    }

    fn follow(&self, trail: Trail, batch: &BatchContext, reduction: &Reduction<'_, Tagged<AnyAction>>) -> Trail {
        let input = [
            batch.base.0,
            batch.stamps.time_ms,
            batch.stamps.elapsed.as_nanos() as u64,
            batch.seed,
            reduction.nth as u64,
            reduction.index.0,
            reduction.session.incarnation.0,
            reduction.session.number,
            reduction.number.0,
            fnv(reduction.session.node.as_bytes()),
            self.program.runs().into(),
        ];
        let mut bytes = Vec::new();
        // An encoding error would already have failed the call.
        let _ = reduction.action.encode(&mut bytes);
        trail.after(input.iter().fold(0, |hash, input| mix(hash ^ input)), &bytes)
    }
}

impl RoomAccess<Marked<AnyState>, Tagged<AnyMethod>, Tagged<AnyAction>> for Observed {
    fn kinds(&self) -> &[RoomKind] {
        self.inner_rooms().kinds()
    }

    fn method_of_kind(
        &self,
        room: &RoomName,
        name: &str,
        arguments: Vec<Value>,
    ) -> Result<Tagged<AnyMethod>, CallError> {
        if name == PREPARED_CALL {
            return self.method(name, arguments).map(|method| self.in_room(room, method));
        }
        Ok(self.decided.own(
            None,
            OwnCallPurpose::RoomEffect,
            self.inner_rooms().method_of_kind(room, name, arguments)?,
        ))
    }

    fn room_of_method<'a>(&self, method: &'a Tagged<AnyMethod>) -> Option<&'a RoomName> {
        self.inner_rooms().room_of_method(&method.value)
    }

    fn room_of_action<'a>(&self, action: &'a Tagged<AnyAction>) -> Option<&'a RoomName> {
        self.inner_rooms().room_of_action(&action.value)
    }

    fn rooms_of_parts<'a>(&self, action: &'a Tagged<AnyAction>) -> Vec<&'a RoomName> {
        self.inner_rooms().rooms_of_parts(&action.value)
    }

    fn is_only_result(&self, action: &Tagged<AnyAction>) -> bool {
        self.inner_rooms().is_only_result(&action.value)
    }

    fn in_room(&self, room: &RoomName, method: Tagged<AnyMethod>) -> Tagged<AnyMethod> {
        let Tagged { tag, seen, value, padding } = method;
        Tagged { tag, seen, value: self.inner_rooms().in_room(room, value), padding }
    }

    fn removal(&self, room: &RoomName) -> Tagged<AnyMethod> {
        self.decided.own(Some(room), OwnCallPurpose::Removal, self.inner_rooms().removal(room))
    }

    fn count(&self, state: &Marked<AnyState>) -> usize {
        self.inner_rooms().count(&state.state)
    }

    fn contains(&self, state: &Marked<AnyState>, room: &RoomName) -> bool {
        self.inner_rooms().contains(&state.state, room)
    }

    fn names(&self, state: &Marked<AnyState>) -> Vec<RoomName> {
        self.inner_rooms().names(&state.state)
    }

    fn invariant_in(&self, _: &Marked<AnyState>, _: &RoomName) -> Option<Result<(), String>> {
        None
    }

    fn invariant_of_all(&self, state: &Marked<AnyState>) -> Result<(), String> {
        self.inner_rooms().invariant_of_all(&state.state)
    }

    fn levels_in(&self, _: &Marked<AnyState>, _: &RoomName, _: usize) -> Option<usize> {
        None
    }

    fn write_room(&self, state: &Marked<AnyState>, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.inner_rooms().write_room(&state.state, room, text)
    }

    // A sleeping room starts with the version that wrote it, so that a missing conversion shows.
    fn save_room(&self, state: &Marked<AnyState>, room: &RoomName) -> Result<Vec<u8>, PayloadError> {
        Ok([&Container::version(self).to_le_bytes()[..], &self.inner_rooms().save_room(&state.state, room)?].concat())
    }

    fn state_of(
        &self,
        like: &Marked<AnyState>,
        rooms: &[(RoomName, Arc<[u8]>)],
    ) -> Result<Marked<AnyState>, PayloadError> {
        let rooms = rooms.iter().map(|(room, bytes)| Ok((room.clone(), self.without_version(bytes)?)));
        let rooms = rooms.collect::<Result<Vec<_>, PayloadError>>()?;
        Ok(Marked { state: self.inner_rooms().state_of(&like.state, &rooms)?, trail: like.trail })
    }

    fn state_of_json(
        &self,
        like: &Marked<AnyState>,
        room: &RoomName,
        json: &str,
    ) -> Result<Marked<AnyState>, PayloadError> {
        Ok(Marked { state: self.inner_rooms().state_of_json(&like.state, room, json)?, trail: like.trail })
    }

    fn merged(&self, state: &Marked<AnyState>, more: &Marked<AnyState>) -> Marked<AnyState> {
        Marked { state: self.inner_rooms().merged(&state.state, &more.state), trail: state.trail }
    }

    fn transition(&self, room: &RoomName, transition: Transition) -> Tagged<AnyAction> {
        let purpose = match transition {
            Transition::Sleep(_) => OwnCallPurpose::Sleep,
            Transition::Load { .. } => OwnCallPurpose::Load,
            Transition::Put { .. } => OwnCallPurpose::Put,
        };
        self.decided.own(Some(room), purpose, self.inner_rooms().transition(room, transition))
    }

    fn transition_of<'a>(&self, action: &'a Tagged<AnyAction>) -> Option<&'a Transition> {
        self.inner_rooms().transition_of(&action.value)
    }
}

impl Agendas<Marked<AnyState>, Tagged<AnyMethod>> for Observed {
    fn agendas(
        &self,
        state: &Marked<AnyState>,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<Tagged<AnyMethod>>> {
        let agendas = Erased::runtime(&self.inner).agendas(&state.state, rooms, is_whole, since);
        rooms.iter().zip(agendas).map(|(room, agenda)| self.tag_agenda(room, agenda)).collect()
    }

    fn is_effect_open(&self, state: &Marked<AnyState>, method: &Tagged<AnyMethod>, id: &Arc<str>) -> bool {
        Erased::runtime(&self.inner).is_effect_open(&state.state, &method.value, id)
    }
}

impl Runtime<Self> for Observed {
    fn decide_calls(
        &self,
        state: &mut Marked<AnyState>,
        batch: &BatchContext,
        mut calls: Vec<Submission<Tagged<AnyMethod>>>,
    ) -> Decided<Self> {
        if let Some(seed) = self.costs.filter(|_| laps::is_timed()) {
            let mut sum = Duration::ZERO;
            let mut nth = 0;
            while let Some(call) = calls.get(nth).filter(|_| sum <= BATCH_TIME_MAX) {
                let time = call_cost(seed, call.method.tag);
                self.decided.record_cost(call.method.tag, batch.seed, time);
                laps::record(Lap::Call(nth), time);
                sum += time;
                nth += 1;
            }
            calls.truncate(nth);
        }
        self.decided.record(&calls, batch.seed);
        let marks: Vec<_> =
            calls.iter().map(|call| (call.method.tag, call.method.padding, call.origin.clone())).collect();
        let untagged = |Submission { method, origin, requester }: Submission<Tagged<_>>| Submission {
            method: method.value,
            origin,
            requester,
        };
        let calls = calls.into_iter().map(untagged).collect();
        let Decided { decisions, damaged } = Erased::runtime(&self.inner).decide_calls(&mut state.state, batch, calls);
        let mut index = batch.base;
        let mut marked = Decided::with_capacity(decisions.len());
        marked.damaged = damaged;
        for (nth, (decision, (tag, padding, origin))) in decisions.into_iter().zip(marks).enumerate() {
            let seen = state.trail;
            marked.decisions.push(match decision {
                Decision::Action(value) => {
                    index = index.next();
                    let action = Tagged { tag, seen, value, padding };
                    let session = &origin.session;
                    let number = origin.number;
                    let reduction = Reduction { action: &action, index, nth, session, number };
                    state.trail = self.follow(state.trail, batch, &reduction);
                    Decision::Action(action)
                }
                Decision::Nothing => Decision::Nothing,
                Decision::Rejected(value) => Decision::Rejected(Tagged { tag, seen, value, padding: 0 }),
                Decision::Failed(failure) => Decision::Failed(failure),
            });
        }
        marked
    }

    fn judge(&self, state: &Marked<AnyState>, method: Tagged<AnyMethod>, context: &Context<'_>) -> Judgement<Self> {
        Derived(self).judge(state, method, context)
    }

    fn fingerprint(&self, method: &Tagged<AnyMethod>) -> Result<Digest, PayloadError> {
        method.digest()
    }

    fn shape(&self) -> Shape {
        Shape::of::<Self>()
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<Self> {
        Derived(self).for_history(version, code)
    }

    fn ignored_version(&self) -> Option<u32> {
        None
    }

    fn has_mutations(&self) -> bool {
        false
    }

    fn rows(
        &self,
        earlier: Option<&Marked<AnyState>>,
        state: &Marked<AnyState>,
        rooms: &[Option<RoomName>],
        tables: &[&conflux::Table],
    ) -> conflux::tables::Replacements {
        self.inner.runtime().rows(earlier.map(|it| &it.state), &state.state, rooms, tables)
    }

    fn awake_rooms(&self, state: &Marked<AnyState>) -> Option<Arc<dyn AwakeRooms>> {
        Erased::runtime(&self.inner).awake_rooms(&state.state)
    }
}

impl Container for Observed {
    type State = Marked<AnyState>;
    type Method = Tagged<AnyMethod>;
    type Action = Tagged<AnyAction>;
    type Rejection = Tagged<AnyRejection>;

    fn initial(&self) -> Self::State {
        Marked { state: self.inner.initial(), trail: Trail::default() }
    }

    fn decide(
        &self,
        state: &Self::State,
        method: Self::Method,
        context: &Context<'_>,
    ) -> Result<Option<Self::Action>, Self::Rejection> {
        let Tagged { tag, padding, .. } = method;
        let seen = state.trail;
        match self.inner.decide(&state.state, method.value, context) {
            Ok(action) => Ok(action.map(|value| Tagged { tag, seen, value, padding })),
            Err(value) => Err(Tagged { tag, seen, value, padding: 0 }),
        }
    }

    fn reduce(&self, _: &mut Self::State, _: &Self::Action, _: &Context<'_>) {
        unreachable!("stores and forks reduce whole batches")
    }

    fn version(&self) -> u32 {
        self.program.version(self.inner.version()) + self.version_ahead
    }

    fn code(&self) -> Digest {
        Digest(self.inner.code().0 ^ self.program.code())
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.inner.earlier_codes()
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        self.program.edition(self.inner.version())
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
        let program = self.program.of_edition(self.inner.version(), edition);
        program.map(|program| self.running(program)).ok_or_else(|| "this program lacks that version".into())
    }

    fn other_version(&self) -> Option<Self> {
        self.program.other_version().map(|program| self.running(program))
    }

    fn migrate(&self, from_version: u32, state: &mut Self::State) {
        self.convert(from_version, &mut state.state);
        // A sleeping room is converted in a state that already has the trail of the upgrade.
        if !conflux::on_copy::is_active() {
            state.trail = state.trail.after(self.program.runs().into(), b"upgrade");
        }
        // Panic after changing the state, so that a leaked partial change would be detected.
        assert_ne!(self.program, NodeProgram::Script(BROKEN), "migrate, on purpose");
    }

    fn extends(&self, _: &Self::State, _: &Self::State) -> bool {
        true
    }

    // One thread runs all nodes, so there is no other thread for slow work.
    fn may_take_long(&self) -> bool {
        false
    }

    fn copies_at_once(&self) -> bool {
        self.copies_at_once
    }

    fn wake(&self, state: &Self::State) -> Option<Wake<Self::Method>> {
        Some(self.decided.timer(None, self.inner.wake(&state.state)?))
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<Self::State, Self::Method, Self::Action>> {
        Erased::rooms(&self.inner)?;
        Some(self)
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }

    fn tables(&self) -> Vec<conflux::Table> {
        self.inner.tables()
    }

    fn users(&self) -> Users<Self::State, Self::Method> {
        let costs = self.costs;
        let users = Erased::users(&self.inner).wrapped(
            move |outer: &Self::State, _| {
                if let Some(seed) = costs {
                    conflux::long::pretend(cost(seed, outer.trail.length));
                }
                Ok(&outer.state)
            },
            |outer, disguise| Ok(Marked { state: disguise(&outer.state, None)?, trail: outer.trail }),
            |method: &Self::Method| Some(method.value.clone()),
        );
        if users.views_and_selects().next().is_none() {
            return users;
        }
        // The pages send a signal whose values they can check. The check for leaks runs the container's own.
        let has_signals = users.signals().next().is_some();
        let users = match has_signals {
            true => users
                .without_signals()
                .signal(COUNTER_SIGNAL, |_, _, value: (u64, u64)| Ok(Some(value)))
                .audience(|outer, viewer, _| is_in_audience(outer.trail.length, viewer.caller())),
            false => users,
        };
        let inner = Erased::users(&self.inner);
        users.json_view(POSITION_VIEW, move |outer, viewer, arguments| {
            let rooms = match (viewer.room(), arguments) {
                (room @ Some(_), [Value::String(name), arguments @ ..]) => {
                    let reader = reader_of(&inner, room, name);
                    inner.run_live(room, (reader, name), &outer.state, viewer.caller(), arguments, Liveness::Once).rooms
                }
                _ => Vec::new(),
            };
            let names = Vec::from_iter(rooms.iter().map(ToString::to_string));
            viewer.record_rooms(rooms);
            let Trail { length, hash } = outer.trail;
            let data = json!({"length": length, "hash": hash, "claims": viewer.caller().claims(), "reads": names});
            Err(ViewError::Rejected(Reject { message: String::new(), data: Some(data) }))
        })
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<Self::Method, CallError> {
        let tag = arguments.first().and_then(Value::as_u64).filter(|_| name == PREPARED_CALL);
        match tag.and_then(|tag| self.decided.prepared(tag)) {
            Some(method) => Ok(method),
            // Apart from pages, only the effect `room` builds a call from its name.
            None => {
                Ok(self.decided.own(None, OwnCallPurpose::RoomEffect, Erased::method(&self.inner, name, arguments)?))
            }
        }
    }

    fn methods(&self) -> Vec<String> {
        self.inner.methods()
    }

    fn save(&self, state: &Self::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        let mut head = Vec::new();
        state.trail.write(&mut head);
        head.extend_from_slice(&(self.ballast as u64).to_le_bytes());
        head.resize(head.len() + self.ballast, b'b');
        output.write_all(&head).map_err(PayloadError::new)?;
        Ok(marked(state.trail, self.inner.save(&state.state, output)?))
    }

    fn restore(&self, input: &mut dyn Read) -> Result<Self::State, PayloadError> {
        let mut head = [0; Trail::BYTES + 8];
        input.read_exact(&mut head).map_err(PayloadError::new)?;
        let trail = Trail::read(head.first_chunk().expect("it is longer"));
        let ballast = u64::from_le_bytes(*head.last_chunk().expect("it is longer"));
        std::io::copy(&mut input.take(ballast), &mut std::io::sink()).map_err(PayloadError::new)?;
        Ok(Marked { trail, state: self.inner.restore(input)? })
    }

    fn decide_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<Self::Method>>,
    ) -> Decided<Self> {
        self.decide_calls(state, batch, calls.into_iter().map(Submission::from).collect())
    }

    fn reduce_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, Self::Action>],
    ) -> Result<(), Failure> {
        let loads: Result<Vec<_>, _> = actions.iter().map(|it| self.inner_load(&it.action.value)).collect();
        let loads = loads.map_err(|error| Failure { message: error.to_string(), at: None })?;
        let inner: Vec<_> = actions
            .iter()
            .zip(&loads)
            .map(|(reduction, load)| Reduction {
                action: load.as_ref().unwrap_or(&reduction.action.value),
                index: reduction.index,
                nth: reduction.nth,
                session: reduction.session,
                number: reduction.number,
            })
            .collect();
        self.inner.reduce_batch(&mut state.state, batch, &inner)?;
        // The loads of a trial have no index of their own, and are not part of the history.
        for reduction in actions.iter().filter(|reduction| reduction.index != batch.base) {
            state.trail = self.follow(state.trail, batch, reduction);
        }
        Ok(())
    }
}
