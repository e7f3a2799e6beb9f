//! The signals of a container in Rust, across nodes.

use std::time::Duration;

use conflux_http::users::UserOptions;
use serde_json::json;

use super::support::{Cluster, Page};

/// Skips messages until one contains `text`.
async fn receive(page: &mut Page, text: &str) {
    while !page.next().await.to_string().contains(text) {}
}

#[tokio::test(flavor = "multi_thread")]
async fn signals_reach_only_the_audience_on_other_nodes() {
    let cluster = Cluster::open(3, UserOptions::default()).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    let mut ben = Page::of(cluster.ports[1], "ben").await;
    let wave = |hand: &str| json!({"type": "signal", "name": "wave", "args": [hand], "ttl": 60_000});
    anna.send(wave("foot")).await;
    receive(&mut anna, "not a hand").await;
    anna.send(wave("left")).await;
    let publisher = cluster.nodes[2].publisher();
    publisher.publish(None, "wave", "from Rust", Duration::from_secs(60)).unwrap();
    assert!(publisher.publish(None, "typo", "any", Duration::from_secs(1)).unwrap_err().to_string().contains("typo"));

    ben.send(json!({"type": "view", "id": 1, "name": "wave", "args": [], "signals": true})).await;
    assert_eq!(ben.next().await["views"][0]["error"]["code"], "rejected");
    ben.call((1, 1), "note", json!(["a user with a note is in the audience"])).await;
    for value in [r#""caller":"anna","value":"left""#, r#""caller":null,"value":"from Rust""#] {
        while !ben.received.concat().contains(value) {
            ben.next().await;
        }
    }
    drop((anna, publisher));
    ben.received.clear();
    receive(&mut ben, r#""id":1"#).await;
    assert_eq!(cluster.nodes[0].linearizable_state().await.unwrap().len(), 2, "signals do not enter the state");
}
