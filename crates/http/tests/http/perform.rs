//! Tests of performing calls and looking up their outcomes over HTTP.

use conflux::Index;
use conflux_testkit::PATIENCE;
use serde_json::{Value, json};

use crate::scripted::Scripted;
use crate::world::{Method, Server, World, open_options, request};

#[tokio::test]
async fn a_perform_returns_its_index_and_action() {
    let world = World::one().await;
    let done = world.server().perform(json!({"method": "append", "args": ["foo"]})).await.json(200);
    assert_eq!(done, json!({"index": 1, "action": {"appended": "foo"}}));
    let done = world.server().perform(json!({"method": "pair", "args": [{"left": 1, "right": 2}]})).await.json(200);
    assert_eq!(done, json!({"index": 2, "action": {"appended": "1:2"}}));
    assert_eq!(*world.nodes[0].state(), ["foo", "1:2"]);
    world.server().perform(json!({"method": "clear"})).await.json(200);
    let nothing = world.server().perform(json!({"method": "clear", "args": []})).await.json(200);
    assert_eq!(nothing, json!({"index": 3, "action": null}));
    world.close().await;
}

#[tokio::test]
async fn outcomes_are_found_by_any_id() {
    let world = World::one().await;
    let started = world.nodes[0].perform(Method::Append("foo".into())).start();
    let id = started.request_id().expect("it has its place").to_string();
    started.await.expect("it serves");
    let expected = json!({"index": 1, "action": {"appended": "foo"}});
    // Its slashes may be written as they are, or escaped.
    assert_eq!(world.server().get(&format!("/outcome/{id}")).await.json(200), expected);
    assert_eq!(world.server().get(&format!("/outcome/{}", id.replace('/', "%2F"))).await.json(200), expected);

    let undecided = world.server().get("/outcome/never%20used").await.error(404, "undecided");
    assert_eq!(undecided["request_id"], "never used");
    // Of a session that never was, it cannot be told from one that is yet to be opened.
    world.server().get("/outcome/a/1/1/1").await.error(404, "undecided");
    world.nodes[0].perform(Method::Append("bar".into())).await.expect("it serves");
    world.server().get(&format!("/outcome/{id}")).await.error(410, "forgotten");
    world.server().get(&format!("/outcome/{}", "x".repeat(400))).await.error(422, "bad_request_id");
    world.server().get("/outcome/%ff").await.error(422, "bad_request_id");
    world.server().get("/outcome/").await.error(404, "no_such_path");
    world.close().await;
}

#[tokio::test]
async fn a_proposed_perform_is_answered_with_a_prediction() {
    let world = World::one().await;
    let rejected = json!({"kind": "rejected", "message": "too long", "rejection": {"message": "too long"}});
    let failed = json!({"kind": "failed", "message": "the method panicked: it was asked to"});
    for (method, args, prediction) in [
        ("clear", json!([]), json!({"kind": "nothing"})),
        ("append", json!(["x".repeat(81)]), rejected),
        ("crash", json!([]), failed),
        ("append", json!(["foo"]), json!({"kind": "action", "action": {"appended": "foo"}})),
    ] {
        let id = &prediction["kind"];
        let call = json!({"method": method, "args": args, "proposed": true, "request_id": id});
        let mut proposed = world.server().perform(call).await.json(202);
        let at = proposed["prediction"].as_object_mut().expect("it is an object").shift_remove("at");
        assert_eq!(at.is_some_and(|at| at.to_string().contains("world.rs:")), method == "crash");
        assert_eq!(proposed, json!({"code": "proposed", "request_id": id, "prediction": prediction}));
    }
    // The same id without it waits for the outcome.
    let call = json!({"method": "append", "args": ["foo"], "request_id": "action"});
    assert_eq!(world.server().perform(call).await.json(200)["index"], 1);

    // Every call has an id.
    let call = json!({"method": "append", "args": ["bar"], "proposed": true});
    let proposed = world.server().perform(call).await.json(202);
    world.nodes[0].subscribe_from(Index(1)).next().await.expect("the node is open");
    let id = proposed["request_id"].as_str().expect("it is a text");
    assert_eq!(world.server().get(&format!("/outcome/{id}")).await.json(200)["index"], 2);
    world.close().await;
}

#[tokio::test]
async fn an_invalid_perform_is_refused_with_a_reason() {
    let world = World::one().await;
    let ask = async |body: Value| world.server().perform(body).await;
    let unknown = ask(json!({"method": "apend", "args": ["foo"]})).await.error(422, "unknown_method");
    assert_eq!(unknown["near"], json!(["append"]));
    assert_eq!(unknown["methods"], json!(["append", "clear", "crash", "pair"]));
    let wrong = ask(json!({"method": "append", "args": [1]})).await.error(422, "bad_arguments");
    assert_eq!(wrong["message"], "append: invalid type: integer `1`, expected a string");
    ask(json!({"method": "append", "args": []})).await.error(422, "bad_arguments");

    for (body, expected) in [
        (json!({"args": []}), "missing field `method`"),
        (json!({"method": 1}), "expected a string"),
        (json!({"method": "append", "args": "foo"}), "expected a sequence"),
        (json!({"method": "append", "arguments": ["foo"]}), "unknown field `arguments`"),
        (json!({"method": "append", "timeout_ms": -1}), "expected u64"),
        (json!({"method": "append", "timeout_ms": 1.5}), "expected u64"),
        (json!({"method": "append", "proposed": "yes"}), "expected a boolean"),
        (json!({"method": "append", "request_id": 17}), "expected a string"),
        (json!("append"), "expected an object"),
    ] {
        let error = ask(body.clone()).await.error(422, "bad_body");
        assert!(error["message"].as_str().is_some_and(|message| message.contains(expected)), "{body}: {error}");
    }
    for timeout_ms in [0_u64, 3_600_001, u64::MAX] {
        ask(json!({"method": "clear", "timeout_ms": timeout_ms})).await.error(422, "bad_timeout");
    }
    for request_id in ["", "a/fe/1/1", &"x".repeat(257)] {
        ask(json!({"method": "clear", "request_id": request_id})).await.error(422, "bad_request_id");
    }
    let deep = |open: &str| format!("{{\"method\":\"append\",\"args\":[{}", open.repeat(100_000));
    let arrays = deep("[");
    let objects = deep("{\"a\":");
    for body in
        ["", "{", "{\"method\":\"clear\"} {}", "\u{0}", "{\"method\":\"append\",\"args\":[1e999]}", &arrays, &objects]
    {
        world.server().post("/perform", body).await.error(422, "bad_json");
    }
    let twice = "{\"method\":\"clear\",\"method\":\"crash\"}";
    world.server().post("/perform", twice).await.error(422, "bad_body");
    assert_eq!(world.nodes[0].state().index().0, 0);
    world.close().await;
}

#[tokio::test]
async fn a_body_needs_the_json_content_type() {
    let world = World::one().await;
    let ask = async |headers: &[(&str, &str)]| {
        world.server().ask("POST", "/perform", headers, "{\"method\":\"clear\"}").await
    };
    for kind in ["text/plain", "application/x-www-form-urlencoded", "multipart/form-data", "application/jsonp", ""] {
        ask(&[("content-type", kind)]).await.error(415, "not_json");
    }
    ask(&[]).await.error(415, "not_json");
    ask(&[("content-type", "Application/JSON; charset=utf-8")]).await.json(200);
    world.close().await;
}

#[tokio::test]
async fn a_perform_completes_after_its_caller_disconnects() {
    let world = World::one().await;
    let mut events = world.nodes[0].subscribe();
    let body = json!({"method": "append", "args": ["foo"]}).to_string();
    let headers = [("content-type", "application/json")];
    let text = request(world.server().address, "POST", "/perform", &headers, &body);
    drop(world.server().send(text.as_bytes()).await);
    let event = tokio::time::timeout(PATIENCE, events.next()).await.expect("it takes effect");
    assert!(event.is_some());
    world.close().await;
}

#[tokio::test]
async fn a_late_follower_catches_up_for_a_new_method() {
    let late = Scripted { is_late: true.into(), ..Scripted::default() };
    let server = Server::start(late, open_options()).await;
    server.perform(json!({"method": "committed"})).await.json(200);
}
