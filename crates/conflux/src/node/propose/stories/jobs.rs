//! The stories of jobs. A lock's *tour* is a job whose steps each read one other room.

use crate::node::propose::stories::locks::Method::{self, BeginTour, Take, TakeBehind};
use crate::node::propose::stories::stage::Stage;

/// No room of a story has to sleep below this limit.
const MANY_ROOMS: usize = 100;

fn tour(rooms: &[&str]) -> Method {
    BeginTour(rooms.iter().map(|room| (*room).to_owned()).collect())
}

#[tokio::test(start_paused = true)]
async fn a_call_that_reads_the_starting_room_precedes_its_steps() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("guard", Take), ("guard", tour(&["a", "b"]))]);
    leader.settle().await;

    // A due timer of the guard would have discarded the call's run.
    leader.receive(3, &[("safe", TakeBehind("guard".into()))]);
    assert_eq!(leader.settle().await, ["safe taken", r#"guard inspected("a"), guard inspected("b")"#]);
}

#[tokio::test(start_paused = true)]
async fn the_sleeping_rooms_of_all_steps_are_loaded_together() {
    let mut stage = Stage::new(1).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("a", Take), ("b", Take), ("c", Take), ("guard", tour(&["a", "b", "c"]))]);
    leader.settle().await;

    // The guard stays awake for its job, whose first run is discarded.
    assert_eq!(leader.work_alone().await, ["a sleeps, b sleeps, c sleeps"]);
    assert!(leader.work_alone().await.is_empty(), "the rooms are only read");
    assert_eq!(
        leader.work_alone().await,
        [
            "a is loaded, b is loaded, c is loaded",
            r#"guard inspected("a"), guard inspected("b"), guard inspected("c")"#
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn a_held_room_is_set_aside_within_the_batch() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("guard", tour(&["a", "b", "c"]))]);
    leader.settle().await;

    leader.hold("b").await;
    assert_eq!(leader.work_alone().await, [r#"guard inspected("a"), guard skipped("b"), guard inspected("c")"#]);
}

#[tokio::test(start_paused = true)]
async fn a_hold_of_the_starting_room_pauses_its_job() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("guard", tour(&["a"; 100]))]);
    leader.settle().await;
    assert_eq!(leader.work_alone().await.len(), 1);

    leader.hold("guard").await;
    assert!(leader.work_alone().await.is_empty());
    assert!(leader.jobs()[0].progress.is_paused);
}

#[tokio::test(start_paused = true)]
async fn the_jobs_of_two_rooms_share_a_batch_equally() {
    let mut stage = Stage::new(MANY_ROOMS).await;
    let mut leader = stage.lead();
    leader.receive(1, &[("east", tour(&["a"; 100])), ("west", tour(&["a"; 100]))]);
    leader.settle().await;

    let batches = leader.work_alone().await;
    assert_eq!(["east", "west"].map(|room| batches[0].matches(room).count()), [8, 8]);
}
