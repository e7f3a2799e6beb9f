//! The users' port, through real sockets.

#[cfg(feature = "jwt")]
mod jwt;
mod operators;
mod outbox;
mod rooms;
mod routes;
mod signals;
pub(crate) mod support;
mod view_failures;
mod www;

use std::time::{Duration, Instant};

use conflux::{Caller, NewEdition, PerformError};
use conflux_http::users::{UserLimits, UserOptions};
use conflux_testkit::within_async;
use futures_util::{SinkExt, StreamExt};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};

use self::support::{Cluster, Method, Notes, Page, SECRET, SLOW, edition};
use crate::world::{Server, open_options};

fn limited(change: impl FnOnce(&mut UserLimits)) -> UserOptions {
    let mut limits = UserLimits::default();
    change(&mut limits);
    UserOptions::default().limits(limits)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_receives_no_secret_action_failure_or_index() {
    let cluster = Cluster::open(3, limited(|limits| limits.user_rate = 10_000)).await;
    let mut anna = Page::of(cluster.ports[1], "anna").await;
    assert_eq!(anna.view(1, "mine", json!([])).await, json!({"id": 1, "value": []}));
    for (id, name) in [(2, "broken"), (4, "padded")] {
        let item = anna.view(id, name, json!([])).await;
        let failure_id = item["error"]["id"].as_str().expect("the failure has an id");
        assert_eq!(item, json!({"id": id, "error": {"code": "failed", "id": failure_id}}));
    }
    assert_eq!(anna.view(3, "nothing", json!([])).await["error"], json!({"code": "failed", "reason": "unknown_view"}));
    // Another user's action changes none of her views, so she gets nothing.
    cluster.nodes[0].perform(Method::NoteForHunter2("bob".into(), SECRET.into())).await.unwrap();
    anna.call((1, 1), "note", json!(["one"])).await;
    let update = anna.next().await;
    assert_eq!(update["views"], json!([{"id": 1, "value": ["one"]}]));
    assert_eq!(update["last"], 1, "the view names the call that it includes");
    if update["answers"].is_null() {
        assert_eq!(anna.next().await["answers"], json!([{"number": 1, "outcome": "done"}]));
    }
    let rejected = json!({"number": 2, "outcome": "rejected", "message": "empty", "data": 0});
    assert_eq!(anna.perform((2, 2), "note", json!([""])).await, rejected);
    let crashed = anna.perform((3, 3), "crash", json!([])).await;
    assert_eq!(crashed, json!({"number": 3, "outcome": "failed", "id": crashed["id"].as_str().expect("it has an id")}));
    let failing = [
        ("note_for_hunter2", json!([])),
        ("note_for_hunter2", json!(["a", "b"])),
        ("note_for_hunter", json!([])),
        ("note", json!([7])),
    ];
    for (number, (method, args)) in (4..).zip(failing) {
        assert_eq!(
            anna.perform((number, number), method, args).await,
            json!({"number": number, "outcome": "failed", "reason": "unknown_method"})
        );
    }
    assert_eq!(anna.view(5, "edition", json!([])).await["value"], 1);
    cluster.nodes[0].upgrade(NewEdition::new(edition(2)).note(SECRET, SECRET)).await.unwrap();
    assert_eq!(anna.next().await["views"], json!([{"id": 5, "value": 2}]));
    anna.send(json!({"type": "token", "token": "forged"})).await;
    assert_eq!(anna.error().await, "unauthorized");
    let all = anna.received.concat();
    assert!([SECRET, "index", "bob", "bank"].iter().all(|word| !all.contains(word)), "{all}");

    for path in [
        "/state",
        "/status",
        "/subscribe",
        "/methods",
        "/metrics",
        "/backup",
        "/openapi.json",
        "/client.js",
        "/",
        "/devtools/",
        "/inspect/log",
        "/inspect/access",
    ] {
        let mut stream = TcpStream::connect(cluster.ports[1]).await.unwrap();
        let mut response = String::new();
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n").as_bytes())
            .await
            .unwrap();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 404"), "{path}: {response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_can_send_the_private_names_of_serde_json() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    let names = ["$serde_json::private::RawValue", "$serde_json::private::Number"];
    for (number, name) in (1..).zip(names) {
        assert_eq!(anna.perform((number, number), "note", json!([name])).await["outcome"], "done");
    }
    // The object is not the string that it contains.
    assert_eq!(anna.perform((3, 3), "note", json!([{ names[0]: "\"text\"" }])).await["outcome"], "failed");
    assert_eq!(cluster.notes("anna").await, names);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leader_refuses_an_internal_method_from_any_node() {
    let cluster = Cluster::open(3, UserOptions::default()).await;
    let anna = Caller::new("anna").unwrap();
    for node in &cluster.nodes {
        let internal = node.perform(Method::NoteForHunter2("anna".into(), "forged".into())).caller(anna.clone()).await;
        assert!(matches!(&internal, Err(PerformError::Failed { failure, .. }) if failure.message.contains("internal")));
        // These share a batch, in which only the second call has a caller.
        let operator = node.perform(Method::Note("no".into())).start();
        let user = node.perform(Method::Note(node.id().to_string())).caller(anna.clone()).start();
        assert!(matches!(operator.await, Err(PerformError::Rejected { .. })));
        user.await.unwrap();
    }
    assert_eq!(cluster.nodes[2].view("mine", &anna, &[]), Ok(json!(["a", "b", "c"])));
}

#[tokio::test(flavor = "multi_thread")]
async fn calls_of_a_moving_page_take_effect_once_and_in_order() {
    let cluster = Cluster::open(3, UserOptions::default()).await;
    let mut old = Page::of(cluster.ports[0], "anna").await;
    let mut new = Page::of(cluster.ports[1], "anna").await;
    let outcome = async |page: &mut Page, numbers: (u64, u64)| {
        page.perform(numbers, "note", json!([numbers.0.to_string()])).await["outcome"].clone()
    };
    assert_eq!(outcome(&mut new, (2, 1)).await, "retry", "call 1 is still on its way");
    assert_eq!(outcome(&mut new, (1, 1)).await, "done");
    assert_eq!(outcome(&mut new, (2, 1)).await, "done");
    assert_eq!(outcome(&mut old, (1, 1)).await, "done", "the late copy is answered from the table");
    // The page gives up on call 3, whose copy arrives after call 4.
    assert_eq!(outcome(&mut new, (4, 4)).await, "done");
    assert_eq!(outcome(&mut old, (3, 1)).await, "unknown");
    assert_eq!(cluster.notes("anna").await, ["1", "2", "4"]);

    for number in 5..=40 {
        assert_eq!(outcome(&mut new, (number, number)).await, "done");
    }
    assert_eq!(outcome(&mut old, (25, 25)).await, "done", "the last 16 calls are remembered");
    assert_eq!(outcome(&mut old, (24, 24)).await, "unknown");
    assert_eq!(cluster.notes("anna").await.len(), 39);
    // The same page id and numbers mean nothing for another user.
    assert_eq!(outcome(&mut Page::of(cluster.ports[2], "bob").await, (1, 1)).await, "done");
    assert_eq!(cluster.notes("bob").await, ["1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejecting_view_is_cleared_and_comes_back_whole() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    anna.view(1, "mine", json!([])).await;
    let note =
        async |text: &str| cluster.nodes[0].perform(Method::NoteForHunter2("anna".into(), text.into())).await.unwrap();
    note("banned").await;
    assert_eq!(anna.next().await["views"], json!([{"id": 1, "error": {"code": "rejected", "message": "banned"}}]));
    note("free").await;
    assert_eq!(anna.next().await["views"], json!([{"id": 1, "value": ["banned", "free"]}]));
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_renew_claims_expire_and_never_change_the_user() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    let mut bob = Page::of(cluster.ports[0], "bob").await;
    assert_eq!(anna.view(1, "role", json!([])).await["value"], "user");
    assert_eq!(bob.view(1, "role", json!([])).await["value"], "user");
    anna.send(json!({"type": "token", "token": "anna admin 3600000"})).await;
    let welcome = anna.next().await;
    assert_eq!(welcome["type"], "welcome");
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    assert!(welcome["now"].as_u64().unwrap().abs_diff(now) < 3_600_000, "{welcome}");
    assert!(anna.next().await["views"].to_string().contains("admin"));
    anna.send(json!({"type": "token", "token": "anna admin 2000"})).await;
    assert_eq!(anna.error().await, "expired");
    bob.send(json!({"type": "token", "token": "anna admin 3600000"})).await;
    assert_eq!(bob.next().await["code"], "other_user");
}

#[tokio::test(flavor = "multi_thread")]
async fn guests_are_admitted_only_on_request() {
    for guests in [false, true] {
        let cluster = Cluster::open(1, UserOptions::default().guests(guests)).await;
        let mut page = Page::connect(cluster.ports[0]).await;
        page.send(json!({"type": "hello", "page": "1", "guest": "a".repeat(32)})).await;
        let first = page.next().await;
        match guests {
            true => {
                assert_eq!(first["caller"], "guest:3ba3f5f43b92602683c19aee62a20342b084dd5971ddd33808d81a328879a547")
            }
            false => assert_eq!(first["code"], "unauthorized"),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_messages_and_foreign_origins_are_refused() {
    let cluster = Cluster::open(1, limited(|limits| limits.views_max = 1)).await;
    let mut bystander = Page::of(cluster.ports[0], "bob").await;
    let call =
        |number, oldest| json!({"type": "call", "number": number, "oldest": oldest, "since": "0-0", "method": "note"});
    let texts = [
        "{".into(),
        "[".repeat(10_000),
        "x".repeat(70_000),
        json!({"type": "state"}).to_string(),
        json!({"type": "hello", "page": "2", "token": "anna user 1"}).to_string(),
        json!({"type": "view", "id": 2, "name": "mine"}).to_string(),
        json!({"type": "views", "close": [1], "open": [{"id": 2, "name": "mine"}, {"id": 3, "name": "mine"}]})
            .to_string(),
        call(17, 1).to_string(),
        call(0, 0).to_string(),
        call(u64::MAX, u64::MAX).to_string(),
    ];
    for (nth, message) in texts.into_iter().map(Message::text).chain([Message::binary(vec![0])]).enumerate() {
        let mut page = Page::of(cluster.ports[0], &format!("user{nth}")).await;
        page.view(1, "mine", json!([])).await;
        // The node may close the socket before all of an oversized message is sent.
        let _ = page.socket.send(message).await;
        assert_eq!(page.error().await, "bad_message", "message {nth}");
    }
    let mut request = format!("ws://{}/socket", cluster.ports[0]).into_client_request().unwrap();
    request.headers_mut().insert("origin", "https://evil.example".parse().unwrap());
    let foreign = tokio_tungstenite::client_async(request, TcpStream::connect(cluster.ports[0]).await.unwrap()).await;
    assert!(matches!(foreign, Err(Error::Http(response)) if response.status() == 403));
    assert_eq!(bystander.perform((1, 1), "note", json!(["still served"])).await["outcome"], "done");
}

#[tokio::test(flavor = "multi_thread")]
async fn sockets_are_limited_by_user_and_by_address() {
    let cluster =
        Cluster::open(1, limited(|limits| (limits.user_sockets_max, limits.address_sockets_max) = (1, 2))).await;
    let _anna = Page::of(cluster.ports[0], "anna").await;
    let mut second = Page::connect(cluster.ports[0]).await;
    second.send(json!({"type": "hello", "page": "2", "token": "anna user 3600000"})).await;
    assert_eq!(second.next().await["message"], "this user has too many sockets");

    let cluster = Cluster::open(1, limited(|limits| limits.address_sockets_max = 1)).await;
    let _bob = Page::of(cluster.ports[0], "bob").await;
    assert_eq!(Page::connect(cluster.ports[0]).await.next().await["message"], "this address has too many sockets");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_call_pauses_its_user_for_a_hundred_messages() {
    let cluster = Cluster::open(1, limited(|limits| limits.user_rate = 25)).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    let begun = Instant::now();
    assert_eq!(anna.perform((1, 1), "crash", json!([])).await["outcome"], "failed");
    // A new socket does not clear the debt.
    let mut again = Page::of(cluster.ports[0], "anna").await;
    assert_eq!(again.perform((2, 2), "note", json!(["late"])).await["outcome"], "done");
    assert!(begun.elapsed() >= Duration::from_secs(2), "4 s of debt, less the burst");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_looping_method_pauses_only_its_callers_address() {
    let options = limited(|limits| limits.address_rate = 1).trusted_proxy([127, 0, 0, 1].into());
    let cluster = Cluster::of(|| Notes(SLOW), 1, options).await;
    let connect = async |address: &str| Page::forwarded(cluster.ports[0], Some(address)).await;
    let mut mallory = connect("192.0.2.1").await.sign_in("mallory").await;
    assert_eq!(mallory.perform((1, 1), "loop", json!([])).await["outcome"], "failed");
    mallory.call((2, 2), "note", json!(["paused"])).await;
    assert_eq!(connect("192.0.2.1").await.next().await["code"], "busy", "a new identity does not help");
    let mut bob = connect("192.0.2.2").await.sign_in("bob").await;
    assert_eq!(bob.perform((1, 1), "note", json!(["served"])).await["outcome"], "done");
    assert!(cluster.notes("mallory").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_that_fails_after_its_socket_closed_is_still_counted() {
    let cluster = Cluster::open(3, UserOptions::default()).await;
    let operators = Server::start(cluster.nodes[0].clone(), open_options()).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    anna.call((1, 1), "crash", json!([])).await;
    anna.socket.close(None).await.unwrap();
    within_async(async || {
        let metrics = operators.get("/metrics").await.body;
        if metrics.contains("user_call") { Ok(()) } else { Err(metrics) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn views_beyond_a_pages_limits_fail_alone() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut anna = Page::of(cluster.ports[0], "anna").await;
    for id in 1..=5 {
        assert_eq!(anna.view(id, "padded", json!([1_000_000])).await["error"].is_null(), id < 5, "view {id}");
    }
    assert_eq!(anna.perform((1, 1), "note", json!([""])).await["outcome"], "rejected");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_reader_skips_states_and_delays_no_one() {
    let cluster = Cluster::open(1, limited(|limits| limits.user_rate = 10_000)).await;
    let mut slow = Page::of(cluster.ports[0], "anna").await;
    let mut bob = Page::of(cluster.ports[0], "bob").await;
    slow.view(1, "padded", json!([400_000])).await;
    bob.view(1, "mine", json!([])).await;
    for number in 1..=60 {
        assert_eq!(bob.perform((number, number), "note", json!(["x"])).await["outcome"], "done");
    }
    let mut updates = 1;
    while !slow.next().await["views"].to_string().contains("616161") {
        updates += 1;
    }
    assert!(updates < 60, "it got {updates} updates");
}

#[tokio::test(flavor = "multi_thread")]
async fn control_frames_are_answered_and_a_close_has_a_code() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut page = Page::connect(cluster.ports[0]).await;
    page.socket.send(Message::Ping("x".into())).await.unwrap();
    assert_eq!(page.socket.next().await.unwrap().unwrap(), Message::Pong("x".into()));
    let mut page = page.sign_in("anna").await;
    page.socket.send(Message::Close(None)).await.unwrap();
    while !page.socket.next().await.unwrap().unwrap().is_close() {}

    let mut page = Page::of(cluster.ports[0], "anna").await;
    page.send(json!({})).await;
    assert_eq!(page.error().await, "bad_message");
    let close = page.socket.next().await;
    assert!(matches!(&close, Some(Ok(Message::Close(Some(frame)))) if u16::from(frame.code) == 1008), "{close:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_page_still_confirms_and_gets_updates() {
    let cluster = Cluster::open(1, limited(|limits| limits.user_rate = 1)).await;
    let mut anna = Page::connect(cluster.ports[0]).await;
    anna.send(json!({"type": "hello", "page": "1", "token": "anna user 3600000", "features": ["flow"]})).await;
    assert_eq!(anna.next().await["type"], "welcome");
    anna.view(1, "padded", json!([1])).await;
    assert_eq!(anna.perform((1, 1), "crash", json!([])).await["outcome"], "failed");
    for number in 2..5 {
        anna.call((number, 2), "note", json!(["paused"])).await;
    }
    for count in 2..60 {
        cluster.nodes[0].perform(Method::NoteForHunter2("bob".into(), "x".into())).await.unwrap();
        assert_eq!(anna.next().await["views"][0]["value"], count.to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_learns_of_an_upgrade_before_its_new_values() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut anna = Page::connect(cluster.ports[0]).await;
    anna.send(json!({"type": "hello", "page": "1", "token": "anna user 3600000", "features": ["flow"]})).await;
    let first = anna.next().await["release"].to_string();
    anna.view(1, "edition", json!([])).await;
    cluster.nodes[0].upgrade(NewEdition::new(edition(2))).await.unwrap();
    assert_eq!(anna.next().await["views"][0]["value"], 2);
    assert!(anna.received.iter().any(|text| text.contains("release") && !text.contains(&first)), "{:?}", anna.received);
}

mod slow {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_node_without_a_leader_closes_its_sockets() {
        let cluster = Cluster::open(3, UserOptions::default()).await;
        let mut cut_off = Page::of(cluster.ports[0], "anna").await;
        let mut closed = Page::of(cluster.ports[1], "anna").await;
        cluster.nodes[1].close().await;
        cluster.nodes[2].close().await;
        assert_eq!(closed.error().await, "unavailable");
        assert_eq!(cut_off.error().await, "unavailable");
        let mut new = Page::connect(cluster.ports[0]).await;
        new.send(json!({"type": "hello", "page": "1", "token": "anna user 3600000"})).await;
        assert_eq!(new.next().await["code"], "unavailable");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_declared_names_are_counted() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut page = Page::of(cluster.ports[0], "anna").await;
    for (number, method) in (1..).zip(["invented", "note_for_hunter2"]) {
        page.perform((number, number), method, json!(["anna", "text"])).await;
    }
    for (id, view) in (1..).zip(["edition", "broken", "invented"]) {
        page.view(id, view, json!([])).await;
    }
    let functions = cluster.nodes[0].metrics().functions;
    let counts = Vec::from_iter(functions.iter().map(|it| (&*it.function, it.runs.done > 0, it.runs.failed > 0)));
    assert_eq!(counts, [("broken", false, true), ("edition", true, false)]);
}
