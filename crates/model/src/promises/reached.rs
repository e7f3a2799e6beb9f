//! Situations that must be reachable within the bounds.

use stateright::Property;

use crate::bounds::Bounds;
use crate::model::Model;
use crate::store::ROOT;
use crate::world::{Answer, World, by_the_rules};

type Reached = fn(&Model, &World) -> bool;

pub(super) fn within(bounds: &Bounds) -> Vec<Property<Model>> {
    let several = bounds.in_flight > 1;
    let all: [(&str, bool, Reached); 14] = [
        ("reached: a success is reported", true, |_, world| {
            any_answer(world, |answer| matches!(answer, Answer::Done { .. }))
        }),
        ("reached: a rejection is reported", true, |_, world| {
            any_answer(world, |answer| matches!(answer, Answer::Rejected { .. }))
        }),
        ("reached: every call is answered", true, everything_is_answered),
        ("reached: batches are in flight", several, |_, world| in_flight(world).any(|count| count > 1)),
        ("reached: a batch is skipped", bounds.refusals + bounds.losses > 0 && several, |_, world| skips(world)),
        ("reached: a tail is inherited", bounds.terms > 1, |_, world| inherits(world)),
        ("reached: two leaders, with batches in flight", bounds.terms > 1, |_, world| {
            world.nodes.iter().filter(|node| node.leading.is_some()).count() > 1
                && in_flight(world).any(|count| count > 0)
        }),
        ("reached: a call is unknown, and then done", bounds.give_ups > 0, |_, world| {
            let unknown = world.told.iter().filter(|answered| answered.answer == Answer::Unknown);
            let done = |call| {
                world
                    .told
                    .iter()
                    .any(|answered| answered.call == call && matches!(answered.answer, Answer::Done { .. }))
            };
            unknown.map(|answered| answered.call).any(done)
        }),
        ("reached: a call is unknown, and then void", bounds.give_ups > 0, |_, world| {
            any_answer(world, |answer| answer == Answer::Void)
        }),
        ("reached: a session is renewed and reopened", bounds.sweeps > 0, |_, world| {
            world.lines.iter().any(|line| line.session > 1 && line.opened)
        }),
        ("reached: a call is decided after an upgrade", bounds.upgrades > 0, |_, world| {
            world.nodes.iter().flat_map(|node| &node.store.decided).any(|decision| decision.seen.edition() > 0)
        }),
        ("reached: one upgrade is logged, and another takes effect", bounds.upgrades > 1, |_, world| {
            let runs = by_the_rules(&world.committed).edition;
            let logged = world.nodes.iter().flat_map(|node| World::batches(&node.log));
            let mut editions =
                logged.flat_map(|made| made.judged.iter().flatten()).filter_map(|(call, _)| call.edition());
            runs > 0 && editions.any(|edition| edition != runs)
        }),
        ("reached: a snapshot is installed", bounds.snapshots > 0, |_, world| world.spent.installs > 0),
        ("reached: a node starts from its snapshot", bounds.snapshots > 0 && bounds.crashes > 0, |_, world| {
            let starts = |node: &crate::world::Node| node.saved.as_ref().is_some_and(|saved| saved.0 == node.applied);
            world.spent.crashes > 0 && world.nodes.iter().any(starts)
        }),
    ];
    all.into_iter()
        .filter(|(_, expected, _)| *expected)
        .map(|(name, _, reached)| Property::sometimes(name, reached))
        .collect()
}

fn any_answer(world: &World, is: impl Fn(Answer) -> bool) -> bool {
    world.told.iter().any(|answered| is(answered.answer))
}

fn everything_is_answered(model: &Model, world: &World) -> bool {
    let calls: u8 = model.bounds.calls.iter().sum();
    world.told.len() >= usize::from(calls) && world.lines.iter().all(|line| line.pending.is_empty())
}

fn in_flight(world: &World) -> impl Iterator<Item = usize> {
    world.nodes.iter().filter_map(|node| Some(node.leading.as_ref()?.in_flight.len()))
}

fn skips(world: &World) -> bool {
    let mut head = ROOT;
    World::batches(&world.committed).any(|made| {
        let skipped = made.batch.prev != head;
        if !skipped {
            head = made.batch.id;
        }
        skipped
    })
}

/// Returns whether some leader has an uncommitted batch of an earlier term.
fn inherits(world: &World) -> bool {
    world.nodes.iter().filter(|node| node.leading.is_some()).any(|node| {
        let tail = node.log.get(world.committed.len()..).unwrap_or_default();
        tail.iter().any(|entry| entry.batch.is_some() && entry.term < node.term)
    })
}
