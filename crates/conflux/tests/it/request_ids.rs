//! Tests that a request id belongs to its caller.

use std::time::Duration;

use conflux::{Caller, InRoom, MemoryChannel, Node, PastOutcome, RequestId, Rooms};
use serde_json::json;

use crate::common::close;
use crate::common::table::{Method, Table, Tables, perform, room, say, three, until};

async fn open(level: u8) -> Tables {
    let builder = Node::builder(Rooms::new(Table), "a").cluster_size(1).channel(MemoryChannel::new());
    builder.first_format_level(level).open().await.unwrap()
}

/// Says "hi" with a request id, and returns the index of the outcome.
async fn greet(node: &Tables, user: Option<&str>, id: &str) -> u64 {
    let call = node.perform(InRoom::new(&room("r"), say("hi"))).request_id(id);
    let call = user.into_iter().fold(call, |call, user| call.caller(Caller::new(user).unwrap()));
    call.await.unwrap().index.0
}

#[tokio::test(start_paused = true)]
async fn equal_ids_of_different_callers_are_different_calls() {
    let node = open(conflux::FORMAT_LEVEL).await;
    let longest = "x".repeat(256);
    let calls = [(Some("anna"), "id"), (Some("ben"), "id"), (None, "id"), (None, "id\0e"), (Some("anna"), &longest)];
    for _ in 0..2 {
        for (index, (user, id)) in (1..).zip(calls) {
            assert_eq!(greet(&node, user, id).await, index, "{user:?}, {id:?}");
        }
        node.compact().await.unwrap();
    }
    for (id, index) in [("id", 3), ("id\0e", 4), (&longest, 5)] {
        let found = node.outcome(&RequestId::Chosen(id.into())).await.unwrap();
        assert!(matches!(&found, PastOutcome::Decided(Ok(done)) if done.index.0 == index), "{found:?}");
    }
    node.close().await;
}

#[tokio::test(start_paused = true)]
async fn a_retry_finds_its_call_from_before_the_level_rose() {
    let node = open(3).await;
    assert_eq!(greet(&node, Some("anna"), "early").await, 1);
    node.raise_format_level().await.unwrap();
    assert_eq!(node.format_level(), Some(conflux::FORMAT_LEVEL));
    assert_eq!(greet(&node, Some("anna"), "early").await, 1);
    assert_eq!([greet(&node, Some("anna"), "late").await, greet(&node, Some("ben"), "late").await], [2, 3]);
    node.close().await;
}

mod full {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_room_effect_whose_outcome_was_displaced_or_purged_does_not_run_again() {
        for purges in [false, true] {
            let channel = MemoryChannel::new();
            let nodes = three(&channel, |builder| builder).await;
            // The sender rejects the effect's result until it is no longer stubborn.
            perform(&nodes[0], "from", say("stubborn")).await.unwrap();
            let credit = json!({"room": "to", "method": "say", "args": ["c".repeat(200)]});
            perform(&nodes[0], "from", Method::Send("room".into(), credit, None)).await.unwrap();
            until(&nodes[0], |rooms| rooms.get("to").is_some()).await;
            if purges {
                nodes[0].purge().await.unwrap();
            }
            for nth in 0..if purges { 0 } else { 9 } {
                let large =
                    InRoom::new(&room("other"), Method::Alarm(Duration::from_secs(1 << 20), "x".repeat(4_000_000)));
                nodes[0].perform(large).request_id(format!("large {nth}")).await.unwrap();
            }
            nodes[0].transfer_leadership(None).await.unwrap();
            perform(&nodes[0], "from", say("ready")).await.unwrap();
            until(&nodes[0], |rooms| rooms.get("from").is_some_and(|table| table.outbox.is_empty())).await;
            let state = nodes[0].state();
            assert_eq!(state.get("to").unwrap().words.len(), 1);
            assert!(
                matches!(state.get("from").unwrap().outcomes[0], conflux::EffectOutcome::Result(_)),
                "{:?}",
                state.get("from")
            );
            close(&nodes).await;
        }
    }
}
