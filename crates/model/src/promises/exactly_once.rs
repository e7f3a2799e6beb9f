//! Promise 4: a call takes effect at most once, its reported outcome is true on every node forever, and the calls of
//! one caller are decided in the order in which they were made.

use crate::batch::Verdict;
use crate::container::{Call, History};
use crate::model::Model;
use crate::store::Store;
use crate::world::{Answer, World};

pub(super) fn holds(_: &Model, world: &World) -> bool {
    let once =
        world.nodes.iter().all(|node| at_most_once(node.store.state) && in_order(&node.store, world.spent.crashes > 0));
    once && world
        .told
        .iter()
        .all(|answered| world.nodes.iter().all(|node| is_so(answered.call, answered.answer, &node.store)))
}

fn at_most_once(state: History) -> bool {
    state.calls().enumerate().all(|(at, call)| state.calls().skip(at + 1).all(|other| other != call))
}

/// Checks that each call is decided once, and after all earlier decided calls of its caller. After a crash, order is
/// promised only for calls begun after the restart, because an older message may still arrive last.
fn in_order(store: &Store, has_crashed: bool) -> bool {
    store.decided.iter().enumerate().all(|(at, one)| {
        let mut later = store.decided[at + 1..].iter().filter(|later| later.call.origin == one.call.origin);
        later.all(|later| later.call.nth > one.call.nth || (has_crashed && later.call != one.call))
    })
}

/// Returns whether a reported answer agrees with a node's history so far.
fn is_so(call: Call, answer: Answer, store: &Store) -> bool {
    let takes_effect = || store.state.calls().any(|other| other == call);
    match answer {
        Answer::Done { place } if store.state.len() >= place => store.state.call(place) == Some(call),
        Answer::Done { .. } => !takes_effect(),
        Answer::Rejected { place, .. } => {
            let decided = store.decided.iter().find(|decision| decision.call == call);
            decided.is_none_or(|decision| decision.verdict == Some(Verdict::Rejected) && decision.seen.len() == place)
        }
        Answer::NeverProposed | Answer::Void => !takes_effect(),
        Answer::Unknown => true,
    }
}
