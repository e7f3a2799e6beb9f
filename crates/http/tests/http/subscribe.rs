//! Tests of `/subscribe`.

use conflux::{Index, MemoryChannel, Node};
use conflux_http::Options;
use serde_json::{Value, json};

use crate::events::{Follower, Frame};
use crate::world::{Method, Server, Words, World, open_options, tight};

impl Follower {
    /// The place and the action of the next event, whose id is of `world`.
    async fn change(&mut self, world: &World) -> (u64, Value) {
        let Some(Frame { id, event: Some((kind, mut data)) }) = self.next().await else { panic!("no event came") };
        assert_eq!(kind, "change");
        assert_eq!(id, format!("{}-{}", world.history(), data["index"]));
        assert!(data["time_ms"].is_u64() && data["origin"] == "a", "{data}");
        (data["index"].as_u64().expect("it is a place"), data["action"].take())
    }

    /// The next frame is where it begins, without an event.
    #[track_caller]
    fn begins(&mut self, world: &World, index: u64) -> impl Future<Output = ()> {
        let id = format!("{}-{index}", world.history());
        async move { assert_eq!(self.next().await, Some(Frame { id, event: None })) }
    }

    /// The next frame is a reset to where `world` is.
    async fn reset(&mut self, world: &World) {
        let state = world.nodes[0].state();
        let id = format!("{}-{}", world.history(), state.index());
        let data = json!({"index": state.index(), "state": *state});
        assert_eq!(self.next().await, Some(Frame { id, event: Some(("reset".into(), data)) }));
    }
}

#[tokio::test]
async fn new_actions_arrive_in_order() {
    let world = World::one().await;
    world.append("before").await;
    let mut follower = Follower::open(world.server(), "/subscribe", &[]).await;
    follower.begins(&world, 1).await;
    for n in 0..100 {
        world.append(&n.to_string()).await;
    }
    for n in 0..100 {
        assert_eq!(follower.change(&world).await, (n + 2, json!({"appended": n.to_string()})));
    }
    world.close().await;
}

#[tokio::test]
async fn a_subscription_resumes_after_the_last_seen_event() {
    let world = World::one().await;
    for word in ["one", "two", "three"] {
        world.append(word).await;
    }
    let id = format!("{}-1", world.history());
    for (query, headers) in [
        ("?from=1", &[][..]),
        (&format!("?from={id}"), &[]),
        ("", &[("last-event-id", id.as_str())]),
        // What was seen is newer than what was asked for at first.
        ("?from=0", &[("last-event-id", &id)]),
        ("?from=1", &[("last-event-id", "")]),
    ] {
        let mut follower = Follower::open(world.server(), &format!("/subscribe{query}"), headers).await;
        follower.begins(&world, 1).await;
        assert_eq!(follower.change(&world).await, (2, json!({"appended": "two"})));
        assert_eq!(follower.change(&world).await, (3, json!({"appended": "three"})));
    }
    world.close().await;
}

#[tokio::test]
async fn an_unknown_position_causes_a_reset() {
    let world = World::one().await;
    world.append("one").await;
    let cluster = world.nodes[0].status().cluster.expect("it has formed");
    // Beyond all that was, of another cluster, and of another generation of this one.
    for id in [format!("{}-9", world.history()), u64::MAX.to_string(), "77.0-1".into(), format!("{cluster:x}.7-1")] {
        let mut follower = Follower::open(world.server(), "/subscribe", &[("last-event-id", &id)]).await;
        follower.reset(&world).await;
        world.append("more").await;
        assert_eq!(follower.change(&world).await.1, json!({"appended": "more"}));
    }
    world.close().await;
}

#[tokio::test]
async fn a_subscription_waits_for_a_future_index() {
    let world = World::open(3, open_options()).await;
    let led = world.nodes[0].watch_status().find(|status| status.leader.clone()).await.expect("the node is open");
    let late = usize::from(&*led == "a");
    world.channel.partition(&[&[["a", "b"][late]]]);
    let other = &world.nodes[1 - late];
    for word in ["one", "two"] {
        other.perform(Method::Append(word.into())).await.expect("the others serve");
    }
    assert_eq!(world.nodes[late].state().index(), Index(0));
    // It cannot tell yet, and does not: nothing comes but the end of its silence.
    let mut follower = Follower::open(&world.servers[late], "/subscribe?from=2", &[]).await;
    world.channel.heal();
    follower.begins(&world, 2).await;
    other.perform(Method::Append("three".into())).await.expect("they serve");
    let Some(Frame { event: Some((kind, data)), .. }) = follower.next().await else { panic!("no event came") };
    assert_eq!((kind.as_str(), &data["index"]), ("change", &json!(3)));
    world.close().await;
}

#[tokio::test]
async fn subscribers_of_a_waiting_node_are_notified_and_miss_nothing() {
    let channel = MemoryChannel::new();
    let open = |id: &'static str| Node::builder(Words, id).cluster_size(2).channel(channel.clone()).open();
    let first = open("a").await.expect("the options are good");
    let server = Server::start(first.clone(), open_options()).await;
    let mut follower = Follower::open(&server, "/subscribe", &[]).await;
    // An `EventSource` takes silence for a connection that is being made, and may give it up.
    assert_eq!([follower.line().await, follower.line().await], ["retry: 1000", ": not ready"]);
    let mut second_follower = Follower::open(&server, "/subscribe", &[("last-event-id", "77.0-3")]).await;
    let mut call = json!({"method": "append", "args": ["one"], "timeout_ms": 100, "request_id": "x"});
    let error = server.perform(call.clone()).await.error(503, "never_proposed");
    assert!(error["message"].as_str().is_some_and(|why| why.contains("the deadline passed while")), "{error}");

    let second = open("b").await.expect("the options are good");
    // It was said that it never takes effect; it may be performed now.
    call["timeout_ms"] = json!(null);
    assert_eq!(server.perform(call).await.json(200)["index"], 1);
    let world = World { channel: channel.clone(), nodes: vec![first, second], servers: vec![server] };
    follower.begins(&world, 0).await;
    assert_eq!(follower.change(&world).await, (1, json!({"appended": "one"})));
    // One that had seen another cluster begins anew.
    let reset = second_follower.next().await.expect("an event comes");
    assert!(reset.id.starts_with(&world.history()) && matches!(&reset.event, Some((kind, _)) if kind == "reset"));
    world.close().await;
}

#[tokio::test]
async fn an_evicted_position_causes_one_reset() {
    let builder = Node::builder(Words, "a").cluster_size(1).channel(MemoryChannel::new()).history(4);
    let node = builder.open().await.expect("the options are good");
    let server = Server::start(node.clone(), open_options()).await;
    let world = World { channel: MemoryChannel::new(), nodes: vec![node], servers: vec![server] };
    for n in 0..20 {
        world.append(&n.to_string()).await;
    }
    let mut follower = Follower::open(world.server(), "/subscribe?from=1", &[]).await;
    follower.begins(&world, 1).await;
    follower.reset(&world).await;
    world.append("after").await;
    assert_eq!(follower.change(&world).await, (21, json!({"appended": "after"})));
    world.close().await;
}

#[tokio::test]
async fn an_invalid_position_is_refused() {
    let world = World::one().await;
    world.server().get("/subscribe?from=x").await.error(422, "bad_event_id");
    world.server().ask("GET", "/subscribe", &[("last-event-id", "x")], "").await.error(422, "bad_event_id");
    world.server().get("/subscribe?form=1").await.error(422, "bad_query");
    world.close().await;
}

#[tokio::test]
async fn an_idle_stream_sends_keepalive_comments() {
    let world = World::open(1, Options { limits: tight(), ..open_options() }).await;
    let mut follower = Follower::open(world.server(), "/subscribe", &[]).await;
    for _ in 0..3 {
        while follower.line().await != ":" {}
    }
    world.close().await;
}

#[tokio::test]
async fn subscribers_end_with_the_node_and_with_the_server() {
    let mut world = World::one().await;
    let mut of_node = Follower::open(world.server(), "/subscribe", &[]).await;
    world.nodes[0].close().await;
    while of_node.next().await.is_some() {}
    world.close().await;

    world = World::one().await;
    let mut of_server = Follower::open(world.server(), "/subscribe", &[]).await;
    world.servers.pop().expect("there is one").end().await;
    while of_server.next().await.is_some() {}
    world.close().await;
}

#[tokio::test]
async fn subscribers_are_counted() {
    let world = World::open(1, Options { limits: tight(), ..open_options() }).await;
    let first = Follower::open(world.server(), "/subscribe", &[]).await;
    let _second = Follower::open(world.server(), "/subscribe", &[]).await;
    let busy = world.server().get("/subscribe").await;
    busy.error(503, "busy");
    assert_eq!(busy.headers["retry-after"], "1");
    // Others are answered.
    world.server().get("/state").await.json(200);
    drop(first);
    // The server notices when it writes the next comment.
    while world.server().ask("HEAD", "/subscribe", &[], "").await.status == 503 {}
    world.close().await;
}
