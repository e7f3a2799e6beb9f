//! Promise 2: action number i was produced by running its method on exactly the state after action i-1. For every
//! decision in every node's history, the method must have seen the state that the earlier actions produce, and the code
//! version current at that point must give the same result on it. This also covers rejections, which is more than
//! promised.

use crate::batch::Verdict;
use crate::container::History;
use crate::model::Model;
use crate::world::World;

pub(super) fn holds(_: &Model, world: &World) -> bool {
    world.nodes.iter().all(|node| {
        let mut state = History::EMPTY;
        let exact = node.store.decided.iter().all(|decision| {
            let Some(verdict) = decision.verdict else { return true };
            let exact = decision.seen == state && decision.call.judge(state, state.edition()) == verdict;
            if verdict == Verdict::Action {
                state = state.then(decision.call);
            }
            exact
        });
        exact && state == node.store.state
    })
}
