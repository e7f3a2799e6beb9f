//! The calls of an outbox, as a second series on the socket.

use std::net::SocketAddr;

use conflux_http::users::UserOptions;
use serde_json::{Value, json};

use super::support::{Cluster, Page};

/// Signs a user in with an outbox, and returns the page with its `welcome`.
async fn tab(port: SocketAddr, user: &str) -> (Page, Value) {
    let mut page = Page::connect(port).await;
    let token = format!("{user} user 3600000");
    page.send(json!({"type": "hello", "page": "1", "outboxId": "1", "token": token})).await;
    let welcome = page.next().await;
    (page, welcome)
}

fn note(number: u64, text: &str, welcome: &Value) -> Value {
    let since = &welcome["time"];
    json!({"type": "call", "outbox": true, "number": number, "oldest": 1, "since": since, "method": "note", "args": [text]})
}

async fn answer(page: &mut Page, call: Value) -> Value {
    page.send(call).await;
    loop {
        if let Some(answers) = page.next().await.get("answers") {
            return answers[0].clone();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tabs_on_two_nodes_share_one_outbox() {
    let cluster = Cluster::open(3, UserOptions::default()).await;
    let (mut one, welcome) = tab(cluster.ports[0], "anna").await;
    let (mut two, _) = tab(cluster.ports[1], "anna").await;
    assert_eq!(welcome["outbox"], 0);
    two.view(1, "mine", json!([])).await;

    let done = json!({"outbox": true, "number": 1, "outcome": "done"});
    assert_eq!(answer(&mut one, note(1, "first", &welcome)).await, done);
    let update = json!({"type": "update", "views": [{"id": 1, "value": ["first"]}], "outbox": 1});
    assert_eq!(two.next().await, update, "a tab that has sent nothing learns which calls its views include");
    assert_eq!(answer(&mut two, note(1, "first", &welcome)).await, done);
    assert_eq!(answer(&mut two, note(1, "other", &welcome)).await["outcome"], "unknown");

    // The page's own calls, and the outbox of another user, have their own numbers.
    one.call((1, 1), "note", json!(["own"])).await;
    assert_eq!(one.next().await["answers"], json!([{"number": 1, "outcome": "done"}]));
    assert_eq!(tab(cluster.ports[2], "bob").await.1["outbox"], 0);
    assert_eq!(tab(cluster.ports[2], "anna").await.1["outbox"], 1);
    assert_eq!(cluster.notes("anna").await, ["first", "own"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_call_of_an_unnamed_outbox_ends_the_socket() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let mut page = Page::of(cluster.ports[0], "anna").await;
    page.send(note(1, "first", &json!({"time": "0-0"}))).await;
    assert_eq!(page.next().await["code"], "bad_message");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_cannot_call_in_the_series_of_imports() {
    let cluster = Cluster::open(1, UserOptions::default()).await;
    let (mut page, welcome) = tab(cluster.ports[0], "anna").await;
    assert!(welcome["limits"]["importCalls"].is_null(), "{welcome}");
    let mut call = note(1, "first", &welcome);
    call["outbox"] = false.into();
    call["import"] = true.into();
    page.send(call).await;
    assert_eq!(page.next().await["code"], "bad_message");
}
