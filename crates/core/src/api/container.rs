//! The `Container` trait, with which users define an initial state, methods and a reducer, and its internal
//! counterpart `Runtime`.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::{Debug, Display};
use std::io::{Read, Write};
use std::ops::Deref;
use std::sync::Arc;

use crate::api::agenda::{Agenda, Agendas, Presence};
use crate::api::calls::Submission;
pub use crate::api::calls::{BatchContext, Call, Decision, Reduction};
use crate::api::effects::{Bookmark, Effects, Listing};
use crate::api::reject::Reject;
use crate::api::room_access::RoomAccess;
#[doc(hidden)]
pub use crate::api::sample_scene::SampleScene;
use crate::api::table_reader::{AwakeRooms, LookupError};
use crate::api::table_rows::{Replacements, replacements};
use crate::api::tables::Table;
use crate::api::unique_check::UniqueCheck;
use crate::api::users::Users;
use crate::api::wake::Wake;
use crate::base::bugs::{self, Bug};
use crate::base::caller::Requester;
use crate::base::context::{Context, Random};
use crate::base::digest::Digest;
pub use crate::base::failure::Failure;
use crate::base::laps::{self, Lap};
use crate::base::panics;
use crate::base::payload_error::PayloadError;
use crate::base::room::RoomName;
use crate::reflect::call::CallError;
use crate::reflect::shape::{CONTAINER, Shape, Type};
use crate::value::payload::Payload;

/// An application's replicated state machine: an initial state, methods that turn calls into actions, and a reducer.
///
/// Three methods are required: [`initial`](Self::initial), [`decide`](Self::decide) and [`reduce`](Self::reduce). They
/// are synchronous and depend only on their arguments. The others are optional:
///
/// | purpose | methods |
/// |-|-|
/// | timers | [`wake`](Self::wake) |
/// | work outside the cluster | [`effects`](Self::effects) |
/// | access for users | [`users`](Self::users), [`presence`](Self::presence) |
/// | [rooms](crate::Rooms) | [`ended`](Self::ended), [`rooms`](Self::rooms) |
/// | SQL, lookups and unique values over all rooms | [`tables`](Self::tables) |
/// | testing | [`invariant`](Self::invariant), [`sample`](Self::sample) |
/// | new versions | [`version`](Self::version), [`migrate`](Self::migrate) |
/// | calls by name | [`methods`](Self::methods), [`method`](Self::method) |
/// | containers with their own runtime, such as a script engine | all from [`save`](Self::save) on |
///
/// ```
/// use conflux_core::{Container, Context, Reject};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Clone, Serialize, Deserialize)]
/// #[serde(rename_all = "snake_case")]
/// enum Method { Append(String) }
/// #[derive(Debug, Serialize, Deserialize)]
/// enum Action { Appended(String) }
/// struct Words;
///
/// impl Container for Words {
///     type State = Vec<String>;
///     type Method = Method;
///     type Action = Action;
///     type Rejection = Reject;
///
///     fn initial(&self) -> Vec<String> { vec![] }
///     fn decide(&self, _: &Vec<String>, Method::Append(word): Method, _: &Context<'_>) -> Result<Option<Action>, Reject> {
///         if word.len() > 80 { Err("too long".into()) } else { Ok(Some(Action::Appended(word))) }
///     }
///     fn reduce(&self, words: &mut Vec<String>, Action::Appended(word): &Action, _: &Context<'_>) {
///         words.push(word.clone());
///     }
/// }
/// assert_eq!(Words.methods(), ["append"]);
/// ```
pub trait Container: Send + Sync + 'static {
    /// The replicated state. It is cloned when a reader still holds an old version, and once per leadership, so a large
    /// state should use persistent collections.
    ///
    /// It must serialize in the same order on every node. Do not use `HashSet`: its digest would differ between nodes,
    /// and snapshots would be rejected as damaged. `HashMap` is fine, because digests ignore the order of map entries.
    ///
    /// It may nest up to 1,024 levels deep; a call that would nest it deeper fails. For states of more than a few
    /// thousand values, the check is reliable only if the reducer adds at most a few levels to the action's own depth.
    type State: Payload + Clone;
    /// A caller's request; usually an enum.
    type Method: Payload + Clone;
    /// A state change, as replicated in the log.
    type Action: Payload + Debug;
    /// The reason a method rejects a call.
    type Rejection: Payload + Debug + Display;

    /// Returns the initial state, before any action.
    fn initial(&self) -> Self::State;

    /// Validates a call and returns the action to replicate, if any. Runs only on the leader, whose `state` includes
    /// actions that are not committed yet.
    ///
    /// # Errors
    /// Returns the rejection that the caller receives.
    fn decide(
        &self,
        state: &Self::State,
        method: Self::Method,
        context: &Context<'_>,
    ) -> Result<Option<Self::Action>, Self::Rejection>;

    /// Applies an action to the state. Runs on every node after the commit, and before it on the leader's working copy.
    fn reduce(&self, state: &mut Self::State, action: &Self::Action, context: &Context<'_>);

    /// Returns the state's next timer: a method and the time to call it, such as a lease expiry, a reminder or a daily
    /// job. When it is due, the leader calls the method before all calls that arrive later. The result must depend only
    /// on the state.
    ///
    /// The resulting action must change the state so that it requests a different timer. If it does not, or the method
    /// fails, the leader retries after a second and then backs off. Timers are limited to bursts of 1,000 calls and a
    /// sustained 100 per second; beyond that, other calls have priority. Use [`Wake::at_time`] for a wall-clock time.
    fn wake(&self, state: &Self::State) -> Option<Wake<Self::Method>> {
        let _ = state;
        None
    }

    /// Returns the methods that end users may call, and the views (functions of the state) that they may see. By
    /// default no user is admitted.
    ///
    /// A method finds the user in [`Context::caller`]. `docs/rust/users.md` has an example. A batch with a user's call
    /// goes through [`decide`](Self::decide) and [`reduce`](Self::reduce), even if the container has its own
    /// [`decide_batch`](Self::decide_batch).
    fn users(&self) -> Users<Self::State, Self::Method> {
        Users::none()
    }

    /// Lists the state's open effects: work outside the cluster, such as sending a mail. The list must depend only on
    /// the state.
    ///
    /// The leader runs each effect that stays open in the committed state at least once, in no order. It records the
    /// outcome by a call, exactly once and only if the effect is still open. `docs/rust/effects.md` has an example.
    fn effects(&self, state: &Self::State, effects: &mut Effects<Self::Method>) {
        let _ = (state, effects);
    }

    /// Returns the users whom the state records as present, or `None` if it does not track them.
    ///
    /// A user is present while one of their views of this state has a value, at any node, and for 10 s afterwards.
    fn presence(&self, state: &Self::State) -> Option<Presence<Self::Method>> {
        let _ = state;
        None
    }

    /// Returns whether a room has ended. The leader removes such a room once it has no open effects. Only
    /// [`Rooms`](crate::Rooms) uses this.
    fn ended(&self, state: &Self::State) -> bool {
        let _ = state;
        false
    }

    /// Returns the rooms of a container that has them, such as [`Rooms`](crate::Rooms), with their timers, effects and
    /// presence. Only a wrapper around another container implements this, by forwarding it.
    fn rooms(&self) -> Option<&dyn RoomAccess<Self::State, Self::Method, Self::Action>> {
        None
    }

    /// Returns the parts of the state that each node copies into SQLite, for [selects](Users::select), for
    /// [lookups](Context::find) and for an operator's SQL. The result must always be the same. A node needs the Cargo feature
    /// `tables` of `conflux`. `docs/rust/tables.md` has an example.
    fn tables(&self) -> Vec<Table> {
        Vec::new()
    }

    /// Checks a condition that must hold for every state. A panic also counts as a violation.
    ///
    /// Development tools, simulations and the checks before an upgrade use it. It is not checked for ordinary calls and
    /// does not affect their outcomes. Call it through [`holds`].
    ///
    /// # Errors
    /// Returns a description of the violation.
    fn invariant(&self, state: &Self::State) -> Result<(), String> {
        let _ = state;
        Ok(())
    }

    /// Generates a random call for a simulation to make, or `None` to skip a turn. The same random stream must produce
    /// the same calls. Call it through [`sampled`].
    ///
    /// The default implementation generates any value of the method type: see [`Payload::sample`]. Override it to
    /// generate the calls that matter.
    ///
    /// # Errors
    /// Returns a message if no call can be generated.
    fn sample(&self, random: &mut Random) -> Result<Option<Self::Method>, String> {
        Self::Method::sample(random).map(Some).map_err(|error| error.to_string())
    }

    /// Like [`sample`](Self::sample), for a container whose calls depend on the state, the caller or the room.
    ///
    /// # Errors
    /// Returns a message if no call can be generated.
    #[doc(hidden)]
    fn sample_in(
        &self,
        scene: SampleScene<'_, Self::State>,
        random: &mut Random,
    ) -> Result<Option<Self::Method>, String> {
        sample_in_chosen_room(self, scene, random)
    }

    /// Returns the container's version, which distinguishes containers whose actions have different meanings. A node
    /// never applies a batch of a different version: it halts with an error.
    fn version(&self) -> u32 {
        1
    }

    /// Converts a state saved by an earlier version, for example by computing a new field from the others.
    ///
    /// Called once when data of another version or other code is loaded deliberately (recovery and restore), before the
    /// actions that follow that state are reduced. A history without a saved state starts from
    /// [`initial`](Self::initial) and is not migrated.
    ///
    /// # Panics
    /// May panic if the state cannot be converted. The data is then not loaded and stays unchanged.
    fn migrate(&self, from_version: u32, state: &mut Self::State) {
        let _ = (from_version, state);
    }

    /// Returns the method names, for the CLI, HTTP and devtools.
    fn methods(&self) -> Vec<String> {
        Self::Method::variants()
    }

    /// Builds a method from a name and JSON arguments.
    ///
    /// # Errors
    /// The error says which name or argument is wrong, and what is allowed.
    fn method(&self, name: &str, arguments: Vec<serde_json::Value>) -> Result<Self::Method, CallError> {
        Self::Method::from_call(name, arguments)
    }

    /// Writes a state for a snapshot and returns the state's digest.
    ///
    /// # Errors
    /// Fails if the state cannot be serialized or writing to `output` fails.
    fn save(&self, state: &Self::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        state.write(output)
    }

    /// Reads a state written by [`save`](Self::save). A container with an external runtime, such as a script engine,
    /// builds the state there.
    ///
    /// # Errors
    /// Fails if the bytes are not a valid state.
    fn restore(&self, input: &mut dyn Read) -> Result<Self::State, PayloadError> {
        Self::State::read(input)
    }

    /// Decides calls in order and applies each action to `state`, so that every call sees the effects of the earlier
    /// ones.
    ///
    /// The default implementation handles one call at a time. A container with an external runtime overrides it to
    /// enter that runtime once per batch. An implementation may stop early (see [`Decided::damaged`] and
    /// [`ACTION_BYTES_MAX`]), but must decide at least one call of a non-empty batch.
    ///
    /// The check of [unique columns](Table::unique) is part of this method. A wrapper around [`Rooms`](crate::Rooms) that
    /// overrides it must therefore pass the calls to the `decide_batch` of those rooms.
    fn decide_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<Self::Method>>,
    ) -> Decided<Self>
    where
        Self: Sized,
    {
        decide_each(self, state, batch, calls.into_iter().map(Submission::from))
    }

    /// Applies the actions of a batch to a state. The default implementation calls [`reduce`](Self::reduce) for each.
    ///
    /// # Errors
    /// Fails if the reducer fails. These actions succeeded on the leader, so the reducer is not deterministic and the
    /// node halts.
    fn reduce_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        actions: &[Reduction<'_, Self::Action>],
    ) -> Result<(), Failure> {
        reduce_each(self, state, batch, actions)
    }

    /// Applies an action that the current code produced to a copy of the state, to test this container's reducer before
    /// an upgrade to it. Nothing is committed, so resource limits may apply.
    ///
    /// # Errors
    /// Fails if the reducer fails or reaches a limit.
    fn try_reduce(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        action: &Reduction<'_, Self::Action>,
    ) -> Result<(), Failure> {
        self.reduce_batch(state, batch, std::slice::from_ref(action))
    }

    /// Returns a digest of the container's code, if it has one (such as a script's source). Nodes with different
    /// digests reject each other.
    fn code(&self) -> Digest {
        Digest::default()
    }

    /// Returns the digests that earlier releases of conflux computed for the same code. Data and nodes with one of
    /// these digests are accepted as belonging to this container.
    fn earlier_codes(&self) -> Vec<Digest> {
        Vec::new()
    }

    /// Returns the container's complete code as bytes (an *edition*), if it can be stored in the log. Nodes then run
    /// the cluster's code regardless of the code they were started with. Returns `None` if the code is compiled into
    /// the program.
    fn edition(&self) -> Option<Arc<[u8]>> {
        None
    }

    /// Creates a container from the code that [`edition`](Self::edition) returned, with the limits and options of
    /// `self`.
    ///
    /// # Errors
    /// Returns the reason the code cannot be loaded.
    fn of_edition(&self, edition: &[u8]) -> Result<Self, String>
    where
        Self: Sized,
    {
        let _ = edition;
        Err("this program's code is compiled in and cannot be replaced at run time: start the new program".into())
    }

    /// Returns the other version of the container, if the program contains two: see [`After`](crate::After). A node
    /// runs the same version as its cluster.
    fn other_version(&self) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Migrates `state` during an upgrade from `before`, the container that the cluster ran until now. `is_trial` is
    /// true when the leader tests the migration before proposing the upgrade, in which case resource limits may apply.
    ///
    /// # Errors
    /// Fails if the state cannot be converted.
    fn take_over(&self, before: &Self, state: &mut Self::State, is_trial: bool) -> Result<(), Failure>
    where
        Self: Sized,
    {
        let _ = is_trial;
        panics::caught("migrate", || self.migrate(before.version(), state))
    }

    /// Returns the names of each function's parameters after the context, with `None` for a destructured parameter. The keys
    /// have the form `mutation transfer`, `method add`, `signal cursor` or, with kinds, `view account/balance`. A function
    /// whose parameters are unknown is left out. This may be slow.
    #[doc(hidden)]
    fn parameters(&self) -> BTreeMap<String, Vec<Option<String>>> {
        BTreeMap::new()
    }

    /// Returns the JSON Schemas of the arguments of each method or mutation that has any, by keys such as `transfer` or
    /// `account/transfer`. This may be slow.
    #[doc(hidden)]
    fn argument_schemas(&self) -> BTreeMap<String, serde_json::Value> {
        BTreeMap::new()
    }

    /// Runs `migrate` on a state, or only on its rooms of one kind, as if that had any `version`. Returns `None` if there is no such
    /// `migrate`, or if the container's `migrate` may rely on getting only the version that the state really has.
    #[doc(hidden)]
    fn probe_migration(
        &self,
        state: &Self::State,
        kind: Option<&str>,
        version: u32,
    ) -> Option<Result<Self::State, Failure>> {
        let _ = (state, kind, version);
        None
    }

    /// Returns `false` for the action of a method if the container has only mutations in its place.
    #[doc(hidden)]
    fn can_reduce(&self, action: &Self::Action) -> bool {
        let _ = action;
        true
    }

    /// Returns the rejection with a message, or `None` if the rejection type of the running version cannot carry one.
    #[doc(hidden)]
    fn rejection_with(&self, message: &str) -> Option<Self::Rejection> {
        let candidates: [Box<dyn Any>; 2] = [Box::new(Reject::new(message)), Box::new(message.to_owned())];
        let rejection = candidates.into_iter().find_map(|candidate| candidate.downcast::<Self::Rejection>().ok())?;
        Some(*rejection)
    }

    /// Returns the operations that only a node needs. By default they are derived from the methods above.
    #[doc(hidden)]
    fn runtime(&self) -> RuntimeRef<'_, Self>
    where
        Self: Sized,
    {
        RuntimeRef::Derived(Derived(self))
    }

    /// Returns whether the container's functions may run for a long time, as a script's can until it reaches a limit.
    /// If so, the runtime does not let other work wait for the thread that runs them.
    #[doc(hidden)]
    fn may_take_long(&self) -> bool {
        false
    }

    /// Returns whether the container calls [`long::goes_on`](crate::base::long::goes_on) when a batch turns out to be
    /// slow. If so, the runtime need not move other tasks off the thread before every batch.
    #[doc(hidden)]
    fn tells_when_long(&self) -> bool {
        false
    }

    /// Returns whether cloning the state takes constant time and shares unchanged parts. If so, the leader reuses its
    /// provisional state as the committed state instead of reducing each action twice.
    #[doc(hidden)]
    fn copies_at_once(&self) -> bool {
        false
    }

    /// Returns whether the container may have its own [`migrate`](Self::migrate). If so, an upgrade to a new version is
    /// assumed to change the state's schema, which rules out a rollback.
    #[doc(hidden)]
    fn migrates(&self) -> bool {
        true
    }

    /// Returns whether `state` contains everything in `earlier`, so that code written for `earlier` can continue with
    /// it.
    #[doc(hidden)]
    fn extends(&self, earlier: &Self::State, state: &Self::State) -> bool {
        let _ = (earlier, state);
        false
    }
}

/// The result of a method, or a bug in it as the outer error.
#[doc(hidden)]
pub type Judgement<C> = Result<Result<Option<<C as Container>::Action>, <C as Container>::Rejection>, Failure>;

/// The operations on a container of type `C` that only a node needs.
///
/// There are no default methods, so a wrapper that does not forward one does not compile.
#[doc(hidden)]
pub trait Runtime<C: Container>: Agendas<C::State, C::Method> {
    /// Like [`Container::decide_batch`], for calls of any requester.
    fn decide_calls(&self, state: &mut C::State, batch: &BatchContext, calls: Vec<Submission<C::Method>>)
    -> Decided<C>;

    /// Like [`Container::decide`], but does not panic.
    fn judge(&self, state: &C::State, method: C::Method, context: &Context<'_>) -> Judgement<C>;

    /// Returns a digest that distinguishes this call from other calls with the same request id.
    ///
    /// # Errors
    /// Fails if the method cannot be serialized, or this container cannot decide it.
    fn fingerprint(&self, method: &C::Method) -> Result<Digest, PayloadError>;

    /// Returns the schema of the container's types, which is used to detect programs with different types.
    fn shape(&self) -> Shape;

    /// Returns another container in this program that has the given version and code digest, to run data that it wrote.
    /// Returns `None` if this one matches, or if none does.
    fn for_history(&self, version: u32, code: Digest) -> Option<C>;

    /// Returns the version that the user's code declares, if the container ignores it and reports another.
    fn ignored_version(&self) -> Option<u32>;

    /// Returns whether the code has [mutations](crate::mutation).
    fn has_mutations(&self) -> bool;

    /// Returns how the rows of `tables` in `rooms` differ from those of an earlier state. Each room exists in `state`. A
    /// runtime may ignore `earlier`, and replace all rows.
    ///
    /// # Errors
    /// Fails if JSON cannot represent a room's state.
    fn rows(
        &self,
        earlier: Option<&C::State>,
        state: &C::State,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements;

    /// Returns the rooms of a state as its lookups pass them to a [reader](crate::lookups::TableReader), in constant time. Returns
    /// `None` if the container makes no lookups.
    fn awake_rooms(&self, state: &C::State) -> Option<Arc<dyn AwakeRooms>>;
}

/// The [`Runtime`] of a container.
#[doc(hidden)]
pub enum RuntimeRef<'a, C: Container> {
    /// The container implements it.
    Own(&'a dyn Runtime<C>),
    /// It is derived from the container's documented methods.
    Derived(Derived<'a, C>),
}

impl<'a, C: Container> Deref for RuntimeRef<'a, C> {
    type Target = dyn Runtime<C> + 'a;

    #[inline]
    fn deref(&self) -> &Self::Target {
        match self {
            RuntimeRef::Own(runtime) => *runtime,
            RuntimeRef::Derived(runtime) => runtime,
        }
    }
}

/// Implements [`Runtime`] by the documented methods of a container. It never calls [`Container::runtime`] for them.
#[doc(hidden)]
pub struct Derived<'a, C>(pub &'a C);

impl<C: Container> Agendas<C::State, C::Method> for Derived<'_, C> {
    fn agendas(
        &self,
        state: &C::State,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<C::Method>> {
        let container = self.0;
        if let Some(access) = container.rooms() {
            return access.agendas(state, rooms, is_whole, since);
        }
        let agenda = |nth: usize| {
            let wake = laps::run(Lap::Wake, || panics::caught("wake", || container.wake(state)));
            if !is_whole {
                return Agenda { wake, ..Agenda::default() };
            }
            let list = || Effects::list(since.get(nth).cloned().flatten(), |effects| container.effects(state, effects));
            let (effects, listing) = match laps::run(Lap::Effects, || panics::caught("effects", list)) {
                Ok((effects, listing)) => (Ok(effects), listing),
                Err(failure) => (Err(failure), Listing::default()),
            };
            let presence = laps::run(Lap::Present, || panics::caught("presence", || container.presence(state)));
            let is_ended = laps::run(Lap::Ended, || panics::caught("ended", || container.ended(state)));
            Agenda { wake, effects, listing, presence, is_ended, jobs: Vec::new() }
        };
        (0..rooms.len()).map(agenda).collect()
    }

    fn is_effect_open(&self, state: &C::State, method: &C::Method, id: &Arc<str>) -> bool {
        match self.0.rooms() {
            Some(access) => access.is_effect_open(state, method, id),
            None => Effects::contains(id, |effects| self.0.effects(state, effects)),
        }
    }
}

impl<C: Container> Runtime<C> for Derived<'_, C> {
    fn decide_calls(
        &self,
        state: &mut C::State,
        batch: &BatchContext,
        calls: Vec<Submission<C::Method>>,
    ) -> Decided<C> {
        if calls.iter().any(|call| !matches!(call.requester, Requester::Operator)) {
            return decide_each(self.0, state, batch, calls.into_iter());
        }
        let calls = calls.into_iter().map(|Submission { method, origin, .. }| Call { method, origin });
        self.0.decide_batch(state, batch, calls.collect())
    }

    #[inline]
    fn judge(&self, state: &C::State, method: C::Method, context: &Context<'_>) -> Judgement<C> {
        panics::caught("the method", || self.0.decide(state, method, context))
    }

    fn fingerprint(&self, method: &C::Method) -> Result<Digest, PayloadError> {
        method.digest()
    }

    fn shape(&self) -> Shape {
        Shape::of::<C>()
    }

    fn for_history(&self, version: u32, code: Digest) -> Option<C> {
        let is_it = |it: &C| it.version() == version && (it.code() == code || it.earlier_codes().contains(&code));
        if is_it(self.0) { None } else { self.0.other_version().filter(is_it) }
    }

    fn ignored_version(&self) -> Option<u32> {
        None
    }

    fn has_mutations(&self) -> bool {
        false
    }

    fn rows(
        &self,
        _: Option<&C::State>,
        state: &C::State,
        rooms: &[Option<RoomName>],
        tables: &[&Table],
    ) -> Replacements {
        let mut found = Vec::new();
        for room in rooms {
            let json = panics::caught("writing the state", || {
                let Some((access, room)) = self.0.rooms().zip(room.as_ref()) else { return state.to_json() };
                let mut text = Vec::new();
                access.write_room(state, room, &mut text)?;
                crate::base::plain_json::from_slice(&text).map_err(PayloadError::new)
            });
            let json =
                json?.map_err(|error| Failure { message: format!("the state is not JSON: {error}"), at: None })?;
            found.extend(tables.iter().map(|table| replacements(table, None, &json)));
        }
        Ok(found)
    }

    fn awake_rooms(&self, state: &C::State) -> Option<Arc<dyn AwakeRooms>> {
        self.0.rooms()?.rooms_for_lookups(state)
    }
}

/// Decides one call at a time, and applies each action to `state`.
#[inline]
pub(crate) fn decide_each<C: Container>(
    container: &C,
    state: &mut C::State,
    batch: &BatchContext,
    calls: impl ExactSizeIterator<Item = Submission<C::Method>>,
) -> Decided<C> {
    let mut decided = Decided::with_capacity(calls.len());
    let mut index = batch.base;
    let runtime = container.runtime();
    let mut bytes = Vec::new();
    let mut written = 0;
    let is_timed = laps::is_timed();
    let unique = container.rooms().and_then(UniqueCheck::of);
    for (nth, Submission { method, origin, requester }) in calls.enumerate() {
        bytes.clear();
        let decide = || -> Result<Decision<C::Action, C::Rejection>, Failure> {
            if let Requester::Effect(id) = &requester
                && !panics::caught("effects", || runtime.is_effect_open(state, &method, id))?
                && !bugs::is(Bug::ClosedEffectRecorded)
            {
                return Ok(Decision::Nothing);
            }
            let context = batch.deciding(nth, index.next(), &origin).with_caller(requester.caller());
            let action = match runtime.judge(state, method, &context)? {
                Ok(Some(action)) => action,
                Ok(None) => return Ok(Decision::Nothing),
                Err(rejection) => {
                    let write = || check_written(&rejection, "rejection", &mut bytes);
                    panics::caught("writing the rejection", write).flatten()?;
                    return Ok(Decision::Rejected(rejection));
                }
            };
            // Reduce the action as followers will decode it, so that fields skipped by serde cannot cause
            // divergence.
            let write = || check_written(&action, "action", &mut bytes).and_then(|()| read_back(&bytes));
            let action = panics::caught("writing the action", write).flatten()?;
            let context = batch.reducing(nth, index.next(), &origin);
            let before = unique.as_ref().and_then(|check| check.copy_before(state, &action));
            let reduced = panics::caught("the reducer", || container.reduce(state, &action, &context));
            decided.damaged = reduced.is_err();
            reduced?;
            if let Some(check) = &unique
                && let Some(before) = before
                && let Some(broken) = check.broken_by(&action, nth, &before, state).transpose()
            {
                *state = before;
                let rule = broken.map_err(LookupError::into_failure)?;
                return refuse_duplicate(container, &rule.unique.message);
            }
            index = index.next();
            Ok(Decision::Action(action))
        };
        let decision = decide().unwrap_or_else(Decision::Failed);
        decided.decisions.push(decision);
        written += bytes.len();
        if is_timed {
            laps::end(Lap::Call(nth));
        }
        if decided.damaged || written > ACTION_BYTES_MAX || (is_timed && laps::is_over()) {
            break;
        }
    }
    decided
}

/// Ends a call that would add a duplicate.
#[cold]
fn refuse_duplicate<C: Container>(container: &C, message: &str) -> Result<Decision<C::Action, C::Rejection>, Failure> {
    match container.rejection_with(message) {
        Some(rejection) => Ok(Decision::Rejected(rejection)),
        None => Err(Failure { message: message.into(), at: None }),
    }
}

/// Implements [`Container::sample_in`] by [`Container::sample`]. The scene only chooses the room.
pub(crate) fn sample_in_chosen_room<C: Container + ?Sized>(
    container: &C,
    scene: SampleScene<'_, C::State>,
    random: &mut Random,
) -> Result<Option<C::Method>, String> {
    let Some(call) = container.sample(random)? else { return Ok(None) };
    let Some(rooms) = container.rooms() else { return Ok(Some(call)) };
    let Some(drawn) = rooms.room_of_method(&call) else { return Ok(Some(call)) };
    let room = (scene.choose_room)(drawn, random);
    Ok(Some(rooms.in_room(&room, call)))
}

/// Applies one action at a time.
#[inline]
pub(crate) fn reduce_each<C: Container + ?Sized>(
    container: &C,
    state: &mut C::State,
    batch: &BatchContext,
    actions: &[Reduction<'_, C::Action>],
) -> Result<(), Failure> {
    panics::caught("the reducer", || {
        for reduction in actions {
            container.reduce(state, reduction.action, &reduction.context(batch));
        }
    })
}

fn read_back<T: Payload>(bytes: &[u8]) -> Result<T, Failure> {
    T::decode(bytes).map_err(|error| Failure {
        message: format!("the action cannot be read back as it was written: {error}"),
        at: None,
    })
}

/// Serializes `value` and checks its size, so that the call fails before the state is modified. Inside a batch, an
/// unserializable value would halt every leader that receives the call.
fn check_written<T: Payload>(value: &T, what: &str, bytes: &mut Vec<u8>) -> Result<(), Failure> {
    let failed = |message| Err(Failure { message, at: None });
    match value.encode(bytes) {
        Err(error) => failed(format!("the {what} cannot be written: {error}")),
        Ok(()) if bytes.len() > ACTION_BYTES_MAX => {
            failed(format!("the {what} has {} bytes, more than the {ACTION_BYTES_MAX} allowed", bytes.len()))
        }
        Ok(()) => Ok(()),
    }
}

/// Checks a container's [invariant](Container::invariant), treating a panic as a violation.
///
/// # Errors
/// Returns a description of the violation.
pub fn holds<C: Container>(container: &C, state: &C::State) -> Result<(), String> {
    panics::caught("the invariant", || container.invariant(state)).map_err(|failure| failure.to_string()).flatten()
}

/// [Generates a random call](Container::sample), catching panics in the user's code.
///
/// # Errors
/// Fails if no call can be generated or the container panics.
pub fn sampled<C: Container>(container: &C, random: &mut Random) -> Result<Option<C::Method>, String> {
    panics::caught("sample", || container.sample(random)).map_err(|failure| failure.to_string()).flatten()
}

/// The maximum size of one action or rejection, and the approximate maximum of one batch. Larger entries would delay
/// heartbeats. The leader enforces it before proposing.
pub const ACTION_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The result of [`Container::decide_batch`].
pub struct Decided<C: Container> {
    /// One decision for each call that was decided, in order.
    pub decisions: Vec<Decision<C::Action, C::Rejection>>,
    /// Whether a failed reducer left the state partially modified. If so, the last decision is that failure, and the
    /// leader discards its working copy of the state after this batch.
    pub damaged: bool,
}

impl<C: Container> Decided<C> {
    /// Creates an empty result with capacity for `calls` decisions.
    #[must_use]
    pub fn with_capacity(calls: usize) -> Self {
        Decided { decisions: Vec::with_capacity(calls), damaged: false }
    }
}

impl Shape {
    /// Returns the combined schema of a container's action, method, state and rejection types.
    #[must_use]
    pub fn of<C: Container>() -> Shape {
        Shape::of_parts([
            ("action", C::Action::shape()),
            ("method", C::Method::shape()),
            ("state", C::State::shape()),
            ("rejection", C::Rejection::shape()),
        ])
    }

    /// Combines the schemas of a container's named parts.
    pub(crate) fn of_parts<'a>(parts: impl IntoIterator<Item = (&'a str, Shape)>) -> Shape {
        let mut types = vec![Type::of_kind(CONTAINER)];
        for (role, Shape { types: of_role }) in parts {
            let first = types.len();
            types[0].parts.push((role.into(), first));
            types.extend(of_role.into_iter().map(|mut of_role| {
                for (_, at) in of_role.parts.iter_mut() {
                    *at += first;
                }
                of_role
            }));
        }
        Shape::new(types)
    }
}
