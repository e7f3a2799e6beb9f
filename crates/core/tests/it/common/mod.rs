//! Test containers, and helpers that turn requests into applied batches.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::time::Duration;

use conflux_core::*;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Method {
    /// Rejected if it is taken.
    Claim(u8),
    /// Nothing to do if it is not taken.
    Release(u8),
    /// Panics.
    Panic,
    /// Its reducer panics halfway.
    PanicInReducer,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Action {
    Claimed { slot: u8, saw: u64, ticket: u64 },
    Released { slot: u8, saw: u64 },
    Poison,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct State {
    pub(crate) slots: BTreeMap<u8, String>,
    /// A hash of all that ever happened.
    pub(crate) trace: u64,
}

/// A container that exposes every mistake: its state depends on the order of the actions and on everything in the
/// context, and its actions record what their methods saw.
#[derive(Debug)]
pub(crate) struct Board;

impl Container for Board {
    type State = State;
    type Method = Method;
    type Action = Action;
    type Rejection = Reject;

    fn initial(&self) -> State {
        State::default()
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Action>, Reject> {
        match method {
            Method::Claim(slot) if state.slots.contains_key(&slot) => {
                Err(format!("{slot} is taken, {:x} {:?}", state.trace, context.origin()).into())
            }
            Method::Claim(slot) => {
                let ticket = context.random().next_u64() ^ context.index().0;
                Ok(Some(Action::Claimed { slot, saw: state.trace, ticket }))
            }
            Method::Release(slot) => {
                Ok(state.slots.contains_key(&slot).then_some(Action::Released { slot, saw: state.trace }))
            }
            Method::Panic => panic!("planned, {:x}", state.trace),
            Method::PanicInReducer => Ok(Some(Action::Poison)),
        }
    }

    fn reduce(&self, state: &mut State, action: &Action, context: &Context<'_>) {
        let origin = context.origin();
        let what = format!(
            "{:x} {action:?} {} {} {:?} {} {} {}",
            state.trace,
            context.index(),
            context.time_ms(),
            context.elapsed(),
            origin.session,
            origin.number.0,
            context.random().next_u64(),
        );
        state.trace = Digest::of_bytes(what.as_bytes()).0 as u64;
        match action {
            Action::Claimed { slot, .. } => drop(state.slots.insert(*slot, origin.node().to_string())),
            Action::Released { slot, .. } => drop(state.slots.remove(slot)),
            Action::Poison => panic!("planned, halfway"),
        }
    }
}

/// A minimal container that adds numbers.
#[derive(Debug)]
pub(crate) struct Counter;

impl Container for Counter {
    type State = u64;
    type Method = u64;
    type Action = u64;
    type Rejection = Never;

    fn initial(&self) -> u64 {
        0
    }

    fn decide(&self, _: &u64, method: u64, _: &Context<'_>) -> Result<Option<u64>, Never> {
        Ok(Some(method))
    }

    fn reduce(&self, state: &mut u64, action: &u64, _: &Context<'_>) {
        *state = state.wrapping_add(*action);
    }

    fn copies_at_once(&self) -> bool {
        true
    }
}

/// A container with configurable types, version and code. Each method is its own action.
#[derive(Clone, Debug)]
pub(crate) struct Program<S, A> {
    pub(crate) version: u32,
    pub(crate) code: Digest,
    pub(crate) earlier_codes: Vec<Digest>,
    /// `None` asserts that no history begins with this program.
    pub(crate) initial: Option<S>,
    pub(crate) reduce: fn(&mut S, &A),
}

impl<S, A> Program<S, A> {
    pub(crate) fn new(initial: S, reduce: fn(&mut S, &A)) -> Self {
        Program { version: 1, code: Digest::default(), earlier_codes: Vec::new(), initial: Some(initial), reduce }
    }
}

impl<S: Payload + Clone, A: Payload + Clone + Debug> Container for Program<S, A> {
    type State = S;
    type Method = A;
    type Action = A;
    type Rejection = Never;

    fn initial(&self) -> S {
        self.initial.clone().expect("no history begins with this program")
    }

    fn decide(&self, _: &S, method: A, _: &Context<'_>) -> Result<Option<A>, Never> {
        Ok(Some(method))
    }

    fn reduce(&self, state: &mut S, action: &A, _: &Context<'_>) {
        (self.reduce)(state, action);
    }

    fn version(&self) -> u32 {
        self.version
    }

    fn code(&self) -> Digest {
        self.code
    }

    fn earlier_codes(&self) -> Vec<Digest> {
        self.earlier_codes.clone()
    }
}

pub(crate) fn session(node: &str, number: u64) -> SessionId {
    SessionId { node: node.into(), incarnation: Incarnation(7), number }
}

pub(crate) fn open<C: Container>(node: &str, number: u64) -> Request<C> {
    Request::Open { id: session(node, number), as_of: Duration::ZERO }
}

/// A call of the session that was opened first.
pub(crate) fn call<C: Container>(
    number: u64,
    floor: u64,
    chosen: Option<Box<ChosenId>>,
    method: C::Method,
) -> Request<C> {
    let session = SessionKey(1);
    let number = CallNumber(number);
    let floor = CallNumber(floor);
    Request::Call { session, number, floor, chosen, audit: None, method }
}

pub(crate) fn fork<C: Container>(store: &Store<C>) -> Fork<C> {
    Fork::new(store.clone(), 1, Incarnation(1), Retention::default())
}

/// Returns a leader's next batch, as a replica decodes it.
pub(crate) fn next_batch_at<C: Container>(leader: &mut Fork<C>, stamps: Stamps, requests: Vec<Request<C>>) -> Batch<C> {
    let counter = leader.store().head().counter + 1;
    let batch = leader.batch(counter, stamps, 0, requests, false).expect("sound").expect("something to log");
    Batch::decode(&batch.encode().expect("it is written")).expect("it is read")
}

/// Like `next_batch_at`, at the time of the previous batch.
pub(crate) fn next_batch<C: Container>(leader: &mut Fork<C>, requests: Vec<Request<C>>) -> Batch<C> {
    let stamps = leader.store().stamps();
    next_batch_at(leader, stamps, requests)
}

pub(crate) fn apply<C: Container>(store: &mut Store<C>, batch: &Batch<C>) -> Changes<C> {
    match store.apply(batch, |_, _, _| {}).expect("it is sound") {
        Applied::Changes(changes) => changes,
        Applied::Skipped => panic!("it follows another batch"),
    }
}

/// Has a new leader decide requests, and applies the batch.
pub(crate) fn commit<C: Container>(store: &mut Store<C>, requests: Vec<Request<C>>) -> Changes<C> {
    let batch = next_batch(&mut fork(store), requests);
    apply(store, &batch)
}

/// A store with session 1 open.
pub(crate) fn opened<C: Container>(container: C) -> Store<C> {
    let mut store = Store::new(Arc::new(container));
    commit(&mut store, vec![open("a", 1)]);
    store
}

/// Returns the store after a round trip through a snapshot.
pub(crate) fn restored<C: Container>(store: &Store<C>) -> Store<C> {
    Store::restore(store.container().clone(), &store.save().expect("it is saved")).expect("it is restored")
}

pub(crate) fn bytes_of<T: Payload>(value: &T) -> Vec<u8> {
    let mut bytes = Vec::new();
    value.encode(&mut bytes).expect("test values can be written");
    bytes
}

/// Returns the location, as reported in a failure, of the given line in which [`Board`] panics.
pub(crate) fn place_of(line: &str) -> Option<String> {
    let at = include_str!("mod.rs").lines().position(|any| any.contains(line))?;
    Some(format!("{}:{}", file!(), at + 1))
}

pub(crate) fn quiet_planned_panics() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            let message = panic.payload_as_str().unwrap_or_default();
            if !message.starts_with("planned") {
                usual(panic);
            }
        }));
    });
}
