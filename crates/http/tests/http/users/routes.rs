//! An application's own routes on the users' port.

use std::net::SocketAddr;

use axum::body::Body;
use axum::routing::get;
use axum::{Extension, Router};
use conflux_http::users::{UserOptions, Visit, WebKey};
use conflux_testkit::within_async;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::limited;
use super::support::{Cluster, SECRET};

async fn open(options: UserOptions) -> Cluster {
    async fn me(Extension(Visit { caller, address, .. }): Extension<Visit>) -> String {
        format!("{} at {address}", caller.as_ref().map_or("a stranger", |caller| caller.id()))
    }
    let events = async || Body::from_stream(futures_util::stream::pending::<Result<String, std::io::Error>>());
    Cluster::open(1, options.routes(Router::new().route("/api/me", get(me)).route("/api/events", get(events)))).await
}

async fn ask(port: SocketAddr, header: &str) -> String {
    let mut stream = TcpStream::connect(port).await.unwrap();
    let mut response = String::new();
    let request = format!("GET /api/me HTTP/1.1\r\nhost: x\r\n{header}\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_verified_token_sets_the_caller_of_a_route() {
    let cluster = open(UserOptions::default()).await;
    for (header, caller) in [
        ("authorization: Bearer anna user 3600000", "anna"),
        ("authorization: Bearer forged", "a stranger"),
        ("authorization: Guest 0123456789abcdef0123456789abcdef", "a stranger"),
        ("x-forwarded-for: 192.0.2.1", "a stranger"),
    ] {
        let response = ask(cluster.ports[0], header).await;
        assert!(response.ends_with(&format!("{caller} at 127.0.0.1")), "{header}: {response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_route_has_the_rate_limit_of_its_address() {
    let cluster = open(limited(|limits| limits.address_rate = 1)).await;
    for _ in 0..1000 {
        if ask(cluster.ports[0], "accept: */*").await.starts_with("HTTP/1.1 429") {
            return;
        }
    }
    panic!("no request was refused");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_open_response_counts_like_a_socket_of_its_address() {
    let cluster = open(limited(|limits| limits.address_sockets_max = 2)).await;
    let mut streams = Vec::new();
    for _ in 0..2 {
        let mut stream = TcpStream::connect(cluster.ports[0]).await.unwrap();
        stream.write_all(b"GET /api/events HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
        let mut status = [0; 12];
        stream.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        streams.push(stream);
    }
    assert!(ask(cluster.ports[0], "accept: */*").await.starts_with("HTTP/1.1 429"));
    drop(streams);
    within_async(async || {
        let response = ask(cluster.ports[0], "accept: */*").await;
        if response.starts_with("HTTP/1.1 200") { Ok(()) } else { Err(response) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_server_asks_as_its_user_and_learns_no_secret() {
    let key = "k".repeat(32);
    let cluster =
        Cluster::open(1, limited(|limits| limits.user_rate = 10_000).web_key(WebKey::new(&key).unwrap())).await;
    let post = async |verb: &str, body: &str| {
        let mut stream = TcpStream::connect(cluster.ports[0]).await.unwrap();
        let request = format!(
            "POST /conflux/{verb} HTTP/1.1\r\nhost: x\r\nauthorization: Bearer anna user 3600000\r\nconflux-web-key: {key}\r\n\
             content-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(!response.contains(SECRET), "{response}");
        response.split_once("\r\n\r\n").unwrap().1.to_owned()
    };
    assert_eq!(post("perform", r#"{"method":"note","args":["hi"],"address":"192.0.2.1"}"#).await, "{}");
    assert_eq!(post("query", r#"{"view":"mine"}"#).await, r#"{"value":["hi"]}"#);
    let rejected = r#"{"error":{"code":"rejected","message":"empty","data":0}}"#;
    assert_eq!(post("perform", r#"{"method":"note","args":[""]}"#).await, rejected);
    for (verb, body) in [("perform", r#"{"method":"crash"}"#), ("query", r#"{"view":"broken"}"#)] {
        let answer: serde_json::Value = serde_json::from_str(&post(verb, body).await).unwrap();
        let id = answer["error"]["id"].as_str().expect("a failure has an id");
        assert_eq!(answer, serde_json::json!({"error": {"code": "failed", "id": id}}));
    }
    let internal = post("perform", r#"{"method":"note_for_hunter2","args":["ben","hi"]}"#).await;
    assert_eq!(internal, post("perform", r#"{"method":"missing"}"#).await);
}
