//! Tests of the Rust client against real nodes. `src/client/tests.rs` covers scripted responses.

use std::sync::Arc;
use std::time::{Duration, Instant};

use conflux::{Index, JsonChange, JsonEvent, MemoryChannel, Node, PastOutcome, RequestId, Retention, Status};
use conflux_http::client::{Client, ClientError, Events, PerformOptions, Performed};
use conflux_http::router;
use conflux_testkit::within_async;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::scripted::Scripted;
use crate::world::{Method, READ, Server, Words, World, aside, open_options, with_tokens};

fn client_of(servers: &[Server]) -> Client {
    Client::new(servers.iter().map(Server::url)).expect("the addresses are good")
}

fn append(word: &str) -> Vec<Value> {
    vec![json!(word)]
}

/// An address that takes connections, and answers none: its process is stopped, say.
async fn hung() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let url = format!("http://{}", listener.local_addr().expect("it is bound"));
    (listener, url)
}

#[tokio::test]
async fn the_client_supports_every_request() {
    let world = World::open(3, open_options()).await;
    let client = client_of(&world.servers);
    aside(move || {
        assert_eq!(client.addresses().count(), 3);
        let foo = client.perform("append", append("foo"), &PerformOptions::default()).expect("it serves");
        assert_eq!(foo, Performed { index: Index(1), action: Some(json!({"appended": "foo"})) });
        let options = PerformOptions { request_id: Some("a/b ä?".into()), timeout: Some(Duration::from_secs(5)) };
        let bar = client.perform("append", append("bar"), &options).expect("it serves");
        assert_eq!(client.outcome("a/b ä?").expect("it is known"), bar);
        assert_eq!(client.methods().expect("it answers"), ["append", "clear", "crash", "pair"]);
        for linearizable in [true, false] {
            let state = client.state(linearizable).expect("it answers");
            assert_eq!((state.index, state.state), (Index(2), json!(["foo", "bar"])));
        }
        assert_eq!(client.provisional().expect("it answers").state, json!(["foo", "bar"]));
        let ids: Vec<String> = client.each().map(|one| one.status().expect("it answers").id).collect();
        assert_eq!(ids, ["a", "b", "c"]);
    })
    .await;
    world.close().await;
}

#[tokio::test]
async fn refusals_are_typed() {
    let world = World::one().await;
    let client = client_of(&world.servers);
    aside(move || {
        let ask = |method, args| client.perform(method, args, &PerformOptions::default()).expect_err("it is refused");
        let ClientError::Refused { refusal, .. } = ask("append", append(&"x".repeat(81))) else { panic!("no refusal") };
        assert_eq!((refusal.status, &*refusal.code, &*refusal.message), (409, "rejected", "too long"));
        assert_eq!(Value::Object(refusal.details), json!({"index": 0, "rejection": {"message": "too long"}}));
        let error = ask("apend", vec![]);
        assert_eq!(error.code(), Some("unknown_method"));
        assert!(error.to_string().contains("did you mean append?"), "{error}");
        let error = ask("crash", vec![]);
        assert!(error.code() == Some("failed") && error.to_string().contains("it was asked to"), "{error}");
        assert_eq!(client.outcome("never").expect_err("it was never used").code(), Some("undecided"));
    })
    .await;
    world.close().await;
}

#[tokio::test]
async fn the_client_sends_its_token() {
    let world = World::open(1, with_tokens()).await;
    let client = client_of(&world.servers);
    aside(move || {
        assert_eq!(client.status().expect_err("it carries none").code(), Some("unauthorized"));
        assert_eq!(client.subscribe(None).expect_err("it carries none").code(), Some("unauthorized"));
        let client = client.token(READ);
        client.status().expect("it carries one");
        drop(client.subscribe(None).expect("it carries one"));
        let error = client.perform("clear", vec![], &PerformOptions::default()).expect_err("it is for reading");
        assert_eq!(error.code(), Some("forbidden"));
    })
    .await;
    world.close().await;
}

/// The time of the cluster is asked for first, and has to leave some, too.
#[tokio::test]
async fn an_address_that_hangs_leaves_time_for_a_short_call() {
    let world = World::one().await;
    let (_hung, url) = hung().await;
    let client = Client::new([url, world.server().url()]).expect("the addresses are good");
    let short = Duration::from_secs(2);
    aside(move || {
        let begun = Instant::now();
        let options = PerformOptions { timeout: Some(short), ..PerformOptions::default() };
        client.perform("append", append("foo"), &options).expect("the second one serves");
        assert!(begun.elapsed() < short, "{:?}", begun.elapsed());
        client.within(short).state(true).expect("the second one serves");
        assert!(begun.elapsed() < short * 2, "{:?}", begun.elapsed());
    })
    .await;
    world.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hanging_address_delays_requests_only_briefly() {
    let world = World::open(2, open_options()).await;
    let (_hung, url) = hung().await;
    let client = Client::new([url, world.server().url(), world.servers[1].url()]).expect("the addresses are good");
    type Ask = fn(&Client) -> Result<(), ClientError>;
    let asks: [Ask; 5] = [
        |client| client.state(true).map(drop),
        |client| client.backup().map(drop),
        |client| client.transfer(None).map(drop),
        |client| client.subscribe(Some(Index(0))).map(drop),
        |client| client.perform("append", append("foo"), &PerformOptions::default()).map(drop),
    ];
    let begun = Instant::now();
    let asked = asks.map(|ask| {
        let client = client.clone();
        aside(move || ask(&client))
    });
    for done in futures_util::future::join_all(asked).await {
        done.expect("the others answer");
    }
    assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    world.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partitioned_node_does_not_block_the_client() {
    let world = World::open(3, open_options()).await;
    let client = client_of(&world.servers);
    let follower = client.clone();
    let mut events = aside(move || follower.subscribe(None)).await.expect("it serves");
    world.channel.partition(&[&["a"]]);
    let is_alone = |status: &Status| (status.leader.is_none() || !status.has_quorum).then_some(());
    world.nodes[0].watch_status().find(is_alone).await.expect("it is open");
    world.nodes[1].perform(Method::Append("foo".into())).await.expect("two of three go on");
    type Ask = fn(&Client) -> Result<(), ClientError>;
    let asks: [Ask; 3] = [
        |client| client.state(true).map(drop),
        |client| client.backup().map(drop),
        |client| client.transfer(None).map(drop),
    ];
    for ask in asks {
        let client = client.clone();
        let begun = Instant::now();
        aside(move || ask(&client)).await.expect("the others answer");
        assert!(begun.elapsed() < Duration::from_secs(5), "{:?}", begun.elapsed());
    }
    assert_eq!(aside(move || words(&mut events, 1)).await, ["foo"]);
    world.close().await;
}

/// As from another process, that was started too late.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_is_performed_again_later_takes_effect_once() {
    let retention = Retention { chosen_id: Duration::from_millis(200), ..Retention::default() };
    let node = Node::builder(Words, "a").cluster_size(1).channel(MemoryChannel::new()).retention(retention);
    let node = node.open().await.expect("the options are good");
    let server = Server::start(node.clone(), open_options()).await;
    let client = Client::new([server.url()]).expect("the address is good");
    let ask = move |method: &'static str, mut first_try: Option<String>| {
        let client = client.clone();
        aside(move || {
            let options = PerformOptions { request_id: Some("order".into()), ..PerformOptions::default() };
            let done = client.perform_again(method, append("foo"), &options, &mut first_try);
            (done, first_try)
        })
    };
    let (refused, first_try) = ask("apend", None).await;
    assert_eq!((refused.expect_err("there is none").code(), &first_try), (Some("unknown_method"), &None));
    let (done, first_try) = ask("append", first_try).await;
    assert_eq!(done.expect("it serves").index, Index(1));
    assert!(first_try.is_some());
    within_async(async || match node.outcome(&RequestId::parse("order")).await {
        Ok(PastOutcome::Undecided) => Ok(()),
        _ => Err("the node has not forgotten the request id"),
    })
    .await;
    let (again, kept) = ask("append", first_try.clone()).await;
    assert!(matches!(&again, Err(ClientError::Unknown { request_id, .. }) if request_id == "order"), "{again:?}");
    assert_eq!(kept, first_try);
    assert_eq!(*node.state(), ["foo"]);
    // What says nothing of a first try is performed as ever.
    let call = json!({"method": "append", "args": ["foo"], "request_id": "order"});
    assert_eq!(server.perform(call).await.json(200)["index"], 2);
    server.end().await;
    node.close().await;
}

#[tokio::test]
async fn each_perform_outcome_has_a_distinct_result() {
    let server = Server::start(Scripted::default(), open_options()).await;
    let client = Client::new([server.url()]).expect("the address is good");
    aside(move || {
        let short = |time| PerformOptions { timeout: Some(time), request_id: Some("x".into()) };
        let ask = |method: &str| client.perform(method, vec![], &short(Duration::from_millis(300)));
        assert!(matches!(ask("not_visible"), Err(ClientError::NotVisible { index: Index(3), .. })));
        assert!(matches!(ask("unknown"), Err(ClientError::Unknown { request_id, .. }) if request_id == "x"));
        assert!(matches!(ask("cut_off"), Err(ClientError::Unknown { request_id, .. }) if request_id == "x"));
        assert_eq!(ask("never_proposed").expect_err("it never was").code(), Some("never_proposed"));
        assert_eq!(ask("failed").expect_err("it broke").code(), Some("failed"));
        assert_eq!(ask("conflict").expect_err("it was used").code(), Some("conflict"));
        assert_eq!(ask("nothing").expect("there was nothing to do").action, None);
    })
    .await;
    server.end().await;
}

/// As deep as a container's values may be: 256 levels.
#[tokio::test]
async fn deeply_nested_responses_are_parsed() {
    let deep = (0..255).fold(json!([]), |inner, _| json!([inner]));
    let node = Scripted { action: Some(deep.clone()), ..Scripted::default() };
    let server = Server::start(node, open_options()).await;
    let client = Client::new([server.url()]).expect("the address is good");
    aside(move || {
        // An argument of a script may be deeper still.
        let argument = (0..499).fold(json!([]), |inner, _| json!([inner]));
        let done = client.perform("committed", vec![argument], &PerformOptions::default()).expect("it can be read");
        assert_eq!(done.action.as_ref(), Some(&deep));
        assert_eq!(client.state(false).expect("it can be read").state, deep);
        let mut events = client.subscribe(Some(Index(3))).expect("it serves");
        let next = |event| match event {
            Some(Ok(JsonEvent::Change(JsonChange { action, .. }))) => action,
            Some(Ok(JsonEvent::Reset { state, .. })) => state,
            other => panic!("it does not go on: {other:?}"),
        };
        assert_eq!(next(events.next()), deep);
        assert_eq!(next(events.next()), deep);
    })
    .await;
    server.end().await;
}

/// The words of the next events, which are contiguous.
fn words(events: &mut Events, count: usize) -> Vec<String> {
    let mut words = Vec::new();
    let mut last = events.place();
    for event in events.take(count) {
        let JsonEvent::Change(JsonChange { index, action, .. }) = event.expect("it goes on") else { panic!("a reset") };
        assert!(last.is_none_or(|last| last.next() == index));
        last = Some(index);
        words.push(action["appended"].as_str().expect("a word").to_owned());
    }
    words
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_continue_on_another_server() {
    let mut world = World::open(3, open_options()).await;
    let client = client_of(&world.servers[..2]);
    let mut events = aside(move || client.subscribe(None)).await.expect("it serves");
    world.append("one").await;
    world.append("two").await;
    events = aside(move || {
        assert_eq!(words(&mut events, 2), ["one", "two"]);
        events
    })
    .await;

    // The first one ends, and the second one goes on; then that ends, and the first one is back, on its old port.
    let address = world.servers[0].address;
    let first = world.servers.remove(0);
    first.end().await;
    world.append("three").await;
    events = aside(move || {
        assert_eq!(words(&mut events, 1), ["three"]);
        events
    })
    .await;
    let second = world.servers.remove(0);
    second.end().await;
    world.append("four").await;
    let listener = TcpListener::bind(address).await.expect("the port is free again");
    let options = open_options();
    let again = Server::on(listener, router(Arc::new(world.nodes[0].clone()), &options), options);
    let received = aside(move || words(&mut events, 1)).await;
    assert_eq!(received, ["four"]);
    again.end().await;
    world.close().await;
}

mod slow {
    use super::*;

    /// Reads and backups may rightly take long, but not at a node that sends nothing at all.
    #[tokio::test]
    async fn the_only_address_is_given_up_soon_when_it_hangs() {
        let (_hung, url) = hung().await;
        let client = Client::new([url]).expect("the address is good");
        let begun = Instant::now();
        let error = aside(move || client.backup()).await.expect_err("nobody answers");
        assert!(error.to_string().contains("did not answer within 10"), "{error}");
        assert!(begun.elapsed() < Duration::from_secs(20), "{:?}", begun.elapsed());
    }
}
