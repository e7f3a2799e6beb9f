//! Tests of malformed, oversized and slow requests, and of the server's limits.

use std::time::Duration;

use conflux_http::{Limits, Options};
use conflux_testkit::{PATIENCE, within_async};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

use crate::scripted::Scripted;
use crate::world::{Response, Server, World, open_options, request, tight};

/// The time in which a server with tight limits must close a connection.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(20);

async fn tight_world() -> World {
    World::open(1, Options { limits: tight(), ..open_options() }).await
}

/// One that waits for the end of a body.
async fn patient_world() -> World {
    let limits = Limits { body_time: PATIENCE, ..tight() };
    World::open(1, Options { limits, ..open_options() }).await
}

/// Sends bytes, and reads until the server ends the connection.
async fn send(world: &World, bytes: &[u8]) -> Vec<u8> {
    let mut connection = TcpStream::connect(world.server().address).await.expect("the server listens");
    // The server may have hung up before everything is sent.
    let _ = connection.write_all(bytes).await;
    let mut answer = Vec::new();
    let ended = timeout(CLOSE_TIME_MAX, connection.read_to_end(&mut answer)).await;
    drop(ended.expect("the server ends the connection"));
    answer
}

fn status_of(answer: &[u8]) -> Option<u16> {
    let text = String::from_utf8_lossy(answer);
    text.lines().next()?.split(' ').nth(1)?.parse().ok()
}

/// A request on a connection that may be used again.
fn kept_alive(server: &Server, path: &str) -> String {
    request(server.address, "GET", path, &[], "").replace("connection: close\r\n", "")
}

#[tokio::test]
async fn an_oversized_body_is_refused_before_it_arrives() {
    let world = tight_world().await;
    let address = world.server().address;
    let head = format!("POST /perform HTTP/1.1\r\nhost: {address}\r\ncontent-type: application/json\r\n");
    let chunks = format!("400\r\n{}\r\n", "x".repeat(1024)).repeat(4);
    // And so is one that does not say how long it is.
    for rest in ["content-length: 99999999999\r\n\r\n", &format!("transfer-encoding: chunked\r\n\r\n{chunks}")] {
        let answer = send(&world, format!("{head}{rest}").as_bytes()).await;
        assert_eq!(status_of(&answer), Some(413), "{}", String::from_utf8_lossy(&answer));
    }
    // What is just allowed is taken.
    let padding = " ".repeat(1_000 - "{\"method\":\"clear\"}".len());
    world.server().post("/perform", &format!("{{\"method\":\"clear\"{padding}}}")).await.json(200);
    let error = world.server().post("/perform", &format!("{{\"method\":\"clear\"{padding} }}")).await;
    assert_eq!(error.error(413, "too_large")["bytes_max"], 1_000);
    world.close().await;
}

#[tokio::test]
async fn invalid_http_closes_the_connection() {
    let world = tight_world().await;
    let long_header = format!("GET /state HTTP/1.1\r\nx: {}\r\n\r\n", "x".repeat(100_000));
    let many_headers = format!("GET /state HTTP/1.1\r\n{}\r\n", "a: b\r\n".repeat(1_000));
    let hostile: [&[u8]; 9] = [
        b"\0\0\0\0",
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
        b"GET\r\n\r\n",
        b"GET /state HTTP/9.9\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        b"GET /state HTTP/1.1\r\nhost: localhost\r\ncontent-length: -1\r\n\r\n",
        b"GET /state HTTP/1.1\r\nhost: localhost\r\ncontent-length: 1\r\ncontent-length: 2\r\n\r\n",
        long_header.as_bytes(),
        many_headers.as_bytes(),
    ];
    for bytes in hostile {
        let answer = send(&world, bytes).await;
        let shown = String::from_utf8_lossy(&answer);
        assert!(answer.is_empty() || matches!(status_of(&answer), Some(400..=499)), "{shown}");
    }
    for path in ["//", "/../state", "/state/", "/%00", "/state%2e", "/perform?x", "/outcome/%"] {
        let status = world.server().get(path).await.status;
        assert!((400..500).contains(&status), "{path}: {status}");
    }
    world.server().get("/state").await.json(200);
    world.close().await;
}

#[tokio::test]
async fn a_slow_sending_client_is_disconnected() {
    let world = tight_world().await;
    let begun = Instant::now();
    // Nothing, and half a head.
    for bytes in [&b""[..], b"GET /state HTTP/1.1\r\nhost: loc"] {
        let answer = send(&world, bytes).await;
        assert!(answer.is_empty() || status_of(&answer) == Some(408), "{}", String::from_utf8_lossy(&answer));
    }
    // Half a body.
    let mut connection = world.server().post_in_part("/perform", "{\"method\":\"clear\"}").await;
    Response::read(&mut connection).await.error(408, "too_slow");
    // A connection that was used once and then is not.
    let answer = send(&world, kept_alive(world.server(), "/state").as_bytes()).await;
    assert_eq!(status_of(&answer), Some(200));
    assert!(begun.elapsed() < CLOSE_TIME_MAX);
    world.close().await;
}

/// A proxy or load balancer keeps connections for the next request, which is lost if the server hangs up just then.
#[tokio::test]
async fn an_idle_connection_outlasts_the_header_timeout() {
    let world = tight_world().await;
    let head_time = tight().head_time;
    let mut connection = TcpStream::connect(world.server().address).await.expect("the server listens");
    let mut answer = vec![0; 4096];
    for _ in 0..2 {
        let ask = kept_alive(world.server(), "/healthz");
        connection.write_all(ask.as_bytes()).await.expect("it is taken");
        let read = connection.read(&mut answer).await.expect("it is served");
        assert_eq!(status_of(&answer[..read]), Some(200));
        tokio::time::sleep(head_time * 2).await;
    }
    // One that has begun is waited for as long as the first one of a connection.
    let begun = Instant::now();
    connection.write_all(b"GET /healthz HTT").await.expect("it is taken");
    let ended = timeout(CLOSE_TIME_MAX, connection.read_to_end(&mut answer)).await;
    drop(ended.expect("the server ends the connection"));
    assert!((head_time..head_time * 3).contains(&begun.elapsed()), "{:?}", begun.elapsed());
    world.close().await;
}

#[tokio::test]
async fn a_client_that_stops_reading_is_disconnected() {
    let node = Scripted { action: Some("x".repeat(160_000).into()), ..Scripted::default() };
    let server = Server::start(node, Options { limits: tight(), ..open_options() }).await;
    let mut connection = TcpStream::connect(server.address).await.expect("the server listens");
    // More answers than the buffers of both ends hold, and none is read.
    let ask = kept_alive(&server, "/state");
    let cut = async {
        while connection.write_all(ask.as_bytes()).await.is_ok() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(CLOSE_TIME_MAX, cut).await.expect("the server hangs up");
    server.end().await;
}

#[tokio::test]
async fn requests_over_the_concurrency_limit_get_a_retry_response() {
    let world = patient_world().await;
    // Four that wait for the ends of their bodies hold all places.
    let mut waiting = Vec::new();
    for _ in 0..4 {
        waiting.push(world.server().post_in_part("/perform", "{\"method\":\"clear\"}").await);
    }
    let busy = within_async(async || {
        let response = world.server().perform(json!({"method": "clear"})).await;
        if response.status == 503 { Ok(response) } else { Err(response.status) }
    })
    .await;
    busy.error(503, "busy");
    // Probes are answered all the same, and so is who looks why, and who reads.
    for path in ["/healthz", "/status", "/members", "/state", "/outcome/x", "/metrics"] {
        assert!(matches!(world.server().get(path).await.status, 200 | 404), "{path}");
    }
    for mut connection in waiting {
        connection.write_all(b"}").await.expect("it is taken");
        Response::read(&mut connection).await.json(200);
    }
    world.server().perform(json!({"method": "clear"})).await.json(200);
    world.close().await;
}

#[tokio::test]
async fn connections_beyond_the_limit_are_refused_and_probes_pass() {
    let limits = conflux_http::Limits { connections_max: 8, ..Default::default() };
    let routes = conflux_http::router(std::sync::Arc::new(crate::scripted::Scripted::default()), &open_options());
    let server = crate::world::Server::of(routes, Options { limits, ..open_options() }).await;
    let mut idle = Vec::new();
    for _ in 0..128 {
        idle.push(TcpStream::connect(server.address).await.expect("it listens"));
    }
    server.get("/state").await.error(503, "busy");
    server.get("/healthz").await.json(200);
    assert!(server.get("/metrics").await.body.contains("code=\"connections\"}"));
    drop(idle);
    within_async(async || {
        let status = server.get("/state").await.status;
        if status == 200 { Ok(()) } else { Err(status) }
    })
    .await;
    server.end().await;
}

#[tokio::test]
async fn requests_in_flight_at_shutdown_are_answered() {
    let mut world = patient_world().await;
    let mut server = world.servers.pop().expect("there is one");
    let address = server.address;
    let mut connection = server.post_in_part("/perform", "{\"method\":\"clear\"}").await;
    let mut idle = TcpStream::connect(address).await.expect("the server listens");
    // It is being served once another one, which came later, has been.
    server.get("/status").await.json(200);
    server.begin_to_end();
    connection.write_all(b"}").await.expect("it is taken");
    Response::read(&mut connection).await.json(200);
    let mut rest = Vec::new();
    drop(timeout(CLOSE_TIME_MAX, idle.read_to_end(&mut rest)).await.expect("an idle connection is ended"));
    server.end().await;
    assert!(TcpStream::connect(address).await.is_err(), "nobody listens any more");
    world.close().await;
}
