//! A test container whose methods depend on all their inputs and can produce every kind of outcome.

use std::fmt;
use std::time::Duration;

use conflux::{Container, Context, Random, Wake};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Method {
    /// Always makes an action.
    Put(u64),
    /// Produces an action, nothing or a rejection, depending on the state.
    Judge(u64),
    /// Produces an action or panics, depending on the state.
    BreakHere(u64),
    /// Produces a normal action or one that makes the reducer panic, depending on the state.
    BreakReducer(u64),
}

/// The seeds that `SIM_SEEDS=from..to` names, or else seed 0.
pub(crate) fn seeds_of_the_environment() -> std::ops::Range<u64> {
    let range = std::env::var("SIM_SEEDS").unwrap_or_else(|_| "0..1".to_owned());
    let (from, to) = range.split_once("..").expect("SIM_SEEDS is a range, from..to");
    let number = |text: &str| text.parse::<u64>().expect("SIM_SEEDS is a range of numbers, from..to");
    number(from)..number(to)
}

impl Method {
    pub(crate) fn draw(random: &mut Random) -> Method {
        let salt = random.next_u64();
        match random.below(20) {
            0..9 => Method::Judge(salt),
            9 => Method::BreakHere(salt),
            10 => Method::BreakReducer(salt),
            _ => Method::Put(salt),
        }
    }
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Action {
    salt: u64,
    draw: u64,
    breaks: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Refused(u64);

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "not on a state of length {}", self.0)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct State {
    length: u64,
    hash: u64,
    /// When the next `wake` call is due.
    due: Option<Duration>,
}

#[derive(Clone, Copy, Default)]
pub(crate) struct Ledger {
    /// Whether the container uses `wake`.
    pub(crate) wakes: bool,
    /// Whether the cluster upgrades. Each upgrade takes an index too.
    pub(crate) upgrades: bool,
}

/// The salt by which the reducer recognizes a `wake` call.
fn salt_of(due: Duration) -> u64 {
    due.as_nanos() as u64
}

fn mix(value: u64) -> u64 {
    Random::new(value).next_u64()
}

impl Container for Ledger {
    type State = State;
    type Method = Method;
    type Action = Action;
    type Rejection = Refused;

    fn initial(&self) -> State {
        State { length: 0, hash: 0x5eed, due: None }
    }

    fn decide(&self, state: &State, method: Method, context: &Context<'_>) -> Result<Option<Action>, Refused> {
        let place = context.index().0;
        let next = state.length + 1;
        assert!(place == next || self.upgrades && place > next, "a method knows the place that its action takes");
        let (Method::Put(salt) | Method::Judge(salt) | Method::BreakHere(salt) | Method::BreakReducer(salt)) = method;
        let lot = mix(state.hash ^ mix(salt)) % 4;
        let action = Action { salt, draw: context.random().next_u64(), breaks: false };
        match (method, lot) {
            (Method::Judge(_), 0) => Ok(None),
            (Method::Judge(_), 1) => Err(Refused(state.length)),
            (Method::BreakHere(_), 0 | 1) => panic!("the method of {salt}, on purpose"),
            (Method::BreakReducer(_), 0 | 1) => Ok(Some(Action { breaks: true, ..action })),
            _ => Ok(Some(action)),
        }
    }

    fn reduce(&self, state: &mut State, action: &Action, context: &Context<'_>) {
        state.length += 1;
        let input = [action.salt, action.draw, context.index().0, context.random().next_u64(), context.time_ms()];
        state.hash = input.iter().fold(state.hash, |hash, input| mix(hash ^ input));
        let is_due = state.due.is_some_and(|due| salt_of(due) == action.salt);
        if is_due || state.due.is_none() && action.salt.is_multiple_of(16) {
            let wait = Duration::from_millis(state.hash % 3_000) + Duration::from_nanos(state.length);
            state.due = (!is_due).then(|| context.elapsed() + wait);
        }
        // Panic after changing the state, so that a leaked partial change would be detected.
        assert!(!action.breaks, "the reducer, on purpose");
    }

    fn wake(&self, state: &State) -> Option<Wake<Method>> {
        let at = state.due.filter(|_| self.wakes)?;
        let salt = salt_of(at);
        // `BreakReducer` may keep failing until other calls have changed the state.
        let method = if salt.is_multiple_of(4) { Method::BreakReducer(salt) } else { Method::Put(salt) };
        Some(Wake { at, method })
    }

    fn invariant(&self, state: &State) -> Result<(), String> {
        if state.length == 0 && state.hash != 0x5eed { Err("the beginning is another".into()) } else { Ok(()) }
    }
}
