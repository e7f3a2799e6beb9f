//! Tests of `/follow`, which streams the state and its patches.

use conflux::{MemoryChannel, Node};
use serde_json::{Value, json};

use crate::events::{Follower, Frame};
use crate::world::{Server, Words, World, open_options};

impl Follower {
    async fn follow(server: &Server, last: &str) -> Follower {
        Follower::open(server, "/follow", &[("last-event-id", last)]).await
    }

    /// The id, the kind and the data of the next event.
    async fn event(&mut self) -> (String, String, Value) {
        let Some(Frame { id, event: Some((kind, data)) }) = self.next().await else { panic!("no event came") };
        (id, kind, data)
    }
}

#[tokio::test]
async fn follow_sends_the_state_and_then_patches() {
    let world = World::one().await;
    world.append("one").await;
    let mut follower = Follower::follow(world.server(), "").await;
    let (_, kind, data) = follower.event().await;
    assert_eq!((kind.as_str(), data), ("reset", json!({"history": world.history(), "index": 1, "state": ["one"]})));
    for (index, word) in [(2, "two"), (3, "three")] {
        world.append(word).await;
        let (_, kind, data) = follower.event().await;
        let patch = json!([{"op": "add", "path": format!("/{}", index - 1), "value": word}]);
        assert_eq!(
            (kind.as_str(), data),
            ("patch", json!({"history": world.history(), "index": index, "patch": patch}))
        );
    }
    world.close().await;
}

#[tokio::test]
async fn a_client_resumes_following_while_another_stays_connected() {
    let world = World::one().await;
    let mut first = Follower::follow(world.server(), "").await;
    let (begun, ..) = first.event().await;
    world.append("one").await;
    let (id, ..) = first.event().await;
    for (last, kind, at) in [(&begun, "patch", 1), (&"77.0-0".to_owned(), "reset", 1)] {
        let mut follower = Follower::follow(world.server(), last).await;
        let event = follower.event().await;
        assert_eq!((event.0, event.1.as_str(), &event.2["index"]), (id.clone(), kind, &json!(at)));
    }
    drop(first);
    world.close().await;
}

#[tokio::test]
async fn a_node_awaiting_its_cluster_sends_no_state() {
    let channel = MemoryChannel::new();
    let open = |id: &'static str| Node::builder(Words, id).cluster_size(2).channel(channel.clone()).open();
    let first = open("a").await.expect("the options are good");
    let server = Server::start(first.clone(), open_options()).await;
    let mut follower = Follower::follow(&server, "").await;
    while follower.line().await != ": not ready" {}
    let second = open("b").await.expect("the options are good");
    let (_, kind, data) = follower.event().await;
    let world = World { channel, nodes: vec![first, second], servers: vec![server] };
    assert_eq!((kind.as_str(), &data["history"]), ("reset", &json!(world.history())));
    world.close().await;
}

#[tokio::test]
async fn the_stream_ends_with_the_node_or_server() {
    let mut world = World::one().await;
    let mut of_node = Follower::follow(world.server(), "").await;
    world.nodes[0].close().await;
    while of_node.next().await.is_some() {}
    world.close().await;

    world = World::one().await;
    let mut of_server = Follower::follow(world.server(), "").await;
    world.servers.pop().expect("there is one").end().await;
    while of_server.next().await.is_some() {}
    world.close().await;
}
