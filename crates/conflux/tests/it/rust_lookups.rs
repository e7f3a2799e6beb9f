//! Tests lookups and unique columns in each form of a Rust container, on states whose rooms are all awake.

use std::fmt::{Debug, Display};
use std::marker::PhantomData;
use std::sync::Arc;

use conflux::lookups::with_reader;
use conflux::tables::ScratchReader;
use conflux::{
    After, BatchContext, Call, ColumnType, Container, Context, Decision, Encoded, InRoom, Index, Kinds, Lookup, Never,
    Payload, Reject, RoomAccess, Rooms, Stamps, Table,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::common::table::room;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Method {
    Name(String),
    /// Takes the first handle, and gives the last one to the room in the middle.
    NameBoth(String, String, String),
    /// Notes the last two rooms from this handle on, and the number of all such rooms.
    Search(String),
    Note(String),
    SearchWithoutIndex,
    SearchAsNumbers,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct State {
    handle: Option<String>,
    note: Option<String>,
}

#[derive(Deserialize)]
struct Row {
    room: String,
}

/// A version of the container, whose rejection type is `R`.
struct Profile<R>(u32, PhantomData<R>);

fn profile<R>() -> Profile<R> {
    Profile(1, PhantomData)
}

impl<R: Payload + Debug + Display> Container for Profile<R> {
    type State = State;
    type Method = Method;
    type Action = Method;
    type Rejection = R;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, _: &State, method: Method, context: &Context<'_>) -> Result<Option<Method>, R> {
        let all = Lookup::new("profiles");
        Ok(Some(match method {
            Method::NameBoth(own, other, handle) => {
                context.also(&other, &Method::Name(handle));
                Method::Name(own)
            }
            Method::Search(first) => {
                let lookup = all.range("handle", first..);
                let count = context.count(&lookup);
                let rows = context.find::<Row>(&lookup.descending().limit(2));
                let rooms = Vec::from_iter(rows.into_iter().map(|row| row.room));
                Method::Note(format!("{} of {count}", rooms.join(", ")))
            }
            Method::SearchWithoutIndex => Method::Note(context.count(&all.equal("note", "x")).to_string()),
            Method::SearchAsNumbers => Method::Note(context.find::<u64>(&all).len().to_string()),
            action => action,
        }))
    }

    fn reduce(&self, state: &mut State, action: &Method, _: &Context<'_>) {
        match action {
            Method::Name(handle) => state.handle = Some(handle.clone()),
            Method::Note(note) => state.note = Some(note.clone()),
            _ => unreachable!("it is not an action"),
        }
    }

    fn version(&self) -> u32 {
        self.0
    }

    fn tables(&self) -> Vec<Table> {
        let profiles = Table::new("profiles", "").column("handle", ColumnType::Text).column("note", ColumnType::Text);
        vec![profiles.unique(["handle"], "taken")]
    }
}

/// An application's own wrapper, which forwards only documented methods.
struct Wrapper<C>(C);

impl<C: Container> Container for Wrapper<C> {
    type State = C::State;
    type Method = C::Method;
    type Action = C::Action;
    type Rejection = C::Rejection;

    fn initial(&self) -> C::State {
        self.0.initial()
    }

    fn decide(
        &self,
        state: &C::State,
        method: C::Method,
        context: &Context<'_>,
    ) -> Result<Option<C::Action>, C::Rejection> {
        self.0.decide(state, method, context)
    }

    fn reduce(&self, state: &mut C::State, action: &C::Action, context: &Context<'_>) {
        self.0.reduce(state, action, context);
    }

    fn rooms(&self) -> Option<&dyn RoomAccess<C::State, C::Method, C::Action>> {
        self.0.rooms()
    }

    fn tables(&self) -> Vec<Table> {
        self.0.tables()
    }
}

/// Decides one batch without a reader, and describes the decisions.
fn decide_alone<C: Container>(container: &C, state: &mut C::State, methods: Vec<C::Method>) -> Vec<String> {
    let batch = BatchContext { base: Index(0), stamps: Stamps::default(), seed: 1 };
    let calls = methods.into_iter().map(|method| Call { method, origin: Context::for_tests().origin() });
    let decisions = container.decide_batch(state, &batch, calls.collect()).decisions;
    Vec::from_iter(decisions.into_iter().map(|decision| match decision {
        Decision::Action(_) | Decision::Nothing => "done".to_owned(),
        Decision::Rejected(rejection) => format!("rejected: {rejection}"),
        Decision::Failed(failure) => format!("failed: {}", failure.message),
    }))
}

fn decide<C: Container>(container: &C, state: &mut C::State, methods: Vec<C::Method>) -> Vec<String> {
    with_reader(ScratchReader::new(container), || decide_alone(container, state, methods))
}

fn call(name: &str, method: Method) -> InRoom<Method> {
    InRoom::new(&room(name), method)
}

fn name(name: &str, handle: &str) -> InRoom<Method> {
    call(name, Method::Name(handle.into()))
}

/// Returns the decision about the second of two rooms that take one handle.
fn duplicate_in<C: Container<Method = InRoom<Method>>>(container: &C) -> String {
    decide(container, &mut container.initial(), vec![name("a", "x"), name("b", "x")]).remove(1)
}

#[test]
fn a_lookup_sees_the_earlier_calls_of_its_batch() {
    let rooms = Rooms::new(profile::<Reject>());
    let mut state = rooms.initial();
    let search = |name: &str| call(name, Method::Search("l".into()));
    let calls = vec![name("a", "z"), name("b", "k"), search("one"), name("c", "m"), name("b", "n"), search("two")];
    assert_eq!(decide(&rooms, &mut state, calls), ["done"; 6]);
    let notes = ["one", "two"].map(|name| state.get(name).unwrap().note.clone().unwrap());
    assert_eq!(notes, ["a of 1", "a, b of 3"]);
}

#[test]
fn a_duplicate_changes_no_room_and_a_swap_passes() {
    let rooms = Rooms::new(profile::<Reject>());
    let mut state = rooms.initial();
    let both =
        |own: &str, other: &str, handle: &str| call("a", Method::NameBoth(own.into(), other.into(), handle.into()));
    let calls = vec![name("a", "x"), name("b", "y"), name("c", "x"), both("z", "c", "y"), both("y", "b", "x")];
    assert_eq!(decide(&rooms, &mut state, calls), ["done", "done", "rejected: taken", "rejected: taken", "done"]);
    let expected = json!({"a": {"handle": "y", "note": null}, "b": {"handle": "x", "note": null}});
    assert_eq!(state.to_json().unwrap(), expected);
}

#[test]
fn a_duplicate_fails_unless_the_rejection_can_carry_its_message() {
    assert_eq!(duplicate_in(&Rooms::new(profile::<String>())), "rejected: taken");
    assert_eq!(duplicate_in(&Rooms::new(profile::<Never>())), "failed: taken");
}

#[test]
fn a_duplicate_has_the_rejection_type_of_the_running_version() {
    let next = Profile::<Reject>(2, PhantomData);
    let new = Rooms::new(After::new(profile::<Never>(), next, |state| state).unwrap());
    assert_eq!(duplicate_in(&new.other_version().unwrap()), "failed: taken");
    assert_eq!(duplicate_in(&new), "rejected: taken");
}

#[test]
fn wrappers_keep_the_unique_columns_of_their_rooms() {
    let wrapper = Wrapper(Rooms::new(profile::<Reject>()));
    assert_eq!(duplicate_in(&wrapper), "rejected: taken");
    assert!(wrapper.runtime().awake_rooms(&wrapper.initial()).is_some());
    assert_eq!(duplicate_in(&Arc::new(Rooms::new(profile::<Reject>()))), "rejected: taken");
}

#[test]
fn the_rooms_of_a_kind_share_its_unique_columns() {
    let kinds = Kinds::<Reject>::new().kind("user", profile::<Reject>()).build().unwrap();
    let method = Encoded::new(&Method::Name("x".into())).unwrap();
    let calls = ["user/a", "user/b"].map(|name| InRoom::new(&room(name), method.clone()));
    assert_eq!(decide(&kinds, &mut kinds.initial(), calls.into()), ["done", "rejected: taken"]);
}

#[test]
fn a_wrong_lookup_fails_its_call_with_the_reason() {
    let rooms = Rooms::new(profile::<Reject>());
    let calls = vec![name("a", "x"), call("a", Method::SearchWithoutIndex), call("a", Method::SearchAsNumbers)];
    let decisions = decide(&rooms, &mut rooms.initial(), calls);
    assert!(decisions[1].contains("add ['note'] to its `indexes`"), "{decisions:?}");
    assert!(decisions[2].contains("find(\"profiles\"): a row is not a `u64`"), "{decisions:?}");

    let single = profile::<Reject>();
    let decisions = decide(&single, &mut single.initial(), vec![Method::Search("a".into())]);
    assert!(decisions[0].contains("only the methods of `Rooms` or `Kinds` can search"), "{decisions:?}");
}

#[test]
fn without_a_reader_no_unique_value_is_added() {
    let rooms = Rooms::new(profile::<Reject>());
    let mut state = rooms.initial();
    let decisions = decide_alone(&rooms, &mut state, vec![name("a", "x"), call("b", Method::Note("x".into()))]);
    assert!(decisions[0].starts_with("failed: only a node has the tables"), "{decisions:?}");
    assert_eq!((decisions[1].as_str(), state.len()), ("done", 1));
}

#[test]
fn two_states_differ_only_in_the_rooms_that_were_written() {
    let rooms = Rooms::new(profile::<Reject>());
    let mut state = rooms.initial();
    let context = Context::for_tests();
    for nth in 0..1000 {
        rooms.reduce(&mut state, &name(&nth.to_string(), "x"), &context);
    }
    let before = rooms.runtime().awake_rooms(&state).unwrap();
    for action in [name("17", "y"), InRoom::removal(&room("500")), name("new", "z")] {
        rooms.reduce(&mut state, &action, &context);
    }
    let after = rooms.runtime().awake_rooms(&state).unwrap();
    assert_eq!(after.changed_since(Some(&*before)), ["17", "500", "new"].map(room));
    assert_eq!(after.changed_since(None).len(), 1000);
}
