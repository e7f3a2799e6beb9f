//! Tests that each mutant breaks the promise that its rule protects, and that the trace validator agrees with the
//! model. The validator must accept every run of the model, and refuse a mutant's externally visible violations.

use stateright::{Checker, Model as _};

use crate::batch::{Batch, Record};
use crate::promises::*;
use crate::step::Step;
use crate::store::{BatchId, Made, SessionId};
use crate::trace::{self, Applied, Event, Rule, Seen, validate};
use crate::world::{Answer, World};
use crate::{Bounds, Model, Mutant};

const ROOT: &str = "0.0";

fn batch_name(id: BatchId) -> String {
    format!("{}.{}", id.term, id.counter)
}

fn session_name(session: SessionId) -> String {
    format!("{}/{}", session.origin, session.number)
}

fn batch(made: &Made) -> Batch {
    let Batch { id, prev, base, elapsed, records } = made.batch.clone();
    let records = records.into_iter().map(|record| match record {
        Record::Open { session } => Record::Open { session: session_name(session) },
        Record::Call { session, number, floor, chosen, verdict } => {
            Record::Call { session: session_name(session), number, floor, chosen, verdict }
        }
        Record::Void { session, number, floor } => Record::Void { session: session_name(session), number, floor },
        Record::Sweep { sessions_before, ids_before } => Record::Sweep { sessions_before, ids_before },
        Record::Upgrade => Record::Upgrade,
        Record::Other => Record::Other,
    });
    Batch { id: batch_name(id), prev: batch_name(prev), base, elapsed, records: records.collect() }
}

fn proposed(node: usize, term: u8, made: &Made) -> Event {
    Event::Proposed { node: node.to_string(), term: term.into(), batch: batch(made) }
}

fn restored(world: &World, node: usize) -> Event {
    let applied = world.nodes[node].applied;
    let store = &world.nodes[node].store;
    let place = store.ledger.place;
    let head = batch_name(store.ledger.head);
    Event::Restored { node: node.to_string(), index: applied as u64, place, head }
}

/// Returns the events that lead to the initial state. Nodes are reported as restored rather than as having applied,
/// because a follower without calls defers applying.
fn beginning(world: &World) -> Vec<Event> {
    let made = World::batches(&world.committed).map(|made| proposed(0, 1, made));
    let nodes = (0..world.nodes.len()).map(|node| restored(world, node));
    made.chain(committed(world, 0)).chain(nodes).collect()
}

fn committed(world: &World, from: usize) -> impl Iterator<Item = Event> {
    (from as u64 + 1..).zip(&world.committed[from..]).map(|(index, entry)| Event::Committed {
        index,
        batch: entry.batch.as_ref().map(|made| batch_name(made.batch.id)),
    })
}

/// Returns the observable events of a step.
fn seen(before: &World, step: Step, after: &World) -> Vec<Event> {
    let mut events = Vec::new();
    let leading = |world: &'_ World, node: usize| world.nodes[node].leading.clone().expect("the node is a leader");
    match step {
        Step::Propose { node, .. } => {
            let made = leading(after, node).in_flight.last().expect("it was proposed").made.clone();
            events.push(proposed(node, after.nodes[node].term, &made));
        }
        Step::Refuse { node, at } => {
            events.push(Event::Refused { batch: batch_name(leading(before, node).in_flight[at].made.batch.id) });
        }
        Step::Append { node, .. } | Step::AppendLate { node, .. } => {
            let log = &after.nodes[node].log;
            let made = log.last().and_then(|entry| entry.batch.as_ref()).expect("it was appended");
            events.push(Event::Appended { index: log.len() as u64, batch: batch_name(made.batch.id) });
        }
        _ => {}
    }
    events.extend(committed(after, before.committed.len()));
    match step {
        Step::Apply { node } if !after.nodes[node].stopped => {
            let index = after.nodes[node].applied;
            let store = &after.nodes[node].store;
            if let Some(made) = &after.committed[index - 1].batch {
                let fits = store.decided != before.nodes[node].store.decided || store.ledger.head == made.batch.id;
                events.push(Event::Applied {
                    node: node.to_string(),
                    index: index as u64,
                    batch: batch_name(made.batch.id),
                    verdict: if fits { Applied::Applied } else { Applied::Skipped },
                    place: store.state.len(),
                });
            }
        }
        Step::Install { to: node, .. } | Step::Crash { node } => events.push(restored(after, node)),
        _ => {}
    }
    for answered in &after.told[before.told.len()..] {
        let origin = usize::from(answered.call.origin);
        let line = &before.lines[origin];
        let at = line.pending.iter().position(|pending| pending.call == answered.call).expect("a caller is waiting");
        let session = session_name(SessionId { origin: answered.call.origin, number: line.session });
        let answer = match answered.answer {
            Answer::Done { place } => trace::Answer::Done { place },
            Answer::Rejected { place, .. } => trace::Answer::Rejected { place },
            Answer::NeverProposed => trace::Answer::NeverProposed,
            Answer::Unknown => trace::Answer::Unknown,
            // The call was given up, so no caller is notified.
            Answer::Void => continue,
        };
        events.push(Event::Told { node: origin.to_string(), session, number: line.first + at as u64, answer });
    }
    events
}

/// Returns the events of the steps that `next` chooses, until it returns `None`.
fn run(model: &Model, mut next: impl FnMut(&World) -> Option<Step>) -> Vec<Event> {
    let mut world = model.init_states().remove(0);
    let mut events = beginning(&world);
    while let Some(step) = next(&world) {
        let after = model.next_state(&world, step).expect("every step is one");
        events.extend(seen(&world, step, &after));
        world = after;
    }
    events
}

/// Takes a random walk through the model.
fn walk(model: &Model, mut random: u64) -> Vec<Event> {
    let mut steps = Vec::new();
    let mut left = 80;
    run(model, |world| {
        steps.clear();
        model.actions(world, &mut steps);
        // Xorshift.
        random ^= random << 13;
        random ^= random >> 7;
        random ^= random << 17;
        left -= 1;
        steps.get((random % steps.len().max(1) as u64) as usize).copied().filter(|_| left >= 0)
    })
}

#[test]
fn the_validator_accepts_the_models_traces() {
    let mut sum = Seen::default();
    for bounds in
        [Bounds::PIPELINE, Bounds::BATCHES, Bounds::LEADERS, Bounds::SNAPSHOTS, Bounds::SESSIONS, Bounds::UPGRADES]
    {
        // Larger bounds than an exhaustive search could cover.
        let model = Model::new(Bounds { terms: bounds.terms + 1, give_ups: 1, calls: [2, 2], ..bounds });
        for seed in 1..=400 {
            let events = walk(&model, seed << 32 | seed);
            let seen = validate(ROOT, &events).unwrap_or_else(|refusal| {
                panic!("{bounds:?}, seed {seed}: {refusal}\n{:#?}", &events[..=refusal.at]);
            });
            sum.refused += seen.refused;
            sum.skipped += seen.skipped;
            sum.voids += seen.voids;
            sum.restored += seen.restored;
            sum.told += seen.told;
        }
    }
    println!("{sum:?}");
    assert!([sum.refused, sum.skipped, sum.voids, sum.restored, sum.told].iter().all(|count| *count > 0), "{sum:?}");
}

/// Asserts that the shortest path on which a mutant breaks a promise has `steps` steps, by a single-threaded
/// breadth-first search. If `rule` names a rule, the validator must refuse the path's trace for it.
fn caught(mutant: Mutant, breaks: &'static str, bounds: Bounds, steps: usize, rule: &[Rule]) {
    let model = Model { bounds, mutant, only: Some(breaks) };
    let path = model.clone().checker().spawn_bfs().join().discovery(breaks);
    let path = path.unwrap_or_else(|| panic!("without {mutant:?}, '{breaks}' is not broken")).into_actions();
    println!("{mutant:?} breaks '{breaks}':");
    for step in path.iter() {
        println!("    {step}");
    }
    assert_eq!(path.len(), steps);
    let mut path = path.into_iter();
    let judged = validate(ROOT, &run(&model, |_| path.next()));
    for rule in rule {
        assert_eq!(judged.as_ref().map_err(|refusal| refusal.rule), Err(*rule), "{judged:?}");
    }
}

macro_rules! caught {
    ($($name:ident: $mutant:ident breaks $promise:ident in $steps:literal $(and $rule:ident)?, $bounds:expr;)*) => {
        $(#[test]
        fn $name() {
            caught(Mutant::$mutant, $promise, $bounds, $steps, &[$(Rule::$rule)?]);
        })*

        #[test]
        fn every_mutant_has_a_test() {
            assert_eq!(Mutant::ALL, [$(Mutant::$mutant),*]);
        }
    };
}

// Each mutant uses bounds in which it fails within few steps.
caught! {
    chain_unchecked: ChainUnchecked breaks EXACT_VALIDATION in 9 and TheChainDecides, Bounds::PIPELINE;
    refused_id_reused: RefusedIdReused breaks EXACT_VALIDATION in 17, Bounds { batch: 2, give_ups: 1, ..Bounds::PIPELINE };
    forked_early: ForkedEarly breaks PROVISIONAL in 6, Bounds::LEADERS;
    tail_forgotten: TailForgotten breaks PROVISIONAL in 5, Bounds::LEADERS;
    rejection_returned_early: RejectionToldEarly breaks HONEST_REJECTIONS in 5 and ToldWhatWasDecided, Bounds::LEADERS;
    success_returned_early: SuccessToldEarly breaks DURABLE in 4 and ToldWhatWasDecided, Bounds::LEADERS;
    sessions_forgotten: SessionsForgotten breaks EXACTLY_ONCE in 20, Bounds::SNAPSHOTS;
    head_forgotten: HeadForgotten breaks PROVISIONAL in 2 and PlacesAgree, Bounds::SNAPSHOTS;
    never_proposed_returned_late: NeverProposedToldLate breaks EXACTLY_ONCE in 7 and NeverMeansNever, Bounds::LEADERS;
    retried_as_new_call: RetriedAnew breaks EXACTLY_ONCE in 12, Bounds::LEADERS;
    gaps_accepted: GapsTaken breaks EXACTLY_ONCE in 11 and TheTableAgrees, Bounds::PIPELINE;
    opening_not_dated: OpeningNotDated breaks EXACTLY_ONCE in 19 and ExpiredStaysExpired, Bounds::SESSIONS;
    expired_locally: ExpiredLocally breaks EXACTLY_ONCE in 23, Bounds::SESSIONS;
    upgrade_unconditional: UpgradeUnconditional breaks TESTED_UPGRADES in 10, Bounds::UPGRADES;
    fork_keeps_edition: ForkKeepsEdition breaks EXACT_VALIDATION in 10, Bounds::UPGRADES;
    edition_forgotten: EditionForgotten breaks EXACT_VALIDATION in 16, Bounds::EDITIONS;
}
