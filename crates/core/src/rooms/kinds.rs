//! Declares the kinds of room of a Rust application, and how an upgrade converts its rooms.

use std::fmt::{Debug, Display};
use std::sync::Arc;

use crate::api::container::Container;
use crate::api::reject::Reject;
use crate::api::room_kind::RoomKind;
use crate::base::digest::Digest;
use crate::base::room::RoomName;
use crate::rooms::Rooms;
use crate::rooms::erased::KindState;
use crate::rooms::kind_set::{Convert, KindMember, KindSet, Release};
use crate::value::payload::Payload;

/// Builds an application whose rooms are of several kinds, each with its own container.
///
/// The part of a room's name before the first `/` selects its kind. All kinds have the rejection type `R`. Methods and actions are
/// [`Encoded`](crate::Encoded), and states are [`KindState`]s.
///
/// ```
/// use conflux_core::{Container, Context, Encoded, InRoom, Kinds, Reject};
/// # struct Counter;
/// # impl Container for Counter {
/// #     type State = u64; type Method = u64; type Action = u64; type Rejection = Reject;
/// #     fn initial(&self) -> u64 { 0 }
/// #     fn decide(&self, _: &u64, n: u64, _: &Context<'_>) -> Result<Option<u64>, Reject> { Ok(Some(n)) }
/// #     fn reduce(&self, sum: &mut u64, n: &u64, _: &Context<'_>) { *sum += n }
/// # }
/// # struct Notes;
/// # impl Container for Notes {
/// #     type State = Vec<String>; type Method = String; type Action = String; type Rejection = Reject;
/// #     fn initial(&self) -> Vec<String> { vec![] }
/// #     fn decide(&self, _: &Vec<String>, note: String, _: &Context<'_>) -> Result<Option<String>, Reject> { Ok(Some(note)) }
/// #     fn reduce(&self, notes: &mut Vec<String>, note: &String, _: &Context<'_>) { notes.push(note.clone()) }
/// # }
///
/// let app = Kinds::new().kind("counter", Counter).kind("notes", Notes).build()?;
///
/// let (mut state, context) = (app.initial(), Context::for_tests());
/// let call = InRoom::new(&"counter/visits".parse()?, Encoded::new(&3u64)?);
/// let action = app.decide(&state, call, &context).unwrap().unwrap();
/// app.reduce(&mut state, &action, &context);
/// assert_eq!(state.get("counter/visits").and_then(|room| room.get::<u64>()), Some(&3));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Kinds<R = Reject> {
    own: Release<R>,
    earlier: Option<(Release<R>, Convert)>,
    problem: Option<String>,
}

/// The reason that kinds of room do not form an application.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct KindsError(String);

impl<R: Payload + Debug + Display> Default for Kinds<R> {
    fn default() -> Self {
        Kinds::new()
    }
}

impl<R: Payload + Debug + Display> Kinds<R> {
    /// Starts an application of version 1, without kinds.
    #[must_use]
    pub fn new() -> Kinds<R> {
        let own = Release { version: 1, code: Digest::default(), kinds: Vec::new(), members: Vec::new() };
        Kinds { own, earlier: None, problem: None }
    }

    /// Adds a kind. Its name has 1 to 64 ASCII letters, digits, `_` and `-`.
    #[must_use]
    pub fn kind<C: Container<Rejection = R>>(mut self, name: &str, container: C) -> Kinds<R> {
        let problem = if !RoomKind::is_valid_name(name) {
            "has an invalid name: use 1 to 64 ASCII letters, digits, `_` and `-`"
        } else if self.own.kinds.iter().any(|kind| kind.name == name) {
            "is added twice"
        } else if container.rooms().is_some() {
            "has rooms of its own: pass the container of one room"
        } else if container.other_version().is_some() || container.edition().is_some() {
            "has its own upgrades: pass the new container, and the earlier application to `Kinds::after`"
        } else {
            ""
        };
        self.problem = self.problem.or_else(|| (!problem.is_empty()).then(|| format!("the kind {name:?} {problem}")));
        let views = container.users().views_and_selects().map(str::to_owned).collect();
        let identity = format!("{name} {} {}", container.version(), container.code());
        self.own.code.0 ^= Digest::of_bytes(identity.as_bytes()).0;
        self.own.kinds.push(RoomKind::new(name.into(), container.version(), container.methods(), views));
        self.own.members.push(KindMember::new(name, container));
        self
    }

    /// Sets the version of the application. Raise it for every change, including that of one kind's version.
    #[must_use]
    pub fn version(mut self, version: u32) -> Kinds<R> {
        self.own.version = version;
        self
    }

    /// Lets a running cluster upgrade from the `earlier` kinds, as [`After`](crate::After) does for one container.
    ///
    /// Each room keeps its name. If its kind has another state type now, the state is serialized and read as that type. If its
    /// kind has another version, [`migrate`](Container::migrate) runs. A kind can be removed only while it has no rooms.
    #[must_use]
    pub fn after(self, earlier: Kinds<R>) -> Kinds<R> {
        self.after_with(earlier, |_, state| state)
    }

    /// Like [`after`](Self::after), but first passes each room's state to `convert`, which must be deterministic.
    #[must_use]
    pub fn after_with(
        self,
        earlier: Kinds<R>,
        convert: impl Fn(&RoomName, KindState) -> KindState + Send + Sync + 'static,
    ) -> Kinds<R> {
        let convert: Convert = Arc::new(move |room, state| Some((room.clone(), convert(room, state.clone()))));
        Kinds { earlier: Some((earlier.own, convert)), problem: self.problem.or(earlier.problem), ..self }
    }

    /// Lets a running cluster upgrade from `Rooms::new(earlier)`. `sort` returns each room's new name and state, or `None` to
    /// drop the room, and must be deterministic. The state is then converted as in [`after`](Self::after).
    #[must_use]
    pub fn after_rooms<C: Container<Rejection = R>>(
        self,
        earlier: C,
        sort: impl Fn(&RoomName, &C::State) -> Option<(RoomName, KindState)> + Send + Sync + 'static,
    ) -> Kinds<R> {
        let version = earlier.version();
        let code = earlier.code();
        let release = Release { version, code, kinds: Vec::new(), members: vec![KindMember::new("", earlier)] };
        let convert: Convert = Arc::new(move |room, state| sort(room, state.get().expect("every room has this type")));
        Kinds { earlier: Some((release, convert)), ..self }
    }

    /// Returns the container of all rooms.
    ///
    /// # Errors
    /// Fails if there is no kind, a kind is invalid, or the version is not higher than the earlier one.
    pub fn build(self) -> Result<Rooms<KindSet<R>>, KindsError> {
        let Kinds { own, earlier, problem } = self;
        let outdated = earlier.as_ref().map(|(earlier, _)| earlier.version).filter(|earlier| *earlier >= own.version);
        let outdated = outdated.map(|earlier| {
            format!("the earlier application has version {earlier}: call `Kinds::version` with a higher one")
        });
        let empty = own.kinds.is_empty().then(|| "there is no kind of room: call `Kinds::kind`".to_owned());
        match problem.or(empty).or(outdated) {
            Some(problem) => Err(KindsError(problem)),
            None => Ok(Rooms::with_kinds(KindSet::new(own, earlier), Some(|set| set))),
        }
    }
}
