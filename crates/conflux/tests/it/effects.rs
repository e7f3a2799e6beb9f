//! Tests effects: attempts on the leader, and the recording of their outcomes.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use conflux::failures::{FailureQuery, FunctionType};
use conflux::{EffectCall, EffectError, EffectOutcome, MemoryChannel, MemoryDisk, Node, NodeBuilder, Rooms, restore};
use serde_json::{Value, json};
use tokio::time::sleep;

use crate::common::table::{Method, Table, Tables, perform, say, three, until};
use crate::common::{close, leading, wait_for_notice};

/// Records the key of every attempt.
#[derive(Clone, Default)]
struct Receiver(Arc<Mutex<Vec<String>>>);

impl Receiver {
    fn keys(&self) -> Vec<String> {
        self.0.lock().unwrap().clone()
    }

    fn attach(&self, builder: NodeBuilder<Rooms<Table>>) -> NodeBuilder<Rooms<Table>> {
        let keys = self.0.clone();
        let run = move |call: EffectCall| {
            let count = {
                let mut keys = keys.lock().unwrap();
                keys.push(call.key());
                keys.len()
            };
            async move {
                match &*call.arguments::<String>()? {
                    "hang once" if count == 1 => std::future::pending().await,
                    "down" => Err(EffectError::retry("no route")),
                    "refused" => Err(EffectError::permanent("no such address")),
                    text => Ok(text.into()),
                }
            }
        };
        builder.effect("mail", run.clone()).effect("race", run)
    }
}

fn send(kind: &str, arguments: impl Into<Value>) -> Method {
    Method::Send(kind.into(), arguments.into(), None)
}

async fn outcomes(node: &Tables, room: &str) -> Vec<EffectOutcome> {
    until(node, |rooms| rooms.get(room).is_some_and(|table| table.outbox.is_empty() && !table.outcomes.is_empty()))
        .await;
    node.state().get(room).unwrap().outcomes.clone()
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_repeats_an_effect_with_its_key_and_the_room_ends_afterwards() {
    let receiver = Receiver::default();
    let nodes = three(&MemoryChannel::new(), |builder| receiver.attach(builder)).await;
    perform(&nodes[0], "a", send("mail", "hang once")).await.unwrap();
    perform(&nodes[0], "a", Method::Close).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    assert_eq!((receiver.keys().len(), nodes[0].state().len()), (1, 1));
    nodes[leading(&nodes)].transfer_leadership(None).await.unwrap();
    until(&nodes[0], |rooms| rooms.is_empty()).await;
    assert_eq!(receiver.keys(), [receiver.keys()[0].clone(), receiver.keys()[0].clone()]);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_failing_effect_is_shown_delays_no_other_and_ends_at_its_deadline() {
    let receiver = Receiver::default();
    let nodes = three(&MemoryChannel::new(), |builder| receiver.attach(builder)).await;
    let leader = &nodes[leading(&nodes)];
    let until = leader.elapsed() + Duration::from_secs(20);
    perform(leader, "a", Method::Send("mail".into(), "down".into(), Some(until))).await.unwrap();
    wait_for_notice(leader, "1 effect is stuck, of the kind \"mail\": the last attempt failed: no route").await;
    perform(leader, "b", send("mail", "refused")).await.unwrap();
    assert_eq!(outcomes(leader, "b").await, [EffectOutcome::Error("no such address".into())]);
    assert!(leader.elapsed() < until);
    let late = EffectOutcome::Error("no result in time; the last attempt failed: no route".into());
    assert_eq!(outcomes(leader, "a").await, [late]);
    perform(leader, "c", send("fax", 1)).await.unwrap();
    wait_for_notice(leader, "of the kind \"fax\": this node has no function").await;
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_rejected_outcome_is_retried_without_the_effect_and_a_closed_one_is_dropped() {
    let receiver = Receiver::default();
    let nodes = three(&MemoryChannel::new(), |builder| receiver.attach(builder)).await;
    let leader = &nodes[leading(&nodes)];
    perform(leader, "a", say("stubborn")).await.unwrap();
    // Both are opened by one batch, so their outcomes share batches, too.
    let (first, second) =
        tokio::join!(perform(leader, "a", send("race", "x")), perform(leader, "a", send("race", "x")));
    first.and(second).unwrap();
    wait_for_notice(leader, "it was rejected: not now").await;
    sleep(Duration::from_secs(5)).await;
    perform(leader, "a", say("relent")).await.unwrap();
    assert_eq!((outcomes(leader, "a").await.len(), receiver.keys().len()), (1, 2));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn outcomes_are_recorded_while_a_backlog_drains() {
    let quick = |_| async {
        sleep(Duration::from_millis(1)).await;
        Ok(Value::Null)
    };
    let nodes = three(&MemoryChannel::new(), |builder| builder.effect("mail", quick).effects_running_max(1)).await;
    let leader = &nodes[leading(&nodes)];
    futures_util::future::join_all((0..60).map(|_| perform(leader, "a", send("mail", 1)))).await;
    until(leader, |rooms| !rooms.get("a").unwrap().outcomes.is_empty()).await;
    assert!(leader.metrics().effects[0].open > 30);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn each_kind_has_its_own_timeout() {
    let slow = |call: EffectCall| async move {
        sleep(Duration::from_secs(35)).await;
        Ok(json!([call.attempt(), call.time_left().as_secs_f64().round()]))
    };
    let minute = Duration::from_secs(60);
    let attach =
        |builder: NodeBuilder<_>| builder.effect("mail", slow).effect("fax", slow).effect_timeout("mail", minute);
    let nodes = three(&MemoryChannel::new(), attach).await;
    let leader = &nodes[leading(&nodes)];
    perform(leader, "a", send("mail", 1)).await.unwrap();
    perform(leader, "b", send("fax", 1)).await.unwrap();
    sleep(Duration::from_secs(36)).await;
    assert_eq!(outcomes(leader, "a").await, [EffectOutcome::Result(json!([1, 25.0]))]);
    wait_for_notice(leader, "of the kind \"fax\": the last attempt failed: no answer within 30s").await;
    close(&nodes).await;

    for (kind, timeout) in [("male", minute), ("room", minute), ("mail", Duration::ZERO), ("mail", Duration::MAX)] {
        let builder = attach(Node::builder(Rooms::new(Table), "a").cluster_size(1).channel(MemoryChannel::new()));
        let error = builder.effect_timeout(kind, timeout).open().await.err().unwrap().to_string();
        assert!(error.contains("effect_timeout"), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_room_effect_performs_in_another_room() {
    let nodes = three(&MemoryChannel::new(), |builder| builder).await;
    for (from, word) in [("a", "hello"), ("b", "")] {
        let call = json!({"room": "lobby", "method": "say", "args": [word]});
        perform(&nodes[0], from, send("room", call)).await.unwrap();
    }
    assert_eq!(outcomes(&nodes[0], "a").await, [EffectOutcome::Result(Value::Null)]);
    assert_eq!(outcomes(&nodes[0], "b").await, [EffectOutcome::Error("silence in lobby".into())]);
    assert_eq!(nodes[0].state().get("lobby").unwrap().words, ["hello"]);
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_burst_of_room_effects_keeps_the_limits_of_rooms() {
    let nodes = three(&MemoryChannel::new(), |builder| builder.rooms_max(10).room_bytes_max(20_000)).await;
    let say_in = |room: String, word: String| {
        perform(&nodes[0], "a", send("room", json!({"room": room, "method": "say", "args": [word]})))
    };
    let count_errors = async |text: &str| {
        let is_about = |outcome: &&EffectOutcome| matches!(outcome, EffectOutcome::Error(why) if why.contains(text));
        outcomes(&nodes[0], "a").await.iter().filter(is_about).count()
    };
    futures_util::future::join_all((0..60).map(|_| say_in("full".into(), "x".repeat(1000)))).await;
    let refused = count_errors("--room-bytes-max").await;
    assert!((37..=40).contains(&refused), "{refused} were refused");
    assert_eq!(nodes[0].state().get("full").unwrap().words.len(), 60 - refused);
    futures_util::future::join_all((0..60).map(|nth| say_in(format!("r{nth}"), "hi".into()))).await;
    assert_eq!((count_errors("--rooms-max").await, nodes[0].state().len()), (52, 10));
    close(&nodes).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_backup_sends_nothing_until_its_generation_is_released() {
    let nodes = three(&MemoryChannel::new(), |builder| builder).await;
    perform(&nodes[0], "a", send("mail", "hello")).await.unwrap();
    let backup = nodes[0].backup().await.unwrap();
    let disk = MemoryDisk::new();
    let receiver = Receiver::default();
    close(&nodes).await;
    let generation = restore(Rooms::new(Table), "x", &disk, &backup).unwrap().generation;
    let open = |released| {
        let builder = Node::builder(Rooms::new(Table), "x").cluster_size(1).channel(MemoryChannel::new());
        receiver.attach(builder).disk(disk.clone()).release_effects(released).open()
    };
    let held = open(generation + 1).await.unwrap();
    wait_for_notice(&held, &format!("--release-effects {generation}")).await;
    held.close().await;
    assert_eq!(receiver.keys().len(), 0);
    let released = open(generation).await.unwrap();
    assert_eq!(outcomes(&released, "a").await, [EffectOutcome::Result("hello".into())]);
    released.close().await;
}

#[tokio::test(start_paused = true)]
async fn each_attempt_counts_and_a_repeated_error_is_reported_once() {
    let receiver = Receiver::default();
    let nodes = three(&MemoryChannel::new(), |builder| receiver.attach(builder)).await;
    perform(&nodes[0], "a", send("mail", "down")).await.unwrap();
    perform(&nodes[0], "b", send("mail", "hello")).await.unwrap();
    sleep(Duration::from_secs(10)).await;

    let leader: &dyn conflux::JsonNode = &nodes[leading(&nodes)];
    let activity = leader.users().unwrap().activity();
    let counted = activity.runs.read().into_iter().find(|it| it.function_type == FunctionType::Effect).unwrap();
    assert_eq!((counted.function.as_str(), counted.runs.done), ("mail", 1));
    assert!(counted.runs.failed >= 3, "{counted:?}");
    let mut reports = activity.failures.list(&FailureQuery::default()).failures;
    reports.retain(|report| report.function_type == FunctionType::Effect);
    let [report] = &reports[..] else { panic!("{reports:?}") };
    assert_eq!((&*report.function, report.room.as_deref(), &*report.message), ("mail", Some("a"), "no route"));
    close(&nodes).await;
}
