//! Two versions of a container in one program, so that a cluster can upgrade from one to the other without downtime.

use std::fmt;
use std::io::{Read, Write};
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use serde_json::Value;

use crate::api::agenda::{Agenda, Agendas, Presence};
use crate::api::calls::Submission;
use crate::api::container::{
    BatchContext, Call, Container, Decided, Derived, Judgement, Reduction, Runtime, RuntimeRef, SampleScene,
    decide_each, reduce_each, sample_in_chosen_room, sampled,
};
use crate::api::effects::{Bookmark, Effects};
use crate::api::hints;
use crate::api::room_access::RoomAccess;
use crate::api::table_reader::AwakeRooms;
use crate::api::table_rows::Replacements;
use crate::api::tables::Table;
use crate::api::users::Users;
use crate::api::wake::Wake;
use crate::base::context::{Context, Random};
use crate::base::digest::Digest;
use crate::base::failure::Failure;
use crate::base::panics;
use crate::base::payload_error::PayloadError;
use crate::base::room::RoomName;
use crate::log::edition::{self, UNSTABLE_CONVERSION};
use crate::reflect::call::CallError;
use crate::reflect::shape::Shape;
use crate::value::payload::Payload;

/// The number of random values per type used to check that the new version can decode them.
const SAMPLES: u64 = 256;

/// A container that replaces an earlier version while the cluster keeps serving.
///
/// The program contains both versions. Its nodes first run the earlier version unchanged, alongside nodes that have
/// only that version. Once all voters run this program, the cluster switches to the new version, and every node calls
/// `convert` to turn the old state into the new one.
///
/// The new version must still decode the earlier version's methods, actions and rejections, so only add variants, or
/// fields with defaults. The state type and the behavior of the methods and the reducer may change completely.
///
/// ```
/// use std::collections::BTreeMap;
/// use conflux_core::{After, Container, Context, Never};
/// # use serde::{Deserialize, Serialize};
/// // The version that the cluster runs, as it was released.
/// mod v1 {
/// #   use conflux_core::{Container, Context, Never};
///     pub struct Words;
///     impl Container for Words {
///         type State = Vec<String>;
///         // ...
/// #       type Method = String; type Action = String; type Rejection = Never;
/// #       fn initial(&self) -> Vec<String> { vec![] }
/// #       fn decide(&self, _: &Vec<String>, word: String, _: &Context<'_>) -> Result<Option<String>, Never> { Ok(Some(word)) }
/// #       fn reduce(&self, words: &mut Vec<String>, word: &String, _: &Context<'_>) { words.push(word.clone()) }
///     }
/// }
///
/// /// Counts each word now.
/// struct Words;
/// impl Container for Words {
///     type State = BTreeMap<String, u64>;
///     fn version(&self) -> u32 { 2 }
///     // ...
/// #   type Method = String; type Action = String; type Rejection = Never;
/// #   fn initial(&self) -> BTreeMap<String, u64> { BTreeMap::new() }
/// #   fn decide(&self, _: &BTreeMap<String, u64>, word: String, _: &Context<'_>) -> Result<Option<String>, Never> { Ok(Some(word)) }
/// #   fn reduce(&self, words: &mut BTreeMap<String, u64>, word: &String, _: &Context<'_>) { *words.entry(word.clone()).or_default() += 1 }
/// }
///
/// let words = After::new(v1::Words, Words, |words| {
///     let mut counts = BTreeMap::new();
///     words.into_iter().for_each(|word| *counts.entry(word).or_default() += 1);
///     counts
/// })?;
/// # assert_eq!(words.version(), 2);
/// # Ok::<(), conflux_core::after::CannotFollow>(())
/// ```
///
/// Pass it to the node instead of `Words`. Callers always see the new version's types: until the cluster has upgraded,
/// they see the converted state, and new methods fail. The next release can contain only `Words`.
pub struct After<Old: Container, New: Container> {
    old: Arc<Old>,
    new: Arc<New>,
    convert: fn(Old::State) -> New::State,
    runs_old: bool,
}

impl<Old: Container, New: Container> fmt::Debug for After<Old, New> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let old = self.old.version();
        let new = self.new.version();
        f.debug_struct("After").field("old", &old).field("new", &new).field("runs", &self.version()).finish()
    }
}

/// The reason a container cannot replace an earlier version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("version {new} of the container cannot replace version {old}: {why}")]
pub struct CannotFollow {
    old: u32,
    new: u32,
    why: String,
}

impl<Old: Container, New: Container> After<Old, New> {
    /// Creates a container in which `new` replaces `old`. Uses randomly generated values to check that `new` can decode
    /// the methods, actions and rejections of `old`.
    ///
    /// # Errors
    /// Fails if that check fails, or if `new` does not have a higher [`version`](Container::version).
    pub fn new(old: Old, new: New, convert: fn(Old::State) -> New::State) -> Result<Self, CannotFollow> {
        let before = old.version();
        let after = new.version();
        let fails = |why| CannotFollow { old: before, new: after, why };
        if after <= before {
            return Err(fails("increase `version()` of the new container".into()));
        }
        match (old.rooms().is_some(), new.rooms().is_some()) {
            (false, false) => {}
            (true, true) => {
                return Err(fails("put `Rooms` outside: `Rooms::new(After::new(old, new, convert)?)`".into()));
            }
            _ => return Err(fails(crate::api::room_access::ROOMS_CHANGED.into())),
        }
        let incompatible = |error: Incompatibility| fails(error.to_string());
        check::<Old::Method, New::Method>("method").map_err(incompatible)?;
        check::<Old::Action, New::Action>("action").map_err(incompatible)?;
        check::<Old::Rejection, New::Rejection>("rejection").map_err(incompatible)?;
        Ok(After { old: Arc::new(old), new: Arc::new(new), convert, runs_old: false })
    }

    fn running(&self, runs_old: bool) -> Self {
        After { old: self.old.clone(), new: self.new.clone(), convert: self.convert, runs_old }
    }

    fn of_old(&self, state: Old::State) -> Converted<Old::State, New::State> {
        Converted(Versioned::Old { state, convert: self.convert, seen: OnceLock::new() })
    }

    /// Converts a method to the earlier version's type.
    fn method_of_old(&self, method: &New::Method) -> Result<Old::Method, PayloadError> {
        kept(method, "method").map_err(|_| {
            PayloadError::new(format!(
                "this call needs version {} of the container. The cluster runs version {} until all voters run the new program",
                self.new.version(),
                self.old.version()
            ))
        })
    }

    /// Runs a call's method with the earlier version, and converts its action or rejection to the new version's type.
    fn judge_by_old(
        &self,
        state: &Old::State,
        method: &New::Method,
        context: &Context<'_>,
    ) -> Result<Result<Option<New::Action>, New::Rejection>, Failure> {
        let method = self.method_of_old(method).map_err(|error| Failure { message: error.to_string(), at: None })?;
        Ok(match panics::caught("the method", || self.old.decide(state, method, context))? {
            Ok(None) => Ok(None),
            Ok(Some(action)) => Ok(Some(kept(&action, "action")?)),
            Err(rejection) => Err(kept(&rejection, "rejection")?),
        })
    }
}

/// The reason that a type of the new container cannot replace the old container's.
#[derive(Debug, thiserror::Error)]
enum Incompatibility {
    /// The new type lacks a variant. `role` is "method", "action" or "rejection".
    #[error("it has no {role} `{name}`. Keep it: earlier calls may still refer to it")]
    MissingVariant { role: &'static str, name: String },
    /// The new type cannot decode a value of the old type, or loses a part of it.
    #[error(transparent)]
    Unreadable(#[from] Failure),
}

/// Checks with random values that `New` can decode every `Old`. Skips the sampling if no values can be generated.
fn check<Old: Payload, New: Payload>(role: &'static str) -> Result<(), Incompatibility> {
    let has = New::variants();
    if let Some(gone) = Old::variants().into_iter().find(|name| !has.is_empty() && !has.contains(name)) {
        return Err(Incompatibility::MissingVariant { role, name: gone });
    }
    for seed in 0..SAMPLES {
        let Ok(value) = Old::sample(&mut Random::new(seed)) else { return Ok(()) };
        kept::<Old, New>(&value, role)?;
    }
    Ok(())
}

/// Converts a value to another type by encoding and decoding it.
fn carried<From: Payload, To: Payload>(value: &From) -> Result<To, PayloadError> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes)?;
    To::decode(&bytes)
}

/// Like `carried`, but fails if the conversion loses information.
fn kept<From: Payload, To: Payload>(value: &From, role: &str) -> Result<To, Failure> {
    let why = match carried::<From, To>(value) {
        Ok(other) => {
            let back = carried::<To, From>(&other).and_then(|back| back.digest());
            if back.is_ok() && back == value.digest() {
                return Ok(other);
            }
            "a part of it is lost".to_owned()
        }
        Err(error) => error.to_string(),
    };
    let value = value.to_json().unwrap_or_default();
    Err(Failure { message: format!("it cannot read the {role} {value}: {why}"), at: None })
}

/// A state of either version, which dereferences to the new version's state type.
pub struct Converted<Old, New>(Versioned<Old, New>);

enum Versioned<Old, New> {
    Old {
        state: Old,
        convert: fn(Old) -> New,
        /// The converted state, computed on first access.
        seen: OnceLock<New>,
    },
    New(New),
}

impl<Old, New> Converted<Old, New> {
    fn of_old(&self) -> Result<&Old, Failure> {
        if let Versioned::Old { state, .. } = &self.0 { Ok(state) } else { Err(other_version()) }
    }

    fn of_new(&self) -> Result<&New, Failure> {
        if let Versioned::New(state) = &self.0 { Ok(state) } else { Err(other_version()) }
    }
}

fn other_version() -> Failure {
    Failure { message: "the state belongs to another version of the container".into(), at: None }
}

impl<Old: Clone, New: Clone> Clone for Converted<Old, New> {
    fn clone(&self) -> Self {
        Converted(match &self.0 {
            Versioned::Old { state, convert, .. } => {
                Versioned::Old { state: state.clone(), convert: *convert, seen: OnceLock::new() }
            }
            Versioned::New(state) => Versioned::New(state.clone()),
        })
    }
}

impl<Old: Clone, New> Deref for Converted<Old, New> {
    type Target = New;

    fn deref(&self) -> &New {
        match &self.0 {
            Versioned::Old { state, convert, seen } => seen.get_or_init(|| convert(state.clone())),
            Versioned::New(state) => state,
        }
    }
}

impl<Old: Clone, New: fmt::Debug> fmt::Debug for Converted<Old, New> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<Old: Payload + Clone, New: Payload> Payload for Converted<Old, New> {
    fn readable(&self) -> &dyn std::any::Any {
        match &self.0 {
            Versioned::Old { state, .. } => state.readable(),
            Versioned::New(state) => state.readable(),
        }
    }

    fn encode(&self, bytes: &mut Vec<u8>) -> Result<(), PayloadError> {
        match &self.0 {
            Versioned::Old { state, .. } => state.encode(bytes),
            Versioned::New(state) => state.encode(bytes),
        }
    }

    fn write(&self, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        match &self.0 {
            Versioned::Old { state, .. } => state.write(output),
            Versioned::New(state) => state.write(output),
        }
    }

    fn decode(bytes: &[u8]) -> Result<Self, PayloadError> {
        Ok(Converted(Versioned::New(New::decode(bytes)?)))
    }

    fn to_json(&self) -> Result<Value, PayloadError> {
        panics::caught("converting the state", || New::to_json(self)).map_err(PayloadError::new).flatten()
    }

    fn write_unconverted_json(&self, text: &mut Vec<u8>) -> Result<(), PayloadError> {
        match &self.0 {
            Versioned::Old { state, .. } => state.write_unconverted_json(text),
            Versioned::New(state) => state.write_unconverted_json(text),
        }
    }

    fn with_json(&self, json: Value) -> Result<Self, PayloadError> {
        Ok(Converted(match &self.0 {
            Versioned::Old { state, convert, .. } => {
                Versioned::Old { state: state.with_json(json)?, convert: *convert, seen: OnceLock::new() }
            }
            Versioned::New(state) => Versioned::New(state.with_json(json)?),
        }))
    }

    fn digest(&self) -> Result<Digest, PayloadError> {
        match &self.0 {
            Versioned::Old { state, .. } => state.digest(),
            Versioned::New(state) => state.digest(),
        }
    }

    fn extent(&self, levels_max: usize) -> Option<(usize, usize)> {
        match &self.0 {
            Versioned::Old { state, .. } => state.extent(levels_max),
            Versioned::New(state) => state.extent(levels_max),
        }
    }

    fn from_call(name: &str, arguments: Vec<Value>) -> Result<Self, CallError> {
        Ok(Converted(Versioned::New(New::from_call(name, arguments)?)))
    }
}

impl<Old: Container, New: Container> Agendas<Converted<Old::State, New::State>, New::Method> for After<Old, New> {
    fn agendas(
        &self,
        state: &Converted<Old::State, New::State>,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<New::Method>> {
        match &state.0 {
            Versioned::Old { state, .. } => {
                let convert =
                    |method: Old::Method| kept(&method, "method").unwrap_or_else(|failure| panic!("{failure}"));
                self.old
                    .runtime()
                    .agendas(state, rooms, is_whole, since)
                    .into_iter()
                    .map(|agenda| agenda.map(convert))
                    .collect()
            }
            Versioned::New(state) => self.new.runtime().agendas(state, rooms, is_whole, since),
        }
    }

    fn is_effect_open(&self, state: &Converted<Old::State, New::State>, method: &New::Method, id: &Arc<str>) -> bool {
        match &state.0 {
            Versioned::Old { state, .. } => {
                self.method_of_old(method).is_ok_and(|method| self.old.runtime().is_effect_open(state, &method, id))
            }
            Versioned::New(state) => self.new.runtime().is_effect_open(state, method, id),
        }
    }
}

impl<Old: Container, New: Container> Runtime<Self> for After<Old, New> {
    fn decide_calls(
        &self,
        state: &mut Converted<Old::State, New::State>,
        batch: &BatchContext,
        calls: Vec<Submission<New::Method>>,
    ) -> Decided<Self> {
        decide_each(self, state, batch, calls.into_iter())
    }

    fn judge(
        &self,
        state: &Converted<Old::State, New::State>,
        method: New::Method,
        context: &Context<'_>,
    ) -> Judgement<Self> {
        match &state.0 {
            Versioned::Old { state, .. } => self.judge_by_old(state, &method, context),
            Versioned::New(state) => self.new.runtime().judge(state, method, context),
        }
    }

    fn fingerprint(&self, method: &New::Method) -> Result<Digest, PayloadError> {
        // The caller may have sent the same call through the earlier program, so the fingerprints must match.
        if self.runs_old { self.method_of_old(method)?.digest() } else { self.new.runtime().fingerprint(method) }
    }

    fn shape(&self) -> Shape {
        if self.runs_old { self.old.runtime().shape() } else { self.new.runtime().shape() }
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<Self> {
        Derived(self).for_history(version, code)
    }

    // Both versions are compiled in, so no other release has to load them.
    fn ignored_version(&self) -> Option<u32> {
        None
    }

    fn has_mutations(&self) -> bool {
        false
    }

    fn rows(
        &self,
        earlier: Option<&Converted<Old::State, New::State>>,
        state: &Converted<Old::State, New::State>,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements {
        match &state.0 {
            Versioned::Old { state, .. } => {
                self.old.runtime().rows(earlier.and_then(|it| it.of_old().ok()), state, rooms, tables)
            }
            Versioned::New(state) => {
                self.new.runtime().rows(earlier.and_then(|it| it.of_new().ok()), state, rooms, tables)
            }
        }
    }

    /// Only the `Rooms` around this container make lookups.
    fn awake_rooms(&self, _: &Converted<Old::State, New::State>) -> Option<Arc<dyn AwakeRooms>> {
        None
    }
}

#[deny(clippy::missing_trait_methods)]
impl<Old: Container, New: Container> Container for After<Old, New> {
    type State = Converted<Old::State, New::State>;
    type Method = New::Method;
    type Action = New::Action;
    type Rejection = New::Rejection;

    fn initial(&self) -> Self::State {
        if self.runs_old { self.of_old(self.old.initial()) } else { Converted(Versioned::New(self.new.initial())) }
    }

    fn decide(
        &self,
        state: &Self::State,
        method: New::Method,
        context: &Context<'_>,
    ) -> Result<Option<New::Action>, New::Rejection> {
        self.judge(state, method, context).unwrap_or_else(|failure| panic!("{failure}"))
    }

    fn reduce(&self, state: &mut Self::State, action: &New::Action, context: &Context<'_>) {
        match &mut state.0 {
            Versioned::Old { state, seen, .. } => {
                seen.take();
                let action = carried(action).unwrap_or_else(|error| panic!("version {}: {error}", self.old.version()));
                self.old.reduce(state, &action, context);
            }
            Versioned::New(state) => self.new.reduce(state, action, context),
        }
    }

    fn version(&self) -> u32 {
        if self.runs_old { self.old.version() } else { self.new.version() }
    }

    fn migrate(&self, from_version: u32, state: &mut Self::State) {
        match &mut state.0 {
            Versioned::Old { state: old, convert, .. } if !self.runs_old => {
                state.0 = Versioned::New(convert(old.clone()));
            }
            Versioned::Old { state, .. } => self.old.migrate(from_version, state),
            Versioned::New(state) => self.new.migrate(from_version, state),
        }
    }

    fn take_over(&self, before: &Self, state: &mut Self::State, is_trial: bool) -> Result<(), Failure> {
        // Also convert a saved and restored copy, in which a `HashMap` has a different order, as on another node.
        let failed = |error: PayloadError| Failure { message: format!("the state: {error}"), at: None };
        let mut again = match &state.0 {
            Versioned::Old { state, .. } if is_trial => {
                let mut saved = Vec::new();
                self.old.save(state, &mut saved).map_err(failed)?;
                Some(self.of_old(self.old.restore(&mut &*saved).map_err(failed)?))
            }
            _ => None,
        };
        let convert =
            |state: &mut Self::State| panics::caught("converting the state", || self.migrate(before.version(), state));
        convert(state)?;
        let Some(again) = &mut again else { return Ok(()) };
        convert(again)?;
        if again.digest().map_err(failed)? != state.digest().map_err(failed)? {
            return Err(Failure { message: UNSTABLE_CONVERSION.into(), at: None });
        }
        Ok(())
    }

    fn code(&self) -> Digest {
        if self.runs_old { self.old.code() } else { self.new.code() }
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        if self.runs_old { self.old.earlier_codes() } else { self.new.earlier_codes() }
    }

    fn edition(&self) -> Option<Arc<[u8]>> {
        // The program that has only the earlier version cannot read a history that contains editions.
        (!self.runs_old).then(|| edition::of_version(self.new.version()))
    }

    fn of_edition(&self, edition: &[u8]) -> Result<Self, String> {
        let old = self.old.version();
        let new = self.new.version();
        match edition::version(edition) {
            Some(version) if version == new => Ok(self.running(false)),
            Some(version) if version == old => Ok(self.running(true)),
            _ => Err(format!("this program has only versions {old} and {new} of the container: start the new program")),
        }
    }

    fn other_version(&self) -> Option<Self> {
        Some(self.running(!self.runs_old))
    }

    fn may_take_long(&self) -> bool {
        hints::may_take_long(&*self.old) || hints::may_take_long(&*self.new)
    }

    fn tells_when_long(&self) -> bool {
        false
    }

    fn probe_migration(&self, _: &Self::State, _: Option<&str>, _: u32) -> Option<Result<Self::State, Failure>> {
        None
    }

    fn can_reduce(&self, _: &Self::Action) -> bool {
        true
    }

    fn rejection_with(&self, message: &str) -> Option<New::Rejection> {
        if !self.runs_old {
            return self.new.rejection_with(message);
        }
        // Nodes that have only the earlier version must be able to read the rejection.
        kept(&self.old.rejection_with(message)?, "rejection").ok()
    }

    fn parameters(&self) -> std::collections::BTreeMap<String, Vec<Option<String>>> {
        std::collections::BTreeMap::new()
    }

    fn argument_schemas(&self) -> std::collections::BTreeMap<String, serde_json::Value> {
        std::collections::BTreeMap::new()
    }

    fn migrates(&self) -> bool {
        true
    }

    fn extends(&self, _: &Self::State, _: &Self::State) -> bool {
        false
    }

    fn copies_at_once(&self) -> bool {
        if self.runs_old { hints::copies_at_once(&*self.old) } else { hints::copies_at_once(&*self.new) }
    }

    fn wake(&self, state: &Self::State) -> Option<Wake<New::Method>> {
        match &state.0 {
            Versioned::Old { state, .. } => {
                let Wake { at, method } = self.old.wake(state)?;
                let method = kept(&method, "method").unwrap_or_else(|failure| panic!("{failure}"));
                Some(Wake { at, method })
            }
            Versioned::New(state) => self.new.wake(state),
        }
    }

    fn effects(&self, state: &Self::State, effects: &mut Effects<New::Method>) {
        match &state.0 {
            Versioned::Old { .. } => self.sole_agenda(state).add_effects_to(effects),
            Versioned::New(state) => self.new.effects(state, effects),
        }
    }

    fn presence(&self, state: &Self::State) -> Option<Presence<New::Method>> {
        match &state.0 {
            Versioned::Old { .. } => panics::resumed(self.sole_agenda(state).presence),
            Versioned::New(state) => self.new.presence(state),
        }
    }

    fn ended(&self, state: &Self::State) -> bool {
        match &state.0 {
            Versioned::Old { state, .. } => self.old.ended(state),
            Versioned::New(state) => self.new.ended(state),
        }
    }

    /// `new` refuses containers with rooms.
    fn rooms(&self) -> Option<&dyn RoomAccess<Self::State, New::Method, New::Action>> {
        None
    }

    fn runtime(&self) -> RuntimeRef<'_, Self> {
        RuntimeRef::Own(self)
    }

    fn decide_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<New::Method>>,
    ) -> Decided<Self> {
        decide_each(self, state, batch, calls.into_iter().map(Submission::from))
    }

    fn reduce_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, New::Action>],
    ) -> Result<(), Failure> {
        reduce_each(self, state, batch, actions)
    }

    fn try_reduce(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        action: &Reduction<'_, New::Action>,
    ) -> Result<(), Failure> {
        reduce_each(self, state, batch, std::slice::from_ref(action))
    }

    fn tables(&self) -> Vec<Table> {
        if self.runs_old { self.old.tables() } else { self.new.tables() }
    }

    fn users(&self) -> Users<Self::State, New::Method> {
        if !self.runs_old {
            return self.new.users().wrapped(
                |state: &Self::State, _| state.of_new(),
                |state, disguise| Ok(Converted(Versioned::New(disguise(state.of_new()?, None)?))),
                |method: &New::Method| Some(method.clone()),
            );
        }
        let convert = self.convert;
        self.old.users().wrapped(
            |state: &Self::State, _| state.of_old(),
            move |state, disguise| {
                Ok(Converted(Versioned::Old {
                    state: disguise(state.of_old()?, None)?,
                    convert,
                    seen: OnceLock::new(),
                }))
            },
            |method: &New::Method| kept(method, "method").ok(),
        )
    }

    fn methods(&self) -> Vec<String> {
        self.new.methods()
    }

    fn method(&self, name: &str, arguments: Vec<Value>) -> Result<New::Method, CallError> {
        self.new.method(name, arguments)
    }

    fn sample_in(
        &self,
        scene: SampleScene<'_, Self::State>,
        random: &mut Random,
    ) -> Result<Option<Self::Method>, String> {
        sample_in_chosen_room(self, scene, random)
    }

    fn sample(&self, random: &mut Random) -> Result<Option<New::Method>, String> {
        if !self.runs_old {
            return sampled(&*self.new, random);
        }
        let method = sampled(&*self.old, random)?;
        method.map(|method| kept(&method, "method").map_err(|failure| failure.to_string())).transpose()
    }

    fn invariant(&self, state: &Self::State) -> Result<(), String> {
        match &state.0 {
            Versioned::Old { state, .. } => self.old.invariant(state),
            Versioned::New(state) => self.new.invariant(state),
        }
    }

    fn save(&self, state: &Self::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        match &state.0 {
            Versioned::Old { state, .. } => self.old.save(state, output),
            Versioned::New(state) => self.new.save(state, output),
        }
    }

    fn restore(&self, input: &mut dyn Read) -> Result<Self::State, PayloadError> {
        if self.runs_old {
            return Ok(self.of_old(self.old.restore(input)?));
        }
        Ok(Converted(Versioned::New(self.new.restore(input)?)))
    }
}
