//! Tests of requests that arrive before the node is open.

use std::sync::Arc;
use std::time::Duration;

use conflux::{Index, JsonEvent};
use conflux_http::client::{Client, PerformOptions};
use conflux_http::{Opening, Options};
use serde_json::json;
use tokio::io::AsyncReadExt;

use crate::scripted::Scripted;
use crate::world::{READ, Server, World, aside, open_options, request, with_tokens};

async fn serve(options: Options) -> (Opening, Server) {
    let opening = Opening::new(&options);
    let server = Server::of(opening.router(), options).await;
    (opening, server)
}

#[tokio::test]
async fn a_node_that_is_being_opened_is_alive_and_not_ready() {
    let (opening, server) = serve(open_options()).await;
    assert_eq!(server.get("/healthz").await.json(200), json!({"status": "ok"}));
    opening.waits_for("the relay is away");
    for path in ["/readyz", "/state", "/status", "/metrics", "/nothing"] {
        assert_eq!(server.get(path).await.error(503, "not_ready")["message"], "the relay is away");
    }
    server.perform(json!({"method": "committed"})).await.error(503, "not_ready");
    // The door is shut as ever.
    server.ask("GET", "/healthz", &[("host", "evil.example")], "").await.error(403, "host_refused");

    opening.opened(Arc::new(Scripted::default()));
    server.get("/readyz").await.json(200);
    assert_eq!(server.get("/state").await.json(200), json!({"index": 3, "state": ["foo"]}));
    server.perform(json!({"method": "committed"})).await.json(200);
    server.get("/nothing").await.error(404, "no_such_path");
    server.ask("GET", "/state", &[("host", "evil.example")], "").await.error(403, "host_refused");
    server.end().await;
}

#[tokio::test]
async fn the_wait_reason_requires_the_read_role() {
    let (opening, server) = serve(with_tokens()).await;
    opening.waits_for("redis://10.0.0.1 is away");
    server.get("/subscribe").await.error(503, "not_ready");
    let why = server.get("/state").await.error(503, "not_ready");
    assert!(!why["message"].as_str().expect("a text").contains("redis"), "{why}");
    let authorization = format!("Bearer {READ}");
    let bearer = [("authorization", &*authorization)];
    let why = server.ask("GET", "/state", &bearer, "").await.error(503, "not_ready");
    assert!(why["message"].as_str().expect("a text").contains("redis"), "{why}");
    opening.opened(Arc::new(Scripted::default()));
    server.get("/state").await.error(401, "unauthorized");
    server.ask("GET", "/state", &bearer, "").await.json(200);
    server.end().await;
}

/// An `EventSource` that is refused once never comes again.
#[tokio::test]
async fn an_early_subscriber_waits_and_then_gets_events() {
    let (opening, server) = serve(open_options()).await;
    let asked = request(server.address, "GET", "/subscribe?from=3", &[], "");
    let mut connection = server.send(asked.as_bytes()).await;
    let mut head = vec![0; 12];
    connection.read_exact(&mut head).await.expect("it answers");
    assert_eq!(head, b"HTTP/1.1 200");
    opening.opened(Arc::new(Scripted::default()));
    let mut rest = String::new();
    connection.read_to_string(&mut rest).await.expect("the events of this node end");
    let first = rest.find("retry: 1000");
    let then = rest.find("event: change");
    assert!(first.is_some() && first < then, "{rest}");

    // At the end of the server nobody waits any more.
    let (_opening, mut server) = serve(open_options()).await;
    let mut connection = server.send(asked.as_bytes()).await;
    connection.read_exact(&mut head).await.expect("it answers");
    server.begin_to_end();
    connection.read_to_string(&mut rest).await.expect("it is ended");
    server.end().await;
}

#[tokio::test]
async fn clients_skip_or_await_an_opening_node() {
    let (opening, server) = serve(open_options()).await;
    let world = World::one().await;
    let both = Client::new([server.url(), world.server().url()]).expect("the addresses are good");
    let alone = Client::new([server.url()]).expect("the address is good");
    let alone = aside(move || {
        both.perform("append", vec![json!("foo")], &PerformOptions::default()).expect("the other one is ready");
        assert_eq!(both.state(false).expect("the other one is ready").index, Index(1));
        let first = both.subscribe(Some(Index(0))).expect("one takes subscribers").next();
        assert!(matches!(first, Some(Ok(JsonEvent::Change(_)))), "{first:?}");
        let short = PerformOptions { timeout: Some(Duration::from_millis(300)), ..PerformOptions::default() };
        let error = alone.perform("committed", vec![], &short).expect_err("it is not ready");
        assert_eq!(error.code(), Some("not_ready"));
        alone
    })
    .await;
    let waiting = tokio::task::spawn_blocking(move || alone.perform("committed", vec![], &PerformOptions::default()));
    tokio::task::yield_now().await;
    opening.opened(Arc::new(Scripted::default()));
    let done = waiting.await.expect("the client does not panic").expect("it is open now");
    assert_eq!(done.index, Index(3));
    server.end().await;
    world.close().await;
}

#[tokio::test]
async fn an_application_can_mount_an_opening_node() {
    let options = open_options();
    let opening = Opening::new(&options);
    let application = axum::Router::new().nest("/flags", opening.router());
    let server = Server::of(application, options).await;
    server.get("/flags/healthz").await.json(200);
    server.get("/flags/state").await.error(503, "not_ready");
    opening.opened(Arc::new(Scripted::default()));
    server.get("/flags/state").await.json(200);
    assert_eq!(server.get("/flags/outcome/committed").await.json(200)["index"], 3);
    server.end().await;
}
