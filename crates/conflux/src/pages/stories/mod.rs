//! Drives both tasks step by step, and checks the updates that pages get. Each string is one update.

mod seeded;
mod stage;
mod world;

use std::sync::Arc;
use std::time::Duration;

use crate::pages::borrowing::OFFER_PAUSE;
use crate::pages::command::PageEvent;
use crate::pages::stories::stage::{Stage, room};
use crate::pages::stories::world::{InDebt, SLOW};

const NO_UPDATE: &str = "";

const ANNA: u64 = 1;
const BEN: u64 = 2;

/// Returns a stage on which the task for the tables serves Anna's view 0 and her select 1.
fn with_lent_page() -> Stage {
    let mut stage = Stage::new();
    stage.open(ANNA);
    stage.watch(ANNA, 0, "view", "a");
    stage.watch(ANNA, 1, "select", "a");
    stage.settle();
    assert_eq!(stage.take(ANNA), "0=0 1=0");
    stage
}

/// Closes Anna's select, and takes the steps until her page is on its way back.
fn begin_return(stage: &mut Stage) {
    stage.send(ANNA, PageEvent::CloseView(1));
    stage.wait(OFFER_PAUSE);
    stage.step_tables();
    stage.step_state();
    stage.step_tables();
    assert!(stage.of_state.tabs.is_empty() && stage.of_tables.tabs.is_empty());
}

#[test]
fn a_slow_page_skips_states_but_no_answer() {
    let mut stage = Stage::new();
    stage.open(ANNA);
    stage.watch(ANNA, 0, "view", "a");
    stage.step_state();
    for _ in 0..2 {
        stage.call(ANNA, "a");
        stage.step_state();
    }

    assert_eq!(stage.take(ANNA), "0=0");
    stage.step_state();
    assert_eq!(stage.take(ANNA), "0=2 answer a1 answer a2");
    assert_eq!(stage.world.facts().runs, 2);
}

#[test]
fn a_lent_page_never_goes_back_in_time() {
    let mut stage = Stage::new();
    stage.open(ANNA);
    stage.watch(ANNA, 0, "view", "a");
    stage.commit("a");
    stage.step_state();
    assert_eq!(stage.take(ANNA), "0=1");

    // The tables still have the counter 0.
    stage.watch(ANNA, 1, "select", "a");
    stage.step_state();
    stage.step_tables();
    assert_eq!(stage.take(ANNA), NO_UPDATE);

    stage.pass();
    stage.step_tables();
    assert_eq!(stage.take(ANNA), "1=1");
}

#[test]
fn an_answer_waits_until_the_tables_have_its_call() {
    let mut stage = with_lent_page();
    stage.call(ANNA, "a");
    stage.step_state();
    stage.step_tables();
    assert_eq!(stage.take(ANNA), NO_UPDATE);

    stage.pass();
    stage.step_tables();
    assert_eq!(stage.take(ANNA), "0=1 1=1 answer a1");
}

#[cfg(feature = "bugs")]
#[test]
fn an_answer_before_the_tables_is_found() {
    conflux_core::bugs::plant(Some(conflux_core::bugs::Bug::AnswerBeforeTables));
    let mut stage = with_lent_page();
    stage.call(ANNA, "a");
    stage.step_state();
    stage.step_tables();
    assert_eq!(stage.take(ANNA), "answer a1");
}

#[test]
fn commands_stay_in_order_while_a_page_returns() {
    let mut stage = with_lent_page();
    stage.send(ANNA, PageEvent::CloseView(1));
    stage.wait(OFFER_PAUSE);
    stage.step_tables();

    // The first answer is forwarded before the page is asked back, and the second is held.
    stage.call(ANNA, "a");
    stage.step_state();
    stage.call(ANNA, "a");
    stage.step_tables();
    assert_eq!(stage.take(ANNA), NO_UPDATE);

    stage.step_state();
    assert_eq!(stage.take(ANNA), "0=2 answer a1 answer a2");
}

#[test]
fn a_page_that_closes_on_its_way_back_ends_its_presence() {
    let mut stage = with_lent_page();
    begin_return(&mut stage);
    stage.send(ANNA, PageEvent::Close);
    assert_eq!(stage.world.facts().granted, 1);

    stage.step_state();
    assert_eq!(stage.world.facts().granted, 0);
    assert!(stage.of_state.tabs.is_empty());
}

#[test]
fn a_select_on_the_way_back_lends_the_page_again() {
    let mut stage = with_lent_page();
    begin_return(&mut stage);
    stage.watch(ANNA, 2, "select", "a");
    stage.settle();
    assert_eq!(stage.take(ANNA), "2=0");
    assert!(stage.of_tables.tabs.contains_key(&ANNA));
}

#[test]
fn views_continue_while_the_tables_are_behind() {
    let mut stage = with_lent_page();
    stage.call(ANNA, "a");
    stage.world.facts().are_tables_behind = true;
    stage.wait(OFFER_PAUSE);
    for _ in 0..2 {
        stage.step_tables();
        stage.step_state();
    }
    assert_eq!(stage.take(ANNA), "0=1 1=behind answer a1");

    stage.world.facts().are_tables_behind = false;
    stage.wait(Duration::from_secs(1));
    stage.settle();
    assert_eq!(stage.take(ANNA), "1=1");
}

#[test]
fn a_slow_select_pauses_only_its_user() {
    let mut stage = Stage::new();
    for (id, name) in [(ANNA, "slow"), (BEN, "select")] {
        stage.open(id);
        stage.watch(id, 0, name, "a");
    }
    stage.settle();
    assert_eq!([stage.take(ANNA), stage.take(BEN)], ["0=0", "0=0"]);

    let change = |stage: &mut Stage| {
        stage.commit("a");
        stage.pass();
        // A slow turn ends its round.
        stage.step_tables();
        stage.step_tables();
        [stage.take(ANNA), stage.take(BEN)]
    };
    assert_eq!(change(&mut stage), ["0=1", "0=1"]);
    assert_eq!(change(&mut stage), [NO_UPDATE, "0=2"]);

    stage.wait(SLOW);
    stage.step_tables();
    assert_eq!(stage.take(ANNA), "0=2");
}

#[test]
fn a_first_value_does_not_wait_for_all_open_selects() {
    let crowd = 10..20;
    let mut stage = with_lent_page();
    for id in crowd.clone() {
        stage.open(id);
        stage.watch(id, 0, "slow", "b");
        stage.settle();
        assert_eq!(stage.take(id), "0=0");
    }

    stage.commit("b");
    stage.pass();
    stage.watch(ANNA, 2, "select", "b");
    stage.step_tables();
    stage.pass();
    // A slow turn ends its round.
    stage.step_tables();
    stage.step_tables();
    assert_eq!(stage.take(ANNA), "2=1");
    assert_eq!(stage.take(crowd.end - 1), NO_UPDATE);
}

#[test]
fn a_page_in_debt_waits_for_its_account() {
    let mut stage = Stage::new();
    let solvent_at = stage.world.now() + Duration::from_secs(3);
    for id in [ANNA, BEN] {
        stage.open_with(id, Arc::new(InDebt(stage.world.clone(), solvent_at)));
        stage.watch(id, 0, "view", "a");
    }
    stage.step_state();
    assert_eq!(stage.take(ANNA), NO_UPDATE);
    assert_eq!(stage.of_state.next_deadline(), Some(solvent_at));

    stage.send(BEN, PageEvent::Close);
    stage.wait(Duration::from_secs(3));
    stage.step_state();
    assert_eq!(stage.take(ANNA), "0=0");
    assert_eq!(stage.of_state.next_deadline(), None);
}

#[test]
fn a_sleeping_room_is_read_before_its_turn() {
    let mut stage = Stage::new();
    stage.world.facts().on_disk.insert(room("a"));
    for (id, name) in [(ANNA, "a"), (BEN, "b")] {
        stage.open(id);
        stage.watch(id, 0, "view", name);
    }
    stage.step_state();
    assert_eq!([stage.take(ANNA), stage.take(BEN)], [NO_UPDATE, "0=0"]);
    assert_eq!(stage.reading, [ANNA]);

    stage.of_state.end_reading(ANNA);
    stage.step_state();
    assert_eq!(stage.take(ANNA), "0=0");
}
