//! The user's definition: initial state, methods, reducer.

use std::fmt::{Debug, Display};
use std::io::{Read, Write};
use std::sync::Arc;

use crate::call::CallError;
use crate::context::{Context, Origin, Random, Stamps};
use crate::digest::Digest;
pub use crate::failure::Failure;
use crate::ids::{CallNumber, Index, SessionId};
use crate::panics;
use crate::payload::Payload;
use crate::payload_error::PayloadError;
use crate::random::{Seed, Stream};
use crate::shape::{CONTAINER, Shape, Type};
use crate::wake::Wake;

/// A replicated, predictable state: what one hands to a node.
///
/// A container is a value, so it can also be a script or a set of closures. Its three functions are synchronous and
/// deterministic: [`decide`](Self::decide) and [`reduce`](Self::reduce) depend on nothing but what they are given.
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
    /// The value that all nodes hold. Cloned when a reader keeps an old one, and once per leadership: a large state
    /// wants a persistent collection.
    ///
    /// It must be written in the same order on every node: no `HashSet`, whose digest would differ on each of them, so
    /// that its snapshots are refused as damaged. (A `HashMap` passes, as the order of maps does not count.)
    ///
    /// It may nest 1,024 levels deep: a call that would make it nest deeper fails. In a state of more than some thousand values
    /// that is found out in time if an action adds no more than a few levels to its own.
    type State: Payload + Clone;
    /// What a caller asks for; usually an enum.
    type Method: Payload + Clone;
    /// What is replicated.
    type Action: Payload + Debug;
    /// Why a method refuses.
    type Rejection: Payload + Debug + Display;

    /// The state at index 0.
    fn initial(&self) -> Self::State;

    /// A method: judges the call on the provisional state; runs on the leader only.
    ///
    /// # Errors
    /// The rejection that the caller is told.
    fn decide(
        &self,
        state: &Self::State,
        method: Self::Method,
        context: &Context<'_>,
    ) -> Result<Option<Self::Action>, Self::Rejection>;

    /// What tells a call from others that have the same request id.
    ///
    /// # Errors
    /// When the method refuses to be written, or this container cannot judge it.
    #[doc(hidden)]
    fn fingerprint(&self, method: &Self::Method) -> Result<Digest, PayloadError> {
        method.digest()
    }

    /// As [`decide`](Self::decide), where a call can fail without a panic.
    #[doc(hidden)]
    fn judge(
        &self,
        state: &Self::State,
        method: Self::Method,
        context: &Context<'_>,
    ) -> Result<Result<Option<Self::Action>, Self::Rejection>, Failure> {
        panics::caught("the method", || self.decide(state, method, context))
    }

    /// The reducer: takes the state through an action; runs on every node, and on the leader's fork.
    fn reduce(&self, state: &mut Self::State, action: &Self::Action, context: &Context<'_>);

    /// Tells apart versions of the container whose actions mean different things. A node never applies a batch of
    /// another version than its own: it halts and says so.
    fn version(&self) -> u32 {
        1
    }

    /// Brings a state that an earlier version saved into what this one expects: fills a new field from the others, say.
    /// Called once, when data of another version or other code are taken up on purpose (recovery and restore), before the
    /// actions behind that state are reduced. A history that was never saved begins with [`initial`](Self::initial), and is not
    /// migrated.
    ///
    /// # Panics
    /// It may, where it cannot: then the data are not taken up, and stay as they are.
    fn migrate(&self, from_version: u32, state: &mut Self::State) {
        let _ = (from_version, state);
    }

    /// A digest of the container's code where there is one to take (a script's source); nodes that differ refuse each
    /// other.
    fn code(&self) -> Digest {
        Digest::default()
    }

    /// The digests by which earlier releases of conflux knew the same code. Data and nodes that show one of them are taken as
    /// those of this container.
    fn earlier_codes(&self) -> Vec<Digest> {
        Vec::new()
    }

    /// The whole code as bytes, where it can be taken along in the history, so that nodes run the code that the cluster runs,
    /// whatever they were started with. None where the program is the code.
    fn edition(&self) -> Option<Arc<[u8]>> {
        None
    }

    /// The container of an [`edition`](Self::edition), with the limits and options of this one.
    ///
    /// # Errors
    /// Why the code does not load.
    fn of_edition(&self, edition: &[u8]) -> Result<Self, String>
    where
        Self: Sized,
    {
        let _ = edition;
        Err("this program is its own code: start the new program".into())
    }

    /// The other version of the container, where the program has two: see [`After`](crate::After). A node runs the one that its cluster
    /// runs.
    fn other_version(&self) -> Option<Self>
    where
        Self: Sized,
    {
        None
    }

    /// Returns the container that continues a history with this version and code, if the program has one other than `self`.
    #[doc(hidden)]
    fn for_history(&self, version: u32, code: Digest) -> Option<Self>
    where
        Self: Sized,
    {
        let is_it = |it: &Self| it.version() == version && (it.code() == code || it.earlier_codes().contains(&code));
        if is_it(self) { None } else { self.other_version().filter(is_it) }
    }

    /// What its values are made of, by which programs with other types are told apart.
    #[doc(hidden)]
    fn shape(&self) -> Shape
    where
        Self: Sized,
    {
        Shape::of::<Self>()
    }

    /// Goes on with the state of the container that a cluster ran before this one. `is_trial`: a leader tries it before anything is
    /// proposed, so there may be limits.
    ///
    /// # Errors
    /// Why the state is not taken up.
    fn take_over(&self, before: &Self, state: &mut Self::State, is_trial: bool) -> Result<(), Failure>
    where
        Self: Sized,
    {
        let _ = is_trial;
        panics::caught("migrate", || self.migrate(before.version(), state))
    }

    /// Whether it may have a [`migrate`](Self::migrate) of its own, so that another version means another shape of the state.
    fn migrates(&self) -> bool {
        true
    }

    /// Returns a `version` that the code declares and that has no effect.
    #[doc(hidden)]
    fn ignored_version(&self) -> Option<u32> {
        None
    }

    /// Whether a state has all that an earlier one has, and maybe more: then code that knows the earlier one can go on with it.
    fn extends(&self, earlier: &Self::State, state: &Self::State) -> bool {
        let _ = (earlier, state);
        false
    }

    /// Whether its functions may take long: those of a script, whose loops end at a limit only. Then nothing else waits
    /// behind them for a thread.
    fn may_take_long(&self) -> bool {
        false
    }

    /// Whether a batch that takes long says so meanwhile, by [`long::goes_on`](crate::long::goes_on). Then short ones are not
    /// taken for long.
    fn tells_when_long(&self) -> bool {
        false
    }

    /// Whether a copy of the state takes no time, however large it is, and shares what is not changed since. Then a leader takes
    /// what its provisional state came to for the committed one, instead of reducing each action twice.
    fn copies_at_once(&self) -> bool {
        false
    }

    /// When a state wants something done by itself, and what: a lease that ends, a reminder, a daily job. Once the time has come, the
    /// leader performs that method, before all calls that come later. Depends on the state alone.
    ///
    /// The action has to change the state so that it asks for something else. Where it does not, or the method fails, it is tried
    /// again after a second, and then less and less often. A state gets 1,000 such calls in a row, and 100 a second in the long run;
    /// beyond that, other calls go first. [`Wake::at_time`] names a time of the wall clock.
    fn wake(&self, state: &Self::State) -> Option<Wake<Self::Method>> {
        let _ = state;
        None
    }

    /// The names of the methods, for the program, HTTP and devtools.
    fn methods(&self) -> Vec<String> {
        Self::Method::variants()
    }

    /// Makes a method of a name and JSON arguments.
    ///
    /// # Errors
    /// Says which name or argument was wrong, and what is allowed.
    fn method(&self, name: &str, arguments: Vec<serde_json::Value>) -> Result<Self::Method, CallError> {
        Self::Method::from_call(name, arguments)
    }

    /// Makes a call up, for a simulation: it performs what this gives, and the same stream of random numbers gives the same
    /// calls. `None` is nothing this time. Ask it by [`sampled`].
    ///
    /// The provided one makes up any value of the type of the methods: see [`Payload::sample`]. One's own makes those up
    /// that matter.
    ///
    /// # Errors
    /// When no call can be made up, in words.
    fn sample(&self, random: &mut Random) -> Result<Option<Self::Method>, String> {
        Self::Method::sample(random).map(Some).map_err(|error| error.to_string())
    }

    /// What must hold of every state. Where it does not hold, it says what is wrong; so does its panic.
    ///
    /// Asked by development tools and simulations, and never while a cluster serves: it changes no outcome. Ask it by
    /// [`holds`].
    ///
    /// # Errors
    /// What is wrong with the state.
    fn invariant(&self, state: &Self::State) -> Result<(), String> {
        let _ = state;
        Ok(())
    }

    /// Writes a state, for a snapshot, and gives the state's digest.
    ///
    /// # Errors
    /// When the state refuses to be written, or `output` to be written to.
    fn save(&self, state: &Self::State, output: &mut dyn Write) -> Result<Digest, PayloadError> {
        state.write(output)
    }

    /// Reads what [`save`](Self::save) wrote. A container that lives elsewhere (a script engine) makes it there.
    ///
    /// # Errors
    /// When the bytes are no such state.
    fn restore(&self, input: &mut dyn Read) -> Result<Self::State, PayloadError> {
        Self::State::read(input)
    }

    /// Decides calls in order, each on the state that the calls before it left, and takes `state` along.
    ///
    /// The provided one does it a call at a time; a container that lives elsewhere overrides it to hop once a batch.
    /// It may stop early (see [`Decided::damaged`] and [`ACTION_BYTES_MAX`]); it must decide at least one call of a batch that has any.
    fn decide_batch(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        calls: Vec<Call<Self::Method>>,
    ) -> Decided<Self>
    where
        Self: Sized,
    {
        let mut decided = Decided::with_capacity(calls.len());
        let mut index = batch.base;
        let (mut bytes, mut written) = (Vec::new(), 0);
        for (nth, Call { method, origin }) in calls.into_iter().enumerate() {
            bytes.clear();
            let decide = || -> Result<Decision<Self::Action, Self::Rejection>, Failure> {
                let context = batch.deciding(nth, index.next(), &origin);
                let action = match self.judge(state, method, &context)? {
                    Ok(Some(action)) => action,
                    Ok(None) => return Ok(Decision::Nothing),
                    Err(rejection) => {
                        let write = || check_written(&rejection, "rejection", &mut bytes);
                        panics::caught("writing the rejection", write).flatten()?;
                        return Ok(Decision::Rejected(rejection));
                    }
                };
                // What followers will read is what is reduced here too: a field that serde skips cannot differ.
                let write = || check_written(&action, "action", &mut bytes).and_then(|()| read_back(&bytes));
                let action = panics::caught("writing the action", write).flatten()?;
                let context = batch.reducing(nth, index.next(), &origin);
                let reduced = panics::caught("the reducer", || self.reduce(state, &action, &context));
                decided.damaged = reduced.is_err();
                reduced?;
                index = index.next();
                Ok(Decision::Action(action))
            };
            let decision = decide().unwrap_or_else(Decision::Failed);
            decided.decisions.push(decision);
            written += bytes.len();
            if decided.damaged || written > ACTION_BYTES_MAX {
                break;
            }
        }
        decided
    }

    /// Takes a state through the actions of a batch. The provided one calls [`reduce`](Self::reduce) for each.
    ///
    /// # Errors
    /// A reducer that fails on what passed on the leader is not deterministic: the node stops.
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

    /// Takes a copy of a state through an action that other code made, before an upgrade. Nothing is committed by it, so there may be
    /// limits.
    ///
    /// # Errors
    /// When the reducer fails, or reaches a limit.
    fn try_reduce(
        &self,
        state: &mut Self::State,
        batch: &BatchContext,
        action: &Reduction<'_, Self::Action>,
    ) -> Result<(), Failure> {
        self.reduce_batch(state, batch, std::slice::from_ref(action))
    }
}

/// Asks a container's [invariant](Container::invariant). It is the user's code, and may panic: then it does not hold.
///
/// # Errors
/// What is wrong with the state.
pub fn holds<C: Container>(container: &C, state: &C::State) -> Result<(), String> {
    panics::caught("the invariant", || container.invariant(state)).map_err(|failure| failure.to_string()).flatten()
}

/// Has a container [make a call up](Container::sample). That is the user's code, and may panic.
///
/// # Errors
/// When no call can be made up, or making it up panics.
pub fn sampled<C: Container>(container: &C, random: &mut Random) -> Result<Option<C::Method>, String> {
    panics::caught("sample", || container.sample(random)).map_err(|failure| failure.to_string()).flatten()
}

fn read_back<T: Payload>(bytes: &[u8]) -> Result<T, Failure> {
    T::decode(bytes).map_err(|error| Failure {
        message: format!("the action cannot be read back as it was written: {error}"),
        at: None,
    })
}

/// The most bytes of one action or rejection, and about the most of one batch: larger entries would hold up heartbeats.
/// Binds on the leader, before anything is proposed.
pub const ACTION_BYTES_MAX: usize = 4 * 1024 * 1024;

/// What cannot be written fails its call, before the state is touched: once in a batch, it would stop every leader that
/// the call is sent to.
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

/// One call of a batch, on its way to be decided.
#[derive(Clone, Debug)]
pub struct Call<M> {
    /// What is asked for.
    pub method: M,
    /// Who asks.
    pub origin: Origin,
}

/// One action of a batch, on its way to be reduced.
#[derive(Debug)]
pub struct Reduction<'a, A> {
    /// The action.
    pub action: &'a A,
    /// Its place.
    pub index: Index,
    /// The how-many-th decided call of its batch, from 0: chooses its random stream.
    pub nth: usize,
    /// The session of the node that asked for it.
    pub session: &'a SessionId,
    /// The call in that session.
    pub number: CallNumber,
}

impl<'a, A> Reduction<'a, A> {
    /// The context in which it is reduced.
    #[must_use]
    pub fn context(&self, batch: &BatchContext) -> Context<'a> {
        let seed = Seed::of(batch.seed, self.nth, Stream::Reduce);
        Context::of(self.index, batch.stamps, (self.session, self.number), seed)
    }
}

/// What the calls of one batch share.
#[derive(Clone, Copy, Debug)]
pub struct BatchContext {
    /// The place before the first action of the batch.
    pub base: Index,
    /// The clocks.
    pub stamps: Stamps,
    /// The source of all its random streams, unless the batch has a [key](crate::RandomKey). The key is available only on the thread
    /// that called the container, so make contexts there.
    pub seed: u64,
}

impl BatchContext {
    /// The context in which the `nth` call of the batch is decided.
    #[must_use]
    pub fn deciding<'a>(&self, nth: usize, index: Index, origin: &'a Origin) -> Context<'a> {
        Context::of(index, self.stamps, (&origin.session, origin.number), Seed::of(self.seed, nth, Stream::Decide))
    }

    /// The context in which the action of the `nth` call of the batch is reduced.
    #[must_use]
    pub fn reducing<'a>(&self, nth: usize, index: Index, origin: &'a Origin) -> Context<'a> {
        Context::of(index, self.stamps, (&origin.session, origin.number), Seed::of(self.seed, nth, Stream::Reduce))
    }
}

/// What a method said.
#[derive(Debug)]
pub enum Decision<A, R> {
    /// It makes an action.
    Action(A),
    /// There is nothing to do.
    Nothing,
    /// It refuses.
    Rejected(R),
    /// It broke: a bug in the container.
    Failed(Failure),
}

/// What [`Container::decide_batch`] gives back.
pub struct Decided<C: Container> {
    /// One a call, in order, for as many calls as were decided.
    pub decisions: Vec<Decision<C::Action, C::Rejection>>,
    /// The state was left half-written by a reducer that broke; the last decision is that failure. The fork is thrown
    /// away after this batch.
    pub damaged: bool,
}

impl<C: Container> Decided<C> {
    /// Nothing decided yet.
    #[must_use]
    pub fn with_capacity(calls: usize) -> Self {
        Decided { decisions: Vec::with_capacity(calls), damaged: false }
    }
}

impl Shape {
    /// That of a container's actions, methods, state and rejections.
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
