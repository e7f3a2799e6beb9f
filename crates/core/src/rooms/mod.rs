//! Rooms: many independent states of one container, in one log.

mod awake;
mod by_name;
mod encoded;
mod erased;
mod in_room;
mod kind_set;
mod kinds;
mod states;

use std::io::{Read, Write};
use std::sync::Arc;

use serde_json::Value;

use crate::api::agenda::{Agenda, Agendas, Presence};
use crate::api::calls::Submission;
use crate::api::container::{
    BatchContext, Call, Container, Decided, Judgement, Reduction, Runtime, RuntimeRef, SampleScene, decide_each, holds,
    reduce_each, sample_in_chosen_room, sampled,
};
use crate::api::effects::{Bookmark, Effects};
use crate::api::hints;
use crate::api::reach::{Others, Search};
use crate::api::room_access::{NEEDS_ROOM, RoomAccess};
use crate::api::room_kind::{self, RoomKind};
use crate::api::table_reader::{AwakeRooms, Seeker};
use crate::api::table_rows::Replacements;
use crate::api::tables::Table;
use crate::api::unique::UniqueRule;
use crate::api::users::Users;
use crate::api::wake::Wake;
use crate::base::context::{Context, Random};
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::laps;
use crate::base::panics;
use crate::base::payload_error::PayloadError;
use crate::base::room::RoomName;
use crate::base::transition::Transition;
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;
use crate::value::payload::{Payload, decode_foreign};

use self::awake::AwakeStates;
use self::by_name::ByName;
use self::states::Initial;

pub use encoded::Encoded;
pub use erased::KindState;
pub use in_room::InRoom;
pub use kind_set::KindSet;
pub use kinds::{Kinds, KindsError};
pub use states::RoomStates;

/// Mixed into the code digest, so that a container and its rooms refuse each other's nodes and data.
const CODE_MARK: u128 = u128::from_be_bytes(*b"conflux rooms v1");

/// Runs a container once for each room. Every call names its room. It reaches other rooms only by [`Context::read`] and
/// [`Context::also`], and searches them by [`Context::find`] and [`Context::count`].
///
/// The first action in a room creates it from the initial state. The leader removes a room once it has
/// [ended](Container::ended). Timers, effects, presence and views work for each room separately, and the cost of an
/// action does not depend on the number of rooms.
///
/// To upgrade, wrap [`After`](crate::After) in `Rooms`. The container's own
/// [`decide_batch`](Container::decide_batch) and [`reduce_batch`](Container::reduce_batch) are not used.
/// [`Kinds`] builds rooms of several containers. `docs/rust/rooms.md` has an example.
pub struct Rooms<C: Container> {
    inner: Arc<C>,
    /// Set if `inner` is a [`KindSet`].
    by_name: Option<AsKinds<C>>,
    initial: Arc<Initial<C::State>>,
    invariant_of_all: Option<Invariant<C::State>>,
    tables: Arc<[Table]>,
    unique_rules: Vec<UniqueRule>,
}

type Invariant<S> = fn(&RoomStates<S>) -> Result<(), String>;

type AsKinds<C> = fn(&C) -> &dyn ByName<C>;

impl<C: Container> Rooms<C> {
    /// Creates the container of all rooms from that of one room.
    ///
    /// # Panics
    /// Panics if `container` has rooms already.
    pub fn new(container: C) -> Rooms<C> {
        assert!(container.rooms().is_none(), "Rooms::new: the container has rooms already");
        Rooms::with_kinds(container, None)
    }

    /// Adds an invariant over all rooms, such as a constant sum. A simulation checks it after every action, on a state that
    /// also has the sleeping rooms. A node in production never does.
    #[must_use]
    pub fn with_invariant_of_all(self, holds: fn(&RoomStates<C::State>) -> Result<(), String>) -> Rooms<C> {
        Rooms { invariant_of_all: Some(holds), ..self }
    }

    fn with_kinds(inner: C, by_name: Option<AsKinds<C>>) -> Rooms<C> {
        let initial = match by_name.map(|by_name| by_name(&inner)) {
            Some(set) => {
                let states = (0..set.kinds().len().max(1)).map(|nth| set.initial_of(nth));
                Initial { kinds: set.kinds().to_vec(), states: states.collect() }
            }
            None => Initial { kinds: Vec::new(), states: vec![inner.initial()] },
        };
        let tables: Arc<[Table]> = inner.tables().into();
        let unique_rules = UniqueRule::all_of(&tables);
        Rooms {
            inner: Arc::new(inner),
            by_name,
            initial: Arc::new(initial),
            invariant_of_all: None,
            tables,
            unique_rules,
        }
    }

    /// Returns the container of one room. `Arc<C>` is a container, too, but would forward each operation.
    fn inner(&self) -> &C {
        &self.inner
    }

    fn awake(&self, states: &RoomStates<C::State>) -> Arc<dyn AwakeRooms> {
        Arc::new(AwakeStates::<C> { container: Arc::clone(&self.inner), states: states.clone() })
    }

    /// Wraps another version of the inner container.
    fn wrap(&self, inner: C) -> Rooms<C> {
        Rooms { invariant_of_all: self.invariant_of_all, ..Rooms::with_kinds(inner, self.by_name) }
    }

    fn by_name(&self) -> Option<&dyn ByName<C>> {
        self.by_name.map(|by_name| by_name(self.inner()))
    }

    fn restore_room(&self, room: &RoomName, mut bytes: &[u8]) -> Result<C::State, PayloadError> {
        match self.by_name() {
            Some(set) => set.restore_of(self.initial.position(room).map_err(PayloadError::new)?, bytes),
            None => self.inner().restore(&mut bytes),
        }
    }

    /// Converts the rooms of `before` to this container's kinds.
    fn take_kinds(
        set: &dyn ByName<C>,
        before: &Self,
        states: &RoomStates<C::State>,
        is_trial: bool,
    ) -> Result<RoomStates<C::State>, Failure> {
        let convert =
            |states: &RoomStates<C::State>| states.try_sort(|room, state| set.take_room(before.inner(), room, state));
        let converted = convert(states)?;
        if is_trial {
            // In a saved and restored copy, a `HashMap` has a different order, as on another node.
            let failed = |error| erased::failure(format!("the state: {error}"));
            let mut saved = Vec::new();
            before.save(states, &mut saved).map_err(failed)?;
            let again = convert(&before.restore(&mut &*saved).map_err(failed)?)?;
            if again.digest().map_err(failed)? != converted.digest().map_err(failed)? {
                return Err(erased::failure(crate::log::edition::UNSTABLE_CONVERSION));
            }
        }
        Ok(converted)
    }
}

fn needs_room() -> Failure {
    Failure { message: NEEDS_ROOM.into(), at: None }
}

impl<C: Container> RoomAccess<RoomStates<C::State>, InRoom<C::Method>, InRoom<C::Action>> for Rooms<C> {
    fn kinds(&self) -> &[RoomKind] {
        &self.initial.kinds
    }

    fn method_of_kind(
        &self,
        room: &RoomName,
        name: &str,
        arguments: Vec<Value>,
    ) -> Result<InRoom<C::Method>, CallError> {
        let nth = room_kind::position_of_call(self.kinds(), room, name)?;
        let set = self.by_name().expect("the room has a kind");
        Ok(InRoom::new(room, set.method_of(nth, name, arguments)?))
    }

    fn room_of_method<'a>(&self, method: &'a InRoom<C::Method>) -> Option<&'a RoomName> {
        method.room()
    }

    fn room_of_action<'a>(&self, action: &'a InRoom<C::Action>) -> Option<&'a RoomName> {
        action.room()
    }

    fn rooms_of_parts<'a>(&self, action: &'a InRoom<C::Action>) -> Vec<&'a RoomName> {
        action.parts.iter().filter_map(InRoom::room).collect()
    }

    fn in_room(&self, room: &RoomName, method: InRoom<C::Method>) -> InRoom<C::Method> {
        InRoom { room: Some(room.clone()), ..method }
    }

    fn removal(&self, room: &RoomName) -> InRoom<C::Method> {
        InRoom::removal(room)
    }

    fn count(&self, state: &RoomStates<C::State>) -> usize {
        state.len()
    }

    fn contains(&self, state: &RoomStates<C::State>, room: &RoomName) -> bool {
        state.get(room).is_some()
    }

    fn names(&self, state: &RoomStates<C::State>) -> Vec<RoomName> {
        state.iter().map(|(name, _)| name.clone()).collect()
    }

    fn invariant_in(&self, state: &RoomStates<C::State>, room: &RoomName) -> Option<Result<(), String>> {
        let result = state.get(room).map_or(Ok(()), |state| holds(self.inner(), state));
        Some(result.map_err(|why| format!("room {room:?}: {why}")))
    }

    fn invariant_of_all(&self, state: &RoomStates<C::State>) -> Result<(), String> {
        let holds = || self.invariant_of_all.map_or(Ok(()), |holds| holds(state));
        panics::caught("the invariant of all rooms", holds).map_err(|failure| failure.to_string()).flatten()
    }

    fn levels_in(&self, state: &RoomStates<C::State>, room: &RoomName, levels_max: usize) -> Option<usize> {
        state.get(room).map_or(Some(0), |state| Some(state.extent(levels_max)?.0))
    }

    fn write_room(
        &self,
        state: &RoomStates<C::State>,
        room: &RoomName,
        text: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        state.get(room).unwrap_or(self.initial.of(room).map_err(PayloadError::new)?).write_json(text)
    }

    fn export_room(
        &self,
        state: &RoomStates<C::State>,
        room: &RoomName,
        text: &mut Vec<u8>,
    ) -> Result<(), PayloadError> {
        state.get(room).unwrap_or(self.initial.of(room).map_err(PayloadError::new)?).write_unconverted_json(text)
    }

    fn save_room(&self, state: &RoomStates<C::State>, room: &RoomName) -> Result<Vec<u8>, PayloadError> {
        let own = state.get(room).unwrap_or(self.initial.of(room).map_err(PayloadError::new)?);
        let mut bytes = Vec::new();
        let digest = self.inner().save(own, &mut bytes)?;
        // The bytes replace the state on every node, and serde does not promise to read what it has written.
        match self.restore_room(room, &bytes)?.digest()? == digest {
            true => Ok(bytes),
            false => Err(PayloadError::new("the state is not read back as it was written")),
        }
    }

    fn state_of(
        &self,
        _: &RoomStates<C::State>,
        rooms: &[(RoomName, Arc<[u8]>)],
    ) -> Result<RoomStates<C::State>, PayloadError> {
        let mut states = self.initial();
        for (room, bytes) in rooms {
            states.insert(room, self.restore_room(room, bytes)?);
        }
        Ok(states)
    }

    fn state_of_json(
        &self,
        _: &RoomStates<C::State>,
        room: &RoomName,
        json: &str,
    ) -> Result<RoomStates<C::State>, PayloadError> {
        let value = crate::base::plain_json::from_str(json).map_err(PayloadError::new)?;
        let mut states = self.initial();
        states.insert(room, self.initial.of(room).map_err(PayloadError::new)?.with_json(value)?);
        Ok(states)
    }

    fn merged(&self, state: &RoomStates<C::State>, more: &RoomStates<C::State>) -> RoomStates<C::State> {
        state.merged(more)
    }

    fn transition(&self, room: &RoomName, transition: Transition) -> InRoom<C::Action> {
        InRoom { transition: Some(Arc::new(transition)), ..InRoom::removal(room) }
    }

    fn transition_of<'a>(&self, action: &'a InRoom<C::Action>) -> Option<&'a Transition> {
        action.transition.as_deref()
    }

    fn unique_rules(&self) -> &[UniqueRule] {
        &self.unique_rules
    }

    fn rooms_for_lookups(&self, state: &RoomStates<C::State>) -> Option<Arc<dyn AwakeRooms>> {
        (!self.tables.is_empty()).then(|| self.awake(state))
    }
}

impl<C: Container> Agendas<RoomStates<C::State>, InRoom<C::Method>> for Rooms<C> {
    fn agendas(
        &self,
        state: &RoomStates<C::State>,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<InRoom<C::Method>>> {
        let agenda = |nth: usize, room: &Option<RoomName>| {
            let room = room.clone()?;
            let agenda = self
                .inner()
                .runtime()
                .agendas(state.get(&room)?, &[None], is_whole, since.get(nth..=nth).unwrap_or_default())
                .pop()?;
            Some(agenda.map(move |method| InRoom::new(&room, method)))
        };
        let in_time = rooms.iter().enumerate().take_while(|(nth, _)| *nth == 0 || !laps::is_over());
        in_time.map(|(nth, room)| agenda(nth, room).unwrap_or_default()).collect()
    }

    fn is_effect_open(&self, state: &RoomStates<C::State>, method: &InRoom<C::Method>, id: &Arc<str>) -> bool {
        let state = method.room().and_then(|room| state.get(room));
        state
            .zip(method.value())
            .is_some_and(|(state, method)| self.inner().runtime().is_effect_open(state, method, id))
    }
}

impl<C: Container> Runtime<Self> for Rooms<C> {
    fn decide_calls(
        &self,
        state: &mut RoomStates<C::State>,
        batch: &BatchContext,
        calls: Vec<Submission<InRoom<C::Method>>>,
    ) -> Decided<Self> {
        decide_each(self, state, batch, calls.into_iter())
    }

    fn judge(
        &self,
        state: &RoomStates<C::State>,
        InRoom { room, value, transition, parts }: InRoom<C::Method>,
        context: &Context<'_>,
    ) -> Judgement<Self> {
        let room = room.ok_or_else(needs_room)?;
        let own = state.get(&room);
        let initial = self.initial.of(&room).map_err(erased::failure)?;
        let Some(method) = value else {
            return Ok(Ok(own.filter(|_| transition.is_none() && parts.is_empty()).map(|_| InRoom::removal(&room))));
        };
        let nth = context.nth;
        let search = || Search { seeker: Seeker { rooms: self.awake(state), nth }, tables: self.tables.clone() };
        let mut others = Others::new(state, RoomStates::find, Some(&room), Some(nth));
        others.search = Some(&search);
        let runtime = self.inner().runtime();
        let action = match runtime.judge(own.unwrap_or(initial), method, &context.of_method(&room, 0, &others))? {
            Ok(action) => action.map(|action| InRoom::new(&room, action)),
            Err(rejection) => return Ok(Err(rejection)),
        };
        let mut parts = Vec::new();
        let mut methods = 0;
        while let Some((room, method)) = others.next_call() {
            methods += 1;
            let named = |it: Failure| Failure { message: format!("room {room:?}: {}", it.message), ..it };
            let method = decode_foreign(&method)
                .map_err(|error| named(erased::failure(format!("the method is not one of this room: {error}"))))?;
            let own = state.get(&room).unwrap_or(self.initial.of(&room).map_err(erased::failure)?);
            match runtime.judge(own, method, &context.of_method(&room, methods, &others)).map_err(named)? {
                Ok(action) => parts.extend(action.map(|action| InRoom::new(&room, action))),
                Err(rejection) => return Ok(Err(rejection)),
            }
        }
        if parts.is_empty() {
            return Ok(Ok(action));
        }
        parts.splice(0..0, action);
        Ok(Ok(Some(InRoom::of_parts(Some(room), parts))))
    }

    fn fingerprint(&self, method: &InRoom<C::Method>) -> Result<Digest, PayloadError> {
        method.digest_by(|method| self.inner().runtime().fingerprint(method))
    }

    fn shape(&self) -> Shape {
        self.inner().runtime().shape()
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<Self> {
        self.inner().runtime().for_history(version, Digest(code.0 ^ CODE_MARK)).map(|inner| self.wrap(inner))
    }

    fn ignored_version(&self) -> Option<u32> {
        self.inner().runtime().ignored_version()
    }

    fn has_mutations(&self) -> bool {
        self.inner().runtime().has_mutations()
    }

    fn rows(
        &self,
        earlier: Option<&RoomStates<C::State>>,
        state: &RoomStates<C::State>,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements {
        let mut found = Vec::new();
        for room in rooms {
            let (room, own) = room.as_ref().and_then(|room| Some((room, state.get(room)?))).ok_or_else(needs_room)?;
            found.extend(self.inner().runtime().rows(earlier.and_then(|it| it.get(room)), own, &[None], tables)?);
        }
        Ok(found)
    }

    fn awake_rooms(&self, state: &RoomStates<C::State>) -> Option<Arc<dyn AwakeRooms>> {
        self.rooms_for_lookups(state)
    }
}

#[deny(clippy::missing_trait_methods)]
impl<C: Container> Container for Rooms<C> {
    type State = RoomStates<C::State>;
    type Method = InRoom<C::Method>;
    type Action = InRoom<C::Action>;
    type Rejection = C::Rejection;

    fn initial(&self) -> Self::State {
        RoomStates::new(Some(self.initial.clone()))
    }

    fn decide(
        &self,
        state: &Self::State,
        method: Self::Method,
        context: &Context<'_>,
    ) -> Result<Option<Self::Action>, C::Rejection> {
        self.judge(state, method, context).unwrap_or_else(|failure| panic!("{failure}"))
    }

    fn reduce(&self, state: &mut Self::State, action: &Self::Action, context: &Context<'_>) {
        if !action.parts.is_empty() {
            let mut context = *context;
            for (nth, part) in action.parts.iter().enumerate() {
                context.part = nth;
                self.reduce(state, part, &context);
            }
            return;
        }
        let room = action.room().expect("the action has no room: it belongs to a container without rooms");
        let initial = self.initial.of(room).unwrap_or_else(|why| panic!("{why}"));
        match action.value() {
            Some(action) => self.inner().reduce(state.get_mut(room, initial), action, context),
            None => match action.transition.as_ref().and_then(|transition| transition.loaded()) {
                Some(bytes) => state.insert(room, self.restore_room(room, bytes).unwrap_or_else(|why| panic!("{why}"))),
                None => state.remove(room),
            },
        }
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<Self::State, Self::Method, Self::Action>> {
        Some(self)
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }

    fn tables(&self) -> Vec<Table> {
        self.tables.to_vec()
    }

    // Only the rooms have timers, effects, presence and an end.
    fn wake(&self, _: &Self::State) -> Option<Wake<Self::Method>> {
        None
    }

    fn effects(&self, _: &Self::State, _: &mut Effects<Self::Method>) {}

    fn presence(&self, _: &Self::State) -> Option<Presence<Self::Method>> {
        None
    }

    fn ended(&self, _: &Self::State) -> bool {
        false
    }

    fn decide_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<Self::Method>>,
    ) -> Decided<Self> {
        decide_each(self, state, batch, calls.into_iter().map(Submission::from))
    }

    fn reduce_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, Self::Action>],
    ) -> Result<(), Failure> {
        reduce_each(self, state, batch, actions)
    }

    fn try_reduce(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        action: &Reduction<'_, Self::Action>,
    ) -> Result<(), Failure> {
        reduce_each(self, state, batch, std::slice::from_ref(action))
    }

    fn users(&self) -> Users<Self::State, Self::Method> {
        let in_rooms = |users: Users<C::State, C::Method>| {
            let users = users.wrapped(
                |states: &Self::State, room| room.and_then(|room| states.get_or_initial(room)).ok_or_else(needs_room),
                |states, disguise| {
                    states.try_sort(|room, state| Ok(Some((room.clone(), disguise(state, Some(room))?))))
                },
                |method: &Self::Method| method.value.clone(),
            );
            users.reading(RoomStates::find)
        };
        match (self.by_name(), self.kinds()) {
            (None, _) => in_rooms(self.inner().users()),
            (Some(set), []) => in_rooms(set.users_of(0)),
            (Some(set), kinds) => {
                Users::of_kinds(kinds, (0..kinds.len()).map(|nth| in_rooms(set.users_of(nth))).collect(), InRoom::room)
            }
        }
    }

    fn invariant(&self, state: &Self::State) -> Result<(), String> {
        state.iter().filter_map(|(room, _)| self.invariant_in(state, room)).collect()
    }

    fn sample_in(
        &self,
        scene: SampleScene<'_, Self::State>,
        random: &mut Random,
    ) -> Result<Option<Self::Method>, String> {
        sample_in_chosen_room(self, scene, random)
    }

    fn sample(&self, random: &mut Random) -> Result<Option<Self::Method>, String> {
        room_kind::sample_call(self.kinds(), random, |room, random| {
            let method = match self.by_name() {
                Some(set) => set.sample_of(self.initial.position(room).map_err(|error| error.to_string())?, random),
                None => sampled(self.inner(), random),
            };
            Ok(method?.map(|method| InRoom::new(room, method)))
        })
    }

    fn version(&self) -> u32 {
        self.inner().version()
    }

    fn migrate(&self, from_version: u32, states: &mut Self::State) {
        let migrate = |state: &C::State| {
            let mut state = state.clone();
            panics::caught("migrate", || self.inner().migrate(from_version, &mut state)).map(|()| state)
        };
        *states = states.try_map(migrate).unwrap_or_else(|failure| panic!("{failure}")).with_initial(&self.initial);
    }

    fn take_over(&self, before: &Self, states: &mut Self::State, is_trial: bool) -> Result<(), Failure> {
        let take_over = |state: &C::State| {
            let mut state = state.clone();
            self.inner().take_over(before.inner(), &mut state, is_trial).map(|()| state)
        };
        let converted = match self.by_name() {
            Some(set) => Rooms::take_kinds(set, before, states, is_trial),
            None => states.try_map(take_over),
        };
        *states = converted?.with_initial(&self.initial);
        Ok(())
    }

    fn methods(&self) -> Vec<String> {
        self.inner().methods()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<Self::Method, CallError> {
        Ok(InRoom::of(None, Some(self.inner().method(name, arguments)?)))
    }

    fn save(&self, state: &Self::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        state.write_by(output, |state, bytes| self.inner().save(state, bytes))
    }

    fn restore(&self, input: &mut dyn Read) -> Result<Self::State, PayloadError> {
        Ok(RoomStates::read_by(input, |room, bytes| self.restore_room(room, bytes))?.with_initial(&self.initial))
    }

    fn code(&self) -> Digest {
        Digest(self.inner().code().0 ^ CODE_MARK)
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.inner().earlier_codes().into_iter().map(|code| Digest(code.0 ^ CODE_MARK)).collect()
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        self.inner().edition()
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
        let inner = self.inner().of_edition(edition)?;
        if inner.rooms().is_some() { Err("the code has rooms of its own".into()) } else { Ok(self.wrap(inner)) }
    }

    fn other_version(&self) -> Option<Self> {
        self.inner().other_version().map(|inner| self.wrap(inner))
    }

    fn may_take_long(&self) -> bool {
        hints::may_take_long(self.inner())
    }

    fn tells_when_long(&self) -> bool {
        hints::tells_when_long(self.inner())
    }

    /// The leader then holds each room once, instead of in its working copy and in the committed state.
    fn copies_at_once(&self) -> bool {
        true
    }

    fn probe_migration(&self, _: &Self::State, _: Option<&str>, _: u32) -> Option<Result<Self::State, Failure>> {
        None
    }

    fn can_reduce(&self, _: &Self::Action) -> bool {
        true
    }

    fn rejection_with(&self, message: &str) -> Option<C::Rejection> {
        self.inner().rejection_with(message)
    }

    fn parameters(&self) -> std::collections::BTreeMap<String, Vec<Option<String>>> {
        std::collections::BTreeMap::new()
    }

    fn argument_schemas(&self) -> std::collections::BTreeMap<String, serde_json::Value> {
        std::collections::BTreeMap::new()
    }

    fn migrates(&self) -> bool {
        hints::migrates(self.inner())
    }

    fn extends(&self, earlier: &Self::State, states: &Self::State) -> bool {
        let extends = |(name, earlier): (&RoomName, _)| {
            states.get(name).is_some_and(|state| hints::extends(self.inner(), earlier, state))
        };
        earlier.iter().all(extends)
    }
}
