//! Converts between a container's own types and the erased ones. Only this code is compiled for each container.

use std::io::{Read, Write};
use std::sync::Arc;

use conflux::container::SampleScene;
use conflux::lookups::AwakeRooms;
use conflux::runtime::{Judgement, Runtime, Submission};
use conflux::sleep::Transition;
use conflux::tables::Replacements;
use conflux::{
    Agenda, Agendas, BatchContext, Bookmark, CallError, Container, Context, Decided, Decision, Digest, Failure,
    PayloadError, Random, Reduction, RoomAccess, RoomKind, RoomName, Shape, Table, Users, Wake,
};
use serde_json::Value;

use super::values::{AnyAction, AnyMethod, AnyRejection, AnyState};

/// The user's container, seen through the erased types.
pub(super) struct Typed<C>(pub(super) Arc<C>);

impl<C: Container> Typed<C> {
    fn inner(&self) -> &C {
        &self.0
    }

    fn inner_rooms(&self) -> &dyn RoomAccess<C::State, C::Method, C::Action> {
        self.inner().rooms().expect("the wrapper has rooms only if the container does")
    }

    fn own_method(method: &AnyMethod) -> C::Method {
        method.get::<C::Method>().clone()
    }
}

impl<C: Container> Container for Typed<C> {
    type State = AnyState;
    type Method = AnyMethod;
    type Action = AnyAction;
    type Rejection = AnyRejection;

    fn initial(&self) -> AnyState {
        AnyState::new(self.inner().initial())
    }

    fn decide(
        &self,
        state: &AnyState,
        method: AnyMethod,
        context: &Context<'_>,
    ) -> Result<Option<AnyAction>, AnyRejection> {
        let action = self.inner().decide(state.get(), Self::own_method(&method), context).map_err(AnyRejection::new)?;
        Ok(action.map(AnyAction::new))
    }

    fn reduce(&self, state: &mut AnyState, action: &AnyAction, context: &Context<'_>) {
        self.inner().reduce(state.get_mut(), action.get(), context);
    }

    fn reduce_batch(
        &self,
        state: &mut AnyState,
        batch: &BatchContext,
        actions: &[Reduction<'_, AnyAction>],
    ) -> Result<(), Failure> {
        let mut own_actions = Vec::with_capacity(actions.len());
        for &Reduction { action, index, nth, session, number } in actions {
            own_actions.push(Reduction { action: action.get(), index, nth, session, number });
        }
        self.inner().reduce_batch(state.get_mut(), batch, &own_actions)
    }

    fn wake(&self, state: &AnyState) -> Option<Wake<AnyMethod>> {
        let Wake { at, method } = self.inner().wake(state.get())?;
        Some(Wake { at, method: AnyMethod::new(method) })
    }

    fn users(&self) -> Users<AnyState, AnyMethod> {
        self.inner().users().wrapped(
            |state: &AnyState, _| Ok(state.get()),
            |state, disguise| disguise(state.get(), None).map(AnyState::new),
            |method| Some(Self::own_method(method)),
        )
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<AnyState, AnyMethod, AnyAction>> {
        self.inner().rooms()?;
        Some(self)
    }

    fn tables(&self) -> Vec<Table> {
        self.inner().tables()
    }

    fn invariant(&self, state: &AnyState) -> Result<(), String> {
        self.inner().invariant(state.get())
    }

    fn sample_in(&self, scene: SampleScene<'_, AnyState>, random: &mut Random) -> Result<Option<AnyMethod>, String> {
        let SampleScene { state, caller, choose_room } = scene;
        let scene = SampleScene { state: state.get::<C::State>(), caller, choose_room };
        Ok(self.inner().sample_in(scene, random)?.map(AnyMethod::new))
    }

    fn version(&self) -> u32 {
        self.inner().version()
    }

    fn migrate(&self, from_version: u32, state: &mut AnyState) {
        self.inner().migrate(from_version, state.get_mut());
    }

    fn code(&self) -> Digest {
        self.inner().code()
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.inner().earlier_codes()
    }

    fn methods(&self) -> Vec<String> {
        self.inner().methods()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<AnyMethod, CallError> {
        self.inner().method(name, arguments).map(AnyMethod::new)
    }

    fn save(&self, state: &AnyState, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.inner().save(state.get(), output)
    }

    fn restore(&self, input: &mut dyn Read) -> Result<AnyState, PayloadError> {
        self.inner().restore(input).map(AnyState::new)
    }
}

impl<C: Container> Agendas<AnyState, AnyMethod> for Typed<C> {
    fn agendas(
        &self,
        state: &AnyState,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<AnyMethod>> {
        let agendas = self.inner().runtime().agendas(state.get(), rooms, is_whole, since);
        agendas.into_iter().map(|agenda| agenda.map(AnyMethod::new)).collect()
    }

    fn is_effect_open(&self, state: &AnyState, method: &AnyMethod, id: &Arc<str>) -> bool {
        self.inner().runtime().is_effect_open(state.get(), method.get(), id)
    }
}

/// `E` is [`Erased`](super::Erased), which this file cannot name without an import cycle.
impl<C, E> Runtime<E> for Typed<C>
where
    C: Container,
    E: Container<State = AnyState, Method = AnyMethod, Action = AnyAction, Rejection = AnyRejection>,
{
    fn decide_calls(
        &self,
        state: &mut AnyState,
        batch: &BatchContext,
        calls: Vec<Submission<AnyMethod>>,
    ) -> Decided<E> {
        let mut own_calls = Vec::with_capacity(calls.len());
        for Submission { method, origin, requester } in calls {
            own_calls.push(Submission { method: Self::own_method(&method), origin, requester });
        }
        let Decided { decisions, damaged } = self.inner().runtime().decide_calls(state.get_mut(), batch, own_calls);
        let erase = |decision| match decision {
            Decision::Action(action) => Decision::Action(AnyAction::new(action)),
            Decision::Nothing => Decision::Nothing,
            Decision::Rejected(rejection) => Decision::Rejected(AnyRejection::new(rejection)),
            Decision::Failed(failure) => Decision::Failed(failure),
        };
        Decided { decisions: decisions.into_iter().map(erase).collect(), damaged }
    }

    fn judge(&self, state: &AnyState, method: AnyMethod, context: &Context<'_>) -> Judgement<E> {
        let decided = self.inner().runtime().judge(state.get(), Self::own_method(&method), context)?;
        Ok(decided.map(|action| action.map(AnyAction::new)).map_err(AnyRejection::new))
    }

    fn fingerprint(&self, method: &AnyMethod) -> Result<Digest, PayloadError> {
        self.inner().runtime().fingerprint(method.get())
    }

    fn shape(&self) -> Shape {
        self.inner().runtime().shape()
    }

    fn for_history(&self, _: u32, _: Digest) -> Option<E> {
        None
    }

    fn ignored_version(&self) -> Option<u32> {
        self.inner().runtime().ignored_version()
    }

    fn has_mutations(&self) -> bool {
        self.inner().runtime().has_mutations()
    }

    fn rows(
        &self,
        earlier: Option<&AnyState>,
        state: &AnyState,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements {
        self.inner().runtime().rows(earlier.map(AnyState::get), state.get(), rooms, tables)
    }

    fn awake_rooms(&self, state: &AnyState) -> Option<Arc<dyn AwakeRooms>> {
        self.inner().runtime().awake_rooms(state.get())
    }
}

impl<C: Container> RoomAccess<AnyState, AnyMethod, AnyAction> for Typed<C> {
    fn kinds(&self) -> &[RoomKind] {
        self.inner_rooms().kinds()
    }

    fn method_of_kind(&self, room: &RoomName, name: &str, arguments: Vec<Value>) -> Result<AnyMethod, CallError> {
        self.inner_rooms().method_of_kind(room, name, arguments).map(AnyMethod::new)
    }

    fn room_of_method<'a>(&self, method: &'a AnyMethod) -> Option<&'a RoomName> {
        self.inner_rooms().room_of_method(method.get())
    }

    fn room_of_action<'a>(&self, action: &'a AnyAction) -> Option<&'a RoomName> {
        self.inner_rooms().room_of_action(action.get())
    }

    fn rooms_of_parts<'a>(&self, action: &'a AnyAction) -> Vec<&'a RoomName> {
        self.inner_rooms().rooms_of_parts(action.get())
    }

    fn is_only_result(&self, action: &AnyAction) -> bool {
        self.inner_rooms().is_only_result(action.get())
    }

    fn in_room(&self, room: &RoomName, method: AnyMethod) -> AnyMethod {
        AnyMethod::new(self.inner_rooms().in_room(room, Self::own_method(&method)))
    }

    fn removal(&self, room: &RoomName) -> AnyMethod {
        AnyMethod::new(self.inner_rooms().removal(room))
    }

    fn count(&self, state: &AnyState) -> usize {
        self.inner_rooms().count(state.get())
    }

    fn contains(&self, state: &AnyState, room: &RoomName) -> bool {
        self.inner_rooms().contains(state.get(), room)
    }

    fn names(&self, state: &AnyState) -> Vec<RoomName> {
        self.inner_rooms().names(state.get())
    }

    fn invariant_in(&self, state: &AnyState, room: &RoomName) -> Option<Result<(), String>> {
        self.inner_rooms().invariant_in(state.get(), room)
    }

    fn invariant_of_all(&self, state: &AnyState) -> Result<(), String> {
        self.inner_rooms().invariant_of_all(state.get())
    }

    fn levels_in(&self, state: &AnyState, room: &RoomName, levels_max: usize) -> Option<usize> {
        self.inner_rooms().levels_in(state.get(), room, levels_max)
    }

    fn write_room(&self, state: &AnyState, room: &RoomName, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        self.inner_rooms().write_room(state.get(), room, text)
    }

    fn save_room(&self, state: &AnyState, room: &RoomName) -> Result<Vec<u8>, PayloadError> {
        self.inner_rooms().save_room(state.get(), room)
    }

    fn state_of(&self, like: &AnyState, rooms: &[(RoomName, Arc<[u8]>)]) -> Result<AnyState, PayloadError> {
        self.inner_rooms().state_of(like.get(), rooms).map(AnyState::new)
    }

    fn state_of_json(&self, like: &AnyState, room: &RoomName, json: &str) -> Result<AnyState, PayloadError> {
        self.inner_rooms().state_of_json(like.get(), room, json).map(AnyState::new)
    }

    fn merged(&self, state: &AnyState, more: &AnyState) -> AnyState {
        AnyState::new(self.inner_rooms().merged(state.get(), more.get()))
    }

    fn transition(&self, room: &RoomName, transition: Transition) -> AnyAction {
        AnyAction::new(self.inner_rooms().transition(room, transition))
    }

    fn transition_of<'a>(&self, action: &'a AnyAction) -> Option<&'a Transition> {
        self.inner_rooms().transition_of(action.get())
    }
}
