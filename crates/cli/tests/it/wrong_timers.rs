//! The timers of a script on a single voter whose clock has been ahead.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use conflux::repair::{JsonRepairs, PendingChange, PendingItem, PendingQuery};
use conflux::{FileDisk, JsonNode, JsonOutcome, JsonPerform, MemoryChannel, Node, RoomName};
use conflux_script::ScriptContainer;
use serde_json::json;

use crate::common::TestDir;

const DAY_MS: u64 = 86_400_000;

const APP: &str = "
export const rooms = true
export const initialState = { runs: 0 }
export const mutations = {
  later({ time, schedule }, mutation, ms) { schedule(mutation, time + ms, mutation) },
  at({ schedule }, id, time) { schedule(id, time, 'remind') },
}
export const internalMutations = {
  tick({ state }) { state.runs += 1 },
  remind({ state }) { state.runs += 1 },
}";

fn true_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

async fn until(what: &str, condition: impl AsyncFn() -> bool) {
    let holds = async {
        while !condition().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), holds).await.expect(what);
}

#[tokio::test]
async fn no_timer_runs_early_and_wrong_ones_are_reported_and_moved() {
    let place = TestDir::new("wrong-timers");
    let error_ms = Arc::new(AtomicU64::new(0));
    let clock_error_ms = error_ms.clone();
    let builder = Node::builder(ScriptContainer::from_source("app.js", APP).unwrap(), "a").cluster_size(1);
    let builder = builder.channel(MemoryChannel::new()).disk(FileDisk::new(place.path("a"))).rooms_awake(1);
    let node = builder.wall_clock(move || true_ms() + clock_error_ms.load(Ordering::Relaxed)).open().await.unwrap();
    let perform = async |room: &str, name: &str, arguments: [serde_json::Value; 2]| {
        let room = JsonNode::in_room(&node, &RoomName::new(room).unwrap()).unwrap();
        let outcome = room.perform(name, arguments.into(), JsonPerform::default()).unwrap().await;
        assert!(matches!(outcome, JsonOutcome::Committed { .. }), "{outcome:?}");
    };
    let timers = async || JsonRepairs::pending(&node, PendingQuery::default()).await.unwrap().items;
    let has_trouble = || node.metrics().troubles.iter().any(|trouble| trouble.kind == "wrong_timers");

    perform("before", "later", [json!("tick"), json!(30 * DAY_MS)]).await;
    error_ms.store(3 * DAY_MS, Ordering::Relaxed);
    perform("during/1", "later", [json!("tick"), json!(DAY_MS)]).await;
    perform("during/2", "at", [json!("chosen"), json!(true_ms() + 10 * DAY_MS)]).await;
    error_ms.store(0, Ordering::Relaxed);
    // The cluster's time is still ahead. The last timer is due, and must not take those of tomorrow with it.
    for (id, time_ms) in [("a", true_ms() + DAY_MS), ("b", true_ms() + DAY_MS), ("due", 0)] {
        perform("after", "at", [json!(id), json!(time_ms)]).await;
    }

    until("the time goes back, and the wrong timers are reported", async || has_trouble()).await;
    let days_of = |timer: &PendingItem| (timer.time_ms.unwrap() - true_ms()).div_ceil(DAY_MS);
    let listed = async || Vec::from_iter(timers().await.iter().map(|timer| (days_of(timer), timer.wrong_time)));
    assert_eq!(listed().await, [(1, false), (1, false), (30, false), (4, true), (10, true)]);

    let refusal = JsonRepairs::change_pending(&node, PendingChange::Move(PendingQuery::default())).await.unwrap_err();
    assert!(refusal.to_string().contains("--mutation NAME"), "{refusal}");
    let of = |mutation: &str| PendingQuery { mutation: Some(mutation.into()), ..PendingQuery::default() };
    for (change, count) in [(PendingChange::Move(of("tick")), 1), (PendingChange::Keep(of("remind")), 1)] {
        let report = JsonRepairs::change_pending(&node, change).await.unwrap();
        assert_eq!((report.count, report.problems), (count, Vec::new()));
    }
    assert_eq!(listed().await, [(1, false), (1, false), (30, false), (1, false), (10, false)]);
    until("the trouble ends", async || !has_trouble()).await;
    node.close().await;
}

#[tokio::test]
async fn a_list_names_the_rooms_whose_work_cannot_be_read() {
    let app = "
    export const rooms = true
    export const initialState = { isBroken: false }
    export const mutations = { spoil({ state }) { state.isBroken = true } }
    export function wake(state) { if (state.isBroken) throw new TypeError('no date'); return null }";
    let builder = Node::builder(ScriptContainer::from_source("app.js", app).unwrap(), "a").cluster_size(1);
    let node = builder.channel(MemoryChannel::new()).open().await.unwrap();
    let room = JsonNode::in_room(&node, &RoomName::new("r").unwrap()).unwrap();
    room.perform("spoil", Vec::new(), JsonPerform::default()).unwrap().await;

    let problems = JsonRepairs::pending(&node, PendingQuery::default()).await.unwrap().problems;
    assert!(matches!(&problems[..], [problem] if problem.contains("no date")), "{problems:?}");
    node.close().await;
}
