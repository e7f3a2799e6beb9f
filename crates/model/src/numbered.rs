//! A model of numbered calls: one client, a network that delays, drops and repeats, and the cluster's table of request ids.
//!
//! The log is one atomic table here. The main model shows that it behaves like one.

use std::collections::{BTreeMap, BTreeSet};

use stateright::{Checker, Model, Property};

const CALLS: u8 = 3;
const TIME_MAX: u8 = 6;

/// A rule that is left out, to show that it is needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Without {
    Nothing,
    /// A number below the client's last one is never performed.
    LowerNumbers,
    /// A call whose first try is older than an expired entry is never performed.
    FirstTry,
    /// The client changes its name after a call whose outcome is unknown.
    NewName,
}

/// The name of the client and the number of the call.
type Id = (u8, u8);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct State {
    time: u8,
    is_raised: bool,
    /// When each remembered id was decided.
    table: BTreeMap<Id, u8>,
    /// The latest decision time of any expired entry.
    forgotten: u8,
    /// Every request that was ever sent, with the time of its first try. Each may arrive any number of times.
    sent: BTreeMap<Id, u8>,
    name: u8,
    open: Option<Id>,
    /// Calls that the client gave up, and for whose outcome it may ask.
    unknown: BTreeSet<Id>,
    performed: Vec<Id>,
    expired: BTreeSet<Id>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Begin,
    Arrive(Id),
    Answer,
    GiveUp,
    Expire,
    Raise,
}

impl Model for Without {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend([Step::Begin, Step::Answer, Step::GiveUp, Step::Expire, Step::Raise]);
        steps.extend(state.sent.keys().map(|id| Step::Arrive(*id)));
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        match step {
            Step::Begin => {
                let number = u8::try_from(state.sent.len()).ok().filter(|it| *it < CALLS && state.open.is_none())?;
                next.open = Some((state.name, number));
                next.sent.insert((state.name, number), state.time);
            }
            Step::Arrive(id @ (name, number)) => {
                let has_later = state.table.keys().any(|it| it.0 == name && it.1 > number);
                let is_replaced = state.is_raised && has_later && *self != Without::LowerNumbers;
                let may_be_forgotten = state.sent[&id] < state.forgotten && *self != Without::FirstTry;
                if state.table.contains_key(&id) || is_replaced || may_be_forgotten || state.time == TIME_MAX {
                    return None;
                }
                next.time += 1;
                next.table.retain(|it, _| !state.is_raised || it.0 != name || it.1 > number);
                next.table.insert(id, next.time);
                next.performed.push(id);
            }
            Step::Answer => {
                next.open.take().filter(|id| state.table.contains_key(id))?;
            }
            Step::GiveUp => {
                next.unknown.insert(next.open.take()?);
                next.name += u8::from(*self != Without::NewName);
            }
            Step::Expire => {
                let (id, decided) = state.table.iter().min_by_key(|(_, decided)| **decided)?;
                next.forgotten = *decided;
                next.table.remove(id);
                next.expired.insert(*id);
            }
            Step::Raise => next.is_raised = true,
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("each call runs at most once", |_, state: &State| {
                state.performed.iter().collect::<BTreeSet<_>>().len() == state.performed.len()
            }),
            Property::always("an outcome that the client lacks stays until it expires", |_, state: &State| {
                let mut lacked = state.unknown.iter().chain(&state.open).filter(|id| state.performed.contains(id));
                lacked.all(|id| state.table.contains_key(id) || state.expired.contains(id))
            }),
            Property::sometimes("all calls run with one entry", |_, state: &State| {
                state.performed.len() == usize::from(CALLS) && state.table.len() == 1 && state.expired.is_empty()
            }),
        ]
    }
}

#[test]
fn the_rules_hold_in_every_order() {
    Without::Nothing.checker().spawn_bfs().join().assert_properties();
}

#[test]
fn each_rule_is_needed() {
    for (without, broken) in [
        (Without::LowerNumbers, "each call runs at most once"),
        (Without::FirstTry, "each call runs at most once"),
        (Without::NewName, "an outcome that the client lacks stays until it expires"),
    ] {
        assert!(without.checker().spawn_bfs().join().discovery(broken).is_some(), "{without:?}");
    }
}
