//! The container of one room of any kind. Each state knows its kind, which selects the functions to run.

use std::fmt::{Debug, Display};
use std::io::Write;
use std::sync::Arc;

use serde_json::Value;
use smol_str::SmolStr;

use crate::api::addressing::check_kinds;
use crate::api::agenda::{Agenda, Agendas};
use crate::api::calls::Submission;
use crate::api::container::{BatchContext, Container, Decided, Derived, Judgement, Runtime, RuntimeRef, decide_each};
use crate::api::effects::Bookmark;
use crate::api::room_kind::{self, RoomKind};
use crate::api::table_reader::AwakeRooms;
use crate::api::table_rows::Replacements;
use crate::api::tables::Table;
use crate::api::users::Users;
use crate::base::context::{Context, Random};
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::panics;
use crate::base::payload_error::PayloadError;
use crate::base::room::RoomName;
use crate::log::edition;
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;
use crate::rooms::by_name::ByName;
use crate::rooms::encoded::Encoded;
use crate::rooms::erased::{AnyContainer, KindState, failure};
use crate::value::payload::Payload;

/// Returns the new name and state of a room of the earlier release, or `None` to drop it.
pub(super) type Convert = Arc<dyn Fn(&RoomName, &KindState) -> Option<(RoomName, KindState)> + Send + Sync>;

/// The container of one kind.
pub(super) struct KindMember<R> {
    name: SmolStr,
    version: u32,
    methods: Vec<String>,
    tables: Vec<Table>,
    container: Box<dyn AnyContainer<R>>,
}

impl<R> KindMember<R> {
    pub(super) fn new<C: Container<Rejection = R>>(name: &str, container: C) -> KindMember<R> {
        KindMember {
            name: name.into(),
            version: container.version(),
            methods: container.methods(),
            tables: container.tables().into_iter().map(|table| table.of_kind(Some(name))).collect(),
            container: Box::new(container),
        }
    }

    fn adopt(&self, mut state: KindState) -> KindState {
        state.kind = self.name.clone();
        state
    }
}

/// One version of an application. Without `kinds`, it has one member for all rooms.
pub(super) struct Release<R> {
    pub(super) version: u32,
    pub(super) code: Digest,
    pub(super) kinds: Vec<RoomKind>,
    pub(super) members: Vec<KindMember<R>>,
}

/// The kinds of room inside the [`Rooms`](crate::Rooms) that [`Kinds::build`](crate::Kinds::build) returns.
pub struct KindSet<R> {
    own: Arc<Release<R>>,
    earlier: Option<(Arc<Release<R>>, Convert)>,
    runs_earlier: bool,
}

impl<R> KindSet<R> {
    pub(super) fn new(own: Release<R>, earlier: Option<(Release<R>, Convert)>) -> KindSet<R> {
        let earlier = earlier.map(|(release, convert)| (Arc::new(release), convert));
        KindSet { own: Arc::new(own), earlier, runs_earlier: false }
    }

    fn with(&self, runs_earlier: bool) -> KindSet<R> {
        KindSet { own: self.own.clone(), earlier: self.earlier.clone(), runs_earlier }
    }

    fn running(&self) -> &Release<R> {
        self.earlier.as_ref().filter(|_| self.runs_earlier).map_or(&self.own, |(earlier, _)| earlier)
    }

    fn member(&self, state: &KindState) -> &KindMember<R> {
        let member = self.running().members.iter().find(|member| member.name == state.kind);
        member.expect("a state has a kind of the container that created it")
    }

    /// Checks that the running release knows every part of a call that was made with the new types.
    fn check_known(&self, state: &KindState, method: &Encoded) -> Result<(), Failure> {
        if !self.runs_earlier {
            return Ok(());
        }
        let is_whole = |known: Encoded| {
            let digest =
                |member: &KindMember<R>, method| member.container.recode(method).and_then(|it| it.digest()).ok();
            known == *method
                || self
                    .own
                    .members
                    .iter()
                    .any(|it| digest(it, &known).is_some_and(|own| Some(own) == digest(it, method)))
        };
        if self.member(state).container.recode(method).is_ok_and(is_whole) {
            return Ok(());
        }
        let new = self.own.version;
        let old = self.running().version;
        Err(failure(format!(
            "this call needs version {new} of the container. The cluster runs version {old} until all voters run the new program"
        )))
    }
}

impl<R: Payload + Debug + Display> ByName<Self> for KindSet<R> {
    fn kinds(&self) -> &[RoomKind] {
        &self.running().kinds
    }

    fn initial_of(&self, nth: usize) -> KindState {
        let member = &self.running().members[nth];
        member.adopt(member.container.initial_state())
    }

    fn users_of(&self, nth: usize) -> Users<KindState, Encoded> {
        let member = &self.running().members[nth];
        member.container.rules(member.name.clone())
    }

    fn method_of(&self, nth: usize, name: &str, arguments: Vec<Value>) -> Result<Encoded, CallError> {
        self.running().members[nth].container.call(name, arguments)
    }

    fn sample_of(&self, nth: usize, random: &mut Random) -> Result<Option<Encoded>, String> {
        self.running().members[nth].container.sample_call(random)
    }

    fn restore_of(&self, nth: usize, bytes: &[u8]) -> Result<KindState, PayloadError> {
        let member = &self.running().members[nth];
        Ok(member.adopt(member.container.restore_state(bytes)?))
    }

    fn take_room(
        &self,
        before: &Self,
        room: &RoomName,
        state: &KindState,
    ) -> Result<Option<(RoomName, KindState)>, Failure> {
        let Some((_, convert)) = self.earlier.as_ref().filter(|_| before.runs_earlier && !self.runs_earlier) else {
            return Ok(Some((room.clone(), state.clone())));
        };
        let from_version = before.member(state).version;
        let Some((room, mut state)) = panics::caught("converting the state", || convert(room, state))? else {
            return Ok(None);
        };
        check_kinds(self.kinds(), [&*room].into_iter(), before.kinds().is_empty()).map_err(failure)?;
        let member = &self.own.members[room_kind::position(self.kinds(), &room).map_err(failure)?];
        if !member.container.has_type_of(&state) {
            let mut bytes = Vec::new();
            let read = state.encode(&mut bytes).and_then(|()| member.container.restore_state(&bytes));
            state =
                read.map_err(|error| failure(format!("the kind {} cannot read the state: {error}", member.name)))?;
        }
        if from_version != member.version {
            member.container.migrate_state(from_version, &mut state)?;
        }
        Ok(Some((room, member.adopt(state))))
    }
}

impl<R: Payload + Debug + Display> Agendas<KindState, Encoded> for KindSet<R> {
    fn agendas(
        &self,
        state: &KindState,
        _: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<Encoded>> {
        vec![self.member(state).container.agenda(state, is_whole, since).unwrap_or_default()]
    }

    fn is_effect_open(&self, state: &KindState, method: &Encoded, id: &Arc<str>) -> bool {
        self.member(state).container.has_open_effect(state, method, id)
    }
}

impl<R: Payload + Debug + Display> Runtime<Self> for KindSet<R> {
    fn decide_calls(
        &self,
        state: &mut KindState,
        batch: &BatchContext,
        calls: Vec<Submission<Encoded>>,
    ) -> Decided<Self> {
        decide_each(self, state, batch, calls.into_iter())
    }

    fn judge(&self, state: &KindState, method: Encoded, context: &Context<'_>) -> Judgement<Self> {
        self.check_known(state, &method)?;
        self.member(state).container.judge_call(state, &method, context)
    }

    fn fingerprint(&self, method: &Encoded) -> Result<Digest, PayloadError> {
        method.digest()
    }

    fn shape(&self) -> Shape {
        match self.running() {
            Release { kinds, members, .. } if kinds.is_empty() => members[0].container.schema(),
            Release { members, .. } => Shape::of_parts(members.iter().map(|it| (&*it.name, it.container.schema()))),
        }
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
        _: Option<&KindState>,
        state: &KindState,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements {
        Derived(self).rows(None, state, rooms, tables)
    }

    fn awake_rooms(&self, _: &KindState) -> Option<Arc<dyn AwakeRooms>> {
        None
    }
}

/// Only [`Rooms`](crate::Rooms) uses this, and it asks `ByName` for everything that depends on a room's name.
impl<R: Payload + Debug + Display> Container for KindSet<R> {
    type State = KindState;
    type Method = Encoded;
    type Action = Encoded;
    type Rejection = R;

    fn initial(&self) -> KindState {
        self.initial_of(0)
    }

    fn decide(&self, state: &KindState, method: Encoded, context: &Context<'_>) -> Result<Option<Encoded>, R> {
        panics::resumed(self.judge(state, method, context))
    }

    fn reduce(&self, state: &mut KindState, action: &Encoded, context: &Context<'_>) {
        self.member(state).container.reduce_action(state, action, context);
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }

    fn tables(&self) -> Vec<Table> {
        self.running().members.iter().flat_map(|member| member.tables.clone()).collect()
    }

    fn invariant(&self, state: &KindState) -> Result<(), String> {
        self.member(state).container.check(state)
    }

    fn version(&self) -> u32 {
        self.running().version
    }

    /// # Panics
    /// Always panics, because the earlier version of the room's kind is not known.
    fn migrate(&self, from_version: u32, _: &mut KindState) {
        panic!(
            "this program lacks version {from_version} of the kinds: pass it to `Kinds::after`, and open the data unchanged"
        )
    }

    fn methods(&self) -> Vec<String> {
        room_kind::union(self.running().members.iter().map(|member| &member.methods))
    }

    /// Builds the method of the first kind that accepts the name and the arguments.
    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<Encoded, CallError> {
        let has_it = |member: &&KindMember<R>| member.methods.is_empty() || member.methods.iter().any(|it| it == name);
        let calls = self.running().members.iter().filter(has_it).map(|it| it.container.call(name, arguments.clone()));
        calls.reduce(Result::or).unwrap_or_else(|| Err(CallError::unknown_method(name, self.methods())))
    }

    fn save(&self, state: &KindState, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        self.member(state).container.save_state(state, output)
    }

    fn code(&self) -> Digest {
        self.running().code
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        // The program that has only the earlier version cannot read a history that contains editions.
        (self.earlier.is_some() && !self.runs_earlier).then(|| edition::of_version(self.own.version))
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
        let versions = [false, true].map(|runs_earlier| self.with(runs_earlier && self.earlier.is_some()));
        let found = versions.into_iter().find(|set| Some(set.version()) == edition::version(edition));
        found.ok_or_else(|| "this program lacks that version of the kinds: start the new program".into())
    }

    fn other_version(&self) -> Option<Self> {
        self.earlier.as_ref().map(|_| self.with(!self.runs_earlier))
    }
}
