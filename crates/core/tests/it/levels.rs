//! The rules of format level 3.

use std::time::Duration;

use conflux_core::ids::NumberedCall;
use conflux_core::session::OUTCOME_BYTES_MAX;
use conflux_core::{Addendum, Batch, ChosenId, Container, Digest, Outcome, RandomKey, Request, Stamps, Store};
use proptest::prelude::*;

use crate::common::{Board, Method, Program, apply, call, fork, next_batch_at, opened, restored};

fn keyed<C: Container>(store: &Store<C>, key: u8, seconds: u64, requests: Vec<Request<C>>) -> Batch<C> {
    let mut leader = fork(store);
    leader.attach(Some(Addendum::new(RandomKey([key; 32]), Vec::new())));
    next_batch_at(&mut leader, Stamps { time_ms: 0, elapsed: Duration::from_secs(seconds) }, requests)
}

fn id(text: &str) -> Option<Box<ChosenId>> {
    Some(Box::new(ChosenId { id: text.into(), call: Digest(1) }))
}

fn numbered(client: u128, number: u64) -> String {
    NumberedCall { client, number }.to_string()
}

/// Returns a store whose state lists the first 8 bytes of each action.
fn recorder() -> Store<Program<Vec<String>, String>> {
    opened(Program::new(Vec::new(), |all: &mut Vec<String>, text: &String| all.push(text.chars().take(8).collect())))
}

#[test]
fn draws_follow_from_the_key_also_when_an_action_is_reduced_again() {
    let state_by = |key| {
        let mut store = opened(Board);
        let mut again = (**store.state()).clone();
        let batch = keyed(&store, key, 0, vec![call(1, 1, None, Method::Claim(1))]);
        for action in apply(&mut store, &batch).iter() {
            action.reduce(&Board, &mut again).expect("it is reduced");
        }
        assert_eq!((again.trace, restored(&store).level()), (store.state().trace, 3));
        again.trace
    };
    assert_eq!(state_by(1), state_by(1));
    assert_ne!(state_by(1), state_by(2));
}

#[test]
fn a_higher_level_is_refused_with_the_next_step() {
    let store = opened(Board);
    let mut bytes = keyed(&store, 0, 0, vec![call(1, 1, None, Method::Claim(1))]).encode().expect("it is written");
    let level = bytes.len() - 35;
    bytes[level] = conflux_core::FORMAT_LEVEL + 1;
    let error = Batch::<Board>::decode(&bytes).expect_err("the level is unknown").to_string();
    assert!(error.contains("install a newer release"), "{error}");
}

#[test]
fn an_addendum_must_be_the_last_record_of_its_layout() {
    let mut batch = keyed(&opened(Board), 0, 0, vec![call(1, 1, None, Method::Claim(1))]);
    let mut bytes = batch.encode().expect("it is written");
    assert!(Batch::<Board>::decode(&bytes).is_ok());
    bytes[0] -= 1;
    assert!(Batch::<Board>::decode(&bytes).is_err(), "the earlier layout has no addendum");
    batch.records = batch.records.iter().rev().cloned().collect::<Vec<_>>().into();
    assert!(Batch::<Board>::decode(&batch.encode().expect("it is written")).is_err());
}

#[test]
fn large_outcomes_are_dropped_and_their_calls_do_not_run_again() {
    let mut store = recorder().for_new_cluster();
    for number in 1..=40 {
        let batch = keyed(&store, 0, 1, vec![call(number, number, id(&number.to_string()), "x".repeat(1 << 20))]);
        apply(&mut store, &batch);
    }
    let mut store = restored(&store);
    assert!(store.save().expect("it is saved").len() < OUTCOME_BYTES_MAX + (2 << 20));
    let batch =
        keyed(&store, 0, 2, vec![call(41, 41, id("1"), "again".into()), call(42, 41, id("40"), "again".into())]);
    let mut forgotten = Vec::new();
    store.apply(&batch, |_, _, outcome| forgotten.push(outcome.is_forgotten())).expect("it fits");
    assert_eq!((forgotten, store.state().len()), (vec![true, false], 40));
}

#[test]
fn a_snapshot_keeps_the_time_up_to_which_ids_have_expired() {
    let mut store = recorder().for_new_cluster();
    for (number, seconds) in [(1, 10), (2, 200)] {
        let batch = keyed(&store, 0, seconds, vec![call(number, number, id(&numbered(1, number)), String::new())]);
        apply(&mut store, &batch);
    }
    assert_eq!(restored(&store).sessions().chosen_forgotten(), Duration::ZERO);
}

proptest! {
    /// Copies of the calls of three clients arrive in any order, across the raise of the level and across snapshots.
    #[test]
    fn numbered_calls_run_at_most_once(batches in prop::collection::vec(prop::collection::vec((0..3_u128, 1..6_u64), 1..6), 1..8)) {
        let mut store = recorder();
        let mut next = 0;
        let mut highest = [0; 3];
        for calls in batches {
            let is_raised = store.level() == 3;
            let before = store.state().len();
            let request = |(client, number): &(u128, u64)| {
                next += 1;
                call(next, next, id(&numbered(*client, *number)), format!("{client} {number}"))
            };
            let batch = keyed(&store, 0, 1, calls.iter().map(request).collect());
            apply(&mut store, &batch);
            store = restored(&store);
            let mut expected = store.state()[..before].to_vec();
            for (client, number) in calls {
                let text = format!("{client} {number}");
                let highest = &mut highest[client as usize];
                if !expected.contains(&text) && (!is_raised || number > *highest) {
                    expected.push(text);
                    *highest = number.max(*highest);
                }
            }
            prop_assert_eq!(&**store.state(), &expected);
        }
        let last = (0..3).map(|client| call(next + 1 + client, next, id(&numbered(client.into(), 9)), String::new()));
        let batch = keyed(&store, 0, 1, last.collect());
        apply(&mut store, &batch);
        prop_assert_eq!(store.sessions().chosen_count(), 3);
        prop_assert!(store.sessions().find_chosen(&numbered(0, 8)).is_some_and(|it| it.is_forgotten()));
        let is_committed = matches!(store.sessions().find_chosen(&numbered(0, 9)), Some(Outcome::Committed { .. }));
        prop_assert!(is_committed);
    }
}
