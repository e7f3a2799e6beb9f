//! The operators' socket.

use std::net::SocketAddr;

use conflux_http::{Access, Limits, Options};
use serde_json::{Value, json};

use super::support::Page;
use crate::world::{PERFORM, READ, World, open_options, with_tokens};

/// Says `hello`, and returns the page with the node's reply.
async fn greet(port: SocketAddr, token: Option<&str>) -> (Page, Value) {
    let mut page = Page::connect(port).await;
    page.send(json!({"type": "hello", "page": "1", "token": token})).await;
    let reply = page.next().await;
    (page, reply)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sees_the_state_actions_and_failures() {
    let world = World::one().await;
    let (mut page, welcome) = greet(world.server().address, None).await;
    assert!(welcome["caller"].is_null() && welcome["generation"] == 0 && welcome["elapsed"].is_u64(), "{welcome}");
    assert_eq!(page.view(1, "state", json!([])).await, json!({"id": 1, "value": []}));
    let done = json!({"number": 1, "outcome": "done", "index": 1, "action": {"appended": "foo"}});
    assert_eq!(page.perform((1, 1), "append", json!(["foo"])).await, done);
    let outcome = format!("/outcome/{}{:016x}", welcome["requestPrefix"].as_str().unwrap(), 1);
    assert_eq!(world.server().get(&outcome).await.json(200)["index"], 1);
    assert_eq!(page.perform((2, 2), "nonsense", json!([])).await["code"], "unknown_method");
    assert_eq!(welcome["limits"]["views"], 1);
    page.send(json!({"type": "close", "id": 1})).await;
    page.send(json!({"type": "view", "id": 2, "name": "state", "room": "r1"})).await;
    assert_eq!(page.error().await, "bad_message", "the whole state must not pass for a room's");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_calls_of_an_import_have_their_own_wide_series() {
    let world = World::one().await;
    let (mut page, welcome) = greet(world.server().address, None).await;
    assert_eq!(welcome["limits"]["importCalls"], 512);
    let call = |number: u64| {
        let since = &welcome["time"];
        let args = [number.to_string()];
        json!({"type": "call", "import": true, "number": number, "oldest": 1, "since": since, "method": "append", "args": args})
    };
    assert_eq!(page.perform((1, 1), "append", json!(["0"])).await["index"], 1);
    for number in 1..=512 {
        page.send(call(number)).await;
    }
    let mut answers = Vec::new();
    while answers.len() < 512 {
        answers.extend(page.next().await["answers"].as_array().into_iter().flatten().cloned());
    }
    answers.sort_by_key(|answer| answer["number"].as_u64());
    let done = |number| json!({"import": true, "number": number, "outcome": "done"});
    assert_eq!(answers, Vec::from_iter((1..=512).map(done)));
    let words = Vec::from_iter((0..=512).map(|number| number.to_string()));
    assert_eq!(page.view(1, "state", json!([])).await["value"], json!(words));
    page.send(call(513)).await;
    assert_eq!(page.error().await, "bad_message");
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_origins_and_the_subscriber_limit_apply() {
    let limits = Limits { subscribers_max: 2, ..Limits::default() };
    let world = World::open(1, Options { limits, ..with_tokens() }).await;
    let port = world.server().address;
    for token in [None, Some("wrong")] {
        assert_eq!(greet(port, token).await.1["code"], "unauthorized");
    }
    assert_eq!(greet(port, Some(&"x".repeat(17 << 10))).await.1["code"], "bad_message");
    let mut reader = greet(port, Some(READ)).await.0;
    let mut writer = greet(port, Some(PERFORM)).await.0;
    assert_eq!(reader.perform((1, 1), "append", json!(["no"])).await["code"], "forbidden");
    assert_eq!(writer.perform((1, 1), "append", json!(["yes"])).await["index"], 1);
    assert_eq!(greet(port, Some(READ)).await.1["code"], "busy");
    world.server().ask("GET", "/socket", &[("origin", "http://localhost:1")], "").await.error(403, "origin_refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_header_lowers_the_role_of_a_socket() {
    let world = World::open(1, with_tokens()).await;
    let mut page = Page::with_header(world.server().address, Some(("conflux-role", "read"))).await;
    page.send(json!({"type": "hello", "page": "1", "token": PERFORM})).await;
    assert_eq!(page.next().await["type"], "welcome");
    assert_eq!(page.perform((1, 1), "append", json!(["no"])).await["code"], "forbidden");
}

#[tokio::test(flavor = "multi_thread")]
async fn embedded_routers_have_no_socket() {
    let world = World::open(1, Options { access: Access::Application, ..open_options() }).await;
    assert_eq!(greet(world.server().address, None).await.1["code"], "unsupported");
}
