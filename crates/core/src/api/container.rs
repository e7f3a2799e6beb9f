//! The `Container` trait, with which users define an initial state, methods and a reducer.

use std::fmt::{Debug, Display};
use std::io::{Read, Write};
use std::sync::Arc;

use crate::api::agenda::{Agenda, Presence};
use crate::api::effects::{Bookmark, Effects, Listing};
use crate::api::room_access::RoomAccess;
use crate::api::users::Users;
use crate::api::wake::Wake;
use crate::base::bugs::{self, Bug};
use crate::base::caller::Requester;
use crate::base::context::{Context, Origin, Random, Stamps};
use crate::base::digest::Digest;
pub use crate::base::failure::Failure;
use crate::base::ids::{CallNumber, Index, SessionId};
use crate::base::laps::{self, Lap};
use crate::base::panics;
use crate::base::payload_error::PayloadError;
use crate::base::random::{Seed, Stream};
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
/// | [rooms](crate::Rooms) | [`ended`](Self::ended) |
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
    /// A method finds the user in [`Context::caller`]. `docs/guide/users.md` has an example. A batch with a user's call
    /// goes through [`decide`](Self::decide) and [`reduce`](Self::reduce), even if the container has its own
    /// [`decide_batch`](Self::decide_batch).
    fn users(&self) -> Users<Self::State, Self::Method> {
        Users::none()
    }

    /// Lists the state's open effects: work outside the cluster, such as sending a mail. The list must depend only on
    /// the state.
    ///
    /// The leader runs each effect that stays open in the committed state at least once, in no order. It records the
    /// outcome by a call, exactly once and only if the effect is still open. `docs/guide/effects.md` has an example.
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
    fn decide_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<Self::Method>>,
    ) -> Decided<Self>
    where
        Self: Sized,
    {
        decide_each(self, state, batch, calls, &[])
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
        panics::caught("the reducer", || {
            for reduction in actions {
                let context = reduction.context(batch);
                self.reduce(state, reduction.action, &context);
            }
        })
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

    /// Like [`decide_batch`](Self::decide_batch), for a batch in which not all calls are an operator's. `requesters` has
    /// one item for each call.
    #[doc(hidden)]
    fn decide_for(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<Self::Method>>,
        requesters: &[Requester],
    ) -> Decided<Self>
    where
        Self: Sized,
    {
        decide_each(self, state, batch, calls, requesters)
    }

    /// Returns access to the rooms, if the container has them.
    #[doc(hidden)]
    fn rooms(&self) -> Option<&dyn RoomAccess<Self::State, Self::Method, Self::Action>> {
        None
    }

    /// Returns the agenda of each of `rooms`, which must exist. A container without rooms gets only `None`. Unless
    /// `is_whole` is set, only the timers are needed. An implementation may stop after a room that took long, and return
    /// fewer agendas, but at least one.
    ///
    /// `since` is empty, or has each room's bookmark from its last listing, if any. Only in the second case may effects be
    /// listed by their changes, or in parts.
    #[doc(hidden)]
    fn agendas(
        &self,
        state: &Self::State,
        rooms: &[Option<RoomName>],
        is_whole: bool,
        since: &[Option<Bookmark>],
    ) -> Vec<Agenda<Self::Method>> {
        let agenda = |nth: usize| {
            let wake = laps::run(Lap::Wake, || panics::caught("wake", || self.wake(state)));
            if !is_whole {
                return Agenda { wake, ..Agenda::default() };
            }
            let list = || Effects::list(since.get(nth).cloned().flatten(), |effects| self.effects(state, effects));
            let (effects, listing) = match laps::run(Lap::Effects, || panics::caught("effects", list)) {
                Ok((effects, listing)) => (Ok(effects), listing),
                Err(failure) => (Err(failure), Listing::default()),
            };
            let presence = laps::run(Lap::Present, || panics::caught("presence", || self.presence(state)));
            let is_ended = laps::run(Lap::Ended, || panics::caught("ended", || self.ended(state)));
            Agenda { wake, effects, listing, presence, is_ended }
        };
        (0..rooms.len()).map(agenda).collect()
    }

    /// Returns whether the effect `id`, whose outcome `method` records, is open.
    #[doc(hidden)]
    fn is_effect_open(&self, state: &Self::State, method: &Self::Method, id: &Arc<str>) -> bool {
        let _ = method;
        Effects::contains(id, |effects| self.effects(state, effects))
    }

    /// Like [`decide`](Self::decide), but returns a bug in the method as the outer error instead of panicking.
    #[doc(hidden)]
    fn judge(
        &self,
        state: &Self::State,
        method: Self::Method,
        context: &Context<'_>,
    ) -> Result<Result<Option<Self::Action>, Self::Rejection>, Failure> {
        panics::caught("the method", || self.decide(state, method, context))
    }

    /// Returns a digest that distinguishes this call from other calls with the same request id.
    ///
    /// # Errors
    /// Fails if the method cannot be serialized, or this container cannot decide it.
    #[doc(hidden)]
    fn fingerprint(&self, method: &Self::Method) -> Result<Digest, PayloadError> {
        method.digest()
    }

    /// Returns the schema of the container's types, which is used to detect programs with different types.
    #[doc(hidden)]
    fn shape(&self) -> Shape
    where
        Self: Sized,
    {
        Shape::of::<Self>()
    }

    /// Returns another container in this program that has the given version and code digest, to run data that it wrote.
    /// Returns `None` if `self` matches, or if none does.
    #[doc(hidden)]
    fn for_history(&self, version: u32, code: Digest) -> Option<Self>
    where
        Self: Sized,
    {
        let is_it = |it: &Self| it.version() == version && (it.code() == code || it.earlier_codes().contains(&code));
        if is_it(self) { None } else { self.other_version().filter(is_it) }
    }

    /// Returns the version that the user's code declares, if the container ignores it and reports another as `version`.
    /// Otherwise returns `None`.
    #[doc(hidden)]
    fn ignored_version(&self) -> Option<u32> {
        None
    }

    /// Names the features that the code appears to use, and that nodes of format level 2 lack. They would load the code,
    /// and fail later.
    #[doc(hidden)]
    fn newer_features(&self) -> Vec<&'static str> {
        Vec::new()
    }

    /// Returns whether the container's functions may run for a long time, as a script's can until it reaches a limit.
    /// If so, the runtime does not let other work wait for the thread that runs them.
    #[doc(hidden)]
    #[deprecated(note = "a hint for the runtime; applications need not call it")]
    fn may_take_long(&self) -> bool {
        false
    }

    /// Returns whether the container calls [`long::goes_on`](crate::base::long::goes_on) when a batch turns out to be
    /// slow. If so, the runtime need not move other tasks off the thread before every batch.
    #[doc(hidden)]
    #[deprecated(note = "a hint for the runtime; applications need not call it")]
    fn tells_when_long(&self) -> bool {
        false
    }

    /// Returns whether cloning the state takes constant time and shares unchanged parts. If so, the leader reuses its
    /// provisional state as the committed state instead of reducing each action twice.
    #[doc(hidden)]
    #[deprecated(note = "a hint for the runtime; applications need not call it")]
    fn copies_at_once(&self) -> bool {
        false
    }

    /// Returns whether the container may have its own [`migrate`](Self::migrate). If so, an upgrade to a new version is
    /// assumed to change the state's schema, which rules out a rollback.
    #[doc(hidden)]
    #[deprecated(note = "a hint for the runtime; applications need not call it")]
    fn migrates(&self) -> bool {
        true
    }

    /// Returns whether `state` contains everything in `earlier`, so that code written for `earlier` can continue with
    /// it.
    #[doc(hidden)]
    #[deprecated(note = "a hint for the runtime; applications need not call it")]
    fn extends(&self, earlier: &Self::State, state: &Self::State) -> bool {
        let _ = (earlier, state);
        false
    }
}

/// Decides one call at a time, and applies each action to `state`.
#[inline]
fn decide_each<C: Container>(
    container: &C,
    state: &mut C::State,
    batch: &BatchContext,
    calls: Vec<Call<C::Method>>,
    requesters: &[Requester],
) -> Decided<C> {
    let mut decided = Decided::with_capacity(calls.len());
    let mut index = batch.base;
    let (mut bytes, mut written, is_timed) = (Vec::new(), 0, laps::is_timed());
    for (nth, Call { method, origin }) in calls.into_iter().enumerate() {
        bytes.clear();
        let decide = || -> Result<Decision<C::Action, C::Rejection>, Failure> {
            let requester = requesters.get(nth);
            if let Some(Requester::Effect(id)) = requester
                && !panics::caught("effects", || container.is_effect_open(state, &method, id))?
                && !bugs::is(Bug::ClosedEffectRecorded)
            {
                return Ok(Decision::Nothing);
            }
            let context = batch.deciding(nth, index.next(), &origin).with_caller(requester.and_then(Requester::caller));
            let action = match container.judge(state, method, &context)? {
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
            let reduced = panics::caught("the reducer", || container.reduce(state, &action, &context));
            decided.damaged = reduced.is_err();
            reduced?;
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

fn read_back<T: Payload>(bytes: &[u8]) -> Result<T, Failure> {
    T::decode(bytes).map_err(|error| Failure {
        message: format!("the action cannot be read back as it was written: {error}"),
        at: None,
    })
}

/// The maximum size of one action or rejection, and the approximate maximum of one batch. Larger entries would delay
/// heartbeats. The leader enforces it before proposing.
pub const ACTION_BYTES_MAX: usize = 4 * 1024 * 1024;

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

/// A call in a batch that is waiting to be decided.
#[derive(Clone, Debug)]
pub struct Call<M> {
    /// The requested method.
    pub method: M,
    /// The session (the calling node's sequence of calls) and the call's number in it.
    pub origin: Origin,
}

/// An action in a batch that is waiting to be reduced.
#[derive(Debug)]
pub struct Reduction<'a, A> {
    /// The action.
    pub action: &'a A,
    /// The action's position among all actions of the cluster, counted from 1.
    pub index: Index,
    /// The zero-based position among the batch's decided calls, which selects the random stream.
    pub nth: usize,
    /// The session of the node that made the call.
    pub session: &'a SessionId,
    /// The call's number in that session.
    pub number: CallNumber,
}

impl<'a, A> Reduction<'a, A> {
    /// Returns the context for reducing this action.
    #[must_use]
    pub fn context(&self, batch: &BatchContext) -> Context<'a> {
        let seed = Seed::of(batch.seed, self.nth, Stream::Reduce);
        Context::of(self.index, batch.stamps, (self.session, self.number), seed)
    }
}

/// The context shared by all calls of one batch.
#[derive(Clone, Copy, Debug)]
pub struct BatchContext {
    /// The index of the last action before this batch.
    pub base: Index,
    /// The batch's timestamps.
    pub stamps: Stamps,
    /// The seed of the batch's random streams, used unless the batch has a [secret key](crate::RandomKey) for them. The
    /// key is available only on the thread that called the container, so create contexts on that thread.
    pub seed: u64,
}

impl BatchContext {
    /// Returns the context for deciding the `nth` call of the batch.
    #[must_use]
    pub fn deciding<'a>(&self, nth: usize, index: Index, origin: &'a Origin) -> Context<'a> {
        Context::of(index, self.stamps, (&origin.session, origin.number), Seed::of(self.seed, nth, Stream::Decide))
    }

    /// Returns the context for reducing the action of the `nth` call of the batch.
    #[must_use]
    pub fn reducing<'a>(&self, nth: usize, index: Index, origin: &'a Origin) -> Context<'a> {
        Context::of(index, self.stamps, (&origin.session, origin.number), Seed::of(self.seed, nth, Stream::Reduce))
    }
}

/// The result of running a method.
#[derive(Debug)]
pub enum Decision<A, R> {
    /// The method returned an action.
    Action(A),
    /// The method accepted the call without an action.
    Nothing,
    /// The method rejected the call.
    Rejected(R),
    /// The call failed because of a bug in the container.
    Failed(Failure),
}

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
        let mut types = vec![Type::of_kind(CONTAINER)];
        for (role, Shape { types: of_role }) in [
            ("action", C::Action::shape()),
            ("method", C::Method::shape()),
            ("state", C::State::shape()),
            ("rejection", C::Rejection::shape()),
        ] {
            let first = types.len();
            types[0].parts.push((role.into(), first));
            types.extend(of_role.into_iter().map(|mut of_role| {
                of_role.parts.iter_mut().for_each(|(_, at)| *at += first);
                of_role
            }));
        }
        Shape::new(types)
    }
}
