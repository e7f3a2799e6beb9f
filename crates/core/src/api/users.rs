//! Access rules for end users: the methods that they may call, and the views that they may see. A view is a function
//! that computes the part of the state that one user may see.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use smol_str::SmolStr;

use crate::api::live_view::{Liveness, Reads, ViewValue};
use crate::api::reach::{Find, Others};
use crate::api::reason::{INTERNAL, Reason, VIEW_TOO_LARGE};
use crate::api::reject::Reject;
use crate::api::room_access::NEEDS_ROOM;
use crate::api::room_kind::{self, RoomKind};
use crate::api::signals::{self, Reader};
use crate::api::tables::Select;
use crate::api::viewer::Viewer;
use crate::base::caller::Caller;
use crate::base::failure::Failure;
use crate::base::panics;
use crate::base::random::Random;
use crate::base::room::RoomName;

/// The maximum size of the JSON that a view (a per-user function of the state) may return.
pub const VIEW_BYTES_MAX: usize = 1 << 20;

type Predicate<M> = Arc<dyn Fn(&M) -> bool + Send + Sync>;
/// A function that computes what one user sees of a state.
type ViewFunction<S> = Arc<dyn Fn(&S, &Viewer<'_>, &[Value]) -> Result<ViewValue, ViewError> + Send + Sync>;
type Freshness<S> = Arc<dyn Fn(&S, Option<&RoomName>, &Reads) -> bool + Send + Sync>;
type HasSignal = Arc<dyn Fn(Option<&RoomName>, &str) -> bool + Send + Sync>;
/// Takes the state to change, and the real one. They differ once another kind of room has been disguised.
type Disguise<S> = Arc<dyn Fn([&S; 2], &Viewer<'_>, &mut Random) -> Result<S, Failure> + Send + Sync>;

/// A select's kind of room if the container has kinds, its name, and its SQL.
pub type NamedSelect = (Option<SmolStr>, Arc<str>, Arc<Select>);

/// The methods that end users may call, and the parts of the state that they may see, for a container with state `S`
/// and methods `M`. See [`Container::users`](crate::Container::users).
pub struct Users<S, M> {
    is_public: Option<Predicate<M>>,
    /// Returns whether a method is for a kind of room without views.
    lacks_views: Option<Predicate<M>>,
    /// The views, the functions of signals and of selects, and the audience, whose name is empty.
    readers: Vec<(Reader, Arc<str>, ViewFunction<S>)>,
    selects: Vec<NamedSelect>,
    /// Returns whether the kind of a room has a signal. `None` without kinds.
    kind_has_signal: Option<HasSignal>,
    /// Returns whether a state still has everything that a run has read.
    is_unchanged: Option<Freshness<S>>,
    disguise: Option<Disguise<S>>,
    is_revealing: Option<Predicate<M>>,
    /// The views that are known to take no arguments.
    without_arguments: Vec<Arc<str>>,
    /// The JSON of the shapes that pages rely on.
    contract: Option<Arc<str>>,
    /// Whether a script has `beforeMutation`.
    has_guard: bool,
}

// Not derived, because the state and the methods need not be `Clone`.
impl<S, M> Clone for Users<S, M> {
    fn clone(&self) -> Self {
        Users {
            is_public: self.is_public.clone(),
            lacks_views: self.lacks_views.clone(),
            readers: self.readers.clone(),
            selects: self.selects.clone(),
            kind_has_signal: self.kind_has_signal.clone(),
            is_unchanged: self.is_unchanged.clone(),
            disguise: self.disguise.clone(),
            is_revealing: self.is_revealing.clone(),
            without_arguments: self.without_arguments.clone(),
            contract: self.contract.clone(),
            has_guard: self.has_guard,
        }
    }
}

/// The reason that a view function returned no value for a user.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ViewError {
    /// The view function refused the request. The user gets the rejection.
    #[error("{0}")]
    Rejected(Reject),
    /// The view does not exist, got wrong arguments, or has a bug. The user learns only that it failed.
    #[error("{0}")]
    Failed(Failure),
}

impl ViewError {
    /// Creates a `Failed` error without a source location.
    pub fn failed(message: impl Into<String>) -> ViewError {
        ViewError::Failed(Failure { message: message.into(), at: None })
    }
}

/// A view as a page has opened it.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct ViewUse {
    /// The room, if the page has named one.
    pub room: Option<RoomName>,
    /// The view's name, without its kind.
    pub name: String,
    /// The arguments after the context.
    pub arguments: Vec<Value>,
    /// The page's user, with the claims.
    pub caller: Caller,
}

/// The result of running a view.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct ViewRun {
    /// The value as JSON text.
    pub value: Result<String, ViewError>,
    /// Whether the view did not read the caller, so that every user would get this result on this state.
    pub is_shared: bool,
}

impl From<ViewError> for ViewRun {
    fn from(error: ViewError) -> ViewRun {
        ViewRun { value: Err(error), is_shared: false }
    }
}

/// The result of running a view that may stay open.
pub struct LiveRun {
    /// The value.
    pub value: Result<ViewValue, ViewError>,
    /// The reason why the run has failed. It is `None` for a bug in the container, and for a run that has not failed.
    pub reason: Option<Reason>,
    /// See [`ViewRun::is_shared`].
    pub is_shared: bool,
    /// The inputs of the run, if the runtime records them. A failed run has none.
    pub trace: Option<Trace>,
    /// The other rooms that the view has read, even if it then rejected or failed.
    pub rooms: Vec<RoomName>,
    /// Whether the result is void, because one of `rooms` must first be read from the disk.
    pub is_trial: bool,
}

impl LiveRun {
    /// Returns a run that has failed for a reason that its user may learn.
    pub fn failed(reason: Reason, message: impl Into<String>) -> LiveRun {
        LiveRun { reason: Some(reason), ..ViewError::failed(message).into() }
    }
}

impl From<ViewError> for LiveRun {
    fn from(error: ViewError) -> LiveRun {
        LiveRun { value: Err(error), reason: None, is_shared: false, trace: None, rooms: Vec::new(), is_trial: false }
    }
}

/// The inputs on which the result of a view depends, apart from its arguments.
pub struct Trace {
    reads: Reads,
    /// The user, if the view has read the caller or the claims.
    caller: Option<Caller>,
}

impl From<LiveRun> for ViewRun {
    fn from(run: LiveRun) -> ViewRun {
        ViewRun { value: run.value.map(ViewValue::into_json), is_shared: run.is_shared }
    }
}

impl<S: 'static, M: 'static> Users<S, M> {
    /// Returns rules that admit no user.
    #[must_use]
    pub fn none() -> Self {
        Users {
            is_public: None,
            lacks_views: None,
            readers: Vec::new(),
            selects: Vec::new(),
            kind_has_signal: None,
            is_unchanged: None,
            disguise: None,
            is_revealing: None,
            without_arguments: Vec::new(),
            contract: None,
            has_guard: false,
        }
    }

    /// Returns rules under which users may call the methods for which `is_public` returns `true`. Users are admitted
    /// once there is a [`view`](Self::view).
    #[must_use]
    pub fn new(is_public: impl Fn(&M) -> bool + Send + Sync + 'static) -> Self {
        Users { is_public: Some(Arc::new(is_public)), ..Users::none() }
    }

    /// Adds a view: a pure function of the committed state, the user and the arguments. `A` is the tuple of the
    /// arguments, or `()` for none.
    ///
    /// # Panics
    /// Panics if there is a view with this name already.
    #[must_use]
    pub fn view<A: DeserializeOwned, V: Serialize>(
        self,
        name: &str,
        view: impl Fn(&S, &Viewer<'_>, A) -> Result<V, Reject> + Send + Sync + 'static,
    ) -> Self {
        self.typed_reader(Reader::View, name, view)
    }

    /// Adds a select: a view whose value is the list of rows that fixed SQL finds in the container's
    /// [tables](crate::Container::tables). `params` runs like a view. It rejects a user who may not ask, and otherwise returns
    /// an object with the named parameters of the SQL. The node binds `:caller` and `:room` itself. The type `()`
    /// stands for an empty object. Any other result, such as `None`, fails the select.
    ///
    /// # Panics
    /// Panics if there is a select with this name already.
    #[must_use]
    pub fn select<A: DeserializeOwned, V: Serialize>(
        self,
        name: &str,
        select: Select,
        params: impl Fn(&S, &Viewer<'_>, A) -> Result<V, Reject> + Send + Sync + 'static,
    ) -> Self {
        let users = if typeid::of::<V>() == typeid::of::<()>() {
            self.typed_reader(Reader::Select, name, move |state, viewer, arguments| {
                params(state, viewer, arguments).map(|_| serde_json::Map::new())
            })
        } else {
            self.typed_reader(Reader::Select, name, params)
        };
        users.with_sql(name, select)
    }

    /// Adds the SQL for a [reader](Self::reader) that is a select.
    #[doc(hidden)]
    #[must_use]
    pub fn with_sql(mut self, name: &str, select: Select) -> Self {
        self.selects.push((None, name.into(), Arc::new(select)));
        self
    }

    /// Adds a signal: a short-lived value, such as a cursor, that users send to each other and that is never stored.
    /// `check` runs on the sender's node, on the committed state. It returns the value for the
    /// [`audience`](Self::audience), or `None` to withdraw the sender's previous one.
    ///
    /// # Panics
    /// Panics if there is a signal with this name already.
    #[must_use]
    pub fn signal<A: DeserializeOwned, V: Serialize>(
        self,
        name: &str,
        check: impl Fn(&S, &Viewer<'_>, A) -> Result<Option<V>, Reject> + Send + Sync + 'static,
    ) -> Self {
        self.typed_reader(Reader::Signal, name, check)
    }

    /// Sets which users receive a signal, whose name is the last argument. Without it, no user does.
    ///
    /// # Panics
    /// Panics if the audience is set already.
    #[must_use]
    pub fn audience(self, includes: impl Fn(&S, &Viewer<'_>, &str) -> bool + Send + Sync + 'static) -> Self {
        self.typed_reader(Reader::Audience, "", move |state, viewer, (name,): (String,)| {
            Ok(includes(state, viewer, &name))
        })
    }

    fn typed_reader<A: DeserializeOwned, V: Serialize>(
        self,
        reader: Reader,
        name: &str,
        read: impl Fn(&S, &Viewer<'_>, A) -> Result<V, Reject> + Send + Sync + 'static,
    ) -> Self {
        self.reader(reader, name, move |state, viewer, arguments| {
            let parsed = parse_arguments(arguments)
                .map_err(|error| ViewError::failed(format!("wrong arguments for the {reader}: {error}")))?;
            let value = read(state, viewer, parsed).map_err(ViewError::Rejected)?;
            let text = serde_json::to_string(&value);
            text.map(ViewValue::Text).map_err(|error| ViewError::failed(format!("the {reader} is not JSON: {error}")))
        })
    }

    /// Like [`view`](Self::view), for a runtime that produces JSON text itself.
    #[doc(hidden)]
    #[must_use]
    pub fn json_view(
        self,
        name: &str,
        view: impl Fn(&S, &Viewer<'_>, &[Value]) -> Result<String, ViewError> + Send + Sync + 'static,
    ) -> Self {
        self.reader(Reader::View, name, move |state, viewer, arguments| {
            view(state, viewer, arguments).map(ViewValue::Text)
        })
    }

    /// Lets a node skip runs. `is_unchanged` returns whether a state still has what a view has [recorded](Viewer::record).
    #[doc(hidden)]
    #[must_use]
    pub fn skipping(
        self,
        is_unchanged: impl Fn(&S, Option<&RoomName>, &Reads) -> bool + Send + Sync + 'static,
    ) -> Self {
        Users { is_unchanged: Some(Arc::new(is_unchanged)), ..self }
    }

    /// Adds a view, a signal or the audience, for a runtime whose values may share parts with the state.
    #[doc(hidden)]
    #[must_use]
    pub fn reader(
        mut self,
        reader: Reader,
        name: &str,
        read: impl Fn(&S, &Viewer<'_>, &[Value]) -> Result<ViewValue, ViewError> + Send + Sync + 'static,
    ) -> Self {
        assert!(self.find(reader, name).is_none(), "there are two {reader}s named {name:?}");
        self.readers.push((reader, name.into(), Arc::new(read)));
        self
    }

    fn find(&self, reader: Reader, name: &str) -> Option<&ViewFunction<S>> {
        self.readers.iter().find(|(its, known, _)| *its == reader && **known == *name).map(|(.., read)| read)
    }

    fn names(&self, reader: Reader) -> impl Iterator<Item = &str> {
        self.readers.iter().filter(move |(its, ..)| *its == reader).map(|(_, name, _)| &**name)
    }

    /// Records that a view takes no arguments, so that a dry run can tell its failure from a wrong guess.
    #[doc(hidden)]
    #[must_use]
    pub fn without_arguments(mut self, name: &str) -> Self {
        self.without_arguments.push(name.into());
        self
    }

    /// Sets the JSON of a script's contract, which a dry run compares with that of the running script.
    #[doc(hidden)]
    #[must_use]
    pub fn with_contract(self, contract: Option<String>) -> Self {
        Users { contract: contract.map(Arc::from), ..self }
    }

    /// Returns the JSON of the contract, if there is one.
    #[doc(hidden)]
    #[must_use]
    pub fn contract(&self) -> Option<&str> {
        self.contract.as_deref()
    }

    /// Declares that a script has `beforeMutation`. The script runs that function by itself.
    #[doc(hidden)]
    #[must_use]
    pub fn with_guard(self) -> Self {
        Users { has_guard: true, ..self }
    }

    /// Returns whether any kind has `beforeMutation`, which a leader of the previous release would not run.
    #[doc(hidden)]
    #[must_use]
    pub fn has_guard(&self) -> bool {
        self.has_guard
    }

    /// Returns `false` if the view is known to take no arguments.
    #[doc(hidden)]
    #[must_use]
    pub fn may_take_arguments(&self, name: &str) -> bool {
        self.without_arguments.iter().all(|known| **known != *name)
    }

    /// Makes the simulation check that no secret leaks to a user. `disguise` returns a state in which everything that
    /// the user must not know is changed at random. The user's views and rejections must be the same on both states.
    #[must_use]
    pub fn disguise(self, disguise: impl Fn(&S, &Caller, &mut Random) -> S + Send + Sync + 'static) -> Self {
        self.disguise_in(move |state, viewer, random| disguise(state, viewer.caller(), random))
    }

    /// Like [`disguise`](Self::disguise), for a room whose secrets depend on its name or on other rooms. The viewer
    /// [reads](Viewer::read) their real states.
    #[must_use]
    pub fn disguise_in(self, disguise: impl Fn(&S, &Viewer<'_>, &mut Random) -> S + Send + Sync + 'static) -> Self {
        self.try_disguise(move |[state, _], viewer, random| Ok(disguise(state, viewer, random)))
    }

    /// Like [`disguise`](Self::disguise), for a runtime that reports failures without panicking. It gets the state to
    /// change, and the real one.
    #[doc(hidden)]
    #[must_use]
    pub fn try_disguise(
        self,
        disguise: impl Fn([&S; 2], &Viewer<'_>, &mut Random) -> Result<S, Failure> + Send + Sync + 'static,
    ) -> Self {
        Users { disguise: Some(Arc::new(disguise)), ..self }
    }

    /// Exempts methods from the simulation's check for leaked secrets, because their rejections reveal one on purpose.
    #[must_use]
    pub fn revealing(self, is_revealing: impl Fn(&M) -> bool + Send + Sync + 'static) -> Self {
        Users { is_revealing: Some(Arc::new(is_revealing)), ..self }
    }

    /// Returns the names of the views.
    pub fn views(&self) -> impl Iterator<Item = &str> {
        self.names(Reader::View)
    }

    /// Returns the names that a page can open. The container admits users if there is one.
    pub fn views_and_selects(&self) -> impl Iterator<Item = &str> {
        self.views().chain(self.names(Reader::Select).filter(|name| self.find(Reader::View, name).is_none()))
    }

    /// Returns the selects of all kinds of room.
    #[doc(hidden)]
    #[must_use]
    pub fn selects(&self) -> &[NamedSelect] {
        &self.selects
    }

    /// Returns whether a room has a select of this name. Without a room, a select counts if it has a [stand-in](Self::stand_in).
    #[doc(hidden)]
    #[must_use]
    pub fn has_select(&self, room: Option<&RoomName>, name: &str) -> bool {
        let has_kind = |kind: &SmolStr| room.is_some_and(|room| room.kind() == kind);
        self.selects.iter().any(|(kind, known, _)| **known == *name && kind.as_ref().is_none_or(has_kind))
            || (room.is_none() && self.stand_in(name).is_some())
    }

    /// Returns the room in which a select runs if its request names none. Returns `None` if the request must name a room,
    /// because the select needs one, or because another kind has a view or a select of this name.
    #[doc(hidden)]
    #[must_use]
    pub fn stand_in(&self, name: &str) -> Option<RoomName> {
        let mut named = self.selects.iter().filter(|(_, known, _)| **known == *name);
        let (kind, _, select) = named.next()?;
        let is_ambiguous = named.next().is_some() || self.find(Reader::View, name).is_some();
        if select.needs_room() || is_ambiguous {
            return None;
        }
        Some(RoomName::stand_in(kind.as_deref().unwrap_or_default()))
    }

    /// Returns the names of the signals.
    pub fn signals(&self) -> impl Iterator<Item = &str> {
        self.names(Reader::Signal)
    }

    /// Removes the signals and their audience.
    #[doc(hidden)]
    #[must_use]
    pub fn without_signals(mut self) -> Self {
        self.readers.retain(|(reader, ..)| matches!(reader, Reader::View | Reader::Select));
        Users { kind_has_signal: None, ..self }
    }

    /// Returns whether a room has a signal of this name.
    #[doc(hidden)]
    #[must_use]
    pub fn has_signal(&self, room: Option<&RoomName>, name: &str) -> bool {
        self.kind_has_signal.as_ref().map_or_else(|| self.find(Reader::Signal, name).is_some(), |has| has(room, name))
    }

    /// Checks that users may call a method.
    ///
    /// # Errors
    /// Returns the reason that they may not. It is meant for the operator, not for the user.
    pub fn allows(&self, method: &M) -> Result<(), Failure> {
        let message = match &self.is_public {
            Some(is_public) if self.views_and_selects().next().is_some() => {
                match panics::caught("users", || is_public(method))? {
                    true => return Ok(()),
                    false if self.lacks_views.as_ref().is_some_and(|lacks_views| lacks_views(method)) => {
                        "this kind of room has no views, so it admits no users: add a view, or perform without a caller"
                    }
                    false => INTERNAL,
                }
            }
            _ => "the container has no views, so it admits no users: add a view, or perform without a caller",
        };
        Err(Failure { message: message.into(), at: None })
    }

    /// Runs a view. A panic counts as a failure.
    #[must_use]
    pub fn run(&self, name: &str, state: &S, caller: &Caller, arguments: &[Value]) -> ViewRun {
        self.run_in(None, name, state, caller, arguments)
    }

    /// Like [`run`](Self::run), for a view of one room. `state` is that of all rooms.
    #[must_use]
    pub fn run_in(
        &self,
        room: Option<&RoomName>,
        name: &str,
        state: &S,
        caller: &Caller,
        arguments: &[Value],
    ) -> ViewRun {
        self.run_live(room, (Reader::View, name), state, caller, arguments, Liveness::Once).into()
    }

    /// Returns whether the run that left `trace` would have the same result on `state`, for `caller`.
    #[doc(hidden)]
    #[must_use]
    pub fn is_current(&self, room: Option<&RoomName>, state: &S, caller: &Caller, trace: &Trace) -> bool {
        trace.caller.as_ref().is_none_or(|earlier| earlier == caller)
            && self.is_unchanged.as_ref().is_some_and(|is_unchanged| is_unchanged(state, room, &trace.reads))
    }

    /// Like [`run_in`](Self::run_in), for any reader, which may stay open. The audience takes the name of a signal and
    /// no arguments, and rejects a user whom it does not include.
    #[doc(hidden)]
    #[must_use]
    pub fn run_live(
        &self,
        room: Option<&RoomName>,
        (reader, name): (Reader, &str),
        state: &S,
        caller: &Caller,
        arguments: &[Value],
        liveness: Liveness<'_>,
    ) -> LiveRun {
        let viewer = Viewer::new(caller, room, liveness);
        let run = |name, arguments: &[Value]| match self.find(reader, name) {
            Some(read) => panics::caught(reader.subject(), || read(state, &viewer, arguments))
                .unwrap_or_else(|failure| Err(ViewError::Failed(failure))),
            None if self.readers.is_empty() => Err(ViewError::failed("the container has no views")),
            None => Err(self.unknown(reader, name, &viewer)),
        };
        let value = match reader {
            Reader::View => run(name, arguments).and_then(|value| match value.bytes() {
                ..=VIEW_BYTES_MAX => Ok(value),
                bytes => {
                    viewer.record_reason(Some(Reason::Limit));
                    Err(ViewError::failed(format!(
                        "the view {name:?} has {bytes} bytes; at most {VIEW_BYTES_MAX} are allowed: {VIEW_TOO_LARGE}"
                    )))
                }
            }),
            Reader::Signal | Reader::Select => run(name, arguments),
            Reader::Audience if self.has_signal(room, name) => run("", &[name.into()]).and_then(|value| {
                signals::is_included(&value.json(), name).map_err(ViewError::failed)?.map_err(ViewError::Rejected)?;
                Ok(value)
            }),
            Reader::Audience => {
                viewer.record_reason(Some(Reason::UnknownSignal));
                Err(ViewError::failed(format!("there is no signal {name:?} in this room")))
            }
        };
        let is_shared = !viewer.was_read.get();
        let reads = viewer.reads.take().filter(|_| !matches!(value, Err(ViewError::Failed(_))));
        LiveRun {
            value,
            reason: viewer.reason.get(),
            is_shared,
            trace: reads.map(|reads| Trace { reads, caller: (!is_shared).then(|| caller.clone()) }),
            rooms: viewer.reached.take(),
            is_trial: false,
        }
    }

    /// Returns the error for a name that does not exist, and records its reason.
    fn unknown(&self, reader: Reader, name: &str, viewer: &Viewer<'_>) -> ViewError {
        let (reason, missing) = match reader {
            Reader::View if self.find(Reader::Select, name).is_some() => {
                return ViewError::failed(format!(
                    "{name:?} is a select, which needs a node's current tables: open it in a page, or run it as a query"
                ));
            }
            Reader::View | Reader::Select => (Reason::UnknownView, "there is no view"),
            Reader::Signal => (Reason::UnknownSignal, "there is no signal"),
            Reader::Audience => return ViewError::failed("no user receives signals, because there is no `audience`"),
        };
        viewer.record_reason(Some(reason));
        let known: Vec<_> = match reader {
            Reader::View => self.views_and_selects().collect(),
            _ => self.names(reader).collect(),
        };
        ViewError::failed(match &*known.join(", ") {
            "" => format!("{missing} {name:?}; this kind of room has none"),
            known => format!("{missing} {name:?}; the {reader}s are {known}"),
        })
    }

    /// Combines the `rules` of each of `kinds`. Each sees the state of all rooms, and disguises only the rooms of its kind.
    #[doc(hidden)]
    #[must_use]
    pub fn of_kinds(kinds: &[RoomKind], rules: Vec<Self>, room_of: fn(&M) -> Option<&RoomName>) -> Self {
        let mut users = Users::none();
        users.has_guard = rules.iter().any(|rules| rules.has_guard);
        let all = Arc::new(ByKind { kinds: kinds.to_vec(), rules });
        for (reader, name, _) in all.rules.iter().flat_map(|rules| &rules.readers) {
            if users.find(*reader, name).is_some() {
                continue;
            }
            let mut owners = all.rules.iter().filter(|rules| rules.find(*reader, name).is_some());
            if *reader == Reader::View && owners.all(|rules| !rules.may_take_arguments(name)) {
                users.without_arguments.push(name.clone());
            }
            let all = all.clone();
            let reader = *reader;
            let own = name.clone();
            users = users.reader(reader, name, move |state, viewer, arguments| {
                let rules = all.of(viewer.room)?;
                rules.find(reader, &own).ok_or_else(|| rules.unknown(reader, &own, viewer))?(state, viewer, arguments)
            });
        }
        for (kind, rules) in kinds.iter().zip(&all.rules) {
            let of_kind =
                |(_, name, select): &NamedSelect| (Some(kind.name.as_str().into()), name.clone(), select.clone());
            users.selects.extend(rules.selects.iter().map(of_kind));
        }
        let [public, closed, revealing, unchanged, signals] = [(); 5].map(|()| all.clone());
        users.kind_has_signal =
            Some(Arc::new(move |room, name| signals.of(room).is_ok_and(|rules| rules.has_signal(room, name))));
        users.lacks_views = Some(Arc::new(move |method| {
            closed.of(room_of(method)).is_ok_and(|rules| rules.views_and_selects().next().is_none())
        }));
        users.is_public = Some(Arc::new(move |method| match room_of(method) {
            // Such a call fails because it needs a room.
            None => public.rules.iter().any(|rules| rules.allows(method).is_ok()),
            room => public.of(room).is_ok_and(|rules| rules.allows(method).is_ok()),
        }));
        users = users.revealing(move |method| revealing.of(room_of(method)).is_ok_and(|rules| rules.reveals(method)));
        users = users.skipping(move |state, room, reads| {
            let is_unchanged = unchanged.of(room).ok().and_then(|rules| rules.is_unchanged.as_ref());
            is_unchanged.is_some_and(|is_unchanged| is_unchanged(state, room, reads))
        });
        users.disguise = all.rules.iter().filter_map(|rules| rules.disguise.clone()).reduce(|first, second| {
            Arc::new(move |states, viewer, random| second([&first(states, viewer, random)?, states[1]], viewer, random))
        });
        users
    }

    /// Returns a copy of `state` in which everything that `caller` must not know is changed at random. Returns `None`
    /// if no [`disguise`](Self::disguise) function was set.
    #[doc(hidden)]
    pub fn disguised(&self, state: &S, caller: &Caller, random: &mut Random) -> Option<Result<S, Failure>> {
        let disguise = self.disguise.as_ref()?;
        let viewer = Viewer::new(caller, None, Liveness::Once);
        Some(panics::caught("disguise", || disguise([state, state], &viewer, random)).flatten())
    }

    /// Returns whether a method is exempt from the simulation's check for leaked secrets.
    #[doc(hidden)]
    #[must_use]
    pub fn reveals(&self, method: &M) -> bool {
        self.is_revealing.as_ref().is_some_and(|is_revealing| is_revealing(method))
    }

    /// Converts the rules for a wrapper with other types. `state` returns the inner state that a view sees. `disguise`
    /// applies its argument to each inner state, with the name of its room if the wrapper adds rooms. `method` returns `None` for a method that the inner container does not
    /// have, which is then not public.
    #[doc(hidden)]
    #[must_use]
    pub fn wrapped<T: 'static, N: 'static>(
        self,
        state: impl for<'a> Fn(&'a T, Option<&RoomName>) -> Result<&'a S, Failure> + Copy + Send + Sync + 'static,
        disguise: impl Fn(&T, &mut dyn FnMut(&S, Option<&RoomName>) -> Result<S, Failure>) -> Result<T, Failure>
        + Send
        + Sync
        + 'static,
        method: fn(&N) -> Option<M>,
    ) -> Users<T, N> {
        let predicate =
            |inner: Predicate<M>| -> Predicate<N> { Arc::new(move |it| method(it).is_some_and(|it| inner(&it))) };
        let view = |inner: ViewFunction<S>| -> ViewFunction<T> {
            Arc::new(move |outer, viewer, arguments| {
                inner(state(outer, viewer.room).map_err(ViewError::Failed)?, viewer, arguments)
            })
        };
        let is_unchanged = |inner: Freshness<S>| -> Freshness<T> {
            Arc::new(move |outer, room, reads| state(outer, room).is_ok_and(|state| inner(state, room, reads)))
        };
        let disguise = |inner: Disguise<S>| -> Disguise<T> {
            Arc::new(move |[outer, _], viewer, random| {
                disguise(outer, &mut |state, room| inner([state, state], &viewer.in_room(room), random))
            })
        };
        Users {
            is_public: self.is_public.map(predicate),
            lacks_views: self.lacks_views.map(predicate),
            readers: self.readers.into_iter().map(|(reader, name, inner)| (reader, name, view(inner))).collect(),
            selects: self.selects,
            kind_has_signal: self.kind_has_signal,
            is_unchanged: self.is_unchanged.map(is_unchanged),
            disguise: self.disguise.map(disguise),
            is_revealing: self.is_revealing.map(predicate),
            without_arguments: self.without_arguments,
            contract: self.contract,
            has_guard: self.has_guard,
        }
    }
}

impl<S: Sync + 'static, M: 'static> Users<S, M> {
    /// Lets the views, the signals, the audience and `disguise` read the rooms of the state.
    pub(crate) fn reading(mut self, find: Find<S>) -> Self {
        for (_, _, read) in &mut self.readers {
            let inner = read.clone();
            *read = Arc::new(move |state, viewer, arguments| {
                viewer.reading(&Others::new(state, find, viewer.room, None), |viewer| inner(state, viewer, arguments))
            });
        }
        self.disguise = self.disguise.map(|inner| -> Disguise<S> {
            Arc::new(move |states, viewer, random| {
                viewer.reading(&Others::new(states[1], find, None, None), |viewer| inner(states, viewer, random))
            })
        });
        self
    }
}

/// The rules of each kind of room.
struct ByKind<S, M> {
    kinds: Vec<RoomKind>,
    rules: Vec<Users<S, M>>,
}

impl<S, M> ByKind<S, M> {
    fn of(&self, room: Option<&RoomName>) -> Result<&Users<S, M>, ViewError> {
        let room = room.ok_or_else(|| ViewError::failed(NEEDS_ROOM))?;
        let nth = room_kind::position(&self.kinds, room).map_err(ViewError::failed)?;
        Ok(&self.rules[nth])
    }
}

/// Reads a view's arguments. Without any, `A` may be a type that is read from `null`, such as `()` or an `Option`.
fn parse_arguments<A: DeserializeOwned>(arguments: &[Value]) -> serde_json::Result<A> {
    let from_array = || crate::base::plain_json::from_value(arguments.into());
    let from_null = || A::deserialize(Value::Null);
    match arguments {
        // Trying an array first would format an error for each run of a view that takes `()`.
        [] if size_of::<A>() == 0 => from_null().or_else(|_| from_array()),
        [] => from_array().or_else(|_| from_null()),
        _ => from_array(),
    }
}
