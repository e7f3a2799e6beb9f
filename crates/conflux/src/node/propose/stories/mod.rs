//! Drives the leader step by step, and checks the batches that it proposes. Each string is one batch.

mod jobs;
mod locks;
mod stage;

use tokio::time::advance;

use crate::node::propose::stories::locks::LEASE;
use crate::node::propose::stories::locks::Method::{Renew, Take, TakeBehind};
use crate::node::propose::stories::stage::Stage;
use crate::raft::Proposed;

const NO_BATCH: [&str; 0] = [];

/// No room of a story has to sleep below this limit.
const MANY_ROOMS: usize = 100;

#[tokio::test(start_paused = true)]
async fn a_call_sees_actions_that_are_not_committed() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();

    leader.receive(1, &[("door", Take), ("door", Take)]);
    assert_eq!(leader.propose().await, ["door taken, rejected: it is held"]);

    leader.receive(3, &[("door", Renew)]);
    assert_eq!(leader.propose().await, ["door renewed"]);
}

#[tokio::test(start_paused = true)]
async fn a_resent_call_is_decided_once() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();

    leader.receive(1, &[("door", Take)]);
    assert_eq!(leader.settle().await, ["door taken"]);

    // The follower has not seen the outcome, and sends the call again with its next one.
    leader.receive(1, &[("door", Take), ("gate", Take)]);
    assert_eq!(leader.settle().await, ["gate taken"]);
}

#[tokio::test(start_paused = true)]
async fn no_call_passes_one_that_was_lost() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();

    // The message with the first call never arrives.
    leader.receive(2, &[("door", Renew)]);
    assert_eq!(leader.settle().await, NO_BATCH);

    leader.receive(1, &[("door", Take), ("door", Renew)]);
    assert_eq!(leader.settle().await, ["door taken, door renewed"]);
}

#[tokio::test(start_paused = true)]
async fn calls_share_a_batch_while_four_are_in_flight() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take)]);
    leader.settle().await;

    for number in 2..=5 {
        leader.receive(number, &[("door", Renew)]);
        assert_eq!(leader.propose().await, ["door renewed"]);
    }
    leader.receive(6, &[("gate", Take)]);
    leader.receive(7, &[("safe", Take)]);
    assert_eq!(leader.propose().await, NO_BATCH);

    leader.end_oldest(Proposed::Applied).await;
    assert_eq!(leader.propose().await, ["gate taken, safe taken"]);
}

#[tokio::test(start_paused = true)]
async fn a_refused_batch_ends_the_fork_and_its_actions() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take)]);
    assert_eq!(leader.propose().await, ["door taken"]);

    // Every later batch would build on the refused one.
    leader.end_oldest(Proposed::Refused).await;
    leader.receive(2, &[("door", Renew)]);
    assert_eq!(leader.propose().await, NO_BATCH);
    leader.end_fork();

    // The door is free on the next fork, to which the follower resends both calls.
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take), ("door", Renew)]);
    assert_eq!(leader.settle().await, ["door taken, door renewed"]);
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_runs_a_timer_when_it_is_due() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take)]);
    leader.settle().await;

    advance(LEASE / 2).await;
    assert_eq!(leader.work_alone().await, NO_BATCH);

    advance(LEASE / 2).await;
    assert_eq!(leader.work_alone().await, ["door expired"]);
}

#[tokio::test(start_paused = true)]
async fn a_due_timer_runs_before_a_call_in_its_room() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take)]);
    leader.settle().await;

    advance(LEASE).await;
    leader.receive(2, &[("door", Renew)]);
    assert_eq!(leader.settle().await, ["door expired", "rejected: it is free"]);
}

#[tokio::test(start_paused = true)]
async fn a_sleeping_room_is_loaded_only_for_an_action() {
    let mut stage = Stage::new(1).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take), ("gate", Take)]);
    leader.settle().await;
    assert_eq!(leader.work_alone().await, ["door sleeps"]);

    // The call runs as a trial, on a copy of the state.
    leader.receive(3, &[("door", Take)]);
    assert_eq!(leader.settle().await, ["rejected: it is held"]);

    leader.receive(4, &[("door", Renew)]);
    assert_eq!(leader.settle().await, ["gate sleeps, door is loaded", "door renewed"]);
}

#[tokio::test(start_paused = true)]
async fn the_due_timer_of_a_sleeping_room_precedes_its_call() {
    let mut stage = Stage::new(1).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take)]);
    leader.settle().await;
    advance(LEASE / 2).await;
    leader.receive(2, &[("gate", Take)]);
    leader.settle().await;
    assert_eq!(leader.work_alone().await, ["door sleeps"]);

    advance(LEASE / 2).await;
    leader.receive(3, &[("door", Renew)]);
    assert_eq!(leader.settle().await, ["gate sleeps, door is loaded", "door expired", "rejected: it is free"]);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_misses_a_sleeping_room_is_discarded() {
    let mut stage = Stage::new(1).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("door", Take), ("gate", Take)]);
    leader.settle().await;
    assert_eq!(leader.work_alone().await, ["door sleeps"]);

    // In the first run, the door looks like a new room, whose lock is free. That rejection must not reach the log.
    let call = [("safe", TakeBehind("door".into()))];
    leader.receive(3, &call);
    assert_eq!(leader.settle().await, NO_BATCH);

    // No call had reached another room before, so the leader has kept no copy, and the follower resends the call.
    leader.receive(3, &call);
    assert_eq!(leader.settle().await, ["gate sleeps, door is loaded", "safe taken"]);
}
