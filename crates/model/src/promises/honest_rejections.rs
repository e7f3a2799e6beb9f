//! Promise 5: a rejection is reported only after the state that it was decided on is committed. The state that its
//! method saw must therefore be part of the committed history.

use crate::model::Model;
use crate::world::{Answer, World, by_the_rules};

pub(super) fn holds(_: &Model, world: &World) -> bool {
    let mut seen = world.told.iter().filter_map(|answered| match answered.answer {
        Answer::Rejected { place, seen } => Some((place, seen)),
        _ => None,
    });
    let Some(first) = seen.next() else { return true };
    let committed = by_the_rules(&world.committed).state;
    [first].into_iter().chain(seen).all(|(place, seen)| committed.at(place) == Some(seen))
}
