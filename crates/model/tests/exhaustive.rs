//! Explores every state within the bounds. Every promise must hold in each state, and every required situation must
//! be reached.
//!
//! The number of states is asserted too. If it changes, the model has changed, and `docs/internals/model.md` needs the new
//! number.

use std::time::Instant;

use conflux_model::{Bounds, Model};
use stateright::{Checker, Model as _};

#[track_caller]
fn holds(bounds: Bounds, states: usize) {
    let begun = Instant::now();
    let checker = Model::new(bounds).checker().threads(2).spawn_dfs().join();
    let unique = checker.unique_state_count();
    let generated = checker.state_count();
    let depth = checker.max_depth();
    println!("{unique} unique states, {generated} generated, maximum depth {depth}, in {:?}", begun.elapsed());
    assert!(checker.is_done());
    checker.assert_properties();
    assert_eq!(unique, states);
}

#[test]
fn promises_hold_while_an_engine_refuses_and_loses_answers() {
    holds(Bounds::PIPELINE, 1_869_235);
}

#[test]
fn promises_hold_while_larger_batches_change_hands() {
    holds(Bounds::BATCHES, 954_038);
}

#[test]
fn promises_hold_while_leaders_change() {
    holds(Bounds::LEADERS, 923_987);
}

#[test]
fn promises_hold_with_snapshots_and_crashes() {
    holds(Bounds::SNAPSHOTS, 1_021_186);
}

#[test]
fn promises_hold_while_sessions_expire() {
    holds(Bounds::SESSIONS, 650_540);
}

#[test]
fn promises_hold_while_two_operators_upgrade() {
    holds(Bounds::UPGRADES, 57_521);
}

#[test]
fn promises_hold_while_snapshots_carry_an_upgrade() {
    holds(Bounds::EDITIONS, 141_871);
}
